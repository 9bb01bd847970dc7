//! Operations that are sent again: to a member that was not ready, or to all owners under a new layout. They keep the
//! writes that they have already created.

use super::{Again, Coordinator, operation::OperationKind};
use crate::{
    bug::Bug,
    ids::MemberNumber,
    message::{Body, OpId},
    replica::Context,
    request::{Outcome, Rejected},
};

impl Coordinator {
    /// A new layout is valid from now on, also for operations that are under way.
    pub(crate) fn begin_all_again(&mut self, cx: &mut Context<'_>) {
        self.give_all_unpassed(cx);
        for op in self.operations.ids() {
            self.begin_again(op, cx);
        }
        self.advance_all(cx);
    }

    /// A member has applied nothing of an operation, because it has another layout or its link is full. `is_due`: the same
    /// message may succeed with the next tick. Otherwise the operation starts again under the member's newer layout.
    pub(crate) fn offer_later(&mut self, op: OpId, to: MemberNumber, is_due: bool, cx: &mut Context<'_>) {
        if !self.hand_back(op, to, Again::Soon, cx) && is_due {
            self.again.push((op, to));
        }
    }

    /// Sends an operation again to a member that was not ready. Its id and the write stay the same.
    pub(super) fn offer_again(&mut self, op: OpId, to: MemberNumber, cx: &mut Context<'_>) {
        self.pass_no_more(op, to, cx);
        let Some(operation) = self.operations.get(op) else { return self.pass_failed(op, to, cx) };
        if operation.deadline_ms <= cx.now.mono_ms {
            // It ends with this tick or the next one.
            return;
        }
        let (slot, key, durable) = (operation.slot, operation.key.clone(), operation.level.strict);
        let left_ms = operation.deadline_ms.saturating_sub(cx.now.mono_ms).max(1) as u32;
        let body = match &operation.kind {
            OperationKind::Write(write) if write.outstanding.contains(&to) => match &write.minted {
                Some(minted) => Body::Write { op, write: minted.write.clone() },
                None => return,
            },
            OperationKind::Read(read) if read.outstanding.contains(&to) => {
                Body::Read { op, key, digest: None, durable }
            }
            OperationKind::Forward(forward) if forward.to.is_empty() => return self.send_on(op, cx),
            // The refusal does not say which round it belongs to.
            OperationKind::Change(_) => return self.round_answered(op, to, None, cx),
            OperationKind::Explain(explain) if explain.outstanding.contains(&to) => Body::Probe { op, key },
            OperationKind::List(list) if list.outstanding.contains(&to) => list.question(op),
            _ => return,
        };
        cx.send(to, Some(slot), left_ms, body);
    }

    fn begin_again(&mut self, op: OpId, cx: &mut Context<'_>) {
        let epoch = cx.layout.epoch();
        let Some(operation) = self.operations.get(op) else { return };
        let required = cx.needed(operation.slot, operation.level.need);
        operation.epoch = epoch;
        let may_create = cx.owns(operation.slot) || cx.stands_in(operation.slot);
        match &mut operation.kind {
            // It is decided, and will be offered to the present owners.
            OperationKind::Write(write) if write.decided.is_some() => operation.required = required,
            // This server may not create the write any more, so a present owner does.
            OperationKind::Write(write) if write.minted.is_none() && !may_create => {
                self.requeue(op, false, cx);
            }
            // The write is not created yet, or its second round is being prepared. It will be created under the new
            // layout.
            OperationKind::Write(write)
                if write.minted.is_none() || write.acks.is_empty() && write.outstanding.is_empty() =>
            {
                operation.required = required;
            }
            OperationKind::Write(write) if cx.config.bug.is(Bug::WriteCreatedAgain) => {
                write.minted = None;
                self.requeue(op, false, cx);
            }
            OperationKind::Write(write) => {
                operation.required = required;
                if !cx.config.bug.is(Bug::OldAcksCount) {
                    write.acks.clear();
                }
                write.hinted.clear();
                write.beaten.clear();
                write.contested_ms = None;
                write.unwilling.clear();
                let (minted, existed) = (write.minted.take(), write.existed);
                if let (Some(op), Some(minted)) = (self.operations.rename(op), minted) {
                    self.offer(op, minted, existed, None, cx);
                }
            }
            OperationKind::Read(read) if read.answered => {
                self.operations.remove(op);
            }
            OperationKind::Read(read) => {
                operation.required = required;
                **read = Default::default();
                if let Some(op) = self.operations.rename(op) {
                    self.ask(op, cx);
                }
            }
            OperationKind::Forward(forward) if forward.is_queued && forward.to.is_empty() => {
                forward.refused.clear()
            }
            OperationKind::Forward(forward) if forward.to.is_empty() || !forward.request.op.is_write() => {
                if let Some((origin, request)) = self.take_forward(op, cx) {
                    self.begin(origin, request, cx);
                }
            }
            // An owner coordinates the write, and its answer will be right under any layout.
            OperationKind::Forward(_) | OperationKind::Explain(_) => {}
            OperationKind::List(list) => {
                list.forget();
                if let Some(op) = self.operations.rename(op) {
                    self.list_on(op, cx);
                }
            }
            OperationKind::Change(_) => self.change_again(op, cx),
            OperationKind::Fast(_) => unreachable!("`get` expands it"),
            OperationKind::Count(_) => {
                let outcome = Outcome::Rejected(Rejected::NotReady);
                self.finish(op, outcome, cx);
            }
        }
    }
}
