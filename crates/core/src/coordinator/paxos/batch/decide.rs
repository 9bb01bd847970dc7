//! Accept, commit and release of a batch (rule R52).

use super::{
    super::{attach::attached_number, commit::accepted, next_number},
    BatchProposer,
    round::{Attachment, Clients, Job, Round, RoundPhase, Votes, send},
    run::Run,
};
use crate::{
    coordinator::{
        operation::Operation,
        roles::{has_space, voters},
        stand_in::hint,
    },
    ids::{Actor, Dot, MemberNumber},
    limits::{BATCH_COMMIT_TRIES, LARGE_PATIENCE_MS, RELEASED_BATCHES},
    message::{Batch, BatchAnswer, BatchId, BatchRequest, KeysQuestion},
    replica::{
        Context, Growth,
        batch::{accept, answer, space_use},
        decision::may_answer_early,
    },
    request::{Level, Outcome, Rejected},
    slot::Slot,
    storage::SpaceUse,
    task::Members,
};
use alloc::{sync::Arc, vec::Vec};

impl Clients {
    /// Notes the owners under the present layout record.
    pub(super) fn note_owners(&mut self, slot: Slot, cx: &Context<'_>) {
        let owners = Members::from_slice(cx.layout.owner_set(slot));
        if !self.owners.contains(&owners) {
            self.owners.push(owners);
        }
    }
}

impl BatchProposer<'_> {
    /// A majority has promised, and has the records of a run: proposes its writes. This server votes first, over the same records.
    /// `attaches`: only this server has promised, and it votes last.
    pub(super) fn propose(
        &mut self,
        mut job: Job,
        run: Run,
        check: (&Arc<KeysQuestion>, u64),
        attaches: bool,
        round_ms: u64,
        cx: &mut Context<'_>,
    ) {
        let ((question, ballot), slot, me) = (check, job.slot, cx.config.me);
        // A request that has ended meanwhile was rejected, and must not take effect. One that would end before its answer can still be rejected.
        let rounds = if may_answer_early(slot, job.level, cx) { 1 } else { 2 };
        let is_extended = run.results.first().is_some_and(|(op, _)| self.paxos.batches.large.has(*op));
        let answer_ms = cx.now.mono_ms + if is_extended { round_ms / 2 } else { rounds * round_ms };
        let is_in_time = |op| {
            self.operations
                .get(op)
                .is_some_and(|it| !it.is_late(cx.now.mono_ms) && answer_ms <= it.deadline_ms)
        };
        if !run.results.iter().all(|(op, _)| is_in_time(*op)) {
            return self.check_failed(job, false, cx);
        }
        let Some(clock) = cx.clock.mint(cx.now) else { return self.check_failed(job, true, cx) };
        let (meta, watermark) = (cx.slot_meta(slot), question.watermarks.watermark);
        let counter = attached_number(ballot, slot, cx).filter(|_| attaches).unwrap_or(next_number(ballot));
        let dot = Dot { actor: Actor::decider(cx.layout.epoch()), counter };
        let (reads, writes) =
            run.proposal(dot.counter, watermark, clock.max(meta.fence.max(meta.time_floor).next()), cx);
        let batch = Arc::new(Batch { origin: BatchId { dot, proposer: me }, watermark, reads, writes });
        let shrinks = || Growth::of_batch(&batch, run.records()).shrinks(run.results.len());
        let fits = |usage| has_space(slot, job.level, usage, cx);
        if !(fits(space_use(&batch)) || fits(SpaceUse::Shrink) && shrinks()) {
            return self.reject_for_space(job, &run, cx);
        }
        let owners = voters(slot, cx);
        let others: Members = owners.iter().copied().filter(|owner| *owner != me).collect();
        let own_vote = match (!attaches).then(|| accept(me, slot, &batch, Some(&question.keys), cx)) {
            None if !others.is_empty() => None,
            Some(Ok((lsn, BatchAnswer::Stored))) => Some(lsn),
            Some(Ok((_, BatchAnswer::Preempted { number }))) => {
                job.preempted = job.preempted.max(number);
                return self.check_failed(job, false, cx);
            }
            _ => return self.check_failed(job, false, cx),
        };
        self.set_proposed(slot, &run.results, true, cx);
        job.clients
            .insert(Clients { results: run.results, owners: Vec::new(), is_unchecked: attaches })
            .note_owners(slot, cx);
        let (request, phase, asked) = if attaches {
            let request =
                BatchRequest::Attached { question: Arc::clone(question), batch: Arc::clone(&batch) };
            let attachment = Attachment { question: Arc::clone(question), batch, may_hold: others.clone() };
            (request, RoundPhase::Attached(attachment), others.clone())
        } else {
            (BatchRequest::Accept(Arc::clone(&batch)), RoundPhase::Accept(batch), owners)
        };
        let number = cx.next_request_id();
        send(&others, (slot, number), request.clone(), cx);
        own_vote.into_iter().for_each(|lsn| answer(me, (slot, number), lsn, BatchAnswer::Stored, cx));
        let votes = Votes::expect(asked, Some(request), job.failures, cx);
        self.paxos.batches.rounds.insert(number, Round { job, phase, votes });
    }

    /// The disks have no space for a batch. Its requests run again one by one, because reads and deletes among them need none.
    fn reject_for_space(&mut self, job: Job, run: &Run, cx: &mut Context<'_>) {
        match run.results[..] {
            [(op, _)] => self.end_request(op, Outcome::Rejected(Rejected::DiskFull), cx),
            _ => self.run_one_by_one(job.slot, run.results.len()),
        }
        self.end_job(job, cx);
    }

    /// Counts an answer to an accept. Returns the round if it goes on.
    pub(super) fn accept_answered(
        &mut self,
        mut round: Round,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) -> Option<Round> {
        if *answer == BatchAnswer::Stored {
            round.votes.counted.push(from);
        } else if !round.votes.may_succeed(&round.job, cx) {
            self.round_failed(round, cx);
            return None;
        }
        if !round.votes.meet(round.job.slot, round.job.level, cx) {
            return Some(round);
        }
        // A commit would overtake a large batch on its link, and that owner would ask for the batch again.
        if matches!(&round.phase, RoundPhase::Accept(batch) if is_large(batch, cx))
            && round.votes.outstanding.iter().any(|it| cx.is_live(*it))
        {
            round.votes.until_ms = round.votes.until_ms.min(cx.now.mono_ms + LARGE_PATIENCE_MS);
            return Some(round);
        }
        self.decided(round, cx);
        None
    }

    /// A majority has accepted the batch of a round.
    pub(super) fn decided(&mut self, Round { mut job, phase, votes }: Round, cx: &mut Context<'_>) {
        let (RoundPhase::Accept(batch) | RoundPhase::Attached(Attachment { batch, .. })) = phase else {
            unreachable!("the caller has checked the phase")
        };
        self.paxos.batches.decided += 1;
        let (slot, may_hold) = (job.slot, votes.counted.iter().chain(&votes.outstanding).copied().collect());
        // The hints of a large batch would fill the links to the stand-ins. Anti-entropy brings its writes.
        let is_small = !is_large(&batch, cx);
        let down: Members =
            cx.counted_owners(slot).iter().copied().filter(|it| is_small && !cx.is_live(*it)).collect();
        // As in Redis, a client that waits for two keys of a transaction is served from the one that the transaction names first.
        for (op, _) in job.clients.iter().flat_map(|clients| &clients.results) {
            let find = |it: &Operation| batch.writes.binary_search_by(|write| write.key.cmp(&it.key)).ok();
            if let Some(at) = self.operations.get(*op).and_then(find) {
                self.paxos.wake_notes.written(&batch.writes[at], cx);
            }
        }
        for write in &batch.writes {
            self.paxos.wake_notes.written(write, cx);
            hint(slot, write, &down, |_| false, cx);
        }
        // Rule R36: each owner that has accepted makes the reads of these keys wait.
        if let Some(clients) = job.clients.take_if(|_| is_small && may_answer_early(slot, job.level, cx)) {
            self.answer(clients.results, &votes.counted.iter().map(|it| accepted(*it, cx)).collect(), cx);
        }
        self.commit(Job { failures: 0, ..job }, (batch, false), &may_hold, cx);
    }

    /// Sends a decided batch to all owners. Those in `may_hold` get only its name.
    fn commit(
        &mut self,
        job: Job,
        (batch, is_released): (Arc<Batch>, bool),
        may_hold: &Members,
        cx: &mut Context<'_>,
    ) {
        let (number, slot, me) = (cx.next_request_id(), job.slot, cx.config.me);
        let owners: Members = cx
            .counted_owners(slot)
            .iter()
            .copied()
            .filter(|it| *it == me || cx.liveness.is_up(*it))
            .collect();
        let (named, sent): (Members, Members) =
            owners.iter().copied().partition(|owner| may_hold.contains(owner));
        let commit = |sent: Option<&Arc<Batch>>| BatchRequest::Commit {
            origin: batch.origin,
            dot: batch.dot(),
            batch: sent.cloned(),
        };
        send(&named, (slot, number), commit(None), cx);
        send(&sent, (slot, number), commit(Some(&batch)), cx);
        // Longer waits are for slow owners. Without links to a majority, the slot would still be waiting when they are back.
        let is_linked = cx.tally(slot, job.level, owners.iter().copied()) >= cx.needed(slot, job.level.need);
        let failures = if is_linked { job.failures } else { 0 };
        let votes = Votes::expect(owners, Some(commit(Some(&batch))), failures, cx);
        self.paxos
            .batches
            .rounds
            .insert(number, Round { job, phase: RoundPhase::Commit { batch, is_released }, votes });
    }

    /// Too few owners have acknowledged a commit in time. If this server gives up, the owners settle the batch.
    pub(super) fn commit_again(
        &mut self,
        mut job: Job,
        batch: Arc<Batch>,
        is_released: bool,
        cx: &mut Context<'_>,
    ) {
        job.failures = job.failures.saturating_add(1);
        if (job.failures > BATCH_COMMIT_TRIES || is_released) && !self.has_clients(&job) {
            return self.end_job(job, cx);
        }
        self.commit(job, (batch, is_released), &Members::new(), cx);
    }

    /// Whether a request of the job has no answer yet.
    pub(super) fn has_clients(&self, job: &Job) -> bool {
        job.clients.iter().flat_map(|it| &it.results).any(|(op, _)| self.operations.get(*op).is_some())
    }

    /// Counts an answer to a commit. Returns the round if it goes on.
    pub(super) fn commit_answered(
        &mut self,
        (number, mut round): (u64, Round),
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) -> Option<Round> {
        let Round { job, phase: RoundPhase::Commit { batch, is_released }, votes } = &mut round else {
            unreachable!("the caller has checked the phase")
        };
        let (slot, origin, dot) = (job.slot, batch.origin, batch.dot());
        match answer {
            BatchAnswer::Stored => votes.counted.push(from),
            BatchAnswer::NotHeld => {
                votes.outstanding.push(from);
                self.stop_attaching(slot, from, cx);
                let commit = BatchRequest::Commit { origin, dot, batch: Some(Arc::clone(batch)) };
                send(&[from], (slot, number), commit, cx);
            }
            _ if !*is_released => _ = votes.may_succeed(job, cx),
            _ => {}
        }
        if let Some(clients) = job.clients.take_if(|_| votes.meet(slot, job.level, cx)) {
            self.answer(clients.results, &votes.counted.iter().map(|it| accepted(*it, cx)).collect(), cx);
        }
        if !*is_released && votes.meet(slot, Level::MAJORITY, cx) {
            *is_released = true;
            let is_up = |owner: &MemberNumber| *owner == cx.config.me || cx.liveness.is_up(*owner);
            let owners: Members = cx.counted_owners(slot).iter().copied().filter(is_up).collect();
            send(&owners, (slot, number), BatchRequest::Release { origin, dot }, cx);
            self.free_queue(job, cx);
        }
        // A slow owner may still ask for the batch, but must not make this server keep many.
        let kept = self.paxos.batches.rounds.values().filter_map(|round| match &round.phase {
            RoundPhase::Commit { batch, is_released: true } => Some(batch),
            _ => None,
        });
        let may_stay = || {
            kept.clone().count() < RELEASED_BATCHES
                && !(is_large(batch, cx) && kept.clone().any(|it| is_large(it, cx)))
        };
        (!*is_released || job.clients.is_some() || !votes.outstanding.is_empty() && may_stay())
            .then_some(round)
    }
}

fn is_large(batch: &Batch, cx: &Context<'_>) -> bool {
    batch.is_large(cx.config.capacity.small_batch_keys)
}
