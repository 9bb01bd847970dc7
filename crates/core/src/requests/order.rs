//! Keeps the writes of a key in order, per source: this server's clients, or one other server (rule R41).
//!
//! Writes minted here stay in order in the `line` of their key. A write is queued if it is forwarded, if it could not be minted and must
//! be retried, or if an earlier write is queued. A write is forwarded only after the earlier local writes have ended, and minted here only
//! after the earlier forwarded writes have ended.

use super::{
    Coordinator, Place,
    forward::{forward_target, may_forward},
    place,
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    local::replica::Context,
    local::replica::Parked,
    operations::{Again, ForwardOp, IN_FLIGHT, Operation, OperationKind, Origin, QueueId},
    protocol::message::OpId,
    protocol::request::{Op, Outcome, Rejected, Request},
    records::slot::Slot,
    records::version::Payload,
};
use alloc::{boxed::Box, vec::Vec};

/// What becomes of the first write of a queue.
enum QueuedStep {
    Wait,
    MintHere,
    /// `bytes`: the size of its key and value.
    Forward {
        to: MemberNumber,
        bytes: usize,
    },
    Reject(Rejected),
}

impl Coordinator {
    /// Puts a write at the end of its queue.
    pub(super) fn enqueue(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        let id = (slot, request.key.clone(), origin.peer());
        let op = self.insert_forward(origin, slot, ForwardOp::new(request, true), cx);
        self.queues.entry(&id).push(op);
        self.advance(&id, cx);
    }

    /// Puts a write that is not minted yet back into its queue, with all other unminted writes of the same key and source. They are retried
    /// at the next tick, or with [`Again::Elsewhere`] at another owner if possible. Returns how many writes were requeued.
    pub(super) fn requeue(&mut self, op: OpId, again: Again, cx: &mut Context<'_>) -> usize {
        let Some(id) = self.operations.get(op).map(Operation::queue) else { return 0 };
        let is_of_source = |op: &OpId| self.operations.get(*op).is_some_and(|it| it.origin.peer() == id.2);
        let writes: Vec<OpId> = self.lines.iter(&id.1).filter(is_of_source).collect();
        for &op in writes.iter().rev() {
            self.lines.remove(&id.1, op, &mut self.operations, cx);
            let mut operation = self.operations.remove(op).expect(IN_FLIGHT);
            let OperationKind::Write(write) = operation.kind else { unreachable!("{IN_FLIGHT}") };
            let op = match write.payload {
                // Only a change writes a typed value.
                Payload::Value { bytes, expires_ms, .. } => {
                    Op::Set { basis: write.basis, value: bytes, expires_ms }
                }
                Payload::Freed { .. } | Payload::Delete => Op::Delete { basis: write.basis },
            };
            let request = Request { key: operation.key.clone(), op, level: operation.level, timeout_ms: 0 };
            let mut forward = ForwardOp::new(request, true);
            if again == Again::Elsewhere {
                forward.refused.push(cx.config.me);
                // The time was spent waiting for this server's disk, which does not predict a delay at the other owner.
                operation.began_ms = cx.now.mono_ms.min(operation.deadline_ms);
            }
            operation.kind = OperationKind::Forward(Box::new(forward));
            let op = self.operations.insert(operation);
            self.queues.entry(&id).push_front(op);
        }
        writes.len()
    }

    /// Forwards all writes of a key that wait for this server's disk, if `op` is one of them. They are not minted yet, so each is still
    /// minted only once.
    pub(super) fn forward_parked(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.get(op).expect(IN_FLIGHT);
        let (id, need) = (operation.queue(), operation.level.need);
        if Parked::mints(id.0, &id.1, cx).contains(&op) && may_forward(&operation.origin, id.0, need, cx) {
            self.hedged += self.requeue(op, Again::Elsewhere, cx) as u64;
            self.advance(&id, cx);
        }
    }

    /// A write has left its queue with an outcome. The writes behind it continue.
    pub(super) fn dequeue(&mut self, id: &QueueId, op: OpId, outcome: &Outcome, cx: &mut Context<'_>) {
        for op in self.queues.remove(id, op, !matches!(outcome, Outcome::Rejected(_))) {
            if let Some(operation) = self.operations.remove(op) {
                operation.origin.reply(Outcome::Rejected(Rejected::Overloaded), cx);
            }
        }
        self.advance(id, cx);
    }

    /// Time passed, or the layout has changed: writes that wait may go on.
    pub(super) fn advance_all(&mut self, cx: &mut Context<'_>) {
        for id in self.queues.resume() {
            self.advance(&id, cx);
        }
    }

    /// Starts the writes at the head of a queue, as far as their order allows.
    pub(super) fn advance(&mut self, id: &QueueId, cx: &mut Context<'_>) {
        // The queue can be taken out: only writes that fail immediately would use it meanwhile, and a later step requeues those.
        let Some(mut queue) = self.queues.take(id) else { return };
        let keeps_order = !cx.config.bug.is(Bug::ForwardsOvertake);
        while let Some(op) = queue.next() {
            let (to, bytes) = match self.queued_step(op, cx) {
                QueuedStep::Wait => break,
                QueuedStep::Forward { to, bytes } => (to, bytes),
                QueuedStep::MintHere if !queue.is_idle() && keeps_order => break,
                QueuedStep::MintHere => {
                    queue.remove(op, false);
                    let (origin, request) = self.take_forward(op, cx);
                    self.begin_write(origin, id.0, request, cx);
                    continue;
                }
                QueuedStep::Reject(reason) => {
                    queue.remove(op, false);
                    let (origin, _) = self.take_forward(op, cx);
                    origin.reply(Outcome::Rejected(reason), cx);
                    continue;
                }
            };
            if !keeps_order {
                queue.remove(op, false);
                if let Some(forward) = self.operations.forward(op) {
                    forward.is_queued = false;
                }
            } else if queue.is_idle() && self.operations.writes_of(id).next().is_some()
                || !queue.send(to, bytes)
            {
                break;
            }
            self.forward_to(op, to, cx);
        }
        self.queues.put_back(id, queue);
    }

    fn queued_step(&self, op: OpId, cx: &Context<'_>) -> QueuedStep {
        let operation = self.operations.get(op).expect("a write leaves its queue when it ends");
        let OperationKind::Forward(forward) = &operation.kind else { unreachable!("only these are queued") };
        let (origin, slot, request) = (&operation.origin, operation.slot, &forward.request);
        let obstacle = if self.deferred.is_expecting(cx.now) {
            self.deferred.obstacle(&self.stand_ins, origin, request, cx)
        } else {
            None
        };
        if operation.is_late(cx.now.mono_ms) {
            return QueuedStep::Reject(obstacle.or(forward.reason).unwrap_or(Rejected::Overloaded));
        }
        if obstacle.is_some() {
            return QueuedStep::Wait;
        }
        let fallback = match place(origin, slot, request, cx) {
            Place::Nowhere => return QueuedStep::Reject(Rejected::NotReady),
            Place::Here if !forward.refused.contains(&cx.config.me) => return QueuedStep::MintHere,
            Place::Here => QueuedStep::MintHere,
            Place::Elsewhere => QueuedStep::Reject(forward.refusal(operation.required)),
        };
        let Some(to) = forward_target(slot, request.level, &forward.refused, cx) else { return fallback };
        let value_bytes = if let Op::Set { value, .. } = &request.op { value.len() } else { 0 };
        QueuedStep::Forward { to, bytes: request.key.len() + value_bytes }
    }
}
