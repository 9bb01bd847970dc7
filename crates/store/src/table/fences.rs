//! A sorted list of fences in memory. A search finds the last fence that is not after a key. A fence is a short byte string between two
//! neighbouring blocks: it is greater than the last key of the first block, and not greater than the first key of the second one.
//!
//! Keys are spread evenly over slots, so the slot alone leads to a few neighbouring fences. The search compares these
//! by numbers of eight bytes, and by whole keys only where the numbers are equal.

use super::{KeyRef, key::slot_of};
use clockwise_core::base::prefetch::prefetch;
use clockwise_core::{
    Knob, knob,
    limits::{CELLS, STORED_SLOTS},
};

/// The steps in which a search of an index is prefetched. Each reads what the one before it has prefetched.
#[derive(Clone, Copy)]
pub(crate) enum IndexStep {
    /// Where the fences of the key's slot are.
    Slots,
    /// These fences, and the groups of blocks or the partitions that they begin.
    Groups,
    /// The blocks of the key's group.
    Blocks,
}

/// From this many fences on, the list has an index by slot. Fewer fences are found about as fast by binary search alone.
const BY_SLOT_FENCES: Knob = knob!(BY_SLOT_FENCES, 256, 1..=4);

/// The fences of one index, with their search keys.
#[derive(Default)]
pub(super) struct Fences {
    /// The prefix that all keys share after the slot, judged by the fences.
    shared: Vec<u8>,
    /// For each fence, its slot and the 6 bytes after the shared prefix, as a number.
    numbers: Vec<u64>,
    /// The number of fences before each slot of the cell, and at the end the total number of fences. Empty if there are few.
    by_slot: Vec<u32>,
    keys: Vec<u8>,
    ends: Vec<u32>,
}

/// The shortest fence between two stored keys. It contains at least the slot.
pub(super) fn between<'a>(before: &[u8], first: &'a [u8]) -> &'a [u8] {
    let common = before.iter().zip(first).take_while(|(left, right)| left == right).count();
    &first[..first.len().min((common + 1).max(2))]
}

impl Fences {
    pub(super) fn push(&mut self, fence: &[u8]) {
        self.keys.extend_from_slice(fence);
        self.ends.push(self.keys.len() as u32);
    }

    /// Completes the list. Searches work only after this call.
    pub(super) fn seal(&mut self) {
        let mut rests =
            self.iter().map(|fence| fence.get(2..).unwrap_or_default()).filter(|rest| !rest.is_empty());
        let first = rests.next().unwrap_or_default();
        let shared = rests.fold(first.len(), |shared, rest| {
            first[..shared].iter().zip(rest).take_while(|(left, right)| left == right).count()
        });
        self.shared = first[..shared].to_vec();
        self.numbers = (0..self.len()).map(|at| self.number_of_fence(at)).collect();
        if self.len() >= BY_SLOT_FENCES.get() {
            let count = usize::from(STORED_SLOTS / CELLS);
            self.by_slot = (0..=count)
                .map(|place| {
                    let least = ((place * usize::from(CELLS)) as u64) << 48;
                    // The slots of a cell are equal modulo CELLS. So the fences of earlier slots are below `least`, and
                    // no others are.
                    self.numbers.partition_point(|&number| number < least) as u32
                })
                .collect();
        }
        self.keys.shrink_to_fit();
        self.ends.shrink_to_fit();
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let numbers = 8 * self.numbers.capacity() + 4 * (self.by_slot.capacity() + self.ends.capacity());
        numbers + self.shared.capacity() + self.keys.capacity()
    }

    /// About what [`Fences::memory_bytes`] returns once the list is complete.
    pub(super) fn sealed_bytes(&self) -> usize {
        let by_slot =
            if self.len() >= BY_SLOT_FENCES.get() { usize::from(STORED_SLOTS / CELLS) + 1 } else { 0 };
        12 * self.len() + 4 * by_slot + self.keys.len()
    }

    pub(super) fn get(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends[at - 1] as usize };
        &self.keys[start..self.ends[at] as usize]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|at| self.get(at))
    }

    fn number_of_fence(&self, at: usize) -> u64 {
        let fence = self.get(at);
        let rest = fence.get(2..).unwrap_or_default();
        number(slot_of(fence), rest.get(self.shared.len()..).unwrap_or_default())
    }

    /// Prefetches a part of what [`Fences::floor`] reads, and of a list with an entry for each fence.
    #[inline]
    pub(super) fn prefetch<T: Copy>(&self, key: KeyRef<'_>, step: IndexStep, entries: &[T]) {
        let place = usize::from(key.slot.number() / CELLS);
        let Some([from, to]) = self.by_slot.get(place..place + 2) else { return };
        match step {
            IndexStep::Slots => prefetch(Some(from)),
            IndexStep::Groups => {
                for at in [*from as usize, *to as usize].map(|at| at.saturating_sub(1)) {
                    prefetch(self.numbers.get(at));
                    prefetch(entries.get(at));
                }
            }
            IndexStep::Blocks => {}
        }
    }

    /// The number of the last fence that is not after the key; 0 if all are.
    #[inline]
    pub(super) fn floor(&self, key: KeyRef<'_>) -> usize {
        let slot = key.slot.number();
        // Numbers are in the same order as keys and fences, except that different keys can have equal numbers.
        let wanted = match key.key.strip_prefix(&self.shared[..]) {
            Some(rest) => number(slot, rest),
            None if *key.key < self.shared[..] => number(slot, &[]),
            None => number(slot, &[0xff; 6]),
        };
        let (mut low, mut high) = (0, self.len());
        let place = usize::from(slot / CELLS);
        if let Some(&[from, to]) = self.by_slot.get(place..place + 2) {
            (low, high) = (from as usize, to as usize);
        }
        let numbers = &self.numbers[low..high];
        let smaller = numbers.partition_point(|&number| number < wanted);
        let same = numbers[smaller..].partition_point(|&number| number == wanted);
        (low, high) = (low + smaller, low + smaller + same);
        while low < high {
            let middle = (low + high) / 2;
            if key.cmp_stored(self.get(middle)).is_lt() { high = middle } else { low = middle + 1 }
        }
        low.saturating_sub(1)
    }
}

/// The slot and the first 6 bytes of `rest`, filled up with zeros.
#[inline]
fn number(slot: u16, rest: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    bytes[..2].copy_from_slice(&slot.to_be_bytes());
    match rest.first_chunk::<6>() {
        Some(six) => bytes[2..].copy_from_slice(six),
        None => bytes[2..2 + rest.len()].copy_from_slice(rest),
    }
    u64::from_be_bytes(bytes)
}
