//! Clients that write and read at a constant rate, and remember what was acknowledged.
//!
//! A request is due at its time whether or not the one before it has ended, and its latency counts from then. So a
//! stall cannot hide the requests that it delayed. Each client has keys of its own, so that it knows their last value.

use anyhow::{Context, Result, bail};
use harness::{
    client::{Client, Reply},
    launcher::PLAIN_PORT_OFFSET,
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    thread::{self, JoinHandle, sleep},
    time::{Duration, Instant},
};

/// Clients, each with one connection.
const CLIENTS: u32 = 32;
/// Keys of each client.
const KEYS: u32 = 500;
/// Tries after which a request counts as failed.
const TRIES: u32 = 3;
/// Pause before a request is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// One of so many requests goes through a new connection, as new clients do, so that added servers get their part.
const NEW_CONNECTION: u32 = 100;
/// A request that takes longer counts as failed.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// The threads of the clients.
pub struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<History>>,
}

struct Shared {
    began: Instant,
    /// Requests a second of all clients.
    rate: AtomicU32,
    stops: AtomicBool,
    /// Cluster ports.
    servers: Mutex<Vec<u16>>,
}

/// What clients did and saw.
#[derive(Default)]
pub struct History {
    /// All requests.
    pub requests: Vec<Request>,
    /// The last acknowledged value of each key.
    pub acknowledged: BTreeMap<String, u64>,
    /// Why tries failed, and how often.
    pub errors: BTreeMap<String, u64>,
}

/// A request that has ended.
pub struct Request {
    /// When the request was due, in seconds since the start.
    pub due_s: f64,
    /// The latency, counted from then.
    pub took: Duration,
    /// Whether the request took too long, or too many tries.
    pub failed: bool,
}

impl Load {
    /// Starts the clients.
    pub fn start(rate: u32, servers: Vec<u16>) -> Load {
        let shared = Arc::new(Shared {
            began: Instant::now(),
            rate: AtomicU32::new(rate),
            stops: AtomicBool::new(false),
            servers: Mutex::new(servers),
        });
        let client = |number| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                Worker { number, shared, connection: None, history: History::default() }.run()
            })
        };
        Load { clients: (0..CLIENTS).map(client).collect(), shared }
    }

    /// Changes the requests a second.
    pub fn set_rate(&self, rate: u32) {
        self.shared.rate.store(rate, Relaxed);
    }

    /// Changes the servers to which clients connect.
    pub fn set_servers(&self, servers: Vec<u16>) {
        *self.shared.servers.lock().unwrap_or_else(PoisonError::into_inner) = servers;
    }

    /// Stops the clients.
    pub fn finish(self) -> History {
        self.shared.stops.store(true, Relaxed);
        let mut all = History::default();
        for client in self.clients {
            let history = client.join().expect("a client does not panic");
            all.requests.extend(history.requests);
            all.acknowledged.extend(history.acknowledged);
            for (error, times) in history.errors {
                *all.errors.entry(error).or_default() += times;
            }
        }
        all
    }
}

impl History {
    /// How many acknowledged writes are gone.
    pub fn lost(&self, servers: &[u16]) -> Result<usize> {
        let server = servers.first().context("there is no server")?;
        let mut client = Client::connect(*server, TIMEOUT)?;
        let mut lost = 0;
        for (key, acknowledged) in &self.acknowledged {
            let value = client.must(&["GET", key]).with_context(|| format!("read {key}"))?;
            // A write that was not acknowledged may have been applied too.
            lost += usize::from(value.parse::<u64>().ok().is_none_or(|stored| stored < *acknowledged));
        }
        Ok(lost)
    }
}

struct Worker {
    number: u32,
    shared: Arc<Shared>,
    connection: Option<Client>,
    history: History,
}

impl Worker {
    fn run(mut self) -> History {
        let mut due = Instant::now();
        let mut written = 0;
        while !self.shared.stops.load(Relaxed) {
            due += Duration::from_secs_f64(f64::from(CLIENTS) / f64::from(self.shared.rate.load(Relaxed)));
            sleep(due.saturating_duration_since(Instant::now()));
            let key = format!("client-{}-{}", self.number, fastrand::u32(0..KEYS));
            let value = fastrand::bool().then(|| {
                written += 1;
                written
            });
            self.request(&key, value, due);
        }
        self.history
    }

    /// Writes or reads a key, as often as it takes.
    fn request(&mut self, key: &str, value: Option<u64>, due: Instant) {
        if fastrand::u32(0..NEW_CONNECTION) == 0 {
            self.connection = None;
        }
        let mut tries = 1;
        while let Err(error) = self.attempt(key, value) {
            self.connection = None;
            *self.history.errors.entry(error.to_string()).or_default() += 1;
            if self.shared.stops.load(Relaxed) {
                return;
            }
            tries += 1;
            sleep(RETRY_PAUSE);
        }
        if let Some(value) = value {
            self.history.acknowledged.insert(key.to_owned(), value);
        }
        let took = due.elapsed();
        let due_s = due.saturating_duration_since(self.shared.began).as_secs_f64();
        self.history.requests.push(Request { due_s, took, failed: tries > TRIES || took > TIMEOUT });
    }

    fn attempt(&mut self, key: &str, value: Option<u64>) -> Result<()> {
        if self.connection.is_none() {
            let servers = self.shared.servers.lock().unwrap_or_else(PoisonError::into_inner).clone();
            let server = fastrand::choice(servers).context("there is no server")?;
            self.connection =
                Some(Client::connect(server.saturating_add_signed(PLAIN_PORT_OFFSET), TIMEOUT)?);
        }
        let client = self.connection.as_mut().expect("connected above");
        let reply = match value {
            Some(value) => client.call(&["SET", key, &format!("{value:0100}")])?,
            None => client.call(&["GET", key])?,
        };
        if let Reply::Error(error) = reply {
            // The first word is enough to tell errors apart.
            bail!("{}", error.split(' ').next().unwrap_or_default());
        }
        Ok(())
    }
}
