//! The slots of this shard that hold keys, in scan order: cell by cell. A *place* is a position in that order.

use super::Context;
use crate::{
    limits::{CELLS, SLOTS},
    slot::Slot,
};
use alloc::collections::BTreeSet;
use core::iter;

/// How many slots of keys a cell has.
const CELL_SLOTS: usize = (SLOTS / CELLS) as usize;

impl Context<'_> {
    /// The slot at a place; `None` after the last one.
    fn slot_at(&self, place: usize) -> Option<Slot> {
        let cell = self.config.shard as usize + place / CELL_SLOTS * self.config.shards as usize;
        let number = cell + place % CELL_SLOTS * CELLS as usize;
        u16::try_from(number).ok().filter(|_| cell < CELLS as usize).and_then(Slot::new)
    }

    /// Slots of this shard with their places, from a place on. `next` chooses them: it returns the first suitable slot
    /// of a cell, from a given slot on.
    fn slots_from(
        &self,
        from: usize,
        next: impl Fn(Slot) -> Option<Slot>,
    ) -> impl Iterator<Item = (usize, Slot)> {
        let mut place = from;
        iter::from_fn(move || {
            loop {
                let slot = self.slot_at(place)?;
                let first = place - place % CELL_SLOTS;
                let Some(found) = next(slot) else {
                    place = first + CELL_SLOTS;
                    continue;
                };
                let found_at = first + usize::from(found.number() / CELLS);
                place = found_at + 1;
                return Some((found_at, found));
            }
        })
    }

    /// The slots of this shard whose sums are not known or include a bucket, with their places, from a place on. Other
    /// slots may be among them.
    pub(crate) fn special_slots(&self, from: usize) -> impl Iterator<Item = (usize, Slot)> {
        self.slots_from(from, |slot| self.store.next_special(slot))
    }

    /// The slots of this shard that have a sum, or whose sums are not known, with their places, from a place on. Other
    /// slots may be among them.
    pub(super) fn summed_slots(&self, from: usize) -> impl Iterator<Item = (usize, Slot)> {
        self.slots_from(from, |slot| self.store.next_summed(slot))
    }

    /// The slots of a cell whose sums are not known or include a bucket. Other slots may be among them.
    pub(crate) fn special_slots_of(&self, cell: u16) -> impl Iterator<Item = Slot> {
        slots_of(cell, |slot| self.store.next_special(slot))
    }

    /// The slots of a cell that have a sum, or whose sums are not known. Other slots may be among them.
    pub(crate) fn summed_slots_of(&self, cell: u16) -> impl Iterator<Item = Slot> {
        slots_of(cell, |slot| self.store.next_summed(slot))
    }

    /// The slots of this shard that may have slot metadata or a live key, in order: slots of keys, or with `hints` slots
    /// for hints.
    pub(crate) fn kept_slots(&self, hints: bool) -> BTreeSet<Slot> {
        let mut kept = BTreeSet::new();
        for cell in (self.config.shard..CELLS).step_by(usize::from(self.config.shards)) {
            let mut next = Slot::new(cell).map(|first| if hints { first.hints() } else { first });
            while let Some(slot) = next.and_then(|next| self.store.next_kept(next))
                && slot.keeps_hints() == hints
            {
                kept.insert(slot);
                next = Slot::stored(slot.number() + CELLS);
            }
        }
        kept
    }

    /// How many places there are.
    pub(crate) fn places(&self) -> usize {
        let cells = (self.config.shard..CELLS).step_by(usize::from(self.config.shards)).count();
        cells * CELL_SLOTS
    }
}

/// The slots of a cell that `next` chooses: it returns the first suitable one, from a given slot on.
fn slots_of(cell: u16, next: impl Fn(Slot) -> Option<Slot>) -> impl Iterator<Item = Slot> {
    let mut from = Slot::new(cell);
    iter::from_fn(move || {
        let found = next(from?);
        from = found.and_then(|found| Slot::new(found.number() + CELLS));
        found
    })
}
