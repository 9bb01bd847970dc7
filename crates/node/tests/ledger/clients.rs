//! Clients that write all the time, each through one random server after another.

use crate::{
    harness::{HANG_GUARD, Pipe, namespace_password, ok, text},
    ledger::{Content, Ledger},
    workload::{Share, Workload, Write},
};
use bytes::Bytes;
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::{
    mem,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard},
    thread::{self, JoinHandle},
    time::Duration,
};

/// These errors promise that nothing was applied.
const REFUSALS: [&str; 3] = ["TRYAGAIN", "CLUSTERDOWN", "OVERLOADED"];
/// The length of a pipeline while data is added, and otherwise.
const BULK_WRITES: usize = 32;
const STEADY_WRITES: usize = 4;
const PAUSE: Duration = Duration::from_millis(100);
/// More than any window of compression.
const NOISE_BYTES: usize = 16 << 20;

/// What the thread of a client shares with the test.
struct Client {
    share: Share,
    workload: Workload,
    servers: Vec<SocketAddr>,
    ledger: Ledger,
    /// What a running backup may hold.
    backup: Option<Ledger>,
    under_way: Vec<Write>,
    /// These writes are one transaction.
    is_transaction: bool,
    bytes_to_add: u64,
    acknowledged: u64,
    refused: u64,
    unknown: u64,
    is_stopped: bool,
}

impl Client {
    /// Returns the commands of the next pipeline. Their keys differ.
    fn begin_writes(&mut self, rng: &mut Rng) -> Vec<Vec<Bytes>> {
        let workload = &mut self.workload;
        self.is_transaction = self.bytes_to_add == 0 && rng.u8(..3) == 0;
        self.under_way = if self.bytes_to_add > 0 {
            (0..BULK_WRITES).map(|_| workload.next_block().unwrap_or_else(|| workload.create())).collect()
        } else {
            let mut writes = Vec::from_iter(
                self.is_transaction.then(|| workload.transfer(&self.ledger)).into_iter().flatten(),
            );
            writes.resize_with(STEADY_WRITES, || workload.change(&self.ledger));
            writes
        };
        let frame = |name: &'static str| self.is_transaction.then(|| vec![name.into()]);
        let commands = self.under_way.iter().map(|write| write.command.clone());
        frame("MULTI").into_iter().chain(commands).chain(frame("EXEC")).collect()
    }

    /// Enters the outcomes. Replies are missing if the connection broke. Returns whether all writes were acknowledged.
    fn end_writes(&mut self, mut replies: Vec<Reply>) -> bool {
        if self.is_transaction {
            replies = match replies.into_iter().nth(self.under_way.len() + 1) {
                Some(Reply::Array(results)) => results,
                Some(error) => vec![error; self.under_way.len()],
                None => Vec::new(),
            };
        }
        let all = self.acknowledged + self.under_way.len() as u64;
        for (at, write) in mem::take(&mut self.under_way).into_iter().enumerate() {
            self.enter(write, replies.get(at));
        }
        self.acknowledged == all
    }

    fn enter(&mut self, write: Write, reply: Option<&Reply>) {
        let has_code =
            |code: &str| matches!(reply, Some(Reply::Error(it)) if it.starts_with(code.as_bytes()));
        if REFUSALS.into_iter().any(has_code) {
            self.refused += 1;
            self.workload.release(&write);
            return;
        }
        if let Some(backup) = &mut self.backup {
            backup.allow(write.key.clone(), write.result.clone());
        }
        if reply == Some(&write.reply) {
            self.acknowledged += 1;
            // Blocks come on top of the share.
            if !write.is_last {
                let bytes = write.result.as_ref().map_or(0, Content::bytes);
                self.bytes_to_add = self.bytes_to_add.saturating_sub(bytes as u64);
            }
            self.workload.release(&write);
            self.ledger.require(write.key, write.result);
            return;
        }
        if let Some(reply) = reply
            && !has_code("UNKNOWN")
        {
            let (name, got, expected) = (&write.command[0], text(reply), text(&write.reply));
            self.ledger.wrong_replies.push(format!("{name:?} {:?}: {got}, not {expected}", write.key));
        }
        // The write may take effect at any later time. The key is not released, so it has exactly two possible contents.
        self.unknown += 1;
        self.ledger.allow(write.key, write.result);
    }

    fn end_backup(&mut self) -> Ledger {
        let mut backup = self.backup.take().expect("a backup has begun");
        self.under_way.iter().for_each(|write| backup.allow(write.key.clone(), write.result.clone()));
        backup
    }
}

fn connect(server: SocketAddr, namespace: Option<&str>) -> Option<Pipe> {
    let mut pipe = Pipe::connect(server).ok()?;
    if let Some(name) = namespace
        && pipe.call(&[b"AUTH", name.as_bytes(), namespace_password(name).as_bytes()]).ok()? != ok()
    {
        return None;
    }
    pipe.set_patience(HANG_GUARD).ok()?;
    Some(pipe)
}

/// The replies that came before the connection broke.
fn exchange(pipe: &mut Pipe, commands: &[Vec<Bytes>]) -> Vec<Reply> {
    let commands = Vec::from_iter(commands.iter().map(|words| words.iter().map(|word| &word[..]).collect()));
    if pipe.send(&commands).is_err() {
        return Vec::new();
    }
    commands.iter().map_while(|_| pipe.receive().ok()).collect()
}

fn write_until_stopped(client: &Mutex<Client>, pause: Duration, mut rng: Rng) {
    let client = || client.lock().unwrap();
    let namespace = client().share.namespace;
    while !client().is_stopped {
        thread::sleep(PAUSE);
        let server = *rng.choice(&client().servers).unwrap();
        let Some(mut pipe) = connect(server, namespace) else { continue };
        for _ in 0..rng.usize(1..100) {
            let commands = client().begin_writes(&mut rng);
            let replies = exchange(&mut pipe, &commands);
            let is_acknowledged = client().end_writes(replies);
            if !is_acknowledged || client().is_stopped {
                break;
            }
            if commands.len() < BULK_WRITES {
                thread::sleep(pause);
            }
        }
    }
}

pub struct Clients {
    clients: Vec<Arc<Mutex<Client>>>,
    threads: Vec<JoinHandle<()>>,
}

impl Clients {
    /// In a small run most clients write slowly, so that unoptimised servers keep up.
    pub fn start(shares: &[Share], servers: Vec<SocketAddr>, is_small: bool, rng: &mut Rng) -> Clients {
        let mut noise = vec![0; NOISE_BYTES];
        rng.fill(&mut noise);
        let noise = Bytes::from(noise);
        let start = |&share: &Share| {
            let client = Arc::new(Mutex::new(Client {
                share,
                workload: Workload::new(share, noise.clone(), rng.fork()),
                servers: servers.clone(),
                ledger: Ledger::default(),
                backup: None,
                under_way: Vec::new(),
                is_transaction: false,
                bytes_to_add: 0,
                acknowledged: 0,
                refused: 0,
                unknown: 0,
                is_stopped: false,
            }));
            let rng = rng.fork();
            let pause =
                if is_small && !(share.has_blocks && share.namespace.is_some()) { 5 * PAUSE } else { PAUSE };
            (Arc::clone(&client), thread::spawn(move || write_until_stopped(&client, pause, rng)))
        };
        let (clients, threads) = shares.iter().map(start).unzip();
        Clients { clients, threads }
    }

    fn each(&self) -> impl Iterator<Item = MutexGuard<'_, Client>> {
        self.clients.iter().map(|client| client.lock().unwrap())
    }

    pub fn use_servers(&self, servers: Vec<SocketAddr>) {
        self.each().for_each(|mut client| client.servers.clone_from(&servers));
    }

    /// Has the clients write new keys with so many bytes, at full speed.
    pub fn add(&self, bytes: u64) {
        self.each().for_each(|mut client| client.bytes_to_add = bytes * client.share.percent / 100);
    }

    pub fn have_added(&self) -> bool {
        self.each().all(|client| client.bytes_to_add == 0)
    }

    pub fn acknowledged(&self) -> Vec<u64> {
        self.each().map(|client| client.acknowledged).collect()
    }

    pub fn outcomes(&self) -> String {
        let sum = |count: fn(&Client) -> u64| self.each().map(|client| count(&client)).sum::<u64>();
        let (done, refused, unknown) =
            (sum(|it| it.acknowledged), sum(|it| it.refused), sum(|it| it.unknown));
        let wrong = sum(|it| it.ledger.wrong_replies.len() as u64);
        format!("{done} writes, {refused} refused, {unknown} unknown, {wrong} wrong replies")
    }

    /// A backup must have what is acknowledged now, unless it has a write that is sent before its end.
    pub fn begin_backup(&self) {
        for mut client in self.each() {
            client.backup = Some(Ledger { keys: client.ledger.keys.clone(), wrong_replies: Vec::new() });
        }
    }

    pub fn end_backup(&self) -> Ledger {
        Ledger::join(self.each().map(|mut client| client.end_backup()))
    }

    pub fn finish(&mut self) -> Ledger {
        self.stop();
        self.threads.drain(..).for_each(|thread| thread.join().unwrap());
        Ledger::join(self.each().map(|mut client| mem::take(&mut client.ledger)))
    }

    fn stop(&self) {
        self.clients.iter().flat_map(|client| client.lock()).for_each(|mut client| client.is_stopped = true);
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop();
    }
}
