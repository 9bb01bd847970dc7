//! Removes forgotten keys from the disk. A table with deletion markers (`TableValue::Forgotten`) is merged with all older tables of its
//! key range. So neither the markers nor the entries that they hide are left. For the commit log, [`Log::turn_over`](crate::Log::turn_over) does
//! the same.
//!
//! Such a merge also rewrites the entries that stay. Each byte that it frees pays for [`ERASE_PART`] rewritten bytes. The rest is
//! charged to a budget, which grows by a tenth of the tables a day, and by what earlier merges have not used. So a few deletes among many
//! live records cost little, and wait long. No merge waits for the budget on a full disk, or when a [deadline](crate::Options::erase_ticks) is
//! near. A deadline also covers replaced records, so it makes every newer run due. On a full disk, a range is also merged as soon as a small share of it may be replaced.
//! While GC is held up, a range is merged if that frees enough of the values that tombstones and freed records have replaced.

use super::ranges::{file_bytes, runs};
use crate::{
    limits::{ERASE_PART, ERASE_SAVED_BYTES, ERASE_TICK_BYTES},
    options::Options,
    table::Table,
};
use std::sync::Arc;

/// For so many ticks after a step of a transfer, the budget is not used.
const TRANSFER_TICKS: u8 = 3;
/// GC counts as held up for so many ticks after `core` has last said so. By then the log has had its records flushed.
const HELD_TICKS: u8 = 60;
/// In so many ticks, which are about ten days, the budget grows by the bytes of the tables.
const REWRITE_TICKS: u64 = 10 * 24 * 3_600;

/// An engine's budget for erasure.
pub(super) struct Erasure {
    /// How many bytes may be rewritten beyond those that freed bytes pay for.
    saved_bytes: u64,
    /// Whether to look for forgotten keys. Each tick sets it, and it is cleared when nothing can be done.
    pub(super) is_due: bool,
    paused_ticks: u8,
    now_tick: u64,
    held_ticks: u8,
}

/// The tables of a key range from the newest one with forgotten keys to the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ErasureCandidate {
    /// No marker or newer run has waited for half of the deadline.
    pub(super) can_wait: bool,
    /// What the budget must pay. It is negative if the merge frees more than it has to.
    cost_bytes: i64,
    /// The index of the first table in its range.
    pub(super) first: usize,
}

impl Erasure {
    pub(super) fn new(options: &Options) -> Erasure {
        let saved_bytes = ERASE_SAVED_BYTES.get() / options.shards as u64;
        Erasure { saved_bytes, is_due: false, paused_ticks: 0, now_tick: 0, held_ticks: 0 }
    }

    pub(super) fn now_tick(&self) -> u64 {
        self.now_tick
    }

    pub(super) fn note_gc_held(&mut self) {
        self.held_ticks = HELD_TICKS;
    }

    pub(super) fn is_gc_held(&self) -> bool {
        self.held_ticks > 0
    }

    /// Adds what an engine with so many bytes of tables saves in one tick, which is about a second.
    pub(super) fn tick(&mut self, table_bytes: u64, options: &Options) {
        let shards = options.shards as u64;
        let earned = (table_bytes / REWRITE_TICKS).max(ERASE_TICK_BYTES.get() / shards);
        self.saved_bytes = (self.saved_bytes + earned).min(table_bytes.max(ERASE_SAVED_BYTES.get() / shards));
        self.is_due = true;
        self.paused_ticks = self.paused_ticks.saturating_sub(1);
        self.held_ticks = self.held_ticks.saturating_sub(1);
        self.now_tick += 1;
    }

    /// A transfer flushes often, and each flush of a busy slot has the markers of a few proposals or buffered writes. To rewrite the range
    /// for each would take the time that the transfer needs.
    pub(super) fn note_transfer(&mut self) {
        self.paused_ticks = TRANSFER_TICKS;
    }

    /// The merge that erases a range's forgotten keys or overdue replaced records, if it has any. `takes_all`: a merge of the whole range in any case.
    pub(super) fn candidate(
        &self,
        range: &[Arc<Table>],
        takes_all: bool,
        options: &Options,
    ) -> Option<ErasureCandidate> {
        let is_overdue = |table: &Table| {
            let age = table.markers.since_tick.map_or(u64::MAX, |since| self.now_tick - since);
            options.erase_ticks.is_some_and(|ticks| age >= ticks / 2)
        };
        // Any entry above the oldest run may replace one below it.
        let hides_overdue = runs(range).rev().skip(1).flatten().any(|table| is_overdue(table));
        let replaced_bytes: u64 =
            runs(range).rev().skip(1).flatten().map(|table| table.markers.replaced_bytes).sum();
        let replaced_bytes =
            if replaced_bytes * ERASE_PART >= file_bytes(range) { replaced_bytes } else { 0 };
        let takes_all = takes_all || hides_overdue || replaced_bytes > 0;
        let clean = runs(range).take_while(|run| !takes_all && marked(run).next().is_none());
        let first = clean.map(<[_]>::len).sum();
        let tables = &range[first..];
        let oldest = runs(tables).next_back()?;
        // Of an earlier process's markers, neither the age nor the hidden bytes are known.
        let entry_bytes = file_bytes(oldest) / entries(oldest).max(1);
        let freed = |table: &Table| table.markers.freed_bytes.unwrap_or(table.info().forgotten * entry_bytes);
        let freed_bytes = (marked(tables).map(freed).sum::<u64>() + replaced_bytes).min(file_bytes(tables));
        let cost_bytes = file_bytes(tables) as i64 - (freed_bytes * ERASE_PART) as i64;
        let can_wait = !hides_overdue && !marked(tables).any(is_overdue);
        Some(ErasureCandidate { can_wait, cost_bytes, first })
    }

    /// Whether the budget allows a merge.
    pub(super) fn allows(&self, candidate: ErasureCandidate) -> bool {
        let available = if self.paused_ticks == 0 { self.saved_bytes } else { 0 };
        !candidate.can_wait || candidate.cost_bytes <= available as i64
    }

    pub(super) fn charge(&mut self, candidate: ErasureCandidate) {
        self.saved_bytes = self.saved_bytes.saturating_add_signed(-candidate.cost_bytes);
    }
}

fn marked(tables: &[Arc<Table>]) -> impl Iterator<Item = &Table> {
    tables.iter().map(|table| &**table).filter(|table| table.info().forgotten > 0)
}

fn entries(tables: &[Arc<Table>]) -> u64 {
    tables.iter().map(|table| table.info().entries).sum()
}

/// The tick at which the oldest of these tables was flushed; `None` if an earlier process did that.
pub(super) fn since_tick(tables: &[Arc<Table>]) -> Option<u64> {
    tables.iter().map(|table| table.markers.since_tick).min().flatten()
}

/// On a full disk a range is merged when its newer runs have this part of the bytes or entries of its oldest run. Replaced records then take
/// less than the reserve.
const REPLACED_PART_WHEN_FULL: u64 = 48;

/// Whether the newer runs of a range may replace enough for a merge on a full disk. Tombstones are short, so entries count too.
pub(super) fn may_have_replaced(range: &[Arc<Table>]) -> bool {
    let (newer, oldest) = range.split_at(range.len() - runs(range).next_back().map_or(0, <[_]>::len));
    file_bytes(newer) > file_bytes(oldest) / REPLACED_PART_WHEN_FULL
        || entries(newer) > entries(oldest) / REPLACED_PART_WHEN_FULL
}

#[cfg(test)]
mod tests {
    use super::*;

    fn costing(cost_bytes: u64) -> ErasureCandidate {
        ErasureCandidate { can_wait: true, cost_bytes: cost_bytes as i64, first: 0 }
    }

    #[test]
    fn only_free_and_overdue_merges_begin_beside_a_transfer() {
        let options = Options::default();
        let mut erasure = Erasure::new(&options);
        erasure.note_transfer();
        for _ in 0..TRANSFER_TICKS {
            assert!(erasure.allows(costing(0)) && !erasure.allows(costing(1)));
            assert!(erasure.allows(ErasureCandidate { can_wait: false, ..costing(1 << 40) }));
            erasure.tick(0, &options);
        }
        assert!(erasure.allows(costing(ERASE_SAVED_BYTES.real)));
    }

    #[test]
    fn the_budget_grows_by_a_tenth_of_the_tables_a_day() {
        let (options, table_bytes) = (Options::default(), 1 << 40);
        let mut erasure = Erasure::new(&options);
        (0..24 * 3_600).for_each(|_| erasure.tick(table_bytes, &options));
        assert!(erasure.allows(costing(table_bytes / 11)) && !erasure.allows(costing(table_bytes / 9)));
        erasure.charge(costing(table_bytes / 11));
        assert!(!erasure.allows(costing(table_bytes / 100)));
    }
}
