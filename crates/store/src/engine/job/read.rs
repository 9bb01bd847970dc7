//! A lookup in tables that an engine could not answer from memory. It ends with an asynchronous read, or on another thread. It returns
//! the blocks that it read, for the cache. If the cache is full, a short record returns without its block.

use crate::{
    disk::DiskFile,
    table::{self, BlockValue, Guess, KeyRef, Place, Table, TableValue},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    records::slot::Slot,
    records::storage::{JobId, LoadError, Probe},
};
use std::sync::Arc;

pub(crate) struct ReadJob {
    pub(crate) id: JobId,
    pub(crate) slot: Slot,
    pub(crate) key: Bytes,
    /// The tables to search, newest first.
    pub(crate) tables: Vec<Arc<Table>>,
    /// The block of the first table that could contain the key, if the engine knows it.
    pub(crate) block: Option<Place>,
    /// The stage of the cell's tables when the lookup began.
    pub(crate) stage: u64,
    /// The position up to which the cell had been flushed when the lookup started.
    pub(crate) flushed: Lsn,
    /// The cell's `drops_over` when the lookup started.
    pub(crate) drops_over: u64,
    pub(crate) probe: Probe,
    /// The longest key with its record that returns without its block, in bytes.
    pub(crate) alone_bytes: usize,
}

pub(crate) struct ReadDone {
    /// The job, without its tables.
    pub(crate) job: ReadJob,
    pub(crate) result: Result<Option<Bytes>, LoadError>,
    pub(crate) reading: Reading,
    /// [`Table::owner`] of the damaged table at which the lookup stopped.
    pub(crate) damaged: Option<u64>,
}

impl ReadJob {
    /// Prefetches the first block of the lookup from the disk, without waiting.
    pub(crate) fn prefetch(&self) {
        let Some(table) = self.tables.first() else { return };
        let key = KeyRef { slot: self.slot, key: &self.key };
        match self.block.map_or_else(|| table.guess_place(key), Guess::Block) {
            Guess::Block(place) | Guess::Partition(place) => table.will_read(place),
            Guess::Absent | Guess::Broken => {}
        }
    }

    /// The part of a file that most likely ends the lookup.
    pub(crate) fn first_extent(&self) -> Option<(&dyn DiskFile, u64, usize)> {
        self.tables.first()?.extent(self.block?)
    }

    /// Searches the bytes of [`ReadJob::first_extent`]. `None`: they lack the key, or are not sound.
    pub(super) fn search_extent(&self, bytes: &[u8]) -> Option<(Reading, Option<Bytes>)> {
        let (mut reading, key) = (self.reading(), KeyRef { slot: self.slot, key: &self.key });
        match reading
            .look_in_block(self.tables.first()?, self.block?, Some(bytes), key, table::hash(key))
            .ok()??
        {
            TableValue::Record(record) => Some((reading, Some(record))),
            TableValue::Forgotten => Some((reading, None)),
        }
    }

    fn reading(&self) -> Reading {
        Reading {
            probe: self.probe,
            blocks: Vec::new(),
            false_blocks: 0,
            alone_bytes: self.alone_bytes,
            is_alone: false,
        }
    }

    pub(crate) fn run(self) -> ReadDone {
        let mut reading = self.reading();
        let (mut result, mut damaged, mut known) = (Ok(None), None, self.block);
        let key = KeyRef { slot: self.slot, key: &self.key };
        let hash = table::hash(key);
        for table in &self.tables {
            match reading.look_in(table, known.take(), key, hash) {
                Ok(None) => {}
                // The table has no keys of the slot. So the key is absent, and the damaged block holds only other slots.
                Err(LoadError::Damaged) if table.lacks_slot(key.slot) => reading.false_blocks += 1,
                Ok(Some(TableValue::Forgotten)) => break,
                Ok(Some(TableValue::Record(record))) => {
                    result = Ok(Some(record));
                    break;
                }
                Err(error) => {
                    damaged = (error == LoadError::Damaged).then(|| table.owner());
                    result = Err(error);
                    break;
                }
            }
        }
        ReadDone { damaged, ..self.end(reading, result) }
    }

    pub(super) fn end(mut self, reading: Reading, result: Result<Option<Bytes>, LoadError>) -> ReadDone {
        // The tables must not be kept until the engine takes the result.
        self.tables = Vec::new();
        ReadDone { job: self, result, reading, damaged: None }
    }
}

pub(crate) struct Reading {
    pub(crate) probe: Probe,
    /// For each block or partition that was read: [`Table::owner`], its number and its bytes.
    pub(crate) blocks: Vec<(u64, u32, Bytes)>,
    /// The record's own block was read too, but is not among `blocks`.
    pub(crate) is_alone: bool,
    /// How many blocks did not contain the key, although the filter had not excluded it.
    pub(crate) false_blocks: u64,
    alone_bytes: usize,
}

/// What is copied of a block.
enum Taken {
    Record(Bytes),
    Block(Bytes),
}

impl Reading {
    /// Copies the key's record if it is short, and otherwise the block.
    fn take(&self, raw: &[u8], key: KeyRef<'_>, hash: u64) -> Result<Taken, LoadError> {
        Ok(match table::find_value(raw, key, hash)? {
            Some(BlockValue::Record(range))
                if key.key.len() + range.len() <= self.alone_bytes.min(raw.len() / 2) =>
            {
                Taken::Record(Bytes::copy_from_slice(&raw[range]))
            }
            _ => Taken::Block(Bytes::copy_from_slice(raw)),
        })
    }

    /// Searches one table for the key. `known` is the block that could contain it, if that is known.
    fn look_in(
        &mut self,
        table: &Table,
        known: Option<Place>,
        key: KeyRef<'_>,
        hash: u64,
    ) -> Result<Option<TableValue>, LoadError> {
        if table.excludes(key, hash) {
            self.probe.bloom_skips = self.probe.bloom_skips.saturating_add(1);
            return Ok(None);
        }
        let mut place = match known.map_or_else(|| table.guess_place(key), Guess::Block) {
            Guess::Block(place) | Guess::Partition(place) => place,
            Guess::Absent => return Ok(None),
            Guess::Broken => return Err(LoadError::Damaged),
        };
        if place.is_partition() {
            self.probe.disk_reads = self.probe.disk_reads.saturating_add(1);
            let partition = table.read_block(place)?;
            self.blocks.push((table.owner(), place.number, partition.clone()));
            place = table.locate(place, &partition, key)?;
        }
        self.look_in_block(table, place, None, key, hash)
    }

    fn look_in_block(
        &mut self,
        table: &Table,
        place: Place,
        fetched: Option<&[u8]>,
        key: KeyRef<'_>,
        hash: u64,
    ) -> Result<Option<TableValue>, LoadError> {
        self.probe.tables_read = self.probe.tables_read.saturating_add(1);
        self.probe.disk_reads = self.probe.disk_reads.saturating_add(1);
        let taken = match (fetched, self.alone_bytes) {
            (None, 0) => Taken::Block(table.read_block(place)?),
            _ => table.with_block(place, fetched, |raw| self.take(raw, key, hash))?,
        };
        match taken {
            Taken::Record(record) => {
                self.is_alone = true;
                Ok(Some(TableValue::Record(record)))
            }
            Taken::Block(bytes) => {
                self.blocks.push((table.owner(), place.number, bytes.clone()));
                let found = table::find_in_block(&bytes, key, hash)?;
                self.false_blocks += u64::from(found.is_none());
                Ok(found)
            }
        }
    }
}
