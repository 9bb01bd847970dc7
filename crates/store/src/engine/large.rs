//! The large slots of a cell: those with range sums. New tables get a hash index for them, and older tables are rewritten to get one.
//!
//! Slots grow together. So a cell with a large slot also indexes the slots that may become large, and is rewritten only once.

use super::cell::{Cell, place};
use crate::table::{IndexedSlots, Table};
use clockwise_core::{
    Knob, knob,
    records::{slot::Slot, tree::RangeSums},
};

/// A table with at most this many entries of a slot is read through about as fast as a page, so it is not rewritten.
const UNINDEXED_ENTRIES: Knob<u64> = knob!(UNINDEXED_ENTRIES, 1_024, 1..=4);

impl Cell {
    pub(super) fn range_sums(&self, slot: Slot) -> Option<&RangeSums> {
        self.trees.range_sums().get(&place(slot)).map(|ranges| &**ranges)
    }

    fn ranged_slots(&self) -> impl Iterator<Item = (Slot, &RangeSums)> {
        self.trees.range_sums().iter().filter_map(|(at, ranges)| Some((self.slot_at(*at)?, &**ranges)))
    }

    /// See [`clockwise_core::records::storage::Storage::large_slots`].
    pub(super) fn large_slots(&self, keys: u64) -> impl Iterator<Item = Slot> {
        let live = &self.live[..=place(Slot::LAST)];
        // This bound is much faster than a search, and rules out most cells.
        let bound = live.iter().fold(0, |bound, live| bound | *live as u64);
        let searched = if bound > keys { live } else { &[] };
        let large = searched.iter().enumerate().filter(move |(_, live)| (**live).max(0) as u64 > keys);
        let unranged =
            large.filter_map(|(at, _)| self.slot_at(at)).filter(|slot| self.range_sums(*slot).is_none());
        unranged.chain(self.ranged_slots().map(|(slot, _)| slot))
    }

    /// The large slots, and if there are any, all slots for which a table might be rewritten later.
    fn indexed_slots(&self) -> impl Iterator<Item = Slot> {
        let searched =
            if self.trees.range_sums().is_empty() { &[] } else { &self.live[..=place(Slot::LAST)] };
        let growing =
            searched.iter().enumerate().filter(|(_, live)| (**live).max(0) as u64 > UNINDEXED_ENTRIES.get());
        growing.filter_map(|(at, _)| self.slot_at(at)).chain(self.ranged_slots().map(|(slot, _)| slot))
    }

    /// Whether a table should be rewritten, because it has many keys of a large slot and no usable hash index for them.
    pub(super) fn lacks_hash_index(&self, table: &Table) -> bool {
        let lacks = |slot| {
            self.range_sums(slot).is_some()
                && !table.has_hash_index(slot)
                && !self.hides(slot, table.info().newest)
        };
        if self.trees.range_sums().is_empty() {
            return false;
        }
        table.properties().is_some_and(|it| {
            it.slots().any(|count| count.entries > UNINDEXED_ENTRIES.get() && lacks(count.slot))
        })
    }
}

/// The slots for which new tables get a hash index.
pub(super) fn indexed_slots(cells: &[Cell]) -> Option<IndexedSlots> {
    let (_, ranges) = cells.iter().flat_map(Cell::ranged_slots).next()?;
    Some(IndexedSlots::new(ranges.digest_key(), cells.iter().flat_map(Cell::indexed_slots)))
}
