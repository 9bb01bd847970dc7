//! What the threads of one run share: the clock, the addresses of the servers, and counts for the report.

use super::history::SPACING;
use crate::harness::TestCluster;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

/// See the module.
#[derive(Debug)]
pub struct World {
    began: Instant,
    pub plain: Vec<SocketAddr>,
    pub cluster: Vec<SocketAddr>,
    /// The servers that are members, or are joining or leaving.
    present: Mutex<Vec<usize>>,
    is_over: AtomicBool,
    connections: AtomicU64,
    values: AtomicI64,
    /// How often each error code was answered.
    pub errors: Mutex<BTreeMap<String, u64>>,
    /// Violations that need no history.
    pub complaints: Mutex<Vec<String>>,
    /// Faults and layout changes, each with its time.
    pub events: Mutex<Vec<(Duration, String)>>,
}

impl World {
    pub fn new(cluster: &TestCluster, present: Vec<usize>) -> World {
        let servers = 0..cluster.servers.len();
        World {
            began: Instant::now(),
            plain: servers.clone().map(|server| cluster.plain(server)).collect(),
            cluster: servers.map(|server| cluster.cluster(server)).collect(),
            present: Mutex::new(present),
            is_over: AtomicBool::new(false),
            connections: AtomicU64::new(1),
            values: AtomicI64::new(SPACING),
            errors: Mutex::default(),
            complaints: Mutex::default(),
            events: Mutex::default(),
        }
    }

    /// The time since the start of the run.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub fn present(&self) -> Vec<usize> {
        self.present.lock().unwrap().clone()
    }

    pub fn set_present(&self, servers: Vec<usize>) {
        *self.present.lock().unwrap() = servers;
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(SeqCst)
    }

    /// Tells the clients to stop.
    pub fn end(&self) {
        self.is_over.store(true, SeqCst);
    }

    pub fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, SeqCst)
    }

    /// A number that nobody has written.
    pub fn next_value(&self) -> i64 {
        self.values.fetch_add(SPACING, SeqCst)
    }

    pub fn count_error(&self, code: &str) {
        *self.errors.lock().unwrap().entry(code.to_owned()).or_default() += 1;
    }

    pub fn complain(&self, what: String) {
        self.complaints.lock().unwrap().push(what);
    }

    pub fn note(&self, event: String) {
        self.events.lock().unwrap().push((self.now(), event));
    }
}
