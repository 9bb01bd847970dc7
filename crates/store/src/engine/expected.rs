//! Prefetching for a batch of lookups, so that their cache misses overlap.
//!
//! The next lookup, of whichever key, prefetches the buckets of all expected keys in the memtables, and then their entries. Each of the two
//! steps is a short loop of its own, because a processor overlaps only the misses of instructions that are close to each other. No result
//! depends on any of this. [`super::cold_keys`] goes on to the tables.

use super::{cell::Cell, cold_keys::ColdKeys};
use crate::{cache::Cache, limits::EXPECTED_KEYS};
use clockwise_core::records::slot::Slot;

/// Lookups to prefetch: the index of the cell, the hash of the key, and its slot if the record changes.
#[derive(Default)]
pub(super) struct ExpectedKeys(Vec<(usize, u64, Option<Slot>)>);

impl ExpectedKeys {
    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.0.len() == EXPECTED_KEYS.get()
    }

    #[inline]
    pub(super) fn push(&mut self, place: usize, hash: u64, changed: Option<Slot>) {
        self.0.push((place, hash, changed));
    }

    /// Prefetches the entries of all queued keys.
    #[inline]
    pub(super) fn prefetch(&mut self, cells: &[Cell], cold_keys: &mut ColdKeys, cache: &Cache) {
        if self.0.is_empty() {
            return;
        }
        for &(place, hash, changed) in &self.0 {
            let cell = &cells[place];
            cell.active.prefetch_bucket(hash);
            cell.older().for_each(|older| older.prefetch_bucket(hash));
            changed.into_iter().for_each(|slot| cell.trees.prefetch(super::cell::place(slot)));
        }
        for &(place, hash, _) in &self.0 {
            cells[place].prefetch_entry(hash);
        }
        if cold_keys.is_active() {
            cold_keys.prefetch(cells, cache);
        }
        self.0.clear();
    }
}
