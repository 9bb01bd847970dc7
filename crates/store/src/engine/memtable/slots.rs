//! Says which keys of a memtable belong to which slot. So a slot can be read without visiting all entries, and without closing the
//! memtable. A new key costs one item at the end of a list, and now and then the sorting of a short list.
//!
//! Keys are known by their hashes only. A key is removed only together with its whole slot, unless it was noted as removable.

use clockwise_core::{Knob, knob, records::slot::Slot};
use std::collections::BTreeSet;

/// How many keys are sorted at a time.
const RUN: Knob = knob!(RUN, 4_096, 2..=4);
/// So many keys are searched faster than they are sorted in.
const UNSORTED_KEYS: Knob = knob!(UNSORTED_KEYS, 256, 0..=2);

/// A key's slot and hash.
type Key = (Slot, u64);

/// The keys of a memtable, by slot.
#[derive(Default)]
pub(super) struct Slots {
    /// Sorted lists of at most [`RUN`] keys each.
    runs: Vec<Vec<Key>>,
    fresh: Vec<Key>,
    /// So many keys at the front of `fresh` are sorted.
    sorted: usize,
    removable: BTreeSet<Key>,
}

impl Slots {
    /// Adds a key that is not there yet.
    #[inline]
    pub(super) fn note(&mut self, slot: Slot, hash: u64) {
        self.fresh.push((slot, hash));
        if self.fresh.len() == RUN.get() {
            self.close_run();
        }
    }

    /// Like [`Slots::note`], for a key that may be removed by itself.
    pub(super) fn note_removable(&mut self, slot: Slot, hash: u64) {
        if !self.removable.insert((slot, hash)) {
            self.note(slot, hash);
        }
    }

    /// Removes a key if it was noted as removable, and says whether it was.
    pub(super) fn remove(&mut self, slot: Slot, hash: u64) -> bool {
        self.removable.remove(&(slot, hash))
    }

    fn removable_of(&self, slot: Slot) -> impl Iterator<Item = u64> {
        self.removable.range((slot, 0)..=(slot, u64::MAX)).map(|(_, hash)| *hash)
    }

    #[cold]
    fn close_run(&mut self) {
        let mut run = std::mem::replace(&mut self.fresh, Vec::with_capacity(RUN.get()));
        run.sort_unstable();
        self.runs.push(run);
        self.sorted = 0;
    }

    /// Sorts the keys that are in no run yet, unless few have come since the last time.
    pub(super) fn sort_fresh(&mut self) {
        if self.fresh.len() - self.sorted > UNSORTED_KEYS.get() {
            // A stable sort uses the sorted front.
            self.fresh.sort();
            self.sorted = self.fresh.len();
        }
    }

    /// The parts of the sorted lists that have a slot's keys, and the unsorted keys of all slots.
    fn lists_of(&self, slot: Slot) -> (impl Iterator<Item = &[Key]>, &[Key]) {
        let (front, unsorted) = self.fresh.split_at(self.sorted);
        let parts = self.runs.iter().map(Vec::as_slice).chain([front]).map(move |run| {
            let rest = &run[run.partition_point(|(of, _)| *of < slot)..];
            &rest[..rest.partition_point(|(of, _)| *of == slot)]
        });
        (parts, unsorted)
    }

    /// The hashes of a slot's keys, each once.
    pub(super) fn of(&self, slot: Slot) -> Vec<u64> {
        let (parts, unsorted) = self.lists_of(slot);
        let keys = parts.flatten().chain(unsorted.iter().filter(|(of, _)| *of == slot));
        let mut hashes: Vec<u64> = keys.map(|(_, hash)| *hash).collect();
        hashes.extend(self.removable_of(slot));
        hashes.sort_unstable();
        hashes.dedup();
        hashes
    }

    /// How many keys a slot has.
    pub(super) fn count(&self, slot: Slot) -> usize {
        let (parts, unsorted) = self.lists_of(slot);
        unsorted.iter().filter(|(of, _)| *of == slot).count()
            + parts.map(<[_]>::len).sum::<usize>()
            + self.removable_of(slot).count()
    }

    /// Removes all keys of a slot, and returns their hashes.
    pub(super) fn take(&mut self, slot: Slot) -> Vec<u64> {
        let mut taken: Vec<u64> = self.removable_of(slot).collect();
        taken.iter().for_each(|hash| _ = self.removable.remove(&(slot, *hash)));
        for run in &mut self.runs {
            let from = run.partition_point(|(of, _)| *of < slot);
            let count = run[from..].partition_point(|(of, _)| *of == slot);
            taken.extend(run.drain(from..from + count).map(|(_, hash)| hash));
        }
        self.runs.retain(|run| !run.is_empty());
        self.sorted = 0;
        taken.extend(self.fresh.extract_if(.., |(of, _)| *of == slot).map(|(_, hash)| hash));
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn says_which_keys_a_slot_has() {
        let mut rng = fastrand::Rng::with_seed(3);
        let (mut slots, mut known) = (Slots::default(), BTreeMap::<Slot, BTreeSet<u64>>::new());
        let slot = |at: u16| Slot::stored(at * 16).expect("a slot");
        for step in 0..3 * RUN.real {
            let (of, hash) = (slot(rng.u16(..50)), rng.u64(..1 << 40));
            if known.entry(of).or_default().insert(hash) {
                slots.note(of, hash);
            }
            if step % 700 == 0 {
                slots.sort_fresh();
                assert_eq!(slots.of(of), Vec::from_iter(known[&of].iter().copied()));
            }
            if step % 3_000 == 2_999 {
                let mut taken = slots.take(slot(step as u16 % 50));
                taken.sort_unstable();
                let keys = known.remove(&slot(step as u16 % 50)).into_iter().flatten();
                assert_eq!(taken, keys.collect::<Vec<u64>>());
            }
        }
        for at in 0..51 {
            let keys: Vec<u64> = known.remove(&slot(at)).into_iter().flatten().collect();
            assert_eq!(slots.of(slot(at)), keys);
            assert_eq!(slots.count(slot(at)), keys.len());
        }
        // Two keys of a slot with the same hash.
        slots.note(slot(60), 1);
        slots.note(slot(60), 1);
        assert_eq!((slots.of(slot(60)), slots.count(slot(60))), (vec![1], 2));
    }
}
