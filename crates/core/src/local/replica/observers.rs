//! The namespaces whose clients get notifications or invalidations. Each owner indexes their expiries, so any can take over as the proposer.

use super::{
    Context,
    expiries::{ExpiryIndex, expiry_of},
};
use crate::{
    Knob,
    bug::Bug,
    changes::events::{EventClass, INVALIDATIONS, Messages, Observers},
    changes::flush::FlushMarker,
    knob,
    limits::SCRUB_RECORDS,
    protocol::outbox::Action,
    records::storage::{JobId, Page, PageEnd, PageLimit},
    records::version::{Record, Write},
    records::{key, slot::Slot},
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;

/// The memory of all expiry indexes of a shard.
const SHARD_BYTES: Knob = knob!(SHARD_BYTES, 16 << 20, 256..=4_096);
/// The least time between two scans of a namespace, in milliseconds.
const SCAN_PAUSE_MS: u64 = 500;
/// Each failed scan doubles that pause, at most this many times.
const SCAN_DOUBLINGS: u8 = 7;
/// GC waits at most this long for the decision of an expiry, in milliseconds. Then the disk matters more than the event.
const GC_HOLD_MS: u64 = 600_000;
/// After an outage or a pause, the owners get this long to catch up, in milliseconds.
const CATCH_UP_MS: u64 = 60_000;

fn page_limit() -> PageLimit {
    PageLimit { records: SCRUB_RECORDS.get(), bytes: 2 << 20 }
}

/// In place of a writer: the write changes nothing for clients.
pub(crate) const UNCHANGED: u64 = u64::MAX;

#[derive(Debug)]
struct ObservedSlot {
    observers: Observers,
    expiries: ExpiryIndex,
    /// The page that is being read, and the keys that have changed since it was requested.
    scan: Option<(JobId, BTreeSet<Bytes>)>,
    /// Monotonic milliseconds.
    scans_from_ms: u64,
    /// The present scan has left out keys.
    is_scan_incomplete: bool,
    failed_scans: u8,
    /// GC does not wait for the keys that have expired before this wall-clock time. The first tick sets it to the GC watermark, because
    /// former owners may have left any later expiry undecided.
    since_ms: Option<u64>,
    /// The wall-clock time of that tick. GC waits for earlier expiries as long as for one at this time.
    began_ms: u64,
    /// Since when all owners have worked without a break, in monotonic milliseconds.
    healthy_since_ms: u64,
    /// The last tick, in monotonic milliseconds.
    ticked_ms: u64,
}

impl ObservedSlot {
    fn new(observers: Observers) -> ObservedSlot {
        ObservedSlot {
            observers,
            expiries: ExpiryIndex::default(),
            scan: None,
            scans_from_ms: 0,
            is_scan_incomplete: false,
            failed_scans: 0,
            since_ms: None,
            began_ms: 0,
            healthy_since_ms: 0,
            ticked_ms: 0,
        }
    }

    /// The earliest expiry that clients may still have to be told of.
    fn earliest_unreported_ms(&self) -> Option<u64> {
        Some(self.since_ms?.max(self.expiries.earliest_ms()))
    }

    fn end_scan(&mut self, mono_ms: u64) {
        if core::mem::take(&mut self.is_scan_incomplete) {
            self.failed_scans = (self.failed_scans + 1).min(SCAN_DOUBLINGS);
        } else {
            self.failed_scans = 0;
            self.expiries.complete_scan();
        }
        self.scans_from_ms = mono_ms + (SCAN_PAUSE_MS << self.failed_scans);
    }
}

fn needs_expiries(observers: Observers) -> bool {
    observers.tracks || observers.events.has(EventClass::Expired)
}

/// The observed namespaces of a shard.
#[derive(Debug, Default)]
pub(crate) struct ObservedSlots {
    slots: BTreeMap<Slot, ObservedSlot>,
    /// The number of expiry indexes at the last tick.
    index_count: usize,
}

impl ObservedSlots {
    pub(crate) fn set(observers: Observers, cx: &mut Context<'_>) {
        let (all, slot) = (&mut cx.replica.observed_slots.slots, observers.namespace.into());
        match all.get_mut(&slot).filter(|it| it.observers.namespace == observers.namespace) {
            Some(known) if needs_expiries(observers) => known.observers = observers,
            _ if observers.tracks || observers.events.is_on() => {
                _ = all.insert(slot, ObservedSlot::new(observers))
            }
            Some(_) => _ = all.remove(&slot),
            None => {}
        }
    }

    #[inline]
    pub(crate) fn of(slot: Slot, cx: &Context<'_>) -> Option<Observers> {
        cx.replica.observed_slots.slots.get(&slot).map(|it| it.observers)
    }

    /// Whether a stored key is in an observed namespace.
    #[inline]
    pub(crate) fn include(key: &[u8], cx: &Context<'_>) -> bool {
        !cx.replica.observed_slots.slots.is_empty()
            && key::is_namespaced(key)
            && ObservedSlots::of(Slot::of(key), cx).is_some()
    }

    pub(super) fn records_lost(&mut self, slot: Slot) {
        self.slots.entry(slot).and_modify(|it| *it = ObservedSlot::new(it.observers));
    }

    /// Records have gone without a change. GC goes on waiting for the expiries that are not decided.
    pub(super) fn index_again(slot: Slot, cx: &mut Context<'_>) {
        if let Some(it) = cx.replica.observed_slots.slots.get_mut(&slot) {
            it.since_ms = it.earliest_unreported_ms().map(|from_ms| from_ms.min(cx.now.wall_ms));
            (it.expiries, it.scan, it.is_scan_incomplete) = Default::default();
        }
    }

    #[inline]
    pub(super) fn indexes(slot: Slot, key: &[u8], cx: &Context<'_>) -> bool {
        ObservedSlots::of(slot, cx)
            .is_some_and(|it| needs_expiries(it) && key::namespace_of(key) == Some(it.namespace))
    }

    /// The GC watermark must not pass this time, because nobody decides the expiry of a collectable record (rule R104).
    pub(crate) fn gc_floor(slot: Slot, cx: &Context<'_>) -> Option<Hlc> {
        let from_ms = cx.replica.observed_slots.slots.get(&slot)?.earliest_unreported_ms()?;
        (!cx.config.bug.is(Bug::GcOvertakesExpiry)).then(|| Hlc::from_wall_ms(from_ms.saturating_sub(1)))
    }

    fn share_bytes(&self) -> usize {
        SHARD_BYTES.get() / self.index_count.max(1)
    }

    #[inline(never)]
    pub(super) fn record_changed(slot: Slot, key: &[u8], record: &Record, cx: &mut Context<'_>) {
        let most_bytes = cx.replica.observed_slots.share_bytes();
        let Some(observed) = cx.replica.observed_slots.slots.get_mut(&slot) else { return };
        if let Some((_, changed)) = &mut observed.scan {
            changed.insert(Bytes::copy_from_slice(key));
        }
        let expires_ms = if cx.config.bug.is(Bug::ExpiryIndexNotUpdated) { None } else { expiry_of(record) };
        observed.expiries.set(key, expires_ms, most_bytes);
    }

    /// Time passed: begins the scans that are due. Returns the slots with an expiry index.
    pub(crate) fn tick(cx: &mut Context<'_>) -> Vec<Slot> {
        let (mut all, mut indexed) = (core::mem::take(&mut cx.replica.observed_slots), Vec::new());
        let most_bytes = all.share_bytes();
        for (&slot, it) in all.slots.iter_mut().filter(|(_, it)| needs_expiries(it.observers)) {
            if !cx.holds(slot) || cx.withholds(slot) || !cx.has_whole_state(slot) {
                *it = ObservedSlot::new(it.observers);
                continue;
            }
            if it.since_ms.is_none() {
                (it.since_ms, it.began_ms) = (Some(cx.slot_meta(slot).watermark.wall_ms()), cx.now.wall_ms);
            }
            let all_work = cx.now.mono_ms < it.ticked_ms + CATCH_UP_MS
                && cx.clocks.may_collect()
                && cx.other_owners(slot).iter().all(|owner| cx.is_live(*owner));
            if !all_work {
                it.healthy_since_ms = cx.now.mono_ms;
            }
            it.ticked_ms = cx.now.mono_ms;
            if it.healthy_since_ms + CATCH_UP_MS <= cx.now.mono_ms
                && it.earliest_unreported_ms().is_some_and(|from_ms| {
                    cx.now.wall_ms.saturating_sub(from_ms.max(it.began_ms)) >= GC_HOLD_MS
                })
            {
                it.since_ms = Some(cx.now.wall_ms);
                cx.out.actions.push(Action::Publish(it.observers.namespace, Bytes::new()));
            }
            if it.scan.is_none()
                && it.scans_from_ms <= cx.now.mono_ms
                && it.expiries.needs_scan(cx.now.wall_ms, most_bytes)
            {
                it.expiries.begin_scan();
                it.scan = Some((
                    cx.page(slot, Some(it.observers.namespace.key_prefix()), page_limit()),
                    BTreeSet::new(),
                ));
            }
            indexed.push(slot);
        }
        cx.replica.observed_slots = ObservedSlots { slots: all.slots, index_count: indexed.len() };
        indexed
    }

    /// Adds a page to its index. Returns false if the page was read for something else.
    pub(crate) fn paged(page: &Page, cx: &mut Context<'_>) -> bool {
        let most_bytes = cx.replica.observed_slots.share_bytes();
        let Some(observed) = cx.replica.observed_slots.slots.get_mut(&page.slot) else { return false };
        let Some((_, changed)) = observed.scan.take_if(|(job, _)| *job == page.job) else { return false };
        let namespace = Some(observed.observers.namespace);
        let is_own = |(key, _): &&(Bytes, Bytes)| key::namespace_of(key) == namespace;
        for (key, record) in page.records.iter().filter(is_own).filter(|(key, _)| !changed.contains(key)) {
            if let expires_ms @ Some(_) = Record::decode(record.clone()).ok().as_ref().and_then(expiry_of) {
                observed.expiries.set(key, expires_ms, most_bytes);
            }
        }
        observed.is_scan_incomplete |= page.result.is_err();
        match (page.result, page.records.last().filter(is_own)) {
            (Ok(PageEnd::More) | Err(_), Some((last, _))) => {
                let scan = Some((cx.page(page.slot, Some(last.clone()), page_limit()), BTreeSet::new()));
                cx.replica.observed_slots.slots.entry(page.slot).and_modify(|it| it.scan = scan);
            }
            _ => observed.end_scan(cx.now.mono_ms),
        }
        true
    }

    /// Up to `most` keys whose expiry has been undecided for `age_ms`.
    pub(crate) fn take_expired(slot: Slot, most: usize, age_ms: u64, cx: &mut Context<'_>) -> Vec<Bytes> {
        cx.replica
            .observed_slots
            .slots
            .get_mut(&slot)
            .map(|it| it.expiries.take_due(cx.now.wall_ms.saturating_sub(age_ms), most))
            .unwrap_or_default()
    }

    /// [`Self::invalidate`] for a write outside a batch.
    #[inline]
    pub(crate) fn invalidate_one(write: &Write, cx: &mut Context<'_>) {
        if ObservedSlots::include(&write.key, cx) {
            ObservedSlots::invalidate(&[write], &[], cx);
        }
    }

    /// Publishes the invalidations for decided writes of a slot. `writers`: the connections that have written keys, ordered by key.
    pub(crate) fn invalidate(writes: &[&Write], writers: &[(Bytes, u64)], cx: &mut Context<'_>) {
        let Some(Observers { namespace, tracks: true, .. }) = ObservedSlots::of(Slot::of(&writes[0].key), cx)
        else {
            return;
        };
        let mut messages = Messages::default();
        let flushes = |write: &Write| {
            let record = write.delta();
            FlushMarker::of(&record).ok().flatten().and_then(|it| it.last_cutoff())
                == crate::changes::flush::latest_origin(&record)
        };
        if writes.iter().any(|it| key::is_flush_marker(&it.key) && flushes(it)) {
            messages.publish(true, INVALIDATIONS, &[]);
        }
        let writer =
            |key: &Bytes| writers.binary_search_by_key(&key, |(it, _)| it).map_or(0, |at| writers[at].1);
        let keys = writes
            .iter()
            .filter(|it| key::namespace_of(&it.key) == Some(namespace))
            .map(|it| (writer(&it.key), &it.key[..]));
        messages.invalidate(keys.filter(|(writer, _)| *writer != UNCHANGED));
        if messages.bytes() > 0 {
            cx.out.actions.push(Action::Publish(namespace, messages.into_payload()));
        }
    }
}
