//! The slots of this shard that hold keys, in scan order: cell by cell. A *place* is a position in that order.

use super::Context;
use crate::{
    limits::{CELLS, SLOTS},
    records::slot::Slot,
};
use alloc::collections::BTreeSet;
use core::iter;

/// How many slots of keys a cell has.
const CELL_SLOTS: usize = (SLOTS / CELLS) as usize;

/// The slot at a place; `None` after the last one.
fn slot_at(place: usize, cx: &Context<'_>) -> Option<Slot> {
    let cell = cx.config.shard as usize + place / CELL_SLOTS * cx.config.shards as usize;
    let number = cell + place % CELL_SLOTS * CELLS as usize;
    if cell >= CELLS as usize {
        return None;
    }
    Slot::new(u16::try_from(number).ok()?)
}

/// This shard's slots with their places, starting at place `from`. `next` filters: given a slot, it returns the first suitable slot of
/// the same cell at or after it.
fn slots_from(
    from: usize,
    next: impl Fn(Slot) -> Option<Slot>,
    cx: &Context<'_>,
) -> impl Iterator<Item = (usize, Slot)> {
    let mut place = from;
    iter::from_fn(move || {
        loop {
            let slot = slot_at(place, cx)?;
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

/// This shard's slots whose sums are unknown or include a bucket, with their places, starting at `from`. May include other slots.
pub(crate) fn special_slots(from: usize, cx: &Context<'_>) -> impl Iterator<Item = (usize, Slot)> {
    slots_from(from, |slot| cx.store.next_special(slot), cx)
}

/// This shard's slots whose sums are unknown or not empty, with their places, starting at `from`. May include other slots.
pub(crate) fn summed_slots(from: usize, cx: &Context<'_>) -> impl Iterator<Item = (usize, Slot)> {
    slots_from(from, |slot| cx.store.next_summed(slot), cx)
}

/// The slots of a cell whose sums are unknown or include a bucket. May include other slots.
pub(crate) fn special_slots_of(cell: u16, cx: &Context<'_>) -> impl Iterator<Item = Slot> {
    slots_of(cell, |slot| cx.store.next_special(slot))
}

/// The slots of a cell whose sums are unknown or not empty. May include other slots.
pub(crate) fn summed_slots_of(cell: u16, cx: &Context<'_>) -> impl Iterator<Item = Slot> {
    slots_of(cell, |slot| cx.store.next_summed(slot))
}

/// The slots of this shard that may have slot metadata or a live key, in order: slots of keys, or with `hints` slots
/// for hints.
pub(crate) fn kept_slots(hints: bool, cx: &Context<'_>) -> BTreeSet<Slot> {
    let mut kept = BTreeSet::new();
    for cell in (cx.config.shard..CELLS).step_by(usize::from(cx.config.shards)) {
        let mut next = Slot::new(cell).map(|first| if hints { first.hints() } else { first });
        while let Some(slot) = next.and_then(|next| cx.store.next_kept(next))
            && slot.keeps_hints() == hints
        {
            kept.insert(slot);
            next = Slot::stored(slot.number() + CELLS);
        }
    }
    kept
}

/// How many places there are.
pub(crate) fn count(cx: &Context<'_>) -> usize {
    let cells = (cx.config.shard..CELLS).step_by(usize::from(cx.config.shards)).count();
    cells * CELL_SLOTS
}

/// The slots of a cell that `next` selects. Given a slot, `next` returns the first suitable slot at or after it.
fn slots_of(cell: u16, next: impl Fn(Slot) -> Option<Slot>) -> impl Iterator<Item = Slot> {
    let mut from = Slot::new(cell);
    iter::from_fn(move || {
        let found = next(from?);
        from = found.and_then(|found| Slot::new(found.number() + CELLS));
        found
    })
}
