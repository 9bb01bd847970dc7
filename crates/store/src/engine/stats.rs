//! Statistics of an engine, for metrics. Counters start when the engine is opened. Sizes are the present ones.

use super::Engine;

/// Statistics of an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct EngineStats {
    /// Memory of memtables that take changes, in bytes.
    pub active_bytes: u64,
    /// Memory of closed memtables, in bytes, until it is freed after their flush. Memory that only a scan still uses is
    /// not counted.
    pub frozen_bytes: u64,
    /// Memory of the active and closed memtables that have no table yet, in bytes.
    pub unflushed_bytes: u64,
    /// Memory of flushed memtables that stay for lookups, in bytes.
    pub retained_bytes: u64,
    /// Memory of the cache, in bytes: blocks and records.
    pub cache_bytes: u64,
    /// Memory of cached records, in bytes.
    pub record_bytes: u64,
    /// Cached records.
    pub records: u64,
    /// Memory of indexes and filters, in bytes, including tables that are not in use yet or not freed yet.
    pub index_bytes: u64,
    /// Tables.
    pub tables: u64,
    /// Tables of the cell that has the most.
    pub most_tables: u64,
    /// Bytes of tables on disk.
    pub table_bytes: u64,
    /// Entries of tables, replaced and forgotten ones included.
    pub table_entries: u64,
    /// Calls of `apply`.
    pub applies: u64,
    /// Bytes handed to the log.
    pub logged_bytes: u64,
    /// Lookups answered by a memtable.
    pub memtable_hits: u64,
    /// Lookups answered by cached records.
    pub record_hits: u64,
    /// Lookups answered by cached blocks, including those of absent keys.
    pub cache_hits: u64,
    /// Lookups of keys that no table could contain.
    pub filtered: u64,
    /// Lookups that read from the files of tables: from the page cache, or in a job.
    pub cold_reads: u64,
    /// The cold reads that the page cache answered, without a job.
    pub page_cache_reads: u64,
    /// Blocks that lookups read from files.
    pub blocks_read: u64,
    /// How often a lookup skipped a table because of its key range or Bloom filter.
    pub bloom_skips: u64,
    /// Blocks that lookups searched although the key was not in the table.
    pub bloom_false: u64,
    /// Lookups that ended at a damaged block.
    pub damaged_reads: u64,
    /// Tables that are damaged now, as far as the start, lookups, scans and merges have found.
    pub damaged_tables: u64,
    /// Lookups that ended at a disk error.
    pub failed_reads: u64,
    /// Scans started.
    pub scans: u64,
    /// Memtables written to tables.
    pub flushes: u64,
    /// Bytes of tables written by flushes.
    pub flushed_bytes: u64,
    /// Merges of tables.
    pub compactions: u64,
    /// Bytes of tables read by merges.
    pub compacted_in_bytes: u64,
    /// Bytes of tables written by merges.
    pub compacted_out_bytes: u64,
    /// Background jobs that failed and were or will be tried again.
    pub failed_jobs: u64,
    /// How far flushes and merges are behind, from 0 to 1,000.
    pub pressure: u64,
    /// Closed memtables that wait for their table.
    pub backlog: u64,
    /// How often `admits` refused a write because of a backlog.
    pub refusals: u64,
    /// Whether the disk is nearly full.
    pub disk_full: bool,
    /// Free bytes of the disk at the last check; 0 before the first one.
    pub disk_free_bytes: u64,
    /// Size of the disk, in bytes.
    pub disk_total_bytes: u64,
    /// Writes are refused when the disk has less free space than this, in bytes.
    pub disk_reserve_bytes: u64,
}

impl Engine {
    /// How many keys have a live version.
    pub fn live_keys(&self) -> u64 {
        self.cells.iter().map(|cell| cell.live_keys()).sum()
    }

    /// The bytes of all batches for the log, including the one that is not taken yet.
    pub fn logged_bytes(&self) -> u64 {
        self.stats.logged_bytes + self.batch.bytes() as u64
    }

    /// The present statistics.
    pub fn stats(&self) -> EngineStats {
        let mut stats = self.stats;
        stats.refusals = self.backlog_refusals.get();
        [stats.active_bytes, stats.frozen_bytes, stats.retained_bytes] = self.memtables.bytes();
        let frozen = self.cells.iter().flat_map(|cell| &cell.frozen).map(|it| it.memtable.bytes());
        stats.unflushed_bytes =
            self.cells.iter().map(|it| it.active.bytes()).chain(frozen).sum::<usize>() as u64;
        stats.cache_bytes = self.cache.used_bytes() as u64;
        stats.record_bytes = self.cache.record_bytes() as u64;
        stats.records = self.cache.records() as u64;
        stats.index_bytes = self.table_memory.held_bytes() as u64;
        stats.disk_full = self.space.is_full();
        stats.disk_free_bytes = self.space.last.available_bytes;
        stats.disk_total_bytes = self.space.last.total_bytes;
        stats.disk_reserve_bytes = self.space.reserve_bytes;
        stats.pressure = u64::from(self.pressure());
        for cell in &self.cells {
            stats.tables += cell.tables.len() as u64;
            stats.most_tables = stats.most_tables.max(cell.tables.len() as u64);
            stats.backlog += cell.frozen.len() as u64;
            for table in &cell.tables {
                stats.table_bytes += table.info().file_bytes;
                stats.damaged_tables += u64::from(self.damages.is_damaged(table));
                stats.table_entries += table.info().entries;
            }
        }
        stats
    }
}
