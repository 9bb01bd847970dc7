//! Threads for the jobs of the storage engines. Each lane has its own threads, so that no job waits for a job of
//! another lane.

use crate::{
    state::{Shared, queues::ShardMessage},
    telemetry::cpu_time,
};
use clockwise_store::{Disk, DiskFile, JobKind, Lane as JobLane};
use std::{
    io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// So many shards share a thread for their merges.
const SHARDS_PER_MERGE_THREAD: usize = 4;

/// Name and number of a lane's threads. Threads that read spend most of their time waiting for the disk.
fn threads_of(lane: JobLane, shards: usize) -> (&'static str, usize) {
    match lane {
        JobLane::Read => ("read", 32),
        JobLane::Flush => ("flush", 1),
        JobLane::Merge => ("compaction", shards.div_ceil(SHARDS_PER_MERGE_THREAD)),
        JobLane::Free => ("free", 1),
    }
}

/// A flush or merge that is not urgent pauses when it has run for this long, ...
const TURN: Duration = Duration::from_micros(200);
/// ... for as long as it has run, but no longer than this.
const MAX_PAUSE: Duration = Duration::from_millis(2);

/// Longest pause after a part of a table was synced, or a segment was removed.
const REST: Duration = Duration::from_millis(20);

/// Syncs a part of a table, then pauses for as long as the sync took. The pause leaves the disk to the commit log,
/// whose syncs had to wait.
pub(crate) fn sync_and_rest(file: &dyn DiskFile) -> io::Result<()> {
    let began = Instant::now();
    file.sync()?;
    rest(began);
    Ok(())
}

/// Leaves the disk to others for as long as this thread has just used it.
pub(super) fn rest(began: Instant) {
    thread::sleep(began.elapsed().min(REST));
}

/// Starts the threads; they end when the queue is closed.
pub(crate) fn start_job_threads(
    shared: &Arc<Shared>,
    disk: &Arc<dyn Disk>,
) -> io::Result<Vec<JoinHandle<()>>> {
    let mut threads = Vec::new();
    for lane in JobLane::ALL {
        let (name, count) = threads_of(lane, shared.mailboxes.iter().count());
        for number in 0..count {
            let (shared, disk) = (Arc::clone(shared), Arc::clone(disk));
            let thread = thread::Builder::new().name(format!("{name}-{number}"));
            threads.push(thread.spawn(move || {
                let _guard = shared.panic_guard("a job thread");
                run_lane(&shared, &*disk, lane);
            })?);
        }
    }
    Ok(threads)
}

/// Runs the jobs of a lane until it is closed.
fn run_lane(shared: &Shared, disk: &dyn Disk, lane: JobLane) {
    let mut jobs = Vec::new();
    let mut done: Vec<Vec<ShardMessage>> = shared.mailboxes.iter().map(|_| Vec::new()).collect();
    while shared.jobs.take(lane, &mut jobs) {
        if jobs.len() > 1 {
            jobs.iter().for_each(|(_, job)| job.prefetch());
        }
        let mut since = Instant::now();
        // The block that was asked for last tends to arrive last. A thread that begins with that block sleeps only once.
        for (shard, job) in jobs.drain(..).rev() {
            let (result, scan_ns) = cpu_time::measured(job.kind() == JobKind::Scan, || {
                job.run_with_pauses(disk, &mut || pause_if_due(&mut since))
            });
            done[usize::from(shard)].push(ShardMessage::JobDone(Box::new(result), scan_ns));
        }
        for (mailbox, done) in shared.mailboxes.iter().zip(&mut done) {
            mailbox.post_all(done, &mut Vec::new());
        }
    }
}

/// Yields the CPU for half of the time. Without pauses, a shard on the same core would wait for whole time
/// slices of the scheduler, which are milliseconds. `since`: the end of the last pause.
fn pause_if_due(since: &mut Instant) {
    let ran = since.elapsed();
    if ran >= TURN {
        thread::sleep(ran.min(MAX_PAUSE));
        *since = Instant::now();
    }
}
