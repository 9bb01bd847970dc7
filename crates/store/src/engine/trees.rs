//! The sums (Merkle tree digests) of a cell's slots, in memory. They change with the memtable, are logged with each change, and are kept in
//! the manifest. `clockwise_core::records::tree` explains them. This module knows no records.
//!
//! Every write changes one sum of a slot that has usually not been used for a while. So what counts is how many cache lines a write
//! touches. The sums of a slot are therefore in one row. What a write reads first (the depths) is small, and is stored together for all
//! slots. Only slots with many leaves or buckets have their own list.

use crate::limits::SLOT_SUMS;
use clockwise_core::{
    base::prefetch::prefetch,
    limits::{CELLS, STORED_SLOTS, TREE_DEPTH, TREE_DEPTH_LEAST},
    records::tree::{self, RangeSums, Sum},
    time::hlc::Hlc,
};
use std::{borrow::Cow, collections::BTreeMap, ops::Range, sync::Arc};

/// The sums of one slot, as a manifest has them; `None` if they are not known.
pub(crate) type Tree = Option<Arc<[Sum]>>;

/// The number of sums in a row: the leaves of a slot whose tree was never split.
const ROW_SUMS: usize = 1 << TREE_DEPTH_LEAST;
/// The name of the first sum in a row.
const ROW_NAME: u64 = 1 << TREE_DEPTH_LEAST;
/// Stored instead of a depth: the slot has only a row.
const ROW: u8 = 0;
/// Stored instead of a depth: the sums are not known.
const UNKNOWN: u8 = u8::MAX;
/// Slots of a cell, for keys and for hints.
const PLACES: usize = (STORED_SLOTS / CELLS) as usize;

const _: () = assert!(TREE_DEPTH_LEAST > ROW && TREE_DEPTH < UNKNOWN && PLACES < NO_LIST as usize);

/// The sums of a slot that has only leaves, all at the minimum depth. An absent sum is zero. A row is one cache line, so that
/// the rows of all slots fit into the processor's caches. They would not fit if they included the names of the sums.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Row([u128; ROW_SUMS]);

/// The sums of a cell's slots.
pub(crate) struct Trees {
    /// By slot index: the depth of a tree with its own list, [`ROW`] or [`UNKNOWN`].
    depths: Vec<u8>,
    /// The places whose sums are not known or include a bucket. Searches in the background visit only these.
    special: Places,
    /// The places that have a sum, or whose sums are not known.
    summed: Places,
    /// The places whose sums may include records that a compaction filter has dropped.
    stale: Places,
    /// By slot index, so that a row is found without reading anything else. Empty as long as no slot has needed one.
    rows: Vec<Row>,
    /// By slot index: the number of its list in `lists`, or [`NO_LIST`]. Empty as long as no slot has had a list.
    list_of: Vec<u16>,
    /// The sums of slots that need more than a row. A manifest shares each list until the slot changes.
    lists: Vec<Arc<Vec<Sum>>>,
    /// By slot index. Such a slot always has a list, so that writes to slots with a row need not look here.
    ranges: BTreeMap<usize, Arc<RangeSums>>,
}

/// Stored instead of the number of a list: the slot never had one.
const NO_LIST: u16 = u16::MAX;

impl Trees {
    /// The sums of a cell without records.
    pub(crate) fn new() -> Trees {
        Trees {
            depths: vec![ROW; PLACES],
            special: Places::default(),
            summed: Places::default(),
            stale: Places::default(),
            rows: Vec::new(),
            list_of: Vec::new(),
            lists: Vec::new(),
            ranges: BTreeMap::new(),
        }
    }

    fn set_depth(&mut self, place: usize, depth: u8) {
        self.depths[place] = depth;
        if depth == UNKNOWN {
            self.ranges.remove(&place);
        }
        self.special.set(place, depth == UNKNOWN);
        self.summed.set(place, depth != ROW || !self.is_zero(place));
    }

    /// The first place from `from` on whose sums are not known or include a bucket.
    pub(crate) fn next_special(&self, from: usize) -> Option<usize> {
        self.special.next(from)
    }

    /// The first place from `from` on that has a sum, or whose sums are not known.
    pub(crate) fn next_summed(&self, from: usize) -> Option<usize> {
        self.summed.next(from)
    }

    pub(crate) fn get(&self, place: usize) -> Option<Cow<'_, [Sum]>> {
        match self.depths[place] {
            UNKNOWN => None,
            ROW => Some(Cow::Owned(self.rows.get(place).map_or(Vec::new(), Row::sums))),
            _ => Some(Cow::Borrowed(&self.lists[usize::from(self.list_of[place])])),
        }
    }

    /// See [`clockwise_core::records::storage::Storage::leaves_total`].
    pub(crate) fn leaves_total(&self, place: usize) -> Option<u128> {
        if self.depths[place] == ROW {
            let row = self.rows.get(place).map_or([0; ROW_SUMS], |row| row.0);
            return Some(row.into_iter().fold(0, u128::wrapping_add));
        }
        let sums = self.get(place)?;
        tree::only_leaves(&sums).then(|| tree::total(&sums, Hlc::ZERO))
    }

    /// How many records the sums of a slot count, live or not; `None` if the sums are not known.
    pub(crate) fn records(&self, place: usize) -> Option<u64> {
        let total = match self.depths[place] {
            ROW => self.leaves_total(place)?,
            _ => self.get(place)?.iter().fold(0, |total, sum| sum.value.wrapping_add(total)),
        };
        Some(u64::from(total as u32))
    }

    /// The depth of a slot's tree, if its sums are known.
    #[inline]
    pub(crate) fn depth(&self, place: usize) -> Option<u8> {
        match self.depths[place] {
            UNKNOWN => None,
            depth => Some(depth.max(TREE_DEPTH_LEAST)),
        }
    }

    /// Prefetches the sums of a slot, if they are in a row. That is true of most slots.
    #[inline]
    pub(crate) fn prefetch(&self, place: usize) {
        prefetch(self.depths.get(place));
        prefetch(self.rows.get(place));
    }

    /// A copy for the manifest, which does not keep stale trees, nor those with very many sums. Such trees are computed again after a start.
    pub(crate) fn as_kept(&self) -> Trees {
        let mut kept = Trees {
            depths: self.depths.clone(),
            special: self.special,
            summed: self.summed,
            stale: Places::default(),
            rows: self.rows.clone(),
            list_of: self.list_of.clone(),
            lists: vec![Arc::default(); self.lists.len()],
            ranges: self.ranges.clone(),
        };
        for (place, &at) in self.list_of.iter().enumerate() {
            match self.lists.get(usize::from(at)) {
                None => {}
                Some(list) if list.len() <= SLOT_SUMS.get() => kept.lists[usize::from(at)] = Arc::clone(list),
                Some(_) => kept.set_depth(place, UNKNOWN),
            }
        }
        for place in std::iter::successors(self.stale.next(0), |place| self.stale.next(place + 1)) {
            kept.set(place, None);
        }
        kept
    }

    pub(crate) fn mark_stale(&mut self, place: usize) {
        self.stale.set(place, true);
    }

    pub(crate) fn is_stale(&self, place: usize) -> bool {
        self.stale.has(place)
    }

    /// Replaces the sums of a slot by those of its records.
    pub(crate) fn set_exact(&mut self, place: usize, sums: &[Sum]) {
        self.stale.set(place, false);
        self.set(place, Some(sums));
    }

    /// Whether the slot has a sum, or its sums are not known.
    pub(crate) fn is_summed(&self, place: usize) -> bool {
        self.summed.has(place)
    }

    /// Whether the slot is known to have no sums.
    fn is_zero(&self, place: usize) -> bool {
        let zero = |row: &Row| row.0.iter().all(|&sum| sum == 0);
        self.depths[place] == ROW && self.rows.get(place).is_none_or(zero)
    }

    /// The sums of a slot, as a manifest has them.
    pub(crate) fn shared(&self, place: usize) -> Tree {
        self.get(place).map(Arc::from)
    }

    pub(crate) fn set(&mut self, place: usize, sums: Option<&[Sum]>) {
        if sums.is_some_and(<[Sum]>::is_empty) && !self.summed.has(place) {
            return;
        }
        if let Some(list) = self.list(place) {
            *list = Vec::new();
        }
        let Some(sums) = sums else { return self.set_depth(place, UNKNOWN) };
        let leaves = sums.iter().all(|sum| row_place(sum.name).is_some());
        if !leaves || self.ranges.contains_key(&place) {
            return self.set_list(place, sums.to_vec());
        }
        self.set_depth(place, ROW);
        if sums.is_empty() && self.rows.is_empty() {
            return;
        }
        let row = self.row(place);
        *row = [0; ROW_SUMS];
        for sum in sums {
            if let Some(leaf) = row_place(sum.name) {
                row[leaf] = sum.value;
            }
        }
        self.summed.set(place, !self.is_zero(place));
    }

    /// Marks the sums of these places as unknown.
    pub(crate) fn forget(&mut self, places: Range<usize>) {
        if places.is_empty() {
            return;
        }
        for &at in self.list_of.get(places.clone()).unwrap_or_default() {
            if let Some(list) = self.lists.get_mut(usize::from(at)) {
                *list = Arc::default();
            }
        }
        self.ranges.retain(|place, _| !places.contains(place));
        self.depths[places.clone()].fill(UNKNOWN);
        self.special.set_all(places.clone());
        self.summed.set_all(places);
    }

    /// Adds to the sums of a slot, if they are known.
    #[inline]
    pub(crate) fn add(&mut self, place: usize, key: &[u8], deltas: &[Sum]) {
        for delta in deltas {
            let depth = self.depths[place];
            if depth == UNKNOWN {
                return;
            }
            // The index of a leaf follows from its name, so usually nothing is searched.
            if depth == ROW {
                match row_place(delta.name) {
                    Some(leaf) => {
                        let sum = &mut self.row(place)[leaf];
                        *sum = sum.wrapping_add(delta.value);
                        let summed = *sum != 0 || !self.is_zero(place);
                        self.summed.set(place, summed);
                    }
                    None => self.change(place, *delta),
                }
                continue;
            }
            if !self.ranges.is_empty() {
                self.add_to_range(place, key, *delta);
            }
            let leaf = delta.name.wrapping_sub(1 << depth) as usize;
            let list = Arc::make_mut(&mut self.lists[usize::from(self.list_of[place])]);
            match list.get_mut(leaf).filter(|sum| sum.name == delta.name) {
                Some(sum) if sum.value.wrapping_add(delta.value) != 0 => {
                    sum.value = sum.value.wrapping_add(delta.value);
                }
                _ => self.change(place, *delta),
            }
        }
    }

    #[cold]
    fn add_to_range(&mut self, place: usize, key: &[u8], delta: Sum) {
        if let Some(ranges) = self.ranges.get_mut(&place) {
            Arc::make_mut(ranges).add(key, &[delta]);
        }
    }

    /// The range sums, by slot index.
    pub(crate) fn range_sums(&self) -> &BTreeMap<usize, Arc<RangeSums>> {
        &self.ranges
    }

    /// Replaces the range sums of a slot, unless its sums are not known.
    pub(crate) fn set_ranges(&mut self, place: usize, ranges: Option<Arc<RangeSums>>) {
        let had_ranges = self.ranges.remove(&place).is_some();
        if (had_ranges || ranges.is_some())
            && let Some(sums) = self.shared(place)
        {
            self.ranges.extend(ranges.map(|ranges| (place, ranges)));
            self.set(place, Some(&sums));
        }
    }

    /// Adds to a sum that must be searched, inserted or removed.
    fn change(&mut self, place: usize, delta: Sum) {
        let mut sums = match self.depths[place] {
            ROW => self.rows.get(place).map_or(Vec::new(), Row::sums),
            _ => self.list(place).map(std::mem::take).unwrap_or_default(),
        };
        tree::add(&mut sums, delta);
        match sums.last() {
            // Sums are in the order of their names. So if the last one fits into a row, all do.
            Some(last) if row_place(last.name).is_none() => self.set_list(place, sums),
            _ => self.set(place, Some(&sums)),
        }
    }

    /// Stores the sums of a slot that do not fit into a row.
    fn set_list(&mut self, place: usize, sums: Vec<Sum>) {
        self.set_depth(place, tree::depth(&sums));
        self.special.set(place, !tree::only_leaves(&sums));
        if let Some(list) = self.list(place) {
            *list = sums;
            return;
        }
        if self.list_of.is_empty() {
            self.list_of.resize(PLACES, NO_LIST);
        }
        self.list_of[place] = self.lists.len() as u16;
        self.lists.push(Arc::new(sums));
    }

    /// The slot's list, empty or not, if it ever had one.
    fn list(&mut self, place: usize) -> Option<&mut Vec<Sum>> {
        let at = *self.list_of.get(place)?;
        self.lists.get_mut(usize::from(at)).map(Arc::make_mut)
    }

    #[inline]
    fn row(&mut self, place: usize) -> &mut [u128; ROW_SUMS] {
        if self.rows.is_empty() {
            self.rows.resize(PLACES, Row([0; ROW_SUMS]));
        }
        &mut self.rows[place].0
    }
}

/// A set of places, with one bit for each.
#[derive(Clone, Copy)]
struct Places([u64; PLACES.div_ceil(64)]);

impl Default for Places {
    fn default() -> Places {
        Places([0; PLACES.div_ceil(64)])
    }
}

impl Places {
    #[inline]
    fn set(&mut self, place: usize, is: bool) {
        let (word, bit) = (&mut self.0[place / 64], 1 << (place % 64));
        *word = if is { *word | bit } else { *word & !bit };
    }

    /// Adds a range of places, which must not be empty.
    fn set_all(&mut self, places: Range<usize>) {
        let (first, last) = (places.start / 64, (places.end - 1) / 64);
        for (word, bits) in (first..).zip(&mut self.0[first..=last]) {
            let from = if word == first { u64::MAX << (places.start % 64) } else { u64::MAX };
            let until = if word == last { u64::MAX >> (63 - (places.end - 1) % 64) } else { u64::MAX };
            *bits |= from & until;
        }
    }

    fn has(&self, place: usize) -> bool {
        self.0[place / 64] >> (place % 64) & 1 == 1
    }

    /// The first place in the set from `from` on.
    fn next(&self, from: usize) -> Option<usize> {
        let mut word = self.0.get(from / 64)? & (u64::MAX << (from % 64));
        let mut at = from / 64;
        while word == 0 {
            at += 1;
            word = *self.0.get(at)?;
        }
        Some(at * 64 + word.trailing_zeros() as usize)
    }
}

impl Row {
    /// The sums that are not zero, as a list.
    fn sums(&self) -> Vec<Sum> {
        let sums = self.0.iter().zip(ROW_NAME..).map(|(&value, name)| Sum { name, value });
        sums.filter(|sum| sum.value != 0).collect()
    }
}

/// The index of a sum in a row, if it belongs there.
#[inline]
fn row_place(name: u64) -> Option<usize> {
    let leaf = name.wrapping_sub(ROW_NAME);
    (leaf < ROW_SUMS as u64).then_some(leaf as usize)
}

#[cfg(test)]
mod tests;
