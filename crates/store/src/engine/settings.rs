//! An engine's share of the options.

use super::memtable;
use crate::{options::Options, table::BuilderOptions};
use clockwise_core::limits::CELLS;

/// The options that concern one engine. Byte figures are the engine's share.
pub(super) struct Settings {
    pub(super) shards: usize,
    pub(super) memtable_bytes: usize,
    /// When the active memtables take this much memory, the largest one is flushed. The rest of the budget has space for the
    /// memtable of one cell.
    pub(super) flush_bytes: usize,
    pub(super) log_bytes: u64,
    pub(super) space_check_bytes: u64,
    pub(super) hash_seed: u64,
    pub(super) builder: BuilderOptions,
    pub(super) options: Options,
}

impl Settings {
    pub(super) fn new(options: &Options, cells: usize) -> Settings {
        let shards = options.shards;
        let builder = BuilderOptions {
            compression: options.compression,
            block_bytes: options.block_bytes,
            bloom_bits_per_key: options.bloom_bits_per_key,
            flat_index_bytes: options.flat_index_bytes,
            record_time: options.record_time,
            record_expiry: Some(options.record_expiry),
            // Recovery syncs each table once and does not pause. `begin_above` sets the configured values.
            sync_part: |file| file.sync(),
            part_bytes: usize::MAX,
            indexed: None,
        };
        let memtable_bytes = options.memtable_bytes * cells / usize::from(CELLS);
        Settings {
            shards,
            memtable_bytes,
            flush_bytes: ((memtable_bytes * cells / (cells + 1)) as u64).min(memtable::MOST_BYTES) as usize,
            log_bytes: options.log_bytes / shards as u64,
            space_check_bytes: crate::limits::SPACE_CHECK_BYTES.get().min(options.segment_bytes),
            hash_seed: options.hash_seed,
            builder,
            options: options.clone(),
        }
    }

    /// How far memtables may exceed their budget while flushes are behind. Beyond this excess, writes are refused.
    pub(super) fn excess_bytes(&self) -> usize {
        self.memtable_bytes / 2
    }
}
