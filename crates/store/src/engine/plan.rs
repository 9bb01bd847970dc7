//! Plans background work and takes its results: which memtables are closed and flushed, which tables are
//! removed, and when manifests are written.
//!
//! - A shard runs at most one flush at a time. `merges` plans the merges.
//! - One job at a time writes manifests, with all results that have come in.
//! - Work that failed is tried again after the next tick. If it is unknown whether a manifest is durable, the engine fails.
//! - While the disk has no space for flushes and manifests, writes are refused.

use super::{
    Engine,
    cell::{Cell, Edit},
    damage::Damages,
    memory::Builds,
    ranges::{file_bytes, runs},
};
use crate::{
    disk::Space,
    engine::job::{
        Done, FlushDone, FlushJob, Flushing, InstallJob, Installed, Job, Markers, NextManifest, Output, Work,
    },
    error::is_full_or_read_only,
    limits::{FLUSH_BYTES, SLOW_RUNS, TABLES, stall_runs},
    log::Flushed,
    options::Options,
};
use clockwise_core::records::storage::{LoadError, Loaded};
use std::{io, sync::Arc};

/// On a full disk the log is kept within this part of the reserve.
const LOG_PART_WHEN_FULL: u64 = 8;

/// The most runs in a key range of a cell. A cell whose manifest is half full counts as stalled.
///
/// A damaged run and all older ones do not count. No merge reaches them before the repair, and the repair needs flushes.
fn most_runs(cell: &Cell, damages: &Damages) -> usize {
    let sound = |range| {
        runs(&cell.tables[range]).take_while(|run| !run.iter().any(|it| damages.is_damaged(it))).count()
    };
    let most = cell.ranges.iter().map(sound).max().unwrap_or(0);
    if cell.tables.len() < TABLES / 2 { most } else { most.max(stall_runs()) }
}

impl Engine {
    /// Flushes what keeps too much of the other shards' log. Call it as the log grows: a small disk can fill between two ticks.
    pub fn bound_log(&mut self) {
        self.log_growth.exchange(self.stats.logged_bytes);
        self.freeze_oldest_of_long_log();
    }

    /// Closes memtables whose oldest change is too far back in the log, so that segments can be freed.
    pub(super) fn freeze_oldest_of_long_log(&mut self) {
        let (logged, mut bound) = (self.replay_cost(), self.settings.log_bytes);
        if self.space.nearly_full {
            bound = bound.min(self.space.reserve_bytes / LOG_PART_WHEN_FULL / self.settings.shards as u64);
        }
        let (others, whole) = (self.log_growth.others(), bound.saturating_mul(self.settings.shards as u64));
        for cell in &mut self.cells {
            if !cell.active.is_untouched()
                && (logged.saturating_sub(cell.oldest_mark) > bound || others - cell.others_mark > whole)
            {
                cell.to_retain = Some(cell.active.last());
                self.memtables.freeze(cell);
            }
        }
    }

    /// Flushes what keeps the oldest segment, because no further writes will cause that.
    pub(super) fn free_log_if_exhausted(&mut self) {
        if self.space.is_exhausted(self.settings.options.fitting_segment_bytes()) {
            for cell in &mut self.cells {
                if cell.frozen.is_empty() && self.space.shortage.is_blocking(cell.number) {
                    self.memtables.freeze(cell);
                }
            }
            self.space.shortage.report();
            // A repeated notice makes an idle log see the report.
            self.flushed.push(Flushed { cell: self.cells[0].number, lsn: self.cells[0].flushed });
        }
    }

    /// Takes over the options that may change while the engine runs: the compression of new tables, the reserve, the deadline
    /// for erasure, and whether full merges are serial.
    pub fn reconfigure(&mut self, options: &Options) {
        let &Options { compression, reserve_bytes, reserve_percent, reserve_bytes_percent, .. } = options;
        self.settings.builder.compression = compression;
        self.settings.options.serial_full_merges = options.serial_full_merges;
        self.settings.options.cold_compression = options.cold_compression;
        self.settings.options.erase_ticks = options.erase_ticks;
        self.cells.iter_mut().for_each(|cell| cell.work.reclaim_due = true);
        let before = self.settings.options.clone();
        self.settings.options =
            Options { compression, reserve_bytes, reserve_percent, reserve_bytes_percent, ..before };
        self.judge_space(self.space.last);
        self.work_due = true;
    }

    /// Compares the free space with the reserve.
    fn judge_space(&mut self, space: Space) {
        self.space.last = space;
        self.space.reserve_bytes = self.settings.options.reserve(space);
        let nearly_full = self.settings.options.nearly_full(space);
        if nearly_full || self.space.nearly_full {
            // On a full disk the free space decides which tables are rewritten.
            self.cells.iter_mut().for_each(|cell| cell.work.reclaim_due = true);
        }
        self.space.nearly_full = nearly_full;
        self.full_merges.set_serial(nearly_full || self.settings.options.serial_full_merges);
    }

    /// Appends the jobs that are due now.
    pub(super) fn plan(&mut self, jobs: &mut Vec<Job>) {
        if std::mem::take(&mut self.space.due) && !self.space.running {
            self.space.running = true;
            jobs.push(Job::of(self.shard, Work::Space(Arc::clone(&self.space.shortage))));
        }
        self.remove_unused(jobs);
        jobs.extend(self.damages.take_surveys().map(|work| Job::of(self.shard, work)));
        let runs = self.cells.iter().map(|cell| most_runs(cell, &self.damages)).max().unwrap_or_default();
        let slow = runs.saturating_sub(SLOW_RUNS.get()) * 1_000 / (stall_runs() - SLOW_RUNS.get());
        self.pressure_of_runs = slow.min(1_000) as u32;
        if runs >= SLOW_RUNS.get() || self.stats.flushes > 0 || self.space.nearly_full {
            self.merge_delay_ticks = 0;
        }
        self.plan_install(jobs);
        self.plan_flush(jobs);
        jobs.extend(self.checkpoints.take_job().map(|work| Job::of(self.shard, work)));
        // A merge takes time in proportion to the data. The start does not wait for one, unless flushes have to.
        if self.is_recovering() && runs < stall_runs() {
            return;
        }
        self.plan_merges(runs, jobs);
        if !self.merges.is_empty() || self.flushing {
            self.pressure_of_runs = self.pressure_of_runs.max(self.space.pressure());
        }
    }

    /// Appends jobs that free memtables and tables that nothing uses any more.
    pub(super) fn remove_unused(&mut self, jobs: &mut Vec<Job>) {
        let shard = self.shard;
        jobs.extend(self.memtables.next_to_free().map(|job| Job::of(shard, Work::Free(job))));
        let urgent = self.is_removal_urgent();
        let mut freed = 0;
        jobs.extend(self.replaced.take_unused().into_iter().map(|table| {
            freed += table.memory_bytes();
            Job::of(shard, Work::Remove { table, urgent })
        }));
        if freed > 0 {
            self.table_memory.freed(freed, &mut self.cache);
        }
    }

    /// Whether replaced tables must be freed at once. Full merges are serial where the disk has space for only one of them.
    fn is_removal_urgent(&self) -> bool {
        self.space.nearly_full || self.full_merges.is_serial() || self.pressure() > 0
    }

    /// Appends one job that writes all results that have come in to manifests.
    fn plan_install(&mut self, jobs: &mut Vec<Job>) {
        if self.installing || self.failed {
            return;
        }
        // Each manifest frees the space of its old version for the next one.
        let most = if self.space.refuses { 1 } else { usize::MAX };
        let changed = self.cells.iter_mut().filter(|cell| cell.wants_install()).take(most);
        let manifests: Vec<_> = changed
            .map(|cell| NextManifest {
                cell: cell.number,
                draft: cell.begin_install(),
                old_slots: Arc::clone(&cell.flushed_slots),
                sum_log: cell.sum_log,
            })
            .collect();
        if !manifests.is_empty() {
            self.installing = true;
            let job = InstallJob { manifests, shortage: Arc::clone(&self.space.shortage) };
            jobs.push(Job::of(self.shard, Work::Install(job)));
        }
    }

    /// Flushes closed memtables, the oldest first, so that the log can free its segments.
    fn plan_flush(&mut self, jobs: &mut Vec<Job>) {
        if self.flushing || self.failed {
            return;
        }
        let ready = |cell: &Cell| {
            !cell.work.flushing && !cell.work.resting && most_runs(cell, &self.damages) < stall_runs()
        };
        let waiting = self.cells.iter().enumerate().filter(|(_, cell)| ready(cell));
        let mut oldest: Vec<(u64, usize)> =
            waiting.filter_map(|(at, cell)| Some((cell.frozen.back()?.oldest_mark, at))).collect();
        oldest.sort_unstable();
        let (mut memtables, mut bytes) = (Vec::new(), 0);
        for (_, at) in oldest {
            let cell = &mut self.cells[at];
            let Some(frozen) = cell.frozen.back().map(Arc::clone) else { continue };
            bytes += frozen.memtable.bytes();
            if bytes > FLUSH_BYTES.get() && !memtables.is_empty() {
                break;
            }
            cell.work.flushing = true;
            let markers =
                Markers::new(&cell.tables, Some(self.erasure.now_tick()), self.erasure.is_gc_held());
            memtables.push(Flushing { output: Output::next_of(cell), frozen, markers });
        }
        if !memtables.is_empty() {
            self.flushing = true;
            let keys = memtables.iter().map(|flushing| flushing.frozen.memtable.len() as u64).sum();
            let (builder, _) = self.promise(Builds::Flush, keys, memtables.len());
            let (shortage, urgent) = (Arc::clone(&self.space.shortage), self.pressure() > 0);
            let job = super::bulk::hasten(FlushJob { memtables, builder, shortage, urgent }, self);
            jobs.push(Job::of(self.shard, Work::Flush(job)));
        }
    }

    /// Takes the result of a job other than a lookup. Appends the pages that it completes to `loaded`.
    pub(super) fn work_done(&mut self, done: Done, loaded: &mut Vec<Loaded>) {
        // Slices of scans, merges and freeing make no new work due, and there are many of them.
        self.work_due |= !matches!(
            done,
            Done::Scan { .. }
                | Done::Listed { .. }
                | Done::Compacting(_)
                | Done::Truncating(_)
                | Done::Freeing { rest: Some(_), .. }
        );
        match done {
            Done::Read(_) => {}
            Done::Listed { page, damaged, listing } => {
                self.listings.give_back(*listing, &page);
                self.work_done(Done::Scan { page, damaged }, loaded);
            }
            Done::Scan { page, damaged } => {
                if page.result == Err(LoadError::Damaged) {
                    self.stats.damaged_reads += 1;
                }
                for owner in damaged {
                    self.damages.note(&self.cells[self.place(page.slot)], owner, page.slot);
                }
                loaded.push(Loaded::Page(page));
            }
            Done::Flush(done) => {
                self.flushing = false;
                let tables = done.iter().filter_map(|done| done.result.as_ref().ok()).flatten();
                self.table_memory.flushed(tables, &mut self.cache);
                done.into_iter().for_each(|done| self.flush_done(done));
            }
            Done::Compacting(mut job) => {
                job.urgent = self.pressure() > 0;
                self.jobs.push_slice(Work::Compact(job));
            }
            Done::Freeing { rest, bytes } => {
                self.memtables.freed(bytes, rest.is_none());
                rest.into_iter().for_each(|rest| self.jobs.push_slice(Work::Free(rest)));
            }
            Done::Compact(done) => {
                self.table_memory.merged(
                    done.plan.promised_bytes,
                    done.result.iter().flatten(),
                    &mut self.cache,
                );
                self.compact_done(done);
            }
            Done::Install { cells, result } => self.install_done(cells, result),
            Done::Checkpoint(result) => self.checkpoints.end(result),
            Done::Survey { owner, damage } => self.damages.survey_done(owner, &damage, &mut self.cells),
            Done::Truncating(mut job) => {
                job.urgent = self.is_removal_urgent();
                self.jobs.push_slice(Work::Truncate(job));
            }
            Done::Remove(result) => {
                self.replaced.removed();
                self.space.due |= self.space.nearly_full;
                self.stats.failed_jobs += u64::from(result.is_err());
            }
            Done::Space(space) => {
                self.space.running = false;
                if let Ok(space) = space {
                    self.judge_space(space);
                }
            }
        }
    }

    fn install_done(&mut self, cells: Vec<u16>, result: Installed) {
        self.installing = false;
        let shards = self.settings.shards;
        let places = cells.into_iter().map(|cell| usize::from(cell) / shards);
        match result {
            Installed::Durably(sum_logs) => {
                self.space.refuses = false;
                for (at, sum_log) in places.zip(sum_logs) {
                    self.cells[at].sum_log = sum_log;
                    self.install(at);
                }
            }
            Installed::Not(error) => {
                self.note_failure(&error);
                self.work_due |= self.checkpoints.abort();
                places.for_each(|at| self.cells[at].work.resting = true);
            }
            // The disk may have the old or the new manifest, and the engine must not rely on either.
            Installed::Perhaps => self.fail(),
        }
    }

    fn flush_done(&mut self, done: FlushDone) {
        let FlushDone { cell, frozen, result } = done;
        let at = usize::from(cell) / self.settings.shards;
        let work = &mut self.cells[at].work;
        match result {
            Ok(tables) => {
                self.stats.flushes += 1;
                self.stats.flushed_bytes += file_bytes(&tables);
                work.edits.push(Edit::Flushed { frozen, tables });
            }
            Err(error) => {
                work.flushing = false;
                work.resting = true;
                self.note_failure(&error);
            }
        }
    }

    /// Counts a flush or an install that failed. If the disk accepts no writes, the engine refuses the writes of clients too,
    /// until a manifest has been written. Free space alone does not show that: a quota may be used up.
    fn note_failure(&mut self, error: &io::Error) {
        self.stats.failed_jobs += 1;
        if is_full_or_read_only(error.kind()) {
            self.space.refuses = true;
            self.work_due |= self.checkpoints.abort();
        }
    }

    /// Updates a cell after its new manifest has become durable.
    fn install(&mut self, at: usize) {
        let cell = &mut self.cells[at];
        let next = cell.work.installing.take().expect("it was being installed");
        cell.show(next.tables, next.compaction.as_ref());
        cell.flushed_slots = next.slots;
        if next.flush {
            cell.flushed = next.flushed;
            cell.work.flushing = false;
            let frozen = cell.frozen.pop_back().expect("the memtable stays until its table is visible");
            self.flushed.push(Flushed { cell: cell.number, lsn: next.flushed });
            self.memtables.retire(&mut self.cells, at, frozen);
        }
        let cell = &mut self.cells[at];
        if let Some(compaction) = &next.compaction {
            // A lookup that is under way may return a record that a filter has dropped.
            cell.drops_over += u64::from(compaction.left_out);
            if self.merges.end(&next.gone) {
                self.full_merges.end();
            }
            let newest = next.gone.iter().map(|table| table.info().newest).max();
            cell.merged = cell.merged.max(newest.unwrap_or(cell.merged));
            let owners: Vec<u64> = next.gone.iter().map(|table| table.owner()).collect();
            owners.iter().for_each(|owner| self.damages.forget(*owner));
            self.cache.purge(owners);
            self.replaced.add(next.gone);
        }
        cell.forget_drops(|table| self.damages.slots_of(table).collect());
        cell.work.reclaim_due = true;
        self.checkpoints.note(at, cell, &mut self.replaced);
    }
}
