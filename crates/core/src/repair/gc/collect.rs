//! Collects records (rule R8) in slots whose digest tree has a bucket at or below the GC watermark. Most of their keys
//! are [`candidates`](super::candidates). If the tree shows more garbage, the slot is *swept*: the storage's expiry index gives the
//! records of each bucket that is due. If these are a large part of the slot, the slot is read whole.
//!
//! Each record is checked again just before it is removed. The same batch saves this server's highest used counter in
//! the slot metadata. A record with a version that does not expire is never removed.

use super::GarbageCollector;
use crate::{
    Knob,
    bug::Bug,
    consensus::duties::is_proposer,
    knob,
    limits::{
        CLOCK_AHEAD_MS, GC_CANDIDATE_BYTES, GC_CANDIDATE_MS, GC_TICK_KEYS, SCRUB_BYTES, SCRUB_RECORDS,
        SWEEP_PAGE_RECORDS, SWEEP_PAUSE_MS, SWEEP_READS_PER_KEY, SWEEP_RECORDS_PER_PAUSE_MS,
        SWEEP_TICK_RECORDS, SWEEPS,
    },
    local::replica::{Context, Current, FlushRemovals},
    protocol::task::Task,
    records::key::StoredKey,
    records::slot::Slot,
    records::storage::{ExpiryCursor, JobId, Page, PageEnd, PageLimit},
    records::tree,
    records::version::Record,
    time::hlc::Hlc,
};
use alloc::{boxed::Box, collections::BTreeSet};
use bytes::Bytes;

/// A slot is read whole unless it has more than so many records for each one that is due.
const WHOLE_SLOT_RECORDS: Knob<u64> = knob!(WHOLE_SLOT_RECORDS, 8, 1..=2);

/// What a sweep has yet to read.
#[derive(Debug)]
enum SweepScope {
    /// The whole slot, after a key or from its start.
    Slot { after: Option<Bytes> },
    /// The buckets with these ends. The cursor is for the first one.
    Buckets { ends: BTreeSet<Hlc>, from: Option<ExpiryCursor> },
}

impl SweepScope {
    /// Moves past a page. Returns whether more is left. A read error ends the sweep.
    fn advance(&mut self, page: &Page) -> bool {
        match self {
            SweepScope::Slot { after } => {
                *after = page.records.last().map(|(key, _)| key.clone());
                page.result == Ok(PageEnd::More) && after.is_some()
            }
            SweepScope::Buckets { ends, from } => {
                let Ok(end) = page.result else { return false };
                *from = if let PageEnd::Resume(cursor) = end { Some(cursor) } else { None };
                if from.is_none() {
                    ends.pop_first();
                }
                !ends.is_empty()
            }
        }
    }
}

/// The progress of a scan for garbage in one slot.
#[derive(Debug)]
pub(super) struct Sweep {
    /// The pending read of a page.
    job: Option<JobId>,
    scope: SweepScope,
    /// The slot had no candidates when the sweep began, so the sweep adds the keys that become collectable soon.
    adds_candidates: bool,
    /// How many records were read, and about how many were collectable when the sweep began.
    read: u64,
    due: u64,
}

impl GarbageCollector {
    /// Starts to collect in a slot: removes its candidates, or sweeps it if none is due.
    pub(super) fn collect_slot(&mut self, slot: Slot, watermark: Hlc, cx: &Context<'_>) {
        if self.collecting.contains(&slot) {
            return;
        }
        if self.candidates.has_due(slot, watermark) {
            return self.collect_candidates(slot, watermark);
        }
        if self.may_sweep(slot, cx)
            && let Some(sums) = cx.storage().sums(slot)
        {
            let ends = BTreeSet::from_iter(tree::bucket_ends(&sums).filter(|end| *end <= watermark));
            self.begin_sweep(slot, ends, tree::gone(&sums, watermark), !self.candidates.has(slot), cx);
        }
    }

    pub(super) fn may_sweep(&self, slot: Slot, cx: &Context<'_>) -> bool {
        let limit = if cx.load.busy { SWEEPS.get() / 8 } else { SWEEPS.get() };
        let backs_off = self.sweep_backoffs.get(&slot).is_some_and(|until_ms| cx.now.mono_ms < *until_ms);
        self.sweeps.len() < limit && !self.sweeps.contains_key(&slot) && !backs_off
    }

    /// Starts a sweep of the buckets with these ends, which have about `due` records.
    pub(super) fn begin_sweep(
        &mut self,
        slot: Slot,
        ends: BTreeSet<Hlc>,
        due: u64,
        adds_candidates: bool,
        cx: &Context<'_>,
    ) {
        let scope = match !ends.is_empty() && cx.record_count(slot) > due * WHOLE_SLOT_RECORDS.get() {
            true => SweepScope::Buckets { ends, from: None },
            false => SweepScope::Slot { after: None },
        };
        self.sweeps.insert(slot, Sweep { job: None, scope, adds_candidates, read: 0, due });
    }

    /// Starts the sweep of a [removal](FlushRemovals), in place of any other.
    pub(super) fn sweep_whole(&mut self, slot: Slot, cx: &Context<'_>) {
        let (scope, due) = (SweepScope::Slot { after: None }, cx.storage().live(slot));
        self.sweeps.insert(slot, Sweep { job: None, scope, adds_candidates: false, read: 0, due });
    }

    /// Notes a key that becomes collectable when the GC watermark reaches `end`.
    pub(crate) fn note_expiry(&mut self, slot: Slot, key: Box<[u8]>, end: Hlc, cx: &Context<'_>) {
        if end.wall_ms() > cx.now.wall_ms + GC_CANDIDATE_MS + CLOCK_AHEAD_MS {
            // That is soon only by a hybrid clock that is far ahead.
            self.freeing.note_ahead(slot, key, cx.now.wall_ms, cx);
        } else if cx.expires_soon(end) && self.candidates.has_room(&key, candidate_bytes(cx)) {
            self.candidates.add(slot, key, end);
        }
    }

    /// The GC watermark of a slot has risen: schedules the candidates that it has reached.
    pub(crate) fn collect_candidates(&mut self, slot: Slot, watermark: Hlc) {
        if self.candidates.has_due(slot, watermark) {
            self.collecting.insert(slot);
        }
    }

    /// Time passed: removes some records and reads some pages, fewer while the server is busy.
    pub(super) fn advance_sweeps(&mut self, cx: &mut Context<'_>) {
        let busy = cx.load.busy;
        let grant = (if busy { SWEEP_TICK_RECORDS.get() / 8 } else { SWEEP_TICK_RECORDS.get() }) as i64;
        self.budget = (self.budget + grant).min(grant);
        if self.collecting.is_empty() && self.sweeps.is_empty() && !self.freeing.has_work()
            || !cx.admits_cleanup()
        {
            return;
        }
        let paced = match cx.load.serving {
            true => self.candidates.paced_keys(candidate_bytes(cx)).max(self.freeing.paced_keys(cx)),
            false => usize::MAX,
        };
        let most_keys = if busy { GC_TICK_KEYS.get() / 2 } else { GC_TICK_KEYS.get() };
        let left = self.look_up_candidates(paced.min(most_keys), cx);
        self.look_up_expired(left, cx);
        for (&slot, sweep) in self.sweeps.iter_mut().filter(|(_, sweep)| sweep.job.is_none()) {
            if self.budget <= 0 || self.freeing.is_backed_up() {
                break;
            }
            self.budget -= SWEEP_PAGE_RECORDS as i64;
            let limit = PageLimit { records: SCRUB_RECORDS.get(), bytes: SCRUB_BYTES.get() };
            sweep.job = Some(match &sweep.scope {
                SweepScope::Buckets { ends, from } => cx.page_expiring(
                    slot,
                    *ends.first().expect("a sweep ends with its last bucket"),
                    *from,
                    limit,
                ),
                SweepScope::Slot { after } => cx.page(slot, after.clone(), limit),
            });
        }
    }

    /// Returns what is left of `limit`.
    fn look_up_candidates(&mut self, limit: usize, cx: &mut Context<'_>) -> usize {
        let mut left = limit;
        while left > 0
            && let Some(&slot) = self.collecting.first()
        {
            let watermark = gc_watermark(slot, cx);
            while left > 0
                && let Some(key) = self.candidates.take(slot, watermark)
            {
                left -= 1;
                cx.look_up(slot, key, Task::Collect);
            }
            if !self.candidates.has_due(slot, watermark) {
                self.collecting.remove(&slot);
            }
        }
        left
    }

    /// Handles a page of a sweep. Returns false if no sweep awaits the page.
    pub(crate) fn swept_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let slot = page.slot;
        let Some(sweep) = self.sweeps.get(&slot).filter(|sweep| sweep.job == Some(page.job)) else {
            return false;
        };
        let (adds_candidates, watermark) = (sweep.adds_candidates, gc_watermark(slot, cx));
        for (key, record) in &page.records {
            let Ok(record) = Record::decode(record.clone()) else { continue };
            let from = tree::collectable_from(&record);
            if from.is_some_and(|from| from <= watermark)
                || FlushRemovals::takes(slot, key, &record, cx)
                || self.freeing.concerns(slot, &record, cx)
            {
                cx.look_up(slot, key.clone(), Task::Collect);
            } else if let Some(from) = from.filter(|from| adds_candidates && cx.expires_soon(*from)) {
                self.note_expiry(slot, key[..].into(), from, cx);
            }
        }
        // A page of a bucket that has reached its limit has read the blocks of many other records.
        let others = if let Ok(PageEnd::Resume(_)) = page.result { SCRUB_RECORDS.get() / 4 } else { 0 };
        let read = page.records.len().max(others);
        self.budget -= read as i64;
        let sweep = self.sweeps.get_mut(&slot).expect("it was found above");
        sweep.job = None;
        sweep.read += read as u64;
        let has_more = sweep.scope.advance(page);
        if !has_more {
            // A large slot with little to collect is read less often.
            let wasted_reads = sweep.read.saturating_sub(sweep.due * SWEEP_READS_PER_KEY.get() as u64);
            let backoff_ms = SWEEP_PAUSE_MS + wasted_reads / SWEEP_RECORDS_PER_PAUSE_MS;
            self.sweeps.remove(&slot);
            self.counters.slots_swept += 1;
            self.sweep_backoffs.insert(slot, cx.now.mono_ms + backoff_ms);
        }
        true
    }

    pub(crate) fn collect_record(
        &mut self,
        slot: Slot,
        key: &Bytes,
        current: &Current,
        cx: &mut Context<'_>,
    ) {
        // A pending proposal may have been computed from the value that this record deletes.
        if cx.acceptor().may_hold_proposal(slot, key) || !cx.admits_cleanup() {
            return;
        }
        if FlushRemovals::takes(slot, key, &current.record, cx) {
            cx.forget(slot, key, current);
        } else if is_collectable(slot, &current.record, cx) {
            cx.forget(slot, key, current);
            self.counters.collected += 1;
            self.counters.expired += u64::from(!current.record.versions.is_empty());
            if !current.record.versions.is_empty()
                && let StoredKey::Client(database, _) = StoredKey::parse(key)
                && let Some(namespace) = database.namespace()
                && is_proposer(slot, cx)
            {
                cx.count_expired(namespace, 1);
            }
        } else if self.freeing.free(slot, key, current, cx) {
            self.counters.freed += 1;
        }
    }
}

/// The GC watermark of a slot, unless an injected bug replaces it.
fn gc_watermark(slot: Slot, cx: &Context<'_>) -> Hlc {
    match cx.config.bug.is(Bug::CollectEarly) {
        true => cx.clock.read(cx.now),
        false => cx.slot_meta(slot).watermark,
    }
}

/// Each shard's memory for candidates, in bytes.
pub(super) fn candidate_bytes(cx: &Context<'_>) -> usize {
    GC_CANDIDATE_BYTES.get() / usize::from(cx.config.shards)
}

/// Whether a record may be removed: all its versions have expired, no older write that the record must suppress can
/// still arrive, and the digest trees of the other owners no longer count the record.
fn is_collectable(slot: Slot, record: &Record, cx: &Context<'_>) -> bool {
    !record.is_empty()
        && cx.holds(slot)
        && cx.is_complete(slot)
        && tree::collectable_from(record).is_some_and(|from| from <= gc_watermark(slot, cx))
}
