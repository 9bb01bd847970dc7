//! The third step of a change: a majority has accepted the proposal, so it is decided. It enters the records of the owners
//! like any other write. The client is answered when as many have it as the level requires, or mostly at once (rule R36).

use super::{Results, Said};
use crate::{
    coordinator::{
        Coordinator,
        operation::{Minted, OperationKind, Origin, WriteOp},
        remaining_ms,
    },
    hlc::Hlc,
    ids::{Epoch, MemberNumber},
    limits::EARLY_OWNERS,
    message::OpId,
    replica::{Context, Current, Fate},
    request::{Ack, Basis, ChangeAnswer, Op, Outcome, Receipt, Reply, Request, WriteAnswer},
    slot::Slot,
    storage::{LoadError, Refusal},
    version::{Payload, Token, Write},
};
use alloc::sync::Arc;

/// What [`Coordinator::changes_done`] needs to answer all changes in a decided write.
struct Answers {
    origin: Origin,
    said: Results,
    answer: WriteAnswer,
    read: Request,
}

impl Coordinator {
    /// This server's record was looked up: a decided write enters it.
    pub(crate) fn enter_decided(
        &mut self,
        op: OpId,
        slot: Slot,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let Some(write) = self.take_decided(op) else { return };
        let key = write.key.clone();
        // A backlog does not keep it out: the next change or delete of the key begins with this record.
        let has_room =
            matches!(cx.admits(), Ok(()) | Err(Refusal::Backlog)) || cx.open_proposal(&key).is_some();
        cx.observe(&key, write.cmark, &write.ctx, Fate::Decided);
        let kept = current.ok().filter(|_| cx.owns(slot) && has_room).and_then(|mut current| {
            cx.count_undone_changes(&current.record, write.cmark, write.has_value());
            let before = cx.before(slot, &key, &current);
            current.record.join_write(&write);
            cx.keep(slot, &key, &before, &current.record).ok()
        });
        // Without a copy here the other owners are asked all the same: the write is decided.
        let (lsn, held) = (kept.unwrap_or_default(), kept.is_none());
        if !held {
            self.changes.held.insert(&key, write.dot, cx);
        }
        let existed = matches!(self.operations.look(op).map(|it| &it.kind), Some(OperationKind::Write(it)) if it.existed);
        // A list of keys does not ask for proposals: so the key must have had a value, and keep one.
        let early =
            (!held && existed && write.has_value()).then(|| self.answer_for_all(op, &write, cx)).flatten();
        self.offer(op, Minted { write, lsn, held }, existed, None, cx);
        if let Some(Answers { origin, said, answer, read }) = early {
            self.changes_done(origin, said, &answer, &read, cx);
        }
        self.proposer().next_change(&key, cx);
    }

    /// The answer to the changes in a decided write, if they need not wait until the other owners have the write (rule
    /// R36). The operation stays, without a client, until they have it.
    fn answer_for_all(&mut self, op: OpId, write: &Arc<Write>, cx: &Context<'_>) -> Option<Answers> {
        let operation = self.operations.get(op)?;
        let OperationKind::Write(done) = &mut operation.kind else { return None };
        // A read of one owner must see the change if all others must: so it is not answered early then.
        let may_answer_early = cx.layout.owners(operation.slot).len() == EARLY_OWNERS
            && operation.required < EARLY_OWNERS
            && !operation.level.need.is_by_dc()
            && cx.record.next().is_none()
            && !done.first_acks.is_empty();
        if !may_answer_early || done.said.is_empty() {
            return None;
        }
        let said = core::mem::take(&mut done.said);
        let receipt = Receipt {
            epoch: operation.epoch,
            required: operation.required.min(255) as u8,
            acks: core::mem::take(&mut done.first_acks),
        };
        let answer =
            WriteAnswer { reply: Reply::To(Arc::clone(write)), time: write.time, existed: true, receipt };
        let timeout_ms = u64::from(remaining_ms(operation.deadline_ms, cx.now.mono_ms));
        let read = Request { key: write.key.clone(), op: Op::Get, level: operation.level, timeout_ms };
        let origin = core::mem::replace(&mut operation.origin, Origin::Nobody);
        Some(Answers { origin, said, answer, read })
    }

    /// A write will not get enough acknowledgements. If it is decided, its changes have taken effect all the same, and reads
    /// wait for it.
    pub(in crate::coordinator) fn answer_decided(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(OperationKind::Write(write)) = self.operations.look(op).map(|it| &it.kind) else { return };
        let Some(write) = write.minted.as_ref().filter(|minted| !minted.held).map(|it| it.write.clone())
        else {
            return;
        };
        if let Some(Answers { origin, said, answer, read }) = self.answer_for_all(op, &write, cx) {
            self.changes_done(origin, said, &answer, &read, cx);
        }
    }

    /// Answers changes that have changed nothing. The next one of the key begins.
    pub(super) fn answer_unchanged(&mut self, said: Results, cx: &mut Context<'_>) {
        let Some(key) = said.first().and_then(|(op, _)| self.operations.look(*op)).map(|it| it.key.clone())
        else {
            return;
        };
        for (op, said) in said {
            self.changes.leave_line(&key, op);
            let Some(operation) = self.operations.remove(op) else { continue };
            let required = operation.required.min(255) as u8;
            let receipt = Receipt { epoch: operation.epoch, required, ..Default::default() };
            // Nothing was written, so nobody reads the rest.
            let answer = WriteAnswer { reply: Token::EMPTY.into(), time: Hlc::ZERO, existed: false, receipt };
            let timeout_ms = u64::from(remaining_ms(operation.deadline_ms, cx.now.mono_ms));
            let read = Request { key: operation.key, op: Op::Get, level: operation.level, timeout_ms };
            self.tell(operation.origin, said, answer, read, cx);
        }
        self.proposer().next_change(&key, cx);
    }

    /// The decided write of an operation. The changes in it make room for the next ones of the key.
    fn take_decided(&mut self, op: OpId) -> Option<Arc<Write>> {
        let OperationKind::Write(write) = &mut self.operations.get(op)?.kind else { return None };
        let (decided, said) = (write.decided.take()?, write.said.clone());
        said.iter().for_each(|(change, _)| self.changes.leave_line(&decided.key, *change));
        Some(decided)
    }

    /// A decided write has enough acknowledgements: answers all changes in it. `read`: asks for what is there now.
    pub(in crate::coordinator) fn changes_done(
        &mut self,
        origin: Origin,
        said: Results,
        answer: &WriteAnswer,
        read: &Request,
        cx: &mut Context<'_>,
    ) {
        let mut said = said.into_iter();
        if let Some((_, said)) = said.next() {
            self.tell(origin, said, answer.clone(), read.clone(), cx);
        }
        for (op, said) in said {
            if let Some(operation) = self.operations.remove(op) {
                self.tell(operation.origin, said, answer.clone(), read.clone(), cx);
            }
        }
    }

    /// Answers a change.
    fn tell(&mut self, origin: Origin, said: Said, answer: WriteAnswer, read: Request, cx: &mut Context<'_>) {
        let outcome = match said {
            Said::Text(said) => Outcome::Changed(ChangeAnswer { said, receipt: answer.receipt }),
            Said::Written(None) | Said::Done => Outcome::Written(answer),
            Said::Written(Some(write)) => {
                Outcome::Written(WriteAnswer { time: write.time, reply: Reply::To(write), ..answer })
            }
            Said::Deleted(existed) => Outcome::Written(WriteAnswer { existed, ..answer }),
            Said::Unclear => Outcome::Unknown { required: answer.receipt.required, acked: 0 },
            Said::Outdated => return self.begin_read(origin, read.slot(), read, cx),
        };
        self.answer_origin(origin, outcome, cx);
    }
}

/// The acknowledgement of an owner that has accepted a proposal.
pub(super) fn accepted(member: MemberNumber, cx: &Context<'_>) -> Ack {
    Ack { member, owner: true, durable: cx.answers_are_durable() }
}

/// A write whose place among the plain writes is final, with the answers to the changes in it.
pub(super) fn final_write(payload: Payload, epoch: Epoch, said: Results) -> WriteOp {
    WriteOp { asked: Some(epoch), said, ..WriteOp::new(Basis::Plain, payload) }
}
