//! What happens when two servers have different layouts: requests under another epoch are refused, and the server with
//! the older layout fetches the newer one (rule R10).

use super::Machines;
use crate::{
    base::ids::{Epoch, MemberNumber},
    consensus::acceptor,
    limits::{LAYOUT_AGAIN_MS, PING_MS},
    local::replica::Parked,
    local::replica::proposals::Acceptor,
    local::replica::{Context, Leases},
    membership::layout_log::{LayoutRecord, Stage},
    protocol::message::{Body, OpId},
    protocol::outbox::Action,
    records::slot::Slot,
};

/// Pings with a newer epoch that are further apart do not show that this shard has been waiting in between.
const PING_GAP_MS: u64 = 3 * PING_MS;

/// What this shard knows of newer layouts.
#[derive(Debug, Default)]
pub(super) struct Layouts {
    /// The last one that it has reported.
    epoch: Epoch,
    /// The same epoch is not reported again before this time, in monotonic milliseconds.
    until_ms: u64,
    wait: Option<LayoutWait>,
}

/// Peers have pinged with newer epochs, while this shard has stayed at one. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
struct LayoutWait {
    epoch: Epoch,
    since_ms: u64,
    pinged_ms: u64,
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
            (self.epoch, self.until_ms) = (epoch, cx.now.mono_ms + LAYOUT_AGAIN_MS);
            cx.out.actions.push(Action::PeerHasNewer(from));
        }
    }

    /// A peer that answers pings normally also sends its layout on request. So a long wait points to the disk of this server.
    pub(super) fn pinged(&mut self, from: MemberNumber, newer: Epoch, cx: &mut Context<'_>) {
        let (epoch, now_ms) = (cx.layout.epoch(), cx.now.mono_ms);
        if newer <= epoch || cx.liveness.is_stalled(from, cx.now) {
            return;
        }
        let since_ms = self.waits_since_ms(epoch, now_ms).unwrap_or(now_ms);
        self.wait = Some(LayoutWait { epoch, since_ms, pinged_ms: now_ms });
        // Without requests, only gossip would begin the fetch, which may take seconds.
        if now_ms >= since_ms + LAYOUT_AGAIN_MS {
            self.peer_has_newer(from, newer, cx);
        }
    }

    /// Since when this shard has waited to leave its epoch. Meanwhile it refuses all requests, so nothing else waits for the disk.
    pub(super) fn waits_since_ms(&self, epoch: Epoch, now_ms: u64) -> Option<u64> {
        self.wait.filter(|it| it.epoch == epoch && now_ms <= it.pinged_ms + PING_GAP_MS).map(|it| it.since_ms)
    }
}

impl Machines {
    /// A new layout record has taken effect, also for operations in flight.
    pub(super) fn follow(&mut self, before: &LayoutRecord, cx: &mut Context<'_>) {
        for (slot, from, op) in Parked::drop_all(cx) {
            if from != cx.config.me {
                refuse_epoch(from, before.epoch(), op, Some(slot.of_keys()), cx);
            }
        }
        let lost = cx.replica.questions.close_lost(|_| true);
        self.hints.follow(before, cx);
        Acceptor::follow_layout(cx);
        Leases::of(cx).end_all();
        acceptor::drop_requests(cx);
        self.comparer.forget();
        self.lister.forget();
        self.rebuilds.follow(before, cx);
        self.gc.forget();
        self.catch_up.enter(&mut self.comparer, cx);
        self.pulls.forget();
        self.decline(lost, cx);
        self.coordinator.proposer().layout_changed(cx);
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
