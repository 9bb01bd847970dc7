//! Chooses the next merge, and takes its result. While a merge runs, only the [size-tiered rules](super::compaction) begin
//! [further ones](super::running).

use super::{
    Engine,
    cell::Edit,
    compaction::{self, Run},
    damage::Damages,
    erase,
    memory::Builds,
    ranges::{file_bytes, runs},
    reclaim,
    space::SpaceWatch,
};
use crate::{
    drops::Drops,
    engine::job::{CompactDone, CompactJob, CompactPlan, Job, Markers, Output, Work},
    limits::{COMPACT_RUNS, HELD_TABLES, RECLAIM_TABLES, SLOW_RUNS, TABLES, stall_runs},
    options::Compression,
    table::Table,
};
use clockwise_core::records::storage::LoadError;
use std::{ops::Range, sync::Arc};

impl Engine {
    /// Starts the most urgent merge. `runs` is the most runs that a key range has.
    pub(super) fn plan_merges(&mut self, runs: usize, jobs: &mut Vec<Job>) {
        if !self.merges.is_empty() {
            return self.plan_compaction(jobs);
        }
        self.adjust_ranges();
        // These merges come in long series, during which flushes must not stall.
        if let Some((at, table)) =
            self.filters.next_table(&self.cells, &self.damages, self.space.last.available_bytes)
            && runs <= SLOW_RUNS.get()
            && !self.failed
        {
            self.merge(at, table..table + 1, false, jobs);
        }
        if self.merges.is_empty() && runs <= SLOW_RUNS.get() {
            self.plan_shrink(jobs);
        }
        if self.merges.is_empty() && runs <= SLOW_RUNS.get() {
            self.plan_split(jobs);
        }
        if self.merges.is_empty() && runs <= SLOW_RUNS.get() && self.settings.options.erase_ticks.is_some() {
            self.plan_erasure(true, jobs);
        }
        if self.merges.is_empty() {
            self.plan_compaction(jobs);
        }
        if self.merges.is_empty() && runs > SLOW_RUNS.get() {
            self.plan_shrink(jobs);
        }
        if self.merges.is_empty() && !self.failed {
            self.plan_indexing(jobs);
        }
        if self.merges.is_empty() {
            self.plan_erasure(false, jobs);
        }
    }

    /// The index of each cell, with the tables of each of its key ranges.
    pub(super) fn key_ranges(&self) -> impl Iterator<Item = (usize, Range<usize>)> {
        self.cells.iter().enumerate().flat_map(|(at, cell)| cell.ranges.iter().map(move |range| (at, range)))
    }

    /// Sets [`Options::allows_key_ranges`](crate::Options::allows_key_ranges) while the engine runs.
    pub fn allow_key_ranges(&mut self) {
        self.settings.options.allows_key_ranges = true;
    }

    /// The bytes of the tables of all shards.
    fn server_table_bytes(&self) -> u64 {
        self.full_merges.total_bytes(self.shard, self.cells.iter().map(|cell| file_bytes(&cell.tables)).sum())
    }

    /// Joins small key ranges, and chooses cuts in large ones. No merge may be running.
    fn adjust_ranges(&mut self) {
        let limit_bytes = self.settings.options.range_limit(self.space.last, self.server_table_bytes());
        for at in 0..self.cells.len() {
            let cell = &self.cells[at];
            let is_large = |range: &Range<usize>| {
                let tables = &cell.tables[range.clone()];
                file_bytes(tables) > limit_bytes
                    && cell.ranges.uncut(tables) == 0
                    && may_split(tables, &self.space, &self.damages)
            };
            let large: Vec<_> = cell.ranges.iter().filter(is_large).collect();
            let cell = &mut self.cells[at];
            if large.into_iter().any(|range| cell.ranges.split(&cell.tables[range], limit_bytes))
                || cell.ranges.join(&cell.tables, limit_bytes)
            {
                cell.show(cell.tables.clone(), None);
            }
        }
    }

    /// Starts a merge of tables that span a cut.
    fn plan_split(&mut self, jobs: &mut Vec<Job>) {
        let next = self.key_ranges().find_map(|(at, range)| {
            let cell = &self.cells[at];
            let uncut = range.start..range.start + cell.ranges.uncut(&cell.tables[range]);
            (!uncut.is_empty()
                && !cell.work.resting
                && may_split(&cell.tables[uncut.clone()], &self.space, &self.damages))
            .then_some((at, uncut))
        });
        let Some((at, tables)) = next else { return };
        if self.failed || !self.full_merges.may_begin() {
            return;
        }
        self.merge(at, tables, false, jobs);
    }

    fn plan_compaction(&mut self, jobs: &mut Vec<Job>) {
        let (room_bytes, is_first) = (self.merges.room_bytes(), self.merges.is_empty());
        if self.failed || room_bytes == 0 {
            return;
        }
        let may_merge_oldest = self.full_merges.may_begin() && (is_first || !self.full_merges.is_serial());
        // The range with the most runs gains most.
        let candidates = self.key_ranges().filter_map(|(at, range)| {
            let cell = &self.cells[at];
            if range.len() < COMPACT_RUNS.get() || cell.work.resting || self.merge_delay_ticks > 0 {
                return None;
            }
            // The drops matter here only if some table is damaged.
            let drops = match self.damages.is_empty() {
                true => Drops::default(),
                false => self.drops_to_apply(at),
            };
            let is_free =
                |table: &Arc<Table>| !self.merges.has(table) && self.damages.is_mergeable(table, &drops);
            let mut all_bytes = 0;
            let run = |tables: &[Arc<Table>]| {
                let bytes = file_bytes(tables);
                all_bytes += bytes;
                Run { bytes, mergeable: all_bytes <= room_bytes && tables.iter().all(is_free) }
            };
            let tables = &cell.tables[range.clone()];
            let mut sizes: Vec<Run> = runs(tables).map(run).collect();
            sizes.last_mut()?.mergeable &= may_merge_oldest;
            let picked = match cell.tables.len() >= TABLES / 4 {
                true => {
                    Some(sizes.iter().take_while(|run| run.mergeable).count()).filter(|count| *count > 1)?
                }
                false => compaction::pick(&sizes, self.table_memory.is_over_plan()),
            };
            let count: usize = runs(tables).take(picked).map(<[_]>::len).sum();
            (count > 0).then_some((sizes.len(), count, at, range.start))
        });
        match candidates.max() {
            Some((_, count, at, start)) => self.merge(at, start..start + count, false, jobs),
            None if is_first => self.plan_reclaim(jobs),
            None => {}
        }
    }

    /// Rewrites a table that lacks the hash index of a large slot or its other indexes, if the disk has space to spare.
    fn plan_indexing(&mut self, jobs: &mut Vec<Job>) {
        let spare_bytes = self.space.last.available_bytes.saturating_sub(self.space.reserve_bytes);
        let next =
            self.cells.iter().enumerate().filter(|(_, cell)| !cell.work.resting).find_map(|(at, cell)| {
                let is_due = |table: &Arc<Table>| {
                    (cell.lacks_hash_index(table) || table.needs_indexes())
                        && table.info().file_bytes < spare_bytes / 2
                        && self.damages.is_mergeable(table, &Drops::default())
                };
                Some((at, cell.tables.iter().position(is_due)?))
            });
        let Some((at, table)) = next else { return };
        self.merge(at, table..table + 1, false, jobs);
    }

    /// When no other merge is due: rewrites or deletes the table with the most dropped data, if there is enough of it.
    fn plan_reclaim(&mut self, jobs: &mut Vec<Job>) {
        let (mut most, mut tables, erases) = (None, 0, self.settings.options.erase_ticks.is_some());
        let free_bytes_if_full = self.space.is_full().then_some(self.space.last.available_bytes);
        for (at, cell) in self.cells.iter_mut().enumerate() {
            if !std::mem::take(&mut cell.work.reclaim_due) || !cell.has_drops() {
                continue;
            }
            if cell.work.resting || tables >= RECLAIM_TABLES.get() {
                // This cell is checked later.
                cell.work.reclaim_due = true;
                self.work_due |= !cell.work.resting;
                continue;
            }
            tables += cell.tables.len();
            let until = self.checkpoints.drops_until(at, self.durable);
            let drops = cell.durable_drops(until);
            if let Some(waste) =
                reclaim::most_wasteful(cell, &drops, &self.damages, free_bytes_if_full, erases)
            {
                cell.work.reclaim_due = true;
                most = most.max(Some((waste, at)));
            }
        }
        let Some((waste, at)) = most else { return };
        self.merge(at, waste.table..waste.table + 1, waste.whole, jobs);
    }

    /// Starts the most urgent or the cheapest merge that removes forgotten keys, if the budget allows one.
    fn plan_erasure(&mut self, only_overdue: bool, jobs: &mut Vec<Job>) {
        let is_due = self.erasure.is_due || self.space.nearly_full;
        if !is_due || self.failed || self.merge_delay_ticks > 0 || !self.full_merges.may_begin() {
            return;
        }
        let candidates = self.key_ranges().filter_map(|(at, range)| {
            let cell = &self.cells[at];
            let tables = &cell.tables[range.clone()];
            let takes_all = self.space.nearly_full
                && erase::may_have_replaced(tables)
                && file_bytes(tables) < self.space.last.available_bytes;
            let candidate = self.erasure.candidate(tables, takes_all, &self.settings.options)?;
            let is_readable = |table: &Arc<Table>| self.damages.is_mergeable(table, &Drops::default());
            let may_begin = !cell.work.resting
                && (self.space.is_full() || self.erasure.allows(candidate))
                && tables[candidate.first..].iter().all(is_readable);
            may_begin.then_some((candidate, at, range.start + candidate.first, range.end))
        });
        match candidates.min() {
            None => self.erasure.is_due = false,
            Some((candidate, ..)) if only_overdue && candidate.can_wait => {}
            Some((candidate, at, first, end)) => {
                self.merge(at, first..end, false, jobs);
                if !self.merges.is_empty() {
                    self.erasure.charge(candidate);
                }
            }
        }
    }

    /// The drops of slots that a merge in this cell applies.
    pub(super) fn drops_to_apply(&self, at: usize) -> Drops {
        self.cells[at].durable_drops(self.checkpoints.drops_until(at, self.durable))
    }

    pub(super) fn merge(&mut self, at: usize, tables: Range<usize>, nothing_left: bool, jobs: &mut Vec<Job>) {
        // Replaced tables stay open as long as something reads them, so their number is limited.
        if self.replaced.held() + tables.len().min(stall_runs()) > self.cells.len() * HELD_TABLES.get() {
            return;
        }
        let bottom = self.cells[at].ranges.is_bottom(&tables);
        if bottom && !nothing_left && self.merges.is_empty() && !self.full_merges.begin() {
            return;
        }
        let keys = self.cells[at].merged_keys(tables.clone());
        let (mut builder, promised_bytes) =
            self.promise(Builds::Merge, if nothing_left { 0 } else { keys }, 1);
        let options = &self.settings.options;
        if bottom
            && builder.compression == Compression::Lz4
            && self.server_table_bytes() > options.cold_above_bytes
        {
            builder.compression = options.cold_compression;
        }
        let (drops, filters) = (self.drops_to_apply(at), self.filters.in_force(&self.cells[at]));
        if !filters.is_empty() {
            // Lookups would still find the filtered records there.
            self.memtables.retain_nothing(&mut self.cells[at]);
        }
        let cell = &mut self.cells[at];
        let end = cell
            .ranges
            .iter()
            .find(|range| range.contains(&tables.start))
            .map_or(cell.tables.len(), |range| range.end);
        let markers = Markers::new(
            &cell.tables[tables.end..end],
            erase::since_tick(&cell.tables[tables.clone()]),
            self.erasure.is_gc_held(),
        );
        let plan = CompactPlan {
            output: Output::next_of(cell),
            inputs: cell.tables[tables].to_vec(),
            keys,
            drops,
            filters,
            nothing_left,
            builder,
            promised_bytes,
        };
        self.merges.begin(&plan.inputs);
        jobs.push(Job::of(self.shard, Work::Compact(Box::new(CompactJob::new(plan, markers)))));
    }

    pub(super) fn compact_done(&mut self, done: CompactDone) {
        let CompactPlan { output: Output { cell, .. }, inputs, drops, filters, .. } = done.plan;
        let at = usize::from(cell) / self.settings.shards;
        match done.result {
            Ok(tables) => {
                self.stats.compactions += 1;
                self.stats.compacted_in_bytes += file_bytes(&inputs);
                self.stats.compacted_out_bytes += file_bytes(&tables);
                let inputs = inputs.iter().map(|table| table.info().number).collect();
                let left_out = !filters.is_empty() || !drops.is_empty();
                self.cells[at].work.edits.push(Edit::Compacted { inputs, tables, left_out });
            }
            Err(failure) => {
                self.stats.failed_jobs += 1;
                // The records that stay may not fit on the disk, and GC of the slot waits for the filter.
                self.filters.give_up(cell);
                if self.merges.end(&inputs) {
                    self.full_merges.fail();
                }
                match failure {
                    Some(merge) if merge.error == LoadError::Damaged => {
                        self.damages.note_unmergeable(&self.cells[at], &inputs[merge.input], &drops);
                    }
                    _ => self.cells[at].work.resting = true,
                }
            }
        }
    }
}

/// Whether a merge can read these tables, and certainly has space.
fn may_split(tables: &[Arc<Table>], space: &SpaceWatch, damages: &Damages) -> bool {
    file_bytes(tables) < space.last.available_bytes
        && tables.iter().all(|table| damages.is_mergeable(table, &Drops::default()))
}
