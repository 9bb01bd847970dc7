//! What a snapshot pins of the replica (rule R60).

use super::{Context, batch::Unsettled};
use crate::{slot::Slot, storage::Pinning};
use alloc::{sync::Arc, vec::Vec};

impl Context<'_> {
    pub(crate) fn pinning(&mut self) -> Option<&mut dyn Pinning> {
        self.store.pinning()
    }

    /// Whether this server knows all records and proposals that it has acknowledged in a slot.
    pub(crate) fn has_whole_state(&self, slot: Slot) -> bool {
        // Proposals that the only owner has lost cannot be decided any more.
        self.may_vote(slot) || self.is_barred(slot) && !self.holds_with_others(slot) && !self.withholds(slot)
    }

    /// All proposals that this server holds in a cell.
    pub(crate) fn proposals_of_cell(&self, cell: u16) -> Vec<Unsettled> {
        let single = self.replica.acceptor.proposals.iter().filter(|(_, accepted)| accepted.batch.is_none());
        let single = single.map(|(slot, accepted)| (slot, Unsettled::One(Arc::clone(&accepted.write))));
        let all = single.chain(self.replica.batches.held.all());
        all.filter(|(slot, _)| slot.cell() == cell).map(|(_, proposal)| proposal).collect()
    }
}
