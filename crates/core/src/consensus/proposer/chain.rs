//! The batches of a busy slot form a *chain*: each one commits the one before, and its decision releases that one (rules R73 and R86).

use super::votes::send;
use crate::{
    base::ids::Actor,
    consensus::acceptor::{enter_own, replaced_records},
    consensus::run::{Run, RunMode},
    limits::CHAIN_LINGER_MS,
    local::replica::Context,
    local::replica::proposals::loaded::SlotVersion,
    local::replica::proposals::table::Replaced,
    operations::{Operation, Operations},
    protocol::message::{Batch, BatchId, BatchRequest, KeysQuestion, OpId},
    records::key::TransactionKey,
    records::slot::Slot,
};
use alloc::{collections::VecDeque, sync::Arc, vec::Vec};

/// The batch at the head of a queue, until its first round ends.
#[derive(Debug)]
struct Proposed {
    batch: Arc<Batch>,
    /// The chain may go on from this batch.
    is_attached: bool,
    /// What its writes replace here, as long as the records have this version. Empty in a quiet slot.
    replaced: Vec<Option<Replaced>>,
    version: SlotVersion,
}

/// The last decided batch, while nothing has released it.
#[derive(Debug)]
struct Tail {
    batch: Arc<Batch>,
    /// The other owners were told of the decision.
    is_announced: bool,
    /// Monotonic milliseconds.
    ends_ms: u64,
}

/// The requests that have run during the votes on the batch before them.
#[derive(Debug, Default)]
enum EarlyRun {
    #[default]
    NotBegun,
    Running(Run),
    /// The requests run after the decision.
    Abandoned,
}

/// The chain of one slot.
#[derive(Debug, Default)]
pub(super) struct Chain {
    proposed: Option<Proposed>,
    tail: Option<Tail>,
    early: EarlyRun,
    /// A request has had to wait for a batch, or a batch has stored the record of a transaction. Only then is a next batch likely.
    pub(super) is_busy: bool,
}

impl Chain {
    /// The predecessor of the next batch.
    pub(super) fn tail(&self) -> Option<&Arc<Batch>> {
        self.tail.as_ref().map(|tail| &tail.batch)
    }

    /// The batch on whose first proposal the owners are voting.
    pub(super) fn undecided(&self) -> Option<BatchId> {
        self.proposed.as_ref().map(|it| it.batch.origin)
    }

    /// Whether the tail has waited long enough for a successor, or is of an earlier layout.
    pub(super) fn is_over(&self, cx: &Context<'_>) -> bool {
        self.tail.as_ref().is_some_and(|tail| {
            tail.ends_ms <= cx.now.mono_ms || tail.batch.dot().actor != Actor::decider(cx.layout.epoch())
        })
    }

    /// The batch of a run was sent. `attached`: with this prepare.
    pub(super) fn note_proposal(
        &mut self,
        slot: Slot,
        batch: &Arc<Batch>,
        run: &Run,
        attached: Option<&KeysQuestion>,
        cx: &Context<'_>,
    ) {
        self.is_busy |=
            batch.writes.iter().any(|it| TransactionKey::needs_finishing(&it.key) && it.has_value());
        let replaced = match attached {
            Some(question) if self.is_busy => {
                let base = run
                    .records()
                    .zip(&question.keys)
                    .map(|((key, record), (_, digest))| (key, record, Some(*digest)));
                replaced_records(slot, batch, base, cx)
            }
            _ => Vec::new(),
        };
        let is_attached = attached.is_some();
        self.proposed =
            Some(Proposed { batch: Arc::clone(batch), is_attached, replaced, version: run.version });
        if let Some(tail) = &mut self.tail {
            tail.is_announced = true;
        }
    }

    /// The batch at the head has left the fast path.
    pub(super) fn note_expanded(&mut self, batch: &Arc<Batch>) {
        let (batch, version) = (Arc::clone(batch), SlotVersion::default());
        self.proposed = Some(Proposed { batch, is_attached: true, replaced: Vec::new(), version });
    }

    /// The first round of the batch at the head has failed.
    pub(super) fn note_failure(&mut self) {
        if self.proposed.take().is_some() {
            self.early = EarlyRun::NotBegun;
        }
    }

    /// The batch at the head is decided, which releases the tail. Returns whether the batch is the new tail. Otherwise it needs a commit.
    pub(super) fn note_decision(&mut self, slot: Slot, may_continue: bool, cx: &mut Context<'_>) -> bool {
        self.tail = None;
        let early = core::mem::take(&mut self.early);
        let Some(Proposed { batch, is_attached: true, replaced, version }) = self.proposed.take() else {
            return false;
        };
        let before = SlotVersion::of(slot, cx);
        let replaced = if version == before { &replaced[..] } else { &[] };
        if !(may_continue && self.is_busy && enter_own(slot, &batch, replaced, cx)) {
            return false;
        }
        if let EarlyRun::Running(mut run) = early
            && run.version == before
        {
            run.version = SlotVersion::of(slot, cx);
            self.early = EarlyRun::Running(run);
        }
        self.tail = Some(Tail { batch, is_announced: false, ends_ms: cx.now.mono_ms + CHAIN_LINGER_MS });
        true
    }

    /// A batch is released, or left to its owners.
    pub(super) fn forget(&mut self, origin: BatchId) {
        self.tail.take_if(|tail| tail.batch.origin == origin);
    }

    /// Lets the other owners enter the tail, because their reads wait for that.
    pub(super) fn announce(&mut self, slot: Slot, cx: &mut Context<'_>) {
        if let Some(tail @ Tail { is_announced: false, .. }) = &mut self.tail {
            tail.is_announced = true;
            let mut others = cx.other_owners(slot);
            others.retain(|owner| cx.liveness.is_up(*owner));
            send(&others, (slot, 0), BatchRequest::Decided { origin: tail.batch.origin, is_last: false }, cx);
        }
    }

    /// Runs the requests that have arrived during the votes.
    pub(super) fn run_early(
        &mut self,
        slot: Slot,
        waiting: &VecDeque<OpId>,
        operations: &Operations,
        cx: &mut Context<'_>,
    ) {
        let Some(Proposed { batch, is_attached: true, .. }) = &self.proposed else { return };
        let Some(level) = waiting.front().and_then(|op| operations.get(*op)).map(|it| it.level) else {
            return;
        };
        let run = match core::mem::replace(&mut self.early, EarlyRun::Abandoned) {
            EarlyRun::NotBegun => Run::new(slot, cx),
            EarlyRun::Running(run) => run,
            EarlyRun::Abandoned => return,
        };
        let new = waiting.iter().take(cx.config.capacity.rmw_batch).skip(run.results.len());
        let new = new.map_while(|op| Some((*op, operations.get(*op).filter(|it| it.level == level)?)));
        if run.is_current(cx)
            && let Ok(run) = run.extend(new, RunMode::After(batch), cx)
        {
            self.early = EarlyRun::Running(run);
        }
    }

    /// The early run, if it is still valid and its requests are a prefix of these.
    pub(super) fn take_early<'o>(
        &mut self,
        requests: impl Iterator<Item = (OpId, &'o Operation)>,
        cx: &mut Context<'_>,
    ) -> Option<Run> {
        let EarlyRun::Running(run) = core::mem::take(&mut self.early) else { return None };
        let is_prefix = requests.take(run.results.len()).map(|it| it.0).eq(run.results.iter().map(|it| it.0));
        // Its records have the log positions from before the tail, on which only a successor may rely.
        (is_prefix && self.tail.is_some() && run.is_current(cx)).then_some(run)
    }
}
