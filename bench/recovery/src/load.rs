//! The keys, and the clients that use them.

use crate::cluster::{Listener, Ports, TIMEOUT};
use anyhow::{Result, ensure};
use clockwise_core::{
    limits::{CELLS, SLOTS},
    records::slot::Slot,
};
use harness::client::{Client, Reply};
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

pub const VALUE_BYTES: usize = 300;
/// A key with its value.
pub const KEY_BYTES: f64 = 16.0 + VALUE_BYTES as f64;
pub const PIPELINE: u32 = 25;
const FILL_PIPELINE: usize = 250;
const FILL_CLIENTS: usize = 6;
const PROBE_PERIOD: Duration = Duration::from_millis(20);
/// For each keyspace, so 20 writes a second in all.
const LIGHT_PERIOD: Duration = Duration::from_millis(100);

/// The sharded keyspace, or the namespace.
#[derive(Clone, Copy)]
pub struct Keyspace {
    pub name: &'static str,
    pub listener: Listener,
    pub keys: u64,
    pub value_bytes: usize,
}

/// Names are in random order, like ids.
pub fn key(number: u64) -> String {
    format!("{:016x}", scramble(number))
}

fn scramble(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Keyspace {
    pub fn set(self, number: u64) -> String {
        let mut value = vec![0; self.value_bytes];
        fastrand::Rng::new().fill(&mut value);
        value.iter_mut().for_each(|byte| *byte = b'0' + *byte % 64);
        format!("SET {} {}", key(number), String::from_utf8_lossy(&value))
    }

    /// Writes all keys, at so many servers.
    pub fn fill(self, ports: Ports, servers: usize) -> Result<()> {
        let starts = (0..self.keys).step_by(FILL_PIPELINE);
        let batches = starts.map(|first| Vec::from_iter((first..self.keys).take(FILL_PIPELINE)));
        self.write_all(ports, servers, batches)
    }

    /// The same for sharded keys, in the order in which they are stored. That leaves little to compact.
    pub fn fill_sorted(self, ports: Ports, servers: usize) -> Result<()> {
        let mut slots = vec![Vec::new(); SLOTS.into()];
        for number in 0..self.keys {
            slots[usize::from(Slot::of_client(key(number).as_bytes()).number())].push(u32::try_from(number)?);
        }
        let batches = (0..CELLS).flat_map(Slot::of_cell).flat_map(|slot| {
            let numbers = std::mem::take(&mut slots[usize::from(slot.number())]);
            let mut numbers = Vec::from_iter(numbers.into_iter().map(u64::from));
            numbers.sort_unstable_by_key(|it| scramble(*it));
            Vec::from_iter(numbers.chunks(FILL_PIPELINE).map(Vec::from))
        });
        self.write_all(ports, servers, batches)
    }

    /// Sends each batch of keys as a pipeline. Refused writes are repeated.
    fn write_all(
        self,
        ports: Ports,
        servers: usize,
        batches: impl Iterator<Item = Vec<u64>> + Send,
    ) -> Result<()> {
        let batches = Mutex::new(batches);
        let next = || batches.lock().expect("a client does not panic").next();
        let part = |nth: usize| {
            let mut client = ports.connect(nth % servers, self.listener)?;
            while let Some(numbers) = next() {
                let commands = Vec::from_iter(numbers.into_iter().map(|it| self.set(it)));
                let began = Instant::now();
                while let Err(error) = client.pipeline(&commands) {
                    ensure!(began.elapsed() < TIMEOUT, "cannot load the keys: {error:#}");
                    thread::sleep(Duration::from_millis(100));
                }
            }
            Ok(())
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..FILL_CLIENTS).map(|nth| scope.spawn(move || part(nth))));
            threads.into_iter().try_for_each(|it| it.join().expect("a client does not panic"))
        })
    }

    pub fn overwrite(self) -> String {
        self.set(fastrand::u64(..self.keys))
    }

    fn read(self) -> String {
        format!("GET {}", key(fastrand::u64(..self.keys)))
    }
}

/// How a pipeline has ended.
#[derive(PartialEq, Eq)]
pub enum Ending {
    Answered,
    /// An error reply, or a missing key.
    Wrong(String),
    Disconnected,
}

/// One pipeline.
pub struct Sample {
    pub began: Instant,
    pub took: Duration,
    pub ending: Ending,
}

/// A client in a thread of its own. It resends nothing.
pub struct Sender {
    /// The thread ends when this is dropped.
    running: Arc<()>,
    thread: JoinHandle<Vec<Sample>>,
}

impl Sender {
    /// Sends at most one pipeline in each period.
    pub fn start(
        period: Duration,
        connect: impl Fn() -> Result<Client> + Send + 'static,
        commands: impl Fn() -> Vec<String> + Send + 'static,
    ) -> Sender {
        let running = Arc::new(());
        let owner = Arc::downgrade(&running);
        let thread = thread::spawn(move || {
            let (mut samples, mut client) = (Vec::new(), None);
            // Clients with the same period must not send in lockstep.
            thread::sleep(period.mul_f64(fastrand::f64()));
            while owner.strong_count() > 0 {
                let (commands, began) = (commands(), Instant::now());
                client = client.or_else(|| connect().ok());
                let ending = client.as_mut().map_or(Ending::Disconnected, |it| exchange(it, &commands));
                client.take_if(|_| ending != Ending::Answered);
                samples.push(Sample { began, took: began.elapsed(), ending });
                thread::sleep(period.saturating_sub(began.elapsed()));
            }
            samples
        });
        Sender { running, thread }
    }

    pub fn stop(self) -> Vec<Sample> {
        drop(self.running);
        self.thread.join().expect("a client does not panic")
    }
}

fn exchange(client: &mut Client, commands: &[String]) -> Ending {
    let mut replies = Vec::new();
    let result = client.exchange(commands, &mut replies);
    match replies.into_iter().find(|reply| !matches!(reply, Reply::Text(_))) {
        Some(reply) => Ending::Wrong(format!("{reply:?}")),
        None if result.is_ok() => Ending::Answered,
        None => Ending::Disconnected,
    }
}

pub fn light_load(ports: Ports, keyspaces: [Keyspace; 2], server: usize) -> [Sender; 2] {
    keyspaces.map(|it| {
        Sender::start(LIGHT_PERIOD, move || ports.connect(server, it.listener), move || vec![it.overwrite()])
    })
}

/// The samples of one command in one keyspace.
pub struct Series {
    pub name: String,
    pub samples: Vec<Sample>,
}

/// Pipelines of writes in both keyspaces, and probes that send one request at a time.
pub struct FullLoad {
    adds_keys: Arc<AtomicBool>,
    added_keys: Arc<AtomicU64>,
    writers: Vec<Sender>,
    probes: Vec<(String, [Sender; 2])>,
}

impl FullLoad {
    pub fn start(ports: Ports, keyspaces: [Keyspace; 2], servers: [usize; 2], rate: u32) -> FullLoad {
        let (adds_keys, added_keys, writers, probes) = Default::default();
        let mut load = FullLoad { adds_keys, added_keys, writers, probes };
        for (keyspace, server) in keyspaces.into_iter().zip(servers) {
            let connect = |server| move || ports.connect(server, keyspace.listener);
            let (adds, added) = (Arc::clone(&load.adds_keys), Arc::clone(&load.added_keys));
            let write = move || match adds.load(Relaxed) {
                true => keyspace.set(keyspace.keys + added.fetch_add(1, Relaxed)),
                false => keyspace.overwrite(),
            };
            let pipeline = move || (0..PIPELINE).map(|_| write()).collect();
            load.writers.push(Sender::start(
                Duration::from_secs(1) * PIPELINE / rate,
                connect(server),
                pipeline,
            ));
            for (name, command) in ["GET", "SET"].into_iter().zip([Keyspace::read, Keyspace::overwrite]) {
                let probe = |at| Sender::start(PROBE_PERIOD, connect(at), move || vec![command(keyspace)]);
                load.probes.push((format!("{} {name}", keyspace.name), servers.map(probe)));
            }
        }
        load
    }

    /// For this time the pipelines write new keys, so that a count shows who has missed them. Returns their number.
    pub fn add_keys_for(&self, time: Duration) -> u64 {
        self.adds_keys.store(true, Relaxed);
        thread::sleep(time);
        self.adds_keys.store(false, Relaxed);
        self.added_keys.load(Relaxed)
    }

    /// Returns the samples of the probes, and those of the pipelines.
    pub fn stop(self) -> (Vec<Series>, Vec<Sample>) {
        let probes =
            self.probes.into_iter().map(|(name, senders)| Series { name, samples: stop_all(senders) });
        (probes.collect(), stop_all(self.writers))
    }
}

pub fn stop_all(senders: impl IntoIterator<Item = Sender>) -> Vec<Sample> {
    senders.into_iter().flat_map(Sender::stop).collect()
}
