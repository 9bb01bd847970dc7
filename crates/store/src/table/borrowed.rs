//! Reads a block into buffers of the calling thread, for a caller that keeps only a small part of the block.

use super::{
    Place, Table,
    compress::{self, PLAIN},
    envelope::{self, Contents},
};
use crate::limits::BLOCK_BYTES;
use clockwise_core::{Knob, knob, records::storage::LoadError};
use std::cell::RefCell;

/// The largest buffer that a thread keeps, in bytes.
const KEPT_BYTES: Knob = knob!(KEPT_BYTES, 16 * 1024, 1..=256);

thread_local! {
    /// For the envelope and for the raw block. Both hold only zeros between two reads.
    static BUFFERS: RefCell<[Vec<u8>; 2]> = const { RefCell::new([Vec::new(), Vec::new()]) };
}

impl Table {
    /// Like [`Table::read_block`], but only lends the block to `take`.
    pub(crate) fn with_block<T>(
        &self,
        place: Place,
        take: impl FnOnce(&[u8]) -> Result<T, LoadError>,
    ) -> Result<T, LoadError> {
        BUFFERS.with_borrow_mut(|[sealed, raw]| {
            let result = self.read_into(place, sealed, raw).and_then(take);
            for buffer in [sealed, raw] {
                // The thread may sleep for long, and values that are deleted meanwhile must not stay in memory.
                if buffer.capacity() > KEPT_BYTES.get() { *buffer = Vec::new() } else { buffer.fill(0) }
            }
            result
        })
    }

    fn read_into<'a>(
        &self,
        place: Place,
        sealed: &'a mut Vec<u8>,
        raw: &'a mut Vec<u8>,
    ) -> Result<&'a [u8], LoadError> {
        self.read(place.offset, place.length as usize, sealed)?;
        let Contents { kind, payload, raw_bytes } =
            envelope::verify(self.owner, place.offset, sealed, BLOCK_BYTES).ok_or(LoadError::Damaged)?;
        if kind == PLAIN {
            return Ok(payload);
        }
        raw.resize(raw_bytes, 0);
        if compress::decompress_into(kind, payload, raw) { Ok(raw) } else { Err(LoadError::Damaged) }
    }
}
