//! Retries in Paxos: after a failed round, under a new layout, and at the deadline.
//!
//! A request is retried until its deadline is near. It is rejected if no owner has stored a proposal with its effect. Its outcome is
//! unknown only if some owner may have stored such a proposal, and no later round has determined whether it took effect.

use super::{IN_FLIGHT, Proposer, next_number};
use crate::{
    base::random::Random,
    bug::Bug,
    limits::{PAXOS_BACKOFF_MS, PAXOS_PATIENCE_MS, RMW_TRIES, UNCLEAR_TRIES},
    local::replica::{Context, batch::Settlers, grace::transfer_ms},
    protocol::message::{Body, OpId, Watermarks},
    protocol::request::{Level, Outcome, Rejected, Request},
    protocol::task::Step,
    records::{storage::SpaceUse, version::Write},
    requests::coordinator::{
        operation::{OperationKind, Origin},
        remaining_ms,
        rmw::{Accept, Base, Phase, RmwOp, attempts::Attempt, request::RmwRequest},
        roles::{self, reaches_majority},
    },
};
use alloc::{boxed::Box, vec::Vec};

/// The longest back-off, in steps of [`PAXOS_BACKOFF_MS`], while `rivals` other requests of the shard wait to retry.
///
/// Each retry takes an entry in the owners' tables of promises. Retries that replace all entries within one round preempt each other whatever
/// their keys are, which ends in congestion collapse. So the retries of one step may use only a small part of a table.
fn backoff_window(rivals: usize, promises: usize) -> usize {
    (32 * rivals / promises).clamp(4, 64)
}

impl RmwOp {
    /// Whether a proposal with the effect of the group may be stored at some owner.
    pub(super) fn may_take_effect(&self, cx: &Context<'_>) -> bool {
        let is_held = matches!(&self.phase, Phase::Accept(it) if it.applies && !it.holders.is_empty());
        is_held
            || matches!(self.phase, Phase::Fast(_) | Phase::InSlotQueue { is_proposed: true })
            || !self.attempts.is_empty()
            || !cx.may_answer(self.withdrawn)
    }

    /// The longest value that is known to travel in the current round.
    fn round_bytes(&self) -> usize {
        match &self.phase {
            Phase::Accept(accept) => accept.proposal.write.value_bytes(),
            Phase::Prepare(prepare) => {
                let stored = prepare.base.versions.iter().filter_map(|it| Some(it.entry()?.bytes.len()));
                stored.chain(prepare.accepted.iter().map(|it| it.value_bytes())).max().unwrap_or(0)
            }
            _ => 0,
        }
    }

    /// Remembers a proposal whose round has ended without a majority, if some owner may hold it.
    pub(super) fn keep_attempt(&mut self, accept: &mut Accept, cx: &Context<'_>) {
        if accept.holders.is_empty()
            || accept.attachment.is_some() && cx.config.bug.is(Bug::AttachedForgotten)
        {
            return;
        }
        let write = &accept.proposal.write;
        self.attempts.note(write.dot, &write.ctx, write.cmark);
        if accept.applies {
            let (results, holders) = (core::mem::take(&mut accept.results), accept.holders.clone());
            self.attempts.push(Attempt { write: write.clone(), results, holders });
        }
    }
}

impl Proposer<'_> {
    /// Rejects a group that has no effect so far and is not likely to be decided in time. Returns false if it was rejected.
    pub(super) fn may_begin_round(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let (operation, rmw) = self.get(op);
        // A follower may have less time than its leader: it has waited elsewhere.
        let followers = rmw.followers.iter().flatten().filter_map(|follower| self.operations.get(*follower));
        let is_late = followers.chain([operation]).any(|it| it.is_late(cx.now.mono_ms));
        let reason = match reaches_majority(operation.slot, operation.level, cx) {
            _ if rmw.may_take_effect(cx) => return true,
            // A server that has just been lost may be back soon.
            Err(_) if rmw.failures > 0 && !is_late && self.deferred.is_expecting(cx.now) => return true,
            Err(reason) => reason,
            Ok(()) if is_late => Rejected::Overloaded,
            Ok(()) => return true,
        };
        self.end_group(op, Outcome::Rejected(reason), cx);
        false
    }

    /// Rejects a group that has no effect so far if disk space for its proposal is lacking. Returns false if it was rejected.
    pub(super) fn may_propose(&mut self, op: OpId, usage: SpaceUse, cx: &mut Context<'_>) -> bool {
        let (operation, rmw) = self.get(op);
        let usage = usage.for_key(&operation.key);
        // No client waits for a round that only decides a value again, so it does no harm if owners refuse the proposal.
        let settles = operation.origin == Origin::NoClient
            && rmw.followers.as_ref().is_none_or(Vec::is_empty)
            && usage == SpaceUse::CatchUp;
        let may = settles
            || rmw.may_take_effect(cx)
            || roles::has_space(operation.slot, operation.level, usage, cx);
        if !may {
            self.end_group(op, Outcome::Rejected(Rejected::DiskFull), cx);
        }
        may
    }

    /// An owner has refused the current round. `may_succeed`: the owners that have not answered yet could still complete a quorum. They may
    /// be stalled, so the wait for them is short.
    pub(super) fn round_refused(&mut self, op: OpId, may_succeed: bool, cx: &mut Context<'_>) {
        let rmw = self.operations.in_flight(op).kind.rmw();
        if !may_succeed {
            return self.round_failed(op, cx);
        }
        let outstanding = rmw.round().into_iter().flat_map(|(_, outstanding)| outstanding);
        let are_live = outstanding.clone().all(|member| cx.is_live(*member));
        let work_ms = if are_live { transfer_ms(rmw.round_bytes()).into() } else { 0 };
        let trip_ms = outstanding.map(|member| cx.liveness.fastest_ms(*member)).max().unwrap_or(0);
        if rmw.retry_ms.is_none() {
            let patience_ms = PAXOS_PATIENCE_MS << rmw.failures.min(3);
            rmw.retry_ms = Some(cx.now.mono_ms + patience_ms + trip_ms + work_ms);
            self.paxos.timers.push(op);
        }
    }

    fn round_failed(&mut self, op: OpId, cx: &mut Context<'_>) {
        let slot = self.operations.in_flight(op).slot;
        let Some(accept) = self.abandon_round(op, cx) else { return self.back_off(op, cx) };
        let Accept { proposal, base, accepted, uncovered, needs_prepare, holders, .. } = *accept;
        if needs_prepare || uncovered.is_empty() || base.tries >= RMW_TRIES {
            return self.back_off(op, cx);
        }
        // Owners have writes that the proposal lacked. The promise still holds, so the proposal is recomputed with these writes.
        let reported =
            accepted.iter().chain(holders.iter().filter(|it| **it == cx.config.me && !accepted.contains(it)));
        let reported = cx.tally(slot, Level::MAJORITY, reported.chain(&uncovered).copied());
        let is_current = base.is_current || reported >= cx.needed(slot, Level::MAJORITY.need);
        let base = Base { is_current, tries: base.tries + 1, ..base };
        self.propose_again(op, next_number(proposal.write.dot.counter), base, cx);
    }

    /// Gives up the current round, so that no late vote counts. Returns the round's state if it was an accept phase.
    fn abandon_round(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<Box<Accept>> {
        let operation = self.operations.in_flight(op);
        let (slot, rmw) = (operation.slot, operation.kind.rmw());
        rmw.failures = rmw.failures.saturating_add(1);
        let Phase::Accept(mut accept) = core::mem::replace(&mut rmw.phase, Phase::Backoff) else {
            return None;
        };
        let write = &accept.proposal.write;
        let is_only_here = accept.holders[..] == [cx.config.me];
        if is_only_here && let Some(lsn) = cx.withdraw_proposal(slot, write) {
            rmw.withdrawn = lsn;
        } else {
            rmw.keep_attempt(&mut accept, cx);
        }
        self.paxos.attached.declined += u64::from(accept.attachment.is_some());
        Some(accept)
    }

    /// Schedules the next round after a back-off. The back-off has jitter, so that duelling proposers do not retry in lockstep.
    pub(super) fn back_off(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let rmw = operation.kind.rmw();
        let gives_up =
            cx.config.bug.is(Bug::RefusalLeavesDoubt) || cx.config.bug.is(Bug::AllPromisesForgotten);
        if gives_up && rmw.followers.is_some() {
            return self.timed_out(op, cx);
        }
        let has_no_followers = rmw.followers.as_ref().is_none_or(Vec::is_empty);
        if operation.origin == Origin::NoClient && has_no_followers && rmw.preempted > 0 && rmw.failures > 1 {
            // Another proposer is completing the proposal.
            return self.end_group(op, Outcome::Rejected(Rejected::Overloaded), cx);
        }
        let seed = u64::from(cx.config.me.0) << 48 ^ cx.now.mono_ms << 8 ^ u64::from(rmw.failures);
        rmw.phase = Phase::Backoff;
        // A request that may take effect goes first: at its deadline it would end as unknown, while any other is only rejected.
        let rivals = if rmw.preempted == 0 || rmw.may_take_effect(cx) { 0 } else { self.paxos.timers.len() };
        let steps = 1 + Random::new(seed).below(backoff_window(rivals, cx.config.capacity.promises));
        rmw.retry_ms = Some(cx.now.mono_ms + PAXOS_BACKOFF_MS * steps as u64);
        self.paxos.timers.push(op);
    }

    /// It is not known yet whether an earlier proposal of the group has taken effect. The proposals needed to find out may still be on
    /// their way here.
    pub(super) fn fate_unclear(&mut self, op: OpId, cx: &mut Context<'_>) {
        let rmw = self.operations.in_flight(op).kind.rmw();
        rmw.failures = rmw.failures.saturating_add(1);
        rmw.attempts.unclear_rounds += 1;
        if rmw.attempts.unclear_rounds < UNCLEAR_TRIES {
            self.back_off(op, cx)
        } else {
            self.timed_out(op, cx)
        }
    }

    /// Notes the proposals in a message that this server refuses for its epoch. Other owners may accept them, and then they are links of
    /// the chain (rule R39).
    #[cold]
    pub(crate) fn saw_refused(&mut self, body: &Body) {
        match body {
            Body::Accept { write, .. }
            | Body::Write { write, .. }
            | Body::SharedWrite { write, .. }
            | Body::PassedWrite { write, .. } => self.saw_proposal(write),
            Body::Attached { write, .. } => {
                Write::from_encoded(write).iter().for_each(|write| self.saw_proposal(write))
            }
            Body::Batch { request, .. } => {
                if let Some(batch) = request.batch() {
                    batch.writes.iter().for_each(|write| self.saw_proposal(write));
                }
            }
            _ => {}
        }
    }

    /// Begins the rounds whose backoff has ended, and gives up rounds that take too long.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.cast_deferred_votes(cx);
        self.paxos.wake_notes.tick(cx);
        let mut timers = core::mem::take(&mut self.paxos.timers);
        timers.sort_unstable();
        timers.dedup();
        for op in timers {
            let Some(operation) = self.operations.get_mut(op) else { continue };
            let Some(rmw) = operation.kind.as_rmw() else { continue };
            let Some(retry_ms) = rmw.retry_ms else { continue };
            // The withdrawal must be durable first: the next round may answer without a proposal, or end in a plain write.
            let is_unsafe = matches!(rmw.phase, Phase::Backoff) && !cx.may_answer(rmw.withdrawn);
            // A recovery does not wait, because settling may depend on it.
            let yields = || {
                matches!(rmw.phase, Phase::Backoff)
                    && operation.origin != Origin::NoClient
                    && Settlers::active(operation.slot, cx).next().is_some()
            };
            if retry_ms > cx.now.mono_ms || is_unsafe || yields() {
                self.paxos.timers.push(op);
                continue;
            }
            rmw.retry_ms = None;
            match rmw.phase {
                Phase::Backoff => self.begin_round(op, cx),
                Phase::Prepare(_) | Phase::Accept(_) | Phase::Fast(_) => self.round_failed(op, cx),
                Phase::Lookup | Phase::Queued | Phase::Grouped | Phase::InSlotQueue { .. } => {}
            }
        }
    }

    /// The deadline of a request has passed, or it is given up.
    pub(crate) fn timed_out(&mut self, op: OpId, cx: &mut Context<'_>) {
        let (operation, rmw) = self.get(op);
        let may_take_effect = match rmw.phase {
            // The group may be decided already.
            Phase::Grouped => {
                let leader = self.paxos.queues.first(&operation.key);
                let leader = leader.and_then(|leader| self.operations.get(leader)).map(|leader| &leader.kind);
                !matches!(leader, Some(OperationKind::Rmw(it))
                    if it.followers.as_ref().is_some_and(|followers| followers.contains(&op))
                        && !matches!(it.phase, Phase::Accept(_))
                        && !it.may_take_effect(cx))
            }
            _ => rmw.may_take_effect(cx),
        };
        let outcome =
            if may_take_effect { operation.unknown(0) } else { Outcome::Rejected(Rejected::Overloaded) };
        self.end_group(op, outcome, cx);
    }

    /// Ends a request and its followers. The next request of the key begins.
    pub(super) fn end_group(&mut self, op: OpId, outcome: Outcome, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let (key, followers) = (operation.key.clone(), operation.kind.rmw().followers.take());
        for op in core::iter::once(op).chain(followers.into_iter().flatten()) {
            self.paxos.dequeue(&key, op);
            // A follower may have ended at its own deadline.
            if let Some(operation) = self.operations.remove(op) {
                operation.origin.reply(outcome.clone(), cx);
            }
        }
        // A step avoids deep recursion: thousands of requests may be queued, and each may be rejected immediately.
        cx.queue_step(Step::NextRmw(key));
    }

    /// A new layout is valid. Votes under the old one do not count (rule R24). A group that may have taken effect stays here until its
    /// outcome is known. Any other request is returned, because it may have another proposer now.
    pub(crate) fn layout_changed(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<(Origin, Request)> {
        let operation = self.operations.in_flight(op);
        let (slot, rmw) = (operation.slot, operation.kind.rmw());
        let is_leader = rmw.followers.is_some();
        if !is_leader && !matches!(rmw.phase, Phase::Grouped | Phase::InSlotQueue { is_proposed: true }) {
            if matches!(rmw.request, RmwRequest::Sweep { .. } | RmwRequest::Reclaim { .. })
                && operation.origin == Origin::NoClient
            {
                // The next pass finds the records again.
                self.operations.remove(op);
                return None;
            }
            return Some(self.withdraw(op, cx));
        }
        rmw.watermarks = Watermarks::default();
        operation.level = roles::level(rmw.client_level, slot, cx);
        operation.required = cx.needed(slot, operation.level.need);
        if is_leader {
            self.abandon_round(op, cx);
            self.back_off(op, cx);
        }
        None
    }

    /// Takes a request that was never proposed out of its queue, and returns it with the time that is left.
    pub(super) fn withdraw(&mut self, op: OpId, cx: &mut Context<'_>) -> (Origin, Request) {
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        let OperationKind::Rmw(rmw) = operation.kind else { unreachable!("{IN_FLIGHT}") };
        self.paxos.dequeue(&operation.key, op);
        cx.queue_step(Step::NextRmw(operation.key.clone()));
        let timeout_ms = u64::from(remaining_ms(operation.deadline_ms, cx.now.mono_ms));
        (
            operation.origin,
            Request { key: operation.key, op: rmw.request.into_op(), level: rmw.client_level, timeout_ms },
        )
    }
}
