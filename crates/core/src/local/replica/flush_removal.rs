//! After a large flush each owner removes the flushed records by itself, without tombstones (rule R112).
//!
//! The marker hides a flushed record wherever it turns up, so no result depends on which owners still have it.

use super::{Context, observers::ObservedSlots};
use crate::{
    Knob,
    base::ids::Dot,
    changes::flush::FlushMarker,
    knob,
    local::replica::Trees,
    records::{key::Databases, slot::Slot, version::Record},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use bytes::Bytes;

/// A removal reads the whole slot. So at least this part of its records must be flushed.
const FLUSHED_PART: Knob<u64> = knob!(FLUSHED_PART, 4, 4..=64);

/// The records that a removal takes.
#[derive(Debug)]
struct FlushedRecords {
    marker: Arc<FlushMarker>,
    /// No open proposal and no write under way is this old.
    watermark: Hlc,
}

impl FlushedRecords {
    fn include(&self, key: &[u8], record: &Record) -> bool {
        // A retry token must outlive its value (rule R34).
        record.hi <= self.watermark && record.retries.is_none() && self.marker.deletes(key, record)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RemovalPhase {
    /// Compactions drop the records. The slot's sums and counters still include them.
    Filtering,
    /// A sweep of GC forgets the records in the other tables.
    Sweeping,
    /// A recount corrects the sums and counters.
    Counting,
}

#[derive(Debug, Default)]
struct SlotRemovals {
    running: Option<(RemovalPhase, Arc<FlushedRecords>)>,
    /// The flush of the latest removal.
    cutoff: Option<Dot>,
    /// This owner has not lost or removed any flushed record since then. Set when it is first needed.
    unchanged_since: Option<Hlc>,
}

/// The removals of a shard. They are in memory only: after a restart, the counters show that flushed records are left.
#[derive(Debug, Default)]
pub(crate) struct FlushRemovals(BTreeMap<Slot, SlotRemovals>);

impl FlushRemovals {
    pub(super) fn forget(&mut self, slot: Slot) {
        self.0.remove(&slot);
    }

    fn phase(&self, slot: Slot) -> Option<RemovalPhase> {
        Some(self.0.get(&slot)?.running.as_ref()?.0)
    }

    /// While a removal runs, the slot's sums must not be compared with those of other owners.
    pub(crate) fn is_running(&self, slot: Slot) -> bool {
        self.phase(slot).is_some()
    }

    /// Whether a removal will begin as soon as the GC watermark has passed the flush. All owners have about the same counters.
    pub(crate) fn is_expected(slot: Slot, marker: &FlushMarker, cx: &Context<'_>) -> bool {
        let (counts, all) = (cx.storage().hidden(slot), Databases::All(Some(marker.namespace)));
        let flushed = counts.keys_in(0, all) - marker.discount(counts).keys_in(0, all);
        flushed > cx.config.capacity.large_slot_keys
            && flushed.saturating_mul(FLUSHED_PART.get()) >= cx.storage().live(slot)
            && cx.replica.removals.0.get(&slot).and_then(|it| it.cutoff) != marker.last_cutoff()
            && cx.config.gc
    }

    /// Begins a removal if one is due, and returns whether it has.
    pub(crate) fn begin(slot: Slot, marker: Arc<FlushMarker>, cx: &mut Context<'_>) -> bool {
        let (cutoff, watermark) = (marker.last_cutoff(), cx.watermarks(slot).watermark);
        if cutoff.is_none_or(|cutoff| watermark <= Hlc(cutoff.counter))
            || !FlushRemovals::is_expected(slot, &marker, cx)
            || !cx.admits_cleanup()
        {
            return false;
        }
        let records = Arc::new(FlushedRecords { marker, watermark });
        let running = Some((RemovalPhase::Filtering, Arc::clone(&records)));
        cx.replica.removals.0.insert(slot, SlotRemovals { running, cutoff, unchanged_since: None });
        cx.replica.audits.records_lost(slot);
        Trees::drop_count(slot, cx);
        let is_flushed = move |key: &[u8], stored: &[u8]| {
            Record::decode(Bytes::copy_from_slice(stored)).is_ok_and(|record| records.include(key, &record))
        };
        cx.store.start_filter(slot, Arc::new(is_flushed));
        true
    }

    /// Moves the removals to their next phases. Returns the slots whose sweep must begin.
    pub(crate) fn advance(is_swept: impl Fn(Slot) -> bool, cx: &mut Context<'_>) -> Vec<Slot> {
        let (mut all, mut unswept) = (core::mem::take(&mut cx.replica.removals), Vec::new());
        for (&slot, (phase, _)) in
            all.0.iter_mut().filter_map(|(slot, it)| Some((slot, it.running.as_mut()?)))
        {
            match *phase {
                RemovalPhase::Filtering if cx.store.is_filtering(slot) => {}
                RemovalPhase::Filtering => {
                    // What is kept in memory may describe records that have gone.
                    cx.replica.acceptor.records_lost(slot);
                    cx.replica.names.forget(slot);
                    ObservedSlots::index_again(slot, cx);
                    Trees::drop_count(slot, cx);
                    *phase = RemovalPhase::Sweeping;
                    unswept.push(slot);
                }
                RemovalPhase::Sweeping if is_swept(slot) => {}
                RemovalPhase::Sweeping | RemovalPhase::Counting => {
                    *phase = RemovalPhase::Counting;
                    if !cx.replica.trees.is_counting(slot) {
                        cx.replica.trees.suspect(slot);
                    }
                }
            }
        }
        cx.replica.removals = all;
        unswept
    }

    /// Whether the running removal takes this record.
    pub(crate) fn takes(slot: Slot, key: &[u8], record: &Record, cx: &Context<'_>) -> bool {
        let running = cx.replica.removals.0.get(&slot).and_then(|it| it.running.as_ref());
        running.is_some_and(|(_, records)| records.include(key, record))
    }

    /// A recount has stored the slot's sums.
    pub(super) fn counted(&mut self, slot: Slot) {
        if let Some(removals) = self.0.get_mut(&slot) {
            removals.running.take_if(|(phase, _)| *phase == RemovalPhase::Counting);
        }
    }

    /// Once the GC watermark is above this time, this owner has every flushed record that any owner has.
    pub(crate) fn complete_above(slot: Slot, cutoff: Dot, cx: &mut Context<'_>) -> Hlc {
        let now = cx.clock.read(cx.now);
        let removals = cx.replica.removals.0.entry(slot).or_default();
        match removals.running {
            Some(_) => Hlc(u64::MAX),
            None => Hlc(cutoff.counter).max(*removals.unchanged_since.get_or_insert(now)),
        }
    }
}
