//! Tells the peers whom this shard does not reach (rule R71), and notes the delays that are no sign of a failure.

use super::Shard;
use crate::{
    base::ids::MemberNumber,
    local::replica::quorum::are_enough,
    protocol::{message::Body, outbox::Outbox, request::Need},
    records::{slot::Slot, storage::Storage},
    time::hlc::Now,
};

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

    /// Whether a request needs the answer of one of these peers: its level can be met with them, and not without.
    pub fn needs_any(&self, peers: &[MemberNumber], slot: Slot, need: Need) -> bool {
        let is_met_without = |absent: &[MemberNumber]| {
            let counts = |owner| self.is_live(owner) && !absent.contains(&owner);
            are_enough(self.layout(), slot, need, self.env.config.me, counts)
        };
        !is_met_without(peers) && is_met_without(&[])
    }

    /// This shard has got no input for so long, because it was in a long step or did not run.
    pub fn on_stall(&mut self, stalled_ms: u64, now: Now) {
        self.env.liveness.discount_stall(stalled_ms, now);
    }

    /// Time passed: tells the peers if this shard reaches other members than before.
    pub(super) fn report_reach(
        &mut self,
        own: Option<Slot>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        let env = &mut self.env;
        let members = env.layout_record.layout().spec().members.iter().map(|member| member.number);
        if env.liveness.compare_reach(env.config.me, members, now) {
            self.input(now, store, out, |_, cx| {
                let unreached = Body::Unreached(cx.liveness.connectivity.own().to_vec());
                cx.send_all(cx.liveness.linked().collect(), own, 0, unreached);
            });
        }
    }
}
