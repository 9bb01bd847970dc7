//! The load generator: one thread, one epoll instance and many connections. Batches are built in advance.
//!
//! All systems are measured with the same code. In a closed loop, each connection sends its next batch when the
//! previous one is answered. In an open loop, batches are due at a constant rate, whatever the server does. Latency
//! counts from the instant at which a batch was due. So a server that stalls cannot hide the requests that it kept from
//! being sent.

mod connection;
mod request;
mod socket;

pub use connection::Faults;
pub use request::Kind;
pub use socket::Socket;

use anyhow::{Context, Result, bail};
use connection::Connection;
use harness::{process::thread_cpu, stats::Histogram};
use request::{Batch, Source};
use rustix::{
    event::epoll::{self, EventData, EventFlags},
    fd::OwnedFd,
    time::Timespec,
};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// A run fails after this long without any reply.
const REPLY_TIMEOUT_S: u64 = 10;
/// The most events that one wait returns.
const EVENTS: usize = 512;
/// SETs in a batch while the keys are written for the first time.
const FILL_DEPTH: u32 = 32;
/// The longest sleep. It is short enough to notice missing replies.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

/// The results of a measured stretch.
pub struct Stretch {
    /// Completed operations.
    pub operations: u64,
    /// The length of the stretch.
    pub wall: Duration,
    /// Latency of batches.
    pub latency: Histogram,
    /// The wrong replies.
    pub faults: Faults,
    /// CPU seconds that the generator used.
    pub generator_cpu_s: f64,
}

/// The connections and their requests.
pub struct Load {
    epoll: OwnedFd,
    connections: Vec<Connection>,
    source: Source,
    value_bytes: usize,
    keys: u64,
    events: Vec<epoll::Event>,
    operations: u64,
    latency: Histogram,
    faults: Faults,
    last_reply: Instant,
}

impl Load {
    /// Takes over connected streams. No replies may be outstanding.
    pub fn new(streams: Vec<Socket>, seed: u64, keys: u64, value_bytes: usize) -> Result<Self> {
        // By default, timers may fire 50 us late, which would add to every latency in an open loop.
        rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1)).context("timer slack")?;
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let batch = Batch::new(Kind::Get, 1, value_bytes);
        let mut connections = Vec::with_capacity(streams.len());
        for (index, stream) in streams.into_iter().enumerate() {
            stream.tcp().set_nodelay(true)?;
            stream.tcp().set_nonblocking(true)?;
            epoll::add(&epoll, stream.tcp(), EventData::new_u64(index as u64), EventFlags::IN)?;
            connections.push(Connection::new(stream, batch.clone()));
        }
        Ok(Self {
            epoll,
            connections,
            source: Source::new(seed, keys, value_bytes),
            value_bytes,
            keys,
            events: Vec::with_capacity(EVENTS),
            operations: 0,
            latency: Histogram::default(),
            faults: Faults::default(),
            last_reply: Instant::now(),
        })
    }

    /// Writes each key once.
    pub fn fill(&mut self) -> Result<Faults> {
        self.prepare(Kind::Set, FILL_DEPTH.min(self.keys as u32).max(1));
        self.source.start_in_order();
        self.start_idle()?;
        let mut finished = Vec::with_capacity(EVENTS);
        while self.operations < self.keys {
            self.turn(LONGEST_PAUSE, &mut finished)?;
        }
        self.drain()?;
        self.source.start_random();
        Ok(self.faults.clone())
    }

    /// Chooses the requests for the next stretches. All connections must be drained.
    pub fn prepare(&mut self, kind: Kind, depth: u32) {
        let batch = Batch::new(kind, depth, self.value_bytes);
        for connection in &mut self.connections {
            connection.set_batch(&batch);
        }
        self.reset();
    }

    /// Runs a closed loop for `length`. Replies may be missing at the end (see [`Load::drain`]).
    pub fn closed(&mut self, length: Duration) -> Result<Stretch> {
        self.reset();
        let (began, cpu) = (Instant::now(), thread_cpu());
        let end = began + length;
        self.start_idle()?;
        let mut finished = Vec::with_capacity(EVENTS);
        loop {
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            self.turn(left, &mut finished)?;
        }
        Ok(self.stretch(began, cpu))
    }

    /// Runs an open loop: batches at a constant rate for `length`. Returns when the last one is answered.
    pub fn open(&mut self, batches_per_s: f64, length: Duration) -> Result<Stretch> {
        self.drain()?;
        self.reset();
        let (began, cpu) = (Instant::now(), thread_cpu());
        let total = (batches_per_s * length.as_secs_f64()) as u64;
        let due = |index: u64| began + Duration::from_secs_f64(index as f64 / batches_per_s);
        let mut idle: VecDeque<usize> = (0..self.connections.len()).collect();
        let mut finished = Vec::with_capacity(EVENTS);
        let (mut next, mut done) = (0, 0);
        while done < total {
            let now = Instant::now();
            while next < total && due(next) <= now {
                let Some(index) = idle.pop_front() else { break };
                self.start(index, due(next))?;
                next += 1;
            }
            let pause = if next < total && !idle.is_empty() {
                due(next).saturating_duration_since(Instant::now())
            } else {
                LONGEST_PAUSE
            };
            self.wait(pause, &mut finished)?;
            done += finished.len() as u64;
            idle.extend(finished.drain(..));
        }
        Ok(self.stretch(began, cpu))
    }

    /// Waits for all missing replies.
    pub fn drain(&mut self) -> Result<()> {
        let mut finished = Vec::new();
        while self.connections.iter().any(Connection::is_busy) {
            self.wait(LONGEST_PAUSE, &mut finished)?;
            finished.clear();
        }
        Ok(())
    }

    fn reset(&mut self) {
        self.operations = 0;
        self.latency.reset();
        self.faults = Faults::default();
        self.last_reply = Instant::now();
    }

    fn stretch(&self, began: Instant, cpu_before: Duration) -> Stretch {
        Stretch {
            operations: self.operations,
            wall: began.elapsed(),
            latency: self.latency.clone(),
            faults: self.faults.clone(),
            generator_cpu_s: (thread_cpu() - cpu_before).as_secs_f64(),
        }
    }

    /// Starts a batch on each connection that has none.
    fn start_idle(&mut self) -> Result<()> {
        for index in 0..self.connections.len() {
            if !self.connections[index].is_busy() {
                self.start(index, Instant::now())?;
            }
        }
        Ok(())
    }

    /// Waits once in a closed loop. Connections whose batch was answered send the next one.
    fn turn(&mut self, pause: Duration, finished: &mut Vec<usize>) -> Result<()> {
        self.wait(pause.min(LONGEST_PAUSE), finished)?;
        for index in finished.drain(..) {
            self.start(index, Instant::now())?;
        }
        Ok(())
    }

    fn start(&mut self, index: usize, due: Instant) -> Result<()> {
        let connection = &mut self.connections[index];
        connection.start(&mut self.source, due)?;
        if connection.is_unsent() {
            let flags = EventFlags::IN | EventFlags::OUT;
            epoll::modify(&self.epoll, connection.stream.tcp(), EventData::new_u64(index as u64), flags)?;
        }
        Ok(())
    }

    /// Waits for events once. Adds the connections whose batch was answered to `finished`.
    fn wait(&mut self, pause: Duration, finished: &mut Vec<usize>) -> Result<()> {
        let timeout = Timespec { tv_sec: pause.as_secs() as i64, tv_nsec: i64::from(pause.subsec_nanos()) };
        self.events.clear();
        match epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut self.events), Some(&timeout)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        for event in &self.events {
            let (data, flags) = (event.data, event.flags);
            let index = data.u64() as usize;
            let connection = &mut self.connections[index];
            if flags.contains(EventFlags::OUT) {
                connection.send()?;
                if !connection.is_unsent() {
                    epoll::modify(&self.epoll, connection.stream.tcp(), data, EventFlags::IN)?;
                }
            }
            if connection.receive(&mut self.faults)? {
                let now = Instant::now();
                self.last_reply = now;
                self.operations += u64::from(connection.operations());
                self.latency.record(now.saturating_duration_since(connection.due));
                finished.push(index);
            }
        }
        if self.events.is_empty() && self.last_reply.elapsed() > Duration::from_secs(REPLY_TIMEOUT_S) {
            bail!("no reply for {REPLY_TIMEOUT_S} s");
        }
        Ok(())
    }
}
