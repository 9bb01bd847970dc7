//! Returns the entries of a memtable in the order (slot, key), for a flush.
//!
//! The entries lie in the order of their arrival and are not in the processor's caches, so a plain sort would mostly wait
//! for memory. This one reads only the slot of each entry at first. Then it takes slot after slot: it prefetches the few entries of a
//! slot together, sorts them by key, and returns them while they are still cached.

use super::{HEADER_BYTES, Memtable, MemtableEntry, arena::Place};

/// How many entries are prefetched ahead of the one that is read.
const AHEAD: usize = 16;
/// Most keys end within this many bytes of their entry.
const KEY_END_BYTES: usize = HEADER_BYTES + 32;

/// The entries of a memtable, in order.
pub(super) struct Sorted<'a> {
    memtable: &'a Memtable,
    /// For each entry its slot in the upper half and its place in the lower half. In the order of the slots.
    entries: Vec<u64>,
    /// The next entry to return.
    next: usize,
    /// The entries before this one are in their final order.
    sorted: usize,
}

fn place(entry: u64) -> Place {
    Place(entry as u32)
}

impl<'a> Sorted<'a> {
    pub(super) fn new(memtable: &'a Memtable) -> Sorted<'a> {
        let mut entries = Vec::with_capacity(memtable.len());
        for index in &memtable.indexes {
            entries.extend(index.iter().map(|place| u64::from(place.0)));
        }
        for at in 0..entries.len() {
            if let Some(&later) = entries.get(at + AHEAD) {
                memtable.arena.prefetch_to(place(later), HEADER_BYTES);
            }
            entries[at] |= u64::from(memtable.entry(place(entries[at])).header.slot) << 32;
        }
        // By place within a slot: entries that have arrived in key order then need no further sorting.
        entries.sort_unstable();
        Sorted { memtable, entries, next: 0, sorted: 0 }
    }

    /// Sorts the entries of the next slot.
    fn sort_slot(&mut self) {
        let (memtable, rest) = (self.memtable, &mut self.entries[self.sorted..]);
        let count = rest.iter().take_while(|entry| **entry >> 32 == rest[0] >> 32).count();
        let slot = &mut rest[..count];
        slot.iter().for_each(|entry| memtable.arena.prefetch_to(place(*entry), KEY_END_BYTES));
        let key = |entry: &u64| memtable.entry(place(*entry)).key().key;
        slot.sort_unstable_by(|left, right| key(left).cmp(key(right)));
        self.sorted += count;
    }
}

impl<'a> Iterator for Sorted<'a> {
    type Item = MemtableEntry<'a>;

    #[inline]
    fn next(&mut self) -> Option<MemtableEntry<'a>> {
        let ahead = self.next + AHEAD / 2;
        while self.sorted <= ahead && self.sorted < self.entries.len() {
            self.sort_slot();
        }
        if let Some(&later) = self.entries.get(ahead) {
            self.memtable.arena.prefetch_to(place(later), self.memtable.entry(place(later)).header.end());
        }
        let entry = *self.entries.get(self.next)?;
        self.next += 1;
        Some(self.memtable.entry(place(entry)))
    }
}
