//! Acknowledged writes that a relay may not have passed on.
//!
//! A write is often acknowledged before other data centres have answered. If the relay fails then, its targets are up and lack the write,
//! and nobody holds a hint for them. So the coordinator keeps the write until the targets have answered, for [`RELAY_MS`] at most. Then it
//! sends the write to the targets that are up, and sends hints for the other targets to stand-ins. If too many writes are pending, that
//! happens without waiting. Anti-entropy repairs what is still missing.

use crate::{
    base::ids::MemberNumber,
    limits::{RELAY_BYTES, RELAY_MS, RELAY_WRITES},
    local::replica::Context,
    operations::WriteOp,
    operations::relay::is_congested,
    operations::stand_in::hint,
    protocol::message::{Body, OpId, Terms},
    protocol::task::Members,
    records::slot::Slot,
    records::version::Write,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use smallvec::SmallVec;

/// Acknowledged writes whose relays may not have passed them on yet.
#[derive(Debug, Default)]
pub(crate) struct PendingRelays {
    writes: BTreeMap<OpId, PendingWrite>,
    /// The total size of the keys and values in `writes`.
    bytes: usize,
}

#[derive(Debug)]
struct PendingWrite {
    slot: Slot,
    write: Arc<Write>,
    /// (relay, target) for each target that has not answered yet.
    routes: SmallVec<(MemberNumber, MemberNumber), 2>,
    /// Relays that have not answered themselves.
    silent_relays: Members,
    since_ms: u64,
}

impl PendingWrite {
    fn bytes(&self) -> usize {
        self.write.key.len() + self.write.value_bytes()
    }
}

impl PendingRelays {
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// A member has answered a write. False if the write is not pending.
    pub(crate) fn answered(&mut self, op: OpId, from: MemberNumber) -> bool {
        let Some(pending) = self.writes.get_mut(&op) else { return false };
        pending.routes.retain(|(_, owner)| *owner != from);
        pending.silent_relays.retain(|member| *member != from);
        if pending.routes.is_empty() {
            self.take(op);
        }
        true
    }

    fn take(&mut self, op: OpId) -> Option<PendingWrite> {
        let pending = self.writes.remove(&op)?;
        self.bytes -= pending.bytes();
        Some(pending)
    }

    /// Removes and returns the writes that match a predicate.
    fn take_all(&mut self, is_chosen: impl Fn(&PendingWrite) -> bool) -> Vec<(OpId, PendingWrite)> {
        let ops: Vec<OpId> =
            self.writes.iter().filter(|(_, pending)| is_chosen(pending)).map(|(op, _)| *op).collect();
        ops.into_iter().filter_map(|op| Some((op, self.take(op)?))).collect()
    }

    /// Keeps an acknowledged write if a target of a relay has not answered yet.
    pub(crate) fn keep(&mut self, op: OpId, slot: Slot, write: &WriteOp, cx: &mut Context<'_>) {
        let waits = |member: &MemberNumber| write.outstanding.contains(member);
        let routes: SmallVec<_, _> =
            write.relays.0.iter().copied().filter(|(_, owner)| waits(owner)).collect();
        if routes.is_empty() {
            return;
        }
        let Some(minted) = write.minted() else { return };
        let mut silent_relays: Members = routes.iter().map(|(relay, _)| *relay).filter(waits).collect();
        silent_relays.dedup();
        let write = minted.write.clone();
        let mut pending = PendingWrite { slot, write, routes, silent_relays, since_ms: cx.now.mono_ms };

        if self.writes.len() >= RELAY_WRITES.get() || self.bytes + pending.bytes() > RELAY_BYTES.get() {
            pending.routes.retain(|route| !is_congested(route, cx));
            return send_directly(op, &pending, cx);
        }
        self.bytes += pending.bytes();
        self.writes.insert(op, pending);
    }

    /// A relay or target did not get the write.
    pub(crate) fn send_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let concerns = |pending: &PendingWrite| {
            pending.routes.iter().any(|(relay, owner)| *relay == member || *owner == member)
        };
        if self.writes.get(&op).is_some_and(concerns)
            && let Some(pending) = self.take(op)
        {
            send_directly(op, &pending, cx);
        }
    }

    /// The link to a relay went down.
    pub(crate) fn relay_lost(&mut self, member: MemberNumber, cx: &mut Context<'_>) {
        let by = |pending: &PendingWrite| pending.routes.iter().any(|(relay, _)| *relay == member);
        self.take_all(by).iter().for_each(|(op, pending)| send_directly(*op, pending, cx));
    }

    /// Time passed: sends writes directly if their relays have taken too long.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        let late = |pending: &PendingWrite| pending.since_ms + RELAY_MS <= cx.now.mono_ms;
        for (op, mut pending) in self.take_all(late) {
            pending.routes.retain(|route| !is_congested(route, cx));
            send_directly(op, &pending, cx);
        }
    }

    /// A new layout is valid, and members refuse what was sent under the old one.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) {
        self.take_all(|_| true).iter().for_each(|(op, pending)| send_directly(*op, pending, cx));
    }

    pub(crate) fn check_invariants(&self) {
        let bytes: usize = self.writes.values().map(PendingWrite::bytes).sum();
        assert_eq!(self.bytes, bytes, "relayed writes are counted");
        assert!(
            bytes <= RELAY_BYTES.get() && self.writes.len() <= RELAY_WRITES.get(),
            "relayed writes have a limit"
        );
    }
}

/// Sends a write directly to the targets of its relays. Stand-ins keep it for targets that are down.
fn send_directly(op: OpId, pending: &PendingWrite, cx: &mut Context<'_>) {
    let PendingWrite { slot, write, routes, silent_relays, .. } = pending;
    let owners = routes.iter().map(|(_, owner)| *owner);
    let lacks = |member: &MemberNumber| cx.counted_owners(*slot).contains(member);
    let (up, mut down): (Members, Members) =
        owners.filter(lacks).partition(|&owner| cx.liveness.is_live(owner));
    // A relay that is up has received its copy, or has refused it.
    down.extend(silent_relays.iter().copied().filter(lacks).filter(|&member| !cx.liveness.is_live(member)));
    if !up.is_empty() {
        // The operation has ended, so the answers change nothing.
        cx.send_all(up, Some(*slot), 0, Body::Write { op, terms: Terms::Store, write: write.clone() });
    }
    hint(*slot, write, &down, |_| false, cx);
}
