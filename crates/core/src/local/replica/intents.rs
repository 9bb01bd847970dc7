//! The [intents](RenameKey::Intent) of `RENAME` that have a value in this shard's records.
//!
//! An intent is noted when its record is stored, whether a batch, a repair or a rebuild brings it. The fast paths need not look: they
//! store no intent. If the table is full, only the slot is noted, to be scanned later.

use super::Context;
use crate::{
    bug::Bug,
    changes::rename::RenameIntent,
    limits::{INTENT_WAIT_MS, NOTED_INTENTS},
    local::replica::places,
    records::key::{self, RenameKey},
    records::version::{Record, Write},
    records::{slot::Slot, storage::Page},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use bytes::Bytes;

/// The search for the intents that earlier processes have stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum StartScan {
    #[default]
    NotBegun,
    Running,
    /// All slots are scanned, or the table is full.
    Ended,
}

/// The known intents of a shard. An entry may outlive its record, for example if the slot is dropped.
#[derive(Debug, Default)]
pub(crate) struct NotedIntents {
    /// By slot and id: when the intent was noted or last reported, in monotonic milliseconds.
    pub(crate) since_ms: BTreeMap<(Slot, u128), u64>,
    /// Slots that may have other intents.
    pub(crate) unscanned: BTreeSet<Slot>,
    /// The slot whose scan is under way.
    scanning: Option<Slot>,
    start_scan: StartScan,
    /// The source of each noted intent, and when the intent was noted.
    sources: BTreeMap<(Slot, u128), (Bytes, u64)>,
}

impl NotedIntents {
    pub(crate) fn of<'a>(cx: &'a mut Context<'_>) -> &'a mut NotedIntents {
        &mut cx.replica.intents
    }

    /// A record was stored. Returns the source of the rename that has ended with this.
    #[inline]
    pub(super) fn record_changed(
        &mut self,
        slot: Slot,
        key: &[u8],
        record: &Record,
        now_ms: u64,
    ) -> Option<Bytes> {
        let id = RenameKey::Intent.id(key)?;
        if record.versions.is_empty() {
            return self.forget(slot, id);
        }
        self.note((slot, id), key, record, now_ms);
        None
    }

    /// Returns the source of the intent.
    pub(crate) fn forget(&mut self, slot: Slot, id: u128) -> Option<Bytes> {
        self.since_ms.remove(&(slot, id));
        self.sources.remove(&(slot, id)).map(|(source, _)| source)
    }

    /// Notes the intents among the records of a scan.
    pub(crate) fn note_page(&mut self, page: &Page, now_ms: u64) {
        for (key, record) in &page.records {
            if let Some(id) = RenameKey::Intent.id(key)
                && let Ok(record) = Record::decode(record.clone())
                && !record.versions.is_empty()
            {
                self.note((page.slot, id), key, &record, now_ms);
            }
        }
    }

    #[cold]
    fn note(&mut self, name: (Slot, u128), key: &[u8], record: &Record, now_ms: u64) {
        if self.since_ms.len() >= NOTED_INTENTS.get() {
            self.unscanned.insert(name.0);
            return;
        }
        self.since_ms.entry(name).or_insert(now_ms);
        if let Some(source) = source_in(key, record) {
            self.sources.entry(name).or_insert_with(|| (Bytes::copy_from_slice(&source), now_ms));
        }
    }

    /// After a start, queues the slots that may have intents.
    pub(crate) fn begin_start_scan(cx: &mut Context<'_>) {
        if cx.replica.intents.start_scan == StartScan::NotBegun {
            let slots = places::summed_slots(0, cx).map(|(_, slot)| slot);
            let mut slots = slots.filter(|slot| has_lasting_internal_keys(*slot, cx)).collect();
            cx.replica.intents.unscanned.append(&mut slots);
            cx.replica.intents.start_scan = StartScan::Running;
        }
    }

    /// The next slot to scan. Slots in which reads wait come first.
    pub(crate) fn begin_scan(cx: &mut Context<'_>) -> Option<Slot> {
        let intents = &mut cx.replica.intents;
        let awaited = cx.replica.awaited.slots().find(|slot| intents.unscanned.contains(slot));
        let next = awaited.or(intents.unscanned.first().copied());
        intents.scanning = next.filter(|slot| {
            intents.since_ms.len() <= NOTED_INTENTS.get() / 2 && intents.unscanned.remove(slot)
        });
        if intents.scanning.is_none() {
            intents.start_scan = StartScan::Ended;
        }
        intents.scanning
    }

    /// Whether a read of this key may have to wait. The fast paths leave it to [`NotedIntents::delays_read`].
    #[inline(always)]
    pub(super) fn may_delay_read(slot: Slot, key: &[u8], cx: &Context<'_>) -> bool {
        NotedIntents::leaving_since_ms(slot, key, cx).is_some()
            || cx.replica.intents.start_scan != StartScan::Ended && NotedIntents::is_unscanned(slot, key, cx)
    }

    /// Whether an intent for this key may be stored, and not noted since the start.
    #[cold]
    fn is_unscanned(slot: Slot, key: &[u8], cx: &Context<'_>) -> bool {
        let intents = &cx.replica.intents;
        !key::is_namespaced(key)
            && match intents.start_scan {
                StartScan::NotBegun => has_lasting_internal_keys(slot, cx),
                StartScan::Running => intents.scanning == Some(slot) || intents.unscanned.contains(&slot),
                StartScan::Ended => false,
            }
    }

    /// Whether the rename of this key has taken so long that its server has probably failed.
    pub(crate) fn is_overdue(slot: Slot, key: &[u8], cx: &Context<'_>) -> bool {
        NotedIntents::leaving_since_ms(slot, key, cx).is_some_and(|ms| ms + INTENT_WAIT_MS <= cx.now.mono_ms)
    }

    /// Since when a value of this key is on its way to another slot, in monotonic milliseconds.
    #[inline(always)]
    pub(crate) fn leaving_since_ms(slot: Slot, key: &[u8], cx: &Context<'_>) -> Option<u64> {
        if cx.replica.intents.sources.is_empty() && !cx.replica.acceptor.holds_batches() {
            return None;
        }
        NotedIntents::find_source(slot, key, cx)
    }

    #[cold]
    fn find_source(slot: Slot, key: &[u8], cx: &Context<'_>) -> Option<u64> {
        if key::is_namespaced(key) || cx.config.bug.is(Bug::RenameNotAwaited) {
            return None;
        }
        let sources = cx.replica.intents.sources.range((slot, 0)..=(slot, u128::MAX)).map(|(_, it)| it);
        sources.filter(|(source, _)| source == key).map(|(_, since_ms)| *since_ms).max().or_else(|| {
            // The writes of a batch enter the records one by one, so the source may be empty before the intent is there.
            let (batch, accepted_ms) = cx.replica.acceptor.unentered_batch(slot, key)?;
            let mut intents = batch.writes.iter().filter(|it| RenameKey::Intent.id(&it.key).is_some());
            let parks_key = |write: &Arc<Write>| {
                let mut record = Record::default();
                record.join_write(write);
                source_in(&write.key, &record).is_some_and(|source| source == key)
            };
            intents.any(parks_key).then_some(accepted_ms)
        })
    }

    /// Whether a read must wait until a renamed value has reached its destination (rule R83).
    pub(crate) fn delays_read(
        slot: Slot,
        key: &[u8],
        record: &Record,
        strict: bool,
        cx: &Context<'_>,
    ) -> bool {
        let Some(since_ms) = NotedIntents::leaving_since_ms(slot, key, cx) else {
            // A parked value leaves a tombstone.
            return record.versions.is_empty()
                && !record.is_empty()
                && NotedIntents::is_unscanned(slot, key, cx);
        };
        // A rename that is stuck must not hide a new value, nor stop the sloppy reads of a minority, which cannot finish it.
        let has_majority = 2 * cx.live_owners(slot) > cx.layout.owners(slot).len();
        let needs_stand_ins = !strict && !has_majority && !cx.layout_record.stand_ins(slot).is_empty();
        cx.now.mono_ms < since_ms + INTENT_WAIT_MS || record.versions.is_empty() && !needs_stand_ins
    }
}

fn source_in(key: &[u8], intent: &Record) -> Option<Bytes> {
    intent.versions.iter().find_map(|it| RenameIntent::decode(key, it.entry()?.bytes)).map(|it| it.from)
}

/// Whether a slot may have pages or intents, which never expire. Receipts of `RENAME` expire, and may be in all slots.
pub(crate) fn has_lasting_internal_keys(slot: Slot, cx: &Context<'_>) -> bool {
    let hidden = cx.storage().hidden(slot);
    // Expiries are counted only while the sums are known. The policy is an internal key too.
    hidden.internal() > 0
        && (hidden.has_lasting_internal() || !cx.has_sums(slot))
        && hidden.internal() > u64::from(slot == Slot::of(key::POLICY))
}
