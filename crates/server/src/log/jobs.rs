//! Threads for the jobs of the storage engines. Each lane has its own threads, so that no job waits for a job of
//! another lane.

use crate::{server::Shared, shard::ShardMessage};
use clockwise_store::{Disk, DiskFile, Job, Lane as JobLane};
use std::{
    collections::VecDeque,
    fmt, io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread::{self, JoinHandle, Thread},
    time::{Duration, Instant},
};

/// Name and number of a lane's threads. Threads that read spend most of their time waiting for the disk.
fn threads_of(lane: JobLane) -> (&'static str, usize) {
    match lane {
        JobLane::Read => ("read", 32),
        JobLane::Flush => ("flush", 1),
        JobLane::Merge => ("compaction", 1),
        JobLane::Free => ("free", 1),
    }
}

/// A flush or merge that is not urgent pauses when it has run for this long, ...
const TURN: Duration = Duration::from_micros(200);
/// ... for as long as it has run, but no longer than this.
const PATIENCE: Duration = Duration::from_millis(2);

/// Longest pause after a part of a table was synced.
const REST: Duration = Duration::from_millis(20);

/// Syncs a part of a table, then pauses for as long as the sync took. The commit log, whose syncs had to wait, can use
/// the disk meanwhile.
pub(crate) fn sync_and_rest(file: &dyn DiskFile) -> io::Result<()> {
    let began = Instant::now();
    file.sync()?;
    thread::sleep(began.elapsed().min(REST));
    Ok(())
}

#[derive(Default)]
struct WaitingJobs {
    jobs: VecDeque<(u16, Job)>,
    /// Threads without a job. The thread that fell asleep last is woken first: its stack and heap are still in the
    /// processor's caches, and threads that are not needed stay asleep.
    idle: Vec<Thread>,
    closed: bool,
}

#[derive(Default)]
struct JobLaneQueue(Mutex<WaitingJobs>);

/// The jobs that wait for threads. The engines limit how many there are.
#[derive(Default)]
pub(crate) struct JobQueue {
    /// In the order of [`JobLane::ALL`].
    lanes: [JobLaneQueue; JobLane::ALL.len()],
}

impl fmt::Debug for JobQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobQueue").finish_non_exhaustive()
    }
}

impl JobLaneQueue {
    fn lock(&self) -> MutexGuard<'_, WaitingJobs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sleeps until there may be a job.
    fn sleep<'a>(&'a self, mut waiting: MutexGuard<'a, WaitingJobs>) -> MutexGuard<'a, WaitingJobs> {
        let me = thread::current();
        let id = me.id();
        waiting.idle.push(me);
        drop(waiting);
        thread::park();
        let mut waiting = self.lock();
        // A thread may wake up without having been woken.
        waiting.idle.retain(|thread| thread.id() != id);
        waiting
    }
}

impl JobQueue {
    /// Takes all jobs out of the list and queues them, and wakes as many sleeping threads as they need. The results go
    /// to the shard's mailbox.
    pub(crate) fn run(&self, shard: u16, jobs: &mut Vec<Job>) {
        while let Some(first) = jobs.first() {
            let lane = first.kind().lane();
            let mut waiting = self.lanes[lane as usize].lock();
            let (mut wanted, mut taken_along, mut last) = (0, 0, None);
            for job in jobs.extract_if(.., |job| job.kind().lane() == lane) {
                let kind = job.kind();
                if last == Some(kind) && taken_along + 1 < kind.at_once() {
                    taken_along += 1;
                } else {
                    (wanted, taken_along, last) = (wanted + 1, 0, Some(kind));
                }
                waiting.jobs.push_back((shard, job));
            }
            let still = waiting.idle.len().saturating_sub(wanted);
            let woken = waiting.idle.split_off(still);
            drop(waiting);
            woken.iter().for_each(Thread::unpark);
        }
    }

    /// Drops the jobs that have not started. That is safe: any job may also be lost in a power failure.
    pub(crate) fn close(&self) {
        for lane in &self.lanes {
            let mut waiting = lane.lock();
            waiting.closed = true;
            waiting.jobs.clear();
            waiting.idle.drain(..).for_each(|thread| thread.unpark());
        }
    }
}

/// Starts the threads; they end when the queue is closed.
pub(crate) fn start_job_threads(
    shared: &Arc<Shared>,
    disk: &Arc<dyn Disk>,
) -> io::Result<Vec<JoinHandle<()>>> {
    let mut threads = Vec::new();
    for lane in JobLane::ALL {
        let (name, count) = threads_of(lane);
        for number in 0..count {
            let (shared, disk) = (Arc::clone(shared), Arc::clone(disk));
            let thread = thread::Builder::new().name(format!("{name}-{number}"));
            threads.push(thread.spawn(move || {
                let _guard = shared.watch("a job thread");
                run_lane(&shared, &*disk, &shared.jobs.lanes[lane as usize]);
            })?);
        }
    }
    Ok(threads)
}

/// Runs the jobs of a lane until it is closed.
fn run_lane(shared: &Shared, disk: &dyn Disk, lane: &JobLaneQueue) {
    let mut jobs = Vec::new();
    let mut done: Vec<Vec<ShardMessage>> = shared.mailboxes.iter().map(|_| Vec::new()).collect();
    loop {
        let mut waiting = lane.lock();
        while waiting.jobs.is_empty() && !waiting.closed {
            waiting = lane.sleep(waiting);
        }
        let Some((_, first)) = waiting.jobs.front().filter(|_| !waiting.closed) else { return };
        // The first job, and the following ones that one thread should run at once.
        let kind = first.kind();
        let same = waiting.jobs.iter().take(kind.at_once()).take_while(|(_, job)| job.kind() == kind);
        let count = same.count();
        jobs.extend(waiting.jobs.drain(..count));
        drop(waiting);
        // The first job reads at once, so only the others are announced.
        jobs.iter().skip(1).for_each(|(_, job)| job.announce());
        let mut since = Instant::now();
        for (shard, job) in jobs.drain(..) {
            let result = job.run_with_pauses(disk, &mut || pause_if_due(&mut since));
            done[usize::from(shard)].push(ShardMessage::JobDone(Box::new(result)));
        }
        for (mailbox, done) in shared.mailboxes.iter().zip(&mut done) {
            mailbox.post_all(done);
        }
    }
}

/// Leaves the processor to others for half of the time. Without pauses, a shard on the same core would wait for whole time
/// slices of the scheduler, which are milliseconds. `since`: the end of the last pause.
fn pause_if_due(since: &mut Instant) {
    let ran = since.elapsed();
    if ran >= TURN {
        thread::sleep(ran.min(PATIENCE));
        *since = Instant::now();
    }
}
