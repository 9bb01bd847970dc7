//! Writes at the coordinator: creates the write, sends it to all owners, and answers when as many as required have
//! acknowledged. If a replica reports a later plain write, `second_round` decides what follows.

use super::operation::{IN_FLIGHT, Minted, Operation, OperationKind, Origin, WriteOp};
use super::{
    Coordinator, enough,
    paxos::GroupReply,
    relay::Relays,
    remaining_ms,
    second_round::{MissingAnswers, awaits_marks},
};
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    local::replica::Context,
    protocol::message::{Body, OpId, WriteVerdict},
    protocol::outbox::Event,
    protocol::request::{Ack, Basis, Level, Need, Op, Outcome, Rejected, Reply, Request, WriteAnswer},
    protocol::task::{Members, Task, Waiter},
    records::version::{Payload, Token},
    records::{slot::Slot, storage::SpaceUse},
};
use alloc::boxed::Box;
use bytes::Bytes;
use core::mem::take;

impl Coordinator {
    pub(crate) fn begin_write(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        let usage = SpaceUse::of_write(!matches!(request.op, Op::Delete { .. }));
        if let Err(reason) = self.stand_ins.required_to_write(request.level, slot, usage, cx) {
            return self.answer_origin(origin, Outcome::Rejected(reason), cx);
        }
        let key = request.key.clone();
        let op = self.insert_write(origin, slot, request, cx);
        if self.operations.get(op).is_some_and(|write| write.needs_read_phase(cx)) {
            return self.begin_read_phase(op, cx);
        }
        self.look_up_for_mint(op, slot, key, cx);
    }

    /// Adds a write to the operation table.
    pub(super) fn insert_write(
        &mut self,
        origin: Origin,
        slot: Slot,
        request: Request,
        cx: &Context<'_>,
    ) -> OpId {
        let Request { key, op, level, timeout_ms } = request;
        let (basis, payload) = match op {
            Op::Set { basis, value, expires_ms } => {
                (basis, Payload::Value { bytes: value, expires_ms, typed: false })
            }
            Op::Delete { basis } => (basis, Payload::Delete),
            Op::Get
            | Op::Explain
            | Op::Rmw { .. }
            | Op::Once { .. }
            | Op::Await { .. }
            | Op::Sweep { .. } => {
                unreachable!("only `SET` and `DEL` are begun as writes")
            }
        };
        self.writes += 1;
        let write = WriteOp { arrival: self.writes, ..WriteOp::new(basis, payload) };
        let kind = OperationKind::Write(Box::new(write));
        self.operations.insert(Operation::new(origin, (slot, key), level, timeout_ms, kind, cx))
    }

    /// Asks a majority for their marks.
    fn begin_read_phase(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        // What a local quorum has written may be unknown to a majority of all owners.
        let need = if operation.level.need.is_by_dc() { operation.level.need } else { Need::Quorum };
        self.read_phase.push(&operation.key, op);
        // A sloppy read could count stand-ins, or stop waiting for a proposal whose client has its answer.
        let (slot, read) = (operation.slot, operation.read_request(Level { need, strict: true }, cx));
        self.begin_read(Origin::ReadPhase(op), slot, read, cx);
    }

    /// The read phase of a strict write has ended: mints the write, or rejects it.
    pub(super) fn read_phase_ended(&mut self, op: OpId, outcome: &Outcome, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let (slot, key) = (operation.slot, operation.key.clone());
        let reason = match outcome {
            Outcome::Read(answer) => {
                let known = answer.record.token();
                for op in self.read_phase.up_to(&key, op) {
                    let Some(operation) = self.operations.expand_mut(op) else { continue };
                    let write = operation.kind.write();
                    (write.learned, write.asked) = (Some(known.clone()), Some(operation.epoch));
                    self.look_up_for_mint(op, slot, key.clone(), cx);
                }
                return;
            }
            // Not "no quorum": a client that retries immediately would wait for just as long again.
            Outcome::Rejected(Rejected::ReadTimeout { .. }) => Rejected::Overloaded,
            Outcome::Rejected(reason) => *reason,
            _ => Rejected::NotReady,
        };
        if self.read_phase.contains(&key, op) {
            self.write_rejected(op, reason, cx);
        }
    }

    /// Looks up the state over which a write is minted: an owner's record, or a stand-in's hints.
    pub(super) fn look_up_for_mint(&mut self, op: OpId, slot: Slot, key: Bytes, cx: &mut Context<'_>) {
        let task = if cx.owns(slot) { Task::Mint(op) } else { Task::MintAsStandIn(op) };
        cx.look_up(slot, key, task);
    }

    /// A write could not be created. In the first round nothing was applied, so it is rejected. In the second round the
    /// first write exists, so the outcome is unknown.
    pub(crate) fn write_rejected(&mut self, op: OpId, reason: Rejected, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let OperationKind::Write(write) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        let outcome = match write.minted {
            None if write.results.is_empty() => Outcome::Rejected(reason),
            // A second round, or a write that was decided.
            _ => operation.unknown(0),
        };
        self.finish(op, outcome, cx);
    }

    /// The write was created and stored on this server: sends it to all owners in the present layout, and counts this
    /// server's own copy. `overwrite`: the fast path's message for the write.
    pub(crate) fn offer(
        &mut self,
        op: OpId,
        minted: Minted,
        existed: bool,
        overwrite: Option<Body>,
        cx: &mut Context<'_>,
    ) {
        let operation = self.operations.in_flight(op);
        let (slot, level) = (operation.slot, operation.level);
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let write = operation.kind.write();
        if write.minted.is_none() {
            write.existed = existed;
        }
        // Under a new layout this server may no longer be the owner or stand-in that it was when it minted the write. Then no read would
        // find its copy, so the copy does not count.
        let own = match minted.is_hint {
            true => !level.is_owners_only() && cx.stands_in(slot),
            false => cx.owns(slot) && !cx.withholds(slot),
        };
        let (lsn, sent) = (minted.lsn, minted.write.clone());
        write.minted = Some(minted);
        let owners = cx.counted_owners(slot);
        let me = cx.config.me;
        let up: Members = owners.iter().copied().filter(|&o| o != me && cx.liveness.is_up(o)).collect();
        write.outstanding = up.clone();
        if own {
            write.outstanding.push(me);
        }
        write.sent_ms = cx.now.mono_ms;
        // Usually enough owners are expected to take the write, so no stand-in is needed.
        let expected = up.iter().filter(|&&owner| cx.is_live(owner)).count() + usize::from(own);
        let owners_suffice = own
            && expected >= operation.required
            && cx.layout_record.next().is_none()
            && !level.need.is_by_dc();
        match overwrite {
            Some(overwrite) => cx.send_all(up, Some(slot), left_ms, overwrite),
            None => write.relays = Relays::send(up, slot, left_ms, op, sent, cx),
        }
        if !owners_suffice {
            operation.hint_if_needed(op, cx);
        }
        if !own {
            return self.end_if_no_quorum(op, cx);
        }
        self.count_own(op, lsn, cx);
        if !owners_suffice {
            self.end_if_no_quorum(op, cx);
        }
    }

    /// Counts this server's copy of a write, once the commit log has made it durable.
    pub(super) fn count_own(&mut self, op: OpId, lsn: Lsn, cx: &mut Context<'_>) {
        match cx.may_answer(lsn) {
            true => self.write_acked(op, cx.config.me, cx.answers_are_durable(), None, cx),
            false => cx.wait(lsn, Waiter::OwnWrite(op)),
        }
    }

    /// A replica or stand-in answered.
    pub(crate) fn write_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        verdict: WriteVerdict,
        cx: &mut Context<'_>,
    ) {
        if self.pending_relays.answered(op, from) {
            return;
        }
        match verdict {
            WriteVerdict::Taken { durable, beaten_by } => {
                self.write_acked(op, from, durable, beaten_by, cx);
            }
            WriteVerdict::TooOld => {
                self.resent.note(op, &mut self.operations);
                self.resends.push((op, from));
            }
            WriteVerdict::Refused => self.write_failed(op, from, cx),
            WriteVerdict::NoRoom => {
                if let Some(slot) = self.slot_of(op) {
                    self.stand_ins.note_refusal(slot, from, cx);
                }
                self.write_failed(op, from, cx);
            }
        }
    }

    /// A replica or stand-in has the write. With enough acknowledgements, replies or starts the second round.
    pub(crate) fn write_acked(
        &mut self,
        op: OpId,
        from: MemberNumber,
        durable: bool,
        beaten_by: Option<Box<Token>>,
        cx: &mut Context<'_>,
    ) {
        if beaten_by.is_none()
            && !self.may_end_beaten(op)
            && self.operations.fast_acked(op, Ack { member: from, owner: true, durable }, cx)
        {
            return;
        }
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let slot = operation.slot;
        let OperationKind::Write(write) = &mut operation.kind else { return };
        let Some(at) = write.outstanding.iter().position(|&m| m == from) else { return };
        write.outstanding.swap_remove(at);
        let owner = cx.layout_record.holders(slot).contains(&from);
        write.acks.push(Ack { member: from, owner, durable });
        if let Some(token) = beaten_by
            && write.asked.is_none()
        {
            if *token != Token::EMPTY {
                learn(&mut write.learned, *token);
                write.beaten.push(from);
            } else if !write.second_round {
                // An owner that rebuilds the slot answers with an empty token.
                write.uncompared.push(from);
            }
        }
        self.advance_write(op, cx);
    }

    /// Answers a write, or starts its second round, if it has enough acknowledgements. Ends it if it cannot get them.
    pub(super) fn advance_write(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (required, slot, level) = (operation.required, operation.slot, operation.level);
        let write = operation.kind.write();
        if cx.tally(slot, level, acked(write, &write.acks)) < enough(required, cx) {
            return self.end_if_no_quorum(op, cx);
        }
        if !write.uncompared.is_empty() && awaits_marks(write, slot, level, cx) {
            return;
        }
        let beaten = !write.beaten.is_empty() && !write.second_round && write.basis == Basis::Plain;
        if beaten && cx.overlaps(slot, level.need) && !cx.config.bug.is(Bug::NoSecondRound) {
            return self.first_round_beaten(op, MissingAnswers::Await, cx);
        }
        if beaten {
            cx.out.events.push(Event::BeatenBelowMajority);
        }
        self.write_done(op, cx);
    }

    /// Completes a write: replies to its client and its followers, and sends hints for owners that are down.
    pub(super) fn write_done(&mut self, op: OpId, cx: &mut Context<'_>) {
        if self.may_end_beaten(op) {
            self.end_beaten_with(op, cx);
        }
        let mut operation = self.operations.remove(op).expect(IN_FLIGHT);
        let write = operation.kind.write();
        for follower in take(&mut write.followers) {
            // A receipt with only owners guarantees that no earlier write wins. A follower has that guarantee only through this write.
            let stand_ins = write.acks.iter().any(|ack| !ack.owner);
            if let Some(OperationKind::Write(follower)) =
                self.operations.expand_mut(follower).map(|it| &mut it.kind)
                && stand_ins
            {
                follower.first_acks.clone_from(&write.acks);
            }
            self.write_followed(follower, cx);
        }
        write.hint_down_owners(operation.slot, cx);
        self.pending_relays.keep(op, operation.slot, write, cx);
        let Some(Minted { write: minted, .. }) = write.minted.take() else { return };
        let (acks, results, existed) = (take(&mut write.acks), take(&mut write.results), write.existed);
        let answer = WriteAnswer {
            time: minted.time,
            reply: Reply::To(minted),
            existed,
            receipt: operation.receipt(acks),
        };
        if !results.is_empty() {
            let read = operation.read_request(operation.level, cx);
            return self.answer_group(GroupReply { origin: operation.origin, results, answer, read }, cx);
        }
        self.answer_origin(operation.origin, Outcome::Written(answer), cx);
    }

    /// A replica or stand-in will not take the write.
    pub(crate) fn write_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let OperationKind::Write(write) = &mut operation.kind else { return };
        write.outstanding.retain(|m| *m != member);
        let hints = write.hinted.len();
        write.hinted.retain(|(stand_in, _)| *stand_in != member);
        if write.hinted.len() < hints {
            write.refused_stand_ins.push(member);
        }
        self.bypass_relay(op, member, cx);
        self.operations.in_flight(op).hint_if_needed(op, cx);
        self.advance_write(op, cx);
    }

    /// Ends a write that can no longer get enough acknowledgements. Some servers may have it, so the outcome is
    /// unknown.
    fn end_if_no_quorum(&mut self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.expand_mut(op) else { return };
        let (required, slot, level) = (operation.required, operation.slot, operation.level);
        let OperationKind::Write(write) = &operation.kind else { unreachable!("{IN_FLIGHT}") };
        let outstanding = write.outstanding.iter().map(|member| stands_for(write, *member));
        let expected = acked(write, &write.acks).chain(outstanding);
        if write.minted.is_none() || cx.tally(slot, level, expected) >= required {
            return;
        }
        let outcome = operation.unknown(if write.second_round { 0 } else { write.acks.len() });
        self.finish(op, outcome, cx);
    }
}

/// Merges a replica's context into the contexts that other replicas have reported.
fn learn(learned: &mut Option<Token>, token: Token) {
    match learned {
        None => *learned = Some(token),
        Some(known) => {
            known.seen.union(&token.seen);
            known.mark = known.mark.max(token.mark);
            known.hi = known.hi.max(token.hi);
        }
    }
}

/// The owners for which acknowledgements count: a stand-in counts as the owner for which it keeps the write.
fn acked<'a>(write: &'a WriteOp, acks: &'a [Ack]) -> impl Iterator<Item = MemberNumber> + Clone + 'a {
    acks.iter().map(|ack| stands_for(write, ack.member))
}

/// The owner for which a stand-in keeps a write. Any other member stands for itself.
fn stands_for(write: &WriteOp, member: MemberNumber) -> MemberNumber {
    let hinted = write.hinted.iter().find(|(stand_in, _)| *stand_in == member);
    hinted.map_or(member, |(_, owner)| *owner)
}
