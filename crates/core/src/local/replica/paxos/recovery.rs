//! Accepted proposals after a restart, and under a new layout (rule R33).

use super::batch::held;
use crate::{
    local::replica::Context,
    records::slot::Slot,
    records::storage::{LoadError, Page},
};
use alloc::collections::BTreeSet;

impl Context<'_> {
    /// Notes the slots that may have stored proposals from before this process started.
    pub(crate) fn begin_loading_proposals(&mut self, slots: &BTreeSet<Slot>) {
        self.replica.acceptor.unread = Some(slots.clone());
        self.replica.acceptor.began_ms = self.now.mono_ms;
        self.replica.acceptor.batches.begin_above(self.config.clock_floor.0);
    }

    /// Loads the stored proposals from a page of a slot for hints, after a restart.
    pub(crate) fn load_proposals(&mut self, page: &Page) {
        if page.result == Err(LoadError::Io) {
            // The same page is read again, and nothing is voted on until then.
            return;
        }
        let slot = page.slot.of_keys();
        if !held::restore(page, self) || page.result.is_err() {
            self.replica.acceptor.barred.insert(slot);
        }
    }

    /// All stored proposals of a slot were read.
    pub(crate) fn proposals_loaded(&mut self, slot: Slot) {
        let acceptor = &mut self.replica.acceptor;
        if let Some(unread) = &mut acceptor.unread {
            unread.remove(&slot);
        }
        if acceptor.batches.parts.drop_incomplete() {
            acceptor.barred.insert(slot);
        }
        // The layout that took the slot away may have come before its proposals were read.
        if !acceptor.proposals.of_slot(slot).is_empty() && !self.holds(slot) {
            held::drop_lost(self);
        }
    }

    /// A new layout has taken effect.
    pub(crate) fn proposals_follow_layout(&mut self) {
        self.replica.acceptor.barred.clear();
        held::drop_lost(self);
        for (_, accepted) in self.replica.acceptor.proposals.iter_mut() {
            accepted.may_predate_layout = true;
        }
    }
}
