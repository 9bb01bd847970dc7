//! The accept phase: applies a group to the joined records of a majority, and proposes the result.
//!
//! The proposer votes first. So with three owners one more vote decides, and if both others refuse, only the proposer has stored the
//! proposal, and can withdraw it.

use super::{
    Proposer,
    commit::{accepted, final_write},
    prepare::{PrepareResult, known_watermarks, learn_watermarks, own_requester},
};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    bug::Bug,
    local::replica::{Context, Leases, ObservedSlots, decision, use_of_change},
    protocol::message::{Body, OpId, Vote, Watermarks},
    protocol::request::{Outcome, Rejected, Reply, WriteAnswer},
    protocol::task::{Members, Proposal, Step, Task},
    records::version::{DotSet, Kind, Mark, Payload, Record, Retries, Write},
    records::{slot::Slot, storage::SpaceUse},
    requests::coordinator::{
        operation::{IN_FLIGHT, Operation, OperationKind, Origin, WriteOp},
        remaining_ms,
        rmw::{
            Accept, Base, Phase, Results, RmwResult,
            attempts::AttemptFate,
            request::{Applied, RmwRequest, apply, deletes_from, present, register, repeat},
        },
        roles::{has_space, voters},
    },
    requests::expiry::{has_outrun_clock, is_expiry_in_doubt, needs_tombstone},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

/// The requests of a proposal, in order.
pub(super) struct Group {
    pub(super) requests: Vec<(OpId, RmwRequest)>,
    /// How many of the requests arrived before the prepare was sent.
    early: usize,
}

/// A proposal without its time and its rank among plain writes.
pub(super) struct Draft {
    pub(super) key: Bytes,
    pub(super) number: u64,
    pub(super) ctx: DotSet,
    pub(super) payload: Payload,
    pub(super) retries: Option<Arc<Retries>>,
    /// For a delete: the time before which plain writes lose to it.
    pub(super) deletes_from: Hlc,
}

impl Draft {
    /// The write over a record with these dots, mark and latest time, which was read under this GC watermark. Its time is at least `earliest`.
    #[inline]
    pub(super) fn over(
        self,
        (seen, mark, hi): (&DotSet, Mark, Hlc),
        watermark: Hlc,
        earliest: Hlc,
        cx: &Context<'_>,
    ) -> Write {
        let Draft { key, number, ctx, payload, retries, deletes_from } = self;
        let epoch = cx.layout.epoch();
        let dot = Dot { actor: Actor::decider(epoch), counter: number };
        // Rule R38: like a plain delete, a decided delete wins over earlier plain writes that no owner has yet. Rule R32: without a record,
        // the proposal must win over a tombstone that some owner has not collected yet.
        let collected = if cx.config.bug.is(Bug::CollectedMarkForgotten) { Hlc::ZERO } else { watermark };
        let (marked, source) = mark.unwrap_or((collected, dot));
        let cmark = Some((marked.max(deletes_from), source)).filter(|mark| *mark != (Hlc::ZERO, dot));
        let time = earliest.max(hi.max(watermark).max(deletes_from).next());
        let lo = (seen.top(dot.actor) + 1).min(number);
        Write { key, dot, lo, ctx, cmark, time, kind: Kind::Register, payload, epoch, retries }
    }
}

impl Proposer<'_> {
    /// The group that request `op` leads. Until the first proposal, the requests queued behind `op` join the group.
    pub(super) fn group(&self, op: OpId, arrivals: u64, cx: &Context<'_>) -> Group {
        let mut group = Group { requests: Vec::new(), early: 0 };
        let (leader, first) = self.get(op);
        let queue = self.paxos.queues.iter(&leader.key).take(cx.config.capacity.rmw_batch);
        for next in queue {
            let Some(operation) = self.operations.get(next) else { continue };
            let OperationKind::Rmw(rmw) = &operation.kind else { continue };
            let is_grouped = match first.followers {
                Some(_) => matches!(rmw.phase, Phase::Grouped),
                // The whole group is answered at the leader's level, so all its requests must have that level.
                None => {
                    operation.level == leader.level
                        && first.request.groups_with(&rmw.request)
                        // A follower that needs a batch would make a recovery begin again.
                        && !(leader.origin == Origin::NoClient && self.paxos.batches.has_queue(leader.slot))
                        && !(first.is_left_behind && rmw.request.may_join_batch())
                        && !operation.is_late(cx.now.mono_ms)
                        // On a full disk a pop must not be refused together with a push.
                        && (group.requests.len() != 1 || has_space(leader.slot, leader.level, SpaceUse::Data, cx))
                }
            };
            if next != op && !is_grouped {
                break;
            }
            group.requests.push((next, rmw.request.clone()));
            group.early += usize::from(rmw.arrival <= arrivals || cx.config.bug.is(Bug::LateChangesAnswered));
        }
        group
    }

    /// Applies a group, unless an earlier proposal has done so, and proposes the result. `prepared`: the result of the prepare, for the
    /// first proposal under a promise. Returns the results instead if they are final without a write.
    pub(super) fn propose(
        &mut self,
        op: OpId,
        number: u64,
        mut base: Base,
        prepared: Option<PrepareResult>,
        cx: &mut Context<'_>,
    ) -> Option<Results> {
        if !self.may_begin_round(op, cx) || self.awaits_clocks(op, &base.record, cx) {
            return None;
        }
        let Group { requests, early } = self.group(op, prepared.map_or(0, |prepared| prepared.arrivals), cx);
        base.is_current |= early == requests.len();
        let Operation { key, kind, slot, level, .. } = self.operations.in_flight(op);
        let rmw = kind.rmw();
        let is_decided = prepared.is_some_and(|prepared| !prepared.is_open);
        let is_final = is_decided && rmw.attempts.are_below(base.record.last_decided());
        let watermark = base.watermarks.watermark;
        let (applied, is_repeat) = match rmw.attempts.fate(&base.record, watermark) {
            AttemptFate::Applied(attempt) if !cx.config.bug.is(Bug::AdoptionNotNoticed) => {
                let results =
                    attempt.results.iter().map(|(op, result)| (*op, result.clone().by(&attempt.write)));
                (repeat(results.collect(), &base.record, cx), true)
            }
            AttemptFate::Unclear => {
                self.fate_unclear(op, cx);
                return None;
            }
            AttemptFate::Applied(_) | AttemptFate::NotApplied => {
                if is_final {
                    rmw.attempts.clear();
                }
                match apply(&requests, (key, &base.record), watermark, cx) {
                    Some(applied) => (applied, false),
                    // An earlier proposal of the group must be ruled out first, by deciding the value again.
                    None if rmw.may_take_effect(cx) => {
                        let results = requests.iter().map(|(op, _)| (*op, RmwResult::NotApplied));
                        (repeat(results.collect(), &base.record, cx), false)
                    }
                    None => {
                        self.move_to_slot(op, cx);
                        return None;
                    }
                }
            }
        };
        let is_hot = prepared.is_none() && rmw.followers.is_none();
        if applied.changes_nothing() && is_hot {
            // A hot key, and nothing to write. A prepare reads a majority without a write.
            self.send_prepare(op, cx);
            return None;
        }
        // If all promises carry the same record, a majority had that record when it was asked. The client of an outdated checked write gets
        // a strict read, which needs no such agreement.
        let is_agreed = prepared.is_some_and(|it| it.is_agreed)
            || matches!(applied.results[..], [(_, RmwResult::Outdated)]);
        let expires =
            || needs_tombstone(key, &base.record, cx) && has_space(*slot, *level, SpaceUse::Delete, cx);
        // No promise shows this owner's open proposal if it may not vote, or votes after a majority. Only a later decision ends that.
        let hides_proposal = || cx.acceptor().open_proposal(key).is_some();
        if applied.changes_nothing() && is_final && is_agreed && !expires() && !hides_proposal() {
            // A request that arrived after the prepare may have to see a write that the owners have stored since.
            let answered = if is_repeat { applied.results.len() } else { early };
            return Some(applied.results.into_iter().take(answered).collect());
        }
        let usage = match &applied.payload {
            Some(payload) => use_of_change(key, &base.record, payload),
            None if expires() => SpaceUse::Delete,
            None => SpaceUse::CatchUp,
        };
        if self.may_propose(op, usage, cx) {
            let is_hot = is_hot && self.paxos.hot.deltas_from_ms <= cx.now.mono_ms;
            self.send_accept(op, number, base, is_hot, (applied, &requests), cx);
        }
        None
    }

    /// Leaves a request to another owner, or to a later round, if this server's time must not decide an expiry (rule R76).
    fn awaits_clocks(&mut self, op: OpId, record: &Record, cx: &mut Context<'_>) -> bool {
        if !is_expiry_in_doubt(&record.versions, cx) {
            return false;
        }
        match self.get(op).1.may_take_effect(cx) {
            true => self.back_off(op, cx),
            false => self.end_group(op, Outcome::Rejected(Rejected::NotReady), cx),
        }
        true
    }

    /// Proposes under a promise that this server holds already.
    pub(super) fn propose_again(&mut self, op: OpId, number: u64, base: Base, cx: &mut Context<'_>) {
        let results = self.propose(op, number, base, None, cx);
        assert!(results.is_none(), "only a prepare shows that a value is final");
    }

    /// Proposes the new value of a key.
    fn send_accept(
        &mut self,
        op: OpId,
        number: u64,
        base: Base,
        is_hot: bool,
        group: (Applied, &[(OpId, RmwRequest)]),
        cx: &mut Context<'_>,
    ) {
        let slot = self.get(op).0.slot;
        let Some(accept) = self.begin_accept(op, number, base, group, cx) else { return };
        accept.is_hot = is_hot;
        if !cx.counted_owners(slot).contains(&cx.config.me) {
            return self.ask_other_voters(op, false, cx);
        }
        accept.outstanding.push(cx.config.me);
        let proposal = Box::new(accept.proposal.clone());
        cx.look_up(slot, proposal.write.key.clone(), Task::Propose(own_requester(op, cx), proposal));
    }

    /// Creates the proposal, and enters the accept phase without asking anybody.
    /// `None`: the clock can issue no timestamp, and the request backs off.
    pub(super) fn begin_accept(
        &mut self,
        op: OpId,
        number: u64,
        base: Base,
        (applied, requests): (Applied, &[(OpId, RmwRequest)]),
        cx: &mut Context<'_>,
    ) -> Option<&mut Accept> {
        let Some(clock) = cx.clock.mint(cx.now) else {
            self.back_off(op, cx);
            return None;
        };
        for (follower, _) in requests.iter().skip(1) {
            if let Some(rmw) = self.rmw(*follower) {
                rmw.phase = Phase::Grouped;
            }
        }
        let operation = self.operations.in_flight(op);
        let (slot, key) = (operation.slot, operation.key.clone());
        let rmw = operation.kind.rmw();
        let applies = !applied.changes_nothing();
        let Applied { results, payload, retries, .. } = applied;
        let record = &base.record;
        let repeats = payload.is_none() && !cx.config.bug.is(Bug::SiblingsDecidedAway);
        let deletes_from =
            if payload.is_some() { deletes_from(requests).unwrap_or(Hlc::ZERO) } else { Hlc::ZERO };
        let (ctx, payload) = match payload {
            Some(payload) => (record.seen.clone(), payload),
            None if has_outrun_clock(base.watermarks.watermark, record, cx) => {
                (record.seen.clone(), Payload::Delete)
            }
            None if repeats && !needs_tombstone(&key, record, cx) => {
                (record.seen_without_causal(), register(record, cx))
            }
            None => (record.seen.clone(), present(record, cx)),
        };
        let floor = known_watermarks(slot, rmw.watermarks, cx).fence.max(cx.slot_meta(slot).time_floor);
        let draft = Draft { key, number, ctx, payload, retries, deletes_from };
        let write = draft.over(
            (&record.seen, record.mark, record.hi),
            base.watermarks.watermark,
            clock.max(floor.next()),
            cx,
        );
        // The client of a checked write must learn of every existing value.
        let is_checked = matches!(rmw.request, RmwRequest::Replace(..));
        let current = base.is_current && !is_checked;
        let proposal = Proposal {
            watermark: base.watermarks.watermark,
            repeats,
            current,
            is_compressed: false,
            write: Arc::new(write),
        };
        rmw.followers = Some(requests.iter().skip(1).map(|(follower, _)| *follower).collect());
        rmw.retry_ms = None;
        rmw.phase = Phase::Accept(Box::new(Accept {
            proposal,
            base,
            results,
            applies,
            outstanding: Members::new(),
            accepted: Members::new(),
            holders: Members::new(),
            uncovered: Members::new(),
            needs_prepare: false,
            is_missed: false,
            is_hot: false,
            attachment: None,
        }));
        if let Phase::Accept(accept) = &mut rmw.phase { Some(accept) } else { None }
    }

    /// Whether a request still waits for this server's vote on the proposal with this number.
    pub(crate) fn awaits_own_vote(&mut self, op: OpId, number: u64) -> bool {
        let is_proposed = |accept: &Accept| accept.proposal.write.dot.counter == number;
        self.rmw(op).is_some_and(|rmw| matches!(&rmw.phase, Phase::Accept(accept) if is_proposed(accept)))
    }

    /// Sends a proposal to the other owners, unless it was attached. This server has accepted it, or cannot vote.
    pub(crate) fn ask_other_voters(&mut self, op: OpId, is_held_here: bool, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (slot, level, required) = (operation.slot, operation.level, operation.required);
        let left_ms = remaining_ms(operation.deadline_ms, cx.now.mono_ms);
        let rmw = operation.kind.rmw();
        let Phase::Accept(accept) = &mut rmw.phase else { unreachable!("the caller has checked the phase") };
        if is_held_here {
            accept.holders.push(cx.config.me);
        }
        if accept.attachment.is_some() {
            return;
        }
        let mut others = voters(slot, cx);
        accept.is_missed |= others.len() < cx.counted_owners(slot).len();
        others.retain(|member| *member != cx.config.me);
        if cx.tally(slot, level, others.iter().chain(&accept.holders).copied()) < required {
            return self.round_refused(op, false, cx);
        }
        accept.outstanding.extend(others.iter().copied());
        accept.holders.extend(others.iter().copied());
        let Proposal { watermark, repeats, current, write, .. } = accept.proposal.clone();
        if accept.is_missed {
            show_to_stopping(op, slot, &write, left_ms, cx);
        }
        let compressed = if accept.is_hot { write.compressed(&accept.base.record) } else { None };
        let (is_compressed, write) = (compressed.is_some(), compressed.map_or(write, Arc::new));
        cx.send_all(
            others,
            Some(slot),
            left_ms,
            Body::Accept { op, watermark, repeats, current, is_compressed, write },
        );
    }

    /// Counts an answer to the accept. `vote` is `None` if no answer will come, although the owner may have accepted.
    pub(super) fn accept_answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        vote: Option<Vote>,
        cx: &mut Context<'_>,
    ) {
        let operation = self.operations.in_flight(op);
        let (slot, level, required) = (operation.slot, operation.level, operation.required);
        let rmw = operation.kind.rmw();
        let Phase::Accept(accept) = &mut rmw.phase else { unreachable!("the caller has checked the phase") };
        accept.outstanding.retain(|member| *member != from);
        let was_holder = accept.holders.contains(&from);
        accept.is_missed |= from != cx.config.me && matches!(vote, Some(Vote::Refused) | None);
        let is_refusal = vote.as_ref().is_some_and(|vote| *vote != Vote::Accepted);
        if is_refusal && !cx.config.bug.is(Bug::RefusalLeavesDoubt) {
            accept.holders.retain(|member| *member != from);
        }
        match vote {
            Some(Vote::Accepted) => accept.accepted.push(from),
            Some(Vote::Uncovered(stamped)) => {
                let Watermarks { fence, watermark } = known_watermarks(slot, rmw.watermarks, cx);
                let (fence, watermark) =
                    (fence.max(stamped.stamp.fence), watermark.max(stamped.stamp.watermark));
                rmw.watermarks = learn_watermarks(slot, Watermarks { fence, watermark }, cx);
                match Record::decode(stamped.record) {
                    Ok(record) if stamped.stamp.watermark == accept.base.watermarks.watermark => {
                        accept.base.record.join(&record);
                        accept.uncovered.push(from);
                    }
                    _ => accept.needs_prepare = true,
                }
            }
            Some(Vote::Preempted { number }) => {
                rmw.preempted = rmw.preempted.max(number);
                accept.needs_prepare = true;
            }
            Some(Vote::Refused) if !was_holder && accept.attachment.is_none() => {
                return self.ask_other_voters(op, false, cx);
            }
            Some(Vote::Promised { .. } | Vote::Refused) | None => {}
        }
        if cx.tally(slot, level, accept.accepted.iter().copied()) >= required {
            if !self.try_fast_commit(op, cx) {
                self.decided(op, cx);
            }
            return;
        }
        let own_vote = if accept.lacks_own_vote() { Some(cx.config.me) } else { None };
        let expected = accept.accepted.iter().chain(&accept.outstanding).copied().chain(own_vote);
        let may_succeed = cx.tally(slot, level, expected) >= required;
        if own_vote.is_some() && !accept.accepted.is_empty() {
            self.consider_own_vote(op, cx);
        } else if !may_succeed || !accept.accepted.contains(&from) {
            self.round_refused(op, may_succeed, cx);
        }
    }

    /// A majority has accepted the proposal: stores the write, names it to the other owners, and answers the group, all in this step.
    /// False: nothing has changed.
    fn try_fast_commit(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let (operation, rmw) = self.get(op);
        let Phase::Accept(accept) = &rmw.phase else { unreachable!("the caller has checked the phase") };
        let (slot, has_voted) = (operation.slot, !accept.lacks_own_vote());
        let replaced = if has_voted { None } else { accept.replaced_base(slot, cx) };
        // The client of an outdated checked write gets a read.
        if matches!(accept.results[..], [(_, RmwResult::Outdated)])
            || accept.is_missed
            || !decision::commit_early(slot, &accept.proposal.write, operation.level, replaced, cx)
        {
            return false;
        }
        let mut operation = self.operations.remove(op).expect(IN_FLIGHT);
        let Phase::Accept(accept) = core::mem::replace(&mut operation.kind.rmw().phase, Phase::Queued) else {
            unreachable!("the phase was just checked")
        };
        let Accept { proposal: Proposal { write, .. }, base, results, accepted: voters, .. } = *accept;
        self.paxos.wake_notes.written(&write, cx);
        ObservedSlots::invalidate_one(&write, cx);
        let (dot, time, existed) = (write.dot, write.time, base.record.plain(cx.now.wall_ms).is_some());
        let receipt = operation.receipt(voters.iter().map(|&member| accepted(member, cx)).collect());
        let answer = WriteAnswer { reply: Reply::To(write), time, existed, receipt };
        let (grouped, mut queued) = (results.len(), 0);
        for ((request, result), answer) in results.into_iter().zip(core::iter::repeat_n(answer, grouped)) {
            queued = self.paxos.queues.remove(&operation.key, request);
            // A follower may have ended at its own deadline.
            let origin = if request == op {
                Some(operation.origin)
            } else {
                self.operations.remove(request).map(|it| it.origin)
            };
            if let Some((origin, outcome)) = origin.zip(result.into_outcome(answer)) {
                origin.reply(outcome, cx);
            }
        }
        self.committed(&operation.key, dot, has_voted || grouped > 1, queued, cx);
        true
    }

    /// A majority has accepted the proposal: starts the commit phase.
    fn decided(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let epoch = operation.epoch;
        // The write may reach clients before it reaches the record (rule R115).
        Leases::of(cx).end(operation.slot);
        let rmw = operation.kind.rmw();
        let Phase::Accept(accept) = core::mem::replace(&mut rmw.phase, Phase::Queued) else {
            unreachable!("the caller has checked the phase")
        };
        self.paxos.wake_notes.written(&accept.proposal.write, cx);
        ObservedSlots::invalidate_one(&accept.proposal.write, cx);
        let existed = accept.base.record.plain(cx.now.wall_ms).is_some();
        let payload = accept.proposal.write.payload.clone();
        let first_acks = accept.accepted.iter().map(|&member| accepted(member, cx)).collect();
        let write = WriteOp {
            existed,
            first_acks,
            is_missed: accept.is_missed,
            decided: Some(accept.proposal.write),
            ..final_write(payload, epoch, accept.results)
        };
        operation.kind = OperationKind::Write(Box::new(write));
        cx.queue_step(Step::Commit(op));
    }
}

/// A digest that no record has. Not 0: that is the digest of the empty record.
const UNMATCHED_DIGEST: u128 = u128::MAX;

/// Shows a proposal to the owners that are stopping. They are not asked to vote, but a proposer among them needs every proposal for its
/// chain (rule R39). The proposal is attached with a digest that no record has, so these owners decline it.
pub(super) fn show_to_stopping(op: OpId, slot: Slot, write: &Write, left_ms: u32, cx: &mut Context<'_>) {
    let stops = |owner: &MemberNumber| cx.liveness.is_up(*owner) && cx.liveness.is_stopping(*owner);
    let stopping: Members = cx.counted_owners(slot).iter().copied().filter(stops).collect();
    if !stopping.is_empty() {
        let (watermarks, write) = (Watermarks::default(), cx.encode_attached(write, None));
        cx.send_all(
            stopping,
            Some(slot),
            left_ms,
            Body::Attached { op, watermarks, digest: UNMATCHED_DIGEST, write },
        );
    }
}
