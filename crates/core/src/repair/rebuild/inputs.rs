//! Passes ticks, pages, lookups and answers to the phase that awaits them.

use super::{pending::ItemOutcome, phase::Phase, serve::PageRequest, work::Rebuilds};
use crate::{
    base::ids::MemberNumber,
    local::replica::{Context, Current},
    protocol::message::{Delivered, Exchange, OpId},
    protocol::task::RebuildTask,
    records::slot::Slot,
    records::storage::Page,
};
use alloc::vec::Vec;
use bytes::Bytes;

impl Rebuilds {
    /// Time passed: finds incomplete slots, and advances the slots that are due.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.load_states(cx);
        self.handle_set_back(cx);
        self.drop_unheld_slots(cx);
        self.server.serve_waiting(&self.slots, cx);
        if !self.slots.is_empty() {
            self.budget.moves.refill(cx.now.mono_ms);
            self.run_timers(cx);
            self.advance_due(cx);
        }
    }

    /// Another owner requests a page.
    pub(crate) fn page_requested(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        message: &Exchange,
        cx: &mut Context<'_>,
    ) {
        if let Some(request) = PageRequest::new(from, slot, message) {
            self.server.enqueue(request, &self.slots, cx);
        }
    }

    /// Returns false if the page was not read for another owner.
    pub(crate) fn send_served_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let is_sent = self.server.send_page(page, cx);
        if is_sent {
            self.server.serve_waiting(&self.slots, cx);
        }
        is_sent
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

    /// Runs a task with the record of its key.
    pub(crate) fn run(
        &mut self,
        slot: Slot,
        key: &Bytes,
        task: RebuildTask,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        match task {
            RebuildTask::JoinFetched { attempt, .. } if !self.is_fetching(slot, attempt) => {}
            RebuildTask::JoinFetched { from, record, .. } => {
                self.join_fetched((slot, key), from, record, current, cx)
            }
            RebuildTask::JoinBuffered { attempt, write } => {
                self.join_buffered(slot, attempt, &write, current, cx)
            }
        }
    }

    /// The record cannot or must not be read, so the task fails.
    pub(crate) fn refused(&mut self, slot: Slot, task: RebuildTask, cx: &mut Context<'_>) {
        match task {
            RebuildTask::JoinFetched { attempt, .. } if !self.is_fetching(slot, attempt) => {}
            RebuildTask::JoinFetched { from, .. } => {
                self.source_item_ended(slot, from, ItemOutcome::Failed, cx)
            }
            RebuildTask::JoinBuffered { attempt, .. } => {
                self.join_ended(slot, attempt, ItemOutcome::Failed, cx)
            }
        }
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

    /// A peer cannot be reached. All requests and offers to it fail, and are repeated later.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        let fetches = self.pending.fetches.iter().filter(|(_, (_, owner))| *owner == peer);
        for (session, slot) in fetches.map(|(&session, &(slot, _))| (session, slot)).collect::<Vec<_>>() {
            self.request_failed(slot, peer, session, cx);
        }
        let offers = self.pending.offers.iter().filter(|(_, (_, owner))| *owner == peer);
        for op in offers.map(|(&op, _)| op).collect::<Vec<_>>() {
            self.salvage_failed(op, cx);
        }
    }
}
