//! Settings of the storage engine. None of them is stored in the data folder, so each may change at any restart.

use crate::{
    disk::{DiskFile, Space},
    error::OpenError,
    limits::{BLOCK_TARGET_BYTES, PART_BYTES, SHARDS},
};
use clockwise_core::{bug::Bug, records::slot::Slot};
use std::io;

/// The commit log may take one in this many bytes of the disk.
const LOG_SHARE: u64 = 10;
/// The reserve of the disk holds at least this many segments of the log.
const SEGMENTS_IN_RESERVE: u64 = 16;

/// How blocks of new tables are compressed. Each block says how, so tables with different kinds can exist side by side.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compression {
    /// Not at all.
    None,
    /// LZ4, unless it saves nothing.
    #[default]
    Lz4,
    /// Zstandard, unless it saves nothing: about a quarter smaller than LZ4 in blocks of 4 KiB, and some five times
    /// slower to read. Needs the feature `zstd` of this crate, which is on by default.
    Zstd {
        /// 1 (fast) to 19 (slow).
        level: u8,
    },
}

impl Compression {
    /// The default of [`Options::cold_compression`].
    pub const COLD: Compression =
        if cfg!(feature = "zstd") { Compression::Zstd { level: 1 } } else { Compression::Lz4 };
}

/// Returns the time of a slot's record, in the unit that records use; `None` if the record has none.
pub type RecordTime = fn(Slot, &[u8]) -> Option<u64>;

/// Syncs a file.
pub type SyncPart = fn(&dyn DiskFile) -> io::Result<()>;

/// The log may grow to this many times the size of the memtables.
const LOG_PER_MEMTABLES: u64 = 2;
/// The bounds of the log's size. With a long log, cells with few changes are flushed less often. A short log frees its files
/// early, and overwriting existing blocks costs a disk far less than writing new ones.
const LOG_BYTES: (u64, u64) = (128 << 20, 512 << 20);

/// Settings of the engine. Sizes are for the whole server.
#[derive(Clone, Debug)]
pub struct Options {
    /// Threads that own cells, 1 to 16. Shard `i` owns the cells `c` with `c % shards == i`.
    pub shards: usize,
    /// Memory for memtables, in bytes. When only a cell's share of it is left, the largest memtable is flushed. At one
    /// and a half times this size writes are refused.
    pub memtable_bytes: usize,
    /// A shard refuses no write before it exceeds its share of `memtable_bytes` by this many bytes. Otherwise one long value would go
    /// past the range in which writers are only slowed down.
    pub headroom_bytes: usize,
    /// Memory for tables, in bytes: their indexes and filters, and a cache of records and decompressed blocks, which
    /// grows as these are read.
    pub cache_bytes: usize,
    /// Compression of new tables.
    pub compression: Compression,
    /// Replaces LZ4 in the oldest run of each key range, once a server's tables have more than `cold_above_bytes`.
    pub cold_compression: Compression,
    /// Tables of up to this size may all be in the page cache, where decompression is most of a read.
    pub cold_above_bytes: u64,
    /// Size of a full log segment, in bytes. Segments are smaller if half of `memtable_bytes` is less, but not below 2
    /// MiB for that reason.
    pub segment_bytes: u64,
    /// Size of the first log segment after opening, in bytes. Later ones double up to `segment_bytes`.
    pub first_segment_bytes: u64,
    /// When the log has this many bytes, the cell with the oldest unflushed change is flushed.
    pub log_bytes: u64,
    /// Target size of a block before compression, in bytes.
    pub block_bytes: usize,
    /// Longest index of a table that stays in memory as a whole, in bytes. Of a longer one only the list of its partitions
    /// stays in memory, and the partitions are read through the cache.
    pub flat_index_bytes: usize,
    /// Bits for each key in new Bloom filters.
    pub bloom_bits_per_key: u32,
    /// Writes are refused when less than this many bytes of the disk are free.
    pub reserve_bytes: u64,
    /// Writes are also refused when less than this share of the disk is free, in percent.
    pub reserve_percent: u64,
    /// `reserve_bytes` counts for at most this share of the disk, in percent, so that small disks can be used too.
    pub reserve_bytes_percent: u64,
    /// Whether only one shard at a time may merge the oldest table of a key range. Such a merge needs free space for the whole
    /// range, and a disk that is kept nearly full has space for one.
    pub serial_full_merges: bool,
    /// Forgotten keys and replaced records leave the tables within so many ticks of the flush that hides them, whatever that costs, unless the merges need more than half of that time.
    pub erase_ticks: Option<u64>,
    /// Whether large cells are divided into key ranges. Release 0.3 can read their tables, but stalls with so many.
    pub allows_key_ranges: bool,
    /// On a large disk no key range of a cell is split below this size, in bytes.
    pub range_bytes: u64,
    /// Seed of the memtables' hash tables. A server chooses it at random, so that clients cannot choose keys that
    /// collide. It does not influence what is written.
    pub hash_seed: u64,
    /// Returns the time of a record. Tables need it for their range of times, because the engine does not know what
    /// records mean.
    pub record_time: RecordTime,
    /// Returns the number under which the expiry index of a table lists a record.
    pub record_expiry: RecordTime,
    /// For so many ticks after the start, or until its first flush, an engine neither merges runs nor erases. The flush of a clean stop often
    /// makes a merge due, which would compete with catching up.
    pub merge_delay_ticks: u32,
    /// Syncs a part of a table that no request waits for. A server pauses a little each time, which the engine cannot
    /// do without a clock.
    pub sync_part: SyncPart,
    /// How many bytes of a table are written between two syncs. Each sync costs CPU time, and syncs of the commit log
    /// wait for it.
    pub part_bytes: usize,
    /// The injected bug, for tests.
    pub bug: Bug,
}

impl Default for Options {
    fn default() -> Options {
        Options::with_memory(80 << 20)
    }
}

impl Options {
    /// The defaults with one budget for all memory, in bytes. Memtables get two fifths, and a third fifth while flushes
    /// are behind. Indexes, filters and the cache get the other two.
    pub fn with_memory(memory_bytes: usize) -> Options {
        let share = memory_bytes / 5 * 2;
        Options {
            shards: 1,
            memtable_bytes: share,
            headroom_bytes: 0,
            cache_bytes: share,
            compression: Compression::Lz4,
            cold_compression: Compression::COLD,
            cold_above_bytes: u64::MAX,
            segment_bytes: 16 << 20,
            first_segment_bytes: 1 << 20,
            log_bytes: (share as u64).saturating_mul(LOG_PER_MEMTABLES).clamp(LOG_BYTES.0, LOG_BYTES.1),
            block_bytes: 4096,
            flat_index_bytes: 16 << 20,
            bloom_bits_per_key: 10,
            reserve_bytes: 1 << 30,
            reserve_percent: 5,
            reserve_bytes_percent: 10,
            serial_full_merges: false,
            erase_ticks: None,
            allows_key_ranges: true,
            range_bytes: 1 << 30,
            hash_seed: 0,
            record_time: |_, _| None,
            record_expiry: clockwise_core::records::storage::record_expiry,
            merge_delay_ticks: 0,
            sync_part: |file| file.sync(),
            part_bytes: PART_BYTES.get(),
            bug: Bug::None,
        }
    }

    pub(crate) fn check(&self) -> Result<(), OpenError> {
        if self.shards == 0 || self.shards > SHARDS {
            return Err(OpenError::Options("shards must be 1 to 16"));
        }
        if self.block_bytes < 256 || self.block_bytes > BLOCK_TARGET_BYTES {
            return Err(OpenError::Options("block_bytes must be 256 to 65536"));
        }
        for compression in [self.compression, self.cold_compression] {
            let Compression::Zstd { level } = compression else { continue };
            if !cfg!(feature = "zstd") {
                return Err(OpenError::Options("compression with zstd is left out of this build"));
            }
            if !(1..=19).contains(&level) {
                return Err(OpenError::Options("the level of zstd must be 1 to 19"));
            }
        }
        if !(1..=64).contains(&self.bloom_bits_per_key) {
            return Err(OpenError::Options("bloom_bits_per_key must be 1 to 64"));
        }
        if self.first_segment_bytes < 16 * 1024 || self.segment_bytes < self.first_segment_bytes {
            return Err(OpenError::Options("16384 <= first_segment_bytes <= segment_bytes must hold"));
        }
        if self.segment_bytes > 1 << 30 || self.memtable_bytes < 4096 {
            return Err(OpenError::Options("segment_bytes is above 1 GiB, or memtable_bytes below 4096"));
        }
        if self.reserve_percent > 90 {
            return Err(OpenError::Options("reserve_percent must be at most 90"));
        }
        Ok(())
    }

    /// The size of a full log segment. Small memtables need no large ones, and two segments exist at all times.
    pub(crate) fn fitting_segment_bytes(&self) -> u64 {
        let fitting = (self.memtable_bytes as u64 / 2).max(2 << 20);
        self.segment_bytes.min(fitting).max(self.first_segment_bytes)
    }

    /// How many bytes of the disk must stay free. With less free space, writes are refused.
    pub fn reserve(&self, space: Space) -> u64 {
        let share = |percent| (space.total_bytes / 100).saturating_mul(percent);
        let bytes = match self.reserve_bytes_percent {
            100.. => self.reserve_bytes,
            percent => self.reserve_bytes.min(share(percent)),
        };
        bytes.max(share(self.reserve_percent))
    }

    /// The size above which a key range is split, on a server with this many bytes of tables. The merge of a range must fit into a part of the
    /// reserve, and must not take much longer than that of a cell does when the data is spread evenly.
    pub(crate) fn range_limit(&self, space: Space, table_bytes: u64) -> u64 {
        if !self.allows_key_ranges {
            return u64::MAX;
        }
        let fitting = (self.reserve(space) / 4).max(space.total_bytes / 64).max(1 << 20);
        fitting.min(self.range_bytes.max(table_bytes / 8)).max(1)
    }

    /// Whether a disk with this much space is too full to accept writes.
    pub(crate) fn nearly_full(&self, space: Space) -> bool {
        space.available_bytes < self.reserve(space)
    }

    /// The same settings, with a log that leaves most of the disk to tables. Free space is checked once for each segment, and
    /// the next segment is made in advance, so a segment is only a small part of the reserve.
    pub(crate) fn fitting(mut self, space: Space) -> Options {
        if let reserve_bytes @ 1.. = self.reserve(space) {
            let fitting = (reserve_bytes / SEGMENTS_IN_RESERVE) >> 20 << 20;
            self.segment_bytes = self.segment_bytes.min(fitting.max(self.first_segment_bytes));
        }
        self.log_bytes = self.log_bytes.min((space.total_bytes / LOG_SHARE).max(self.segment_bytes));
        self
    }
}
