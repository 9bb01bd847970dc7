//! Removes forgotten keys from the disk. A table with deletion markers (`TableValue::Forgotten`) is merged with all older tables of its
//! key range. So neither the markers nor the entries that they hide are left. For the commit log, [`Log::turn_over`](crate::Log::turn_over) does
//! the same.
//!
//! Such a merge also rewrites the entries that stay. It is free of charge if it removes a large share of the tables' bytes. Otherwise the
//! merge is charged to a budget (`Savings`) that grows slowly. So a few deletes among many live records cost little, and have to wait if
//! earlier deletes have used up the budget. On a full disk no merge waits for the budget, and a range is also merged as soon as a small
//! share of it may be replaced.

use super::{
    Engine,
    ranges::{file_bytes, runs},
};
use crate::{
    drops::Drops,
    engine::job::Job,
    limits::{ERASE_PART, ERASE_SAVED_BYTES, ERASE_TICK_BYTES},
    table::Table,
};
use std::sync::Arc;

/// For so many ticks after a step of a transfer, only merges that are free of charge begin.
const TRANSFER_TICKS: u8 = 3;

/// How many bytes may be rewritten to remove only a few forgotten keys.
pub(super) struct Savings {
    bytes: u64,
    /// Whether to look for forgotten keys. Each tick sets it, and it is cleared when nothing can be done.
    due: bool,
    paused_ticks: u8,
}

impl Savings {
    pub(super) fn new() -> Savings {
        Savings { bytes: ERASE_SAVED_BYTES.get(), due: false, paused_ticks: 0 }
    }

    /// Adds what is saved in one tick, which is about a second.
    pub(super) fn earn(&mut self) {
        self.bytes = (self.bytes + ERASE_TICK_BYTES.get()).min(ERASE_SAVED_BYTES.get());
        self.due = true;
        self.paused_ticks = self.paused_ticks.saturating_sub(1);
    }

    /// A transfer flushes often, and each flush of a busy slot has the markers of a few proposals or buffered writes. To rewrite the range
    /// for each would take the time that the transfer needs.
    pub(super) fn note_transfer(&mut self) {
        self.paused_ticks = TRANSFER_TICKS;
    }

    /// Whether there are enough savings for this many bytes. A cost above the limit of the savings needs the full savings.
    fn suffice(&self, bytes: u64) -> bool {
        bytes == 0 || self.paused_ticks == 0 && self.bytes >= bytes.min(ERASE_SAVED_BYTES.get())
    }
}

/// The tables of a key range from the newest one with forgotten keys to the oldest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ErasureCandidate {
    cost_bytes: u64,
    cell: usize,
    first: usize,
    end: usize,
}

/// The cost of merging these tables, in bytes: their size minus [`ERASE_PART`] times the bytes that the merge frees.
fn cost_bytes(tables: &[Arc<Table>]) -> u64 {
    let sum = |part: fn(&Table) -> u64| tables.iter().map(|table| part(table)).sum::<u64>();
    let (file, entries) = (sum(|table| table.info().file_bytes), sum(|table| table.info().entries));
    // Assumes that each deletion marker hides one entry of average length.
    let gone = sum(|table| table.info().forgotten).saturating_mul(file / entries.max(1));
    file.saturating_sub(gone.saturating_mul(ERASE_PART))
}

/// On a full disk a range is merged when its newer runs have this part of the bytes or entries of its oldest run. Replaced records then take
/// less than the reserve.
const REPLACED_PART_WHEN_FULL: u64 = 48;

/// Whether the newer runs of a range may replace enough for a merge on a full disk. Tombstones are short, so entries count too.
fn may_have_replaced(range: &[Arc<Table>]) -> bool {
    let (newer, oldest) = range.split_at(range.len() - runs(range).next_back().map_or(0, <[_]>::len));
    let entries = |tables: &[Arc<Table>]| tables.iter().map(|table| table.info().entries).sum::<u64>();
    file_bytes(newer) > file_bytes(oldest) / REPLACED_PART_WHEN_FULL
        || entries(newer) > entries(oldest) / REPLACED_PART_WHEN_FULL
}

impl Engine {
    /// Starts the cheapest merge that removes forgotten keys, if the savings suffice for one.
    pub(super) fn plan_erasure(&mut self, jobs: &mut Vec<Job>) {
        if !(self.savings.due || self.space.nearly_full) || !self.full_merges.may_begin() {
            return;
        }
        if self.space.nearly_full {
            self.savings.paused_ticks = 0;
        }
        let candidates = self.key_ranges().filter_map(|(at, range)| {
            let (cell, end) = (&self.cells[at], range.end);
            let tables = &cell.tables[range.clone()];
            let frees = self.space.nearly_full
                && may_have_replaced(tables)
                && file_bytes(tables) < self.space.last.available_bytes;
            let clean =
                runs(tables).take_while(|run| !frees && run.iter().all(|table| table.info().forgotten == 0));
            let first = range.start + clean.map(<[_]>::len).sum::<usize>();
            let to_merge = Some(&cell.tables[first..end]).filter(|tables| !tables.is_empty())?;
            let readable =
                || to_merge.iter().all(|table| self.damages.is_mergeable(table, &Drops::default()));
            let cost_bytes = cost_bytes(to_merge);
            let is_due = self.space.is_full() || self.savings.suffice(cost_bytes);
            if cell.work.resting || !is_due || !readable() {
                return None;
            }
            Some(ErasureCandidate { cost_bytes, cell: at, first, end })
        });
        let Some(ErasureCandidate { cost_bytes, cell: at, first, end }) = candidates.min() else {
            self.savings.due = false;
            return;
        };
        self.savings.bytes = self.savings.bytes.saturating_sub(cost_bytes);
        self.merge(at, first..end, false, jobs);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_free_merges_begin_beside_a_transfer() {
        let mut savings = Savings::new();
        savings.note_transfer();
        for _ in 0..TRANSFER_TICKS {
            assert!(savings.suffice(0) && !savings.suffice(1));
            savings.earn();
        }
        assert!(savings.suffice(u64::MAX));
    }

    #[test]
    fn savings_come_back_slowly() {
        let mut savings = Savings::new();
        assert!(savings.suffice(u64::MAX), "a cell of any size has its turn");
        savings.bytes = 0;
        assert!(savings.suffice(0) && !savings.suffice(1));
        savings.earn();
        assert!(savings.suffice(ERASE_TICK_BYTES.real) && !savings.suffice(ERASE_TICK_BYTES.real + 1));
        (0..2 * ERASE_SAVED_BYTES.real / ERASE_TICK_BYTES.real).for_each(|_| savings.earn());
        assert_eq!(savings.bytes, ERASE_SAVED_BYTES.real);
    }
}
