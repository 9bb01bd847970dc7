//! Passes measurements and messages to the detector of stragglers, and sends its questions and its verdict. Notes the delays that
//! are no sign of a failure.

use super::Shard;
use crate::{
    base::ids::MemberNumber,
    limits::{CELLS, LOG_STALL_MS},
    local::replica::Context,
    membership::straggler::StragglerDetector,
    protocol::message::{Body, StragglerMessage},
    protocol::outbox::Outbox,
    records::{slot::Slot, storage::Storage},
    time::hlc::Now,
};
use alloc::vec::Vec;

impl Shard {
    /// A slot of any shard has a large change: see [`Action::LongSteps`](crate::protocol::outbox::Action::LongSteps).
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

    /// Time passed: tells the peers if this shard reaches other members than before, or steps aside.
    pub(super) fn report_reach(
        &mut self,
        own: Option<Slot>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        let env = &mut self.env;
        let waits = [env.replica.awaits_log_since_ms(), self.machines.fitness.identity_since_ms];
        let has_stalled = waits.into_iter().flatten().any(|ms| ms + LOG_STALL_MS <= now.mono_ms)
            && !env.replica.acceptor.expects_delays(now.mono_ms);
        if has_stalled || self.machines.drain.has_begun() {
            env.liveness.connectivity.step_aside(now.mono_ms);
        }
        let members = env.layout_record.layout().spec().members.iter().map(|member| member.number);
        if env.liveness.compare_reach(env.config.me, members, now) {
            self.input(now, store, out, |_, cx| {
                cx.send_all(cx.liveness.linked().collect(), own, 0, reach(cx))
            });
        }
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
        if !detector.tick(is_serving, now_ms) {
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
    // With another number of shards, the shard that must take over the duties of a cell may ping another shard of this server.
    if let Some(for_ms) = detector.take_reminder(cx.now.mono_ms).filter(|_| cx.config.shards > 1) {
        for cell in (cx.config.shard..CELLS).step_by(cx.config.shards.into()) {
            let body = Body::Straggler(StragglerMessage::Avoid { for_ms });
            cx.send_all(cx.liveness.linked().collect(), Slot::new(cell), 0, body);
        }
    }
    let mut peers: Vec<_> = cx.liveness.round_trips().filter(|(peer, _)| cx.is_near(*peer)).collect();
    // Each server asks those after itself, so that no server is asked by all.
    let before = peers.partition_point(|(peer, _)| *peer < cx.config.me);
    peers.rotate_left(before);
    let asked = detector.close_window(&peers, cx.now.mono_ms);
    cx.send_all(asked, own, 0, Body::Straggler(StragglerMessage::Ask));
}

fn reach(cx: &Context<'_>) -> Body {
    Body::Straggler(StragglerMessage::Reach(cx.liveness.connectivity.own().clone()))
}

/// Tells a peer if this shard is a straggler, and whom it does not reach.
pub(super) fn announce(
    detector: &StragglerDetector,
    to: MemberNumber,
    slot: Option<Slot>,
    cx: &mut Context<'_>,
) {
    if let Some(for_ms) = detector.left_ms(cx.now.mono_ms) {
        cx.send(to, slot, 0, Body::Straggler(StragglerMessage::Avoid { for_ms }));
    }
    if !cx.liveness.connectivity.own().is_whole() {
        cx.send(to, slot, 0, reach(cx));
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
        StragglerMessage::Avoid { .. } | StragglerMessage::Reach(_) | StragglerMessage::Verdict { .. } => {}
    }
}
