//! Connects the storage engine with the threads that wait for the disk: log batches, jobs and backups.

use super::{Driver, flush_signal::FlushSignal, ring_reads::RingReads, store::Store};
use crate::{
    folder::kept::BACKUP,
    limits::{SETTLE_BYTES, SETTLE_MS},
    state::Shared,
    state::queues::{LogMessage, ShardMessage},
    telemetry::{cpu_time, metrics::Gauges},
};
use clockwise_core::{
    base::ids::Lsn,
    records::storage::Loaded,
    shard::{Durability, Shard},
};
use clockwise_store::{Flushed, Job, JobDone, checkpoint::Part};
use std::{
    io,
    sync::mpsc::Sender,
    thread,
    time::{Duration, Instant},
};

/// How often [`DiskThreads::flush_memtables_at_stop`] checks the mailbox for results of jobs.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// What the driver keeps about the engine between two steps.
#[derive(Default)]
pub(super) struct EngineWork {
    /// Buffers, which are empty between two flushes.
    jobs: Vec<Job>,
    flushed: Vec<Flushed>,
    /// Receives this shard's part of a backup.
    checkpoint: Option<Sender<io::Result<Part>>>,
    /// At the last check, writes were being refused because the disk was nearly full.
    disk_full: bool,
    /// The cached number of live keys, and the engine's count of `applies` at that time. Counting visits every slot.
    live_keys: Option<(u64, u64)>,
}

/// Hands the engine's work to the threads that wait for the disk, during one step. It gives `core` no input.
pub(crate) struct DiskThreads<'a> {
    work: &'a mut EngineWork,
    id: u16,
    shared: &'a Shared,
    core: Option<&'a Shard>,
    store: &'a mut Store,
    ring_reads: &'a mut RingReads,
    flush: &'a mut FlushSignal,
}

impl DiskThreads<'_> {
    /// Passes log bytes, jobs and finished flushes to their threads.
    pub(crate) fn serve(&mut self) {
        if self.core.is_some_and(Shard::awaits_log) {
            self.store.stop_deferring();
        }
        if !self.store.take_touched() {
            self.store.engine.end_step();
            return;
        }
        if self.shared.settings.durability == Durability::Sync
            && let Some(batch) = self.store.engine.take_batch()
        {
            if let Some(spent) = self.shared.log.take_spent() {
                self.store.engine.reuse(spent);
            }
            self.shared.log.post(LogMessage::Batch(batch));
        }
        self.store.engine.take_jobs(&mut self.work.jobs);
        self.ring_reads.start(&mut self.work.jobs);
        for job in self.work.jobs.extract_if(.., |job| job.is_trivial()) {
            // The mailbox lets clients have their turn before the next pages are asked for.
            let done = ShardMessage::JobDone(Box::new(job.run_inline()), 0);
            self.shared.mailboxes[usize::from(self.id)].post(done);
        }
        self.shared.jobs.run(self.id, &mut self.work.jobs);
        self.store.engine.take_flushed(&mut self.work.flushed);
        for flushed in self.work.flushed.drain(..) {
            self.shared.log.post(LogMessage::Flushed(flushed));
        }
        if let Some(part) = self.store.engine.take_checkpoint()
            && let Some(to) = self.work.checkpoint.take()
        {
            // The backup's thread may have given up.
            let _ = to.send(part);
        }
    }

    /// Passes the last writes to the log thread, after the shard has stopped.
    pub(crate) fn hand_over_batch(&mut self) {
        if let Some(batch) = self.store.engine.take_batch() {
            self.shared.log.post(LogMessage::Batch(batch));
        }
    }

    /// Starts a checkpoint of all writes applied so far, for a backup.
    pub(crate) fn on_checkpoint(&mut self, to: Sender<io::Result<Part>>) {
        if self.store.engine.checkpoint(BACKUP) {
            self.work.checkpoint = Some(to);
        } else {
            // The backup's thread may have given up.
            let _ =
                to.send(Err(io::Error::other("another one is being made, or the storage engine has failed")));
        }
        self.store.touch();
        self.flush.schedule();
    }

    /// Flushes the memtables that keep too much of the log.
    pub(crate) fn on_log_grew(&mut self) {
        self.store.engine.bound_log();
        self.store.touch();
        self.flush.schedule();
    }

    /// Writes all memtables to tables.
    pub(crate) fn on_flush(&mut self) {
        self.store.engine.freeze_all();
        self.store.touch();
        self.flush.schedule();
    }

    /// The last step of a clean stop: writes the memtables to tables, so that the next start need not replay the log.
    /// Data that is not flushed within a few seconds stays in the log. Nothing else runs on this thread any more.
    fn flush_memtables_at_stop(&mut self) {
        self.hand_over_batch();
        let shared = self.shared;
        let mailbox = &shared.mailboxes[usize::from(self.id)];
        let unflushed = |store: &Store| {
            let stats = store.engine.stats();
            stats.active_bytes + stats.backlog
        };
        let until = Instant::now() + Duration::from_millis(SETTLE_MS);
        let (mut messages, mut done) = (Vec::new(), Vec::new());
        let stats = self.store.engine.stats();
        // A flush that has begun is always finished: `force-complete` begins one to get rid of a damaged part of the
        // log.
        let log_bytes = shared.log.log().as_ref().map_or(0, |log| log.stats().kept_bytes);
        if log_bytes.max(stats.active_bytes * u64::from(shared.shards)) >= SETTLE_BYTES || stats.backlog > 0 {
            self.store.engine.freeze_all();
            while unflushed(self.store) > 0 && Instant::now() < until && shared.lifecycle.failure().is_none()
            {
                self.store.touch();
                self.serve();
                mailbox.take_now(&mut messages);
                if messages.is_empty() {
                    thread::sleep(POLL_INTERVAL);
                }
                for message in messages.drain(..) {
                    if let ShardMessage::JobDone(job, _) = message {
                        self.store.engine.on_job_done(*job, &mut done);
                        done.clear();
                    }
                }
            }
            self.store.touch();
            self.serve();
        }
        mailbox.close();
    }
}

impl Driver {
    /// The shard has stopped, and its connections are closed.
    pub(crate) fn end_stop(&mut self) {
        if let Some(core) = &mut self.core {
            core.end_stop(&mut self.store);
        }
        self.disk().flush_memtables_at_stop();
    }

    #[inline]
    pub(crate) fn disk(&mut self) -> DiskThreads<'_> {
        let Driver { engine_work: work, id, shared, core, store, ring_reads, flush, .. } = self;
        DiskThreads { work, id: *id, shared, core: core.as_ref(), store, ring_reads, flush }
    }

    /// With periodic durability, writes go to the operating system before they are acknowledged, in one system call for all
    /// writes of this wake-up. If the shard would have to wait for that, the log thread writes them instead, and the answers wait
    /// for the log thread's message. Returns whether answers were sent, which may have led to more writes.
    pub(crate) fn write_log(&mut self) -> bool {
        if self.shared.settings.durability == Durability::Periodic
            && let Some(batch) = self.store.engine.take_batch()
            && let Some((written, batch)) = self.shared.log.try_write(usize::from(self.id), batch)
        {
            self.store.engine.reuse(batch);
            self.store.on_written(written);
            self.answer_written();
            return true;
        }
        false
    }

    /// The log is durable up to this position.
    pub(crate) fn on_durable(&mut self, lsn: Lsn) {
        self.store.on_durable(lsn);
        self.answer_written();
        self.flush.schedule();
    }

    /// The log is written to the operating system up to this position. With periodic durability that acknowledges writes.
    pub(crate) fn on_written(&mut self, lsn: Lsn) {
        self.store.on_written(lsn);
        self.answer_written();
        self.flush.schedule();
    }

    /// Sends the answers that waited for the log.
    fn answer_written(&mut self) {
        if let Some(core) = &mut self.core {
            core.on_durable(self.reading.now, &mut self.store, &mut self.outbox);
        }
    }

    /// Ends the lookups whose reads io_uring has completed.
    pub(crate) fn on_ring_reads(&mut self) {
        self.begin();
        while let Some(completed) = self.ring_reads.next_completed() {
            match completed {
                Ok(done) => {
                    self.metrics.ring_reads.add(1);
                    self.on_job_done(done, 0);
                }
                Err(job) => self.shared.jobs.run(self.id, &mut vec![*job]),
            }
        }
    }

    /// Handles the result of a job of the engine. `scan_ns` is the CPU time of a scan.
    pub(crate) fn on_job_done(&mut self, done: JobDone, scan_ns: u64) {
        let mut loaded = Vec::new();
        self.store.engine.on_job_done(done, &mut loaded);
        if let Some(Loaded::Page(page)) = loaded.first() {
            let namespace = self.namespaces.in_slot(page.slot);
            cpu_time::work_for(namespace);
            namespace.into_iter().for_each(|it| self.shared.admin.namespace_usage.add_cpu(it, scan_ns));
        }
        self.store.touch();
        if let Some(core) = &mut self.core {
            for loaded in loaded.into_iter().filter_map(|loaded| self.report_pages.deliver(loaded)) {
                core.on_loaded(loaded, self.reading.now, &mut self.store, &mut self.outbox);
            }
        }
        self.repair_damage();
        self.flush.schedule();
    }

    /// Tells `core` which slots may be damaged, so that it rebuilds them from their other owners.
    pub(crate) fn repair_damage(&mut self) {
        let Some(core) = &mut self.core else { return };
        let mut damaged = Vec::new();
        self.store.engine.take_damaged(&mut damaged);
        if let Some(first) = damaged.first() {
            let slots: usize = damaged.iter().map(|range| range.slots().count()).sum();
            let first = first.first.number();
            tracing::error!(
                slots,
                first,
                "damage on the disk: these slots are filled anew from their other owners; without any, reads of what is lost \
                 end with DAMAGED, and `clockwise force-complete` accepts the loss"
            );
            let slots = damaged.iter().flat_map(|range| range.slots());
            core.on_slots_damaged(slots, self.reading.now, &mut self.store, &mut self.outbox);
            let mut lost = Vec::new();
            self.store.engine.take_lost(&mut lost);
            let slots = lost.iter().flat_map(|range| range.slots());
            core.on_slots_lost(slots, self.reading.now, &mut self.store, &mut self.outbox);
            self.flush.schedule();
        }
    }

    /// How long to stop reading a socket that delivers writes: see [`Store::pause`](super::store::Store::pause).
    pub(crate) fn backpressure_pause(
        &self,
        most_ms: u64,
        read_bytes: usize,
        owed: &mut Duration,
    ) -> Option<Duration> {
        let pause = self.store.pause(most_ms, read_bytes, owed)?;
        self.metrics.paused_ms.add(pause.as_millis() as u64);
        Some(pause)
    }

    /// Does the engine's periodic work and publishes the gauges. Called once a second.
    pub(crate) fn publish_gauges(&mut self) {
        let Some(core) = &self.core else { return };
        self.hot_keys.forget_old(self.reading.now.mono_ms);
        self.store.engine.tick();
        self.store.touch();
        let mut engine = self.store.engine.stats();
        self.engine_work.live_keys.take_if(|(_, changes)| *changes != engine.applies);
        let count = || (self.store.engine.live_keys(), engine.applies);
        let (live_keys, applies) = *self.engine_work.live_keys.get_or_insert_with(count);
        engine.disk_full |= self.shared.log.is_stalled();
        let part = self.shared.cache_parts.report(
            usize::from(self.id),
            engine.cold_reads,
            engine.index_bytes as usize,
        );
        self.store.engine.set_cache_bytes(part);
        let was_full = std::mem::replace(&mut self.engine_work.disk_full, engine.disk_full);
        let gauges = Gauges {
            epoch: core.record().epoch(),
            shard: core.stats(),
            engine,
            live_keys,
            hints_for: core.hints_held().collect(),
            collect_waits: core.collect_waits(),
            fill_waits: core.rebuilds_wait_for(),
        };
        *self.metrics.gauges() = gauges;
        self.tend_namespaces(applies);
        super::feeds::FeedWatch::follow(self);
        // All shards share one disk, so only one logs this.
        match (was_full, self.engine_work.disk_full) {
            (false, true) if self.id == 0 => {
                tracing::warn!("the disk is nearly full: writes are refused, reads go on");
            }
            (true, false) if self.id == 0 => tracing::info!("there is disk space again: writes are taken"),
            _ => {}
        }
    }
}
