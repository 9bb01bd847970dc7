//! Relays: one copy of a write goes to each other data centre, and an owner there passes it on to the others.
//!
//! Links between data centres are slow and expensive. All owners answer the coordinator directly. If a relay fails, refuses or takes too
//! long, its targets get the write directly, except over a link that is late anyway. Receiving a write twice does no harm.

use crate::{
    base::ids::MemberNumber,
    base::small_sort::SmallSort,
    limits::REPLICAS,
    local::replica::Context,
    protocol::message::{Body, OpId, Terms},
    protocol::task::Members,
    records::slot::Slot,
    records::version::Write,
};
use alloc::sync::Arc;
use smallvec::SmallVec;

/// (relay, target) for each owner that gets a write through a relay.
#[derive(Debug, Default)]
pub(crate) struct Relays(pub(crate) SmallVec<(MemberNumber, MemberNumber), 2>);

impl Relays {
    /// Sends a write to owners, through one relay for each other data centre where possible.
    pub(crate) fn send(
        to: Members,
        slot: Slot,
        left_ms: u32,
        op: OpId,
        write: Arc<Write>,
        cx: &mut Context<'_>,
    ) -> Relays {
        let mut routes = SmallVec::<(MemberNumber, MemberNumber), 2>::new();
        let mut direct = to;
        if !cx.has_one_dc() {
            let far = |&member: &MemberNumber| !cx.is_near(member) && cx.liveness.is_live(member);
            let mut far: Members = direct.iter().copied().filter(far).collect();
            far.small_sort_by_key(|member| cx.liveness.is_delayed(*member, cx.now));
            while let Some(relay) = far.first().copied() {
                let (same, others): (Members, Members) =
                    far.into_iter().partition(|&member| cx.is_same_dc(member, relay));
                far = others;
                let owners = same.into_iter().filter(|&owner| owner != relay).take(REPLICAS);
                routes.extend(owners.map(|owner| (relay, owner)));
            }
        }
        direct.retain(|member| routes.iter().all(|(relay, owner)| relay != member && owner != member));
        let mut rest = &routes[..];
        while let Some(&(relay, _)) = rest.first() {
            let (same, others) = rest.split_at(rest.iter().take_while(|(other, _)| *other == relay).count());
            rest = others;
            let pass_to = same.iter().map(|(_, owner)| *owner).collect();
            cx.send(relay, Some(slot), left_ms, Body::SharedWrite { op, pass_to, write: write.clone() });
        }
        cx.send_all(direct, Some(slot), left_ms, Body::Write { op, terms: Terms::Store, write });
        Relays(routes)
    }

    /// Removes and returns the targets of one relay.
    pub(crate) fn take_targets(&mut self, member: MemberNumber) -> Members {
        let targets =
            self.0.iter().filter(|(relay, _)| *relay == member).map(|(_, target)| *target).collect();
        self.0.retain(|(relay, _)| *relay != member);
        targets
    }

    /// Removes and returns the targets that a direct copy may reach sooner.
    pub(crate) fn take_prompt(&mut self, cx: &Context<'_>) -> Members {
        let targets: Members =
            self.0.iter().filter(|route| !is_congested(route, cx)).map(|route| route.1).collect();
        self.0.retain(|(_, target)| !targets.contains(target));
        targets
    }
}

/// Whether the messages to a relay and to its target both queue, as on a narrow link between two data centres. Direct copies would
/// multiply the load there.
pub(crate) fn is_congested(&(relay, target): &(MemberNumber, MemberNumber), cx: &Context<'_>) -> bool {
    [relay, target].into_iter().all(|it| cx.liveness.is_live(it) && cx.liveness.is_delayed(it, cx.now))
}
