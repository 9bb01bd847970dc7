//! The size of a case, and how engines use their memory. All engines have the same budget.

use crate::load::KEY_BYTES;
use serde::{Deserialize, Serialize};

/// A block before compression, in bytes, for all engines.
pub const BLOCK_BYTES: usize = 4096;
/// Bits of a Bloom filter per key, for all engines.
pub const BLOOM_BITS: u32 = 10;
/// Threads for flush and compaction, for all engines.
pub const BACKGROUND_THREADS: usize = 2;
/// The data is this many times as large as the memory budget.
const DATA_PER_MEMORY: u64 = 8;
/// The smallest memory budget, in bytes.
const LEAST_MEMORY: u64 = 8 << 20;
/// Bytes of an index for each block: a short key, a position and a length.
const INDEX_BYTES_PER_BLOCK: u64 = 32;

/// Keys and values of a part of the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Case {
    /// Distinct keys.
    pub keys: u64,
    /// Bytes of a value.
    pub value_bytes: usize,
}

impl Case {
    /// Bytes of a key and its value.
    pub fn entry_bytes(&self) -> u64 {
        (KEY_BYTES + self.value_bytes) as u64
    }

    /// Bytes of all keys and values.
    pub fn data_bytes(&self) -> u64 {
        self.keys * self.entry_bytes()
    }

    /// Memory that an engine may use, in bytes.
    pub fn memory_bytes(&self) -> u64 {
        (self.data_bytes() / DATA_PER_MEMORY).max(LEAST_MEMORY)
    }

    /// Memory for changes that are not in tables yet, in bytes: half of the budget.
    pub fn write_buffer_bytes(&self) -> u64 {
        self.memory_bytes() / 2
    }

    /// Memory for the cache of blocks, in bytes: the other half of the budget, less the filters and indexes. All
    /// engines keep these in memory outside of the cache.
    pub fn cache_bytes(&self) -> u64 {
        let filters = self.keys * u64::from(BLOOM_BITS) / 8;
        let indexes = self.data_bytes() / BLOCK_BYTES as u64 * INDEX_BYTES_PER_BLOCK;
        let half = self.memory_bytes() / 2;
        half.saturating_sub(filters + indexes).max(half / 4)
    }

    /// Number of hot keys. Even if each of them is in a block of its own, their blocks take only half of the cache.
    pub fn hot_keys(&self) -> u64 {
        (self.cache_bytes() / 2 / (BLOCK_BYTES as u64 + 512)).clamp(1, self.keys)
    }

    /// The name in tables.
    pub fn name(&self) -> String {
        let keys = match self.keys {
            keys if keys % 1_000_000 == 0 => format!("{} M", keys / 1_000_000),
            keys if keys % 1_000 == 0 => format!("{} k", keys / 1_000),
            keys => keys.to_string(),
        };
        format!("{keys} x {} B", self.value_bytes)
    }
}

/// How an engine is opened.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The number of keys and the size of values.
    pub case: Case,
    /// Whether blocks are compressed, with LZ4.
    pub compression: bool,
    /// Threads that drive the engine.
    pub drivers: usize,
    /// Whether a write is acknowledged only after a sync. Otherwise there is a sync about every second, or none.
    pub durable: bool,
}
