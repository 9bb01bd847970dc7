//! Clients that ask the Sentinels for the master whenever their connection ends, and never retry a command.

use super::{sentinel_port, words};
use crate::harness::{HANG_GUARD, Pipe, TestCluster, wait_until};
use clockwise_wire::resp::Reply;
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Half of them use the namespace, and half the sharded keyspace.
const CLIENTS: usize = 8;

#[derive(Default)]
struct Progress {
    is_over: AtomicBool,
    rounds: [AtomicU64; CLIENTS],
    /// The least time of each client's round, in microseconds.
    pace_us: [AtomicU64; CLIENTS],
    errors: Mutex<Vec<String>>,
}

pub(super) struct Followers(Arc<Progress>, Vec<JoinHandle<()>>);

impl Followers {
    /// Measures the top rate of each client, and goes on at half of it.
    pub(super) fn at_half_load(cluster: &TestCluster) -> Followers {
        let progress = Arc::new(Progress::default());
        let sentinels = [0, 1, 2].map(|server| sentinel_port(cluster, server));
        let spawn = |client| {
            let progress = Arc::clone(&progress);
            thread::spawn(move || {
                for sentinel in
                    sentinels.iter().cycle().skip(client).take_while(|_| !progress.is_over.load(SeqCst))
                {
                    if follow(*sentinel, client, &progress).is_err() {
                        thread::sleep(Duration::from_millis(2));
                    }
                }
            })
        };
        let threads = (0..CLIENTS).map(spawn).collect();
        thread::sleep(Duration::from_secs(3));
        for (rounds, pace_us) in progress.rounds.iter().zip(&progress.pace_us) {
            pace_us.store(2 * 3_000_000 / rounds.load(SeqCst).max(1), SeqCst);
        }
        Followers(progress, threads)
    }

    pub(super) fn wait_until_all_are_served(&self) {
        let goals = self.0.rounds.each_ref().map(|rounds| (rounds, rounds.load(SeqCst) + 10));
        wait_until("all clients are served", || {
            goals.iter().all(|(rounds, goal)| rounds.load(SeqCst) >= *goal)
        });
    }

    /// The error replies since the last call.
    pub(super) fn take_errors(&self) -> Vec<String> {
        std::mem::take(&mut self.0.errors.lock().unwrap())
    }
}

impl Drop for Followers {
    fn drop(&mut self) {
        self.0.is_over.store(true, SeqCst);
        self.1.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn follow(sentinel: SocketAddr, client: usize, progress: &Progress) -> io::Result<()> {
    let name = ["app", "default"][client % 2];
    let note = |what: String| progress.errors.lock().unwrap().push(format!("{name}: {what}"));
    let master = words(&Pipe::connect(sentinel)?.say(&format!("SENTINEL get-master-addr-by-name {name}"))?);
    let Ok(address) = master.replace(' ', ":").parse() else {
        note(format!("{sentinel} names {master}"));
        return Err(io::ErrorKind::NotFound.into());
    };
    let mut pipe = Pipe::with_patience(address, HANG_GUARD)?;
    while !progress.is_over.load(SeqCst) {
        let (began, key) = (Instant::now(), progress.rounds[client].load(SeqCst) % 500);
        let lines = [
            format!("SET k{client}-{key} {key:0100}"),
            format!("GET k{client}-{}", key / 2),
            format!("INCR n{client}-{}", key % 8),
            format!("HSET h{client} f{} v", key % 20),
        ];
        pipe.send_lines(&lines)?;
        for line in lines {
            if let error @ Reply::Error(_) = pipe.receive()? {
                note(format!("{line:.12} at {address}: {}", words(&error)));
            }
        }
        progress.rounds[client].fetch_add(1, SeqCst);
        thread::sleep(
            Duration::from_micros(progress.pace_us[client].load(SeqCst)).saturating_sub(began.elapsed()),
        );
    }
    Ok(())
}
