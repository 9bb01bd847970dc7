//! The large records of a memtable. Readers share their memory instead of copying it, so they never change in place.
//!
//! The first record of a key goes into a chunk, with other records that are written at about the same time, and needs no allocation. A
//! record that replaces another one gets its own allocation, so that it can be freed as soon as it is replaced itself. So chunks contain at
//! most one outdated record for each key. A chunk stays in memory as long as anything uses one of its records.

use bytes::{Bytes, BytesMut};
use clockwise_core::{Knob, knob};

/// Sizes of the smallest and the largest chunk, in bytes. They are chosen like the sizes of the arena's blocks.
const CHUNK_BYTES: (usize, usize) = (4 << 10, 32 << 10);
/// A new chunk has about 1/`CHUNKS` of the size of all records, so that the unused rest of the last chunk does not matter.
const CHUNKS: usize = 16;
/// A record gets its own allocation if it is longer than 1/`LEAST_IN_CHUNK` of a chunk.
const LEAST_IN_CHUNK: usize = 4;
/// Overhead of a record, in bytes: its item in the list, and the allocator's header.
const OVERHEAD_BYTES: usize = 56;
/// The list is in pieces of this many records, so that it is never copied as a whole.
const PIECE: Knob = knob!(PIECE, 512, 1..=4);

#[derive(Default)]
struct Large {
    record: Bytes,
    /// The record shares a chunk, so its memory is not freed when it is removed.
    in_chunk: bool,
}

/// Large records, by number.
#[derive(Default)]
pub(super) struct LargeRecords {
    pieces: Vec<Vec<Large>>,
    /// The numbers of removed records.
    free: Vec<u32>,
    /// The rest of the chunk that is being filled.
    chunk: BytesMut,
    bytes: usize,
}

impl LargeRecords {
    /// The memory of the records, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub(super) fn get(&self, number: u32) -> &Bytes {
        &self.pieces[number as usize / PIECE.get()][number as usize % PIECE.get()].record
    }

    fn get_mut(&mut self, number: u32) -> &mut Large {
        &mut self.pieces[number as usize / PIECE.get()][number as usize % PIECE.get()]
    }

    /// Copies a record, and returns its number. `is_first`: the memtable has had no other record of its key.
    pub(super) fn add(&mut self, record: &[u8], is_first: bool) -> u32 {
        self.bytes += record.len() + OVERHEAD_BYTES;
        let large = match is_first.then(|| self.pack(record)).flatten() {
            Some(record) => Large { record, in_chunk: true },
            None => Large { record: Bytes::copy_from_slice(record), in_chunk: false },
        };
        if let Some(number) = self.free.pop() {
            *self.get_mut(number) = large;
            return number;
        }
        if self.pieces.last().is_none_or(|piece| piece.len() == PIECE.get()) {
            self.pieces.push(Vec::new());
        }
        let last = self.pieces.len() - 1;
        self.pieces[last].push(large);
        (last * PIECE.get() + self.pieces[last].len() - 1) as u32
    }

    /// Copies a record into a chunk, unless it is too long for one.
    fn pack(&mut self, record: &[u8]) -> Option<Bytes> {
        if record.len() > self.chunk.capacity() {
            let bytes = 1 << (self.bytes / CHUNKS).clamp(CHUNK_BYTES.0, CHUNK_BYTES.1).ilog2();
            if record.len() > bytes / LEAST_IN_CHUNK {
                return None;
            }
            self.bytes += self.chunk.capacity();
            self.chunk = BytesMut::with_capacity(bytes);
        }
        self.chunk.extend_from_slice(record);
        Some(self.chunk.split().freeze())
    }

    pub(super) fn remove(&mut self, number: u32) {
        let Large { record, in_chunk } = std::mem::take(self.get_mut(number));
        self.bytes -= OVERHEAD_BYTES + if in_chunk { 0 } else { record.len() };
        self.free.push(number);
    }

    /// The records, to be freed one by one.
    pub(super) fn into_records(self) -> impl Iterator<Item = Bytes> {
        self.pieces.into_iter().flatten().map(|large| large.record)
    }
}
