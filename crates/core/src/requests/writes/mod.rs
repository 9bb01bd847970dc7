//! Writes at the coordinator, once their time is final: sends a write to all owners, and answers when as many as required have
//! acknowledged. Before that, `line` orders the write, `mint` creates it, and `offer` checks it.

pub(crate) mod line;
pub(crate) mod listed;
pub(crate) mod mint;
pub(crate) mod offer;
pub(crate) mod pending_relays;

use super::Coordinator;
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    local::replica::{Context, Offers, Overwrite},
    operations::enough,
    operations::relay::Relays,
    operations::{
        Check, IN_FLIGHT, LocalCopy, Minted, Operation, OperationKind, Origin, WriteOp, WriteStage,
        remaining_ms, take as take_member,
    },
    protocol::message::{OpId, Terms, WriteVerdict},
    protocol::outbox::Event,
    protocol::request::{Ack, Op, Outcome, Rejected, Reply, Request, WriteAnswer},
    protocol::task::{Members, Waiter},
    records::slot::Slot,
    records::storage::SpaceUse,
    records::version::Payload,
};
use alloc::{boxed::Box, sync::Arc};
use core::mem::take;
use listed::ListedDeletes;

impl Coordinator {
    pub(super) fn begin_write(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        if let Op::DeleteListed { .. } = request.op {
            return ListedDeletes::of(self).begin(origin, slot, request, cx);
        }
        let usage = SpaceUse::of_write(!matches!(request.op, Op::Delete { .. }));
        if let Err(reason) = self.stand_ins.required_to_write(request.level, slot, usage, cx) {
            return origin.reply(Outcome::Rejected(reason), cx);
        }
        let key = request.key.clone();
        let op = self.insert_write(origin, slot, request, cx);
        self.lines.push(&key, op);
        self.advance_line(&key, cx);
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
            | Op::DeleteListed { .. }
            | Op::Sweep { .. } => {
                unreachable!("only `SET` and `DEL` are begun as writes")
            }
        };
        let kind = OperationKind::Write(Box::new(WriteOp::new(basis, payload)));
        self.operations.insert(Operation::new(origin, (slot, key), level, timeout_ms, kind, cx))
    }

    /// A write could not be created, so nothing was applied.
    pub(crate) fn write_rejected(&mut self, op: OpId, reason: Rejected, cx: &mut Context<'_>) {
        self.finish(op, Outcome::Rejected(reason), cx);
    }

    /// The deadline of a write has passed.
    pub(super) fn write_timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let write = self.operations.in_flight(op).kind.write();
        let acked = write.acks.len();
        match write.stage {
            WriteStage::Offered(_) if cx.config.bug.is(Bug::OfferStoredAtDeadline) => {
                self.offer_accepted(op, cx)
            }
            WriteStage::Offered(_) | WriteStage::Sent(_) => {}
            _ => return self.write_rejected(op, Rejected::Overloaded, cx),
        }
        if let Some(unknown) = self.operations.get(op).map(|it| it.unknown(acked)) {
            self.finish(op, unknown, cx);
        }
    }

    /// A write ends without its acknowledgements. Those that it has replaced end with it.
    pub(super) fn write_ended(
        &mut self,
        op: OpId,
        key: &bytes::Bytes,
        write: &WriteOp,
        outcome: &Outcome,
        cx: &mut Context<'_>,
    ) {
        if let WriteStage::Offered(_) = write.stage {
            Offers::abandon(key, cx);
            self.lines.resume(key, cx);
        }
        self.lines.remove(key, op, &mut self.operations, cx);
        write.followers.iter().for_each(|follower| self.finish(*follower, outcome.clone(), cx));
    }

    /// The time of a write is final: sends it to the owners of the present layout that do not have it as an offer, and counts this
    /// server's own copy. `overwrite`: the fast path's form of the write.
    pub(super) fn send_write(
        &mut self,
        op: OpId,
        minted: Minted,
        overwrite: Option<Overwrite>,
        cx: &mut Context<'_>,
    ) {
        let operation = self.operations.in_flight(op);
        let (slot, level, me) = (operation.slot, operation.level, cx.config.me);
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let write = operation.kind.write();
        // Under a new layout this server may no longer be the owner or stand-in that it was when it minted the write. Then no read would
        // find its copy, so the copy does not count.
        let own = match minted.copy {
            LocalCopy::Hint(_) => !level.is_owners_only() && cx.stands_in(slot),
            LocalCopy::Record(_) | LocalCopy::Storing => cx.owns(slot) && !cx.withholds(slot),
            LocalCopy::Missing => false,
        };
        let (copy, sent) = (minted.copy, minted.write.clone());
        write.stage = WriteStage::Sent(minted);
        let owners = cx.counted_owners(slot);
        let mut up: Members = owners.iter().copied().filter(|&o| o != me && cx.liveness.is_up(o)).collect();
        write.outstanding = up.clone();
        if own {
            write.outstanding.push(me);
        }
        write.sent_ms = cx.now.mono_ms;
        // Usually enough owners are expected to take the write, so no stand-in is needed.
        let expected = up.iter().filter(|&&owner| cx.is_live(owner)).count() + usize::from(own);
        up.retain(|owner| !write.offered_to.contains(owner));
        let owners_suffice = own
            && !write.hedged
            && expected >= operation.required
            && cx.layout_record.next().is_none()
            && !level.need.is_by_dc();
        match overwrite.filter(|_| cx.has_one_dc()) {
            Some(it) => {
                cx.send_all(up, Some(slot), left_ms, it.into_body(op, Terms::Store, sent.key.clone()))
            }
            None => write.relays = Relays::send(up, slot, left_ms, op, sent, cx),
        }
        if !owners_suffice {
            operation.hint_if_needed(op, cx);
        }
        if let (true, LocalCopy::Record(lsn) | LocalCopy::Hint(lsn)) = (own, copy) {
            self.count_own(op, lsn, cx);
        }
        if !owners_suffice {
            self.end_if_no_quorum(op, cx);
        }
    }

    /// Counts this server's copy of a write, once the commit log has made it durable.
    pub(super) fn count_own(&mut self, op: OpId, lsn: Lsn, cx: &mut Context<'_>) {
        match cx.may_answer(lsn) {
            true => self.write_acked(op, cx.config.me, cx.answers_are_durable(), false, cx),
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
        if let WriteVerdict::Accepted | WriteVerdict::Taken { .. } = verdict
            && self.operations.fast_accepted(op, from, cx)
        {
            if !self.lines.is_empty() {
                self.lines.resume(&self.operations.get(op).expect(IN_FLIGHT).key, cx);
            }
        } else if self.operations.write(op).is_some_and(|write| matches!(write.stage, WriteStage::Offered(_)))
        {
            self.offer_answered(op, from, Some(&verdict), cx);
        }
        match verdict {
            WriteVerdict::Taken { durable, is_beaten } => self.write_acked(op, from, durable, is_beaten, cx),
            WriteVerdict::Accepted => {}
            // Another owner has accepted the write, so this one must take it too.
            WriteVerdict::Declined(_) => {
                if self.operations.write(op).is_some_and(|write| take_member(&mut write.offered_to, from)) {
                    self.resend(op, from, cx);
                }
            }
            WriteVerdict::TooOld => self.resends.push((op, from)),
            WriteVerdict::Refused => self.write_failed(op, from, cx),
            WriteVerdict::NoRoom => {
                if let Some(slot) = self.slot_of(op) {
                    self.stand_ins.note_refusal(slot, from, cx);
                }
                self.write_failed(op, from, cx);
            }
        }
    }

    /// A replica or stand-in has the write.
    #[inline]
    pub(crate) fn write_acked(
        &mut self,
        op: OpId,
        from: MemberNumber,
        durable: bool,
        is_beaten: bool,
        cx: &mut Context<'_>,
    ) {
        if self.operations.fast_acked(op, Ack { member: from, owner: true, durable }, cx) {
            return;
        }
        let Some(Operation { slot, level, kind: OperationKind::Write(write), .. }) =
            self.operations.expand_mut(op)
        else {
            return ListedDeletes::of(self).answered(op, from, Some(durable), cx);
        };
        if !take_member(&mut write.outstanding, from) {
            return;
        }
        take_member(&mut write.offered_to, from);
        // A receipt with a majority of owners promises that no earlier write wins.
        let owner =
            cx.layout_record.holders(*slot).contains(&from) && !(is_beaten && write.check == Check::Waived);
        if is_beaten && !cx.overlaps(*slot, level.need) {
            cx.out.events.push(Event::BeatenBelowMajority);
        }
        write.acks.push(Ack { member: from, owner, durable });
        self.advance_write(op, cx);
    }

    /// Answers a write if it has enough acknowledgements. Ends it if it cannot get them.
    fn advance_write(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (required, slot, level) = (operation.required, operation.slot, operation.level);
        let write = operation.kind.write();
        match cx.tally(slot, level, acked(write, &write.acks)) < enough(required, cx) {
            true => self.end_if_no_quorum(op, cx),
            false => self.write_done(op, cx),
        }
    }

    /// Completes a write: replies to its client and its followers, and sends hints for owners that are down.
    fn write_done(&mut self, op: OpId, cx: &mut Context<'_>) {
        let mut operation = self.operations.remove(op).expect(IN_FLIGHT);
        let write = operation.kind.write();
        let minted = Arc::clone(&write.minted().expect("only a write that was sent is acknowledged").write);
        for follower in take(&mut write.followers) {
            // A follower may have ended at its own deadline.
            let Some(mut follower) = self.operations.remove(follower) else { continue };
            let receipt = follower.receipt(write.acks.clone());
            let WriteOp { stage: WriteStage::Replaced(own), existed, .. } = follower.kind.write() else {
                unreachable!("a follower is replaced")
            };
            // The owners have checked only the time of the write that was sent.
            let answer =
                WriteAnswer { time: minted.time, reply: own.reply().into(), existed: *existed, receipt };
            follower.origin.reply(Outcome::Written(answer), cx);
        }
        write.hint_down_owners(operation.slot, cx);
        self.pending_relays.keep(op, operation.slot, write, cx);
        let (acks, existed) = (take(&mut write.acks), write.existed);
        let answer = WriteAnswer {
            time: minted.time,
            reply: Reply::To(minted),
            existed,
            receipt: operation.receipt(acks),
        };
        operation.origin.reply(Outcome::Written(answer), cx);
    }

    /// A replica or stand-in will not take the write.
    pub(crate) fn write_failed(&mut self, op: OpId, member: MemberNumber, cx: &mut Context<'_>) {
        let Some(write) = self.operations.write(op) else {
            return ListedDeletes::of(self).answered(op, member, None, cx);
        };
        match write.stage {
            WriteStage::Offered(_) => return self.offer_answered(op, member, None, cx),
            WriteStage::Sent(_) => {}
            _ => return,
        }
        take_member(&mut write.offered_to, member);
        take_member(&mut write.outstanding, member);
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
        if cx.tally(slot, level, expected) >= required {
            return;
        }
        let outcome = operation.unknown(write.acks.len());
        self.finish(op, outcome, cx);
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
