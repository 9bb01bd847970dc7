//! The commit phase: a majority has accepted the proposal, so it is decided. The owners join it into their records like any other write.
//! The client is answered when the write meets its level, or usually earlier (rule R36). Then the other owners get only
//! the name of the proposal, and the operation ends at once (rule R44).

use crate::{
    base::ids::{Epoch, MemberNumber},
    local::replica::{Context, Current, decision},
    protocol::message::OpId,
    protocol::request::{Ack, Acks, Basis, Reply, Request, WriteAnswer},
    protocol::task::Task,
    records::slot::Slot,
    records::storage::{LoadError, Refusal},
    records::version::{Payload, Token, Write},
    requests::coordinator::{
        Coordinator,
        operation::{Check, LocalCopy, Minted, OperationKind, Origin, WriteOp},
        rmw::{Results, RmwResult},
    },
    time::hlc::Hlc,
};
use alloc::sync::Arc;

/// The reply to all requests in a decided write.
pub(crate) struct GroupReply {
    /// The origin of the first request.
    pub(crate) origin: Origin,
    pub(crate) results: Results,
    pub(crate) answer: WriteAnswer,
    /// The read that answers an outdated checked write.
    pub(crate) read: Request,
}

impl Coordinator {
    /// Looks up the record into which the decided write of an operation is committed.
    pub(crate) fn commit(&mut self, op: OpId, cx: &mut Context<'_>) {
        if let Some(operation) = self.operations.get(op)
            && matches!(&operation.kind, OperationKind::Write(write) if write.decided.is_some())
        {
            cx.look_up(operation.slot, operation.key.clone(), Task::Commit(op));
        }
    }

    /// Joins a decided write into this server's record, which has just been looked up.
    pub(crate) fn commit_decided(
        &mut self,
        op: OpId,
        slot: Slot,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let Some(write) = self.take_decided(op) else { return };
        let key = write.key.clone();
        // A storage backlog does not block the write: the next read-modify-write or delete of the key starts from this record.
        let has_voted = cx.acceptor().open_proposal(&key).is_some();
        let has_space =
            has_voted || matches!(cx.admits_for(decision::space_use(&write)), Ok(()) | Err(Refusal::Backlog));
        let kept = if let Ok(mut current) = current
            && cx.owns(slot)
            && has_space
        {
            cx.count_undone_rmws(&current.record, write.cmark, write.has_value());
            let before = cx.before(slot, &key, &current);
            current.record.join_write(&write);
            cx.keep(slot, &key, &before, &current.record).ok()
        } else {
            None
        };
        // The other owners get the write even if this server cannot store it, because it is decided.
        let (copy, is_stored) = (kept.map_or(LocalCopy::Missing, LocalCopy::Record), kept.is_some());
        if is_stored {
            self.paxos.hot.insert(&key, write.dot, cx);
        }
        let early = if is_stored { self.early_reply(op, &write, cx) } else { None };
        let operation = self.operations.in_flight(op);
        let (level, is_missed) = (operation.level, operation.kind.write().is_missed);
        if early.is_some()
            && !is_missed
            && let Some(owners) = decision::owners_to_notify(slot, &write, level, cx)
        {
            decision::notify_decided(owners, slot, &write, has_voted, cx);
            self.operations.remove(op);
        } else {
            self.send_write(op, Minted { write, copy }, None, cx);
        }
        if let Some(reply) = early {
            self.answer_group(reply, cx);
        }
        self.proposer().begin_next(&key, cx);
    }

    /// The answer to the requests in a decided write, if they need not wait until the other owners have the write (rule R36). The operation
    /// stays in flight, without a client.
    fn early_reply(&mut self, op: OpId, write: &Arc<Write>, cx: &Context<'_>) -> Option<GroupReply> {
        let operation = self.operations.expand_mut(op)?;
        let OperationKind::Write(done) = &mut operation.kind else { return None };
        let may_answer_early =
            decision::may_answer_early(operation.slot, operation.level, cx) && !done.first_acks.is_empty();
        if !may_answer_early || done.results.is_empty() {
            return None;
        }
        let (results, acks) = (core::mem::take(&mut done.results), core::mem::take(&mut done.first_acks));
        let existed = done.existed;
        let receipt = operation.receipt(acks);
        let answer = WriteAnswer { reply: Reply::To(Arc::clone(write)), time: write.time, existed, receipt };
        let read = operation.read_request(operation.level, cx);
        let origin = core::mem::replace(&mut operation.origin, Origin::NoClient);
        Some(GroupReply { origin, results, answer, read })
    }

    /// A write will not get enough acknowledgements. If it is decided, its requests are answered anyway: they have taken effect, and reads
    /// wait for the write.
    pub(crate) fn answer_decided(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(OperationKind::Write(write)) = self.operations.get(op).map(|it| &it.kind) else { return };
        let Some(write) =
            write.minted().filter(|minted| minted.copy != LocalCopy::Missing).map(|it| it.write.clone())
        else {
            return;
        };
        if let Some(reply) = self.early_reply(op, &write, cx) {
            self.answer_group(reply, cx);
        }
    }

    /// Answers requests that have changed nothing, and begins the next request of the key.
    pub(super) fn answer_unchanged(&mut self, results: Results, cx: &mut Context<'_>) {
        let Some(key) = results.first().and_then(|(op, _)| self.operations.get(*op)).map(|it| it.key.clone())
        else {
            return;
        };
        for (op, result) in results {
            self.paxos.dequeue(&key, op);
            let Some(operation) = self.operations.remove(op) else { continue };
            let receipt = operation.receipt(Acks::new());
            // Nothing was written, so only the receipt is used. The other fields are placeholders.
            let answer = WriteAnswer { reply: Token::EMPTY.into(), time: Hlc::ZERO, existed: false, receipt };
            let read = operation.read_request(operation.level, cx);
            self.answer_request(operation.origin, result, answer, read, cx);
        }
        self.proposer().begin_next(&key, cx);
    }

    /// Takes the decided write of an operation, and removes its requests from the key's queue.
    fn take_decided(&mut self, op: OpId) -> Option<Arc<Write>> {
        let OperationKind::Write(write) = &mut self.operations.expand_mut(op)?.kind else { return None };
        let decided = write.decided.take()?;
        write.results.iter().for_each(|(op, _)| self.paxos.dequeue(&decided.key, *op));
        Some(decided)
    }

    /// Answers all requests in a decided write.
    pub(crate) fn answer_group(&mut self, reply: GroupReply, cx: &mut Context<'_>) {
        let mut leader = Some(reply.origin);
        for (op, result) in reply.results {
            // A follower may have ended at its own deadline.
            if let Some(origin) = leader.take().or_else(|| Some(self.operations.remove(op)?.origin)) {
                self.answer_request(origin, result, reply.answer.clone(), reply.read.clone(), cx);
            }
        }
    }

    /// Converts the result of one request into an outcome, and sends it.
    fn answer_request(
        &mut self,
        origin: Origin,
        result: RmwResult,
        answer: WriteAnswer,
        read: Request,
        cx: &mut Context<'_>,
    ) {
        match result.into_outcome(answer) {
            Some(outcome) => self.answer_origin(origin, outcome, cx),
            None => self.begin_read(origin, read.slot(), read, cx),
        }
    }
}

/// The acknowledgement of an owner that has accepted a proposal.
pub(super) fn accepted(member: MemberNumber, cx: &Context<'_>) -> Ack {
    Ack { member, owner: true, durable: cx.answers_are_durable() }
}

/// A write whose rank among plain writes is final, so it needs no second round. `results` answers its requests.
pub(super) fn final_write(payload: Payload, epoch: Epoch, results: Results) -> WriteOp {
    WriteOp { check: Check::Passed(epoch, Token::EMPTY), results, ..WriteOp::new(Basis::Plain, payload) }
}
