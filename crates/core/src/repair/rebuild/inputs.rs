//! Passes ticks, pages and the answers to offers to the phase that awaits them.

use super::{phase::Phase, remaining::Remaining, work::Rebuilds};
use crate::{
    base::ids::MemberNumber,
    local::replica::Context,
    protocol::message::{Delivered, OpId},
    records::storage::Page,
};
use alloc::vec::Vec;

impl Rebuilds {
    /// Time passed: finds incomplete slots, and advances the slots that are due.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.load_states(cx);
        self.handle_set_back(cx);
        self.drop_unheld_slots(cx);
        if self.slots.is_empty() {
            self.remaining = Remaining::default();
        } else {
            self.remaining.tick(&self.slots, cx);
            self.run_timers(cx);
            self.advance_due(cx);
        }
    }

    /// Returns false if the page was not read for a local rebuild.
    pub(crate) fn take_local_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some(slot) = self.pending.pages.remove(&page.job) else { return false };
        match self.slots.get_mut(&slot).map(|rebuild| &mut rebuild.phase) {
            Some(Phase::Salvaging(salvage)) => salvage.take_page(page, &mut self.counts, cx),
            Some(Phase::Buffering(_)) => self.buffer_old_page(slot, page, cx),
            Some(Phase::Joining(_)) => self.join_buffer_page(slot, page, cx),
            _ => return true,
        }
        self.on_progress(slot, cx);
        true
    }

    /// An owner has answered a delivery. Returns false if that delivery was not an offer of salvage.
    pub(crate) fn salvage_answered(
        &mut self,
        from: MemberNumber,
        op: OpId,
        verdicts: &[Delivered],
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(&(slot, owner)) = self.pending.offers.get(&op) else { return false };
        if owner == from {
            self.pending.offers.remove(&op);
            if let Some(Phase::Salvaging(salvage)) = self.phase_mut(slot) {
                salvage.offer_answered(owner, verdicts);
            }
            self.on_progress(slot, cx);
        }
        true
    }

    /// A delivery did not arrive. Returns false if it was not an offer of salvage.
    pub(crate) fn salvage_failed(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let Some((slot, owner)) = self.pending.offers.remove(&op) else { return false };
        if let Some(Phase::Salvaging(salvage)) = self.phase_mut(slot) {
            salvage.offer_failed(owner);
        }
        self.on_progress(slot, cx);
        true
    }

    /// A peer cannot be reached. All offers to it fail, and are repeated later.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        let offers = self.pending.offers.iter().filter(|(_, (_, owner))| *owner == peer);
        for op in offers.map(|(&op, _)| op).collect::<Vec<_>>() {
            self.salvage_failed(op, cx);
        }
    }
}
