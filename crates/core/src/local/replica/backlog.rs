//! What this shard may lack after an absence.

use crate::{limits::SLOTS, records::slot::Slot};
use alloc::{collections::BTreeSet, vec::Vec};

/// The complete slots that may lack writes of a time in which this server was away. Slots that are being rebuilt are
/// not among them.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// By the number of the slot. Empty outside a resync.
    slots: Vec<bool>,
    count: usize,
    /// The slots that a stalled resync has left to the regular exchanges. They are reported, but do not make the server unfit.
    pub(crate) stalled: BTreeSet<Slot>,
    /// The server has been away, and its resync has not begun.
    pub(crate) is_unknown: bool,
    /// Until then the first round of the resync is taken to advance, in monotonic milliseconds.
    pub(crate) advances_until_ms: u64,
}

impl Backlog {
    /// False from the end of an absence until the resync begins.
    pub(crate) fn is_known(&self) -> bool {
        !self.is_unknown
    }

    /// How many slots await their resync.
    pub(crate) fn slot_count(&self) -> usize {
        self.count
    }

    /// Whether the slot awaits its resync.
    pub(crate) fn has(&self, slot: Slot) -> bool {
        self.slots.get(usize::from(slot.number())) == Some(&true)
    }

    /// Whether a resync is about to bring what the slot lacks, so that no other search for differences should begin.
    pub(crate) fn is_resyncing(&self, slot: Slot, now_ms: u64) -> bool {
        self.is_unknown || self.has(slot) && now_ms < self.advances_until_ms
    }

    pub(crate) fn insert(&mut self, slot: Slot) {
        self.slots.resize(usize::from(SLOTS), false);
        self.count += usize::from(!core::mem::replace(&mut self.slots[usize::from(slot.number())], true));
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        self.stalled.remove(&slot);
        self.count -=
            usize::from(self.slots.get_mut(usize::from(slot.number())).is_some_and(core::mem::take));
    }

    /// The resync is over, and the remaining slots count as stalled.
    pub(crate) fn end_resync(&mut self) {
        let stalled = Slot::all().filter(|slot| self.has(*slot)).take(self.count).collect();
        *self = Backlog { stalled, ..Backlog::default() };
    }

    pub(crate) fn clear(&mut self) {
        *self = Backlog::default();
    }
}
