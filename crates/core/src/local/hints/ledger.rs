//! Counts the hints that this server holds for each owner. The counts are in memory only. After a start, slots with
//! hints are read once, and take no new hints until they are counted.

use super::{
    key_hints::{Hint, KeyHints},
    moving::Retargeting,
};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    local::config::HintBudget,
    records::{slot::Slot, version::Write},
    time::hlc::Hlc,
};
use alloc::collections::{BTreeMap, BTreeSet};

/// What a hint costs in addition to its key and value.
const HINT_OVERHEAD_BYTES: u64 = 64;

/// Counters of hints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HintStats {
    /// Hints held. A hint for two owners counts twice.
    pub held: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The time of the oldest hint.
    pub oldest: Option<Hlc>,
    /// Delivered since the start.
    pub delivered: u64,
    /// Refused by admission.
    pub refused: u64,
    /// Received as an owner since the start.
    pub taken: u64,
    /// Found damaged on the disk since the start. Their targets count as behind.
    pub lost: u64,
    /// Slots in which an owner has missed a write that no stand-in holds for it, counted for each owner.
    pub behind: u64,
    /// Slots whose hints are missing from these counters, because they have not been read since the start.
    pub uncounted: u64,
}

/// The hints for one owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HintsFor {
    /// The owner.
    pub target: MemberNumber,
    /// Hints held for it.
    pub hints: u64,
    /// The size of these hints, in bytes.
    pub bytes: u64,
    /// The time of the oldest write among them.
    pub oldest: Option<Hlc>,
}

#[derive(Clone, Copy, Default, Debug)]
struct Count {
    hints: u64,
    bytes: u64,
}

/// The counts of a shard.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    counts: BTreeMap<(MemberNumber, Slot), Count>,
    targets: SmallMap<MemberNumber, Count>,
    bytes: u64,
    held: u64,
    /// For each owner, the number of hints per timestamp.
    times: SmallMap<MemberNumber, BTreeMap<Hlc, u32>>,
    /// For each slot, the number of hints per timestamp.
    slot_times: BTreeMap<Slot, BTreeMap<Hlc, u32>>,
    /// Slots with hints that are not counted yet. `None` before [`Ledger::begin`].
    uncounted: Option<BTreeSet<Slot>>,
    pub(super) delivered: u64,
    pub(crate) refused: u64,
    pub(super) taken: u64,
    lost: u64,
}

impl Ledger {
    /// Notes the slots that hold hints at the start.
    pub(super) fn begin(&mut self, slots: BTreeSet<Slot>) {
        self.uncounted = Some(slots);
    }

    /// Whether [`Ledger::begin`] has not been called yet.
    pub(super) fn is_new(&self) -> bool {
        self.uncounted.is_none()
    }

    /// The next slot to count.
    pub(super) fn next_uncounted(&self) -> Option<Slot> {
        self.uncounted.as_ref()?.first().copied()
    }

    /// Whether all hints are counted.
    pub(super) fn has_counted_all(&self) -> bool {
        self.uncounted.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Whether this shard certainly has no hints. False until all slots are counted.
    pub(super) fn is_empty(&self) -> bool {
        self.has_counted_all() && self.counts.is_empty()
    }

    /// The slots that hold hints, or may hold some.
    pub(super) fn slots(&self) -> BTreeSet<Slot> {
        let counted = self.counts.keys().map(|(_, slot)| *slot);
        counted.chain(self.uncounted.iter().flatten().copied()).collect()
    }

    /// Notes that all hints of the slot are counted.
    pub(super) fn counted(&mut self, slot: Slot) {
        if let Some(slots) = &mut self.uncounted {
            slots.remove(&slot);
        }
    }

    /// Whether all hints of the slot are counted.
    pub(crate) fn has_counted(&self, slot: Slot) -> bool {
        self.uncounted.as_ref().is_some_and(|slots| !slots.contains(&slot))
    }

    /// Admission: whether the budget allows a hint with this write for these owners.
    pub(crate) fn admits(&self, budget: HintBudget, targets: &[MemberNumber], write: &Write) -> bool {
        let bytes = bytes(write);
        let held = |target| self.targets.get(target).map_or(0, |held| held.bytes);
        self.bytes + bytes * targets.len() as u64 <= budget.total_bytes
            && targets.iter().all(|target| held(target) + bytes <= budget.target_bytes)
    }

    /// Updates the counts after the hints for a key have changed.
    pub(super) fn change(&mut self, slot: Slot, before: &KeyHints, after: &KeyHints) {
        before.hints.iter().for_each(|hint| self.remove(slot, hint));
        after.hints.iter().for_each(|hint| self.add(slot, hint));
    }

    pub(super) fn add(&mut self, slot: Slot, hint: &Hint) {
        let bytes = bytes(&hint.write);
        for &target in &hint.targets {
            let count = self.counts.entry((target, slot)).or_default();
            count.hints += 1;
            count.bytes += bytes;
            let total = self.targets.entry(target).or_default();
            total.hints += 1;
            total.bytes += bytes;
            self.bytes += bytes;
            self.held += 1;
            *self.times.entry(target).or_default().entry(hint.write.time).or_default() += 1;
        }
        *self.slot_times.entry(slot).or_default().entry(hint.write.time).or_default() += 1;
    }

    fn remove(&mut self, slot: Slot, hint: &Hint) {
        let bytes = bytes(&hint.write);
        for &target in &hint.targets {
            self.forget_time(target, hint.write.time);
            let Some(count) = self.counts.get_mut(&(target, slot)) else { continue };
            if count.hints <= 1 || count.bytes <= bytes {
                // Remove the whole count. It can be too low, if hints that were counted as lost are readable after all.
                let count = self.counts.remove(&(target, slot)).unwrap_or_default();
                self.subtract(target, count);
                continue;
            }
            count.hints -= 1;
            count.bytes -= bytes;
            self.subtract(target, Count { hints: 1, bytes });
        }
        if let Some(times) = self.slot_times.get_mut(&slot) {
            decrement(times, hint.write.time);
        }
        self.forget_times_if_empty(slot);
    }

    fn forget_time(&mut self, target: MemberNumber, time: Hlc) {
        if let Some(times) = self.times.get_mut(&target) {
            decrement(times, time);
        }
    }

    /// Forgets the timestamps of a slot that has no hints left. Timestamps of lost hints stay until then.
    fn forget_times_if_empty(&mut self, slot: Slot) {
        let holds = |target: &MemberNumber| self.counts.contains_key(&(*target, slot));
        if !self.targets.keys().any(holds) || self.slot_times.get(&slot).is_some_and(BTreeMap::is_empty) {
            self.slot_times.remove(&slot);
        }
    }

    /// The earliest time of the hints of a slot. Correct only once all hints of the slot are counted.
    pub(crate) fn oldest_time(&self, slot: Slot) -> Option<Hlc> {
        self.slot_times.get(&slot)?.keys().next().copied()
    }

    /// Number, bytes and earliest time of the hints for each owner.
    pub(crate) fn held_for(&self) -> impl Iterator<Item = HintsFor> + '_ {
        let oldest = |target| self.times.get(&target).and_then(|times| times.keys().next().copied());
        self.targets.iter().map(move |(&target, &Count { hints, bytes })| HintsFor {
            target,
            hints,
            bytes,
            oldest: oldest(target),
        })
    }

    /// Each target, with the total bytes of its hints.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (MemberNumber, u64)> + '_ {
        self.targets.iter().map(|(&target, held)| (target, held.bytes))
    }

    /// The first slot from `from` on that holds hints for this owner. Slots that are not counted yet are left out,
    /// because hints that change during the counting would be counted twice.
    pub(super) fn slot_for(
        &self,
        target: MemberNumber,
        from: Slot,
        retargeting: &Retargeting,
    ) -> Option<Slot> {
        let first = (target, from);
        let last = (target, Slot::LAST);
        let mut slots = self.counts.range(first..=last).map(|(&(_, slot), _)| slot);
        slots.find(|&slot| self.has_counted(slot) && !retargeting.includes(slot))
    }

    /// The hints of a slot for this owner cannot be read: removes them from the ledger and counts them as lost.
    pub(super) fn note_lost(&mut self, target: MemberNumber, slot: Slot) {
        let Some(count) = self.counts.remove(&(target, slot)) else { return };
        self.subtract(target, count);
        self.lost += count.hints;
        self.forget_times_if_empty(slot);
    }

    /// Subtracts hints that are no longer held.
    fn subtract(&mut self, target: MemberNumber, Count { hints, bytes }: Count) {
        self.held -= hints;
        self.bytes -= bytes;
        if let Some(total) = self.targets.get_mut(&target) {
            total.hints -= hints;
            total.bytes -= bytes;
            if total.bytes == 0 {
                self.targets.remove(&target);
                // Timestamps of lost hints may be left.
                self.times.remove(&target);
            }
        }
    }

    /// All counters, except [`HintStats::behind`].
    pub(crate) fn stats(&self) -> HintStats {
        HintStats {
            held: self.held,
            bytes: self.bytes,
            oldest: self.times.values().filter_map(|times| times.keys().next().copied()).min(),
            delivered: self.delivered,
            refused: self.refused,
            taken: self.taken,
            lost: self.lost,
            behind: 0,
            uncounted: self.uncounted.as_ref().map_or(0, |slots| slots.len() as u64),
        }
    }

    pub(super) fn check_invariants(&self) {
        let add = |(hints, bytes), count: &Count| (hints + count.hints, bytes + count.bytes);
        assert_eq!((self.held, self.bytes), self.counts.values().fold((0, 0), add), "hints are counted");
        assert_eq!(
            (self.held, self.bytes),
            self.targets.values().fold((0, 0), add),
            "each hint has a target"
        );
        for (&target, total) in &self.targets {
            let slots = self.counts.range((target, Slot::FIRST)..=(target, Slot::LAST));
            let sum = slots.map(|(_, count)| count).fold((0, 0), add);
            assert_eq!((total.hints, total.bytes), sum, "the hints for {target} are counted");
        }
        assert!(self.counts.keys().all(|(_, slot)| self.oldest_time(*slot).is_some()), "hints hold GC back");
    }
}

/// Decrements the count for this timestamp.
fn decrement(times: &mut BTreeMap<Hlc, u32>, time: Hlc) {
    if let Some(count) = times.get_mut(&time) {
        *count -= 1;
        if *count == 0 {
            times.remove(&time);
        }
    }
}

/// The size that a hint is charged with, for each of its targets.
fn bytes(write: &Write) -> u64 {
    HINT_OVERHEAD_BYTES + (write.key.len() + write.value_bytes()) as u64
}
