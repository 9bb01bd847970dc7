//! Accept, commit and release of a batch (rule R52).

use super::{
    Proposer,
    attach::attached_number,
    ballots::prepared_number,
    job::{Clients, Job, JobKind},
    round::{Check, Commit, Rerun, Round, RoundPhase},
    votes::{Miss, Votes, send},
};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    bug::Bug,
    consensus::acceptor::{accept, answer, drop_entered, enter_own, space_use},
    consensus::run::Run,
    limits::{BATCH_COMMIT_TRIES, LARGE_PATIENCE_MS, LATE_VOTE_BYTES, RELEASED_BATCHES},
    local::replica::proposals::decision::may_answer_early,
    local::replica::proposals::held::Unsettled,
    local::replica::{Context, Growth, Leases, ObservedSlots},
    operations::Origin,
    operations::rmw::RmwResult,
    operations::roles::{has_space, voters},
    operations::stand_in::hint,
    protocol::message::{Batch, BatchAnswer, BatchId, BatchRequest, KeysQuestion, Purpose},
    protocol::outbox::Action,
    protocol::request::{Ack, Level, Outcome, Rejected},
    protocol::task::{Members, Task},
    records::key::is_namespaced,
    records::slot::Slot,
    records::storage::SpaceUse,
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};

impl Job {
    fn has_space_for(&self, batch: &Batch, run: &Run, cx: &Context<'_>) -> bool {
        let shrinks = || Growth::of_batch(batch, run.records()).shrinks(run.results.len());
        let fits = |usage| has_space(self.slot, self.level, usage, cx);
        fits(space_use(batch)) || fits(SpaceUse::Shrink) && shrinks()
    }

    /// Whether a run would be rejected for lack of space if its check succeeded.
    #[cold]
    pub(super) fn would_lack_space(&self, check: &Check, cx: &mut Context<'_>) -> bool {
        let Some(ballot) = check.question.purpose.ballot() else { return false };
        if has_space(self.slot, self.level, SpaceUse::Data, cx) {
            return false;
        }
        let dot = Dot { actor: Actor::decider(cx.layout.epoch()), counter: prepared_number(ballot) };
        let (origin, watermark) =
            (BatchId { dot, proposer: cx.config.me }, check.question.watermarks.watermark);
        let (reads, writes) = check.run.proposal(dot.counter, watermark, Hlc::ZERO, cx);
        !self.has_space_for(&Batch { origin, predecessor: None, watermark, reads, writes }, &check.run, cx)
    }

    /// From now on every read finds the writes of the batch (rule R103).
    fn invalidate(&self, batch: &Batch, cx: &mut Context<'_>) {
        let writers = self.clients.as_ref().map_or(&[][..], |it| &it.writers);
        ObservedSlots::invalidate(&Vec::from_iter(batch.writes.iter().map(|it| &**it)), writers, cx);
    }
}

impl Clients {
    /// The next batch begins while the requests wait for more than a majority. Their messages must precede its messages.
    fn publish(&mut self, cx: &mut Context<'_>) {
        for (_, result) in &mut self.results {
            if let RmwResult::Publishing(it) = result {
                it.publish(cx);
                *result = it.result.clone();
            }
        }
    }

    /// This server gives up learning whether the requests have taken effect.
    #[cold]
    pub(super) fn report_lost_messages(&self, cx: &mut Context<'_>) {
        for (_, result) in &self.results {
            if let RmwResult::Publishing(it) = result
                && it.messages.is_some()
                && !cx.config.bug.is(Bug::LostMessagesUnreported)
            {
                cx.out.actions.push(Action::Publish(it.namespace, Default::default()));
            }
        }
    }

    /// Notes the owners under the present layout record.
    pub(super) fn note_owners(&mut self, slot: Slot, cx: &Context<'_>) {
        let present = cx.layout.owner_set(slot);
        let owners = [present, cx.layout_record.joint_owners(slot).unwrap_or(present)].map(Members::from);
        if !self.owners.contains(&owners) {
            self.owners.push(owners);
        }
    }
}

impl Proposer<'_> {
    /// The check of a run has succeeded: proposes its writes. This server votes first, over the same records, unless the batch is attached.
    pub(super) fn propose(&mut self, checked: Round, check: Check, ballot: u64, cx: &mut Context<'_>) {
        let Check { run, question, attaches, .. } = check;
        assert!(attaches || checked.has_quorum(cx), "R50: a majority has promised, and has the same records");
        let round_ms = checked.votes.next_round_ms(cx);
        let job = checked.job;
        let (slot, me) = (job.slot, cx.config.me);
        // A request that has ended meanwhile was rejected, and must not take effect. One that would end before its answer can still be rejected.
        let rounds = if may_answer_early(slot, job.level, cx) { 1 } else { 2 };
        let is_extended = run.results.first().is_some_and(|(op, _)| self.paxos.large.has(*op));
        let answer_ms = cx.now.mono_ms + if is_extended { round_ms / 2 } else { rounds * round_ms };
        let is_in_time = |op| {
            self.operations
                .get(op)
                .is_some_and(|it| !it.is_late(cx.now.mono_ms) && answer_ms <= it.deadline_ms)
        };
        if !run.results.iter().all(|(op, _)| is_in_time(*op)) {
            return self.check_failed(job, Rerun::Now, cx);
        }
        let Some(clock) = cx.clock.mint(cx.now) else {
            return self.check_failed(job, Rerun::AfterBackoff, cx);
        };
        let (meta, watermark) = (cx.slot_meta(slot), question.watermarks.watermark);
        let attached = if attaches { attached_number(ballot, slot, cx) } else { None };
        let counter = attached.unwrap_or(prepared_number(ballot));
        let dot = Dot { actor: Actor::decider(cx.layout.epoch()), counter };
        let (reads, writes) =
            run.proposal(dot.counter, watermark, clock.max(meta.fence.max(meta.time_floor).next()), cx);
        let predecessor = if let Purpose::PrepareNext { predecessor, .. } = question.purpose {
            Some(predecessor)
        } else {
            None
        };
        let batch =
            Arc::new(Batch { origin: BatchId { dot, proposer: me }, predecessor, watermark, reads, writes });
        if !job.has_space_for(&batch, &run, cx) {
            return self.reject_for_space(job, &run, cx);
        }
        if attaches {
            self.send_attached(job, run, question, batch, cx);
        } else {
            self.send_accept(job, run, &question, batch, cx);
        }
    }

    /// Votes for a checked batch, and asks the other owners for their votes.
    fn send_accept(
        &mut self,
        mut job: Job,
        run: Run,
        question: &KeysQuestion,
        batch: Arc<Batch>,
        cx: &mut Context<'_>,
    ) {
        let (slot, me) = (job.slot, cx.config.me);
        let lsn = match accept(me, slot, &batch, Some(&question.keys), cx) {
            Ok((lsn, BatchAnswer::ACCEPTED)) => lsn,
            Ok((_, BatchAnswer::Preempted { number })) => {
                job.preempted = job.preempted.max(number);
                return self.check_failed(job, Rerun::Now, cx);
            }
            _ => return self.check_failed(job, Rerun::Now, cx),
        };
        let request = BatchRequest::Accept(Arc::clone(&batch));
        let mut first_request = request.clone();
        if job.kind == JobKind::HeadOfQueue {
            let queue = self.queue(slot);
            queue.chain.note_proposal(slot, &batch, &run, None, cx);
            if queue.are_owners_in_sync(cx.now.mono_ms)
                && let compressed = run.compress(&batch)
                && !compressed.deltas.is_empty()
            {
                first_request =
                    BatchRequest::Offer { question: None, batch: compressed, reports_check: false };
            }
        }
        self.take_clients(&mut job, run, &batch, cx);
        let owners = voters(slot, cx);
        let others: Members = owners.iter().copied().filter(|owner| *owner != me).collect();
        let number = cx.next_request_id();
        send(&others, (slot, number), first_request, cx);
        answer(me, (slot, number), lsn, BatchAnswer::ACCEPTED, cx);
        let votes = Votes::expect(owners, request, job.failures, cx).of_all_voters();
        self.wait_in(Round { number, job, votes }, RoundPhase::Accept(batch));
    }

    /// Moves requests from their queue to the job that proposes them. From here on they may take effect.
    pub(super) fn take_clients<'j>(
        &mut self,
        job: &'j mut Job,
        run: Run,
        batch: &Batch,
        cx: &mut Context<'_>,
    ) -> &'j mut Clients {
        let (writers, mut results) = (run.writers(cx), run.results);
        let is_alone = results.len() == 1;
        for (op, result) in &mut results {
            if let RmwResult::Written { write, is_last, .. } = result
                && let Some(operation) = self.operations.get(*op).filter(|it| !is_namespaced(&it.key))
            {
                *write = batch.write_of(&operation.key).cloned();
                *is_last = is_alone || write.as_ref().is_some_and(|it| !it.has_value());
            }
        }
        self.mark_proposed(job.slot, &results);
        let clients =
            job.clients.insert(Clients { results, writers, owners: Vec::new(), is_unchecked: false });
        clients.note_owners(job.slot, cx);
        if cx.config.bug.is(Bug::PublishedBeforeDecision) {
            clients.publish(cx);
        }
        clients
    }

    /// The disks have no space for a batch. Its requests run again one by one, because reads and deletes among them need none.
    pub(super) fn reject_for_space(&mut self, job: Job, run: &Run, cx: &mut Context<'_>) {
        match run.results[..] {
            [(op, _)] => self.end_request(op, Outcome::Rejected(Rejected::DiskFull), cx),
            _ => self.run_one_by_one(job.slot, run.results.len()),
        }
        self.end_job(job, cx);
    }

    /// Counts an answer to an accept.
    pub(super) fn accept_answered(
        &mut self,
        mut round: Round,
        batch: Arc<Batch>,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        if *answer == BatchAnswer::ACCEPTED {
            round.votes.count(from);
        } else if *answer == BatchAnswer::DECLINED && batch.predecessor.is_none() {
            // The owner lacks the base of a delta, or has declined the attached batch.
            round.votes.outstanding.push(from);
            send(&[from], (round.job.slot, round.number), BatchRequest::Accept(Arc::clone(&batch)), cx);
        } else {
            round.votes.miss(Miss::of_vote(answer, from, cx), &round.job, cx);
            if !round.votes.can_meet(&round.job, cx) {
                return self.settle_later(round.job, Unsettled(batch), cx);
            }
        }
        if !round.has_quorum(cx) {
            return self.wait_in(round, RoundPhase::Accept(batch));
        }
        // A commit would overtake a large batch on its link, and that owner would ask for the batch again. So an owner that keeps up
        // gets as much time again as the majority has taken.
        let keeps_up = |owner: &MemberNumber| cx.is_live(*owner) && !cx.is_unfit(*owner);
        if is_large(&batch, cx) && round.votes.outstanding.iter().any(keeps_up) {
            let patience_ms = (cx.now.mono_ms - round.votes.began_ms).min(LARGE_PATIENCE_MS);
            round.votes.until_ms = round.votes.until_ms.min(cx.now.mono_ms + patience_ms);
            return self.wait_in(round, RoundPhase::Accept(batch));
        }
        self.decided(round, batch, cx);
    }

    /// A majority has accepted the batch of a round.
    pub(super) fn decided(&mut self, round: Round, batch: Arc<Batch>, cx: &mut Context<'_>) {
        assert!(round.has_quorum(cx) || cx.config.bug.is(Bug::AttachedWithFiveOwners), "a majority decides");
        let Round { number, mut job, mut votes } = round;
        self.paxos.decided += 1;
        let (slot, may_hold): (_, Members) =
            (job.slot, votes.counted.iter().chain(&votes.outstanding).copied().collect());
        // The hints of a large batch would fill the links to the stand-ins. Anti-entropy brings its writes.
        let is_small = !is_large(&batch, cx);
        let down: Members =
            cx.counted_owners(slot).iter().copied().filter(|it| is_small && !cx.is_live(*it)).collect();
        let mut local_clients = 0;
        // As in Redis, a client that waits for two keys of a transaction is served from the one that the transaction names first.
        for operation in
            job.clients.iter().flat_map(|it| &it.results).filter_map(|(op, _)| self.operations.get(*op))
        {
            local_clients += usize::from(matches!(operation.origin, Origin::Client(_)));
            if let Some(write) = batch.write_of(&operation.key) {
                self.paxos.wake_notes.written(write, cx);
            }
        }
        for write in &batch.writes {
            self.paxos.wake_notes.written(write, cx);
            self.wake_at_lock(&write.key, cx);
            hint(slot, write, &down, |_| false, cx);
        }
        let is_invalidated = ObservedSlots::of(slot, cx).is_some() && is_visible_at_once(slot, &batch, cx);
        if is_invalidated {
            job.invalidate(&batch, cx);
        }
        // Rule R36: each owner that has accepted makes the reads of these keys wait.
        if is_small
            && may_answer_early(slot, job.level, cx)
            && let Some(clients) = job.clients.take()
        {
            self.answer(clients.results, &votes.counted.iter().map(|it| accepted(*it, cx)).collect(), cx);
        }
        if self.try_short_commit(&job, &batch, &votes.counted, cx) {
            return self.free_queue(&mut job, cx);
        }
        let can_follow = |owner: &MemberNumber| may_hold.contains(owner) || !cx.liveness.is_up(*owner);
        let may_continue = job.clients.is_none() && cx.other_owners(slot).iter().all(can_follow);
        let is_tail = job.kind == JobKind::HeadOfQueue && {
            let queue = self.queue(slot);
            queue.chain.note_decision(slot, may_continue && queue.may_chain(cx.now.mono_ms), cx)
        };
        if !is_tail {
            return self.commit(
                Job { failures: 0, ..job },
                Commit { batch, is_released: false, is_invalidated },
                &may_hold,
                cx,
            );
        }
        if self.queue(slot).delay.begin(local_clients, cx.now.mono_ms - votes.began_ms) {
            cx.out.actions.push(Action::DelayBatch);
        }
        self.free_queue(&mut job, cx);
        votes.outstanding.retain(|owner| *owner != cx.config.me);
        let rounds = self.paxos.rounds.len();
        if !votes.outstanding.is_empty()
            && (rounds < RELEASED_BATCHES.get()
                || rounds * (batch.bytes() + 1024 * batch.key_count()) < LATE_VOTE_BYTES.get())
        {
            self.wait_in(Round { number, job, votes }, RoundPhase::LateVote(batch));
        }
    }

    /// Ends an answered batch of one key without a release, if all owners that are up have accepted it (rule R122).
    fn try_short_commit(
        &mut self,
        job: &Job,
        batch: &Arc<Batch>,
        accepted: &Members,
        cx: &mut Context<'_>,
    ) -> bool {
        let (slot, origin, mut others) = (job.slot, batch.origin, cx.other_owners(job.slot));
        others.retain(|owner| cx.liveness.is_up(*owner));
        let is_done = batch.key_count() == 1
            && job.kind == JobKind::HeadOfQueue
            && job.clients.is_none()
            && batch.dot() == origin.dot
            && batch.predecessor.is_none()
            && !self.queue(slot).chain.is_busy
            && others.iter().all(|owner| accepted.contains(owner))
            && enter_own(slot, batch, &[], cx);
        if is_done {
            drop_entered(slot, origin, cx);
            send(&others, (slot, 0), BatchRequest::Decided { origin, is_last: true }, cx);
        }
        is_done
    }

    /// Commits a batch of a chain that no successor has released.
    pub(super) fn commit_decided(&mut self, job: Job, batch: Arc<Batch>, cx: &mut Context<'_>) {
        let others = cx.other_owners(job.slot);
        // The proposer of a predecessor may have died with its invalidations.
        let is_invalidated = job.kind != JobKind::Predecessor;
        self.commit(job, Commit { batch, is_released: false, is_invalidated }, &others, cx);
    }

    /// Sends a decided batch to all owners. Those in `may_hold` get only its name.
    fn commit(&mut self, job: Job, decision: Commit, may_hold: &Members, cx: &mut Context<'_>) {
        let number = cx.next_request_id();
        let (batch, slot, me) = (&decision.batch, job.slot, cx.config.me);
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
        send(&sent, (slot, number), commit(Some(batch)), cx);
        // Clients may learn of the batch from now on, so a lease needs its writes in the records (rule R115).
        let is_readable = cx.acceptor().has_just_entered(batch) && !is_large(batch, cx);
        if !is_readable && !cx.config.bug.is(Bug::ReadBeforeEntered) {
            Leases::of(cx).end(slot);
        }
        // Longer waits are for slow owners. Without links to a majority, the slot would still be waiting when they are back.
        let is_linked = cx.tally(slot, job.level, owners.iter().copied()) >= cx.needed(slot, job.level.need);
        let failures = if is_linked { job.failures } else { 0 };
        let votes = Votes::expect(owners, commit(Some(batch)), failures, cx).of_all_voters();
        self.wait_in(Round { number, job, votes }, RoundPhase::Commit(decision));
    }

    /// Too few owners have acknowledged a commit in time. If this server gives up, the owners settle the batch.
    pub(super) fn commit_again(&mut self, mut job: Job, commit: Commit, cx: &mut Context<'_>) {
        job.failures = job.failures.saturating_add(1);
        if (job.failures > BATCH_COMMIT_TRIES || commit.is_released) && !self.has_clients(&job) {
            return self.end_job(job, cx);
        }
        self.commit(job, commit, &Members::new(), cx);
    }

    /// Whether a request of the job has no answer yet.
    pub(super) fn has_clients(&self, job: &Job) -> bool {
        job.clients.iter().flat_map(|it| &it.results).any(|(op, _)| self.operations.get(*op).is_some())
    }

    /// Counts an answer to a commit.
    pub(super) fn commit_answered(
        &mut self,
        mut round: Round,
        mut commit: Commit,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        let Round { number, ref mut job, ref mut votes } = round;
        let Commit { batch, is_released, is_invalidated } = &mut commit;
        let (slot, origin, dot) = (job.slot, batch.origin, batch.dot());
        match *answer {
            BatchAnswer::COMMITTED => votes.count(from),
            BatchAnswer::BATCH_MISSING => {
                votes.outstanding.push(from);
                self.stop_attaching(slot, from, cx);
                let commit = BatchRequest::Commit { origin, dot, batch: Some(Arc::clone(batch)) };
                send(&[from], (slot, number), commit, cx);
            }
            _ if !*is_released => {
                votes.miss(Miss::of(answer), job, cx);
                // Nobody can propose a predecessor again. If a write fence keeps its writes out, only records can bring them.
                if job.kind == JobKind::Predecessor
                    && from != cx.config.me
                    && cx.liveness.is_up(from)
                    && cx.holds(slot)
                {
                    batch.writes.iter().for_each(|it| {
                        cx.look_up(slot, it.key.clone(), Task::SendOwnRecord(from, Box::default()))
                    });
                }
            }
            _ => {}
        }
        if !*is_released
            && ObservedSlots::of(slot, cx).is_some()
            && votes.meet(slot, Level::MAJORITY, cx)
            && !*is_invalidated
            && !(cx.config.bug.is(Bug::VisibilityJudgedTwice) && is_visible_at_once(slot, batch, cx))
        {
            job.invalidate(batch, cx);
        }
        if votes.meet(slot, job.level, cx)
            && let Some(clients) = job.clients.take()
        {
            self.answer(clients.results, &votes.counted.iter().map(|it| accepted(*it, cx)).collect(), cx);
        }
        if !*is_released && votes.meet(slot, Level::MAJORITY, cx) {
            *is_released = true;
            if let Some(clients) = &mut job.clients {
                clients.publish(cx);
            }
            let is_up = |owner: &MemberNumber| *owner == cx.config.me || cx.liveness.is_up(*owner);
            let owners: Members = cx.counted_owners(slot).iter().copied().filter(is_up).collect();
            send(&owners, (slot, number), BatchRequest::Release { origin, dot }, cx);
            if job.kind == JobKind::Predecessor {
                self.predecessor_released(slot, origin, cx);
            }
            self.free_queue(job, cx);
        }
        // A slow owner may still ask for the batch, but must not make this server keep many.
        let (id, is_large, kept) = ((slot, number), is_large(batch, cx), &mut self.paxos.kept);
        let is_kept = kept.iter().any(|(other, _)| *other == id);
        let may_be_kept =
            kept.len() < RELEASED_BATCHES.get() && !(is_large && kept.iter().any(|(_, is_large)| *is_large));
        let is_done = *is_released && job.clients.is_none();
        let stays = !is_done || !votes.outstanding.is_empty() && (is_kept || may_be_kept);
        if is_kept && !stays {
            kept.retain(|(other, _)| *other != id);
        } else if is_done && stays && !is_kept {
            kept.push((id, is_large));
        }
        if stays {
            self.wait_in(round, RoundPhase::Commit(commit));
        }
    }
}

/// The acknowledgement of an owner that has accepted or committed a batch.
pub(super) fn accepted(member: MemberNumber, cx: &Context<'_>) -> Ack {
    Ack { member, owner: true, durable: cx.answers_are_durable() }
}

/// Whether every read finds a batch as soon as it is decided, and not only after its commit.
fn is_visible_at_once(slot: Slot, batch: &Batch, cx: &Context<'_>) -> bool {
    !is_large(batch, cx) && may_answer_early(slot, Level::MAJORITY, cx)
}

fn is_large(batch: &Batch, cx: &Context<'_>) -> bool {
    batch.is_large(cx.config.capacity.small_batch_keys)
}
