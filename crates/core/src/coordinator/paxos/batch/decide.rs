//! Accept, commit and release of a batch (rule R52).

use super::{
    super::{
        commit::accepted,
        next_number,
        roles::{has_space, voters},
    },
    BatchProposer,
    round::{Clients, Job, Round, RoundPhase, Votes, send},
    run::Run,
};
use crate::{
    coordinator::{operation::Operation, stand_in::hint},
    ids::{Actor, Dot, MemberNumber},
    limits::{BATCH_COMMIT_TRIES, RELEASED_BATCHES},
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
    pub(super) fn propose(
        &mut self,
        mut job: Job,
        run: Run,
        check: (&KeysQuestion, u64),
        round_ms: u64,
        cx: &mut Context<'_>,
    ) {
        let ((question, ballot), slot, me) = (check, job.slot, cx.config.me);
        // A request that has ended meanwhile was rejected, and must not take effect. One that would end before its answer can still be rejected.
        let rounds = if may_answer_early(slot, job.level, cx) { 1 } else { 2 };
        let answer_ms = cx.now.mono_ms + rounds * round_ms;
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
        let dot = Dot { actor: Actor::decider(cx.layout.epoch()), counter: next_number(ballot) };
        let (reads, writes) =
            run.proposal(dot.counter, watermark, clock.max(meta.fence.max(meta.time_floor).next()), cx);
        let batch = Arc::new(Batch { origin: BatchId { dot, proposer: me }, watermark, reads, writes });
        let shrinks = || Growth::of_batch(&batch, run.records()).shrinks(run.results.len());
        let fits = |usage| has_space(slot, job.level, usage, cx);
        if !(fits(space_use(&batch)) || fits(SpaceUse::Shrink) && shrinks()) {
            return self.reject_for_space(job, &run, cx);
        }
        let lsn = match accept(me, slot, &batch, Some(&question.keys), cx) {
            Ok((lsn, BatchAnswer::Stored)) => lsn,
            Ok((_, BatchAnswer::Preempted { number })) => {
                job.preempted = job.preempted.max(number);
                return self.check_failed(job, false, cx);
            }
            _ => return self.check_failed(job, false, cx),
        };
        self.set_proposed(slot, &run.results, true, cx);
        job.clients.insert(Clients { results: run.results, owners: Vec::new() }).note_owners(slot, cx);
        let (number, owners) = (cx.next_request_id(), voters(slot, cx));
        let others: Members = owners.iter().copied().filter(|owner| *owner != me).collect();
        let request = BatchRequest::Accept(Arc::clone(&batch));
        send(&others, (slot, number), request.clone(), cx);
        answer(me, (slot, number), lsn, BatchAnswer::Stored, cx);
        let votes = Votes::expect(owners, Some(request), job.failures, cx);
        self.paxos.batches.rounds.insert(number, Round { job, phase: RoundPhase::Accept(batch), votes });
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
        let Round { mut job, phase: RoundPhase::Accept(batch), votes } = round else {
            unreachable!("the caller has checked the phase")
        };
        self.paxos.batches.decided += 1;
        let (slot, may_hold) = (job.slot, votes.counted.iter().chain(&votes.outstanding).copied().collect());
        let down: Members = cx.counted_owners(slot).iter().copied().filter(|it| !cx.is_live(*it)).collect();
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
        if let Some(clients) = job.clients.take_if(|_| may_answer_early(slot, job.level, cx)) {
            self.answer(clients.results, &votes.counted.iter().map(|it| accepted(*it, cx)).collect(), cx);
        }
        self.commit(Job { failures: 0, ..job }, (batch, false), &may_hold, cx);
        None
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
        let votes = Votes::expect(owners, Some(commit(Some(&batch))), job.failures, cx);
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
        let is_kept = |round: &&Round| matches!(round.phase, RoundPhase::Commit { is_released: true, .. });
        let may_stay = || self.paxos.batches.rounds.values().filter(is_kept).count() < RELEASED_BATCHES;
        (!*is_released || job.clients.is_some() || !votes.outstanding.is_empty() && may_stay())
            .then_some(round)
    }
}
