//! A cache of what was read from tables, within a byte budget: single records and blocks. Each shard has its own, so
//! there is no lock. Memory is taken as entries come in, and the cache's own lists count towards the budget.
//!
//! Records serve hot keys, and blocks serve their neighbours. While the budget lasts, both stay. Once it is used up, a block is admitted
//! only if it was read a second time soon after the first (`Cache::admits_block`). Records from the page cache have a similar rule
//! (`Cache::admits_key`).
//!
//! Eviction removes blocks that were unused for some
//! rounds, as long as blocks take more than their share of the budget, and otherwise records. Each call does a bounded amount of work,
//! however large the cache is; [`Cache::tend`] does the rest. The cache does not read files and does not know what blocks mean.

use crate::table::KeyRef;
use blocks::{Blocks, Touched};
use bytes::Bytes;
use clockwise_core::{Knob, knob};
use records::Records;

mod blocks;
mod pieces;
mod records;

/// While blocks take less than 1/`BLOCK_PART` of the budget, records are evicted before blocks.
const BLOCK_PART: usize = 8;
/// Below this budget, in bytes, the cache holds only blocks and no single records.
const LEAST_FOR_RECORDS: usize = 8 * 1_024;
/// How many blocks one call removes at most.
const EVICTION_BATCH: Knob = knob!(EVICTION_BATCH, 1_024, 1..=4);
/// The most segments of records that one call evicts. In the second half of a batch, even records that were used may be evicted.
const SEGMENT_BATCH: Knob = knob!(SEGMENT_BATCH, 8, 2..=4);

/// Like [`SEGMENT_BATCH`], after a change of the budget, which is rare.
const SEGMENTS_OF_A_NEW_BUDGET: usize = 64;

/// A full cache admits one in this many keys that it has not seen recently. So it also follows keys that return slowly.
const ADMIT_ONE_IN: u32 = 32;

/// A shard's cache of records and blocks.
#[derive(Default)]
pub struct Cache {
    budget_bytes: usize,
    blocks: Blocks,
    records: Records,
    touched: Touched,
    /// Counts the keys that were not seen recently.
    unseen: u32,
}

impl Cache {
    /// An empty cache of at most this many bytes.
    pub fn new(budget_bytes: usize) -> Cache {
        Cache { budget_bytes, ..Cache::default() }
    }

    /// Bytes that the cache takes: blocks, records and its own lists.
    pub fn used_bytes(&self) -> usize {
        self.blocks.used_bytes() + self.record_bytes() + self.touched.used_bytes()
    }

    /// Bytes that records take, with the lists that are needed to find them.
    pub fn record_bytes(&self) -> usize {
        self.records.used_bytes()
    }

    /// How many records there are.
    pub fn records(&self) -> usize {
        self.records.len()
    }

    /// Changes the budget. A small excess is removed immediately, the rest as [`Cache::tend`] is called.
    pub fn set_budget(&mut self, budget_bytes: usize) {
        self.budget_bytes = budget_bytes;
        self.touched.fit(budget_bytes);
        self.evict(0, SEGMENTS_OF_A_NEW_BUDGET);
    }

    /// Looks up a block by its table and its number in that table.
    #[inline]
    pub fn block(&mut self, table: u64, block: u32) -> Option<&Bytes> {
        self.blocks.get(table, block)
    }

    /// Admission: whether a block that is about to be read is worth caching, because the cache has
    /// space or the block was read recently.
    pub fn admits_block(&mut self, table: u64, block: u32) -> bool {
        let again = self.touched.touch(blocks::hash(table, block), self.budget_bytes);
        again || self.has_room()
    }

    /// Admission: whether it is worth caching what the page cache has supplied for a key. A second read from there costs little
    /// more than an insertion, so keys that seldom return should not pass through the cache. `hash` is the key's memtable hash.
    #[inline]
    pub(crate) fn admits_key(&mut self, hash: u64) -> bool {
        if self.is_read_again(hash) || self.has_room() {
            return true;
        }
        self.unseen = self.unseen.wrapping_add(1);
        self.unseen.is_multiple_of(ADMIT_ONE_IN)
    }

    /// Notes that a key was read from the page cache. Returns whether that has happened recently too.
    #[inline]
    pub(crate) fn is_read_again(&mut self, hash: u64) -> bool {
        self.touched.touch(hash, self.budget_bytes)
    }

    fn has_room(&self) -> bool {
        self.used_bytes() < self.budget_bytes - self.budget_bytes / 16
    }

    /// Adds a block, unless it is larger than an eighth of the budget or already cached.
    pub fn insert_block(&mut self, table: u64, block: u32, bytes: Bytes) {
        let cost = bytes.len() + blocks::BLOCK_OVERHEAD_BYTES;
        if cost > self.budget_bytes / 8 || self.block(table, block).is_some() || !self.evict_for(cost) {
            return;
        }
        self.blocks.insert(table, block, bytes);
        // The cache's own lists may have grown.
        self.evict_for(0);
    }

    /// The cached record of a key, if it was valid at the stage `from` of its cell or later. It is then marked as valid at
    /// stage `now` too. `hash` is the key's memtable hash.
    #[inline]
    pub(crate) fn record(&mut self, hash: u64, key: KeyRef<'_>, from: u64, now: u64) -> Option<Bytes> {
        self.records.get(hash, key, from, now)
    }

    /// Prefetches what the search for a key's record, and its admission, read first. `hash` is the key's memtable hash.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64) {
        self.touched.prefetch(hash);
        self.records.prefetch_bucket(hash);
    }

    /// Prefetches the entry that the bucket leads to.
    #[inline]
    pub(crate) fn prefetch_entry(&self, hash: u64) {
        self.records.prefetch_entry(hash);
    }

    /// Whether a key with its record is short enough to be cached on its own, instead of its block of `block_bytes`.
    pub(crate) fn takes_record(&self, key: KeyRef<'_>, record: &[u8], block_bytes: usize) -> bool {
        let length = key.key.len() + record.len();
        self.budget_bytes >= LEAST_FOR_RECORDS
            && length <= block_bytes / 2
            && length <= records::most_bytes(self.budget_bytes)
    }

    /// The longest key with its record that is worth caching while its block is not, in bytes. 0 while there is space for blocks.
    pub(crate) fn alone_bytes(&self) -> usize {
        if self.has_room() || self.budget_bytes < LEAST_FOR_RECORDS {
            0
        } else {
            records::most_bytes(self.budget_bytes)
        }
    }

    /// Adds what the tables had for a key at a stage of its cell. Call this only if [`Cache::takes_record`] allows it.
    pub(crate) fn insert_record(&mut self, hash: u64, key: KeyRef<'_>, record: &[u8], stage: u64) {
        if self.evict_for(0) {
            self.records.insert(hash, key, record, stage, self.budget_bytes);
            self.evict_for(0);
        }
    }

    /// Removes the cached record of a key.
    pub(crate) fn forget_record(&mut self, hash: u64, key: KeyRef<'_>) {
        self.records.remove(hash, key);
    }

    /// Removes the blocks of deleted tables, step by step as [`Cache::tend`] is called.
    pub fn purge(&mut self, tables: Vec<u64>) {
        self.blocks.purge(tables);
    }

    /// Continues work that earlier calls have left over. Must be called regularly.
    #[inline]
    pub fn tend(&mut self) {
        self.blocks.sweep();
        if self.used_bytes() > self.budget_bytes {
            self.evict_for(0);
        } else if self.records.is_sparse() && self.has_room() {
            self.records.compact(self.budget_bytes);
        }
    }

    /// Removes blocks and records until `cost` bytes are free. False if that would be too much work for one call.
    #[inline]
    fn evict_for(&mut self, cost: usize) -> bool {
        self.used_bytes() + cost <= self.budget_bytes || self.evict(cost, SEGMENT_BATCH.get())
    }

    #[cold]
    fn evict(&mut self, cost: usize, most_segments: usize) -> bool {
        let (mut blocks, mut segments) = (0, 0);
        while self.used_bytes() + cost > self.budget_bytes {
            if blocks == EVICTION_BATCH.get() || segments == most_segments {
                return false;
            }
            let many = self.blocks.used_bytes() > self.budget_bytes / BLOCK_PART;
            if many && self.blocks.evict_unused() {
                blocks += 1;
            } else if self.records.evict(segments >= most_segments / 2, self.budget_bytes) {
                segments += 1;
            } else if !self.blocks.is_empty() {
                self.blocks.evict_one();
                blocks += 1;
            } else {
                // Only the cache's own lists are left.
                return true;
            }
        }
        true
    }
}

#[cfg(test)]
mod records_tests;
#[cfg(test)]
mod tests;
