//! Forwards requests to an owner if this server owns no replica of the slot or cannot coordinate. Also forwards read-modify-writes to their
//! proposer.
//!
//! A request is in flight to only one owner at a time, so that no write is minted twice. Only a slow read is hedged to other owners: the
//! first answer counts, and later answers are ignored. If an owner certainly has not applied a request, the next owner gets it. Plain and
//! causal writes are sent through `order`.

use super::Coordinator;
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{ANSWER_MS, VALUE_BYTES},
    local::replica::Context,
    operations::roles::{healthy_stand_ins, is_exhausted, proposer, reaches_majority, reaches_owners},
    operations::{Again, ForwardOp, IN_FLIGHT, Operation, OperationKind, Origin, remaining_ms, take},
    protocol::message::{Body, Fitness, OpId},
    protocol::request::{Level, Need, Op, Outcome, Receipt, Rejected, Request},
    protocol::task::Members,
    records::slot::Slot,
};
use alloc::boxed::Box;

impl Coordinator {
    /// Forwards a read-modify-write to its proposer, and a read to the first healthy owner, slow owners last. If no owner is healthy, a
    /// sloppy read goes to the first healthy stand-in.
    pub(crate) fn forward(&mut self, origin: Origin, slot: Slot, mut request: Request, cx: &mut Context<'_>) {
        if matches!(&request.op, Op::Rmw { change } | Op::Once { change, .. } if change.len() > crate::limits::SMALL_CHANGE_BYTES)
            && let Origin::Client(ticket) = origin
        {
            request.extend_timeout(ticket);
        }
        let op = self.insert_forward(origin, slot, ForwardOp::new(request, false), cx);
        self.forward_next(op, cx);
    }

    pub(super) fn insert_forward(
        &mut self,
        origin: Origin,
        slot: Slot,
        forward: ForwardOp,
        cx: &Context<'_>,
    ) -> OpId {
        let (key, level, timeout_ms) =
            (forward.request.key.clone(), forward.request.level, forward.request.timeout_ms);
        let kind = OperationKind::Forward(Box::new(forward));
        self.operations.insert(Operation::new(origin, (slot, key), level, timeout_ms, kind, cx))
    }

    /// Removes a forward operation without replying. Returns its request, with the remaining time as the timeout.
    pub(super) fn take_forward(&mut self, op: OpId, cx: &Context<'_>) -> (Origin, Request) {
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        let OperationKind::Forward(forward) = operation.kind else { unreachable!("{IN_FLIGHT}") };
        let timeout_ms = u64::from(remaining_ms(operation.deadline_ms, cx.now.mono_ms));
        (operation.origin, Request { timeout_ms, ..forward.request })
    }

    /// Sends a request that is not in flight anywhere to the next candidate, which may be this server.
    pub(super) fn forward_next(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.get(op).expect(IN_FLIGHT);
        let OperationKind::Forward(forward) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        if forward.is_queued {
            return self.advance(&operation.queue(), cx);
        }
        let (slot, request, me) = (operation.slot, &forward.request, cx.config.me);
        let is_rmw = request.op.is_write();
        if is_rmw && operation.is_late(cx.now.mono_ms) {
            return self.finish(op, Outcome::Rejected(forward.reason.unwrap_or(Rejected::Overloaded)), cx);
        }
        let lacks_space =
            forward.reason == Some(Rejected::DiskFull) && !crate::records::key::is_of_cluster(&request.key);
        let next = match is_rmw {
            true => proposer(request, slot, &forward.refused, cx)
                .filter(|it| !(lacks_space && is_exhausted(*it, cx))),
            false => forward_target(slot, request.level, &forward.refused, cx),
        };
        // The owners may not reach each other, although this server reaches them.
        let may_coordinate_here = || {
            let has_asked = matches!(forward.reason, Some(Rejected::NoQuorum { .. }));
            request.op == Op::Get
                && has_asked
                && !cx.holds(slot)
                && reaches_majority(slot, Level::MAJORITY, cx).is_ok()
        };
        // A reservation that moves between owners may have made each of them refuse in turn (rule R58).
        let may_have_missed_holder = || {
            is_rmw
                && !forward.is_second_pass
                && forward.reason == Some(Rejected::NotReady)
                && cx.acceptor().expects_delays(cx.now.mono_ms)
        };
        match next {
            Some(next) if next != me => self.forward_to(op, next, cx),
            None if may_have_missed_holder() => {
                let forward = self.operations.in_flight(op).kind.forward();
                forward.refused.retain(|it| *it == me);
                forward.is_second_pass = true;
                self.forward_next(op, cx)
            }
            None if !may_coordinate_here() => {
                self.finish(op, Outcome::Rejected(forward.refusal(operation.required)), cx)
            }
            _ => match self.take_forward(op, cx) {
                (origin, request) if is_rmw => self.propose_here(origin, slot, request, cx),
                (origin, request) => self.reads().begin_read(origin, slot, request, cx),
            },
        }
    }

    pub(super) fn forward_to(&mut self, op: OpId, to: MemberNumber, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (slot, deadline_ms) = (operation.slot, operation.deadline_ms);
        let forward = operation.kind.forward();
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        forward.to.push(to);
        let mut request = forward.request.clone();
        request.timeout_ms = u64::from(left_ms);
        if request.op.is_write() {
            // If the receiver rejects the write at its deadline, the rejection must still arrive before this server's deadline.
            request.timeout_ms -= (ANSWER_MS + cx.liveness.fastest_ms(to)).min(request.timeout_ms / 4);
        } else if request.op == Op::Get && forward.to.len() == 1 {
            self.watch_forwarded(op, cx);
        }
        cx.send(to, Some(slot), left_ms, Body::Forward { op, request: Box::new(request) });
    }

    /// Also forwards a read to the next healthy owner. Returns false if there is none.
    pub(super) fn forward_to_next(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let operation = self.operations.get(op).expect(IN_FLIGHT);
        let OperationKind::Forward(forward) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        let next = forward_target(operation.slot, operation.level, &forward.tried(), cx);
        let is_live_owner = |next: &MemberNumber| {
            cx.layout.owners(operation.slot).contains(next) && cx.liveness.is_live(*next)
        };
        let Some(next) = next.filter(is_live_owner) else { return false };
        self.forward_to(op, next, cx);
        true
    }

    /// A server answered a forwarded request.
    pub(crate) fn forward_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        outcome: Outcome,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.expand_mut(op) else {
            return self.failover.answered_late(op, from, outcome);
        };
        let is_owner = cx.layout.owners(operation.slot).contains(&from);
        let is_late = matches!(outcome, Outcome::Rejected(_)) && operation.is_late_at_peer(cx.now.mono_ms);
        let OperationKind::Forward(forward) = &mut operation.kind else { return };
        if !forward.to.contains(&from) {
            return;
        }
        if let Outcome::Read(read) = &outcome
            && counts_stand_ins(&read.receipt, operation.slot, operation.level, cx)
            && forward.request.op == Op::Get
            && reaches_owners(operation.slot, operation.level, cx)
        {
            return self.reads().read_from_owners(op, read, cx);
        }
        let Outcome::Rejected(reason) = outcome else { return self.finish(op, outcome, cx) };
        let again = match reason {
            _ if forward.to.len() > 1 => Again::Elsewhere,
            // To send so many bytes again with every tick would add to the overload.
            Rejected::Overloaded if matches!(&forward.request.op, Op::Rmw { change } | Op::Once { change, .. } if change.len() > VALUE_BYTES) =>
            {
                return self.finish(op, outcome, cx);
            }
            // The owner has probably found the write late. A second attempt would have a much smaller margin there.
            Rejected::Overloaded if forward.request.op.is_write() && is_late => {
                return self.finish(op, outcome, cx);
            }
            // An owner will have capacity soon. A stand-in may not, so its answer is passed on.
            Rejected::Overloaded if is_owner => Again::Soon,
            // Another owner may be able to reach a quorum.
            Rejected::NoQuorum { .. } if !cx.config.bug.is(Bug::OnlyFirstOwnerAsked) => Again::Elsewhere,
            Rejected::NotReady => Again::Elsewhere,
            // The next proposer may have disk space.
            Rejected::DiskFull if !forward.is_queued => Again::Elsewhere,
            _ => return self.finish(op, outcome, cx),
        };
        if !matches!(forward.reason, Some(Rejected::NoQuorum { .. })) || again == Again::Soon {
            forward.reason = Some(reason);
        }
        self.hand_back(op, from, again, cx);
    }

    /// A server certainly has not applied a request: the server refused, or the message was never sent. Returns false if `op` is not a
    /// forward operation.
    pub(crate) fn hand_back(
        &mut self,
        op: OpId,
        member: MemberNumber,
        again: Again,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(forward) = self.operations.forward(op) else { return false };
        if !take(&mut forward.to, member) {
            return true;
        }
        if again == Again::Elsewhere || !forward.to.is_empty() {
            forward.refused.push(member);
        }
        if !forward.to.is_empty() {
            return true;
        }
        let is_queued = forward.is_queued;
        // A new id, so that late answers to the old id are ignored.
        let renamed = self.operations.rename(op);
        let queue = if is_queued { self.operations.get(renamed).map(Operation::queue) } else { None };
        match again {
            _ if queue.is_some_and(|id| !self.queues.hand_back(&id, op, renamed, again)) => {
                self.finish(renamed, Outcome::Rejected(Rejected::Overloaded), cx);
            }
            Again::Elsewhere => self.forward_next(renamed, cx),
            // Its queue sends it again.
            Again::Soon if is_queued => {}
            Again::Soon => self.resends.push((renamed, member)),
        }
        true
    }

    /// The link to the server that has the request went down. A read goes to another server. A write may have been applied, so its outcome
    /// is unknown.
    pub(crate) fn forward_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let required = operation.required.min(255) as u8;
        let OperationKind::Forward(forward) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        if forward.to.contains(&member) && forward.request.op.is_write() {
            return self.finish(op, Outcome::Unknown { required, acked: 0 }, cx);
        }
        self.hand_back(op, member, Again::Elsewhere, cx);
    }
}

/// Whether a level was met only with stand-ins.
fn counts_stand_ins(receipt: &Receipt, slot: Slot, level: Level, cx: &Context<'_>) -> bool {
    let owners = receipt.acks.iter().filter(|ack| ack.owner).map(|ack| ack.member);
    receipt.acks.iter().any(|ack| !ack.owner) && cx.tally(slot, level, owners) < cx.needed(slot, level.need)
}

/// The owner or stand-in that gets a read or plain write next.
pub(super) fn forward_target(
    slot: Slot,
    level: Level,
    refused: &Members,
    cx: &Context<'_>,
) -> Option<MemberNumber> {
    let usable = |member: &MemberNumber| {
        *member != cx.config.me && !refused.contains(member) && cx.may_coordinate(slot, level.need, *member)
    };
    let near = |owner: &MemberNumber| cx.is_near(*owner);
    let in_order = cx.layout.owners_to_ask(slot, cx.config.me);
    let all = || in_order.clone().filter(usable);
    // Owners in this data centre come first.
    let owners = || all().filter(near).chain(all().filter(|owner| !near(owner)));
    let stand_in = || healthy_stand_ins(slot, cx).find(|member| !level.is_owners_only() && usable(member));
    // While all peers have been late, none counts as slow, not even one that this server's messages do not reach.
    let is_deaf = |owner| cx.liveness.connectivity.has_broken_link() && cx.liveness.is_deaf(owner, cx.now);
    // A member that leaves may be gone before it answers.
    let is_healthy = |owner: &MemberNumber| {
        cx.is_live_with_good_clock(*owner)
            && !cx.layout_record.leaves(*owner)
            && !cx.is_full(*owner)
            && !is_deaf(*owner)
    };
    let is_prompt = |owner: &MemberNumber| is_healthy(owner) && !cx.is_late(*owner);
    // An owner whose disk hangs answers pings on time, and refuses writes.
    let has_disk = |owner: &MemberNumber| cx.fitness(*owner) != Fitness::HungDisk;
    // A straggler in this data centre may still be faster than an owner in another one.
    all()
        .find(|owner| near(owner) && is_prompt(owner) && !cx.is_unfit(*owner))
        .or_else(|| owners().filter(has_disk).find(is_prompt))
        .or_else(|| owners().filter(has_disk).find(is_healthy))
        .or_else(|| owners().find(is_healthy))
        .or_else(|| owners().find(|&owner| cx.is_live_with_good_clock(owner)))
        .or_else(|| owners().find(|&owner| cx.liveness.is_live(owner)))
        .or_else(stand_in)
        .or_else(|| owners().find(|&owner| cx.liveness.is_up(owner) && !cx.liveness.is_stopping(owner)))
}

/// Whether a write at this level can be forwarded to another owner. A write that an owner has forwarded is not forwarded again.
pub(super) fn may_forward(origin: &Origin, slot: Slot, need: Need, cx: &Context<'_>) -> bool {
    let owners = cx.layout.owners(slot);
    let is_first_hop = match origin {
        Origin::Client(_) => true,
        Origin::Peer(from, ..) => !owners.contains(from),
        Origin::ReadPhase(_) | Origin::Coalesced(_) | Origin::Disputed(..) | Origin::NoClient => false,
    };
    let takes = |&owner: &MemberNumber| cx.liveness.is_live(owner) && cx.may_coordinate(slot, need, owner);
    is_first_hop && owners.iter().any(takes)
}
