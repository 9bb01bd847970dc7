//! Prefetching for a batch of lookups that will search the tables. Each of them waits for main memory about six times: for filters,
//! for the cache and for the index. These misses overlap if each step is done for all keys of the batch in turn.
//!
//! Keys are queued only while recent lookups have reached the tables, so keys in memtables pay nothing. No result depends on any of this.

use super::cell::Cell;
use crate::{
    cache::Cache,
    table::{self, IndexStep, KeyRef},
};
use clockwise_core::{Knob, knob, records::slot::Slot};
use std::ops::Range;

/// For how many batches keys are queued after a search of the tables.
const BATCHES: u8 = 2;
/// The longest key that is queued, in bytes.
const KEY_BYTES: Knob = knob!(KEY_BYTES, 256, 8..=24);

/// The queued keys; at most [`EXPECTED_KEYS`](crate::limits::EXPECTED_KEYS).
#[derive(Default)]
pub(super) struct ColdKeys {
    batches_left: u8,
    keys: Vec<ColdKey>,
    bytes: Vec<u8>,
}

struct ColdKey {
    /// The index of its cell.
    place: usize,
    slot: Slot,
    /// Where the key is in [`ColdKeys::bytes`].
    range: Range<usize>,
    /// Its hashes for memtables and for filters.
    record_hash: u64,
    hash: u64,
    /// The first table whose filter does not exclude the key, once that is known.
    table: usize,
}

impl ColdKeys {
    /// Notes that a lookup has reached the tables.
    #[inline]
    pub(super) fn note_search(&mut self) {
        self.batches_left = BATCHES;
    }

    /// Whether the keys of this batch should be queued.
    #[inline]
    pub(super) fn is_active(&self) -> bool {
        self.batches_left > 0
    }

    #[inline(never)]
    pub(super) fn push(&mut self, place: usize, key: KeyRef<'_>, record_hash: u64) {
        if key.key.len() <= KEY_BYTES.get() {
            let range = self.bytes.len()..self.bytes.len() + key.key.len();
            self.bytes.extend_from_slice(key.key);
            self.keys.push(ColdKey {
                place,
                slot: key.slot,
                range,
                record_hash,
                hash: table::hash(key),
                table: 0,
            });
        }
    }

    /// Prefetches for the queued keys, and empties the queue. The buckets of the memtables should be prefetched already.
    #[inline(never)]
    pub(super) fn prefetch(&mut self, cells: &[Cell], cache: &Cache) {
        let ColdKeys { batches_left, keys, bytes } = self;
        *batches_left -= 1;
        keys.retain(|key| !cells[key.place].prefetch_entry(key.record_hash));
        let range = |key: &ColdKey| {
            cells[key.place].ranges.of_key(KeyRef { slot: key.slot, key: &bytes[key.range.clone()] })
        };
        for key in keys.iter() {
            cells[key.place].tables[range(key)].iter().for_each(|table| table.prefetch_filter(key.hash));
        }
        keys.retain_mut(|key| {
            let first = range(key).find(|at| cells[key.place].tables[*at].may_hold(key.hash));
            first.inspect(|first| key.table = *first).is_some()
        });
        let index = |step| {
            for key in keys.iter() {
                let table = &cells[key.place].tables[key.table];
                table.prefetch_index(KeyRef { slot: key.slot, key: &bytes[key.range.clone()] }, step);
            }
        };
        index(IndexStep::Slots);
        keys.iter().for_each(|key| cache.prefetch_bucket(key.record_hash));
        index(IndexStep::Groups);
        keys.iter().for_each(|key| cache.prefetch_entry(key.record_hash));
        index(IndexStep::Blocks);
        keys.clear();
        bytes.clear();
    }

    /// Frees the buffer, so that keys that are deleted later do not stay in it.
    pub(super) fn release(&mut self) {
        (self.keys, self.bytes) = (Vec::new(), Vec::new());
    }
}
