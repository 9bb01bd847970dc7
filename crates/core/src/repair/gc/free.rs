//! Frees the bytes of expired values whose records cannot be collected yet (rule R140).
//!
//! The version stays with its dot and expiry, so the record keeps its digest and its bucket, and each owner frees by itself.
//! Keys come from the [`candidates`](super::candidates). A sweep finds the others, and is repeated until it has freed nothing.

use super::{GarbageCollector, candidates::Candidates, collect::candidate_bytes};
use crate::{
    Knob,
    bug::Bug,
    consensus::duties::is_proposer,
    knob,
    limits::{CLOCK_AHEAD_MS, CLOCK_SKEW_MS, GC_CANDIDATE_MS, ROUND_MARGIN_MS},
    local::replica::{Context, Current, ObservedSlots, freed},
    protocol::task::Task,
    records::slot::Slot,
    records::tree::{self, Sum},
    records::version::{Kind, Record},
    time::hlc::Hlc,
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// How long after its end a bucket is left to a GC round that can succeed, in milliseconds.
const ROUND_WAIT_MS: u64 = 8_000;
/// The pause between two sweeps of a slot, and the age of their buckets, in milliseconds. By then the records have left the
/// memtables, where the expiry index may miss them.
const SWEEP_DELAY_MS: u64 = 25_000;
/// The pause between two sweeps of the records whose times are ahead of the clocks, in milliseconds.
const AHEAD_PAUSE_MS: u64 = 120_000;
/// No further key is looked up while so many wait for a decision.
const UNDECIDED_KEYS: Knob = knob!(UNDECIDED_KEYS, 1_024, 1..=4);

/// How far a slot is freed.
#[derive(Debug, Default)]
struct SlotProgress {
    /// The buckets that end up to here wait for the GC watermark.
    overdue: Hlc,
    /// The sweeps have covered the buckets that end up to here.
    swept: Hlc,
    /// When the next sweeps may begin, in monotonic milliseconds.
    sweeps_from_ms: u64,
    ahead_sweeps_from_ms: u64,
    /// The slot was searched for values that were freed before the clocks went back.
    is_rechecked: bool,
}

/// What a shard has freed, and has yet to free.
#[derive(Debug, Default)]
pub(super) struct Freeing {
    slots: BTreeMap<Slot, SlotProgress>,
    /// Keys whose times are ahead of the clocks, by when to look at them. Their buckets do not tell when they expire.
    ahead: Candidates,
    /// Slots with keys to look up.
    due: BTreeSet<Slot>,
    /// Expired keys that only a majority may remove.
    undecided: VecDeque<(Slot, Bytes)>,
}

impl Freeing {
    pub(super) fn has_work(&self) -> bool {
        !self.due.is_empty() || !self.undecided.is_empty()
    }

    pub(super) fn is_backed_up(&self) -> bool {
        self.undecided.len() >= UNDECIDED_KEYS.get()
    }

    pub(super) fn paced_keys(&self, cx: &Context<'_>) -> usize {
        self.ahead.paced_keys(candidate_bytes(cx) / 2)
    }

    /// Forgets the slots that have no bucket left, or have gone to other owners.
    pub(super) fn end_pass(&mut self, cx: &Context<'_>) {
        let stays = |slot: Slot| cx.holds(slot) && cx.storage().leaves_total(slot).is_none();
        self.slots.retain(|slot, _| stays(*slot));
        self.ahead.retain(stays);
    }

    /// Notes a key to look at from this wall-clock time on.
    pub(super) fn note_ahead(&mut self, slot: Slot, key: Box<[u8]>, from_ms: u64, cx: &Context<'_>) {
        if self.ahead.has_room(&key, candidate_bytes(cx) / 2) {
            self.ahead.add(slot, key, Hlc::from_wall_ms(from_ms.next_multiple_of(1_000)));
        }
    }

    /// Whether a record that a sweep has read is worth a lookup.
    pub(super) fn concerns(&self, slot: Slot, record: &Record, cx: &Context<'_>) -> bool {
        let Some(expires_ms) = last_expiry_ms(record) else { return false };
        match record.has_value() {
            true if is_ahead(record, cx) => expires_ms <= cx.now.wall_ms + GC_CANDIDATE_MS,
            true => self.slots.get(&slot).is_some_and(|it| tree::is_collectable(record, it.overdue)),
            false => expires_ms > cx.now.wall_ms + CLOCK_SKEW_MS,
        }
    }

    /// Frees the value of a record that cannot be collected, if that is due. Returns whether it has.
    pub(super) fn free(&mut self, slot: Slot, key: &Bytes, current: &Current, cx: &mut Context<'_>) -> bool {
        let record = &current.record;
        if !self.concerns(slot, record, cx) || !cx.holds(slot) || !cx.is_complete(slot) {
            return false;
        }
        let is_naive = cx.config.bug.is(Bug::FreedByOwnClock);
        let certain_ms = if is_naive { vouched_ms(cx) } else { cx.clocks.certain_ms(record.hi, cx.now) };
        let Some((expires_ms, certain_ms)) = last_expiry_ms(record).zip(certain_ms) else { return false };
        if !record.has_value() {
            // The clocks have gone back. Another owner may have the value, under the same digest.
            if !cx.config.bug.is(Bug::FreedValueNotDecided) {
                self.decide(slot, key);
            }
            return false;
        }
        if certain_ms < expires_ms + ROUND_MARGIN_MS {
            let wait_ms = expires_ms + ROUND_MARGIN_MS - certain_ms;
            self.note_ahead(slot, key[..].into(), cx.now.wall_ms + wait_ms, cx);
            return false;
        }
        if ObservedSlots::include(key, cx) {
            // Active expiry deletes the key, and notifies the clients.
            return false;
        }
        if let Some(progress) = self.slots.get_mut(&slot) {
            progress.swept = progress.swept.min(Hlc::from_wall_ms(expires_ms));
        }
        // This owner may have missed a renewal, which keeps the version (rule R120).
        if record.versions.iter().any(|it| it.kind == Kind::Causal) && !cx.config.bug.is(Bug::SiblingFreed) {
            if is_proposer(slot, cx) {
                self.decide(slot, key);
            }
            return false;
        }
        freed::free_values(slot, key, current, cx)
    }

    /// The lookups of a tick, and those that wait for the disk, can still add keys to a list that is backed up.
    fn decide(&mut self, slot: Slot, key: &[u8]) {
        if self.undecided.len() < 4 * UNDECIDED_KEYS.real {
            self.undecided.push_back((slot, Bytes::copy_from_slice(key)));
        }
    }
}

impl GarbageCollector {
    /// The next expired key for which a majority must write a tombstone.
    pub(crate) fn take_undecided(&mut self) -> Option<(Slot, Bytes)> {
        self.freeing.undecided.pop_front()
    }

    /// Schedules the lookups or the sweep that a slot needs, if it has buckets that GC does not reach.
    pub(super) fn check_expired(&mut self, slot: Slot, watermark: Hlc, cx: &mut Context<'_>) {
        let Some(vouched_ms) = vouched_ms(cx) else { return };
        let Some(sums) = cx.storage().sums(slot) else { return };
        let is_full = cx.storage().admits().is_err();
        let may_succeed = !is_full && cx.layout_record.holders(slot).iter().all(|it| cx.is_live(*it));
        let overdue_ms = vouched_ms.saturating_sub(if may_succeed { ROUND_WAIT_MS } else { ROUND_MARGIN_MS });
        let overdue = Hlc::from_wall_ms(overdue_ms);
        let last = tree::bucket_ends(&sums).filter(|end| watermark < *end && *end <= overdue).max();
        let has_ahead = ahead_buckets(&sums, cx).next().is_some();
        if last.is_none() && !has_ahead && cx.clock.lead_ms(cx.now) <= CLOCK_AHEAD_MS {
            return;
        }
        let progress = self.freeing.slots.entry(slot).or_default();
        let has_new_bucket = last.is_some_and(|end| end > progress.overdue);
        progress.overdue = overdue;
        let now = Hlc::from_wall_ms(cx.now.wall_ms);
        // The keys of an observed namespace are not freed, so the round that waits for their events keeps its candidates.
        let awaits_events = may_succeed && ObservedSlots::of(slot, cx).is_some();
        if !awaits_events && self.candidates.has_due(slot, overdue) || self.freeing.ahead.has_due(slot, now) {
            self.freeing.due.insert(slot);
        } else if self.may_sweep(slot, cx) {
            let aged = Hlc::from_wall_ms(overdue_ms.saturating_sub(if is_full { 0 } else { SWEEP_DELAY_MS }));
            let progress = self.freeing.slots.get_mut(&slot).expect("it was entered above");
            let buckets = progress.next_sweep(slot, &sums, (watermark, aged), cx);
            if !buckets.is_empty() {
                let ends = buckets.iter().map(|(end, _)| *end).collect();
                self.begin_sweep(slot, ends, buckets.iter().map(|(_, records)| records).sum(), false, cx);
            }
        }
        if has_new_bucket || has_ahead && self.freeing.due.contains(&slot) {
            // Tombstones hide values too, and no collection will erase these soon.
            freed::erase_replaced(slot, cx);
        }
    }

    /// Looks up the keys that are due, at most `limit`.
    pub(super) fn look_up_expired(&mut self, limit: usize, cx: &mut Context<'_>) {
        let (mut left, now) = (limit, Hlc::from_wall_ms(cx.now.wall_ms));
        while left > 0
            && !self.freeing.is_backed_up()
            && let Some(&slot) = self.freeing.due.first()
        {
            let overdue = self.freeing.slots.get(&slot).map_or(Hlc::ZERO, |it| it.overdue);
            match self.candidates.take(slot, overdue).or_else(|| self.freeing.ahead.take(slot, now)) {
                Some(key) => {
                    left -= 1;
                    cx.look_up(slot, key, Task::Collect);
                }
                None => drop(self.freeing.due.pop_first()),
            }
        }
    }
}

impl SlotProgress {
    /// The ends of the buckets to sweep now, each with its number of records. Of overdue buckets, those up to `aged` count.
    fn next_sweep(
        &mut self,
        slot: Slot,
        sums: &[Sum],
        (watermark, aged): (Hlc, Hlc),
        cx: &Context<'_>,
    ) -> Vec<(Hlc, u64)> {
        let (mut buckets, now_ms) = (Vec::new(), cx.now.mono_ms);
        let between = |from: Hlc, to: Hlc| tree::buckets(sums).filter(move |it| from < it.0 && it.0 <= to);
        if cx.clock.lead_ms(cx.now) <= CLOCK_AHEAD_MS {
            self.is_rechecked = false;
        } else if !core::mem::replace(&mut self.is_rechecked, true) {
            buckets.extend(between(Hlc::from_wall_ms(cx.now.wall_ms).max(watermark), cx.clock.read(cx.now)));
        }
        if cx.storage().live(slot) <= tree::lasting(sums) {
            // No value of the slot has an expiry.
            self.swept = aged;
            return buckets;
        }
        if self.sweeps_from_ms <= now_ms {
            let before = buckets.len();
            buckets.extend(between(core::mem::replace(&mut self.swept, aged).max(watermark), aged));
            self.sweeps_from_ms = now_ms + if buckets.len() > before { SWEEP_DELAY_MS } else { 0 };
        }
        if self.ahead_sweeps_from_ms <= now_ms && ahead_buckets(sums, cx).next().is_some() {
            buckets.extend(ahead_buckets(sums, cx));
            self.ahead_sweeps_from_ms = now_ms + AHEAD_PAUSE_MS;
        }
        buckets
    }
}

/// The buckets whose records got their times from clocks that were ahead, each with its end and its number of records.
pub(super) fn ahead_buckets<'a>(sums: &'a [Sum], cx: &Context<'_>) -> impl Iterator<Item = (Hlc, u64)> + 'a {
    tree::buckets_written_after(sums, cx.now.wall_ms + CLOCK_AHEAD_MS, cx.clock.read(cx.now))
}

fn vouched_ms(cx: &Context<'_>) -> Option<u64> {
    match cx.config.bug.is(Bug::FreedByOwnClock) {
        true => Some(cx.now.wall_ms),
        false => cx.clocks.vouched_ms(cx.now),
    }
}

fn is_ahead(record: &Record, cx: &Context<'_>) -> bool {
    record.hi.wall_ms() > cx.now.wall_ms + CLOCK_AHEAD_MS
}

/// When the last version expires. `None`: there is no version, or one that does not expire.
fn last_expiry_ms(record: &Record) -> Option<u64> {
    let last_ms = record.versions.iter().try_fold(0, |last, it| Some(it.expires_ms?.max(last)));
    last_ms.filter(|_| !record.versions.is_empty())
}
