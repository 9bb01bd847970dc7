//! What happens when two servers have different layouts: requests under another epoch are refused, and the server with
//! the older layout fetches the newer one (rule R10).

use super::Machines;
use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::LAYOUT_AGAIN_MS,
    local::replica::{Context, Leases, batch},
    membership::layout_log::{LayoutRecord, Stage},
    protocol::message::{Body, OpId},
    protocol::outbox::Action,
    records::slot::Slot,
};

/// When this shard last reported that a peer has a newer layout.
#[derive(Debug, Default)]
pub(super) struct Layouts {
    epoch: Epoch,
    /// The same epoch is not reported again before this time, in monotonic milliseconds.
    until_ms: u64,
}

/// Refuses a request under another epoch. Nothing of it is applied.
pub(super) fn refuse_epoch(
    from: MemberNumber,
    epoch: Epoch,
    op: Option<OpId>,
    slot: Option<Slot>,
    cx: &mut Context<'_>,
) {
    // Every message carries the epoch of its sender, so the server with the older layout asks for the newer one.
    let body = match epoch < cx.layout.epoch() {
        true => Body::StaleEpoch { op },
        false => Body::NeedLayout { op },
    };
    cx.send(from, slot, 0, body);
}

impl Layouts {
    /// A message of a peer carries a newer epoch.
    pub(super) fn peer_has_newer(&mut self, from: MemberNumber, epoch: Epoch, cx: &mut Context<'_>) {
        let again = epoch <= self.epoch && cx.now.mono_ms < self.until_ms;
        if epoch > cx.layout.epoch() && !again {
            *self = Layouts { epoch, until_ms: cx.now.mono_ms + LAYOUT_AGAIN_MS };
            cx.out.actions.push(Action::PeerHasNewer(from));
        }
    }
}

impl Machines {
    /// A new layout record has taken effect, also for operations in flight.
    pub(super) fn follow(&mut self, before: &LayoutRecord, cx: &mut Context<'_>) {
        for (slot, from, op) in cx.drop_parked() {
            if from != cx.config.me {
                refuse_epoch(from, before.epoch(), op, Some(slot.of_keys()), cx);
            }
        }
        self.hints.follow(before, cx);
        cx.proposals_follow_layout();
        Leases::of(cx).end_all();
        batch::drop_requests(cx);
        self.comparer.forget();
        self.lister.forget();
        self.rebuilds.follow(before, cx);
        self.gc.forget();
        self.catch_up.enter(&mut self.comparer, cx);
        self.coordinator.batches().layout_changed(cx);
        self.coordinator.restart_all(cx);
    }

    /// Time passed: reports once per epoch that this shard has done its part of a layout change (rule R21).
    pub(super) fn report_ready(&mut self, cx: &mut Context<'_>) {
        let epoch = cx.layout.epoch();
        if self.ready != epoch && self.is_ready(cx) {
            self.ready = epoch;
            cx.out.actions.push(Action::Ready(epoch));
        }
    }

    fn is_ready(&self, cx: &Context<'_>) -> bool {
        match cx.layout_record.stage() {
            Stage::Copy => self.rebuilds.has_copied(cx) && self.hints.are_handed_over(cx),
            Stage::Joint => self.catch_up.is_over(cx),
            Stage::Stable => self.hints.are_in_place(cx),
        }
    }
}
