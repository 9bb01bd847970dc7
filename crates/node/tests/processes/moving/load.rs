//! Clients at a constant rate that remember what was acknowledged. Each key belongs to one client, which repeats a
//! request until it succeeds, so the client always knows what the key must hold.
//!
//! The latency of a request counts from the instant at which it was due, so that a stall cannot hide the requests that
//! it delayed.

use crate::harness::Pipe;
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Connections, each with a thread.
const CLIENTS: usize = 16;
/// Keys of each kind that a client has.
const KEYS: u64 = 50;
/// Bytes of a value.
const VALUE_BYTES: usize = 100;
/// Deadline of one attempt.
const PATIENCE: Duration = Duration::from_millis(1_500);
/// A request that needs longer has failed. So has one that needs more than three attempts.
pub const SLOW: Duration = Duration::from_secs(2);
const TRIES: usize = 3;
/// After this the client gives up, and does not know any more what the key holds.
const LOST: Duration = Duration::from_secs(30);

/// What a client uses a key for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// `SET` and `GET` at the default levels.
    Plain,
    /// The same at strict quorum.
    Strict,
    /// `CW.SET` with the context of the last answer.
    Causal,
}

/// One request.
#[derive(Clone, Debug)]
pub struct Sample {
    /// When the request was due, since the start.
    pub due: Duration,
    pub took: Duration,
    /// The answers before the last one.
    pub refused: Vec<String>,
}

impl Sample {
    pub fn has_failed(&self) -> bool {
        self.took > SLOW || self.refused.len() >= TRIES
    }
}

/// What the clients know at the end.
#[derive(Debug, Default)]
pub struct Told {
    pub samples: Vec<Sample>,
    /// The last acknowledged value of each key.
    pub values: BTreeMap<(Kind, String), String>,
    /// Reads that missed an acknowledged write of the same client.
    pub wrong: Vec<String>,
}

/// Running clients.
#[derive(Debug)]
pub struct Load {
    began: Instant,
    stop: Arc<AtomicBool>,
    servers: Arc<Mutex<Vec<SocketAddr>>>,
    threads: Vec<JoinHandle<Told>>,
}

impl Load {
    /// Starts clients that send so many requests a second together, half of them writes.
    pub fn start(servers: Vec<SocketAddr>, per_s: u64) -> Load {
        let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
        let servers = Arc::new(Mutex::new(servers));
        let interval = Duration::from_micros(1_000_000 * CLIENTS as u64 / per_s);
        let threads = (0..CLIENTS)
            .map(|number| {
                let (stop, servers) = (Arc::clone(&stop), Arc::clone(&servers));
                thread::spawn(move || {
                    let mut client = Client::new(number, began, servers);
                    let mut due = interval * number as u32 / CLIENTS as u32;
                    while !stop.load(SeqCst) {
                        thread::sleep(due.saturating_sub(began.elapsed()));
                        client.request(due);
                        due += interval;
                    }
                    client.told
                })
            })
            .collect();
        Load { began, stop, servers, threads }
    }

    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// The servers to which clients connect from now on.
    pub fn use_servers(&self, servers: Vec<SocketAddr>) {
        *self.servers.lock().expect("no client panics with it") = servers;
    }

    /// How many keys of the clients there are.
    pub fn keys(&self, pipe: &mut Pipe) -> f64 {
        let kinds = [Kind::Plain, Kind::Strict, Kind::Causal];
        let own = |client| move |kind| (0..KEYS).map(move |number| key(kind, client, number));
        let keys: Vec<String> =
            (0..CLIENTS).flat_map(|client| kinds.into_iter().flat_map(own(client))).collect();
        pipe.send(&keys.iter().map(|key| vec![&b"EXISTS"[..], key.as_bytes()]).collect::<Vec<_>>()).unwrap();
        keys.iter().filter(|_| pipe.receive().unwrap() == Reply::Integer(1)).count() as f64
    }

    pub fn finish(self) -> Told {
        self.stop.store(true, SeqCst);
        let mut all = Told::default();
        for thread in self.threads {
            let told = thread.join().expect("a client does not panic");
            all.samples.extend(told.samples);
            all.values.extend(told.values);
            all.wrong.extend(told.wrong);
        }
        all.samples.sort_by_key(|sample| sample.due);
        all
    }
}

fn key(kind: Kind, client: usize, number: u64) -> String {
    format!("{kind:?}-{client}-{number}").to_lowercase()
}

struct Client {
    number: usize,
    began: Instant,
    servers: Arc<Mutex<Vec<SocketAddr>>>,
    at: usize,
    pipes: BTreeMap<bool, Pipe>,
    rng: fastrand::Rng,
    contexts: BTreeMap<String, String>,
    writes: u64,
    told: Told,
}

impl Client {
    fn new(number: usize, began: Instant, servers: Arc<Mutex<Vec<SocketAddr>>>) -> Client {
        Client {
            number,
            began,
            servers,
            at: number,
            pipes: BTreeMap::new(),
            rng: fastrand::Rng::with_seed(number as u64),
            contexts: BTreeMap::new(),
            writes: 0,
            told: Told::default(),
        }
    }

    /// Sends one request, again and again until it succeeds.
    fn request(&mut self, due: Duration) {
        let kind = [Kind::Plain, Kind::Strict, Kind::Causal][self.rng.usize(0..3)];
        let key = key(kind, self.number, self.rng.u64(0..KEYS));
        let value = self.rng.bool().then(|| {
            self.writes += 1;
            format!("{:x<VALUE_BYTES$}", format!("{}.", self.writes))
        });
        let began = Instant::now();
        let mut refused = Vec::new();
        while began.elapsed() < LOST {
            match self.attempt(kind, &key, value.as_deref()) {
                Ok(found) => {
                    self.judge(kind, key, value, found);
                    let took = self.began.elapsed().saturating_sub(due);
                    return self.told.samples.push(Sample { due, took, refused });
                }
                Err(why) => {
                    refused.push(why);
                    self.at += 1;
                    self.pipes.clear();
                    thread::sleep(Duration::from_millis(10 << refused.len().min(5)));
                }
            }
        }
        self.told.values.remove(&(kind, key));
        self.told.samples.push(Sample { due, took: began.elapsed(), refused });
    }

    /// Writes a value, or reads without one. Returns the values that were read.
    fn attempt(&mut self, kind: Kind, key: &str, value: Option<&str>) -> Result<Vec<String>, String> {
        let context = self.contexts.get(key).cloned();
        let pipe = self.pipe(kind == Kind::Strict)?;
        let mut words: Vec<&[u8]> = match (kind, value) {
            (Kind::Causal, Some(value)) => vec![b"CW.SET", key.as_bytes(), value.as_bytes()],
            (Kind::Causal, None) => vec![b"CW.GET", key.as_bytes()],
            (_, Some(value)) => vec![b"SET", key.as_bytes(), value.as_bytes()],
            (_, None) => vec![b"GET", key.as_bytes()],
        };
        if let Some(context) = context.as_ref().filter(|_| value.is_some()) {
            words.extend([&b"CONTEXT"[..], context.as_bytes()]);
        }
        let reply = pipe.call(&words).map_err(|error| error.to_string())?;
        if let Reply::Error(text) = reply {
            return Err(String::from_utf8_lossy(&text).into_owned());
        }
        let text = |reply: &Reply| reply.as_bytes().map(|it| String::from_utf8_lossy(it).into_owned());
        if kind != Kind::Causal {
            return Ok(text(&reply).into_iter().collect());
        }
        if let Some(context) = reply.field(b"context").and_then(text) {
            self.contexts.insert(key.to_owned(), context);
        }
        let values = reply.field(b"values").and_then(Reply::as_elements).unwrap_or_default();
        Ok(values.iter().filter_map(|one| one.field(b"value").and_then(text)).collect())
    }

    fn pipe(&mut self, strict: bool) -> Result<&mut Pipe, String> {
        if !self.pipes.contains_key(&strict) {
            let servers = self.servers.lock().expect("no client panics with it").clone();
            let mut pipe = Pipe::with_patience(servers[self.at % servers.len()], PATIENCE)
                .map_err(|error| error.to_string())?;
            if strict {
                pipe.call(&[b"CW.SESSION", b"R", b"quorum", b"W", b"quorum", b"LEVEL", b"STRICT"])
                    .map_err(|error| error.to_string())?;
            }
            self.pipes.insert(strict, pipe);
        }
        Ok(self.pipes.get_mut(&strict).expect("it was just made"))
    }

    /// Notes an acknowledged write, or checks what was read.
    fn judge(&mut self, kind: Kind, key: String, value: Option<String>, found: Vec<String>) {
        let known = (kind, key);
        if let Some(value) = value {
            self.told.values.insert(known, value);
        } else if let Some(last) = self.told.values.get(&known)
            && kind == Kind::Strict
            && found.iter().all(|found| found != last)
        {
            self.told.wrong.push(format!("{}: {found:?} was read after {last} was acknowledged", known.1));
        }
    }
}
