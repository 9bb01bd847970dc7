//! Prefetching for a batch of lookups, so that their cache misses overlap.
//!
//! The next lookup, of whichever key, prefetches the buckets of all expected keys in the memtables, and then their entries. Each of the two
//! steps is a short loop of its own, because a processor overlaps only the misses of instructions that are close to each other. No result
//! depends on any of this. [`super::cold_keys`] goes on to the tables.

use super::{Engine, memtable};
use crate::{limits::EXPECTED_KEYS, table::KeyRef};
use clockwise_core::records::slot::Slot;

impl Engine {
    /// Queues a prefetch for a key of this shard that will be looked up soon. `changes`: its record will be replaced too.
    #[inline]
    pub fn expect(&mut self, slot: Slot, key: &[u8], changes: bool) {
        if self.expected.len() == EXPECTED_KEYS.get() {
            self.prefetch_expected();
        }
        let (place, hash) = (self.place(slot), memtable::hash(self.settings.hash_seed, KeyRef { slot, key }));
        self.expected.push((place, hash, changes.then_some(slot)));
        if self.searches.cold_keys.is_active() {
            self.searches.cold_keys.push(place, KeyRef { slot, key }, hash);
        }
    }

    /// Prefetches what is needed to store or drop a proposal in a slot of this shard.
    #[inline]
    pub fn expect_proposal(&self, slot: Slot) {
        self.cells[self.place(slot)].prefetch_live(slot.hints());
    }

    /// Prefetches the entries of all queued keys.
    #[inline]
    pub(super) fn prefetch_expected(&mut self) {
        if self.expected.is_empty() {
            return;
        }
        for &(place, hash, changed) in &self.expected {
            let cell = &self.cells[place];
            cell.active.prefetch_bucket(hash);
            cell.older().for_each(|older| older.prefetch_bucket(hash));
            changed.into_iter().for_each(|slot| cell.prefetch_sums(slot));
        }
        for &(place, hash, _) in &self.expected {
            self.cells[place].prefetch_entry(hash);
        }
        if self.searches.cold_keys.is_active() {
            self.searches.cold_keys.prefetch(&self.cells, &self.cache);
        }
        self.expected.clear();
    }
}
