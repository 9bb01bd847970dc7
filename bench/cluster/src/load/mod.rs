//! The load generator: one thread, one epoll instance and many connections.
//!
//! All systems are measured with the same code. In a closed loop, each connection sends its next batch when the
//! previous one is answered. In an open loop, batches are due at a constant rate, whatever the server does. Latency
//! counts from the instant at which a batch was due. So a server that stalls cannot hide the requests that it kept from
//! being sent.

mod connection;
mod reply;
mod request;
mod socket;
mod template;
mod workload;
mod zipfian;

pub use reply::Faults;
pub use request::Dialect;
pub use socket::Socket;
pub use template::plain_key;
pub use workload::{Distribution, Kind, Workload};

use anyhow::{Context, Result, bail};
use connection::Connection;
use harness::stats::Histogram;
use request::Encoder;
use rustix::{
    event::{
        PollFd, PollFlags,
        epoll::{self, EventData, EventFlags},
        poll,
    },
    fd::OwnedFd,
    io::Errno,
    time::Timespec,
};
use std::{
    collections::VecDeque,
    ops::Range,
    rc::Rc,
    time::{Duration, Instant},
};
use workload::Source;

/// A run fails after this long without any reply.
const REPLY_TIMEOUT_S: u64 = 30;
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
    /// In an open loop: how much later than possible the generator sent each batch. Latency includes this delay.
    pub delay: Histogram,
    /// The wrong replies.
    pub faults: Faults,
}

impl Stretch {
    /// Operations per second.
    pub fn per_s(&self) -> f64 {
        self.operations as f64 / self.wall.as_secs_f64()
    }
}

/// The connections and their requests.
pub struct Load {
    epoll: OwnedFd,
    connections: Vec<Connection>,
    encoder: Encoder,
    events: Vec<epoll::Event>,
    operations: u64,
    latency: Histogram,
    delay: Histogram,
    faults: Faults,
    last_reply: Instant,
}

impl Load {
    /// Takes over connected streams. No replies may be outstanding. Each load has a new seed.
    pub fn new(streams: Vec<Socket>, dialect: Dialect, keys: u64, value_bytes: usize) -> Result<Self> {
        // By default, timers may fire 50 us late, which would add to every latency in an open loop.
        rustix::thread::set_current_timer_slack(std::num::NonZeroU64::new(1)).context("timer slack")?;
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut connections = Vec::with_capacity(streams.len());
        for (index, stream) in streams.into_iter().enumerate() {
            stream.tcp().set_nodelay(true)?;
            stream.tcp().set_nonblocking(true)?;
            epoll::add(&epoll, stream.tcp(), EventData::new_u64(index as u64), EventFlags::IN)?;
            connections.push(Connection::new(stream, &dialect));
        }
        Ok(Self {
            epoll,
            encoder: Encoder::new(
                dialect,
                Source::new(fastrand::u64(..), keys, value_bytes),
                connections.len(),
            ),
            connections,
            events: Vec::with_capacity(EVENTS),
            operations: 0,
            latency: Histogram::default(),
            delay: Histogram::default(),
            faults: Faults::default(),
            last_reply: Instant::now(),
        })
    }

    /// Restricts each connection to its own keys. The number of a key then is a position among those.
    pub fn with_keys(mut self, keys: Vec<Rc<[u64]>>) -> Self {
        self.encoder.own_keys = keys;
        self
    }

    /// Sends a request for each key of the range, and for a few keys after it.
    pub fn fill(&mut self, kind: Kind, keys: Range<u64>) -> Result<Faults> {
        self.prepare(Workload { distribution: Distribution::InOrder(keys.start), ..kind.into() }, FILL_DEPTH);
        self.start_idle()?;
        let mut finished = Vec::with_capacity(EVENTS);
        while self.operations < keys.end - keys.start {
            self.turn(LONGEST_PAUSE, &mut finished)?;
        }
        self.drain()?;
        Ok(self.faults.clone())
    }

    /// Chooses the requests for the next stretches. All connections must be drained.
    pub fn prepare(&mut self, workload: Workload, depth: u32) {
        self.encoder.source.workload = workload;
        self.encoder.depth = depth;
        self.reset();
    }

    /// Runs a closed loop for `length`, and waits for the last replies. The stretch has all requests that were sent.
    pub fn closed_and_drained(&mut self, length: Duration) -> Result<Stretch> {
        self.reset();
        let began = Instant::now();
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
        self.drain()?;
        Ok(self.stretch(began))
    }

    /// Runs an open loop: batches at a constant rate for `length`. Returns when the last one is answered.
    pub fn open(&mut self, batches_per_s: f64, length: Duration) -> Result<Stretch> {
        self.drain()?;
        self.open_from(Instant::now(), batches_per_s, length)
    }

    /// The same for drained connections, with the first batch due at `began`. An earlier stretch that has ended late
    /// then counts in the latency of this one.
    pub fn open_from(&mut self, began: Instant, batches_per_s: f64, length: Duration) -> Result<Stretch> {
        self.reset();
        let called = Instant::now();
        let total = (batches_per_s * length.as_secs_f64()) as u64;
        let due = |index: u64| began + Duration::from_secs_f64(index as f64 / batches_per_s);
        let mut idle: VecDeque<_> = (0..self.connections.len()).map(|index| (index, called)).collect();
        let mut finished = Vec::with_capacity(EVENTS);
        let (mut next, mut done) = (0, 0);
        while done < total {
            let now = Instant::now();
            while next < total && due(next) <= now {
                let Some((index, idle_since)) = idle.pop_front() else { break };
                self.delay.record(due(next).max(idle_since).elapsed());
                self.start(index, due(next))?;
                next += 1;
            }
            if next < total && !idle.is_empty() {
                if self.sleep_until(due(next))? {
                    self.wait(Duration::ZERO, &mut finished)?;
                }
            } else {
                self.wait(LONGEST_PAUSE, &mut finished)?;
            }
            done += finished.len() as u64;
            idle.extend(finished.drain(..).map(|index| (index, Instant::now())));
        }
        Ok(self.stretch(began))
    }

    /// Waits for all missing replies, and releases all locks.
    fn drain(&mut self) -> Result<()> {
        let mut finished = Vec::new();
        loop {
            for index in 0..self.connections.len() {
                if !self.connections[index].is_busy() && self.connections[index].has_follower() {
                    self.start(index, Instant::now())?;
                }
            }
            if !self.connections.iter().any(Connection::is_busy) {
                return Ok(());
            }
            self.wait(LONGEST_PAUSE, &mut finished)?;
            finished.clear();
        }
    }

    fn reset(&mut self) {
        self.operations = 0;
        self.latency.reset();
        self.delay.reset();
        self.faults = Faults::default();
        self.last_reply = Instant::now();
    }

    fn stretch(&self, began: Instant) -> Stretch {
        Stretch {
            operations: self.operations,
            wall: began.elapsed(),
            latency: self.latency.clone(),
            delay: self.delay.clone(),
            faults: self.faults.clone(),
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
        connection.start(&mut self.encoder, index, due)?;
        if connection.is_unsent() {
            let flags = EventFlags::IN | EventFlags::OUT;
            epoll::modify(&self.epoll, connection.stream.tcp(), EventData::new_u64(index as u64), flags)?;
        }
        Ok(())
    }

    /// Sleeps until the instant, or until there are events: then the result is true. `epoll_wait` cannot do this, because
    /// its timeout is rounded up to whole milliseconds, and batches would be sent that much too late.
    fn sleep_until(&self, instant: Instant) -> Result<bool> {
        let timeout = Timespec::try_from(instant.saturating_duration_since(Instant::now()))?;
        match poll(&mut [PollFd::new(&self.epoll, PollFlags::IN)], Some(&timeout)) {
            Err(Errno::INTR) => Ok(false),
            ready => Ok(ready? > 0),
        }
    }

    /// Waits for events once. Adds the connections whose batch was answered to `finished`.
    fn wait(&mut self, pause: Duration, finished: &mut Vec<usize>) -> Result<()> {
        let timeout = Timespec { tv_sec: pause.as_secs() as i64, tv_nsec: i64::from(pause.subsec_nanos()) };
        self.events.clear();
        match epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut self.events), Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => {}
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
