//! Decompressed blocks, replaced by the CLOCK rule with a small use count, so that a block that is read once does not
//! push out one that is read again and again. The budget is up to the cache: every block is accepted here. Each call
//! does a bounded amount of work, however many blocks there are.

use super::pieces::Pieces;
use crate::linear_hash::LinearHashTable;
use bytes::Bytes;
use clockwise_core::{Knob, base::prefetch::prefetch, knob};
use std::collections::VecDeque;

/// Overhead of a block's allocation, in bytes: the reference count and the allocator's header.
pub(super) const BLOCK_OVERHEAD_BYTES: usize = 64;
/// How many passes of the CLOCK hand a much used block survives.
pub(super) const MAX_USES: u8 = 3;
/// How many blocks are sampled to choose the one to evict.
pub(super) const CANDIDATES: Knob = knob!(CANDIDATES, 64, 1..=4);
/// How many blocks are sampled for an unused one, before records are evicted instead.
const FEW_CANDIDATES: Knob = knob!(FEW_CANDIDATES, 8, 1..=2);
/// How many blocks one sweep step checks against the deleted tables.
pub(super) const SWEEP_BATCH: Knob = knob!(SWEEP_BATCH, 256, 1..=4);

#[derive(Default)]
pub(super) struct Blocks {
    /// Bytes of the blocks with their allocations.
    pub(super) block_bytes: usize,
    places: LinearHashTable<u32>,
    pub(super) list: Pieces<Cached>,
    /// The CLOCK hand: the index of the last block that it visited.
    hand: usize,
    /// Deleted tables whose blocks are still to be removed, one entry for each merge.
    pub(super) sweeps: VecDeque<Sweep>,
}

/// Deleted tables whose blocks are being removed.
pub(super) struct Sweep {
    tables: Vec<u64>,
    /// From this index on no block belongs to these tables. The search goes downwards, because the last block takes the place
    /// of a removed one.
    from: usize,
}

pub(super) struct Cached {
    table: u64,
    block: u32,
    pub(super) uses: u8,
    bytes: Bytes,
}

impl Cached {
    fn hash(&self) -> u64 {
        hash(self.table, self.block)
    }
}

impl Blocks {
    /// Bytes of the blocks and of the lists that are needed to find them.
    pub(super) fn used_bytes(&self) -> usize {
        self.block_bytes + self.list.allocation_bytes() + self.places.allocation_bytes()
    }

    /// Whether there are no blocks.
    pub(super) fn is_empty(&self) -> bool {
        self.list.len() == 0
    }

    /// Looks up a block by its table and its number in that table.
    #[inline]
    pub(super) fn get(&mut self, table: u64, block: u32) -> Option<&Bytes> {
        let list = &self.list;
        let same = |&at: &u32| {
            let cached = list.get(at as usize);
            cached.table == table && cached.block == block
        };
        let at = *self.places.find(hash(table, block), same)?;
        let found = self.list.get_mut(at as usize);
        found.uses = (found.uses + 1).min(MAX_USES);
        Some(&found.bytes)
    }

    /// Adds a block that is not there yet.
    pub(super) fn insert(&mut self, table: u64, block: u32, bytes: Bytes) {
        self.block_bytes += bytes.len() + BLOCK_OVERHEAD_BYTES;
        let at = self.list.len() as u32;
        self.list.push(Cached { table, block, uses: 0, bytes });
        let list = &self.list;
        self.places.insert_unique(hash(table, block), at, |&at| list.get(at as usize).hash());
    }

    /// Removes the blocks of deleted tables, step by step as [`Blocks::sweep`] is called.
    pub(super) fn purge(&mut self, tables: Vec<u64>) {
        self.sweeps.push_back(Sweep { tables, from: self.list.len() });
    }

    /// Checks the next batch of blocks, and removes those of deleted tables.
    pub(super) fn sweep(&mut self) {
        let Some(Sweep { tables, from }) = self.sweeps.pop_front() else { return };
        let from = from.min(self.list.len());
        let to = from.saturating_sub(SWEEP_BATCH.get());
        for at in (to..from).rev() {
            if tables.contains(&self.list.get(at).table) {
                self.remove(at);
            }
        }
        if to > 0 {
            self.sweeps.push_front(Sweep { tables, from: to });
        }
    }

    /// Moves the hand a little. Removes the first block that was not used for some rounds; false if there was none.
    pub(super) fn evict_unused(&mut self) -> bool {
        for _ in 0..FEW_CANDIDATES.get().min(self.list.len()) {
            if self.next_uses() == 0 {
                self.remove(self.hand);
                return true;
            }
        }
        false
    }

    /// Moves the hand and removes a block: the first that was not used for some rounds, or the least used one that the
    /// hand has passed. There must be a block.
    pub(super) fn evict_one(&mut self) {
        let mut least = (u8::MAX, 0);
        for _ in 0..CANDIDATES.get().min(self.list.len()) {
            let uses = self.next_uses();
            least = least.min((uses, self.hand));
            if uses == 0 {
                break;
            }
        }
        self.remove(least.1);
    }

    /// Moves the hand to the next block. Returns its use count, which then drops by one.
    fn next_uses(&mut self) -> u8 {
        self.hand = if self.hand + 1 < self.list.len() { self.hand + 1 } else { 0 };
        let candidate = self.list.get_mut(self.hand);
        let uses = candidate.uses;
        candidate.uses = uses.saturating_sub(1);
        uses
    }

    /// Removes a block. The last one takes its place.
    fn remove(&mut self, at: usize) {
        let list = &self.list;
        let hash_of = |&at: &u32| list.get(at as usize).hash();
        self.places.remove(list.get(at).hash(), |&other| other as usize == at, hash_of);
        let end = list.len() - 1;
        if at < end {
            let last = self.places.find_mut(list.get(end).hash(), |&other| other as usize == end);
            *last.expect("every block has its place") = at as u32;
        }
        let Some(mut gone) = self.list.pop() else { return };
        if at < end {
            std::mem::swap(self.list.get_mut(at), &mut gone);
        }
        self.block_bytes -= gone.bytes.len() + BLOCK_OVERHEAD_BYTES;
    }
}

#[inline]
pub(super) fn hash(table: u64, block: u32) -> u64 {
    let mixed = (table ^ u64::from(block).rotate_left(40)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed ^ (mixed >> 32)).wrapping_mul(0xD6E8_FEB8_6659_FD93)
}

/// One tag for this many bytes of the budget, which is about one for each block.
const BYTES_PER_TAG: usize = 4_096;
/// The minimum number of tags.
const LEAST: usize = 64;

/// Remembers which blocks and keys were read recently, in a table of tags without chains, where a newer block replaces an older one. It
/// may forget a block and, very rarely, mistake one for another. Such an error only costs a little memory for a while.
#[derive(Default)]
pub(super) struct Touched {
    /// Empty before the first block, then a power of two.
    tags: Vec<u16>,
}

impl Touched {
    pub(super) fn used_bytes(&self) -> usize {
        self.tags.capacity() * size_of::<u16>()
    }

    fn fitting(budget_bytes: usize) -> usize {
        if budget_bytes < LEAST * BYTES_PER_TAG {
            0
        } else {
            (budget_bytes / BYTES_PER_TAG).next_power_of_two()
        }
    }

    /// Forgets everything if the number of tags no longer fits the budget.
    pub(super) fn fit(&mut self, budget_bytes: usize) {
        let fitting = Touched::fitting(budget_bytes);
        if self.tags.len() > 2 * fitting || self.tags.len() * 2 < fitting {
            self.tags = Vec::new();
        }
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        prefetch(self.tags.get(hash as usize & self.tags.len().wrapping_sub(1)));
    }

    /// Records an access to a block, by its hash. Returns whether the block was seen recently. With a very small budget nothing
    /// is recorded, and every block counts as seen.
    pub(super) fn touch(&mut self, hash: u64, budget_bytes: usize) -> bool {
        if self.tags.is_empty() {
            let fitting = Touched::fitting(budget_bytes);
            if fitting == 0 {
                return true;
            }
            self.tags = vec![0; fitting];
        }
        let at = hash as usize & (self.tags.len() - 1);
        let tag = (hash >> 48) as u16 | 1;
        std::mem::replace(&mut self.tags[at], tag) == tag
    }
}
