//! The prepare phase: a majority promises to accept no proposal with a lower ballot, and returns its records of the key.

use super::{Proposer, next_number};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    bug::Bug,
    local::replica::Context,
    protocol::message::{Body, OpId, StampedRecord, Vote, Watermarks},
    protocol::task::{Members, Requester},
    records::slot::Slot,
    records::version::{Record, Write},
    requests::coordinator::{
        remaining_ms,
        rmw::{Base, Phase, Prepare, Results},
        roles::voters,
    },
};
use alloc::{boxed::Box, sync::Arc};
use bytes::Bytes;

/// What a prepare has found besides the value.
#[derive(Clone, Copy, Debug)]
pub(super) struct PrepareResult {
    /// All promises carry the same record.
    pub(super) is_agreed: bool,
    /// The value comes from a proposal that may not be decided.
    pub(super) is_open: bool,
    /// Requests up to this arrival number arrived before the prepare was sent.
    pub(super) arrivals: u64,
}

/// How far a ballot goes beyond the number that has preempted its last round: nothing at first, then up to a millisecond.
///
/// While ballots are ahead of the clock, as after a restart, they rise only by counting. The ballots of other keys may then raise an
/// owner's floor during each back-off, and the next higher ballot would be preempted again and again.
pub(super) fn ballot_margin(failures: u8) -> u64 {
    if failures < 4 { 0 } else { crate::local::replica::PROPOSALS_PER_PROMISE << failures.min(8) }
}

impl Proposer<'_> {
    /// Asks all owners for a promise.
    pub(super) fn send_prepare(&mut self, op: OpId, cx: &mut Context<'_>) {
        if !self.may_begin_round(op, cx) {
            return;
        }
        let operation = self.operations.in_flight(op);
        let (slot, key, deadline_ms) = (operation.slot, operation.key.clone(), operation.deadline_ms);
        let rmw = operation.kind.rmw();
        let number = self.paxos.next_ballot(rmw.preempted.saturating_add(ballot_margin(rmw.failures)), cx);
        let watermarks = known_watermarks(slot, rmw.watermarks, cx);
        let mut outstanding = voters(slot, cx);
        if cx.tally(slot, operation.level, outstanding.iter().copied()) < operation.required {
            rmw.failures = rmw.failures.saturating_add(1);
            return self.back_off(op, cx);
        }
        rmw.retry_ms = None;
        rmw.phase = Phase::Prepare(Box::new(Prepare {
            number,
            watermarks,
            arrivals: self.paxos.arrivals,
            outstanding: outstanding.clone(),
            promised: Members::new(),
            base: Record::default(),
            same: None,
            accepted: None,
        }));
        let votes_here = outstanding.contains(&cx.config.me);
        outstanding.retain(|member| *member != cx.config.me);
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        cx.send_all(
            outstanding,
            Some(slot),
            left_ms,
            Body::Prepare { op, number, watermarks, key: key.clone() },
        );
        if votes_here {
            cx.promise(own_requester(op, cx), slot, key, number, watermarks);
        }
    }

    /// Counts an answer to the prepare. Returns the results of the group if they are final without a write.
    pub(super) fn prepare_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Vote,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        let operation = self.operations.in_flight(op);
        let (slot, level, required) = (operation.slot, operation.level, operation.required);
        let rmw = operation.kind.rmw();
        let Phase::Prepare(prepare) = &mut rmw.phase else {
            unreachable!("the caller has checked the phase")
        };
        prepare.outstanding.retain(|member| *member != from);
        let ballot = Dot { actor: Actor::decider(cx.layout.epoch()), counter: prepare.number };
        match vote {
            // An owner may accept a proposal without a promise, so its accepted proposal can be at or above this ballot.
            Vote::Promised { accepted: Some(write), .. } if write.dot >= ballot => {
                rmw.preempted = rmw.preempted.max(write.dot.counter);
            }
            Vote::Promised { record: StampedRecord { stamp, .. }, .. }
                if stamp.watermark > prepare.watermarks.watermark && stamp.epoch == cx.layout.epoch() =>
            {
                // This owner has a higher GC watermark, and may have collected what other owners sent. So the prepare is repeated.
                rmw.watermarks =
                    learn_watermarks(slot, Watermarks { fence: stamp.fence, watermark: stamp.watermark }, cx);
                self.send_prepare(op, cx);
                return None;
            }
            Vote::Promised { record, accepted } => {
                prepare.take(from, (slot, &operation.key), record, accepted, cx);
            }
            Vote::Preempted { number } => rmw.preempted = rmw.preempted.max(number),
            Vote::Accepted | Vote::Uncovered(_) | Vote::Refused => {}
        }
        if cx.tally(slot, level, prepare.promised.iter().copied()) >= required {
            return self.prepared(op, cx);
        }
        let may_succeed =
            cx.tally(slot, level, prepare.promised.iter().chain(&prepare.outstanding).copied()) >= required;
        if !may_succeed || !prepare.promised.contains(&from) {
            self.round_refused(op, may_succeed, cx);
        }
        None
    }

    /// A majority has promised: proposes the request, together with the requests queued behind it.
    fn prepared(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<Results> {
        let rmw = self.operations.in_flight(op).kind.rmw();
        let Phase::Prepare(prepare) = core::mem::replace(&mut rmw.phase, Phase::Backoff) else {
            unreachable!("the caller has checked the phase")
        };
        let Prepare { number, watermarks, arrivals, base: mut record, same, accepted, .. } = *prepare;
        if !rmw.attempts.is_empty() {
            for version in &record.versions {
                rmw.attempts.note(version.dot, &version.ctx, version.cmark.flatten());
            }
            if let Some(write) = &accepted {
                rmw.attempts.note(write.dot, &write.ctx, write.cmark);
            }
        }
        // An accepted proposal that is in no record may have been decided. So it is the current value, unless a later decision or plain
        // write is known.
        let decided = record.last_decided();
        let is_open = accepted.as_ref().is_some_and(|write| Some(write.dot) > decided);
        let last = accepted.filter(|write| Some(write.dot) >= decided);
        let is_unclear = last.is_some_and(|write| adopt(&write, is_open, &mut record, cx));
        if let Some((_, retries)) = &mut record.retries {
            Arc::make_mut(retries).prepare_next_write(is_unclear, cx.now.wall_ms);
        }
        let base = Base { record, watermarks, is_current: false, tries: 1 };
        self.propose(
            op,
            next_number(number),
            base,
            Some(PrepareResult { is_agreed: same.is_some(), is_open, arrivals }),
            cx,
        )
    }
}

impl Prepare {
    /// Counts a promise, unless its record must not be joined (rule R5).
    fn take(
        &mut self,
        from: MemberNumber,
        (slot, key): (Slot, &Bytes),
        StampedRecord { stamp, record }: StampedRecord,
        accepted: Option<Arc<Write>>,
        cx: &mut Context<'_>,
    ) {
        let valid = stamp.epoch == cx.layout.epoch()
            && cx.incarnations.accept(stamp.sender, stamp.incarnation)
            && stamp.watermark == self.watermarks.watermark;
        if !valid {
            return;
        }
        let Ok(theirs) = Record::decode(record) else { return };
        let digest = cx.layout.spec().digest_key.digest(slot, key, &theirs);
        self.same =
            if self.promised.is_empty() { Some(digest) } else { self.same.filter(|same| *same == digest) };
        self.base.join(&theirs);
        self.promised.push(from);
        let dot = |write: &Write| write.dot;
        if accepted.as_deref().map(dot) > self.accepted.as_deref().map(dot) {
            self.accepted = accepted;
        }
    }
}

/// Adopts the highest accepted proposal. `is_open`: no record has it, so it may or may not be decided. Otherwise it was decided, but the
/// records may lack its retry tokens. Returns whether the replies to its requests are unclear, because the proposal did not know a write
/// that may have preceded them.
fn adopt(write: &Write, is_open: bool, base: &mut Record, cx: &Context<'_>) -> bool {
    let knows_all = base.seen.is_subset(&write.delta().seen) || cx.config.bug.is(Bug::AnswersStay);
    let before = base.retries.clone();
    match is_open {
        true => base.join_write(write),
        false => base.join_retries(write.named_retries().as_ref()),
    }
    if cx.config.bug.is(Bug::RetriesNotAdopted) {
        base.retries = before;
    }
    is_open && !knows_all && base.retries.as_ref().is_some_and(|(by, _)| *by == write.dot)
}

/// The watermarks of this server, or the higher ones that owners have reported.
pub(super) fn known_watermarks(slot: Slot, reported: Watermarks, cx: &Context<'_>) -> Watermarks {
    let own = if cx.holds(slot) { cx.watermarks(slot) } else { reported };
    Watermarks { fence: own.fence.max(reported.fence), watermark: own.watermark.max(reported.watermark) }
}

/// Raises this server's watermarks to those that an owner has reported, unless this server does not keep the slot.
pub(super) fn learn_watermarks(slot: Slot, reported: Watermarks, cx: &mut Context<'_>) -> Watermarks {
    if cx.holds(slot) {
        cx.raise_watermarks(slot, reported);
    }
    reported
}

/// This server as the sender of a message to its own acceptor.
pub(super) fn own_requester(op: OpId, cx: &Context<'_>) -> Requester {
    Requester { from: cx.config.me, op, until_ms: u64::MAX }
}
