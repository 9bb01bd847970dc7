//! What a snapshot pins of the replica (rule R60).

use super::Context;
use crate::local::replica::proposals::Acceptor;
use crate::records::{slot::Slot, storage::Pinning};

impl Context<'_> {
    pub(crate) fn pinning(&mut self) -> Option<&mut dyn Pinning> {
        self.store.pinning()
    }

    /// Whether this server knows all records and proposals that it has acknowledged in a slot.
    pub(crate) fn has_whole_state(&self, slot: Slot) -> bool {
        // Proposals that the only owner has lost cannot be decided any more.
        Acceptor::may_vote(slot, self)
            || self.replica.acceptor.is_barred(slot) && !self.holds_with_others(slot) && !self.withholds(slot)
    }
}
