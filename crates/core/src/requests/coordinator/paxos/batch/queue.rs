//! The queue of a slot (rule R49).
//!
//! A request moves here from the queue of its key when it turns out to need other keys. While the queue exists, all new changes of the slot
//! join it, so that a busy hash tag does not compete with itself. Deletes and checked writes stay with their keys, and take turns with it.

use super::{
    BatchProposer, Batches,
    chain::Chain,
    delay::CommitDelay,
    round::{Check, Job, JobKind, Rerun, Round, RoundPhase, Votes, backoff_end_ms},
    run::{Run, RunMode},
    source::NotRun,
};
use crate::{
    base::{ids::MemberNumber, small_sort::SmallSort},
    bug::Bug,
    limits::{
        BATCH_PAUSE_MS, BATCH_QUICK_TRIES, DEFAULT_TIMEOUT_MS, EARLY_RUN_PAUSE_MS, LARGE_TRIES,
        PAXOS_PATIENCE_MS, SMALL_RUN_LOADS,
    },
    local::replica::{
        Context,
        batch::{Settlers, confirms_own, is_loading},
        quota::Quotas,
    },
    protocol::message::{BatchId, BatchRequest, KeysQuestion, OpId},
    protocol::request::{Acks, Level, Outcome, Rejected, WriteAnswer},
    protocol::task::Step,
    records::{slot::Slot, storage::Refusal, version::Token},
    requests::coordinator::{
        failover::has_other_proposer,
        operation::{Operation, Operations, Origin},
        rmw::{Phase, Results, RmwResult},
        roles::{duty_holder, reaches_majority},
    },
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;

/// What the queue of a slot is doing.
#[derive(Debug, Default)]
enum QueueState {
    /// The next run may begin.
    #[default]
    Idle,
    /// The next batch waits for keys that have a round of their own in progress. Further requests of these keys wait for the batch.
    Yielding {
        /// In order.
        keys: Vec<Bytes>,
        /// Monotonic milliseconds.
        since_ms: u64,
    },
    /// A job of the kind [`JobKind::HeadOfQueue`] works on the keys of this question.
    InProgress(Arc<KeysQuestion>),
    /// A job of that kind commits the last batch of a chain.
    EndingChain(BatchId),
}

impl QueueState {
    fn is_in_progress(&self) -> bool {
        matches!(self, QueueState::InProgress(_) | QueueState::EndingChain(_))
    }

    fn yields_to(&self, key: &Bytes) -> bool {
        matches!(self, QueueState::Yielding { keys, .. } if keys.binary_search(key).is_ok())
    }

    /// Whether the present or the next batch uses a key.
    fn uses_key(&self, key: &Bytes) -> bool {
        match self {
            QueueState::InProgress(question) => {
                question.keys.binary_search_by(|(other, _)| other.cmp(key)).is_ok()
            }
            _ => self.yields_to(key),
        }
    }
}

/// Why the next runs have fewer requests than a batch may have.
#[derive(Debug, Default)]
struct RunLimit {
    /// How many requests the last run had.
    last: usize,
    /// The next run has at most this many requests: those whose records are being loaded, or a part of a run that keeps failing.
    next: Option<usize>,
    /// This many further runs have one request each.
    singles: usize,
}

impl RunLimit {
    fn requests(&self, most: usize) -> usize {
        let most = if self.singles > 0 { 1 } else { most };
        self.next.map_or(most, |next| next.min(most))
    }

    fn note_run(&mut self, requests: usize) {
        *self = RunLimit { last: requests, next: None, singles: self.singles.saturating_sub(1) };
    }
}

/// The requests of a slot that are not proposed yet. The limit on operations bounds them.
#[derive(Debug, Default)]
pub(super) struct SlotQueue {
    /// In order of arrival. Some may have ended.
    waiting: VecDeque<OpId>,
    state: QueueState,
    pub(super) chain: Chain,
    pub(super) delay: CommitDelay,
    /// Keys whose own requests wait for the batch in progress.
    deferred_keys: BTreeSet<Bytes>,
    limit: RunLimit,
    /// No run begins before this time, in monotonic milliseconds.
    from_ms: u64,
    /// No batch is attached before this time, in monotonic milliseconds.
    attaches_from_ms: u64,
    /// How many runs in a row have lacked records.
    loads: u8,
    failures: u8,
    preempted: u64,
}

impl SlotQueue {
    /// Whether the other owners probably have this server's records.
    pub(super) fn are_owners_in_sync(&self, now_ms: u64) -> bool {
        self.failures == 0 && self.attaches_from_ms <= now_ms
    }

    /// Whether the chain may continue.
    pub(super) fn may_chain(&self, now_ms: u64) -> bool {
        self.are_owners_in_sync(now_ms) && self.deferred_keys.is_empty() && self.from_ms <= now_ms
    }
}

impl Batches {
    /// Whether new changes of a slot join its queue.
    #[inline]
    pub(in super::super) fn has_queue(&self, slot: Slot) -> bool {
        !self.queues.is_empty() && self.queues.contains_key(&slot)
    }

    /// Reads are about to run: lets the other owners enter the last decided batch. Returns the batch on which they vote.
    pub(super) fn announce_chain(&mut self, slot: Slot, cx: &mut Context<'_>) -> Option<BatchId> {
        let chain = &mut self.queues.get_mut(&slot)?.chain;
        chain.announce(slot, cx);
        chain.undecided()
    }

    /// Appends a request to the queue of its slot.
    pub(in super::super) fn push(&mut self, slot: Slot, op: OpId, cx: &mut Context<'_>) {
        let queue = self.queues.entry(slot).or_default();
        queue.chain.is_busy |= queue.state.is_in_progress();
        if queue.delay.note_request() || queue.waiting.is_empty() || queue.chain.undecided().is_some() {
            cx.queue_step(Step::NextBatch(slot));
        }
        queue.waiting.push_back(op);
    }

    /// Whether the first request in the queue of a key must wait: for a batch in progress, or for earlier requests of the key that have
    /// moved to the queue of the slot. Then [`Step::NextRmw`] follows.
    #[inline]
    pub(in super::super) fn defers(
        &mut self,
        op: OpId,
        operations: &Operations,
        cx: &mut Context<'_>,
    ) -> bool {
        if self.queues.is_empty() {
            return false;
        }
        // A batch may wait for a recovery.
        let Some(Operation { slot, key, .. }) = operations.get(op).filter(|it| it.origin != Origin::NoClient)
        else {
            return false;
        };
        let Some(queue) = self.queues.get_mut(slot) else { return false };
        let is_used = queue.state.uses_key(key)
            || queue.chain.uses_key(key)
            || queue.waiting.iter().filter_map(|op| operations.get(*op)).any(|it| it.key == *key);
        if is_used {
            queue.deferred_keys.insert(key.clone());
            if queue.chain.tail().is_some() {
                cx.queue_step(Step::NextBatch(*slot));
            }
        }
        is_used
    }

    /// A request of a key has ended, so a batch that waits for the key may begin.
    #[inline]
    pub(in super::super) fn key_freed(&self, key: &Bytes, cx: &mut Context<'_>) {
        if !self.queues.is_empty()
            && self.queues.get(&Slot::of(key)).is_some_and(|queue| queue.state.yields_to(key))
        {
            cx.queue_step(Step::NextBatch(Slot::of(key)));
        }
    }
}

/// Whether this server can propose a batch for a slot, and vote on it.
fn is_ready(slot: Slot, cx: &Context<'_>) -> bool {
    if cx.config.bug.is(Bug::BatchNeedsAllOwners) && !cx.layout.owners(slot).iter().all(|it| cx.is_live(*it))
    {
        return false;
    }
    cx.owns(slot) && !cx.withholds(slot) && !cx.acceptor().is_barred(slot)
}

impl BatchProposer<'_> {
    pub(super) fn queue(&mut self, slot: Slot) -> &mut SlotQueue {
        self.paxos.batches.queues.entry(slot).or_default()
    }

    pub(crate) fn has_queue(&self, slot: Slot) -> bool {
        self.paxos.batches.has_queue(slot)
    }

    /// The longest run of a namespace since the last call, in milliseconds.
    pub(crate) fn take_longest_run_ms(&mut self) -> u64 {
        core::mem::take(&mut self.paxos.batches.longest_run_ms)
    }

    /// The first requests of a slot get a batch each.
    pub(super) fn run_one_by_one(&mut self, slot: Slot, requests: usize) {
        self.queue(slot).limit.singles = requests;
    }

    /// An owner is behind, and would decline every attached batch. An ordinary accept lets it catch up.
    pub(super) fn stop_attaching(&mut self, slot: Slot, owner: MemberNumber, cx: &Context<'_>) {
        self.attach_from(slot, cx.now.mono_ms + PAXOS_PATIENCE_MS + 2 * cx.liveness.fastest_ms(owner));
    }

    /// No batch of the slot is attached before this time, in monotonic milliseconds.
    pub(super) fn attach_from(&mut self, slot: Slot, from_ms: u64) {
        if let Some(queue) = self.paxos.batches.queues.get_mut(&slot) {
            queue.attaches_from_ms = queue.attaches_from_ms.max(from_ms);
        }
    }

    /// Keeps the slots of large changes reserved, and ends the turns of those that are done.
    pub(super) fn renew_reservations(&mut self, cx: &mut Context<'_>) {
        if cx.is_disk_hanging() {
            self.withdraw_extensions(cx);
        }
        for (slot, op) in self.paxos.batches.large.all() {
            let Batches { queues, large, .. } = &mut self.paxos.batches;
            let queue = queues.get(&slot);
            if queue.is_some_and(|it| !it.state.is_in_progress()) {
                large.yield_to_rival(slot, cx);
            }
            let is_first =
                queue.is_some_and(|it| it.waiting.front() == Some(&op) || !it.waiting.contains(&op));
            // The next writes wait until a large batch is flushed.
            if !(is_first && self.operations.get(op).is_some()) && cx.admits() != Err(Refusal::Backlog) {
                large.end(slot, cx);
            } else if reaches_majority(slot, Level::MAJORITY, cx).is_ok() {
                let deferred =
                    queue.iter().flat_map(|it| &it.deferred_keys).flat_map(|key| self.paxos.queues.iter(key));
                let requests: Vec<_> =
                    queue.iter().flat_map(|it| &it.waiting).copied().chain(deferred).chain([op]).collect();
                if cx.is_disk_hanging() && duty_holder(slot, cx) != Some(cx.config.me) {
                    // The reservation would keep the slot from a fitter owner (rule R107).
                    self.operations.cut_deadlines(requests, cx.now.mono_ms);
                    large.end(slot, cx);
                } else {
                    large.renew(slot, &requests, self.operations, cx);
                }
            }
        }
    }

    /// An extension outlasts its large change, and would keep a request from a fitter owner for as long (rule R107).
    #[cold]
    fn withdraw_extensions(&mut self, cx: &Context<'_>) {
        let end_ms = cx.now.mono_ms + DEFAULT_TIMEOUT_MS;
        let mut extended = Vec::new();
        for (slot, queue) in &self.paxos.batches.queues {
            if duty_holder(*slot, cx) != Some(cx.config.me) {
                extended.extend(&queue.waiting);
                extended.extend(queue.deferred_keys.iter().flat_map(|key| self.paxos.queues.iter(key)));
            }
        }
        extended.retain(|op| self.operations.get(*op).is_some_and(|it| it.deadline_ms > end_ms));
        self.operations.cut_deadlines(extended, end_ms);
    }

    /// Time passed: continues the queues whose wait is over.
    pub(crate) fn wake_queues(&mut self, cx: &mut Context<'_>) {
        self.paxos.batches.queues.values_mut().for_each(|queue| queue.delay.time_out());
        let idle = self.paxos.batches.queues.iter().filter(|(_, queue)| !queue.state.is_in_progress());
        idle.for_each(|(slot, _)| cx.queue_step(Step::NextBatch(*slot)));
    }

    /// Begins the reads and the next batch of a slot, if they are ready.
    pub(crate) fn advance(&mut self, slot: Slot, cx: &mut Context<'_>) {
        while self.paxos.batches.reads.is_ready(slot, cx) {
            let undecided = self.paxos.batches.announce_chain(slot, cx);
            let Batches { reads, checks, .. } = &mut self.paxos.batches;
            let ended = reads.begin(slot, undecided, self.operations, checks, cx);
            self.end_reads(ended, cx);
        }
        let Some(queue) = self.paxos.batches.queues.get_mut(&slot) else { return };
        let may_chain = queue.may_chain(cx.now.mono_ms);
        if queue.state.is_in_progress() {
            if may_chain && self.paxos.batches.runs_early_from_ms <= cx.now.mono_ms {
                queue.chain.run_early(slot, &queue.waiting, self.operations, cx);
            }
        } else if queue.chain.is_over(cx) || queue.chain.tail().is_some() && !may_chain {
            self.end_chain(slot, cx);
        } else if queue.delay.is_active() {
            queue.chain.announce(slot, cx);
        } else if queue.from_ms <= cx.now.mono_ms {
            self.run_next(slot, cx);
            self.paxos.batches.queues.entry(slot).and_modify(|queue| queue.chain.announce(slot, cx));
            // After the announcement, so that the counts include the last batch.
            Quotas::advance_poll(slot, cx);
        }
    }

    /// Gives the last batch of a chain its ordinary commit. The queue waits for the release.
    fn end_chain(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let queue = self.queue(slot);
        let tail = Arc::clone(queue.chain.tail().expect("only a chain ends"));
        queue.state = QueueState::EndingChain(tail.origin);
        self.commit_decided(Job::without_clients(slot, JobKind::HeadOfQueue), tail, cx);
    }

    /// Runs the first requests of an idle queue, and begins their check.
    fn run_next(&mut self, slot: Slot, cx: &mut Context<'_>) {
        self.reject_undecidable(slot, cx);
        let queue = self.paxos.batches.queues.entry(slot).or_default();
        let mut operations =
            queue.waiting.iter().filter_map(|op| Some((*op, self.operations.get(*op)?))).peekable();
        let Some((first, level)) = operations.peek().map(|(op, it)| (*op, it.level)) else {
            Quotas::abandon_poll(slot, cx);
            if queue.chain.tail().is_none() {
                let deferred =
                    self.paxos.batches.queues.remove(&slot).into_iter().flat_map(|it| it.deferred_keys);
                deferred.for_each(|key| cx.queue_step(Step::NextRmw(key)));
            }
            return;
        };
        let is_large = self.paxos.batches.large.has(first);
        if is_large && queue.chain.tail().is_some() {
            return self.end_chain(slot, cx);
        }
        if is_large && !self.paxos.batches.large.may_run(first, cx) || queue.loads > 0 && is_loading(slot, cx)
        {
            return;
        }
        // Backpressure: this server would refuse its own vote again, and each run takes CPU from the flush.
        if queue.failures > 0 && cx.admits() == Err(Refusal::Backlog) {
            return;
        }
        if queue.failures > 0 && Settlers::active(slot, cx).next().is_some() {
            return;
        }
        // A batch is answered at one level.
        let now_ms = cx.now.mono_ms;
        let same = operations.take_while(|(_, it)| it.level == level && !it.is_late(now_ms));
        let most = if is_large { 1 } else { cx.config.capacity.rmw_batch };
        let same = same.take(queue.limit.requests(most));
        let begun = queue.chain.take_early(same.clone(), cx).unwrap_or_else(|| Run::new(slot, cx));
        let (requests, early_us) = (same.skip(begun.results.len()), begun.spent_us);
        let (failures, preempted) = (queue.failures, queue.preempted);
        let run = match is_large {
            true if failures >= LARGE_TRIES || queue.loads == u8::MAX => {
                Err(NotRun::Rejected(Rejected::Overloaded))
            }
            false if queue.loads > SMALL_RUN_LOADS.get() => Err(NotRun::Large),
            true => begun.extend(requests, RunMode::Large, cx),
            false => begun.extend(requests, RunMode::Small, cx),
        };
        let queue = self.queue(slot);
        queue.loads = if let Err(NotRun::Loading(_)) = run { queue.loads.saturating_add(1) } else { 0 };
        match run {
            Err(NotRun::Large) => {
                queue.failures = 0;
                self.paxos.batches.large.push(slot, first, cx);
                self.renew_reservations(cx);
            }
            Ok(run) => self.check(
                Job { slot, level, kind: JobKind::HeadOfQueue, clients: None, failures, preempted },
                run.finish(cx.config.bug),
                early_us,
                cx,
            ),
            Err(NotRun::Loading(requests)) => self.queue(slot).limit.next = Some(requests),
            Err(NotRun::Rejected(reason)) => {
                self.end_request(first, Outcome::Rejected(reason), cx);
                cx.queue_step(Step::NextBatch(slot));
            }
        }
    }

    /// Rejects the requests at the front of a queue that are not likely to be decided in time.
    fn reject_undecidable(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let may_have_rival = self.queue(slot).failures > 1;
        while let Some(&op) = self.queue(slot).waiting.front() {
            if let Some(operation) = self.operations.get(op) {
                let reason = if let Err(reason) = reaches_majority(slot, operation.level, cx) {
                    reason
                } else if !is_ready(slot, cx) {
                    Rejected::NotReady
                } else if may_have_rival && has_other_proposer(operation, cx)
                    || operation.is_late(cx.now.mono_ms)
                {
                    Rejected::Overloaded
                } else {
                    return;
                };
                self.end_request(op, Outcome::Rejected(reason), cx);
            }
            self.queue(slot).waiting.pop_front();
        }
    }

    /// Asks the owners whether they have the records of a run, and for their promises if the run writes. `early_us`: its time in earlier steps.
    fn check(&mut self, job: Job, run: Run, early_us: u64, cx: &mut Context<'_>) {
        let (slot, now_ms) = (job.slot, cx.now.mono_ms);
        let deferred = &self.paxos.batches.queues[&slot].deferred_keys;
        let is_busy = |key: &&Bytes| self.paxos.queues.first(key).is_some() && !deferred.contains(*key);
        let busy: Vec<_> = run.records().map(|(key, _)| key).filter(is_busy).cloned().collect();
        let queue = self.queue(slot);
        if !busy.is_empty() {
            let since_ms =
                if let QueueState::Yielding { since_ms, .. } = queue.state { since_ms } else { now_ms };
            if now_ms < since_ms + PAXOS_PATIENCE_MS {
                queue.state = QueueState::Yielding { keys: busy, since_ms };
                return;
            }
        }
        let predecessor = queue.chain.tail().map(|tail| tail.origin);
        let attaches = queue.attaches_from_ms <= now_ms && run.writes() && self.may_attach(&job, &run, cx);
        if predecessor.is_some() && run.writes() && !attaches {
            return self.end_chain(slot, cx);
        }
        if job.failures == 0 {
            run.note_uses(cx);
        }
        let question = self.question(&job, &run, predecessor, cx);
        let queue = self.queue(slot);
        queue.state = QueueState::InProgress(Arc::clone(&question));
        queue.limit.note_run(run.results.len());
        Quotas::batch_begun(slot, cx);
        let spent_ms = run.spent_us / 1_000;
        if spent_ms >= BATCH_PAUSE_MS.0 {
            // The clock was read before the run.
            queue.from_ms = now_ms + (run.spent_us - early_us) / 1_000 + spent_ms.min(BATCH_PAUSE_MS.1);
            self.paxos.batches.runs_early_from_ms = now_ms + EARLY_RUN_PAUSE_MS;
        }
        self.paxos.batches.longest_run_ms = self.paxos.batches.longest_run_ms.max(spent_ms);
        let check = Check { run, question, rerun: Rerun::Now, attaches };
        // Full owners may neither take repairs nor settle what they hold, so the check could fail until the deadline.
        if job.failures > 0 && job.would_lack_space(&check, cx) {
            self.reject_for_space(job, &check.run, cx);
            // The requests behind it need no failed check of their own.
            self.queue(slot).failures = 1;
            return;
        }
        if let Some(ballot) = check.question.purpose.ballot()
            && attaches
            && confirms_own(slot, &check.question, check.run.logged_records(), cx)
        {
            return self.propose(Round { number: 0, job, votes: Votes::pause(0, cx) }, check, ballot, cx);
        }
        self.queue(slot).chain.announce(slot, cx);
        let request = BatchRequest::Ask(Arc::clone(&check.question));
        self.begin_round(job, RoundPhase::Check(check), request, cx);
    }

    /// Nothing of a run was proposed. Its requests run again.
    pub(super) fn check_failed(&mut self, job: Job, rerun: Rerun, cx: &mut Context<'_>) {
        let (slot, failures, preempted) = (job.slot, job.failures.saturating_add(1), job.preempted);
        Quotas::forget_verdict(slot, cx);
        let is_seal = job.kind == JobKind::Seal;
        self.end_job(job, cx);
        if is_seal {
            return;
        }
        let Batches { queues, large, .. } = &mut self.paxos.batches;
        let queue = queues.entry(slot).or_default();
        queue.failures = failures;
        queue.preempted = preempted;
        if queue.waiting.front().is_some_and(|op| large.has(*op)) {
            queue.from_ms = backoff_end_ms(failures, cx) + PAXOS_PATIENCE_MS * u64::from(failures - 1);
            return;
        }
        // One key whose replicas differ, such as the target of steady plain writes, must not stop the whole slot. So the run is halved
        // until the request with that key is alone.
        let (is_stuck, is_alone) = (failures > BATCH_QUICK_TRIES, queue.limit.last <= 1);
        queue.limit.next = if is_stuck && !is_alone { Some(queue.limit.last.div_ceil(2)) } else { None };
        if rerun == Rerun::AfterBackoff || is_stuck && is_alone {
            queue.from_ms = backoff_end_ms(failures, cx);
        }
        if is_stuck && is_alone {
            self.move_first_key_back(slot);
        }
    }

    /// Moves the first request of a queue, and the others of its key, behind those of other keys.
    fn move_first_key_back(&mut self, slot: Slot) {
        let Some(SlotQueue { waiting, .. }) = self.paxos.batches.queues.get_mut(&slot) else { return };
        let key_of = |op: &OpId| self.operations.get(*op).map(|it| &it.key);
        let first = waiting.front().and_then(key_of);
        waiting.make_contiguous().small_sort_by_key(|op| key_of(op) == first);
    }

    /// No proposal with these requests can take effect: puts them back at the front of their queue.
    pub(super) fn requeue(&mut self, slot: Slot, results: &Results, cx: &mut Context<'_>) {
        let queue = self.paxos.batches.queues.entry(slot).or_default();
        for (op, _) in results.iter().rev() {
            if let Some(rmw) = self.operations.get_mut(*op).and_then(|it| it.kind.as_rmw()) {
                rmw.phase = Phase::InSlotQueue { is_proposed: false };
                queue.waiting.push_front(*op);
                cx.queue_step(Step::NextBatch(slot));
            }
        }
    }

    /// A proposal with these requests may take effect: removes them from their queue.
    pub(super) fn mark_proposed(&mut self, slot: Slot, results: &Results) {
        for (op, _) in results {
            if let Some(rmw) = self.operations.get_mut(*op).and_then(|it| it.kind.as_rmw()) {
                rmw.phase = Phase::InSlotQueue { is_proposed: true };
            }
        }
        let waiting = &mut self.queue(slot).waiting;
        if let Some((last, _)) = results.last()
            && let Some(at) = waiting.iter().position(|op| op == last)
        {
            waiting.drain(..=at);
        }
    }

    /// The queue of the slot does not wait for this job any more.
    pub(super) fn free_queue(&mut self, job: &mut Job, cx: &mut Context<'_>) {
        if job.kind != JobKind::HeadOfQueue {
            return self.seal_ended(job.slot);
        }
        job.kind = JobKind::Released;
        let queue = self.queue(job.slot);
        assert!(queue.state.is_in_progress(), "a queue has one job at its head");
        match core::mem::take(&mut queue.state) {
            QueueState::EndingChain(tail) => queue.chain.forget(tail),
            _ => queue.failures = 0,
        }
        queue.chain.note_failure();
        for key in core::mem::take(&mut queue.deferred_keys) {
            cx.queue_step(Step::NextRmw(key));
        }
        cx.queue_step(Step::NextBatch(job.slot));
    }

    /// A job has no further round.
    pub(super) fn end_job(&mut self, mut job: Job, cx: &mut Context<'_>) {
        if let Some(clients) = &job.clients {
            clients.report_lost_messages(cx);
        }
        self.free_queue(&mut job, cx);
    }

    /// Answers requests that have taken effect.
    pub(super) fn answer(&mut self, results: Results, acks: &Acks, cx: &mut Context<'_>) {
        for (op, result) in results {
            if let RmwResult::Publishing(it) = &result {
                it.publish(cx);
            }
            let Some(operation) = self.operations.get(op) else { continue };
            let receipt = operation.receipt(acks.clone());
            // No request of a batch is a checked write, so only the receipt is used.
            let answer = WriteAnswer { reply: Token::EMPTY.into(), time: Hlc::ZERO, existed: false, receipt };
            let outcome = RmwResult::into_outcome(result, answer).expect("only a checked write is outdated");
            self.end_request(op, outcome, cx);
        }
    }

    /// Ends a request, unless it has ended at its deadline.
    pub(super) fn end_request(&mut self, op: OpId, outcome: Outcome, cx: &mut Context<'_>) {
        if let Some(operation) = self.operations.remove(op) {
            operation.origin.reply(outcome, cx);
        }
    }
}
