//! Divides the tables of a large cell into key ranges, which are merged independently. So the free space and the time that a merge needs do
//! not depend on the size of a cell or a slot.
//!
//! Flushes and merges begin a new table at each *cut*. A cut that no table spans any more is a *bound* between two ranges. Neither is stored:
//! after a restart the gaps between the tables show the bounds.

use crate::{
    limits::{KEY_RANGES, SLOW_RUNS, SPLIT_PARTS, stall_runs},
    table::{KeyRef, Table},
};
use bytes::Bytes;
use std::{cmp::Reverse, ops::Range, sync::Arc};

/// Neighbours are joined if together they have less than this part of the size at which a range is split.
const JOIN_PART: u64 = 3;

/// The key ranges of a cell. Keys are in the stored form, and in order.
#[derive(Default)]
pub(crate) struct KeyRanges {
    cuts: Vec<Bytes>,
    /// Each bound, with the index of the first table of the range that begins there.
    bounds: Vec<(Bytes, usize)>,
    tables: usize,
}

pub(super) fn file_bytes(tables: &[Arc<Table>]) -> u64 {
    tables.iter().map(|table| table.info().file_bytes).sum()
}

/// The *runs* of a range, newest first. The tables of a run come from one flush or merge, and do not overlap.
pub(super) fn runs(tables: &[Arc<Table>]) -> impl DoubleEndedIterator<Item = &[Arc<Table>]> {
    tables.chunk_by(|left, right| left.info().newest == right.info().newest)
}

fn spans(table: &Table, cut: &Bytes) -> bool {
    table.info().first < *cut && *cut <= table.info().last
}

impl KeyRanges {
    pub(crate) fn cuts(&self) -> &[Bytes] {
        &self.cuts
    }

    /// The tables of the range with this number.
    #[inline]
    fn range(&self, number: usize) -> Range<usize> {
        let start = number.checked_sub(1).map_or(0, |before| self.bounds[before].1);
        start..self.bounds.get(number).map_or(self.tables, |bound| bound.1)
    }

    /// The tables of each range, in the order of the keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = Range<usize>> {
        (0..=self.bounds.len()).map(|number| self.range(number))
    }

    /// The tables that could contain a key.
    #[inline]
    pub(super) fn of_key(&self, key: KeyRef<'_>) -> Range<usize> {
        if self.bounds.is_empty() { 0..self.tables } else { self.search(key) }
    }

    #[inline(never)]
    fn search(&self, key: KeyRef<'_>) -> Range<usize> {
        self.range(self.bounds.partition_point(|(bound, _)| key.cmp_stored(bound).is_ge()))
    }

    /// Whether these tables of a range include its oldest one.
    pub(super) fn is_bottom(&self, tables: &Range<usize>) -> bool {
        self.iter().any(|range| range.end == tables.end)
    }

    /// Finds the bounds, and sorts the tables by range, newest first in each. Returns whether the bounds have changed.
    pub(super) fn arrange(&mut self, tables: &mut [Arc<Table>]) -> bool {
        let is_bound = |cut: &&Bytes| !tables.iter().any(|table| spans(table, cut));
        let keys: Vec<&Bytes> = self.cuts.iter().filter(is_bound).collect();
        let has_changed = !keys.iter().copied().eq(self.bounds.iter().map(|bound| &bound.0));
        let number = |table: &Table| keys.partition_point(|key| **key <= table.info().first);
        tables.sort_by_cached_key(|table| (number(table), Reverse(table.info().newest)));
        let start = |key: &Bytes| tables.partition_point(|table| table.info().first < *key);
        self.bounds = keys.into_iter().map(|key| (key.clone(), start(key))).collect();
        self.tables = tables.len();
        has_changed
    }

    /// Finds the ranges of an earlier process.
    pub(super) fn recover(&mut self, tables: &mut [Arc<Table>], limit_bytes: u64) {
        if file_bytes(tables) >= limit_bytes / JOIN_PART || tables.len() > stall_runs() {
            let mut infos: Vec<_> = tables.iter().map(|table| table.info()).collect();
            infos.sort_unstable_by_key(|info| &info.first);
            let mut reached: Option<&Bytes> = None;
            for info in infos {
                self.cuts.extend(reached.filter(|last| **last < info.first).map(|_| info.first.clone()));
                reached = reached.max(Some(&info.last));
            }
        }
        self.arrange(tables);
    }

    /// Removes the cuts between small neighbours. If it returns true, the tables must be arranged again.
    pub(super) fn join(&mut self, tables: &[Arc<Table>], limit_bytes: u64) -> bool {
        let (before, mut start) = (self.cuts.len(), 0);
        for (number, (bound, _)) in self.bounds.iter().enumerate() {
            let next = self.range(number + 1);
            let both = &tables[start..next.end];
            let is_small = file_bytes(both) < limit_bytes / JOIN_PART && both.len() <= SLOW_RUNS.get();
            match is_small || next.is_empty() || start == next.start {
                true => self.cuts.retain(|cut| cut != bound),
                false => start = next.start,
            }
        }
        self.cuts.len() < before
    }

    /// How many of the newest tables of a range must be merged, so that no table spans a cut.
    pub(super) fn uncut(&self, range: &[Arc<Table>]) -> usize {
        if self.cuts.len() == self.bounds.len() {
            return 0;
        }
        let is_cut = |table: &Arc<Table>| !self.cuts.iter().any(|cut| spans(table, cut));
        let done = runs(range).rev().take_while(|run| run.iter().all(is_cut));
        range.len() - done.map(<[_]>::len).sum::<usize>()
    }

    /// Adds cuts that divide the tables of a range into even parts. If it returns true, the tables must be arranged again.
    pub(super) fn split(&mut self, range: &[Arc<Table>], limit_bytes: u64) -> bool {
        let (before, bytes) = (self.cuts.len(), file_bytes(range));
        let parts = bytes.div_ceil(limit_bytes).min(SPLIT_PARTS.get());
        if before + parts as usize > KEY_RANGES.get() {
            return false;
        }
        let mut samples: Vec<(Bytes, u64)> = range.iter().flat_map(|table| table.samples()).collect();
        samples.sort_unstable();
        let (mut below, mut part) = (0, 1);
        for pair in samples.windows(2) {
            below += pair[0].1;
            if part < parts && below + pair[1].1 / 2 >= bytes / parts * part && pair[0].0 < pair[1].0 {
                self.cuts.push(pair[1].0.clone());
                part += 1;
            }
        }
        self.cuts.sort_unstable();
        self.cuts.dedup();
        self.cuts.len() > before
    }
}
