//! What flushes of namespaces need from GC: rounds that no tombstone asks for, and the sweep of a removal (rule R112).

use super::GarbageCollector;
use crate::{
    consensus::duties::is_proposer,
    limits::ROUND_MARGIN_MS,
    local::hints::Hints,
    local::replica::{Context, FlushMarkers, FlushRemovals, KnownFlushes},
    records::slot::Slot,
};
use alloc::vec::Vec;

/// How often the flushes are checked, in milliseconds. An owner that begins its removal late can hand flushed records back to the others.
const CHECK_MS: u64 = 100;

impl GarbageCollector {
    /// Time passed.
    pub(super) fn check_flushes(&mut self, hints: &mut Hints, cx: &mut Context<'_>) {
        if cx.now.mono_ms < self.flushes_from_ms {
            return;
        }
        self.flushes_from_ms = cx.now.mono_ms + CHECK_MS;
        for slot in FlushRemovals::advance(|slot| self.sweeps.contains_key(&slot), cx) {
            self.sweep_whole(slot, cx);
        }
        for slot in Vec::from_iter(FlushMarkers::unreclaimed(cx)) {
            if cx.holds(slot) && cx.is_complete(slot) && !cx.replica.removals.is_running(slot) {
                self.check_flush(slot, hints, cx);
            }
        }
    }

    fn check_flush(&mut self, slot: Slot, hints: &mut Hints, cx: &mut Context<'_>) {
        let KnownFlushes::Marker(marker) = KnownFlushes::of(slot, cx) else { return };
        let Some(cutoff) = marker.unreclaimed().next().and(marker.last_cutoff()) else { return };
        if FlushRemovals::begin(slot, marker, cx) {
            // A round must leave all owners with the same records.
            self.participations.remove(&slot);
            return self.void_round(slot, cx);
        }
        if !is_proposer(slot, cx) || !self.may_begin_round(slot, cx) {
            return;
        }
        let above = FlushRemovals::complete_above(slot, cutoff, cx);
        if cx.watermarks(slot).watermark <= above && above.wall_ms() + ROUND_MARGIN_MS < cx.now.wall_ms {
            self.begin_round(slot, above.next(), hints, cx);
        }
    }
}
