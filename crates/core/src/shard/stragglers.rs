//! Passes measurements and messages to the detector of stragglers, and sends its questions and its verdict. Notes the delays that
//! are no sign of a failure.

use super::Shard;
use crate::{
    gossip::ProtocolLevel,
    hlc::Now,
    ids::MemberNumber,
    message::{Body, StragglerMessage},
    outbox::Outbox,
    replica::Context,
    slot::Slot,
    storage::Storage,
    straggler::StragglerDetector,
};
use alloc::vec::Vec;

impl Shard {
    /// A slot of any shard has a large change: see [`Action::LongSteps`](crate::outbox::Action::LongSteps).
    pub fn on_long_steps(&mut self, slot: Slot, now: Now) {
        let joint = self.record().joint_owners(slot).unwrap_or_default();
        for owner in [self.layout().owners(slot), joint].concat() {
            self.env.liveness.expect_long_steps(owner, now);
        }
    }

    /// Whether messages pass in both directions between this server and a member, which may be this server.
    pub fn reaches(&self, member: MemberNumber, now: Now) -> bool {
        self.is_live(member) && !self.env.liveness.is_deaf(member, now)
    }

    /// This shard has got no input for so long, because it was in a long step or did not run.
    pub fn on_stall(&mut self, stalled_ms: u64, now: Now) {
        self.env.liveness.discount_stall(stalled_ms, now);
    }

    /// Time passed. `own`: a slot of this shard, so that answers come back to it.
    pub(super) fn tick_detector(
        &mut self,
        own: Option<Slot>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        let (now_ms, is_serving) = (now.mono_ms, self.is_serving(now));
        let detector = &mut self.machines.detector;
        detector.note_run(self.machines.coordinator.batches().take_longest_run_ms());
        detector.note_disk_wait(self.env.replica.awaits_log_since_ms(), now_ms);
        detector.note_disk_wait(self.env.replica.awaits_record_since_ms(), now_ms);
        if !detector.tick(is_serving, now_ms) || self.env.protocol.at_least < ProtocolLevel::V9 {
            return;
        }
        self.input(now, store, out, |machines, cx| end_window(&mut machines.detector, own, cx));
        if let Some(for_ms) = self.machines.detector.left_ms(now_ms) {
            self.env.liveness.stragglers.avoid(self.env.config.me, for_ms, now_ms);
        }
    }
}

fn end_window(detector: &mut StragglerDetector, own: Option<Slot>, cx: &mut Context<'_>) {
    if let Some(event) = detector.judge(cx.now.mono_ms) {
        cx.out.events.push(event);
        cx.liveness.linked().for_each(|peer| announce(detector, peer, own, cx));
    }
    let mut peers: Vec<_> = cx.liveness.round_trips().filter(|(peer, _)| cx.is_near(*peer)).collect();
    // Each server asks those after itself, so that no server is asked by all.
    let before = peers.partition_point(|(peer, _)| *peer < cx.config.me);
    peers.rotate_left(before);
    let asked = detector.close_window(&peers, cx.now.mono_ms);
    cx.send_all(asked, own, 0, Body::Straggler(StragglerMessage::Ask));
}

/// Tells a peer if this shard is a straggler.
pub(super) fn announce(
    detector: &StragglerDetector,
    to: MemberNumber,
    slot: Option<Slot>,
    cx: &mut Context<'_>,
) {
    if let Some(for_ms) = detector.left_ms(cx.now.mono_ms).filter(|_| cx.all_speak(ProtocolLevel::V9)) {
        cx.send(to, slot, 0, Body::Straggler(StragglerMessage::Avoid { for_ms }));
    }
}

/// Handles a question or an answer.
pub(super) fn receive(
    detector: &mut StragglerDetector,
    (from, slot): (MemberNumber, Option<Slot>),
    message: StragglerMessage,
    cx: &mut Context<'_>,
) {
    match message {
        StragglerMessage::Ask => {
            cx.send(from, slot, 0, Body::Straggler(StragglerMessage::Waits(detector.recent_waits())));
        }
        StragglerMessage::Waits(waits) => detector.answered(from, waits),
        // `Liveness` has noted it.
        StragglerMessage::Avoid { .. } => {}
    }
}
