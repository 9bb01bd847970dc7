//! What this shard knows that it lacks.

use crate::records::slot::Slot;
use alloc::collections::BTreeSet;

/// The complete slots that may lack writes of a time in which this server was away. Slots that are being rebuilt are
/// not among them.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) slots: BTreeSet<Slot>,
}

impl Backlog {
    /// How many slots await their resync.
    pub(crate) fn slot_count(&self) -> usize {
        self.slots.len()
    }

    /// Whether the slot awaits its resync.
    pub(crate) fn has(&self, slot: Slot) -> bool {
        self.slots.contains(&slot)
    }
}
