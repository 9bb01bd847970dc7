//! The queue of a slot: its read-modify-writes that are not proposed yet, in order of arrival (rule R49).
//!
//! The owners vote on one batch of a slot at a time. The requests that arrive meanwhile share the next one.

use super::{
    Paxos, Proposer,
    chain::Chain,
    delay::CommitDelay,
    job::{Job, JobKind},
    round::{Check, Rerun, Round, RoundPhase},
    votes::{Votes, backoff_end_ms, spread_backoff_end_ms},
};
use crate::{
    base::ids::MemberNumber,
    base::small_sort::SmallSort,
    bug::Bug,
    consensus::acceptor::confirms_own,
    consensus::failover::has_other_proposer,
    consensus::run::source::NotRun,
    consensus::run::{Run, RunMode},
    limits::{
        BATCH_PAUSE_MS, BATCH_QUICK_TRIES, DEFAULT_TIMEOUT_MS, EARLY_RUN_PAUSE_MS, LARGE_TRIES,
        PAXOS_PATIENCE_MS, SMALL_RUN_LOADS,
    },
    local::replica::Context,
    local::replica::proposals::loaded::is_loading,
    local::replica::proposals::settlers::Settlers,
    local::replica::quota::Quotas,
    operations::rmw::{Results, RmwResult},
    operations::roles::{duty_holder, reaches_majority},
    protocol::message::{Batch, BatchId, BatchRequest, KeysReport, OpId},
    protocol::request::{Acks, Level, Outcome, Rejected},
    protocol::task::Step,
    records::key::is_namespaced,
    records::slot::Slot,
    records::storage::Refusal,
};
use alloc::{collections::VecDeque, sync::Arc, vec::Vec};

/// What the queue of a slot is doing.
#[derive(Debug, Default)]
enum QueueState {
    /// The next run may begin.
    #[default]
    Idle,
    /// A job of the kind [`JobKind::HeadOfQueue`] has the first requests.
    InProgress,
    /// A job of that kind commits the last batch of a chain.
    EndingChain(BatchId),
}

impl QueueState {
    fn is_in_progress(&self) -> bool {
        matches!(self, QueueState::InProgress | QueueState::EndingChain(_))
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
    /// They have waited at a lock, and go first in the next run. The present one has the front of `waiting`.
    pub(super) woken: Vec<OpId>,
    state: QueueState,
    pub(super) chain: Chain,
    pub(super) delay: CommitDelay,
    limit: RunLimit,
    /// No run begins before this time, in monotonic milliseconds.
    from_ms: u64,
    /// No batch is attached before this time, in monotonic milliseconds.
    attaches_from_ms: u64,
    /// How many runs in a row have lacked records.
    loads: u8,
    /// Owners have reported other records for keys that take plain writes, and no check has found equal ones since (rule R37).
    is_contested: bool,
    failures: u8,
    preempted: u64,
}

impl SlotQueue {
    /// Whether the other owners probably have this server's records.
    pub(super) fn are_owners_in_sync(&self, now_ms: u64) -> bool {
        self.failures == 0 && !self.is_contested && self.attaches_from_ms <= now_ms
    }

    /// The requests that wait.
    pub(super) fn requests(&self) -> impl Iterator<Item = OpId> {
        self.waiting.iter().copied()
    }

    /// A batch has left the fast path.
    pub(super) fn begin_expanded(&mut self, batch: &Arc<Batch>) {
        assert!(!self.state.is_in_progress(), "a queue waits for the batch on the fast path");
        self.state = QueueState::InProgress;
        self.chain.note_expanded(batch);
    }

    /// Whether the chain may continue.
    pub(super) fn may_chain(&self, now_ms: u64) -> bool {
        self.are_owners_in_sync(now_ms) && self.from_ms <= now_ms
    }
}

impl Paxos {
    /// Whether requests of a slot wait, or a batch of it is not released.
    #[inline]
    pub(crate) fn has_queue(&self, slot: Slot) -> bool {
        !self.queues.is_empty() && self.queues.contains_key(&slot)
    }

    /// Reads are about to run: lets the other owners enter the last decided batch. Returns the batch on which they vote.
    pub(super) fn announce_chain(&mut self, slot: Slot, cx: &mut Context<'_>) -> Option<BatchId> {
        let chain = &mut self.queues.get_mut(&slot)?.chain;
        chain.announce(slot, cx);
        chain.undecided()
    }

    /// Appends a request to the queue of its slot.
    pub(crate) fn push(&mut self, slot: Slot, op: OpId, cx: &mut Context<'_>) {
        let queue = self.queues.entry(slot).or_default();
        queue.chain.is_busy |=
            queue.state.is_in_progress() || self.lone.has(slot) && !queue.waiting.is_empty();
        if queue.delay.note_request() || queue.waiting.is_empty() || queue.chain.undecided().is_some() {
            cx.queue_step(Step::NextBatch(slot));
        }
        queue.waiting.push_back(op);
    }

    /// The batch of a slot has ended on the fast path, so its queue goes on.
    #[inline]
    pub(super) fn resume(&self, slot: Slot, cx: &mut Context<'_>) {
        if self.has_queue(slot) {
            cx.queue_step(Step::NextBatch(slot));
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

impl Proposer<'_> {
    pub(super) fn queue(&mut self, slot: Slot) -> &mut SlotQueue {
        self.paxos.queues.entry(slot).or_default()
    }

    /// The longest run of a namespace since the last call, in milliseconds.
    pub(crate) fn take_longest_run_ms(&mut self) -> u64 {
        core::mem::take(&mut self.paxos.longest_run_ms)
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
        if let Some(queue) = self.paxos.queues.get_mut(&slot) {
            queue.attaches_from_ms = queue.attaches_from_ms.max(from_ms);
        }
    }

    /// Keeps the slots of large changes reserved, and ends the turns of those that are done.
    pub(super) fn renew_reservations(&mut self, cx: &mut Context<'_>) {
        if cx.is_disk_hanging() {
            self.withdraw_extensions(cx);
        }
        for (slot, op) in self.paxos.large.all() {
            let Paxos { queues, large, .. } = &mut *self.paxos;
            let queue = queues.get(&slot);
            if queue.is_some_and(|it| !it.state.is_in_progress()) {
                large.yield_to_rival(slot, cx);
            }
            let is_first =
                queue.is_some_and(|it| it.waiting.front() == Some(&op) || !it.waiting.contains(&op));
            // The next writes wait until a large batch is flushed.
            if !(is_first && self.operations.get(op).is_some())
                && cx.storage().admits() != Err(Refusal::Backlog)
            {
                large.end(slot, cx);
            } else if reaches_majority(slot, Level::MAJORITY, cx).is_ok() {
                let requests: Vec<_> = queue.iter().flat_map(|it| &it.waiting).copied().chain([op]).collect();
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
        for (slot, queue) in &self.paxos.queues {
            if duty_holder(*slot, cx) != Some(cx.config.me) {
                extended.extend(&queue.waiting);
            }
        }
        extended.retain(|op| self.operations.get(*op).is_some_and(|it| it.deadline_ms > end_ms));
        self.operations.cut_deadlines(extended, end_ms);
    }

    /// Time passed: continues the queues whose wait is over.
    pub(crate) fn wake_queues(&mut self, cx: &mut Context<'_>) {
        self.paxos.queues.values_mut().for_each(|queue| queue.delay.time_out());
        let idle = self.paxos.queues.iter().filter(|(_, queue)| !queue.state.is_in_progress());
        idle.for_each(|(slot, _)| cx.queue_step(Step::NextBatch(*slot)));
    }

    /// Begins the reads and the next batch of a slot, if they are ready.
    pub(crate) fn advance(&mut self, slot: Slot, cx: &mut Context<'_>) {
        while self.paxos.reads.is_ready(slot, cx) {
            let undecided = self.paxos.announce_chain(slot, cx);
            let Paxos { reads, checks, .. } = &mut *self.paxos;
            let ended = reads.begin(slot, undecided, self.operations, checks, cx);
            self.end_reads(ended, cx);
        }
        let Some(queue) = self.paxos.queues.get_mut(&slot).filter(|_| !self.paxos.lone.has(slot)) else {
            return;
        };
        let may_chain = queue.may_chain(cx.now.mono_ms);
        if queue.state.is_in_progress() {
            if may_chain && self.paxos.runs_early_from_ms <= cx.now.mono_ms {
                queue.chain.run_early(slot, &queue.waiting, self.operations, cx);
            }
        } else if queue.chain.is_over(cx) || queue.chain.tail().is_some() && !may_chain {
            self.end_chain(slot, cx);
        } else if queue.delay.is_active() {
            queue.chain.announce(slot, cx);
        } else if queue.from_ms <= cx.now.mono_ms {
            self.run_next(slot, cx);
            self.paxos.queues.entry(slot).and_modify(|queue| queue.chain.announce(slot, cx));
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
        let SlotQueue { waiting, woken, .. } = self.queue(slot);
        woken.drain(..).rev().for_each(|op| waiting.push_front(op));
        self.reject_undecidable(slot, cx);
        let queue = self.paxos.queues.entry(slot).or_default();
        let mut operations =
            queue.waiting.iter().filter_map(|op| Some((*op, self.operations.get(*op)?))).peekable();
        let Some((first, level)) = operations.peek().map(|(op, it)| (*op, it.level)) else {
            Quotas::abandon_poll(slot, cx);
            if queue.chain.tail().is_none() {
                self.paxos.queues.remove(&slot);
            }
            return;
        };
        let is_large = self.paxos.large.has(first);
        if is_large && queue.chain.tail().is_some() {
            return self.end_chain(slot, cx);
        }
        if is_large && !self.paxos.large.may_run(first, cx) || queue.loads > 0 && is_loading(slot, cx) {
            return;
        }
        // Backpressure: this server would refuse its own vote again, and each run takes CPU from the flush.
        if queue.failures > 0 && cx.storage().admits() == Err(Refusal::Backlog) {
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
                self.paxos.large.push(slot, first, cx);
                self.renew_reservations(cx);
            }
            Ok(run) => self.check(
                Job { slot, level, kind: JobKind::HeadOfQueue, clients: None, failures, preempted },
                run.finish(cx.config.bug),
                early_us,
                cx,
            ),
            Err(NotRun::Locked(key, holder)) => {
                self.queue(slot).waiting.pop_front();
                // The holder may need a large change to finish.
                if is_large {
                    self.paxos.large.end(slot, cx);
                }
                self.wait_at_lock(first, key, holder, cx);
                cx.queue_step(Step::NextBatch(slot));
            }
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
                } else if may_have_rival && has_other_proposer(operation, cx) {
                    Rejected::Overloaded
                } else if operation.is_late(cx.now.mono_ms) {
                    self.operations.in_flight(op).kind.rmw().late_reason()
                } else {
                    return;
                };
                self.end_request(op, Outcome::Rejected(reason), cx);
            }
            self.queue(slot).waiting.pop_front();
        }
    }

    /// Asks the owners whether they have the records of a run, and for their promises if the run writes. `early_us`: its time in earlier steps.
    fn check(&mut self, job: Job, mut run: Run, early_us: u64, cx: &mut Context<'_>) {
        let (slot, now_ms) = (job.slot, cx.now.mono_ms);
        let queue = self.queue(slot);
        // Only a promise counts with another record, so the requests must write what they have read.
        if queue.is_contested && run.only_record().is_some() && !run.writes() && job.failures > 1 {
            run.pin();
        }
        let predecessor = queue.chain.tail().map(|tail| tail.origin);
        let attaches = queue.attaches_from_ms <= now_ms
            && !queue.is_contested
            && run.writes()
            && self.may_attach(&job, &run, cx);
        if predecessor.is_some() && run.writes() && !attaches {
            return self.end_chain(slot, cx);
        }
        if job.failures == 0 {
            run.note_uses(cx);
        }
        let question = self.question(&job, &run, predecessor, cx);
        let queue = self.queue(slot);
        (queue.state, queue.is_contested) = (QueueState::InProgress, false);
        queue.limit.note_run(run.results.len());
        Quotas::batch_begun(slot, cx);
        let spent_ms = run.spent_us / 1_000;
        if spent_ms >= BATCH_PAUSE_MS.0 {
            // The clock was read before the run.
            queue.from_ms = now_ms + (run.spent_us - early_us) / 1_000 + spent_ms.min(BATCH_PAUSE_MS.1);
            self.paxos.runs_early_from_ms = now_ms + EARLY_RUN_PAUSE_MS;
        }
        self.paxos.longest_run_ms = self.paxos.longest_run_ms.max(spent_ms);
        let check = Check { run, question, rerun: Rerun::Now, attaches, differing: Vec::new() };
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
            return self.propose(Round { number: 0, job, votes: Votes::until(0, cx) }, check, ballot, cx);
        }
        self.queue(slot).chain.announce(slot, cx);
        let request = BatchRequest::Ask(Arc::clone(&check.question));
        self.begin_round(job, RoundPhase::Check(check), request, cx);
    }

    /// Notes whether an owner's report shows that plain writes may keep the records of a slot from agreeing.
    pub(super) fn note_differences(&mut self, slot: Slot, report: &KeysReport) {
        if report.records.iter().any(|(key, _)| !is_namespaced(key))
            && let Some(queue) = self.paxos.queues.get_mut(&slot)
        {
            queue.is_contested = true;
        }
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
        let Paxos { queues, large, .. } = &mut *self.paxos;
        // Rule R30: the retries of many slots must not keep pushing each other out of the table of promises.
        let steps =
            if preempted > 0 { (32 * queues.len() / cx.config.capacity.promises).clamp(4, 64) } else { 4 };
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
        if rerun == Rerun::AfterBackoff || is_stuck && is_alone || steps > 4 {
            queue.from_ms = spread_backoff_end_ms(slot, failures, steps, cx);
        }
        let key_of = |op: &OpId| self.operations.get(*op).map(|it| &it.key);
        let first = queue.waiting.front().and_then(key_of);
        if is_stuck && is_alone {
            queue.waiting.make_contiguous().small_sort_by_key(|op| key_of(op) == first);
        } else if queue.is_contested {
            // A run of one key needs no equal records.
            queue.waiting.make_contiguous().small_sort_by_key(|op| key_of(op) != first);
            let of_key = queue.waiting.iter().take_while(|op| key_of(op) == first).count();
            queue.limit.next = Some(of_key.clamp(1, queue.limit.next.unwrap_or(usize::MAX)));
        }
    }

    /// No proposal with these requests can take effect: puts them back at the front of their queue.
    pub(super) fn requeue(&mut self, slot: Slot, results: &Results, cx: &mut Context<'_>) {
        let queue = self.paxos.queues.entry(slot).or_default();
        for (op, _) in results.iter().rev() {
            if let Some(operation) = self.operations.get_mut(*op) {
                operation.kind.rmw().is_proposed = false;
                queue.waiting.push_front(*op);
                cx.queue_step(Step::NextBatch(slot));
            }
        }
    }

    /// A proposal with these requests may take effect: removes them from their queue.
    pub(super) fn mark_proposed(&mut self, slot: Slot, results: &Results) {
        for (op, _) in results {
            if let Some(operation) = self.operations.get_mut(*op) {
                operation.kind.rmw().is_proposed = true;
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
            self.answer_one(op, result, acks.clone(), cx);
        }
    }

    /// Answers one such request, unless it has ended at its deadline.
    #[inline]
    pub(super) fn answer_one(&mut self, op: OpId, result: RmwResult, acks: Acks, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        match result.into_outcome(operation.receipt(acks)) {
            Some(outcome) => self.end_request(op, outcome, cx),
            None => cx.queue_step(Step::ReadInstead(op)),
        }
    }

    /// Ends a request, unless it has ended at its deadline.
    pub(super) fn end_request(&mut self, op: OpId, outcome: Outcome, cx: &mut Context<'_>) {
        if let Some(operation) = self.operations.remove(op) {
            operation.origin.reply(outcome, cx);
        }
    }
}
