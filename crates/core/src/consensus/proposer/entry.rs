//! Where requests enter the proposer, and leave it without a decision.

use super::Proposer;
use crate::{
    changes::{change::READ_ONLY, transaction::GROUPED},
    local::replica::Context,
    operations::rmw::{RmwOp, RmwRequest},
    operations::roles::{self, is_ordered},
    operations::{IN_FLIGHT, Operation, OperationKind, Origin, remaining_ms},
    protocol::message::OpId,
    protocol::request::{Op, Outcome, Rejected, Request},
    records::slot::Slot,
};

impl Proposer<'_> {
    /// Proposes a new request, or queues it behind the others of its slot.
    #[inline]
    pub(crate) fn begin(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Operation { slot, key, kind, .. } = self.operations.get(op).expect(IN_FLIGHT);
        let (slot, is_ordered) = (*slot, is_ordered(key, cx));
        if is_ordered && kind.request().begins_with(READ_ONLY) {
            self.paxos.reads.push(slot, op, cx);
        } else if kind.request().begins_with(GROUPED) {
            if !self.operations.set_aside(op) {
                return self.end_request(op, Outcome::Rejected(Rejected::Overloaded), cx);
            }
            self.paxos.groups.join(op, self.operations, cx);
        } else if is_ordered || !self.try_alone(op, cx) {
            self.paxos.push(slot, op, cx);
        }
    }

    /// Runs a client's change here if it only reads, which saves the round trip to the proposer (rule R80). False: it must be forwarded.
    pub(crate) fn try_read_without_proposer(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: &Request,
        cx: &mut Context<'_>,
    ) -> bool {
        let Op::Rmw { change } = &request.op else { return false };
        let is_read = change.first() == Some(&READ_ONLY) && is_ordered(&request.key, cx);
        if !is_read || !self.paxos.reads.may_spare_proposer(slot, cx) {
            return false;
        }
        let mut rmw = RmwOp::new(RmwRequest::Apply(change.clone()), request.level);
        rmw.spares_proposer = true;
        let (level, kind) = (roles::level(request.level, slot, cx), OperationKind::Rmw(rmw));
        let operation =
            Operation::new(origin, (slot, request.key.clone()), level, request.timeout_ms, kind, cx);
        self.paxos.reads.push(slot, self.operations.insert(operation), cx);
        true
    }

    /// The deadline of a request has passed.
    pub(crate) fn timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let mut operation = self.operations.remove(op).expect(IN_FLIGHT);
        let rmw = operation.kind.rmw();
        let (is_proposed, reason) = (rmw.is_proposed, rmw.late_reason());
        operation
            .origin
            .reply(if is_proposed { operation.unknown(0) } else { Outcome::Rejected(reason) }, cx);
    }

    /// A new layout is valid. A request that may have taken effect stays here until its outcome is known. Any other one is returned,
    /// because it may have another proposer now.
    pub(crate) fn release_request(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<(Origin, Request)> {
        let operation = self.operations.in_flight(op);
        let (slot, rmw) = (operation.slot, operation.kind.rmw());
        if rmw.is_proposed {
            operation.level = roles::level(rmw.client_level, slot, cx);
            operation.required = cx.needed(slot, operation.level.need);
            return None;
        }
        // The next pass of a background task finds its records again.
        Some(self.withdraw(op, cx)).filter(|(origin, _)| *origin != Origin::NoClient)
    }

    /// Removes a request that was never proposed, and returns it with the time that is left.
    pub(crate) fn withdraw(&mut self, op: OpId, cx: &Context<'_>) -> (Origin, Request) {
        let Operation { origin, key, deadline_ms, kind, .. } = self.operations.remove(op).expect(IN_FLIGHT);
        let OperationKind::Rmw(rmw) = kind else { unreachable!("{IN_FLIGHT}") };
        assert!(!rmw.is_proposed, "a request takes effect once");
        let timeout_ms = u64::from(remaining_ms(deadline_ms, cx.now.mono_ms));
        (origin, Request { key, op: rmw.request.into_op(), level: rmw.client_level, timeout_ms })
    }
}
