//! Finds a table's records by their expiry. Without a usable expiry index, all blocks of the slot are read.

use super::{
    Guess, KeyRef, Table,
    block::{self, BlockValue},
    expiry_index::ExpiryItem,
};
use crate::options::RecordTime;
use bytes::Bytes;
use clockwise_core::{
    base::copies::Copies,
    records::slot::Slot,
    records::storage::{LoadError, PageLimit},
};
use std::sync::atomic::Ordering::Relaxed;

/// A page of the records with one expiry.
pub(crate) struct ExpiringRecords {
    pub(crate) slot: Slot,
    second: u64,
    record_expiry: RecordTime,
    /// What is left of the limit. The bytes are those of the blocks that are read.
    left: PageLimit,
    copies: Copies,
    pub(crate) records: Vec<(Bytes, Bytes)>,
}

impl ExpiringRecords {
    pub(crate) fn new(
        slot: Slot,
        second: u64,
        record_expiry: RecordTime,
        left: PageLimit,
    ) -> ExpiringRecords {
        ExpiringRecords { slot, second, record_expiry, left, copies: Copies::default(), records: Vec::new() }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.left.records == 0 || self.left.bytes == 0
    }

    /// Takes a record of the slot if it has the expiry, and returns whether it has.
    fn offer(&mut self, key: &[u8], record: &[u8]) -> bool {
        let is_selected = (self.record_expiry)(self.slot, record) == Some(self.second);
        if is_selected {
            self.left.records = self.left.records.saturating_sub(1);
            self.records.push((Bytes::copy_from_slice(key), self.copies.of(record)));
        }
        is_selected
    }

    /// Takes a record of a memtable if it has the expiry.
    pub(crate) fn offer_from_memory(&mut self, key: &[u8], record: &[u8]) {
        if self.offer(key, record) {
            self.left.bytes = self.left.bytes.saturating_sub(key.len() + record.len());
        }
    }

    /// Reads a table from this block on. Returns the block at which the next page goes on, if this one is full.
    pub(crate) fn read_table(&mut self, table: &Table, mut from: u32) -> Result<Option<u32>, LoadError> {
        let body = table.body()?;
        while let Some(index) = body.expiry_index.as_ref().filter(|_| !body.needs_indexes.load(Relaxed)) {
            let item = ExpiryItem { slot: self.slot, second: self.second, block: from };
            let (blocks, next) = match index.blocks(item, |place| table.read_block(place)) {
                Ok(found) => found,
                Err(LoadError::Io) => return Err(LoadError::Io),
                Err(LoadError::Damaged) => {
                    body.needs_indexes.store(true, Relaxed);
                    break;
                }
            };
            for block in blocks {
                if self.is_full() {
                    return Ok(Some(block));
                }
                self.read_block(table, block)?;
            }
            let Some(next) = next else { return Ok(None) };
            from = next;
        }
        let first = first_block(self.slot, table)?;
        for block in first.max(from)..body.properties.blocks as u32 {
            if self.is_full() {
                // The slot has more than a page in this table.
                body.needs_indexes.fetch_or(from > first, Relaxed);
                return Ok(Some(block));
            }
            if !self.read_block(table, block)? {
                break;
            }
        }
        Ok(None)
    }

    /// Returns false if a later slot begins in the block.
    fn read_block(&mut self, table: &Table, number: u32) -> Result<bool, LoadError> {
        let (raw, mut stored) = (table.read_block(table.block_place(number)?)?, Vec::new());
        self.left.bytes = self.left.bytes.saturating_sub(raw.len());
        for entry in 0..block::count(&raw)? {
            let value = block::borrowed_entry(&raw, entry, &mut stored)?;
            let key = KeyRef::parse(&stored).ok_or(LoadError::Damaged)?;
            if key.slot > self.slot {
                return Ok(false);
            }
            if let (Some(BlockValue::Record(range)), true) = (value, key.slot == self.slot) {
                self.offer(key.key, &raw[range]);
            }
        }
        Ok(true)
    }
}

/// The number of the first block that may have keys of a slot.
fn first_block(slot: Slot, table: &Table) -> Result<u32, LoadError> {
    let key = KeyRef { slot, key: &[] };
    if key.cmp_stored(&table.info().first).is_le() {
        return Ok(0);
    }
    match table.guess_place(key) {
        Guess::Block(place) => Ok(place.number),
        Guess::Partition(place) => Ok(table.locate(place, &table.read_block(place)?, key)?.number),
        Guess::Absent | Guess::Broken => Err(LoadError::Damaged),
    }
}
