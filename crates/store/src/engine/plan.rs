//! Plans background work and takes its results: which memtables are closed and flushed, which tables are merged and
//! removed, and when manifests are written.
//!
//! - A shard runs at most one flush and one merge at a time.
//! - One job at a time writes manifests, with all results that have come in.
//! - Work that failed is tried again after the next tick. If it is unknown whether a manifest is durable, the engine fails.
//! - While the disk has no space for flushes and manifests, writes are refused.

use super::{
    Engine,
    cell::{Cell, Edit},
    checkpoint::Making,
    compaction::{self, Run},
    memory::Builds,
    memtable::FEW_ENTRIES,
    reclaim,
};
use crate::{
    drops::Drops,
    engine::job::{
        CompactDone, CompactJob, CompactPlan, Done, FlushDone, FlushJob, Flushing, FreeJob, Installed, Job,
        Work,
    },
    error::is_full_or_read_only,
    limits::{COMPACT_RUNS, FLUSH_BYTES, HELD_TABLES, RECLAIM_TABLES, SLOW_RUNS, STALL_RUNS},
    log::Flushed,
    table::Table,
};
use clockwise_core::{
    slot::Slot,
    storage::{LoadError, Loaded},
};
use std::{io, ops::Range, sync::Arc};

impl Engine {
    /// Closes the memtable that takes the most memory.
    pub(super) fn freeze_largest(&mut self) {
        let largest = (0..self.cells.len()).max_by_key(|&at| self.cells[at].active.bytes());
        if let Some(at) = largest {
            self.freeze(at);
        }
    }

    /// Closes memtables whose oldest change is too far back in the log, so that segments can be freed.
    pub(super) fn freeze_oldest_of_long_log(&mut self) {
        let (logged, bound) = (self.stats.logged_bytes, self.settings.log_bytes);
        for at in 0..self.cells.len() {
            let cell = &mut self.cells[at];
            if !cell.active.is_untouched() && logged.saturating_sub(cell.oldest_mark) > bound {
                cell.to_retain = Some(cell.active.last());
                self.freeze(at);
            }
        }
    }

    pub(super) fn freeze(&mut self, at: usize) {
        if !self.cells[at].active.is_untouched() {
            let bytes = self.cells[at].freeze();
            self.active_bytes -= bytes;
            self.frozen_bytes += bytes;
            self.work_due = true;
        }
    }

    /// Closes a cell's memtable if it has too many entries to visit in one step, or if very many drops of the same
    /// slots have piled up.
    pub(super) fn freeze_unless_small(&mut self, at: usize) {
        self.freeze_if(at, self.cells[at].active.len() > FEW_ENTRIES);
    }

    /// Closes a cell's memtable if it has too many entries of a slot to visit them in one step.
    pub(super) fn freeze_if_slot_is_large(&mut self, at: usize, slot: Slot) {
        self.freeze_if(at, self.slot_is_large(at, slot));
    }

    /// Whether a cell's memtable has too many entries of a slot to visit them in one step.
    pub(super) fn slot_is_large(&self, at: usize, slot: Slot) -> bool {
        let active = &self.cells[at].active;
        // Counting visits some thousand entries.
        active.len() > FEW_ENTRIES && active.count_of(slot) > FEW_ENTRIES
    }

    fn freeze_if(&mut self, at: usize, many: bool) {
        if many || self.cells[at].earlier_drops() > FEW_ENTRIES {
            self.freeze(at);
        }
    }

    /// Appends the jobs that are due now.
    pub(super) fn plan(&mut self, jobs: &mut Vec<Job>) {
        if std::mem::take(&mut self.space.due) && !self.space.running {
            self.space.running = true;
            jobs.push(Job::of(self.shard, Work::Space));
        }
        self.remove_unused(jobs);
        self.plan_surveys(jobs);
        let runs = self.cells.iter().map(|cell| cell.tables.len()).max().unwrap_or_default();
        let slow = runs.saturating_sub(SLOW_RUNS) * 1_000 / (STALL_RUNS - SLOW_RUNS);
        self.pressure_of_runs = slow.min(1_000) as u32;
        self.plan_install(jobs);
        self.plan_flush(jobs);
        self.plan_checkpoint(jobs);
        // A merge takes time in proportion to the data. The start does not wait for one, unless flushes have to.
        if self.is_recovering() && runs < STALL_RUNS {
            return;
        }
        if self.compacting.is_none() {
            self.plan_shrink(jobs);
        }
        if self.compacting.is_none() {
            self.plan_compaction(jobs);
        }
        if self.compacting.is_none() && !self.failed {
            self.plan_erasure(jobs);
        }
    }

    /// Appends jobs that free memtables and tables that nothing uses any more.
    pub(super) fn remove_unused(&mut self, jobs: &mut Vec<Job>) {
        let shard = self.shard;
        // Memtables are freed one after the other, so that little memory is freed between two steps.
        if !self.freeing
            && let Some(frozen) = self.dropped.pop()
        {
            self.freeing = true;
            jobs.push(Job::of(shard, Work::Free(FreeJob::Whole(frozen))));
        }
        let urgent = self.is_removal_urgent();
        // If only this list refers to a table, nothing can get another reference to it.
        let unused = self.gone.extract_if(.., |table| Arc::strong_count(table) == 1);
        let (before, mut freed) = (jobs.len(), 0);
        jobs.extend(unused.map(|table| {
            freed += table.memory_bytes();
            Job::of(shard, Work::Remove { table, urgent })
        }));
        self.removing += jobs.len() - before;
        if freed > 0 {
            self.table_memory.held_bytes -= freed;
            self.fit_cache();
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
        let changed = self.cells.iter_mut().filter(|cell| cell.wants_install());
        let manifests: Vec<_> = changed.map(|cell| (cell.number, cell.begin_install())).collect();
        if !manifests.is_empty() {
            self.installing = true;
            jobs.push(Job::of(self.shard, Work::Install(manifests)));
        }
    }

    /// Flushes closed memtables, the oldest first, so that the log can free its segments.
    fn plan_flush(&mut self, jobs: &mut Vec<Job>) {
        if self.flushing || self.failed {
            return;
        }
        let ready = |cell: &Cell| !cell.work.flushing && !cell.work.resting && cell.tables.len() < STALL_RUNS;
        let waiting = self.cells.iter().enumerate().filter(|(_, cell)| ready(cell));
        let mut oldest: Vec<(u64, usize)> =
            waiting.filter_map(|(at, cell)| Some((cell.frozen.back()?.oldest_mark, at))).collect();
        oldest.sort_unstable();
        let (mut memtables, mut bytes) = (Vec::new(), 0);
        for (_, at) in oldest {
            let cell = &mut self.cells[at];
            let Some(frozen) = cell.frozen.back().map(Arc::clone) else { continue };
            bytes += frozen.memtable.bytes();
            if bytes > FLUSH_BYTES && !memtables.is_empty() {
                break;
            }
            let number = cell.next_number;
            cell.next_number += 1;
            cell.work.flushing = true;
            memtables.push(Flushing { cell: cell.number, number, frozen });
        }
        if !memtables.is_empty() {
            self.flushing = true;
            let keys = memtables.iter().map(|flushing| flushing.frozen.memtable.len() as u64).sum();
            let builder = self.promise(Builds::Flush, keys, memtables.len());
            let job = FlushJob { memtables, builder, urgent: self.pressure() > 0 };
            jobs.push(Job::of(self.shard, Work::Flush(job)));
        }
    }

    fn plan_compaction(&mut self, jobs: &mut Vec<Job>) {
        if self.failed {
            return;
        }
        let may_merge_oldest = self.full_merges.may_begin();
        // The cell with the most tables gains most.
        let candidates = (0..self.cells.len()).filter_map(|at| {
            let cell = &self.cells[at];
            if cell.tables.len() < COMPACT_RUNS || cell.work.resting {
                return None;
            }
            // The drops matter here only if some table is damaged.
            let drops = match self.damages.is_empty() {
                true => Drops::default(),
                false => cell.durable_drops(Making::drops_until(self.checkpoint.as_ref(), at, self.durable)),
            };
            let run = |table: &Arc<Table>| Run {
                bytes: table.info().file_bytes,
                mergeable: self.damages.is_mergeable(table, &drops),
            };
            let mut runs: Vec<Run> = cell.tables.iter().map(run).collect();
            runs.last_mut()?.mergeable &= may_merge_oldest;
            let count = compaction::pick(&runs, self.tables_are_over_their_memory());
            (count > 0).then_some((cell.tables.len(), count, at))
        });
        let Some((_, count, at)) = candidates.max() else { return self.plan_reclaim(jobs) };
        let until = Making::drops_until(self.checkpoint.as_ref(), at, self.durable);
        let drops = self.cells[at].durable_drops(until);
        self.merge(at, 0..count, false, drops, jobs);
    }

    /// When no other merge is due: rewrites or deletes the table with the most dropped data, if there is enough of it.
    fn plan_reclaim(&mut self, jobs: &mut Vec<Job>) {
        let (mut most, mut tables) = (None, 0);
        let free_bytes_if_full = self.space.is_full().then_some(self.space.last.available_bytes);
        for (at, cell) in self.cells.iter_mut().enumerate() {
            if !std::mem::take(&mut cell.work.reclaim_due) || !cell.has_drops() {
                continue;
            }
            if cell.work.resting || tables >= RECLAIM_TABLES {
                // This cell is checked later.
                cell.work.reclaim_due = true;
                self.work_due |= !cell.work.resting;
                continue;
            }
            tables += cell.tables.len();
            let until = Making::drops_until(self.checkpoint.as_ref(), at, self.durable);
            let drops = cell.durable_drops(until);
            if let Some(waste) = reclaim::most_wasteful(cell, &drops, &self.damages, free_bytes_if_full) {
                cell.work.reclaim_due = true;
                most = most.max(Some((waste, at)));
            }
        }
        let Some((waste, at)) = most else { return };
        let until = Making::drops_until(self.checkpoint.as_ref(), at, self.durable);
        let drops = self.cells[at].durable_drops(until);
        self.merge(at, waste.table..waste.table + 1, waste.whole, drops, jobs);
    }

    pub(super) fn merge(
        &mut self,
        at: usize,
        tables: Range<usize>,
        nothing_left: bool,
        drops: Drops,
        jobs: &mut Vec<Job>,
    ) {
        // Replaced tables stay open as long as something reads them, so their number is limited.
        if self.gone.len() + self.removing + tables.len() > self.cells.len() * HELD_TABLES {
            return;
        }
        if tables.end == self.cells[at].tables.len() && !nothing_left && !self.full_merges.begin() {
            return;
        }
        let keys = self.cells[at].merged_keys(tables.clone());
        let builder = self.promise(Builds::Merge, if nothing_left { 0 } else { keys }, 1);
        let cell = &mut self.cells[at];
        let number = cell.next_number;
        cell.next_number += 1;
        let plan = CompactPlan {
            cell: cell.number,
            number,
            bottom: tables.end == cell.tables.len(),
            inputs: cell.tables[tables].to_vec(),
            keys,
            drops,
            nothing_left,
            builder,
        };
        self.compacting = Some(at);
        jobs.push(Job::of(self.shard, Work::Compact(Box::new(CompactJob::new(plan)))));
    }

    /// Takes the result of a job other than a lookup. Appends the pages that it completes to `loaded`.
    pub(super) fn work_done(&mut self, done: Done, loaded: &mut Vec<Loaded>) {
        // Slices of scans, merges and freeing make no new work due, and there are many of them.
        self.work_due |= !matches!(
            done,
            Done::Scan { .. }
                | Done::Compacting(_)
                | Done::Truncating(_)
                | Done::Freeing { rest: Some(_), .. }
        );
        match done {
            Done::Read(_) => {}
            Done::Scan { page, damaged } => {
                if page.result == Err(LoadError::Damaged) {
                    self.stats.damaged_reads += 1;
                }
                for owner in damaged {
                    self.note_damaged(self.place(page.slot), owner, page.slot);
                }
                loaded.push(Loaded::Page(page));
            }
            Done::Flush(done) => {
                self.flushing = false;
                let tables = done.iter().filter_map(|done| done.result.as_ref().ok()?.as_ref());
                self.table_memory.built(Builds::Flush, tables);
                self.fit_cache();
                done.into_iter().for_each(|done| self.flush_done(done));
            }
            Done::Compacting(mut job) => {
                job.urgent = self.pressure() > 0;
                self.slices.push(Job::of(self.shard, Work::Compact(job)));
            }
            Done::Freeing { rest, bytes } => {
                self.frozen_bytes -= bytes;
                match rest {
                    Some(rest) => self.slices.push(Job::of(self.shard, Work::Free(rest))),
                    None => self.freeing = false,
                }
            }
            Done::Compact(done) => {
                self.table_memory.built(Builds::Merge, done.result.iter().flatten());
                self.fit_cache();
                self.compact_done(done);
            }
            Done::Install { cells, result } => self.install_done(cells, result),
            Done::Checkpoint(result) => self.checkpoint_done(result),
            Done::Survey { owner, damage } => self.survey_done(owner, &damage),
            Done::Truncating(mut job) => {
                job.urgent = self.is_removal_urgent();
                self.slices.push(Job::of(self.shard, Work::Truncate(job)));
            }
            Done::Remove(result) => {
                self.removing -= 1;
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
            Installed::Durably => {
                self.space.refuses = false;
                places.for_each(|at| self.install(at));
            }
            Installed::Not(error) => {
                self.note_failure(&error);
                self.abort_checkpoint();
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
            Ok(table) => {
                self.stats.flushes += 1;
                self.stats.flushed_bytes += table.as_ref().map_or(0, |table| table.info().file_bytes);
                work.edits.push(Edit::Flushed { frozen, table });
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
            self.abort_checkpoint();
        }
    }

    fn compact_done(&mut self, done: CompactDone) {
        let CompactDone { cell, inputs, drops, result } = done;
        let at = usize::from(cell) / self.settings.shards;
        match result {
            Ok(table) => {
                self.stats.compactions += 1;
                let bytes = |table: &Arc<Table>| table.info().file_bytes;
                self.stats.compacted_in_bytes += inputs.iter().map(bytes).sum::<u64>();
                self.stats.compacted_out_bytes += table.as_ref().map_or(0, bytes);
                let inputs = inputs.iter().map(|table| table.info().number).collect();
                let left_out = !drops.is_empty();
                self.cells[at].work.edits.push(Edit::Compacted { inputs, table, left_out });
            }
            Err(failure) => {
                self.stats.failed_jobs += 1;
                self.compacting = None;
                self.full_merges.end();
                match failure {
                    Some(merge) if merge.error == LoadError::Damaged => {
                        self.note_unmergeable(at, &inputs[merge.input], &drops);
                    }
                    _ => self.cells[at].work.resting = true,
                }
            }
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
            self.retire(at, frozen);
        }
        let cell = &mut self.cells[at];
        if next.compaction.is_some() {
            self.compacting = None;
            self.full_merges.end();
            let newest = next.gone.iter().map(|table| table.info().newest).max();
            cell.merged = cell.merged.max(newest.unwrap_or(cell.merged));
            let owners: Vec<u64> = next.gone.iter().map(|table| table.owner()).collect();
            owners.iter().for_each(|owner| self.damages.forget(*owner));
            self.cache.purge(owners);
            self.gone.extend(next.gone);
        }
        cell.forget_drops();
        cell.work.reclaim_due = true;
        self.note_for_checkpoint(at);
    }
}
