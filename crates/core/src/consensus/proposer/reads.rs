//! Requests of a namespace that only read run beside the queue of their slot (rule R80). If their run or check fails, they join that queue,
//! which is at the proposer.

use super::{
    Proposer,
    check::confirms,
    slot_checks::{CheckedRead, ReadTerms, SlotChecks},
    votes::send,
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    consensus::acceptor::confirms_own,
    consensus::run::source::NotRun,
    consensus::run::{Run, RunMode},
    limits::{BATCH_PAUSE_MS, BATCH_RUN_US, PARALLEL_READS, PAXOS_PATIENCE_MS},
    local::replica::proposals::loaded::is_loading,
    local::replica::{Context, Leases},
    operations::rmw::Results,
    operations::roles::confirming_owners,
    operations::{Operation, OperationKind, Operations},
    protocol::message::{BatchAnswer, BatchId, BatchRequest, Fitness, KeysQuestion, OpId, Purpose},
    protocol::request::{Acks, Level},
    protocol::task::{Members, Step},
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

/// How often reads run again for records from the disk.
const LOADS: u8 = 8;
/// After so many failures in a row, an owner that is not the proposer stops running reads for a while. Their keys are probably hot.
const FAILURES: u8 = 3;
/// How long such failures are remembered, in milliseconds.
const FAILURE_MEMORY_MS: u64 = 1_000;

/// Reads that have run, and wait until other owners confirm the records.
#[derive(Debug)]
struct ReadCheck {
    slot: Slot,
    results: Results,
    question: Arc<KeysQuestion>,
    outstanding: Members,
    /// Monotonic milliseconds.
    until_ms: u64,
}

#[derive(Debug, Default)]
struct SlotReads {
    /// The limit on operations bounds them.
    waiting: Vec<OpId>,
    checks: usize,
    loads: u8,
    /// After a long run, reads take their turns in the queue until then (rule R63). In monotonic milliseconds.
    from_ms: u64,
    /// How often in a row reads have had to go on to the proposer.
    failures: u8,
    /// When they last did, in monotonic milliseconds.
    failed_ms: u64,
}

impl SlotReads {
    /// Sends reads on to the proposer.
    fn forward(&mut self, reads: Vec<OpId>, cx: &mut Context<'_>) {
        if !reads.is_empty() {
            (self.failures, self.failed_ms) = (self.failures.saturating_add(1), cx.now.mono_ms);
            reads.into_iter().for_each(|op| cx.queue_step(Step::ForwardRead(op)));
        }
    }

    /// Whether an owner that is not the proposer forwards reads without trying them.
    fn forwards(&self, now_ms: u64) -> bool {
        now_ms < self.from_ms || self.failures >= FAILURES && now_ms < self.failed_ms + PAXOS_PATIENCE_MS
    }
}

fn spares_proposer(operation: &Operation) -> bool {
    matches!(&operation.kind, OperationKind::Rmw(rmw) if rmw.spares_proposer)
}

/// Only a client that accepts a lease asks for a level that is not strict.
fn client_level(operation: &Operation) -> Level {
    if let OperationKind::Rmw(rmw) = &operation.kind { rmw.client_level } else { operation.level }
}

/// How reads end here.
pub(super) enum ReadsEnd {
    /// Under a lease (rule R115).
    Local(Results),
    Confirmed(Slot, Results),
    /// They must join the queue of this slot.
    Queued(Slot, Vec<OpId>),
}

/// The reads of a shard that run beside the queues.
#[derive(Debug, Default)]
pub(crate) struct ParallelReads {
    slots: BTreeMap<Slot, SlotReads>,
    /// By the number in their messages.
    checks: BTreeMap<u64, ReadCheck>,
    /// The last owner that has failed to confirm. It is asked only if there is no other.
    avoided: Option<MemberNumber>,
}

impl ParallelReads {
    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub(crate) fn push(&mut self, slot: Slot, op: OpId, cx: &mut Context<'_>) {
        self.slots.entry(slot).or_default().waiting.push(op);
        cx.queue_step(Step::NextBatch(slot));
    }

    /// Whether it pays to run reads here although another owner is the proposer.
    pub(super) fn may_spare_proposer(&self, slot: Slot, cx: &Context<'_>) -> bool {
        cx.owns(slot)
            && !cx.withholds(slot)
            && !cx.acceptor().is_reserved(slot)
            && cx.fitness(cx.config.me) < Fitness::Behind
            && self.slots.get(&slot).is_none_or(|it| !it.forwards(cx.now.mono_ms))
    }

    /// Whether [`ParallelReads::begin`] has something to do.
    pub(super) fn is_ready(&self, slot: Slot, cx: &Context<'_>) -> bool {
        self.slots.get(&slot).is_some_and(|it| {
            !it.waiting.is_empty()
                && it.checks < PARALLEL_READS.get()
                && !(it.loads > 0 && is_loading(slot, cx))
        })
    }

    /// Runs waiting reads, and begins their check. They are ordered before the batch `undecided`.
    pub(super) fn begin(
        &mut self,
        slot: Slot,
        undecided: Option<BatchId>,
        operations: &Operations,
        checks: &mut SlotChecks,
        cx: &mut Context<'_>,
    ) -> Option<ReadsEnd> {
        let reads = self.slots.get_mut(&slot)?;
        reads.waiting.retain(|op| operations.get(*op).is_some());
        let (level, deadline_ms) =
            operations.get(*reads.waiting.first()?).map(|it| (it.level, it.deadline_ms))?;
        let may_run = reads.from_ms <= cx.now.mono_ms
            && cx.owns(slot)
            && !cx.withholds(slot)
            && !cx.acceptor().is_reserved(slot);
        let (true, Some(others)) = (may_run, confirming_owners(slot, level, self.avoided, cx)) else {
            return Some(ReadsEnd::Queued(slot, core::mem::take(&mut reads.waiting)));
        };
        let requests = reads.waiting.iter().take(cx.config.capacity.rmw_batch);
        let requests =
            requests.map_while(|op| Some((*op, operations.get(*op).filter(|it| it.level == level)?)));
        let loads = core::mem::take(&mut reads.loads);
        let run = match Run::new(slot, cx).extend(requests, RunMode::Small, cx) {
            Ok(run) => run.finish(cx.config.bug),
            Err(NotRun::Loading(_)) if loads < LOADS && is_loading(slot, cx) => {
                reads.loads = loads + 1;
                return None;
            }
            Err(_) => return Some(ReadsEnd::Queued(slot, core::mem::take(&mut reads.waiting))),
        };
        if run.spent_us > BATCH_RUN_US {
            reads.from_ms = cx.now.mono_ms + 10 * (run.spent_us / 1_000).max(BATCH_PAUSE_MS.0);
        }
        let done = reads.waiting.drain(..run.results.len());
        if run.writes() {
            return Some(ReadsEnd::Queued(slot, done.collect()));
        }
        let mut levels = run.results.iter().map(|(op, _)| operations.get(*op).map_or(level, client_level));
        if levels.all(|level| Leases::allow_read(slot, level, cx)) {
            run.note_uses(cx);
            return Some(ReadsEnd::Local(run.results));
        }
        let terms = ReadTerms { slot, level, timeout_ms: deadline_ms.saturating_sub(cx.now.mono_ms) };
        if let Some(plan) = checks.plan(terms, undecided, cx) {
            run.note_uses(cx);
            checks.confirm(slot, plan, CheckedRead::Run(run.results), cx);
            return None;
        }
        let question =
            run.question(undecided.map_or(Purpose::Read, |undecided| Purpose::ReadBefore { undecided }), cx);
        if !confirms_own(slot, &question, run.logged_records(), cx) {
            return Some(ReadsEnd::Queued(slot, done.collect()));
        }
        run.note_uses(cx);
        if others.is_empty() {
            return Some(ReadsEnd::Confirmed(slot, run.results));
        }
        let number = cx.next_request_id();
        send(&others, (slot, number), BatchRequest::Ask(Arc::clone(&question)), cx);
        let trip_ms = others.iter().map(|it| cx.liveness.fastest_ms(*it)).max().unwrap_or(0);
        let until_ms = cx.now.mono_ms + run.spent_us / 1_000 + trip_ms + PAXOS_PATIENCE_MS;
        reads.checks += 1;
        self.checks.insert(
            number,
            ReadCheck { slot, results: run.results, question, outstanding: others, until_ms },
        );
        None
    }

    /// Counts an answer, if it is to a check of reads.
    pub(super) fn answered(
        &mut self,
        number: u64,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) -> Option<ReadsEnd> {
        let check = self.checks.get_mut(&number).filter(|check| check.outstanding.contains(&from))?;
        let is_confirmed =
            matches!(answer, BatchAnswer::Report(it) if confirms(check.slot, &check.question, from, it, cx));
        if !is_confirmed && !cx.config.bug.is(Bug::ReadUnconfirmed) {
            self.avoided = Some(from);
            let ReadCheck { slot, results, .. } = self.end(number, cx)?;
            return Some(ReadsEnd::Queued(slot, results.into_iter().map(|(op, _)| op).collect()));
        }
        check.outstanding.retain(|owner| *owner != from);
        if !check.outstanding.is_empty() {
            return None;
        }
        self.end(number, cx).map(|check| ReadsEnd::Confirmed(check.slot, check.results))
    }

    fn end(&mut self, number: u64, cx: &mut Context<'_>) -> Option<ReadCheck> {
        let check = self.checks.remove(&number)?;
        let reads = self.slots.get_mut(&check.slot).expect("a slot is listed while it has checks");
        reads.checks -= 1;
        if !reads.waiting.is_empty() {
            cx.queue_step(Step::NextBatch(check.slot));
        }
        Some(check)
    }

    /// Time passed. Returns the checks that are overdue, each with a silent owner.
    pub(super) fn tick(&mut self, operations: &Operations, cx: &mut Context<'_>) -> Vec<(u64, MemberNumber)> {
        let now_ms = cx.now.mono_ms;
        // The proposer's disk may be faster than this one.
        let is_stuck = |it: &Operation| spares_proposer(it) && it.began_ms + PAXOS_PATIENCE_MS <= now_ms;
        self.slots.retain(|_, it| {
            let stuck = it.waiting.extract_if(.., |op| operations.get(*op).is_some_and(is_stuck)).collect();
            it.forward(stuck, cx);
            let remembers = it.failures > 0 && now_ms < it.failed_ms + FAILURE_MEMORY_MS;
            !it.waiting.is_empty() || it.checks > 0 || now_ms < it.from_ms || remembers
        });
        self.slots.keys().for_each(|slot| cx.queue_step(Step::NextBatch(*slot)));
        let overdue = self.checks.iter().filter(|(_, check)| check.until_ms <= now_ms);
        overdue.map(|(number, check)| (*number, check.outstanding[0])).collect()
    }
}

impl Proposer<'_> {
    pub(super) fn end_reads(&mut self, ended: Option<ReadsEnd>, cx: &mut Context<'_>) {
        let slots = &mut self.paxos.reads.slots;
        match ended {
            Some(ReadsEnd::Local(results)) => {
                Leases::of(cx).stats.local += results.len() as u64;
                self.answer(results, &Acks::new(), cx)
            }
            Some(ReadsEnd::Confirmed(slot, results)) => {
                Leases::of(cx).stats.quorum += results.len() as u64;
                slots.entry(slot).and_modify(|it| it.failures = 0);
                self.answer(results, &Acks::new(), cx)
            }
            Some(ReadsEnd::Queued(slot, mut reads)) => {
                let forwarded =
                    reads.extract_if(.., |op| self.operations.get(*op).is_some_and(spares_proposer));
                slots.entry(slot).or_default().forward(forwarded.collect(), cx);
                Leases::of(cx).stats.quorum += reads.len() as u64;
                reads.into_iter().for_each(|op| self.paxos.push(slot, op, cx));
            }
            None => {}
        }
    }
}
