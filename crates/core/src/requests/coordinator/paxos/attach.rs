//! Attached proposals: with three owners the proposal travels with the prepare, so a cold key takes one round trip (rule R43).
//!
//! The proposer promises to itself, and computes the proposal from its own record. An owner with the same record completes the majority of
//! the prepare, and accepts at once. From then on the round is an accept phase with two differences:
//!
//! - The proposer votes last, and not at all if both other owners accept in time.
//! - If an owner declines before any has accepted, its answer is a promise, and the round becomes a prepare phase.

use super::{
    Proposer,
    accept::{Group, show_to_stopping},
    prepare::own_requester,
};
use crate::{
    base::ids::{Actor, MemberNumber},
    bug::Bug,
    limits::ATTACHING_OWNERS,
    local::replica::{Context, Current, RecordUse, Replaced},
    protocol::message::{Body, OpId, Vote},
    protocol::task::{Members, Task},
    records::version::{Payload, RecordHeader},
    records::{slot::Slot, storage::SpaceUse},
    requests::coordinator::{
        operation::Operation,
        remaining_ms,
        rmw::{Accept, Attachment, Base, Phase, Prepare, Results, request::apply},
        roles::{has_space, voters},
    },
    requests::expiry::is_expiry_in_doubt,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};

/// After one owner has accepted, the proposer waits this long for the other before it votes itself, in milliseconds.
pub(super) const SECOND_OWNER_MS: u64 = 5;
/// After such a wait has timed out, the proposer votes without waiting for this long, in milliseconds.
const VOTE_AT_ONCE_MS: u64 = 100;

/// Numbers about attached proposals, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AttachedStats {
    /// Proposals that were sent with their prepare.
    pub sent: u64,
    /// Attached proposals whose round has ended without a decision.
    pub declined: u64,
}

/// The attached proposals that one owner has accepted, and that wait for the other. If both accept, the proposer need not store the proposal.
#[derive(Debug, Default)]
pub(super) struct DeferredVotes {
    /// Each proposal with the time of its first acceptance, in monotonic milliseconds. Those that have ended are removed at the next tick.
    waiting: Vec<(u64, OpId)>,
    /// No vote is deferred before this time, in monotonic milliseconds.
    from_ms: u64,
    /// Whether the next tick comes soon. While a shard is idle, ticks are too rare to end the wait in time.
    ticks_soon: bool,
}

impl DeferredVotes {
    /// Lets this server's vote on a proposal wait for the answer of an owner. False: it must not wait.
    pub(super) fn defer(&mut self, op: OpId, owner: MemberNumber, cx: &Context<'_>) -> bool {
        let may_wait = self.may_wait(owner, cx);
        if may_wait {
            self.waiting.push((cx.now.mono_ms, op));
        }
        may_wait
    }

    /// A wait for the second owner has timed out.
    pub(super) fn pause(&mut self, now_ms: u64) {
        self.from_ms = now_ms + VOTE_AT_ONCE_MS;
    }

    /// Whether an owner is likely to answer in time.
    #[inline(always)]
    pub(super) fn may_wait(&self, owner: MemberNumber, cx: &Context<'_>) -> bool {
        self.ticks_soon
            && cx.now.mono_ms >= self.from_ms
            && self.waiting.len() < cx.config.capacity.operations
            && cx.is_live(owner)
            && cx.is_near(owner)
            && !cx.is_slow(owner)
            && !cx.is_straggler(owner)
    }
}

/// The number of this server's attached proposal under a ballot. Two owners may attach under the same ballot, and their proposals must not
/// have the same dot. `None` if this server is no owner.
pub(super) fn attached_number(ballot: u64, slot: Slot, cx: &Context<'_>) -> Option<u64> {
    let place = cx.layout.owner_set(slot).iter().position(|owner| *owner == cx.config.me)?;
    Some(ballot + 1 + place as u64)
}

/// Whether the proposal of an operation may be attached: this server and any other owner are enough for its level.
pub(super) fn may_attach(operation: &Operation, cx: &Context<'_>) -> bool {
    let owners = cx.layout.owner_set(operation.slot).len();
    (owners == ATTACHING_OWNERS && operation.required < owners
        || cx.config.bug.is(Bug::AttachedWithFiveOwners))
        && !operation.level.need.is_by_dc()
        && cx.layout_record.next().is_none()
}

impl Proposer<'_> {
    /// Applies a group to this server's record, and sends the proposal with a prepare. Sends a prepare alone if the group writes nothing,
    /// or if this server's record may not be the present value.
    pub(super) fn attach(&mut self, op: OpId, Current { mut record, .. }: Current, cx: &mut Context<'_>) {
        if !self.may_begin_round(op, cx) {
            return;
        }
        let (operation, _) = self.get(op);
        let (slot, key, me) = (operation.slot, &operation.key, cx.config.me);
        let mut others = voters(slot, cx);
        others.retain(|member| *member != me);
        if cx.acceptor().holds_proposal(slot, key)
            || !may_attach(operation, cx)
            || others.is_empty()
            || is_expiry_in_doubt(&record.versions, cx)
        {
            return self.send_prepare(op, cx);
        }
        let digest = cx.layout.spec().digest_key.digest(slot, key, &record);
        if let Some((_, retries)) = &mut record.retries {
            Arc::make_mut(retries).prepare_next_write(false, cx.now.wall_ms);
        }
        let (Group { requests, .. }, watermarks) = (self.group(op, 0, cx), cx.watermarks(slot));
        let Some(applied) = apply(&requests, (key, &record), watermarks.watermark, cx) else {
            return self.move_to_slot(op, cx);
        };
        let usage = applied.payload.as_ref().map(|payload| SpaceUse::of_write(*payload != Payload::Delete));
        if !usage.is_some_and(|usage| has_space(slot, operation.level, usage.for_key(key), cx)) {
            return self.send_prepare(op, cx);
        }
        let ballot = self.paxos.next_ballot(record.seen.top(Actor::decider(cx.layout.epoch())), cx);
        let (operation, _) = self.get(op);
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let Some(number) = attached_number(ballot, slot, cx) else {
            return self.send_prepare(op, cx);
        };
        if !cx.promise_to_attach(slot, &operation.key, ballot) {
            return self.send_prepare(op, cx);
        }
        let base = Base { record, watermarks, is_current: false, tries: 0 };
        let Some(accept) = self.begin_accept(op, number, base, (applied, &requests), cx) else { return };
        accept.attachment = Some(Attachment::new(digest));
        accept.is_missed = others.len() + 1 < ATTACHING_OWNERS;
        accept.outstanding = others.clone();
        accept.holders = others.clone();
        if accept.is_missed {
            show_to_stopping(op, slot, &accept.proposal.write, left_ms, cx);
        }
        let write = cx.encode_attached(&accept.proposal.write, Some(&accept.base.record));
        cx.send_all(others, Some(slot), left_ms, Body::Attached { op, watermarks, digest, write });
        self.proposal_attached(op, cx);
    }

    /// An attached proposal was sent.
    pub(super) fn proposal_attached(&mut self, op: OpId, cx: &mut Context<'_>) {
        self.paxos.attached.sent += 1;
        if cx.config.bug.is(Bug::ProposerVotesFirst) {
            let operation = self.operations.in_flight(op);
            if let Phase::Accept(accept) = &mut operation.kind.rmw().phase {
                accept.vote_last(op, operation.slot, cx);
            }
        }
    }

    /// Another owner has accepted an attached proposal, so this server may vote: now, or after a short wait for the third owner.
    pub(super) fn consider_own_vote(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let Phase::Accept(accept) = &mut operation.kind.rmw().phase else { return };
        if !matches!(accept.outstanding[..], [other] if self.paxos.deferred_votes.defer(op, other, cx)) {
            accept.vote_last(op, operation.slot, cx);
        }
    }

    /// Time passed: this server votes on the proposals whose second owner is late.
    pub(super) fn cast_deferred_votes(&mut self, cx: &mut Context<'_>) {
        let (DeferredVotes { waiting, from_ms, ticks_soon }, now_ms) =
            (&mut self.paxos.deferred_votes, cx.now.mono_ms);
        *ticks_soon = cx.load.serving;
        let wait_ms = SECOND_OWNER_MS + self.operations.queueing_ms();
        waiting.retain(|&(since_ms, op)| {
            let Some(operation) = self.operations.get_mut(op) else { return false };
            let is_due = since_ms + wait_ms <= now_ms;
            if is_due
                && let Some(Phase::Accept(accept)) = operation.kind.as_rmw().map(|rmw| &mut rmw.phase)
                && accept.lacks_own_vote()
                && !accept.accepted.is_empty()
            {
                *from_ms = now_ms + VOTE_AT_ONCE_MS;
                accept.vote_last(op, operation.slot, cx);
            }
            !is_due
        });
    }

    /// An owner has declined an attached proposal that nobody has accepted so far. Its promise and this server's are those of a prepare, and
    /// the attached proposal is an attempt that the other owner may still accept (rule R39).
    pub(super) fn declined(
        &mut self,
        op: OpId,
        from: MemberNumber,
        promise: Vote,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        self.paxos.attached.declined += 1;
        let rmw = self.operations.in_flight(op).kind.rmw();
        let Phase::Accept(mut accept) = core::mem::replace(&mut rmw.phase, Phase::Backoff) else {
            unreachable!("the caller has checked the phase")
        };
        accept.holders.retain(|member| *member != from);
        rmw.keep_attempt(&mut accept, cx);
        let Accept { proposal, base, outstanding, .. } = *accept;
        rmw.phase = Phase::Prepare(Box::new(Prepare {
            number: proposal.write.dot.counter,
            watermarks: base.watermarks,
            // The group is complete, and all of it had arrived when the proposal was sent.
            arrivals: self.paxos.arrivals,
            outstanding,
            promised: Members::from(&[cx.config.me]),
            base: base.record,
            // This server's record may not be on disk yet, so no request is answered without a write.
            same: None,
            accepted: None,
        }));
        self.prepare_answered(op, from, promise, cx)
    }
}

impl Accept {
    /// Whether the proposal is attached, and this server's vote is still to come.
    pub(super) fn lacks_own_vote(&self) -> bool {
        self.attachment.is_some_and(|attachment| !attachment.has_voted)
    }

    /// This server's record, if it is in memory and still the one that the attached proposal was computed from.
    pub(super) fn replaced_base(&self, slot: Slot, cx: &mut Context<'_>) -> Option<Replaced> {
        let (write, base) = (&self.proposal.write, &self.base.record);
        let header = RecordHeader::of(&cx.fast_record(slot, &write.key, RecordUse::Local).ok()?)?;
        let is_same = header.seen == base.seen && header.mark == base.mark && base.retries.is_none();
        if is_same { Replaced::of(&header, self.attachment?.digest, write) } else { None }
    }

    /// Asks this server's acceptor. It refuses if its promise no longer stands.
    fn vote_last(&mut self, op: OpId, slot: Slot, cx: &mut Context<'_>) {
        if let Some(attachment) = &mut self.attachment {
            attachment.has_voted = true;
        }
        self.outstanding.push(cx.config.me);
        let task = Task::Propose(own_requester(op, cx), Box::new(self.proposal.clone()));
        cx.look_up(slot, self.proposal.write.key.clone(), task);
    }
}
