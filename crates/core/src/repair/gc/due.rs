//! Decides which slots need a GC round, and which have records to collect. Each tick checks a few slots, cell by cell.
//! The coordinator of a round is the first healthy owner in the preference list.

use super::{GarbageCollector, free::ahead_buckets};
use crate::{
    bug::Bug,
    limits::{GC_TICK_SLOTS, ROUND_MARGIN_MS, ROUND_SILENCE_MS, ROUNDS},
    local::replica::places,
    local::{hints::Hints, replica::Context},
    records::{slot::Slot, storage::Refusal, tree},
    time::hlc::Hlc,
};
use alloc::vec::Vec;

impl GarbageCollector {
    /// Scans the next slots: begins GC rounds, and starts to collect where the GC watermark allows it.
    pub(super) fn scan_slots(&mut self, hints: &mut Hints, cx: &mut Context<'_>) {
        let end = self.scan_from + GC_TICK_SLOTS;
        // Most slots have no deleted or expiring records, and are skipped.
        let special = places::special_slots(self.scan_from, cx);
        let slots: Vec<Slot> = special.take_while(|(place, _)| *place < end).map(|(_, slot)| slot).collect();
        slots.into_iter().for_each(|slot| self.check_slot(slot, hints, cx));
        self.scan_from = end;
        if end >= places::count(cx) {
            self.scan_from = 0;
            self.sweep_backoffs.retain(|_, until_ms| cx.now.mono_ms < *until_ms);
            self.blockers.retain(|slot, _| cx.storage().leaves_total(*slot).is_none());
            self.freeing.end_pass(cx);
            self.backlog.end_pass(&mut self.counters, cx.clocks);
        }
    }

    fn check_slot(&mut self, slot: Slot, hints: &mut Hints, cx: &mut Context<'_>) {
        if cx.storage().leaves_total(slot).is_some() || cx.replica.removals.is_running(slot) {
            return;
        }
        // The wall clock, not the hybrid clock: the hybrid clock stays ahead when all wall clocks are set back, so live
        // records would be collected.
        let now = Hlc::from_wall_ms(cx.now.wall_ms);
        let summarise = |sums: &[tree::Sum]| Some((tree::bucket_ends(sums).min()?, tree::gone(sums, now)));
        let Some((first_end, uncollected)) = cx.storage().sums(slot).and_then(|sums| summarise(&sums)) else {
            self.blockers.remove(&slot);
            return;
        };
        if !cx.holds(slot) {
            return;
        }
        self.backlog.uncollected += uncollected;
        if let Some(sums) = cx.storage().sums(slot) {
            ahead_buckets(&sums, cx).for_each(|bucket| self.backlog.add_ahead(bucket, now));
        }
        if !cx.is_complete(slot) {
            return;
        }
        let horizon = Hlc::from_wall_ms(now.wall_ms().saturating_sub(ROUND_MARGIN_MS));
        let watermark = match cx.config.bug.is(Bug::CollectEarly) {
            true => horizon,
            false => cx.slot_meta(slot).watermark,
        };
        if first_end <= watermark {
            self.collect_slot(slot, watermark, cx);
        }
        self.check_expired(slot, watermark, cx);
        let next_end = cx
            .storage()
            .sums(slot)
            .and_then(|sums| tree::bucket_ends(&sums).filter(|end| *end > watermark).min());
        let Some(target) = next_end.filter(|end| *end <= horizon) else {
            self.blockers.remove(&slot);
            return;
        };
        self.backlog.add_waiting_slot(target, now);
        if !self.may_begin_round(slot, cx) {
            return;
        }
        // Any owner takes over a slot whose first owner has not collected it for too long.
        let is_overdue = horizon.wall_ms().saturating_sub(target.wall_ms()) > ROUND_SILENCE_MS;
        if is_overdue || is_first_live_owner(slot, cx) {
            self.begin_round(slot, target, hints, cx);
        } else {
            self.blockers.remove(&slot);
        }
    }

    pub(super) fn may_begin_round(&self, slot: Slot, cx: &Context<'_>) -> bool {
        let max_rounds = if cx.load.busy { ROUNDS.get() / 4 } else { ROUNDS.get() };
        let backs_off = self.backoffs.get(&slot).is_some_and(|until_ms| cx.now.mono_ms < *until_ms);
        let is_in_round = self.has_round(slot) || self.participations.contains_key(&slot);
        let is_ready = !cx.incarnations.is_changing() && cx.clocks.may_collect() && cx.config.confirmed;
        let awaits_copy = cx.is_being_copied(slot) && cx.storage().admits() != Err(Refusal::DiskFull);
        let waits = awaits_copy || cx.replica.backlog.is_resyncing(slot, cx.now.mono_ms);
        is_ready && !waits && !backs_off && !is_in_round && self.rounds.len() < max_rounds
    }
}

/// Whether this server is the first healthy owner in the preference list.
fn is_first_live_owner(slot: Slot, cx: &Context<'_>) -> bool {
    cx.layout_record.holders(slot).iter().copied().find(|&owner| cx.is_live(owner)) == Some(cx.config.me)
}
