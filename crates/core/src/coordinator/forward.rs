//! Forwards requests to an owner, from a server that owns no replica of the slot or cannot coordinate with its own.
//!
//! A request is with only one owner at a time, so that no write is created twice. Only a read that takes long is also
//! sent to other owners. The first answer counts, later ones are ignored.

use super::{Coordinator, deadline_ms, remaining_ms, stand_in::healthy_stand_ins};
use super::{
    operation::{ForwardOp, Operation, OperationKind, Origin},
    read::take,
};
use crate::{
    ids::MemberNumber,
    message::{Body, OpId},
    replica::Context,
    request::{Level, Op, Outcome, Rejected, Request},
    slot::Slot,
    task::Members,
};
use alloc::boxed::Box;

impl Coordinator {
    /// Forwards the request to the first healthy owner, a slow one last. If there is none and the level is sloppy, the
    /// first healthy stand-in gets it.
    pub(crate) fn forward(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        let Some(to) = self.who_takes(&request, slot, &Members::new(), cx) else {
            let required = cx.needed(slot, request.level.need).min(255) as u8;
            let reason = Rejected::NoQuorum { required, alive: 0 };
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        };
        let op = self.operations.insert(Operation {
            origin,
            key: request.key.clone(),
            slot,
            level: request.level,
            required: cx.needed(slot, request.level.need),
            epoch: cx.layout.epoch(),
            began_ms: cx.now.mono_ms,
            deadline_ms: deadline_ms(request.timeout_ms, cx.now.mono_ms),
            kind: OperationKind::Forward(Box::new(ForwardOp {
                request,
                to: Members::new(),
                refused: Members::new(),
                put_off: false,
            })),
        });
        self.hand_over(op, to, cx);
    }

    /// The server that gets a request: the proposer of a change, or any that can coordinate.
    fn who_takes(
        &self,
        request: &Request,
        slot: Slot,
        refused: &Members,
        cx: &Context<'_>,
    ) -> Option<MemberNumber> {
        match request.op.is_decided() {
            true => self.proposer(slot, refused, cx).filter(|member| *member != cx.config.me),
            false => self.whom_to_ask(slot, request.level, refused, cx),
        }
    }

    pub(super) fn whom_to_ask(
        &self,
        slot: Slot,
        level: Level,
        refused: &Members,
        cx: &Context<'_>,
    ) -> Option<MemberNumber> {
        let usable = |member: &MemberNumber| {
            *member != cx.config.me
                && !refused.contains(member)
                && cx.may_coordinate(slot, level.need, *member)
        };
        let near = |owner: &MemberNumber| cx.is_near(*owner);
        let all = || cx.layout.owners(slot).iter().copied().filter(usable);
        // Near owners first.
        let owners = || all().filter(near).chain(all().filter(|owner| !near(owner)));
        let stand_in =
            || healthy_stand_ins(slot, cx).find(|member| !level.is_owners_only() && usable(member));
        // A member that leaves may be gone before it answers.
        let stays = |owner: &MemberNumber| cx.is_right(*owner) && !cx.record.leaves(*owner);
        owners()
            .find(|owner| stays(owner) && !cx.is_slow(*owner))
            .or_else(|| owners().find(stays))
            .or_else(|| owners().find(|&owner| cx.is_right(owner)))
            .or_else(|| owners().find(|&owner| cx.liveness.is_live(owner)))
            .or_else(stand_in)
            .or_else(|| owners().find(|&owner| cx.liveness.is_up(owner)))
    }

    fn hand_over(&mut self, op: OpId, to: MemberNumber, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, deadline_ms) = (operation.slot, operation.deadline_ms);
        let OperationKind::Forward(forward) = &mut operation.kind else { return };
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        forward.to.push(to);
        forward.put_off = false;
        let mut request = forward.request.clone();
        request.timeout_ms = u64::from(left_ms);
        if request.op == Op::Get && forward.to.len() == 1 {
            self.watch_forwarded(op, cx);
        }
        cx.send(to, Some(slot), left_ms, Body::Forward { op, request: Box::new(request) });
    }

    /// Notes that no server has the request: it could not be sent, and will be sent again.
    pub(crate) fn put_off(&mut self, op: OpId) {
        if let Some(Operation { kind: OperationKind::Forward(forward), .. }) = self.operations.get(op) {
            forward.put_off = forward.to.len() == 1;
        }
    }

    /// Also forwards a read to the next healthy owner. Returns false if there is none.
    pub(super) fn hand_over_too(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let Some(operation) = self.operations.look(op) else { return false };
        let OperationKind::Forward(forward) = &operation.kind else { return false };
        let next = self.whom_to_ask(operation.slot, operation.level, &forward.tried(), cx);
        let is_live_owner = |next: &MemberNumber| {
            cx.layout.owners(operation.slot).contains(next) && cx.liveness.is_live(*next)
        };
        let Some(next) = next.filter(is_live_owner) else { return false };
        self.hand_over(op, next, cx);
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
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Forward(forward) = &mut operation.kind else { return };
        if !forward.to.contains(&from) {
            return;
        }
        let overloaded = outcome == Outcome::Rejected(Rejected::Overloaded) && forward.to.len() == 1;
        // Nothing was applied, and an owner will have room soon. A stand-in may not, so its answer is passed on.
        if overloaded && cx.layout.owners(operation.slot).contains(&from) {
            forward.put_off = true;
            return self.again.push((op, from));
        }
        let others_have_it = matches!(outcome, Outcome::Rejected(_)) && forward.to.len() > 1;
        if others_have_it || outcome == Outcome::Rejected(Rejected::NotReady) && self.others_left(op, cx) {
            // Nothing was applied, and another server may be able to take the request.
            return self.forward_refused(op, from, cx);
        }
        self.finish(op, outcome, cx);
    }

    /// Whether there is another server that could take the request.
    fn others_left(&self, op: OpId, cx: &Context<'_>) -> bool {
        let Some(operation) = self.operations.look(op) else { return false };
        let OperationKind::Forward(forward) = &operation.kind else { return false };
        self.who_takes(&forward.request, operation.slot, &forward.tried(), cx).is_some()
    }

    /// A server certainly did not apply the request: it refused, or the message was never sent. Another one is tried.
    pub(crate) fn forward_refused(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let (slot, required) = (operation.slot, operation.required);
        let OperationKind::Forward(forward) = &mut operation.kind else { return };
        if !take(&mut forward.to, member) {
            return;
        }
        forward.refused.push(member);
        if !forward.to.is_empty() {
            return;
        }
        let (refused, request) = (forward.refused.clone(), forward.request.clone());
        let Some(next) = self.who_takes(&request, slot, &refused, cx) else {
            let reason = Rejected::NoQuorum { required: required.min(255) as u8, alive: 0 };
            return self.finish(op, Outcome::Rejected(reason), cx);
        };
        // So that late answers to the old id are ignored.
        let Some(op) = self.operations.rename(op) else { return };
        self.hand_over(op, next, cx);
    }

    /// The link to the server that has the request went down. A read can be sent to another one. A write may have been
    /// applied, so its outcome is unknown.
    pub(crate) fn forward_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let required = operation.required.min(255) as u8;
        let OperationKind::Forward(forward) = &operation.kind else { return };
        if !forward.to.contains(&member) {
            return;
        }
        if forward.request.op.is_write() {
            return self.finish(op, Outcome::Unknown { required, acked: 0 }, cx);
        }
        self.forward_refused(op, member, cx);
    }

    /// Starts a forwarded request again under a newer layout. Only for reads and requests that were certainly not
    /// applied.
    pub(crate) fn forward_again(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.remove(op) else { return };
        let OperationKind::Forward(forward) = operation.kind else { return };
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let request = Request { timeout_ms: u64::from(left_ms), ..forward.request };
        self.begin(operation.origin, request, cx);
    }
}
