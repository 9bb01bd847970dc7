//! Requests of a namespace that only read run beside the queue of their slot (rule R80). If their run or check fails, they join that queue.

use super::{
    check::confirms,
    round::send,
    run::{Run, RunMode},
    source::NotRun,
};
use crate::{
    base::{ids::MemberNumber, small_sort::SmallSort},
    bug::Bug,
    limits::{BATCH_PAUSE_MS, BATCH_RUN_US, PARALLEL_READS, PAXOS_PATIENCE_MS},
    local::replica::{
        Context,
        batch::{confirms_own, is_loading},
    },
    protocol::message::{BatchAnswer, BatchId, BatchRequest, KeysQuestion, OpId, Purpose},
    protocol::request::Level,
    protocol::task::{Members, Step},
    records::slot::Slot,
    requests::coordinator::{operation::Operations, rmw::Results, roles::voters},
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

/// How often reads run again for records from the disk.
const LOADS: u8 = 8;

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
}

/// How reads end here.
pub(super) enum ReadsEnd {
    Confirmed(Results),
    /// They must join the queue of this slot.
    Queued(Slot, Vec<OpId>),
}

/// The reads of a shard that run beside the queues.
#[derive(Debug, Default)]
pub(in super::super) struct ParallelReads {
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

    pub(in super::super) fn push(&mut self, slot: Slot, op: OpId, cx: &mut Context<'_>) {
        self.slots.entry(slot).or_default().waiting.push(op);
        cx.queue_step(Step::NextBatch(slot));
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
        cx: &mut Context<'_>,
    ) -> Option<ReadsEnd> {
        let reads = self.slots.get_mut(&slot)?;
        reads.waiting.retain(|op| operations.get(*op).is_some());
        let level = operations.get(*reads.waiting.first()?)?.level;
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
        let question =
            run.question(undecided.map_or(Purpose::Read, |undecided| Purpose::ReadBefore { undecided }), cx);
        if run.writes() || !confirms_own(slot, &question, run.logged_records(), cx) {
            return Some(ReadsEnd::Queued(slot, done.collect()));
        }
        run.note_uses(cx);
        if others.is_empty() {
            return Some(ReadsEnd::Confirmed(run.results));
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
        self.end(number, cx).map(|check| ReadsEnd::Confirmed(check.results))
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
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) -> Vec<(u64, MemberNumber)> {
        let now_ms = cx.now.mono_ms;
        self.slots.retain(|_, it| !it.waiting.is_empty() || it.checks > 0 || now_ms < it.from_ms);
        self.slots.keys().for_each(|slot| cx.queue_step(Step::NextBatch(*slot)));
        let overdue = self.checks.iter().filter(|(_, check)| check.until_ms <= now_ms);
        overdue.map(|(number, check)| (*number, check.outstanding[0])).collect()
    }
}

/// The nearest other owners that meet a level together with this server.
fn confirming_owners(
    slot: Slot,
    level: Level,
    avoided: Option<MemberNumber>,
    cx: &Context<'_>,
) -> Option<Members> {
    let (me, mut others) = (cx.config.me, voters(slot, cx));
    others.retain(|it| *it != me && cx.is_live(*it) && !cx.liveness.is_unresponsive(*it));
    others.small_sort_by_key(|it| {
        (cx.is_slow(*it) || cx.is_straggler(*it), !cx.is_near(*it), avoided == Some(*it))
    });
    let meets = |count: &usize| {
        cx.tally(slot, level, others[..*count].iter().copied().chain([me])) >= cx.needed(slot, level.need)
    };
    let count = (0..=others.len()).find(meets)?;
    others.truncate(count);
    Some(others)
}
