//! All limits of this crate, with checks of the relations that must hold between them.

use clockwise_core::{
    Knob, knob,
    limits::{CELLS, RECORD_BYTES, STORED_KEY_BYTES, STORED_SLOTS, TREE_DEPTH},
};

/// Longest meta record, in bytes.
pub const META_BYTES: usize = 512 * 1024 * 1024;
/// Longest entry of a table: slot, key, record and their lengths, in bytes.
pub const ENTRY_BYTES: usize = STORED_KEY_BYTES + RECORD_BYTES + 64;
/// Longest decompressed block of a table, in bytes: a block that lacks one byte to be full, plus one more entry.
pub const BLOCK_BYTES: usize = ENTRY_BYTES + 128 * 1024;
/// Largest target size of a block that options may ask for, in bytes.
pub const BLOCK_TARGET_BYTES: usize = 64 * 1024;
/// Longest index or filter of a table, in bytes. Tables end before theirs get that long.
pub const INDEX_BYTES: usize = 1024 * 1024 * 1024;
/// Bytes for the log that an engine collects before it refuses writes, until the log takes them.
pub const PENDING_LOG_BYTES: Knob = knob!(PENDING_LOG_BYTES, 64 * 1024 * 1024, 16_384..=65_536);
/// The largest buffer of a batch for the log that an engine uses again, in bytes.
pub const REUSED_BATCH_BYTES: Knob = knob!(REUSED_BATCH_BYTES, 256 * 1024, 1..=256);
/// Longest payload of a log frame that recovery accepts, in bytes.
pub const FRAME_BYTES: usize = 1024 * 1024 * 1024;
/// Most tables of one cell that a manifest may list.
pub const TABLES: usize = 4_096;
/// Longest slot metadata, in bytes.
pub const SLOT_META_BYTES: usize = 32 * 1024;
/// Most shards of a server. Each needs a cell.
pub const SHARDS: usize = CELLS as usize;
/// How many bytes merges and flushes write between two syncs. Syncs of the commit log wait for these syncs, so none may take long.
pub const PART_BYTES: Knob = knob!(PART_BYTES, 256 * 1024, 256..=4_096);
/// [`PART_BYTES`] for a server whose clients do not wait for syncs of the commit log.
pub const LARGE_PART_BYTES: usize = 1024 * 1024;
/// Keys and records that one slice of a merge takes, in bytes: some milliseconds of work.
pub const SLICE_BYTES: Knob = knob!(SLICE_BYTES, 1024 * 1024, 256..=4_096);
/// Keys and records after which a patient flush or merge may pause, in bytes: less than a tenth of a millisecond of work.
pub const PAUSE_BYTES: Knob = knob!(PAUSE_BYTES, 16 * 1024, 64..=512);
/// How many bytes merges read and write in one call.
pub const STREAM_BYTES: Knob = knob!(STREAM_BYTES, 256 * 1024, 64..=2_048);
/// Space that a data folder reserves for starts, stops and its small records on a full disk, in bytes.
pub const SPARE_BYTES: u64 = 1024 * 1024;
/// How much of the spare file a flush leaves, in bytes.
pub const SPARE_AFTER_FLUSH_BYTES: u64 = SPARE_BYTES / 2;
/// How much of it manifests leave, in bytes.
pub const SPARE_AFTER_MANIFEST_BYTES: u64 = SPARE_BYTES / 4;
/// How much of it the unwritten batches of a stop leave for the next start, in bytes.
pub const SPARE_AFTER_STOP_BYTES: u64 = SPARE_BYTES / 8;
/// How much of the spare file is released at a time, in bytes.
pub const SPARE_PIECE_BYTES: u64 = 32 * 1024;
/// The disk's free space is checked once for this many bytes of the log.
pub const SPACE_CHECK_BYTES: Knob<u64> = knob!(SPACE_CHECK_BYTES, 8 * 1024 * 1024, 256..=4_096);
/// With this many lookups on threads the disk's queue may be full, so the shard must not add to that queue.
pub const BUSY_READS: Knob = knob!(BUSY_READS, 48, 1..=2);
/// Most keys that are queued for a prefetch of their memtable entries.
pub const EXPECTED_KEYS: Knob = knob!(EXPECTED_KEYS, 64, 1..=2);
/// The fewest tables that a merge takes, unless it removes dropped or forgotten data.
pub const COMPACT_RUNS: Knob = knob!(COMPACT_RUNS, 4, 2..=3);
/// Tables with deletion markers are merged immediately if that frees one in this many of their bytes.
pub const ERASE_PART: u64 = 4;
/// How many bytes a server with little data may rewrite beyond [`ERASE_PART`] in each tick, which is about a second.
pub const ERASE_TICK_BYTES: Knob<u64> = knob!(ERASE_TICK_BYTES, 4 * 1024, 256..=1_024);
/// That budget at the start of a server, in bytes.
pub const ERASE_SAVED_BYTES: Knob<u64> = knob!(ERASE_SAVED_BYTES, 4 * 1024 * 1024, 65_536..=131_072);
/// How many tables one step checks for dropped data. That takes about a millisecond.
pub const RECLAIM_TABLES: Knob = knob!(RECLAIM_TABLES, 128, 1..=2);
/// How much memory of memtables one flush writes together, in bytes. A larger memtable is flushed alone.
pub const FLUSH_BYTES: Knob = knob!(FLUSH_BYTES, 32 * 1024 * 1024, 1..=4_096);
/// No key range is split in a cell that has this many.
pub const KEY_RANGES: Knob = knob!(KEY_RANGES, 192, 1..=3);
/// Most parts into which one merge splits a key range.
pub const SPLIT_PARTS: Knob<u64> = knob!(SPLIT_PARTS, 4, 2..=3);
/// With more runs in a key range than this, writers are slowed down and merges are urgent.
pub const SLOW_RUNS: Knob = knob!(SLOW_RUNS, 20, 4..=6);
/// With this many runs in a key range, flushes wait for merges.
pub const STALL_RUNS: usize = 2 * SLOW_RUNS.real;
/// [`STALL_RUNS`] under the knobs that are in force.
pub(crate) fn stall_runs() -> usize {
    2 * SLOW_RUNS.get()
}
/// How many bytes are copied at a time when a folder is copied.
pub const COPY_BYTES: usize = 1024 * 1024;
/// How many merged tables scans may keep open, for each cell of an engine. With more of them merges wait.
pub const HELD_TABLES: Knob = knob!(HELD_TABLES, STALL_RUNS + 2, 8..=10);

/// Most files of tables that are open at a time: the tables of the cells, those that merges write, and those that are
/// kept open. Cells with several key ranges share this allowance; a job that cannot open its file is tried again.
pub const OPEN_TABLES: usize = CELLS as usize * (STALL_RUNS + 1 + HELD_TABLES.real);

/// Most sums of a slot that a manifest stores. If a slot has more, they are computed again after a restart.
pub const SLOT_SUMS: Knob = knob!(SLOT_SUMS, 3_000, 1..=8);

/// The most bytes of a manifest: slot metadata and sums of all slots of a cell, two keys of each table, and the other fields of
/// slots and tables.
const MANIFEST_BYTES: usize = (STORED_SLOTS / CELLS) as usize * (SLOT_META_BYTES + SLOT_SUMS.real * 26 + 32)
    + TABLES * (2 * STORED_KEY_BYTES + 128)
    + 128;

const _: () = assert!(MANIFEST_BYTES < META_BYTES && SLOT_SUMS.real > 2 << TREE_DEPTH);
const _: () = assert!(BLOCK_BYTES > ENTRY_BYTES + BLOCK_TARGET_BYTES);
const _: () = assert!(PENDING_LOG_BYTES.real + 2 * ENTRY_BYTES < FRAME_BYTES);
const _: () = assert!(COMPACT_RUNS.real * 4 <= SLOW_RUNS.real && SLOW_RUNS.real < STALL_RUNS);
const _: () = assert!(COMPACT_RUNS.real >= 2 && STALL_RUNS > 4 * COMPACT_RUNS.real && TABLES > STALL_RUNS);
/// Recovery copies about so many bytes from the base of a delta in the time in which it replays one byte of small records.
pub const COPIED_PER_LOGGED_BYTE: u64 = 16;
