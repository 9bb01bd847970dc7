//! Writes a new table from entries in key order. When [`Builder::finish`] returns, the file is complete and synced. Its
//! name is not: the caller must sync the folder. After an error the file is useless.

use super::{
    FOOTER_BYTES, KeyRef, LsnSpan, Properties, Table, TableBody, TableInfo, VERSION,
    block::BlockBuilder,
    block_list::BlockList,
    bloom::BloomBuilder,
    compress::Compressor,
    create, envelope,
    expiry_index::{ExpiryIndex, ExpiryIndexBuilder, ExpiryItem},
    fences, hash,
    hash_index::{EntryPosition, HashIndex, HashIndexBuilder, IndexedSlots},
    index::{Index, Partitioned, encode_flat},
    key_blocks::{KeyBlocks, KeyBlocksBuilder},
    owner, path,
    properties::{SlotCounter, join_times},
    reader::{Footer, encode_directories, header},
};
use crate::{
    disk::{Disk, DiskFile},
    limits::STREAM_BYTES,
    options::{Compression, RecordTime, SyncPart},
};
use bytes::Bytes;
use clockwise_core::{Knob, knob};
use std::io;

/// A record of this length gets a block of its own. Otherwise each lookup of a short neighbour would read and decompress it.
const LONE_RECORD_BYTES: Knob = knob!(LONE_RECORD_BYTES, 256 * 1024, 64..=512);

/// How to build a table.
#[derive(Clone, Copy, Debug)]
pub struct BuilderOptions {
    /// Compression of blocks.
    pub compression: Compression,
    /// Target size of a raw block, in bytes.
    pub block_bytes: usize,
    /// Bits per key of the filter.
    pub bloom_bits_per_key: u32,
    /// Most memory that an index may take as a whole, in bytes. A larger one is split into partitions.
    pub flat_index_bytes: usize,
    /// Returns the time of a record.
    pub record_time: RecordTime,
    /// Returns the expiry of a record. Without it the table gets neither an expiry index nor key blocks.
    pub record_expiry: Option<RecordTime>,
    /// Syncs the part of the file that is written.
    pub sync_part: SyncPart,
    /// How many bytes are written between two syncs.
    pub part_bytes: usize,
    /// The slots that get a hash index.
    pub indexed: Option<IndexedSlots>,
}

/// A table that is being written.
pub struct Builder {
    options: BuilderOptions,
    cell: u16,
    out: Out,
    block: BlockBuilder,
    /// The fence before the block that is being filled.
    fence: Vec<u8>,
    last_key: Vec<u8>,
    index: BlockList,
    filter: BloomBuilder,
    /// The hashes of the keys in `block`. The filter gets them at the end of the block, when its cache lines have arrived.
    hashes: Vec<u64>,
    hash_index: Option<HashIndexBuilder>,
    expiry_index: ExpiryIndexBuilder,
    key_blocks: Option<Box<KeyBlocksBuilder>>,
    slots: SlotCounter,
    times: Option<(u64, u64)>,
    properties: Properties,
    info: TableInfo,
}

/// The file, written in large pieces.
struct Out {
    owner: u64,
    file: Box<dyn DiskFile>,
    /// Bytes that are not in the file yet. Their place is after `written`.
    bytes: Vec<u8>,
    written: u64,
    synced: u64,
    sync_part: SyncPart,
    part_bytes: usize,
    compressor: Compressor,
    /// The kinds of compression that were used so far, one bit each.
    kinds: u64,
}

impl Out {
    /// The offset of the next byte.
    fn end(&self) -> u64 {
        self.written + self.bytes.len() as u64
    }

    /// Appends an envelope. Returns its length.
    fn seal(&mut self, raw: &[u8], compressed: bool) -> io::Result<u64> {
        let (start, offset) = (self.bytes.len(), self.end());
        let compressor = compressed.then_some(&mut self.compressor);
        envelope::seal(self.owner, offset, raw, compressor, &mut self.bytes);
        self.kinds |= 1 << self.bytes[start];
        let length = (self.bytes.len() - start) as u64;
        if self.bytes.len() >= STREAM_BYTES.get() {
            // Aligned pieces let the system use large pages for its cache, and no page is written twice.
            self.write(self.bytes.len() / STREAM_BYTES.get() * STREAM_BYTES.get())?
        }
        Ok(length)
    }

    /// Writes this many of the bytes that are not in the file yet.
    fn write(&mut self, count: usize) -> io::Result<()> {
        for piece in self.bytes[..count].chunks(STREAM_BYTES.get()) {
            self.file.write_at(piece, self.written)?;
            self.written += piece.len() as u64;
            if self.written - self.synced >= self.part_bytes as u64 {
                (self.sync_part)(&*self.file)?;
                self.synced = self.written;
            }
        }
        self.bytes.drain(..count);
        Ok(())
    }
}

impl Builder {
    /// Starts the table with this number in a cell, with a filter for about `keys` entries.
    pub fn new(
        disk: &dyn Disk,
        cell: u16,
        number: u64,
        keys: u64,
        options: BuilderOptions,
    ) -> io::Result<Builder> {
        let owner = owner(cell, number);
        let out = Out {
            owner,
            file: create(disk, cell, number)?,
            bytes: header(owner, VERSION).to_vec(),
            written: 0,
            synced: 0,
            sync_part: options.sync_part,
            part_bytes: options.part_bytes,
            compressor: Compressor::new(options.compression),
            kinds: 0,
        };
        Ok(Builder {
            options,
            cell,
            out,
            block: BlockBuilder::default(),
            fence: Vec::new(),
            last_key: Vec::new(),
            index: BlockList::new(),
            filter: BloomBuilder::new(keys, options.bloom_bits_per_key),
            hashes: Vec::new(),
            hash_index: options.indexed.map(HashIndexBuilder::new),
            expiry_index: ExpiryIndexBuilder::default(),
            key_blocks: options.record_expiry.map(|_| Box::default()),
            slots: SlotCounter::default(),
            times: None,
            properties: Properties::default(),
            info: TableInfo { number, ..TableInfo::default() },
        })
    }

    /// Adds the next entry. Keys must be of the cell and come in strictly increasing stored order.
    pub fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> io::Result<()> {
        let parsed = KeyRef::parse(key).expect("entries come from a memtable or a verified table");
        assert!(parsed.slot.cell() == self.cell, "entries are of the cell");
        assert!(self.info.entries == 0 || key > &self.last_key[..], "entries come in order");
        if self.info.entries == 0 {
            self.info.first = Bytes::copy_from_slice(key);
        }
        if value.is_some_and(|record| record.len() >= LONE_RECORD_BYTES.get()) && !self.block.is_empty() {
            self.end_block()?;
        }
        if self.block.is_empty() {
            self.fence.clear();
            self.fence.extend_from_slice(fences::between(&self.last_key, key));
        }
        let raw_bytes = (key.len() + value.map_or(0, <[u8]>::len)) as u64;
        self.info.entries += 1;
        self.info.forgotten += u64::from(value.is_none());
        self.info.raw_bytes += raw_bytes;
        self.slots.add(parsed.slot, raw_bytes);
        let time = value.and_then(|record| (self.options.record_time)(parsed.slot, record));
        self.times = join_times(self.times, time.map(|time| (time, time)));
        if let Some(second) = value.and_then(|record| self.options.record_expiry?(parsed.slot, record)) {
            self.expiry_index.add(ExpiryItem {
                slot: parsed.slot,
                second,
                block: self.properties.blocks as u32,
            });
        }
        self.key_blocks.take_if(|it| !it.add(parsed, value, self.info.raw_bytes));
        if let Some(index) = &mut self.hash_index {
            index.add(
                parsed,
                EntryPosition { block: self.properties.blocks as u32, entry: self.hashes.len() as u16 },
            );
        }
        let hash = hash(parsed);
        self.filter.prefetch(hash);
        self.hashes.push(hash);
        self.block.add(parsed, hash, value);
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        if self.block.is_full(self.options.block_bytes) { self.end_block() } else { Ok(()) }
    }

    /// Shrinks the filter to the entries so far. That works best if the table was begun for a multiple of 2,048 keys.
    pub(crate) fn fit_filter(&mut self) {
        self.filter.fit(self.info.entries, self.options.bloom_bits_per_key);
    }

    fn end_block(&mut self) -> io::Result<()> {
        let raw = self.block.finish();
        let length = self.out.seal(raw, true)?;
        self.properties.blocks += 1;
        self.properties.block_bytes += raw.len() as u64;
        self.properties.stored_bytes += length;
        self.index.add(&self.fence, length);
        self.block.clear();
        self.hashes.drain(..).for_each(|hash| self.filter.add(hash));
        Ok(())
    }

    /// Appends a section. Returns its offset and its length.
    fn section(&mut self, raw: &[u8], compressed: bool) -> io::Result<(u64, u64)> {
        let offset = self.out.end();
        Ok((offset, self.out.seal(raw, compressed)?))
    }

    /// Writes the index. Returns it in the form that stays in memory, with the place of its section.
    fn write_index(&mut self) -> io::Result<(Index, (u64, u64))> {
        let flat = std::mem::replace(&mut self.index, BlockList::new());
        assert_eq!(flat.end(), self.out.end());
        if flat.memory_bytes() <= self.options.flat_index_bytes {
            let place = self.section(&encode_flat(&flat), true)?;
            return Ok((Index::Flat(flat.seal()), place));
        }
        let list = Partitioned::cut(&flat, |raw| self.out.seal(raw, true))?;
        self.properties.partitions = list.partitions() as u64;
        let place = self.section(&list.encode(), true)?;
        Ok((Index::Partitioned(list), place))
    }

    /// Writes the hash index, if there is one. Returns its directory, and the length of that section.
    fn write_hash_index(&mut self) -> io::Result<(Option<HashIndex>, u32)> {
        let Some(builder) = self.hash_index.take() else { return Ok((None, 0)) };
        let Some(index) = builder.finish(|chunk| Ok(self.section(chunk, false)?.0))? else {
            return Ok((None, 0));
        };
        let (_, bytes) = self.section(&index.encode(), false)?;
        Ok((Some(index), bytes as u32))
    }

    /// Writes the chunks of the expiry index, if there is one. Returns its directory.
    fn write_expiry_index(&mut self) -> io::Result<Option<ExpiryIndex>> {
        let builder = std::mem::take(&mut self.expiry_index);
        self.options.record_expiry.map(|_| builder.finish(|chunk| self.section(chunk, true))).transpose()
    }

    /// Completes and syncs the table, which must not be empty.
    pub fn finish(mut self, span: LsnSpan) -> io::Result<Table> {
        assert!(self.info.entries > 0, "a table has entries");
        if !self.block.is_empty() {
            self.end_block()?;
        }
        self.info.newest = span.newest;
        self.info.last = Bytes::copy_from_slice(&self.last_key);
        let (index, index_place) = self.write_index()?;
        let filter = std::mem::replace(&mut self.filter, BloomBuilder::new(0, 1)).finish();
        let filter_place = self.section(filter.bytes(), false)?;
        let key_blocks = match self.key_blocks.take() {
            Some(builder) => builder.finish(self.info.raw_bytes, |raw| self.section(raw, true))?,
            None => KeyBlocks::default(),
        };
        let expiry_index = self.write_expiry_index()?;
        let expiries = expiry_index.as_ref().map(|it| encode_directories(it, &key_blocks));
        let expiry_bytes = expiries.as_ref().map_or(0, |raw| envelope::HEADER_BYTES + raw.len());
        let (hash_index, directory_bytes) = self.write_hash_index()?;
        let Builder { cell, mut out, slots, times, properties, mut info, .. } = self;
        let mut properties = slots.finish(properties);
        (properties.oldest, properties.times) = (span.oldest, times);
        properties.kinds = out.kinds;
        // The properties contain the length of the file, which includes their own length. So they are not compressed,
        // and are encoded again until the length is right.
        let (at, mut raw) = (out.end(), Vec::new());
        loop {
            raw.clear();
            properties.encode(&info, &mut raw);
            let end = at + (envelope::HEADER_BYTES + raw.len() + expiry_bytes + FOOTER_BYTES) as u64;
            if info.file_bytes == end {
                break;
            }
            info.file_bytes = end;
        }
        let length = out.seal(&raw, false)?;
        if let Some(expiries) = expiries {
            out.seal(&expiries, false)?;
        }
        let (owner, end) = (out.owner, out.end());
        let footer =
            Footer { index: index_place, filter: filter_place, properties: (at, length), directory_bytes };
        footer.encode(owner, end, &mut out.bytes);
        out.write(out.bytes.len())?;
        out.file.sync()?;
        let path = path(cell, info.number);
        let body = TableBody {
            read_ahead: Default::default(),
            file: out.file,
            index,
            filter: Some(filter),
            hash_index,
            expiry_index,
            key_blocks,
            needs_indexes: false.into(),
            properties,
        };
        Ok(Table { owner, path, info, body: Ok(body), markers: Default::default() })
    }
}
