//! Offers: a linearizable plain write in one round trip (rule R121).
//!
//! A write may enter a record only if its time is above the marks that a majority had after the write began. The coordinator mints the write
//! above its own mark, and *offers* it to the owners that complete a majority. An owner stores it only if it is above that owner's mark too.
//!
//! | answers | what follows |
//! |---|---|
//! | one owner accepts | The coordinator stores the write, and all other owners get it unconditionally |
//! | all decline | The write exists nowhere, and their answers were its read phase. It is minted again |
//! | some decline, the others are silent | The write may exist, and may be too low. The outcome is unknown |

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    local::replica::fast,
    local::replica::{Context, Current, Offers, Overwrite},
    operations::roles::healthy_stand_ins,
    operations::stand_in::coordinates_as_stand_in,
    operations::{
        Again, Check, LocalCopy, Minted, Offer, Operation, OperationKind, WriteStage, remaining_ms, take,
    },
    protocol::message::{Body, OpId, Terms, WriteVerdict},
    protocol::outbox::Event,
    protocol::request::{Basis, Level, Need},
    protocol::task::{Members, Task},
    records::slot::Slot,
    records::version::{Token, Write},
    requests::Coordinator,
};
use alloc::sync::Arc;

/// How a write gets its place among the writes of its key.
#[derive(Debug)]
pub(crate) enum Plan {
    /// The write is offered to these owners. Each of them is a majority together with this server.
    Offer(Members),
    /// A majority is asked for its marks first.
    ReadPhase,
    /// Too few owners answer, so the later time wins.
    Waive,
    /// The write needs no check, or has had it.
    Store,
}

impl Plan {
    /// The plan for a plain write.
    pub(crate) fn of(slot: Slot, level: Level, check: &Check, cx: &Context<'_>) -> Plan {
        let (majority, me) = (majority(level), cx.config.me);
        let is_alone = cx.layout.owners(slot).len() == 1
            || level.need == Need::LocalQuorum && cx.needed(slot, level.need) == 1;
        match check {
            _ if is_alone || !cx.overlaps(slot, level.need) || cx.config.bug.is(Bug::MarkNotAsked) => {
                return Plan::Store;
            }
            Check::Passed(epoch, _) if *epoch == cx.layout.epoch() => return Plan::Store,
            Check::Waived => return Plan::Store,
            Check::Due | Check::ByReadPhase | Check::Passed(..) => {}
        }
        let needed = cx.needed(slot, majority.need);
        let live = cx.counted_owners(slot).iter().copied().filter(|owner| cx.is_live(*owner));
        if !level.is_owners_only() && cx.tally(slot, majority, live.clone()) < needed {
            return Plan::Waive;
        }
        if *check == Check::ByReadPhase || !cx.owns(slot) || !Offers::may_check(slot, cx) {
            return Plan::ReadPhase;
        }
        let completes = |owner: &MemberNumber| {
            *owner != me && cx.tally(slot, majority, [me, *owner].into_iter()) >= needed
        };
        let recipients: Members = live.filter(completes).collect();
        if recipients.is_empty() { Plan::ReadPhase } else { Plan::Offer(recipients) }
    }
}

impl Operation {
    /// The plan for a write that is not minted yet.
    pub(crate) fn plan(&self, cx: &Context<'_>) -> Plan {
        match &self.kind {
            OperationKind::Write(write) if write.basis == Basis::Plain => {
                Plan::of(self.slot, self.level, &write.check, cx)
            }
            _ => Plan::Store,
        }
    }

    /// Whether this server is still one that mints the write.
    pub(crate) fn may_mint(&self, cx: &Context<'_>) -> bool {
        cx.owns(self.slot) || coordinates_as_stand_in(self.level, self.slot, cx)
    }

    /// Whether a write may go on without its check if the owners do not answer.
    pub(super) fn may_waive(&self, cx: &Context<'_>) -> bool {
        !self.level.is_owners_only() || cx.config.bug.is(Bug::StrictCheckWaived)
    }

    /// Whether a write stops waiting for slow owners. Without stand-ins it would still need their acknowledgements.
    pub(crate) fn waives_when_slow(&self, cx: &Context<'_>) -> bool {
        let has_stand_in = healthy_stand_ins(self.slot, cx).next().is_some();
        self.may_waive(cx) && (has_stand_in || cx.config.bug.is(Bug::StrictCheckWaived))
    }
}

/// The majority whose marks a write must be above. What a local quorum has written may be unknown to a majority of all owners.
pub(crate) fn majority(level: Level) -> Level {
    // A sloppy read could count stand-ins, or stop waiting for a proposal whose client has its answer.
    Level { need: if level.need.is_by_dc() { level.need } else { Need::Quorum }, strict: true }
}

/// Two prompt owners acknowledge a write sooner than this server could sync it after their answer. Otherwise its own copy is needed.
#[inline]
pub(crate) fn terms(recipients: &[MemberNumber], cx: &Context<'_>) -> Terms {
    let is_prompt = |owner: MemberNumber| !cx.is_unfit(owner) && !cx.is_late(owner);
    match *recipients {
        [one, other] if is_prompt(one) && is_prompt(other) && cx.is_near(one) == cx.is_near(other) => {
            Terms::Offer
        }
        _ => Terms::EagerOffer,
    }
}

impl Coordinator {
    /// Offers a write that is minted and not stored. It is sent once: an owner that had accepted it would decline a second copy.
    pub(crate) fn offer(
        &mut self,
        op: OpId,
        recipients: Members,
        write: Arc<Write>,
        overwrite: Option<Overwrite>,
        cx: &mut Context<'_>,
    ) {
        let operation = self.operations.in_flight(op);
        let (slot, left_ms) = (operation.slot, remaining_ms(operation.deadline_ms, cx.now.mono_ms));
        Offers::open(&operation.key, write.dot, cx);
        let terms = terms(&recipients, cx);
        let body = match overwrite.clone() {
            Some(overwrite) => overwrite.into_body(op, terms, operation.key.clone()),
            None => Body::Write { op, terms, write: Arc::clone(&write) },
        };
        cx.send_all(recipients.clone(), Some(slot), left_ms, body);
        if cx.config.bug.is(Bug::KnownOfferDeclined) {
            cx.send_all(
                recipients.clone(),
                Some(slot),
                left_ms,
                Body::Write { op, terms, write: Arc::clone(&write) },
            );
        }
        let state = operation.kind.write();
        (state.stage, state.offered_to) = (Offer::stage(write, overwrite), recipients);
    }

    /// Counts an answer to an offer that no owner has accepted so far. `None`: the answer is lost.
    pub(crate) fn offer_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        verdict: Option<&WriteVerdict>,
        cx: &mut Context<'_>,
    ) {
        let operation = self.operations.in_flight(op);
        let (may_waive, write) = (operation.may_waive(cx), operation.kind.write());
        let WriteStage::Offered(offer) = &mut write.stage else {
            unreachable!("the caller has checked the stage")
        };
        if !write.offered_to.contains(&from) {
            return;
        }
        match verdict {
            Some(WriteVerdict::Accepted | WriteVerdict::Taken { .. }) => return self.offer_accepted(op, cx),
            Some(WriteVerdict::Declined(above)) => {
                offer.is_declined = true;
                above.iter().for_each(|above| learn(&mut offer.learned, above));
            }
            // A damaged owner withdraws its acknowledgement, but may have passed the write on.
            Some(WriteVerdict::Refused | WriteVerdict::TooOld | WriteVerdict::NoRoom) | None => {
                offer.may_exist = true
            }
        }
        take(&mut write.offered_to, from);
        let is_hasty = cx.config.bug.mints_hastily() && offer.learned.is_some();
        if is_hasty || write.offered_to.is_empty() && !offer.may_exist {
            self.offer_declined(op, cx);
        } else if write.offered_to.is_empty() && may_waive && offer.learned.is_none() {
            write.check = Check::Waived;
            self.offer_accepted(op, cx);
        } else if write.offered_to.is_empty() {
            let unknown = operation.unknown(0);
            self.finish(op, unknown, cx);
        }
    }

    /// An owner judges an offer only under the layout of the offer, so its verdict holds whatever layouts the two servers have now. Its
    /// acknowledgement does not.
    pub(crate) fn offer_answered_under_other_layout(
        &mut self,
        op: OpId,
        from: MemberNumber,
        verdict: WriteVerdict,
        cx: &mut Context<'_>,
    ) {
        if !self.operations.write(op).is_some_and(|write| write.offered_to.contains(&from)) {
            return;
        }
        if let WriteVerdict::Taken { .. } = verdict {
            self.write_answered(op, from, WriteVerdict::Accepted, cx);
            return self.write_answered(op, from, WriteVerdict::Declined(None), cx);
        }
        self.write_answered(op, from, verdict, cx);
    }

    /// The owners of a sloppy write are slow: it goes on with stand-ins, unless it is known to lose.
    pub(crate) fn hedge_offer(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (may_waive, waives) = (operation.may_waive(cx), operation.waives_when_slow(cx));
        let write = operation.kind.write();
        // An owner that rebuilds the slot declines, but can stand in.
        if matches!(&write.stage, WriteStage::Offered(offer) if offer.learned.is_none() && (waives || may_waive && offer.is_declined))
        {
            (write.check, write.hedged) = (Check::Waived, true);
            self.offer_accepted(op, cx);
        }
    }

    /// The time of an offered write is final: this server stores it, and sends it to the owners that lack it.
    pub(super) fn offer_accepted(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (slot, key) = (operation.slot, operation.key.clone());
        let WriteStage::Offered(offer) =
            core::mem::replace(&mut operation.kind.write().stage, WriteStage::Minting)
        else {
            unreachable!("the caller has checked the stage")
        };
        let Offer { write, overwrite, .. } = *offer;
        let copy = match overwrite.map(|it| fast::store_overwrite((slot, &key), it.parts(), cx)) {
            Some(Ok(lsn)) => {
                Offers::close(&key, cx);
                self.lines.resume(&key, cx);
                LocalCopy::Record(lsn)
            }
            _ => {
                cx.look_up(slot, key, Task::StoreOffered(op, Arc::clone(&write)));
                LocalCopy::Storing
            }
        };
        self.send_write(op, Minted { write, copy }, None, cx);
    }

    /// Joins an accepted write into this server's record. `None`: that cannot be read. The operation may have ended.
    pub(crate) fn store_offered(
        &mut self,
        op: OpId,
        slot: Slot,
        write: &Write,
        current: Option<Current>,
        cx: &mut Context<'_>,
    ) {
        let lsn = Offers::store(slot, write, current, cx);
        self.lines.resume(&write.key, cx);
        let Some(WriteStage::Sent(minted)) = self.operations.write(op).map(|it| &mut it.stage) else {
            return;
        };
        minted.copy = lsn.map_or(LocalCopy::Missing, LocalCopy::Record);
        match lsn {
            Some(lsn) => self.count_own(op, lsn, cx),
            None => self.write_failed(op, cx.config.me, cx),
        }
    }

    /// All recipients have declined: the write and those that it has replaced return to the front of their line.
    fn offer_declined(&mut self, op: OpId, cx: &mut Context<'_>) {
        // Under a new id, the owners take the next attempt for no duplicate.
        let op = self.operations.rename(op);
        let operation = self.operations.in_flight(op);
        let (key, write) = (operation.key.clone(), operation.kind.write());
        let WriteStage::Offered(offer) = core::mem::replace(&mut write.stage, WriteStage::Waiting) else {
            unreachable!("the caller has checked the stage")
        };
        write.offered_to.clear();
        let check =
            offer.learned.map_or(Check::ByReadPhase, |learned| Check::Passed(offer.write.epoch, learned));
        let mut group = core::mem::take(&mut write.followers);
        group.push(op);
        // These bugs leave the write at an owner, and with its dot reused they would be found too easily.
        match cx.config.bug.mints_hastily() {
            true => Offers::abandon(&key, cx),
            false => Offers::close(&key, cx),
        }
        cx.out.events.push(Event::OfferDeclined);
        for &op in group.iter().rev() {
            let Some(write) = self.operations.write(op) else { continue };
            (write.stage, write.check) = (WriteStage::Waiting, check.clone());
            match cx.config.bug.is(Bug::DeclinedWriteGoesLast) {
                true => self.lines.push(&key, op),
                false => self.lines.push_front(&key, op),
            }
        }
        // A new layout may have taken the slot away during the offer.
        for op in group {
            if self.operations.get(op).is_some_and(|it| !it.may_mint(cx)) {
                self.requeue(op, Again::Soon, cx);
            }
        }
        self.lines.resume(&key, cx);
    }
}

/// Merges an owner's context into the contexts that other owners have reported.
fn learn(learned: &mut Option<Token>, token: &Token) {
    let known = learned.get_or_insert(Token::EMPTY);
    known.seen.union(&token.seen);
    known.mark = known.mark.max(token.mark);
    known.hi = known.hi.max(token.hi);
}
