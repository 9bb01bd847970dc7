//! Decides which slots need a GC round, and which have records to collect. Each tick checks a few slots, cell by cell.
//! The coordinator of a round is the first healthy owner in the preference list.

use super::{GarbageCollector, participant::awaits_upgrade};
use crate::{
    bug::Bug,
    hints::Hints,
    hlc::Hlc,
    limits::{GC_TICK_SLOTS, ROUND_MARGIN_MS, ROUND_SILENCE_MS, ROUNDS},
    replica::Context,
    slot::Slot,
    tree,
};
use alloc::vec::Vec;

impl GarbageCollector {
    /// Scans the next slots: begins GC rounds, and starts to collect where the GC watermark allows it.
    pub(super) fn scan_slots(&mut self, hints: &mut Hints, cx: &mut Context<'_>) {
        let end = self.scan_from + GC_TICK_SLOTS;
        // Most slots have no deleted or expiring records, and are skipped.
        let special = cx.special_slots(self.scan_from);
        let slots: Vec<Slot> = special.take_while(|(place, _)| *place < end).map(|(_, slot)| slot).collect();
        slots.into_iter().for_each(|slot| self.check_slot(slot, hints, cx));
        self.scan_from = end;
        if end >= cx.places() {
            self.scan_from = 0;
            self.swept.retain(|_, until_ms| cx.now.mono_ms < *until_ms);
            self.waits.retain(|slot, _| cx.leaves_total(*slot).is_none());
            self.expiries
                .retain(|slot, expiries| cx.range_sums(*slot).is_some_and(|ranges| expiries.fits(ranges)));
            self.counters.end_pass();
        }
    }

    fn check_slot(&mut self, slot: Slot, hints: &mut Hints, cx: &mut Context<'_>) {
        if cx.leaves_total(slot).is_some() {
            return;
        }
        // The wall clock, not the hybrid clock: the hybrid clock stays ahead when all wall clocks are set back, so live
        // records would be collected.
        let now = Hlc::from_wall_ms(cx.now.wall_ms);
        let first_and_gone =
            |sums: &[tree::Sum]| Some((tree::bucket_ends(sums).min()?, tree::gone(sums, now)));
        let Some((first, gone)) = cx.sums(slot).and_then(|sums| first_and_gone(&sums)) else {
            self.waits.remove(&slot);
            return;
        };
        if !cx.holds(slot) {
            return;
        }
        self.counters.gone(gone);
        if !cx.is_complete(slot) {
            return;
        }
        let past = Hlc::from_wall_ms(now.wall_ms().saturating_sub(ROUND_MARGIN_MS));
        let watermark = match cx.config.bug.is(Bug::CollectEarly) {
            true => past,
            false => cx.slot_meta(slot).watermark,
        };
        if first <= watermark {
            self.collect_slot(slot, watermark, cx);
        }
        let ends_later = |sums: &[tree::Sum]| tree::bucket_ends(sums).filter(|end| *end > watermark).min();
        let target = cx.sums(slot).and_then(|sums| ends_later(&sums));
        self.counters.look(target.filter(|end| *end <= past), now);
        match target.filter(|end| *end <= past) {
            Some(target) => self.request_round(slot, target, past, hints, cx),
            None => {
                self.waits.remove(&slot);
            }
        }
    }

    fn request_round(&mut self, slot: Slot, target: Hlc, past: Hlc, hints: &mut Hints, cx: &mut Context<'_>) {
        let most = if cx.load.busy { ROUNDS.get() / 4 } else { ROUNDS.get() };
        let backs_off = self.backoffs.get(&slot).is_some_and(|until_ms| cx.now.mono_ms < *until_ms);
        let taken = self.has_round(slot) || self.participations.contains_key(&slot);
        let is_ready = !cx.incarnations.is_changing() && cx.clocks.may_collect() && cx.config.confirmed;
        if backs_off || taken || !is_ready || awaits_upgrade(cx) || self.rounds.len() >= most {
            return;
        }
        let silent = past.wall_ms().saturating_sub(target.wall_ms()) > ROUND_SILENCE_MS;
        if silent || is_first_live_owner(slot, cx) {
            self.begin_round(slot, target, hints, cx);
        } else {
            self.waits.remove(&slot);
        }
    }
}

/// Whether this server is the first healthy owner in the preference list.
fn is_first_live_owner(slot: Slot, cx: &Context<'_>) -> bool {
    cx.layout_record.holders(slot).iter().copied().find(|&owner| cx.is_live(owner)) == Some(cx.config.me)
}
