//! Which slots damage affects, so that they can be repaired from other replicas. Tables, log and recovery find the
//! damage.

use clockwise_core::{
    limits::{CELLS, STORED_SLOTS},
    records::slot::Slot,
};

/// Neighbouring slots of one cell, both ends included.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SlotRange {
    /// The lowest one.
    pub first: Slot,
    /// The highest one, of the same cell.
    pub last: Slot,
}

impl SlotRange {
    /// All slots of a cell.
    pub fn cell(cell: u16) -> SlotRange {
        let slot = |number| Slot::stored(number).expect("a cell's slots are below the number of slots");
        SlotRange { first: slot(cell % CELLS), last: slot(STORED_SLOTS - CELLS + cell % CELLS) }
    }

    /// The slots, in order.
    pub fn slots(self) -> impl Iterator<Item = Slot> {
        (self.first.number()..=self.last.number()).step_by(usize::from(CELLS)).filter_map(Slot::stored)
    }

    /// Whether a slot is in the range.
    pub fn contains(self, slot: Slot) -> bool {
        slot.cell() == self.first.cell() && (self.first..=self.last).contains(&slot)
    }

    /// How many slots there are.
    pub fn count(self) -> u64 {
        u64::from(self.last.number().saturating_sub(self.first.number()) / CELLS) + 1
    }
}

/// The slots of all ranges, each once and in order.
pub(crate) fn slots_of(ranges: &[SlotRange]) -> Vec<Slot> {
    if ranges.is_empty() {
        return Vec::new();
    }
    // One word for each slot index within a cell, with one bit for each cell. Many damaged parts of the log may name the same whole cell.
    let mut touched = [0u16; (STORED_SLOTS / CELLS) as usize];
    for range in ranges {
        let places = usize::from(range.first.number() / CELLS)..=usize::from(range.last.number() / CELLS);
        touched[places].iter_mut().for_each(|cells| *cells |= 1 << range.first.cell());
    }
    let mut slots = Vec::new();
    for (first, mut cells) in (0..STORED_SLOTS).step_by(usize::from(CELLS)).zip(touched) {
        while cells != 0 {
            slots.extend(Slot::stored(first + cells.trailing_zeros() as u16));
            cells &= cells - 1;
        }
    }
    slots
}

const _: () = assert!(CELLS as u32 == u16::BITS);

/// All slots of the cells whose bits are set.
pub(crate) fn cells(bits: u16) -> impl Iterator<Item = SlotRange> {
    (0..CELLS).filter(move |cell| bits >> cell & 1 == 1).map(SlotRange::cell)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_stay_in_their_cell() {
        let whole = SlotRange::cell(3);
        assert_eq!((whole.first.number(), whole.last.number(), whole.count()), (3, 32_755, 2048));
        assert!(whole.slots().all(|slot| slot.cell() == 3) && whole.slots().count() == 2048);
        let one = SlotRange { first: whole.first, last: whole.first };
        assert_eq!(one.slots().collect::<Vec<_>>(), [whole.first]);
        assert!(one.contains(whole.first) && !one.contains(whole.last) && one.count() == 1);
        assert_eq!(slots_of(&[one, whole, one]), whole.slots().collect::<Vec<_>>());
        let all = (0..STORED_SLOTS).filter_map(Slot::stored);
        assert!(slots_of(&cells(u16::MAX).collect::<Vec<_>>()).into_iter().eq(all));
    }
}
