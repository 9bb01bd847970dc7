//! Frees the space of flushed keys: their proposer writes a tombstone for each, in the background (rule R88).
//!
//! After a large flush only those are left that the owners do not [remove by themselves](FlushRemovals).
//! The marker stays, so no flushed value returns however incomplete this work is.

use crate::{
    Knob,
    base::ids::Dot,
    consensus::proposer::Proposer,
    consensus::run::pace::is_full,
    knob,
    limits::DEFAULT_TIMEOUT_MS,
    local::replica::arrivals::Arrivals,
    local::replica::{Context, FlushMarkers, FlushRemovals, KnownFlushes},
    operations::rmw::{RmwOp, RmwRequest},
    operations::roles::duty_holder,
    operations::{Operation, OperationKind, Origin},
    protocol::message::OpId,
    protocol::request::Level,
    records::key::{self, StoredKey},
    records::slot::Slot,
    records::storage::{JobId, Page, PageEnd, PageKind, PageLimit},
    records::version::Record,
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// Most keys in one request. A tick begins one request.
const REQUEST_KEYS: Knob = knob!(REQUEST_KEYS, 128, 1..=4);
/// The same while clients are served, whose commands wait for each batch at each owner.
const THROTTLED_KEYS: Knob = knob!(THROTTLED_KEYS, 32, 1..=2);
/// How often the known markers are checked, in milliseconds, ...
const CHECK_MS: u64 = 1_000;
/// ... and after how many checks all slots are, for the flushes before a restart.
const CHECKS_PER_SEARCH: u64 = 30;
/// How long tombstones wait for a removal to begin, in milliseconds. A removal needs a GC round, which any owner can hold up.
const REMOVAL_WAIT_MS: u64 = 10_000;
/// The same under a change feed, whose acknowledged floor follows up to a minute later.
const HELD_REMOVAL_WAIT_MS: u64 = 120_000;

fn page_limit() -> PageLimit {
    PageLimit { records: 8 * REQUEST_KEYS.get(), bytes: 2 << 20 }
}

/// One scan of the flushed databases of a slot.
#[derive(Debug)]
struct ReclaimPass {
    slot: Slot,
    /// Of the last flush before the pass.
    cutoff: Dot,
    /// The GC watermark before the pass. It tells whether this owner had all flushed keys.
    watermark: Hlc,
    /// The pass has found flushed keys, or could not read all keys.
    must_repeat: bool,
    /// `None` after the last page.
    after: Option<Bytes>,
}

impl ReclaimPass {
    fn request_keys(&self, cx: &mut Context<'_>) -> usize {
        // Flushes that come faster than their space returns would fill the disk.
        let is_behind =
            KnownFlushes::of(self.slot, cx).marker().and_then(|it| it.last_cutoff()) > Some(self.cutoff);
        if cx.load.serving && !is_behind && !is_full(cx) { THROTTLED_KEYS.get() } else { REQUEST_KEYS.get() }
    }
}

/// The progress of a shard.
#[derive(Debug, Default)]
pub(crate) struct FlushReclaimer {
    /// Served round-robin, one page at a time.
    passes: VecDeque<ReclaimPass>,
    job: Option<JobId>,
    /// The flushed keys in the last page of the first pass.
    found: Vec<Bytes>,
    request: Option<OpId>,
    /// The flushes of which this owner has no key left, but other owners may.
    awaiting_gc: BTreeMap<Slot, Dot>,
    /// Until when the slots wait for their removal, in monotonic milliseconds.
    awaiting_removal: BTreeMap<Slot, u64>,
    checks: u64,
    /// Monotonic milliseconds.
    checks_from_ms: u64,
}

pub(crate) fn is_proposer(slot: Slot, cx: &Context<'_>) -> bool {
    cx.owns(slot) && !cx.withholds(slot) && duty_holder(slot, cx) == Some(cx.config.me)
}

impl Proposer<'_> {
    /// Queues a request for a key that has no client.
    pub(super) fn queue_own(&mut self, at: (Slot, Bytes), request: RmwRequest, cx: &mut Context<'_>) -> OpId {
        let (slot, kind) = (at.0, OperationKind::Rmw(RmwOp::new(request, Level::MAJORITY)));
        let op = self.operations.insert(Operation::new(
            Origin::NoClient,
            at,
            Level::MAJORITY,
            DEFAULT_TIMEOUT_MS,
            kind,
            cx,
        ));
        self.paxos.push(slot, op, cx);
        op
    }
}

impl FlushReclaimer {
    /// Whether ticks should not be rare.
    pub(crate) fn has_work(&self) -> bool {
        !self.passes.is_empty()
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, proposer: Proposer<'_>, cx: &mut Context<'_>) {
        if self.checks_from_ms <= cx.now.mono_ms {
            self.begin_passes(cx);
        }
        self.request.take_if(|op| proposer.operations.get(*op).is_none());
        if self.job.is_some() || self.request.is_some() || !proposer.operations.has_capacity() {
            return;
        }
        if self.found.is_empty() {
            self.passes.rotate_left(self.passes.len().min(1));
        }
        let Some(pass @ &ReclaimPass { slot, cutoff, .. }) = self.passes.front() else { return };
        if !is_proposer(slot, cx) || cx.replica.removals.is_running(slot) {
            self.found.clear();
        } else if !self.found.is_empty() {
            // The keys and the marker must fit into a small batch. A large change would reserve the slot.
            let count = (cx.config.capacity.small_batch_keys - 1).clamp(1, pass.request_keys(cx));
            let flushed = self.found.split_off(self.found.len().saturating_sub(count)).into();
            return self.queue(slot, RmwRequest::Reclaim { flushed, finished: None }, proposer, cx);
        } else if pass.after.is_some() {
            if !matches!(KnownFlushes::of(slot, cx), KnownFlushes::Unknown) {
                self.job = Some(cx.page_for(PageKind::Keys, slot, pass.after.clone(), page_limit()));
            }
            return;
        } else if !pass.must_repeat && pass.watermark > FlushRemovals::complete_above(slot, cutoff, cx) {
            self.queue(
                slot,
                RmwRequest::Reclaim { flushed: [].into(), finished: Some(cutoff) },
                proposer,
                cx,
            );
        } else if !pass.must_repeat {
            self.awaiting_gc.insert(slot, cutoff);
        }
        self.passes.pop_front();
    }

    fn begin_passes(&mut self, cx: &mut Context<'_>) {
        if self.checks.is_multiple_of(CHECKS_PER_SEARCH) {
            FlushMarkers::track_all(cx);
        }
        (self.checks, self.checks_from_ms) = (self.checks + 1, cx.now.mono_ms + CHECK_MS);
        let slots = Vec::from_iter(FlushMarkers::unreclaimed(cx));
        self.awaiting_gc.retain(|slot, _| slots.contains(slot));
        self.awaiting_removal.retain(|slot, _| slots.contains(slot));
        for slot in slots {
            if is_proposer(slot, cx)
                && !cx.replica.removals.is_running(slot)
                && self.passes.iter().all(|pass| pass.slot != slot)
                && let KnownFlushes::Marker(marker) = KnownFlushes::of(slot, cx)
                && marker.unreclaimed().next().is_some()
                && let Some(cutoff) = marker.last_cutoff()
            {
                let wait_ms = if Arrivals::hold(slot, cx).0 < u64::MAX {
                    HELD_REMOVAL_WAIT_MS
                } else {
                    REMOVAL_WAIT_MS
                };
                if !FlushRemovals::is_expected(slot, &marker, cx) {
                    self.awaiting_removal.remove(&slot);
                } else if cx.now.mono_ms
                    < *self.awaiting_removal.entry(slot).or_insert(cx.now.mono_ms + wait_ms)
                {
                    continue;
                }
                let watermark = cx.watermarks(slot).watermark;
                if watermark > FlushRemovals::complete_above(slot, cutoff, cx)
                    || self.awaiting_gc.get(&slot) != Some(&cutoff)
                {
                    let after = Some(marker.namespace.key_prefix());
                    self.passes.push_back(ReclaimPass { slot, cutoff, watermark, must_repeat: false, after });
                }
            }
        }
    }

    fn queue(&mut self, slot: Slot, request: RmwRequest, mut proposer: Proposer<'_>, cx: &mut Context<'_>) {
        self.request = Some(proposer.queue_own((slot, FlushMarkers::key(slot, cx)), request, cx));
    }

    /// Takes the result of a scan. Returns false if it was read for something else.
    pub(crate) fn paged(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some((_, pass)) = self.job.take_if(|job| *job == page.job).zip(self.passes.front_mut()) else {
            return false;
        };
        if page.result.is_err() || cx.withholds(page.slot) {
            (pass.after, pass.must_repeat) = (None, true);
            return true;
        }
        let marker = match KnownFlushes::of(page.slot, cx) {
            KnownFlushes::Marker(marker) => marker,
            // The page is read again.
            KnownFlushes::Unknown => return true,
            KnownFlushes::None => return self.passes.pop_front().is_some(),
        };
        let is_flushed = |(key, record): &&(Bytes, Bytes)| {
            Record::decode(record.clone()).is_ok_and(|it| marker.deletes(key, &it))
        };
        self.found =
            page.records.iter().filter(is_flushed).map(|(key, _)| Bytes::copy_from_slice(key)).collect();
        pass.must_repeat |= !self.found.is_empty();
        pass.after = None;
        if page.result == Ok(PageEnd::More)
            && let Some((last, _)) = page.records.last()
            && let Some(reached) = StoredKey::parse(last).database()
            && reached.namespace() == Some(marker.namespace)
            && let Some(next) = marker.unreclaimed().find(|database| *database >= reached)
        {
            pass.after =
                Some(key::before(&key::stored(next, Bytes::new())).max(Bytes::copy_from_slice(last)));
        }
        true
    }
}
