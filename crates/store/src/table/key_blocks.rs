//! The key blocks of a table with long values: a copy of all entries [without their values](without_values), for listings.
//!
//! They are derived from the data blocks, so damage to them loses nothing.

use super::{
    Entries, KeyRef, Place, Stream, Table, TableValue,
    block::{self, BlockBuilder},
};
use crate::drops::Drops;
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Malformed, Reader, put_u64},
    knob,
    records::slot::Slot,
    records::storage::{LoadError, without_values},
};
use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// Most slots have few keys, and each of them reads a whole key block.
const KEY_BLOCK_BYTES: Knob = knob!(KEY_BLOCK_BYTES, 1_024, 16..=128);
/// A table has key blocks only if they take at most this part of its entries. They are in memory until its end.
const KEY_BLOCKS_PART: Knob<u64> = knob!(KEY_BLOCKS_PART, 48, 1..=2);
/// The first entries may exceed that part by so many bytes.
const KEY_BLOCKS_SLACK: Knob<u64> = knob!(KEY_BLOCKS_SLACK, 16 * 1024, 64..=1_024);

/// Collects the key blocks while a table is written.
#[derive(Default)]
pub(super) struct KeyBlocksBuilder {
    open: BlockBuilder,
    /// The raw blocks, one after the other.
    raw: Vec<u8>,
    /// Where each block ends in `raw`.
    ends: Vec<usize>,
    head: Vec<u8>,
}

impl KeyBlocksBuilder {
    /// Adds an entry, after which the table has `raw_bytes`. False: the values are too short for key blocks.
    pub(super) fn add(&mut self, key: KeyRef<'_>, record: Option<&[u8]>, raw_bytes: u64) -> bool {
        self.head.clear();
        // Hints are listed by their keys alone.
        if let Some(record) = record.filter(|_| !key.slot.keeps_hints()) {
            without_values(record, &mut self.head);
        }
        self.open.add(key, 0, record.map(|_| &self.head[..]));
        if self.open.is_full(KEY_BLOCK_BYTES.get()) {
            self.end_block();
        }
        self.raw.len() as u64 <= raw_bytes / KEY_BLOCKS_PART.get() + KEY_BLOCKS_SLACK.get()
    }

    fn end_block(&mut self) {
        self.raw.extend_from_slice(self.open.finish());
        self.ends.push(self.raw.len());
        self.open.clear();
    }

    /// Writes the blocks if they are worth it. `write` must append one, and return its offset and length.
    pub(super) fn finish(
        mut self,
        raw_bytes: u64,
        mut write: impl FnMut(&[u8]) -> io::Result<(u64, u64)>,
    ) -> io::Result<KeyBlocks> {
        if !self.open.is_empty() {
            self.end_block();
        }
        let (mut directory, mut start, mut first) = (KeyBlocks::default(), 0, Vec::new());
        if self.raw.len() as u64 > raw_bytes / KEY_BLOCKS_PART.get() {
            return Ok(directory);
        }
        for end in self.ends {
            let raw = &self.raw[std::mem::replace(&mut start, end)..end];
            block::borrowed_entry(raw, 0, &mut first).expect("the block was just built");
            let (offset, length) = write(raw)?;
            directory.0.push((first[..].into(), Place { number: 0, offset, length: length as u32 }));
        }
        directory.0.shrink_to_fit();
        Ok(directory)
    }
}

/// The first stored key and the place of each key block. Empty in most tables.
#[derive(Default)]
pub(super) struct KeyBlocks(Vec<(Box<[u8]>, Place)>);

impl KeyBlocks {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.0.len() as u64);
        for (first, place) in &self.0 {
            put_u64(out, first.len() as u64);
            out.extend_from_slice(first);
            put_u64(out, place.offset);
            put_u64(out, place.length.into());
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<KeyBlocks, Malformed> {
        let mut blocks = Vec::new();
        for _ in 0..reader.u32()? {
            let length = reader.u32()? as usize;
            let first = reader.take(length)?[..].into();
            blocks.push((first, Place { number: 0, offset: reader.u64()?, length: reader.u32()? }));
        }
        blocks.shrink_to_fit();
        Ok(KeyBlocks(blocks))
    }

    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        self.0.iter().map(|(_, place)| *place)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.0[..]) + self.0.iter().map(|(first, _)| first.len()).sum::<usize>()
    }
}

/// The entries of a table from a key on, up to the end of its slot at least. Their records may lack the values.
pub(crate) enum KeyStream {
    KeyBlocks(KeyBlockCursor),
    /// The table has no key blocks, or one of them cannot be read.
    DataBlocks(Stream),
}

pub(crate) struct KeyBlockCursor {
    table: Arc<Table>,
    slot: Slot,
    from: Bytes,
    next_block: usize,
    /// The raw block, and the number of its next entry.
    open: Option<(Bytes, usize)>,
    value: TableValue,
}

impl KeyStream {
    pub(crate) fn new(table: &Arc<Table>, from: KeyRef<'_>) -> KeyStream {
        let Some(KeyBlocks(blocks)) = table.key_blocks() else { return KeyStream::of_data(table, from) };
        KeyStream::KeyBlocks(KeyBlockCursor {
            table: Arc::clone(table),
            slot: from.slot,
            from: Bytes::copy_from_slice(from.key),
            next_block: blocks.partition_point(|(first, _)| from.cmp_stored(first).is_ge()).saturating_sub(1),
            open: None,
            value: TableValue::Forgotten,
        })
    }

    fn of_data(table: &Arc<Table>, from: KeyRef<'_>) -> KeyStream {
        KeyStream::DataBlocks(table.stream_past(&Drops::default(), Some(from), Some(from.slot)))
    }
}

impl Entries for KeyStream {
    fn advance(&mut self, key: &mut Vec<u8>) -> Result<bool, LoadError> {
        loop {
            let cursor = match self {
                KeyStream::DataBlocks(stream) => return stream.advance(key),
                KeyStream::KeyBlocks(cursor) => cursor,
            };
            if let Some((raw, entry)) = &mut cursor.open
                && let Some(value) = block::entry(raw, *entry, key)?
            {
                (cursor.value, *entry) = (value, *entry + 1);
                return Ok(true);
            }
            let (body, from) = (cursor.table.body()?, KeyRef { slot: cursor.slot, key: &cursor.from });
            let Some((first, place)) = body.key_blocks.0.get(cursor.next_block) else { return Ok(false) };
            let first = KeyRef::parse(first).ok_or(LoadError::Damaged)?;
            if first.slot > from.slot {
                return Ok(false);
            }
            match cursor.table.read_block(*place) {
                Ok(raw) => {
                    let entry = block::lower_bound(&raw, from)?;
                    (cursor.open, cursor.next_block) = (Some((raw, entry)), cursor.next_block + 1);
                }
                Err(error) => {
                    body.needs_indexes.fetch_or(error == LoadError::Damaged, Relaxed);
                    *self =
                        KeyStream::of_data(&cursor.table, if cursor.open.is_some() { first } else { from });
                }
            }
        }
    }

    fn record(&self) -> Option<&[u8]> {
        match self {
            KeyStream::DataBlocks(stream) => stream.record(),
            KeyStream::KeyBlocks(KeyBlockCursor { value: TableValue::Record(record), .. }) => Some(record),
            KeyStream::KeyBlocks(_) => None,
        }
    }

    fn skip_damage(&mut self) -> Result<Vec<u8>, LoadError> {
        match self {
            KeyStream::DataBlocks(stream) => stream.skip_damage(),
            KeyStream::KeyBlocks(_) => Err(LoadError::Damaged),
        }
    }
}
