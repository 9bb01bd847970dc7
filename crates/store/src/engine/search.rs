//! The search of a cell's tables on the shard's thread. It goes from the newest table to the oldest, and in each table through
//! Bloom filter, key range, cached record, index and block. The index of a large table is in partitions, which are read like
//! blocks. A block comes from the cache or from the system's page cache. The search stops at the first block that neither has.
//!
//! One request may look up its key several times: on the fast path, on the slow path, and after a job. So the result of a search
//! that needed a file is kept until the next change, or the end of the step.
//!
//! [`super::lookup`] says when a cached record may be returned.

use super::{EngineStats, cell::Cell, cold_keys::ColdKeys};
use crate::{
    cache::Cache,
    table::{self, BlockValue, Guess, KeyRef, PageCacheReader, Place, Table, TableValue},
};
use bytes::Bytes;
use clockwise_core::{
    base::{copies::Copies, prefetch::prefetch_all},
    records::{slot::Slot, storage::Probe},
};

/// The result of a search in the tables, without waiting for the disk.
#[derive(Clone)]
pub(super) enum Search {
    /// The record was cached by itself.
    Record(Bytes, Probe),
    Answer(Option<Bytes>, Probe),
    /// The search must continue on the disk.
    Disk(Unread, Probe),
}

/// Where a search must continue on the disk.
#[derive(Clone, Copy)]
pub(super) struct Unread {
    /// The first table that must still be searched.
    pub(super) from: usize,
    /// The block of that table that could contain the key, if it is known.
    pub(super) block: Option<Place>,
}

/// What an engine keeps from one search to the next.
#[derive(Default)]
pub(super) struct Searches {
    pub(super) reader: PageCacheReader,
    pub(super) last: LastSearch,
    pub(super) cold_keys: ColdKeys,
}

impl Searches {
    /// Frees all buffers, so that keys and values that are deleted later do not stay in them.
    pub(super) fn release(&mut self) {
        self.reader.release();
        self.last = LastSearch::default();
        self.cold_keys.release();
    }
}

/// The latest search that needed a file.
#[derive(Default)]
pub(super) struct LastSearch {
    /// The key's slot, the stage of its cell, and the result.
    result: Option<(Slot, u64, Search)>,
    key: Vec<u8>,
}

impl LastSearch {
    /// Keeps a result that is valid at this stage of the key's cell.
    pub(super) fn keep(&mut self, key: KeyRef<'_>, stage: u64, search: Search) {
        self.key.clear();
        self.key.extend_from_slice(key.key);
        self.result = Some((key.slot, stage, search));
    }

    /// The result, if it is for this key and stage. Otherwise it is forgotten, so that the buffer of its record can be reused.
    #[inline]
    pub(super) fn of(&mut self, key: KeyRef<'_>, stage: u64) -> Option<Search> {
        let (slot, kept_at, search) = self.result.as_ref()?;
        if (*slot, *kept_at) == (key.slot, stage) && self.key == key.key {
            return Some(search.clone());
        }
        self.forget();
        None
    }

    /// Whether it has found this record. Any change forgets the search, so the record is the present one.
    #[inline]
    pub(super) fn has_found(&self, key: KeyRef<'_>, record: &[u8]) -> bool {
        matches!(&self.result, Some((slot, _, Search::Record(found, _) | Search::Answer(Some(found), _)))
            if *slot == key.slot && self.key == key.key && std::ptr::eq(&found[..], record))
    }

    #[inline]
    pub(super) fn forget(&mut self) {
        if self.result.is_some() {
            self.result = None;
        }
    }
}

/// One search, with the parts of the engine that it uses.
pub(super) struct Searcher<'a> {
    pub(super) cell: &'a Cell,
    pub(super) cache: &'a mut Cache,
    pub(super) reader: &'a mut PageCacheReader,
    pub(super) copies: &'a mut Copies,
    pub(super) stats: &'a mut EngineStats,
    pub(super) key: KeyRef<'a>,
    /// The key's memtable hash.
    pub(super) record_hash: u64,
    pub(super) probe: Probe,
}

/// A block is in neither cache, or is damaged. A job reads it, and reports any damage.
struct NeedsJob;

impl Searcher<'_> {
    pub(super) fn run(mut self) -> Search {
        let (cell, key) = (self.cell, self.key);
        let hash = table::hash(key);
        let range = cell.ranges.of_key(key);
        let tables = &cell.tables[range.clone()];
        tables.iter().for_each(|table| table.prefetch_filter(hash));
        for (from, table) in range.zip(tables) {
            if cell.hides(key.slot, table.info().newest) {
                // The drop hides the older tables too.
                break;
            }
            if table.excludes(key, hash) {
                self.probe.bloom_skips = self.probe.bloom_skips.saturating_add(1);
                self.stats.bloom_skips += 1;
                continue;
            }
            if let Some(record) = self.cache.record(self.record_hash, key, cell.stages[from], cell.stage) {
                return Search::Record(record, self.probe);
            }
            let Ok(block) = self.find_block(table) else {
                return Search::Disk(Unread { from, block: None }, self.probe);
            };
            let Ok(value) = self.search_block(table, block, hash) else {
                return Search::Disk(Unread { from, block: Some(block) }, self.probe);
            };
            self.probe.tables_read = self.probe.tables_read.saturating_add(1);
            match value {
                Some(TableValue::Record(record)) => return Search::Answer(Some(record), self.probe),
                Some(TableValue::Forgotten) => break,
                None => self.stats.bloom_false += 1,
            }
        }
        Search::Answer(None, self.probe)
    }

    /// The block of a table that could contain the key.
    #[inline]
    fn find_block(&mut self, table: &Table) -> Result<Place, NeedsJob> {
        let partition = match table.guess_place(self.key) {
            Guess::Absent | Guess::Broken => return Err(NeedsJob),
            Guess::Block(block) => return Ok(block),
            Guess::Partition(partition) => partition,
        };
        if let Some(raw) = self.cache.block(table.owner(), partition.number) {
            // A binary search would wait for main memory at each of its steps.
            prefetch_all(raw);
            return table.locate(partition, raw, self.key).or(Err(NeedsJob));
        }
        let raw = self.reader.read(table, partition).ok_or(NeedsJob)?;
        count_read(&mut self.probe, self.stats);
        self.cache.insert_block(table.owner(), partition.number, Bytes::copy_from_slice(raw));
        table.locate(partition, raw, self.key).or(Err(NeedsJob))
    }

    /// What a block has for the key.
    #[inline]
    fn search_block(
        &mut self,
        table: &Table,
        block: Place,
        hash: u64,
    ) -> Result<Option<TableValue>, NeedsJob> {
        let (key, stage) = (self.key, self.cell.stage);
        if let Some(raw) = self.cache.block(table.owner(), block.number) {
            let (value, block_bytes) = (table::find_in_block(raw, key, hash).or(Err(NeedsJob))?, raw.len());
            if let Some(TableValue::Record(record)) = &value
                && self.cache.takes_record(key, record, block_bytes)
            {
                self.cache.insert_record(self.record_hash, key, record, stage);
            }
            return Ok(value);
        }
        let raw = self.reader.read(table, block).ok_or(NeedsJob)?;
        count_read(&mut self.probe, self.stats);
        let value = table::find_value(raw, key, hash).or(Err(NeedsJob))?.map(|value| match value {
            BlockValue::Record(range) => TableValue::Record(self.copies.of(&raw[range])),
            BlockValue::Forgotten => TableValue::Forgotten,
        });
        // The system has the block in memory already. So the block is cached only for a key that returns, and whose answer cannot
        // be cached as a record.
        if let Some(TableValue::Record(record)) = &value
            && self.cache.takes_record(key, record, raw.len())
        {
            if self.cache.admits_key(self.record_hash) {
                self.cache.insert_record(self.record_hash, key, record, stage);
            }
        } else if self.cache.is_read_again(self.record_hash ^ table.owner()) {
            self.cache.insert_block(table.owner(), block.number, Bytes::copy_from_slice(raw));
        }
        Ok(value)
    }
}

fn count_read(probe: &mut Probe, stats: &mut EngineStats) {
    probe.disk_reads = probe.disk_reads.saturating_add(1);
    stats.blocks_read += 1;
}
