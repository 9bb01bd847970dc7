//! Reads the entries of a table in order, from the first one or from a key on. It reads large pieces of the file and
//! does not use the cache. Every block is verified. At a damaged block the stream returns an error, after all entries
//! before it; then the block can be skipped.

use super::{
    Entries, EntryPosition, KeyRef, Place, Table, TableValue,
    block::{self, BlockValue},
    compress,
    envelope::{self, Contents},
    index::Index,
};
use crate::{
    drops::Drops,
    limits::{BLOCK_BYTES, STREAM_BYTES},
};
use bytes::Bytes;
use clockwise_core::{
    Knob, knob,
    records::{slot::Slot, storage::LoadError},
};
use std::{borrow::Cow, collections::VecDeque, ops::Range, sync::Arc};

/// How many bytes a stream reads at first if it begins at a key. Each further piece is twice as large, because a stream
/// that has gone on for a while is likely to go on.
const FIRST_PIECE_BYTES: Knob = knob!(FIRST_PIECE_BYTES, 16 * 1024, 64..=1_024);

/// A stream of the entries of a table.
pub struct Stream {
    table: Arc<Table>,
    /// Further streams will probably go on where this one ends.
    pub(crate) reads_ahead: bool,
    /// The key to begin at, until its block has been read.
    from: Option<Vec<u8>>,
    places: Places,
    /// The piece that was read last, and its offset. Its blocks are opened one by one, when they are needed. Open
    /// blocks would take several times as much memory, and a block that was just opened is still in the processor's
    /// caches.
    piece: Vec<u8>,
    piece_offset: u64,
    /// Blocks of the piece whose entries have not all been returned. The first of them is open, or is opened next.
    closed: VecDeque<Place>,
    piece_bytes: usize,
    block: Open,
    /// The raw bytes of the open block, unless the piece has them.
    raw: Vec<u8>,
    /// The number of the next entry in the open block.
    entry: usize,
    /// The value of the current entry.
    value: BlockValue,
    /// What follows the piece that was read last, if that is known: an error, or the end.
    end: Option<Result<bool, LoadError>>,
}

/// Where the raw bytes of the open block are.
enum Open {
    /// No block is open.
    Nowhere,
    /// The block is not compressed, and is used without a copy.
    InPiece(Range<usize>),
    InRaw,
}

/// The places of a table's blocks that are still to be read, without blocks in which everything was dropped.
pub(super) struct Places {
    drops: Drops,
    /// Blocks that begin after this slot are left out.
    last: Option<Slot>,
    /// The number of the next entry of the index in memory: a block or a partition.
    next: u32,
    /// The next blocks, as far as their places are known.
    known: VecDeque<Place>,
}

impl Places {
    /// Whether all keys after a fence are after the last slot.
    fn ends(&self, fence: &[u8]) -> bool {
        self.last.is_some_and(|last| KeyRef::parse(fence).is_some_and(|key| key.slot > last))
    }

    /// Moves to the block that could contain a key.
    fn seek(&mut self, table: &Table, key: KeyRef<'_>) -> Result<(), LoadError> {
        let index = &table.body()?.index;
        let place = index.find(key).ok_or(LoadError::Damaged)?;
        self.next = place.number & !Place::PARTITION;
        self.known.clear();
        if place.is_partition()
            && !self.skips(table, &index.fence(self.next), self.fence_behind(index).as_deref())
        {
            let block = table.locate(place, &table.read_block(place)?, key)?;
            self.fill(table)?;
            while self.known.front().is_some_and(|place| place.number < block.number) {
                self.known.pop_front();
            }
        }
        Ok(())
    }

    /// The fence after the next block or partition.
    fn fence_behind<'a>(&self, index: &'a Index) -> Option<Cow<'a, [u8]>> {
        index.place(self.next + 1).map(|_| index.fence(self.next + 1))
    }

    /// Whether everything between two fences was dropped.
    fn skips(&self, table: &Table, fence: &[u8], behind: Option<&[u8]>) -> bool {
        !self.drops.is_empty() && self.drops.hide_all(table.slots_between(fence, behind), table.info.newest)
    }

    /// Makes the place of the next block known, if there is one.
    fn fill(&mut self, table: &Table) -> Result<(), LoadError> {
        let index = &table.body()?.index;
        while self.known.is_empty()
            && let Some(place) = index.place(self.next)
        {
            // A fence has to be put together, and most streams need none.
            let fence = &if self.last.is_none() && self.drops.is_empty() {
                Cow::default()
            } else {
                index.fence(self.next)
            };
            let behind = if self.drops.is_empty() { None } else { self.fence_behind(index) };
            let behind = behind.as_deref();
            if self.ends(fence) {
                break;
            }
            if self.skips(table, fence, behind) {
                self.next += 1;
                continue;
            }
            if place.is_partition() {
                let blocks = table.read_partition(place)?;
                for (at, (fence, block)) in blocks.iter().enumerate() {
                    let behind = blocks.get(at + 1).map(|(fence, _)| &fence[..]).or(behind);
                    if self.ends(fence) {
                        break;
                    }
                    if !self.skips(table, fence, behind) {
                        self.known.push_back(*block);
                    }
                }
            } else {
                self.known.push_back(place);
            }
            self.next += 1;
        }
        Ok(())
    }

    /// The place of the next block, without advancing.
    pub(super) fn peek(&mut self, table: &Table) -> Result<Option<Place>, LoadError> {
        self.fill(table)?;
        Ok(self.known.front().copied())
    }

    /// Skips the next partition of the index and returns its place. `None` if there is none, or if nothing of the table
    /// can be read.
    fn skip_partition(&mut self, table: &Table) -> Option<Place> {
        let partition = table.body().ok()?.index.place(self.next)?;
        self.next += 1;
        Some(partition)
    }
}

impl Entries for Stream {
    #[inline]
    fn advance(&mut self, key: &mut Vec<u8>) -> Result<bool, LoadError> {
        if let Some(from) = self.from.take() {
            let result = self.seek(&from);
            if result.is_err() {
                // The next call must return the error again.
                self.from = Some(from);
                result?;
            }
        }
        loop {
            if !matches!(self.block, Open::Nowhere) {
                if let Some(value) = block::borrowed_entry(self.block(), self.entry, key)? {
                    self.entry += 1;
                    self.value = value;
                    return Ok(true);
                }
                self.block = Open::Nowhere;
                self.closed.pop_front();
            }
            if self.closed.is_empty() && !self.read_piece()? {
                return Ok(false);
            }
            self.open_block()?;
        }
    }

    #[inline]
    fn record(&self) -> Option<&[u8]> {
        match &self.value {
            BlockValue::Record(range) => Some(&self.block()[range.clone()]),
            BlockValue::Forgotten => None,
        }
    }

    fn skip_damage(&mut self) -> Result<Vec<u8>, LoadError> {
        (self.from, self.block) = (None, Open::Nowhere);
        // If no block waits to be opened, a partition of the index cannot be read, or nothing of the table can.
        let bad = self.closed.pop_front().or_else(|| {
            let partition = self.places.skip_partition(&self.table);
            self.end = if partition.is_none() { Some(Ok(false)) } else { None };
            partition
        });
        self.table.readable_from(bad)
    }
}

impl Stream {
    /// A stream that begins at a key, or at the first entry.
    pub(super) fn new(
        table: Arc<Table>,
        drops: Drops,
        from: Option<KeyRef<'_>>,
        last: Option<Slot>,
    ) -> Stream {
        // A key that is not after the first one of the table needs no search.
        let inside = |key: &KeyRef<'_>| key.cmp_stored(&table.info.first).is_gt();
        let from = from.filter(inside).map(KeyRef::to_stored);
        let piece_bytes = if from.is_some() { FIRST_PIECE_BYTES.get() } else { STREAM_BYTES.get() };
        let places = Places { drops, last, next: 0, known: VecDeque::new() };
        Stream {
            table,
            reads_ahead: false,
            from,
            places,
            piece: Vec::new(),
            piece_offset: 0,
            closed: VecDeque::new(),
            piece_bytes,
            block: Open::Nowhere,
            raw: Vec::new(),
            entry: 0,
            value: BlockValue::Forgotten,
            end: None,
        }
    }

    /// Like [`Entries::advance`], but returns a copy of the value; `None` after the last entry.
    pub fn next(&mut self, key: &mut Vec<u8>) -> Result<Option<TableValue>, LoadError> {
        let copy = |record| TableValue::Record(Bytes::copy_from_slice(record));
        Ok(self.advance(key)?.then(|| self.record().map_or(TableValue::Forgotten, copy)))
    }

    /// The position of the current entry.
    pub(super) fn position(&self) -> EntryPosition {
        let block = self.closed.front().expect("the current entry is in an open block").number;
        EntryPosition { block, entry: (self.entry - 1) as u16 }
    }

    /// The raw bytes of the open block.
    #[inline]
    fn block(&self) -> &[u8] {
        match &self.block {
            Open::Nowhere => &[],
            Open::InPiece(range) => &self.piece[range.clone()],
            Open::InRaw => &self.raw,
        }
    }

    fn seek(&mut self, from: &[u8]) -> Result<(), LoadError> {
        let key = KeyRef::parse(from).ok_or(LoadError::Damaged)?;
        self.closed.clear();
        self.block = Open::Nowhere;
        self.places.seek(&self.table, key)?;
        if self.read_piece()? {
            self.open_block()?;
            self.entry = block::lower_bound(self.block(), key).map_err(|_| LoadError::Damaged)?;
        }
        Ok(())
    }

    /// Reads the next blocks in one call. False after the last one. Must be called when the piece before is used up. If the
    /// place of a block cannot be read, that becomes an error only after the blocks before it have been used.
    fn read_piece(&mut self) -> Result<bool, LoadError> {
        if let Some(end) = self.end {
            return end;
        }
        let Some(first) = self.places.peek(&self.table)? else { return Ok(false) };
        let mut end = first.offset;
        loop {
            let place = match self.places.peek(&self.table) {
                Ok(Some(place)) => place,
                Ok(None) => break,
                Err(error) => {
                    self.end = Some(Err(error));
                    break;
                }
            };
            let bytes = (place.offset - first.offset) as usize + place.length as usize;
            if place.offset != end || (bytes > self.piece_bytes && !self.closed.is_empty()) {
                break;
            }
            end += u64::from(place.length);
            self.closed.push_back(place);
            self.places.known.pop_front();
        }
        self.piece_offset = first.offset;
        if self.table.read(first.offset, (end - first.offset) as usize, &mut self.piece).is_err() {
            // Perhaps only one of the blocks cannot be read, so each is read by itself.
            self.piece.clear();
        }
        if self.reads_ahead
            && let Ok(body) = self.table.body()
            && let Some(next) = body.read_ahead.note(first.offset..end)
        {
            body.file.will_read((next.end - next.start) as usize, next.start);
        }
        self.piece_bytes = (2 * self.piece_bytes).min(STREAM_BYTES.get());
        Ok(!self.closed.is_empty())
    }

    /// Opens the next block of the piece.
    fn open_block(&mut self) -> Result<(), LoadError> {
        let Some(&place) = self.closed.front() else { return Ok(()) };
        let at = (place.offset - self.piece_offset) as usize;
        let end = at + place.length as usize;
        self.block = match self.piece.get(at..end) {
            Some(sealed) => {
                let contents = envelope::verify(self.table.owner, place.offset, sealed, BLOCK_BYTES);
                let Contents { kind, payload, raw_bytes } = contents.ok_or(LoadError::Damaged)?;
                if kind == compress::PLAIN {
                    Open::InPiece(end - payload.len()..end)
                } else {
                    self.raw.resize(raw_bytes, 0);
                    if !compress::decompress_into(kind, payload, &mut self.raw) {
                        return Err(LoadError::Damaged);
                    }
                    Open::InRaw
                }
            }
            None => {
                self.raw = self.table.read_block(place)?.into();
                Open::InRaw
            }
        };
        self.entry = 0;
        Ok(())
    }
}
