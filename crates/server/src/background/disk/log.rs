//! The thread of the commit log.
//!
//! The thread takes all waiting batches, writes them, syncs once and informs every shard. It does not lock the log
//! during a sync, so that shards can write meanwhile: with periodic durability they write to the log themselves as long
//! as that takes no longer than a system call.
//!
//! While the disk accepts no writes, the thread keeps its batches unacknowledged, and writes them once there is space.

use super::{
    prepare::Preparer,
    syncer::{Synced, Syncer, sync},
};
use crate::{
    limits::LOG_RETRY_MS,
    state::Shared,
    state::queues::{LogMessage, LogQueue, ShardMessage},
    system::sched_policy::ThreadPolicy,
};
use clockwise_core::{base::ids::Lsn, shard::Durability};
use clockwise_store::{Log, LogError};
use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The records of removed keys are erased from the log when no key has been removed for this long, ...
const ERASE_QUIET: Duration = Duration::from_secs(5);
/// ... and at the latest this long after the first key was removed. Erasing flushes all memtables, so it should not
/// happen often.
const ERASE_AFTER: Duration = Duration::from_secs(20);
/// With `erase-within-ms`, any write may have replaced a value. It waits for this part of the deadline, but at least for [`ERASE_AFTER`].
const ERASE_DEADLINE_PART: u64 = 10;
/// If no write follows a sync for this long, the log records that the sync was completed.
const QUIET: Duration = Duration::from_millis(100);

/// Starts the thread; it ends when the queue is closed, with the log synced and closed.
pub(crate) fn start_log_thread(shared: &Arc<Shared>, mut log: Log) -> io::Result<JoinHandle<()>> {
    let shared = Arc::clone(shared);
    let is_periodic = shared.settings.durability == Durability::Periodic;
    if is_periodic {
        log.syncs_in_background();
    }
    log.removes_in_background();
    *shared.log.log() = Some(log);
    let preparer = Preparer::start(&shared)?;
    let syncer = is_periodic.then(|| Syncer::start(&shared)).transpose()?;
    thread::Builder::new().name("log".to_owned()).spawn(move || {
        let _guard = shared.panic_guard("the log thread");
        let queue = Arc::clone(&shared.log);
        let reported_durable = vec![Lsn(0); shared.mailboxes.len()];
        let mut writer = LogWriter {
            shared: Arc::clone(&shared),
            queue: Arc::clone(&queue),
            reported_written: reported_durable.clone(),
            reported_durable,
            unwritten_bytes: 0,
            kept_mib: 0,
            unsynced: false,
            synced_at: Instant::now(),
            note_at: None,
            retry_at: None,
            forgotten: None,
            written_since: None,
            replaced_wait: None,
            preparer,
            syncer,
        };
        let ended = writer.run();
        // Ends the helper threads, which must not use the log once it is closed.
        drop(writer);
        let closed = ended.and_then(|()| {
            let log = queue.log().take();
            log.map_or(Ok(()), Log::close)
        });
        if let Err(error) = closed {
            shared.lifecycle.fail(error.to_string());
        }
    })
}

struct LogWriter {
    shared: Arc<Shared>,
    queue: Arc<LogQueue>,
    /// The last durable log position that was reported to each shard.
    reported_durable: Vec<Lsn>,
    /// The last written log position that was reported to each shard.
    reported_written: Vec<Lsn>,
    /// Bytes that were appended but not written yet.
    unwritten_bytes: usize,
    /// The size of the log at the last look.
    kept_mib: u64,
    /// There are written bytes that are not synced.
    unsynced: bool,
    synced_at: Instant,
    /// When to record in the log that the last sync was completed, if nothing else happens before.
    note_at: Option<Instant>,
    /// When to retry after the disk refused a write.
    retry_at: Option<Instant>,
    /// Set while the log still holds records of removed keys: when the first and the last of these keys were removed.
    forgotten: Option<(Instant, Instant)>,
    /// When the first write since the last erasure was seen.
    written_since: Option<Instant>,
    /// How long that write may wait for an erasure. `None`: there is no deadline.
    replaced_wait: Option<Duration>,
    preparer: Preparer,
    /// `None`: this thread syncs, and the batches that arrive meanwhile share the next sync.
    syncer: Option<Syncer>,
}

impl LogWriter {
    fn run(&mut self) -> Result<(), LogError> {
        let (queue, mut messages) = (Arc::clone(&self.queue), Vec::new());
        let mut policy = ThreadPolicy::new(self.shared.settings.batch_scheduling);
        self.erase()?;
        while queue.take(&mut messages, self.retry_at.or_else(|| self.next_step())) {
            let mut changes = 0;
            self.unwritten_bytes += self.with_log(|log| {
                let mut bytes = 0;
                for message in messages.drain(..) {
                    match message {
                        LogMessage::Batch(batch) => {
                            bytes += batch.bytes();
                            changes += batch.applied();
                            log.append(batch);
                        }
                        LogMessage::Flushed(flushed) => log.on_flushed(flushed),
                        LogMessage::Touched => {}
                    }
                }
                bytes
            });
            let now_ms = self.shared.clock.read().now.mono_ms;
            policy.note_batch(changes, now_ms);
            policy.adapt(now_ms);
            if self.retry_at.is_some_and(|at| at > Instant::now()) {
                continue;
            }
            match self.write_and_sync().and_then(|()| self.maintain()) {
                Err(error) if error.waits => self.stall(&error),
                other => {
                    other?;
                    self.resume();
                }
            }
        }
        self.take_sync(true)
    }

    /// Locks the log for one step.
    fn with_log<T>(&self, act: impl FnOnce(&mut Log) -> T) -> T {
        act(self.queue.log().as_mut().expect("only this thread closes it"))
    }

    /// Writes what is waiting, syncs if that is due, and informs the shards.
    fn write_and_sync(&mut self) -> Result<(), LogError> {
        // Shards write nothing while batches wait, so the result of `needs_segment` stays valid until the batches are written.
        self.take_sync(self.is_syncing() && self.with_log(|log| log.needs_segment()))?;
        let shards = self.reported_durable.len();
        let written: Vec<Lsn> = self.with_log(|log| {
            log.write()?;
            Ok((0..shards).map(|shard| log.written(shard)).collect())
        })?;
        // The shared flag stays set until the sync begins, so that shards do not wake this thread again.
        self.unsynced |= self.queue.unsynced.load(Relaxed);
        let bytes = std::mem::take(&mut self.unwritten_bytes);
        if bytes > 0 {
            self.queue.written(bytes);
            self.unsynced = true;
        }
        if self.unsynced {
            self.written_since.get_or_insert_with(Instant::now);
        }
        if self.shared.settings.durability == Durability::Periodic {
            // This also repeats positions that the shards know because they wrote the log themselves.
            for ((mailbox, written), reported_durable) in
                self.shared.mailboxes.iter().zip(written).zip(&mut self.reported_written)
            {
                if written > *reported_durable {
                    *reported_durable = written;
                    mailbox.post(ShardMessage::Written(written));
                }
            }
        }
        if self.next_sync().is_none_or(|at| at > Instant::now() && !self.with_log(|log| log.wants_sync())) {
            return Ok(());
        }
        // This sync may miss what shards write from now on.
        self.queue.unsynced.store(false, Relaxed);
        let syncing = self.with_log(Log::begin_sync)?;
        (self.unsynced, self.note_at) = (false, None);
        let Some(syncer) = &mut self.syncer else { return self.on_synced(sync(syncing)) };
        syncer.begin(syncing);
        Ok(())
    }

    fn is_syncing(&self) -> bool {
        self.syncer.as_ref().is_some_and(Syncer::is_busy)
    }

    /// Handles the result of a background sync, if there is one. `waits`: block until a running sync ends.
    fn take_sync(&mut self, waits: bool) -> Result<(), LogError> {
        self.syncer
            .as_mut()
            .and_then(|syncer| syncer.take(waits))
            .map_or(Ok(()), |synced| self.on_synced(synced))
    }

    /// Tells the shards what a sync has made durable.
    fn on_synced(&mut self, Synced { syncing, result, took }: Synced) -> Result<(), LogError> {
        self.with_log(|log| log.end_sync(syncing, result))?;
        self.synced_at = Instant::now();
        self.note_at = Some(self.synced_at + QUIET);
        self.shared.metrics.log_syncs.record(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        for (shard, reported_durable) in self.reported_durable.iter_mut().enumerate() {
            let synced = self.queue.log().as_ref().expect("only this thread closes it").synced(shard);
            if synced > *reported_durable {
                *reported_durable = synced;
                self.shared.mailboxes[shard].post(ShardMessage::Durable(synced));
            }
        }
        Ok(())
    }

    /// Periodic work: notes the last sync in the log, has the next segment prepared, erases removed keys, publishes metrics.
    fn maintain(&mut self) -> Result<(), LogError> {
        if self.note_at.is_some_and(|at| at <= Instant::now()) {
            self.with_log(Log::note_sync)?;
            self.note_at = None;
        }
        self.erase()?;
        if self.with_log(|log| log.wants_preparing() || log.wants_removing()) {
            self.preparer.wake();
        }
        let stats = self.with_log(|log| log.stats());
        let kept_mib = stats.kept_bytes >> 20;
        if std::mem::replace(&mut self.kept_mib, kept_mib) < kept_mib {
            self.shared.mailboxes.broadcast(|| ShardMessage::LogGrew);
        }
        self.shared.metrics.log.set(stats);
        Ok(())
    }

    /// Erases the records of removed keys from the log files, if that is due.
    fn erase(&mut self) -> Result<(), LogError> {
        let now = Instant::now();
        let deadline_ms = self.shared.run_time.current().values.erase_within_ms;
        self.replaced_wait =
            deadline_ms.map(|ms| Duration::from_millis(ms / ERASE_DEADLINE_PART).max(ERASE_AFTER));
        let mut noted = self.with_log(Log::take_forgotten);
        // All writes wait for the sync that ends the segment, so a background sync does most of that work first.
        let is_synced = |at| self.syncer.is_none() || !self.unsynced || self.synced_at >= at;
        if self.next_erasure().is_some_and(|at| at <= now && is_synced(at)) {
            (self.forgotten, self.written_since) = (None, None);
            if self.with_log(Log::turn_over)? {
                self.shared.mailboxes.broadcast(|| ShardMessage::Flush);
            } else {
                // Tries again later, when there is space.
                noted = true;
            }
        }
        if noted {
            self.forgotten = Some((self.forgotten.map_or(now, |(first, _)| first), now));
        }
        Ok(())
    }

    /// When to begin a new segment, so that old segments with removed keys or replaced values can be deleted. Not during a sync.
    fn next_erasure(&self) -> Option<Instant> {
        if self.is_syncing() {
            return None;
        }
        let forgotten = self.forgotten.map(|(first, last)| (first + ERASE_AFTER).min(last + ERASE_QUIET));
        let replaced = self.written_since.zip(self.replaced_wait).and_then(|(at, wait)| at.checked_add(wait));
        forgotten.into_iter().chain(replaced).min()
    }

    /// When the next step is due, if no message arrives before.
    fn next_step(&self) -> Option<Instant> {
        self.next_sync().or(self.note_at).into_iter().chain(self.next_erasure()).min()
    }

    /// When to sync what is written.
    fn next_sync(&self) -> Option<Instant> {
        if !self.unsynced || self.is_syncing() {
            return None;
        }
        let regular = self.synced_at + Duration::from_millis(self.shared.settings.sync_every_ms);
        match (self.shared.settings.durability, self.next_erasure()) {
            (Durability::Sync, _) => Some(self.synced_at),
            (Durability::Periodic, None) => Some(regular),
            // If a sync has ended since the erasure became due, the erasure comes next and syncs the rest.
            (Durability::Periodic, Some(at)) => (self.synced_at < at).then_some(regular.min(at)),
        }
    }

    /// Handles a write that the disk refused: the batches stay pending, and the write is retried shortly.
    fn stall(&mut self, error: &LogError) {
        if self.retry_at.is_none() {
            tracing::error!(%error, "writes are refused until the disk takes them; reads go on");
            self.queue.set_stalled(true);
        }
        if self.with_log(|log| log.wants_removing()) {
            self.preparer.wake();
        }
        self.retry_at = Some(Instant::now() + Duration::from_millis(LOG_RETRY_MS));
    }

    fn resume(&mut self) {
        if self.retry_at.take().is_some() {
            tracing::info!("the disk takes the commit log again");
            self.queue.set_stalled(false);
        }
    }
}
