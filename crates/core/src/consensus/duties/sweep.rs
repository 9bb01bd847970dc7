//! Finds pages whose root is gone, and has them deleted (rule R55).
//!
//! The proposer of a slot goes through the pages of the slot, one generation after another. Its own records only nominate a generation.
//! The batch that deletes the pages reads header and root again, from a majority.

use crate::{
    changes::pages::{PageId, SHORT_STEP_PART, names},
    consensus::proposer::Proposer,
    consensus::run::free_list::ReclaimProgress,
    consensus::run::pace::{SHORT_STEPS_MS, is_full, takes_short_steps},
    limits::{
        DEFAULT_TIMEOUT_MS, PAGE_SWEEP_BUSY_MS, PAGE_SWEEP_PAGES, PAGE_SWEEP_PAUSE_MS, PAGE_SWEEP_WAITS,
        SCRUB_BYTES,
    },
    local::replica::places,
    local::replica::proposals::loaded::{NotLoaded, load},
    local::replica::{Context, has_lasting_internal_keys},
    operations::rmw::{RmwOp, RmwRequest},
    operations::roles::duty_holder,
    operations::{Operation, OperationKind, Origin},
    protocol::message::OpId,
    protocol::request::Level,
    records::slot::Slot,
    records::storage::{JobId, Page, PageEnd, PageLimit},
    records::version::{Record, Version},
};
use alloc::{collections::VecDeque, vec::Vec};
use bytes::Bytes;

/// Further scans between two ticks while the disk is full.
const SCANS_PER_TICK: u8 = 8;

/// Pages of one generation that have a value here.
#[derive(Debug)]
struct Found {
    generation: u64,
    pages: Vec<Bytes>,
    reclaim: ReclaimProgress,
}

/// The progress of a shard's sweep.
#[derive(Debug, Default)]
pub(crate) struct PageSweep {
    /// The slots that this pass has not finished. The first one is being read.
    slots: VecDeque<Slot>,
    /// The last key that was read in that slot, or skipped. `None`: none yet.
    after: Option<Bytes>,
    /// All pages of that slot were read.
    is_slot_read: bool,
    /// The last generation had a root, so the next read needs only a header.
    reads_header_only: bool,
    job: Option<JobId>,
    found: VecDeque<Found>,
    deleting: Vec<OpId>,
    /// Nothing is done before this time, in monotonic milliseconds.
    from_ms: u64,
    /// Generations with a root in this pass. Each makes the next pause longer.
    live_generations: u64,
    passes: u64,
    /// When the pass has begun, in monotonic milliseconds.
    began_ms: u64,
    /// Scans that may still begin before the next tick.
    scans_left: u8,
}

impl PageSweep {
    /// Whether garbage is being deleted, so that ticks should not be rare.
    pub(crate) fn has_work(&self) -> bool {
        !self.deleting.is_empty() || !self.slots.is_empty() && !self.reads_header_only
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, proposer: Proposer<'_>, cx: &mut Context<'_>) {
        self.scans_left = if !self.slots.is_empty() && is_full(cx) { SCANS_PER_TICK } else { 0 };
        if self.from_ms > cx.now.mono_ms + PAGE_SWEEP_PAUSE_MS && is_full(cx) {
            self.from_ms = cx.now.mono_ms + PAGE_SWEEP_PAUSE_MS;
        }
        self.advance(proposer, cx);
    }

    fn advance(&mut self, mut proposer: Proposer<'_>, cx: &mut Context<'_>) {
        self.deleting.retain(|op| proposer.operations.get(*op).is_some());
        if self.job.is_some() || !self.deleting.is_empty() || cx.now.mono_ms < self.from_ms {
            return;
        }
        let Some(&slot) = self.slots.front() else { return self.begin_pass(&proposer, cx) };
        if !cx.owns(slot)
            || !is_sweeper(slot, &proposer, cx)
            || cx.withholds(slot)
            || cx.acceptor().is_barred(slot)
            || self.is_slot_read && self.found.is_empty()
        {
            return self.end_slot(cx);
        }
        if self.found.is_empty() {
            let after = self.after.clone().unwrap_or_else(|| PageId::header(0).key(slot));
            let part = if takes_short_steps(cx) && !self.is_behind(cx) { SHORT_STEP_PART } else { 1 };
            let records = if self.reads_header_only { 2 } else { PAGE_SWEEP_PAGES.get() / part };
            self.job =
                Some(cx.page(slot, Some(after), PageLimit { records, bytes: 2 * SCRUB_BYTES.get() / part }));
        }
        self.nominate_found(slot, &mut proposer, cx);
    }

    /// Whether garbage may come faster than short steps delete it.
    fn is_behind(&self, cx: &Context<'_>) -> bool {
        self.began_ms + SHORT_STEPS_MS < cx.now.mono_ms
    }

    fn begin_pass(&mut self, proposer: &Proposer<'_>, cx: &Context<'_>) {
        self.passes += 1;
        self.began_ms = cx.now.mono_ms;
        let may_read = |slot: Slot| {
            self.passes.is_multiple_of(PAGE_SWEEP_WAITS.get())
                || !cx.storage().page_is_costly(slot)
                || is_full(cx)
        };
        let slots = places::summed_slots(0, cx)
            .map(|(_, slot)| slot)
            .filter(|slot| has_lasting_internal_keys(*slot, cx));
        self.slots = slots.filter(|it| is_sweeper(*it, proposer, cx) && may_read(*it)).collect();
        self.reads_header_only = true;
        if self.slots.is_empty() {
            self.from_ms = cx.now.mono_ms + PAGE_SWEEP_PAUSE_MS;
        }
    }

    fn end_slot(&mut self, cx: &Context<'_>) {
        self.slots.pop_front();
        self.after = None;
        self.is_slot_read = false;
        self.reads_header_only = true;
        self.found.clear();
        if self.slots.is_empty() {
            self.from_ms =
                cx.now.mono_ms + PAGE_SWEEP_PAUSE_MS + 20 * core::mem::take(&mut self.live_generations);
        }
    }

    /// Takes the result of a scan. Returns false if it was read for something else.
    pub(crate) fn paged(&mut self, page: &Page, mut proposer: Proposer<'_>, cx: &mut Context<'_>) -> bool {
        if self.job.take_if(|job| *job == page.job).is_none() {
            return false;
        }
        self.is_slot_read = page.result != Ok(PageEnd::More);
        self.reads_header_only = false;
        for (key, record) in &page.records {
            let Some(PageId { generation, .. }) = PageId::parse(page.slot, key) else {
                self.is_slot_read = true;
                break;
            };
            // A copy, so that the values of the scan are freed.
            let key = self.after.insert(Bytes::copy_from_slice(key)).clone();
            if Record::decode(record.clone()).is_ok_and(|record| !record.versions.is_empty()) {
                match self.found.back_mut().filter(|found| found.generation == generation) {
                    Some(found) => found.pages.push(key),
                    None => self.found.push_back(Found {
                        generation,
                        pages: alloc::vec![key],
                        reclaim: ReclaimProgress::default(),
                    }),
                }
            }
        }
        self.nominate_found(page.slot, &mut proposer, cx);
        if self.scans_left > 0 {
            self.scans_left -= 1;
            self.advance(proposer, cx);
        }
        true
    }

    /// Nominates the generations that were found, as far as the records for that are in memory.
    fn nominate_found(&mut self, slot: Slot, proposer: &mut Proposer<'_>, cx: &mut Context<'_>) {
        while let Some(found) = self.found.front_mut() {
            let generation = found.generation;
            let has_root = match has_root(slot, generation, cx) {
                Err(NotLoaded::Pending) => return,
                result => result != Ok(false),
            };
            if !has_root {
                let Found { pages, .. } = self.found.pop_front().expect("it was just found");
                self.nominate(slot, (generation, pages), proposer, cx);
                continue;
            }
            match found.reclaim.needs_step(slot, generation, cx) {
                Err(NotLoaded::Pending) => return,
                Ok(true) => {
                    let steps = if takes_short_steps(cx) && self.is_behind(cx) { SHORT_STEP_PART } else { 1 };
                    for _ in 0..steps {
                        self.nominate(slot, (generation, Vec::new()), proposer, cx);
                    }
                    return;
                }
                Ok(false) | Err(NotLoaded::Failed(_)) => {}
            }
            self.found.pop_front();
            self.reads_header_only = true;
            self.live_generations += 1;
            self.after = self.after.take().max(Some(PageId::free_list(generation).key(slot)));
        }
    }

    fn nominate(
        &mut self,
        slot: Slot,
        pages: (u64, Vec<Bytes>),
        proposer: &mut Proposer<'_>,
        cx: &mut Context<'_>,
    ) {
        self.reads_header_only = false;
        if proposer.operations.has_capacity() && cx.owns(slot) {
            self.deleting.push(Self::delete(
                (Origin::NoClient, DEFAULT_TIMEOUT_MS),
                slot,
                pages,
                proposer,
                cx,
            ));
            self.from_ms = cx.now.mono_ms + if cx.load.busy && !is_full(cx) { PAGE_SWEEP_BUSY_MS } else { 0 };
        }
    }
}

/// Whether this server sweeps a slot. That can end during a pass, and then its batches would preempt those of the proposer's clients.
fn is_sweeper(slot: Slot, proposer: &Proposer<'_>, cx: &Context<'_>) -> bool {
    duty_holder(slot, cx) == Some(cx.config.me) || proposer.paxos.refused_by_proposer.contains(&slot)
}

/// Whether this server's records lead from the header of a generation to its root.
fn has_root(slot: Slot, generation: u64, cx: &mut Context<'_>) -> Result<bool, NotLoaded> {
    let header = load(slot, &PageId::header(generation).key(slot), cx)?.record;
    match header.plain(cx.now.wall_ms).and_then(Version::entry).filter(|root| Slot::of(&root.bytes) == slot) {
        Some(root) => Ok(names(
            &load(slot, &root.bytes, cx)?.record,
            generation,
            cx.now.wall_ms,
            cx.clocks.may_collect(),
        )),
        None => Ok(false),
    }
}

impl PageSweep {
    /// Queues the request that deletes pages.
    #[cold]
    pub(crate) fn delete(
        (origin, timeout_ms): (Origin, u64),
        slot: Slot,
        (generation, pages): (u64, Vec<Bytes>),
        proposer: &mut Proposer<'_>,
        cx: &mut Context<'_>,
    ) -> OpId {
        let kind = OperationKind::Rmw(RmwOp::new(
            RmwRequest::Sweep { generation, pages: pages.into() },
            Level::MAJORITY,
        ));
        let at = (slot, PageId::header(generation).key(slot));
        let operation = Operation::new(origin, at, Level::MAJORITY, timeout_ms, kind, cx);
        let op = proposer.operations.insert(operation);
        proposer.paxos.push(slot, op, cx);
        op
    }
}
