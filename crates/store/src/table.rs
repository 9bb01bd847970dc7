//! One SSTable: the sorted entries of one cell, in blocks with checksums. Its index and its Bloom filter are in memory.
//! Of a large index, only the list of its partitions is.
//!
//! A table never changes. For keys that a damaged part could contain, the answer is [`LoadError::Damaged`] and never
//! "absent". Other keys are not affected. The format is described in `docs/internals/formats/sstable.md`. A table does not cache
//! blocks, does not know which tables make up a cell, and does not remove files.

use crate::{
    damage::SlotRange,
    disk::{Disk, DiskFile},
    drops::Drops,
    limits::BLOCK_BYTES,
};
use bloom::Bloom;
use bytes::Bytes;
use clockwise_core::records::{slot::Slot, storage::LoadError};
use expiry_index::ExpiryIndex;
use hash_index::HashIndex;
use index::Index;
use key_blocks::KeyBlocks;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

mod block;
mod block_list;
mod bloom;
mod borrowed;
mod builder;
mod by_expiry;
mod by_hash;
mod chunk_cache;
mod compress;
mod damage;
mod envelope;
mod expiry_index;
mod fences;
mod hash_index;
mod index;
mod info;
mod key;
mod key_blocks;
mod merge;
mod names;
mod page_cache;
mod properties;
mod read_ahead;
mod reader;
mod stream;
#[cfg(test)]
mod tests;

pub(crate) use block::{BlockValue, find_value};
pub use block::{TableValue, find_in_block};
pub use bloom::hash;
pub use builder::{Builder, BuilderOptions};
pub(crate) use by_expiry::ExpiringRecords;
pub(crate) use chunk_cache::ChunkCache;
pub use damage::Damage;
pub(crate) use fences::IndexStep;
pub(crate) use hash_index::EntryPosition;
pub use hash_index::IndexedSlots;
pub use info::TableInfo;
pub use key::KeyRef;
pub(crate) use key_blocks::KeyStream;
pub use merge::{Entries, Merge, MergeError, Merged};
pub(crate) use names::TableNames;
pub(crate) use page_cache::PageCacheReader;
pub(crate) use properties::join_times;
pub use properties::{LsnSpan, Properties, SlotCount};
pub(crate) use reader::is_media_error;
pub use reader::open;
pub use stream::Stream;

/// Version byte of the format.
pub const VERSION: u8 = 2;
/// Bytes before the first block.
pub(crate) const HEADER_BYTES: u64 = 16;
/// Bytes after the last section.
pub(crate) const FOOTER_BYTES: usize = 64;

/// The folder with the tables of all cells.
pub const DIR: &str = "cells";

/// An open table.
pub struct Table {
    owner: u64,
    path: String,
    info: TableInfo,
    body: Result<TableBody, Broken>,
    pub(crate) markers: MarkerFacts,
}

/// What the process that wrote a table knows about its deletion markers. It is not stored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MarkerFacts {
    /// About how many bytes the markers take on the disk, with the entries that they hide.
    pub(crate) freed_bytes: Option<u64>,
    /// About how many bytes its records without a value hide. 0 unless GC was held up.
    pub(crate) replaced_bytes: u64,
    /// The engine's tick at which the oldest entry or marker was flushed.
    pub(crate) since_tick: Option<u64>,
}

/// Why nothing of a table can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Broken {
    /// There is no such file.
    Missing,
    /// Header, footer, index or properties are damaged.
    Damaged,
    /// The disk cannot read one of them.
    Unreadable,
}

/// The parts of a table that can be read.
struct TableBody {
    read_ahead: read_ahead::ReadAhead,
    file: Box<dyn DiskFile>,
    index: Index,
    /// `None` if the filter is damaged or was dropped to save memory. Then no key is excluded.
    filter: Option<Bloom>,
    /// `None` if the table has no large slot, or if the directory is damaged.
    hash_index: Option<HashIndex>,
    /// `None` if an older release has written the table, or if the directory is damaged.
    expiry_index: Option<ExpiryIndex>,
    key_blocks: KeyBlocks,
    /// The expiry index or a key block is damaged, or a sweep had to read much because there is no index.
    needs_indexes: AtomicBool,
    properties: Properties,
}

/// The place of a data block or of an index partition in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Place {
    /// Its number among the table's data blocks. A partition has its number among the partitions, with
    /// [`Place::PARTITION`] set. Caches need the number.
    pub number: u32,
    offset: u64,
    length: u32,
}

impl Place {
    /// The bit that distinguishes the number of a partition from that of a data block.
    pub const PARTITION: u32 = 1 << 31;

    /// Whether this is a partition of the index.
    pub fn is_partition(self) -> bool {
        self.number & Place::PARTITION != 0
    }
}

/// What a table knows about a key without reading a block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Guess {
    /// The key is not in this table: it is outside of the key range, or the Bloom filter excludes it.
    Absent,
    /// If the key is in this table, it is in this block.
    Block(Place),
    /// [`Table::locate`] finds the block with the help of this partition.
    Partition(Place),
    /// The table could contain the key, but cannot be read.
    Broken,
}

impl Table {
    /// The table's entry in the manifest.
    pub fn info(&self) -> &TableInfo {
        &self.info
    }

    /// The properties that are stored in the table's file; `None` if the table is broken.
    pub fn properties(&self) -> Option<&Properties> {
        Some(&self.body.as_ref().ok()?.properties)
    }

    /// Whether the table says that it has no key of a slot.
    pub(crate) fn lacks_slot(&self, slot: Slot) -> bool {
        self.properties().is_some_and(|properties| !properties.has_slot(slot))
    }

    /// The positions between which the entries were written, as far as they are known.
    pub fn span(&self) -> LsnSpan {
        let oldest = self.properties().map(|properties| properties.oldest).unwrap_or_default();
        LsnSpan { oldest, newest: self.info.newest }
    }

    /// Stored keys that divide the table into parts of about the same size, each with the bytes of the part that it begins.
    pub(crate) fn samples(&self) -> Vec<(Bytes, u64)> {
        const SAMPLES: u32 = 32;
        let Ok(TableBody { index, properties, .. }) = &self.body else { return Vec::new() };
        let entries =
            if properties.partitions > 0 { properties.partitions } else { properties.blocks } as u32;
        let numbers = (0..entries).step_by(entries.div_ceil(SAMPLES).max(1) as usize).skip(1);
        let fences = numbers.filter(|number| index.place(*number).is_some()).map(|number| {
            let mut fence = index.fence(number).into_owned();
            // A fence may end within the slot.
            fence.resize(fence.len().max(2), 0);
            Bytes::from(fence)
        });
        let keys: Vec<Bytes> = fences.chain([self.info.first.clone()]).collect();
        let bytes = self.info.file_bytes / keys.len() as u64;
        keys.into_iter().map(|key| (key, bytes)).collect()
    }

    /// The path of the file.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// A number that no other table of the server has.
    pub fn owner(&self) -> u64 {
        self.owner
    }

    /// Whether it cannot be read at all.
    pub fn is_broken(&self) -> bool {
        self.body.is_err()
    }

    /// Why nothing of the table can be read; `None` if it is not broken.
    pub fn broken_by(&self) -> Option<Broken> {
        self.body.as_ref().err().copied()
    }

    /// Whether the Bloom filter can be used. Without it no key is excluded.
    pub fn has_filter(&self) -> bool {
        self.filter().is_some()
    }

    /// The memory of the filter, in bytes.
    pub(crate) fn filter_bytes(&self) -> usize {
        self.filter().map_or(0, |filter| filter.bytes().len())
    }

    /// Frees the memory of the filter. From now on no key is excluded.
    pub(crate) fn forget_filter(&mut self) {
        if let Ok(body) = &mut self.body {
            body.filter = None;
        }
    }

    /// The slots whose keys could be in the table, judged by its first and last key.
    pub(crate) fn slots(&self) -> SlotRange {
        self.info.slots((self.owner >> 48) as u16)
    }

    /// The memory that the table takes, in bytes: index, filter, properties, and the facts that are kept of every
    /// table.
    pub fn memory_bytes(&self) -> usize {
        let own = size_of::<Table>() + self.path.capacity() + self.info.first.len() + self.info.last.len();
        let rest =
            self.body.as_ref().map_or(0, |body| body.index.memory_bytes() + body.properties.memory_bytes());
        let derived = self.body.as_ref().map_or(0, |body| {
            body.expiry_index.as_ref().map_or(0, ExpiryIndex::memory_bytes) + body.key_blocks.memory_bytes()
        });
        own + rest + derived + self.filter_bytes() + self.hash_index().map_or(0, HashIndex::memory_bytes)
    }

    /// Reads the expiry index and the key blocks. Returns whether a part of them is damaged.
    pub(crate) fn has_damaged_indexes(&self) -> bool {
        let Ok(body) = &self.body else { return false };
        let mut places =
            body.expiry_index.iter().flat_map(ExpiryIndex::places).chain(body.key_blocks.places());
        self.needs_indexes() || places.any(|place| self.read_block(place).is_err())
    }

    fn key_blocks(&self) -> Option<&KeyBlocks> {
        Some(&self.body.as_ref().ok()?.key_blocks).filter(|it| !it.is_empty() && !self.needs_indexes())
    }

    /// Whether a listing reads no values.
    pub(crate) fn has_key_blocks(&self) -> bool {
        self.key_blocks().is_some()
    }

    /// Whether the table should be rewritten to get an expiry index or sound key blocks.
    pub(crate) fn needs_indexes(&self) -> bool {
        self.body.as_ref().is_ok_and(|body| body.needs_indexes.load(Relaxed))
    }

    fn body(&self) -> Result<&TableBody, LoadError> {
        self.body.as_ref().map_err(|_| LoadError::Damaged)
    }

    /// Where the key could be. `hash` must be its [`hash`].
    #[inline]
    pub fn guess(&self, key: KeyRef<'_>, hash: u64) -> Guess {
        if self.excludes(key, hash) { Guess::Absent } else { self.guess_place(key) }
    }

    /// Whether the key is outside of the key range, or excluded by the Bloom filter. `hash` must be its [`hash`].
    #[inline]
    pub(crate) fn excludes(&self, key: KeyRef<'_>, hash: u64) -> bool {
        !self.may_hold(hash) || !self.spans(key)
    }

    /// Whether the key is within the table's key range.
    #[inline]
    pub(crate) fn spans(&self, key: KeyRef<'_>) -> bool {
        key.cmp_stored(&self.info.first).is_ge() && key.cmp_stored(&self.info.last).is_le()
    }

    /// Looks a key up without any cache, and waits for the disk. `hash` must be its [`hash`].
    pub(crate) fn find(&self, key: KeyRef<'_>, hash: u64) -> Result<Option<TableValue>, LoadError> {
        let place = match self.guess(key, hash) {
            Guess::Absent => return Ok(None),
            Guess::Broken => return Err(LoadError::Damaged),
            Guess::Block(place) => place,
            Guess::Partition(place) => self.locate(place, &self.read_block(place)?, key)?,
        };
        find_in_block(&self.read_block(place)?, key, hash)
    }

    /// Whether the Bloom filter does not exclude the key with this [`hash`].
    #[inline]
    pub(crate) fn may_hold(&self, hash: u64) -> bool {
        self.filter().is_none_or(|filter| filter.may_hold(hash))
    }

    /// Prefetches a part of what [`Table::guess_place`] reads from main memory.
    #[inline]
    pub(crate) fn prefetch_index(&self, key: KeyRef<'_>, step: IndexStep) {
        if let Ok(body) = &self.body {
            body.index.prefetch(key, step);
        }
    }

    /// Prefetches what [`Table::excludes`] reads from main memory.
    #[inline]
    pub(crate) fn prefetch_filter(&self, hash: u64) {
        self.filter().into_iter().for_each(|filter| filter.prefetch(hash));
    }

    #[inline]
    fn filter(&self) -> Option<&Bloom> {
        self.body.as_ref().ok()?.filter.as_ref()
    }

    /// Where the key could be, if [`Table::excludes`] does not exclude it.
    #[inline]
    pub(crate) fn guess_place(&self, key: KeyRef<'_>) -> Guess {
        let Ok(body) = &self.body else { return Guess::Broken };
        match body.index.find(key) {
            Some(place) if place.is_partition() => Guess::Partition(place),
            Some(place) => Guess::Block(place),
            None => Guess::Broken,
        }
    }

    /// The block that could contain a key, according to a partition of the index. `raw` is what [`Table::read_block`]
    /// has returned for the partition.
    #[inline]
    pub fn locate(&self, partition: Place, raw: &[u8], key: KeyRef<'_>) -> Result<Place, LoadError> {
        match &self.body()?.index {
            Index::Partitioned(list) => Ok(list.locate(partition.number & !Place::PARTITION, raw, key)?),
            Index::Flat(_) => Err(LoadError::Damaged),
        }
    }

    /// Reads, verifies and decompresses a data block or a partition.
    pub fn read_block(&self, place: Place) -> Result<Bytes, LoadError> {
        let mut sealed = Vec::new();
        self.read(place.offset, place.length as usize, &mut sealed)?;
        envelope::open(self.owner, place.offset, &sealed, BLOCK_BYTES).ok_or(LoadError::Damaged)
    }

    /// Prefetches a block or a partition from the disk.
    pub(crate) fn will_read(&self, place: Place) {
        if let Ok(body) = &self.body {
            body.file.will_read(place.length as usize, place.offset);
        }
    }

    /// Frees all but the open file.
    pub(crate) fn into_file(self) -> Option<Box<dyn DiskFile>> {
        self.body.ok().map(|body| body.file)
    }

    /// The blocks that a partition lists, each with the fence before it.
    fn read_partition(&self, place: Place) -> Result<Vec<(Vec<u8>, Place)>, LoadError> {
        match &self.body()?.index {
            Index::Partitioned(list) => {
                let raw = self.read_block(place)?;
                Ok(list.blocks(place.number & !Place::PARTITION, &raw)?)
            }
            Index::Flat(_) => Err(LoadError::Damaged),
        }
    }

    /// Reads a part of the file. It replaces the contents of `bytes`.
    fn read(&self, offset: u64, length: usize, bytes: &mut Vec<u8>) -> Result<(), LoadError> {
        let file = &self.body()?.file;
        // The place may come from a malformed partition, so it is checked before memory is allocated.
        if offset.checked_add(length as u64).is_none_or(|end| end > self.info.file_bytes) {
            return Err(LoadError::Damaged);
        }
        bytes.resize(length, 0);
        match file.read_at(bytes, offset) {
            Ok(read) if read == length => Ok(()),
            Ok(_) => Err(LoadError::Damaged),
            Err(_) => Err(LoadError::Io),
        }
    }

    /// All entries, in order.
    pub fn stream(self: &Arc<Table>) -> Stream {
        self.stream_past(&Drops::default(), None, None)
    }

    /// The entries whose keys are not before this one, in order.
    pub fn stream_from(self: &Arc<Table>, key: KeyRef<'_>) -> Stream {
        self.stream_past(&Drops::default(), Some(key), None)
    }

    /// The entries from the first one on, or from the first key that is not before `from`. Blocks in which everything is
    /// dropped or after the slot `last` are neither read nor verified. Of the other blocks, all entries are returned.
    pub(crate) fn stream_past(
        self: &Arc<Table>,
        drops: &Drops,
        from: Option<KeyRef<'_>>,
        last: Option<Slot>,
    ) -> Stream {
        let drops = if drops.can_hide(self.info.newest) { drops.clone() } else { Drops::default() };
        Stream::new(Arc::clone(self), drops, from, last)
    }
}

/// The number that identifies a table in the server. It is part of the table's checksums.
pub(crate) fn owner(cell: u16, number: u64) -> u64 {
    (u64::from(cell) << 48) | number
}

/// The path of a table's file.
pub fn path(cell: u16, number: u64) -> String {
    format!("{DIR}/{cell:02}-{number:012}.sst")
}

/// Cell and number of a table, from the name of its file (without the folder).
pub fn parse_name(name: &str) -> Option<(u16, u64)> {
    let (cell, number) = name.strip_suffix(".sst")?.split_once('-')?;
    let parsed = (cell.parse().ok()?, number.parse().ok()?);
    (path(parsed.0, parsed.1).strip_prefix(DIR)?.strip_prefix('/')? == name).then_some(parsed)
}

/// Creates the file of a new table. A file that an earlier process has left under that name is replaced.
pub(crate) fn create(disk: &dyn Disk, cell: u16, number: u64) -> std::io::Result<Box<dyn DiskFile>> {
    let path = path(cell, number);
    crate::disk::remove_if_there(disk, &path)?;
    disk.create(&path)
}
