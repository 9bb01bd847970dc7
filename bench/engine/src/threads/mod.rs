//! The threads around the engine, as in the server: one for the commit log, which syncs once for all waiting
//! batches; many for cold reads; one for flushes and for making their results visible; one for merges; and one that
//! frees memory.

mod activity;
mod queue;

pub use activity::Snapshot;

use activity::{Activity, Work};
use anyhow::{Context, Result};
use clockwise_core::base::ids::Lsn;
use clockwise_store::{Disk, Flushed, Job, JobDone, JobKind, Lane, Log, LogBatch, LogError};
use queue::Queue;
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::Sender,
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Time between two syncs if writes are acknowledged before a sync. This is the server's default.
const SYNC_EVERY: Duration = Duration::from_millis(1000);

/// Name and number of a lane's threads, as in the server. Threads that read sleep in the kernel for most of their time.
const fn threads_of(lane: Lane) -> (&'static str, usize) {
    match lane {
        Lane::Read => ("read", 32),
        Lane::Flush => ("flush", 1),
        Lane::Merge => ("compaction", 1),
        Lane::Free => ("free", 1),
    }
}
/// As in the server, a flush or merge that can wait pauses when it has run for this long, ...
const TURN: Duration = Duration::from_micros(200);
/// ... for as long as it has run, but no longer than this.
const LONGEST_PAUSE: Duration = Duration::from_millis(2);

/// A message for the log thread.
enum LogInput {
    Batch(LogBatch),
    Flushed(Flushed),
}

/// A message for the shard.
pub enum Event {
    /// The shard's changes up to this position are durable.
    Durable(Lsn),
    /// These jobs are done.
    Done(Vec<JobDone>),
}

/// The state that the shard and the threads share.
pub struct Shared {
    log: Queue<LogInput>,
    /// Bytes that wait for the log thread.
    log_backlog_bytes: AtomicUsize,
    /// In the order of [`Lane::ALL`].
    lanes: [Queue<Job>; Lane::ALL.len()],
    activity: Activity,
}

/// The running threads.
pub struct Threads {
    /// The part that the shard uses.
    pub shared: Arc<Shared>,
    log: JoinHandle<Result<(), LogError>>,
    others: Vec<JoinHandle<()>>,
}

impl Shared {
    /// Passes changes to the log thread.
    pub fn log_batch(&self, batch: LogBatch) {
        self.log_backlog_bytes.fetch_add(batch.bytes(), Relaxed);
        self.log.push(LogInput::Batch(batch));
    }

    /// Tells the log thread that it can free segments.
    pub fn log_flushed(&self, flushed: Flushed) {
        self.log.push(LogInput::Flushed(flushed));
    }

    /// Bytes that are not in the log's file yet.
    pub fn log_backlog_bytes(&self) -> usize {
        self.log_backlog_bytes.load(Relaxed)
    }

    /// Passes the jobs to their lanes and empties the list.
    pub fn run(&self, jobs: &mut Vec<Job>) {
        for job in jobs.extract_if(.., |job| job.kind() != JobKind::Read) {
            self.lanes[job.kind().lane() as usize].push(job);
        }
        if !jobs.is_empty() {
            self.lanes[Lane::Read as usize].push_all(jobs.drain(..), JobKind::Read.concurrency());
        }
    }

    /// Counts of the work that the threads do.
    pub fn activity(&self) -> &Activity {
        &self.activity
    }
}

impl Threads {
    /// Starts all threads. The result of a job goes to the inbox of the shard.
    pub fn start(log: Log, disk: &Arc<dyn Disk>, inbox: &Sender<Event>) -> Result<Threads> {
        let shared = Arc::new(Shared {
            log: Queue::new(),
            log_backlog_bytes: AtomicUsize::new(0),
            lanes: [const { Queue::new() }; Lane::ALL.len()],
            activity: Activity::default(),
        });
        let writer = LogWriter {
            shared: Arc::clone(&shared),
            log,
            inbox: inbox.clone(),
            reported: Lsn(0),
            unsynced: false,
            synced_at: Instant::now(),
        };
        let log = thread::Builder::new().name("log".to_owned()).spawn(move || writer.run());
        let mut others = Vec::new();
        for lane in Lane::ALL {
            let (name, count) = threads_of(lane);
            for number in 0..count {
                let (shared, disk, inbox) = (Arc::clone(&shared), Arc::clone(disk), inbox.clone());
                let thread = thread::Builder::new().name(format!("{name}-{number}"));
                let thread_of = LaneThread { shared, lane, disk, inbox };
                others.push(thread.spawn(move || thread_of.run())?);
            }
        }
        Ok(Threads { shared, log: log?, others })
    }

    /// Whether the log thread has ended too early. [`Threads::stop`] returns the reason.
    pub fn log_failed(&self) -> bool {
        self.log.is_finished()
    }

    /// Stops all threads. The log is synced and closed.
    pub fn stop(self) -> Result<()> {
        self.shared.lanes.iter().for_each(Queue::close);
        self.shared.log.close();
        for thread in self.others {
            thread.join().expect("a panic ends the process");
        }
        self.log.join().expect("a panic ends the process").context("the log failed")
    }
}

/// The state of a thread that runs jobs.
struct LaneThread {
    shared: Arc<Shared>,
    lane: Lane,
    disk: Arc<dyn Disk>,
    inbox: Sender<Event>,
}

impl LaneThread {
    fn run(&self) {
        let joins_batch = |first: &Job, job: &Job, count: usize| {
            job.kind() == first.kind() && count < job.kind().concurrency()
        };
        let mut jobs = Vec::new();
        while self.shared.lanes[self.lane as usize].pop_some(&mut jobs, joins_batch) {
            // The first job reads immediately, so only the others announce their reads.
            jobs.iter().skip(1).for_each(Job::prefetch);
            let mut since = Instant::now();
            let mut pause = || {
                if since.elapsed() >= TURN {
                    thread::sleep(since.elapsed().min(LONGEST_PAUSE));
                    since = Instant::now();
                }
            };
            let mut done = Vec::new();
            for job in jobs.drain(..) {
                let work = Work::of(job.kind());
                let result =
                    self.shared.activity.during(work, || job.run_with_pauses(&*self.disk, &mut pause));
                done.push(result);
            }
            // A shard that has ended needs no results.
            let _ended = self.inbox.send(Event::Done(done));
        }
    }
}

struct LogWriter {
    shared: Arc<Shared>,
    log: Log,
    inbox: Sender<Event>,
    reported: Lsn,
    unsynced: bool,
    synced_at: Instant,
}

impl LogWriter {
    fn run(mut self) -> Result<(), LogError> {
        let mut events = VecDeque::new();
        while self.shared.log.take_all(&mut events, self.next_sync()) {
            let mut bytes = 0;
            for event in events.drain(..) {
                match event {
                    LogInput::Batch(batch) => {
                        bytes += batch.bytes();
                        self.log.append(batch);
                    }
                    LogInput::Flushed(flushed) => self.log.on_flushed(flushed),
                }
            }
            if bytes > 0 {
                self.shared.activity.during(Work::LogWrite, || self.log.write())?;
                self.unsynced = true;
                self.shared.log_backlog_bytes.fetch_sub(bytes, Relaxed);
            }
            if self.next_sync().is_some_and(|at| at <= Instant::now()) {
                self.sync()?;
            }
        }
        self.log.close()
    }

    fn next_sync(&self) -> Option<Instant> {
        self.unsynced.then(|| self.synced_at + SYNC_EVERY)
    }

    fn sync(&mut self) -> Result<(), LogError> {
        self.shared.activity.during(Work::LogSync, || self.log.sync())?;
        self.synced_at = Instant::now();
        self.unsynced = false;
        let synced = self.log.synced(0);
        if synced > self.reported {
            self.reported = synced;
            // A shard that has ended needs no message.
            let _ended = self.inbox.send(Event::Durable(synced));
        }
        Ok(())
    }
}
