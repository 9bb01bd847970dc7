//! Lookups that are announced before they are made, so that those of a batch wait for main memory together.
//!
//! An announcement prefetches the key's bucket in the memtables. The next lookup, of whichever key, reads these buckets and
//! prefetches all their entries. No result depends on any of this.

use super::{Engine, memtable};
use crate::{limits::EXPECTED_KEYS, table::KeyRef};
use clockwise_core::slot::Slot;

impl Engine {
    /// Announces that a key of this shard is looked up soon. `changes`: its record is then replaced.
    #[inline]
    pub fn expect(&mut self, slot: Slot, key: &[u8], changes: bool) {
        if self.expected.len() == EXPECTED_KEYS {
            self.prefetch_expected();
        }
        let (place, hash) = (self.place(slot), memtable::hash(self.settings.hash_seed, KeyRef { slot, key }));
        let cell = &self.cells[place];
        cell.active.prefetch_bucket(hash);
        cell.older().for_each(|older| older.prefetch_bucket(hash));
        if changes {
            cell.prefetch_sums(slot);
        }
        self.expected.push((place, hash));
    }

    /// Prefetches the entries of the keys that were announced.
    #[inline]
    pub(super) fn prefetch_expected(&mut self) {
        for &(place, hash) in &self.expected {
            let cell = &self.cells[place];
            let _found =
                cell.active.prefetch_entry(hash) || cell.older().any(|older| older.prefetch_entry(hash));
        }
        self.expected.clear();
    }
}
