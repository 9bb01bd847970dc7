//! Reads a block into buffers of the calling thread, for a caller that keeps only a small part of the block.

use super::{
    Place, Table,
    compress::{self, PLAIN},
    envelope::{self, Contents},
    page_cache::MOST_BYTES,
};
use crate::{disk::DiskFile, limits::BLOCK_BYTES};
use clockwise_core::{Knob, knob, records::storage::LoadError};
use std::cell::RefCell;

/// The largest buffer that a thread keeps, in bytes.
const KEPT_BYTES: Knob = knob!(KEPT_BYTES, 16 * 1024, 1..=256);

thread_local! {
    /// For the envelope and for the raw block. Both hold only zeros between two reads.
    static BUFFERS: RefCell<[Vec<u8>; 2]> = const { RefCell::new([Vec::new(), Vec::new()]) };
}

impl Table {
    /// The file, the offset and the length of a block.
    pub(crate) fn extent(&self, place: Place) -> Option<(&dyn DiskFile, u64, usize)> {
        Some((&*self.body().ok()?.file, place.offset, place.length as usize))
    }

    /// Like [`Table::read_block`], but only lends the block to `take`. `fetched`: its [extent](Table::extent), if the caller has read that.
    pub(crate) fn with_block<T>(
        &self,
        place: Place,
        fetched: Option<&[u8]>,
        take: impl FnOnce(&[u8]) -> Result<T, LoadError>,
    ) -> Result<T, LoadError> {
        BUFFERS.with_borrow_mut(|[sealed, raw]| {
            let result = match fetched {
                // This is the thread of a shard.
                Some(sealed) => self.unseal(place, sealed, raw, MOST_BYTES.get()),
                None => self
                    .read(place.offset, place.length as usize, sealed)
                    .and_then(|()| self.unseal(place, sealed, raw, BLOCK_BYTES)),
            };
            let result = result.and_then(take);
            for buffer in [sealed, raw] {
                // The thread may sleep for long, and values that are deleted meanwhile must not stay in memory.
                if buffer.capacity() > KEPT_BYTES.get() { *buffer = Vec::new() } else { buffer.fill(0) }
            }
            result
        })
    }

    fn unseal<'a>(
        &self,
        place: Place,
        sealed: &'a [u8],
        raw: &'a mut Vec<u8>,
        most_bytes: usize,
    ) -> Result<&'a [u8], LoadError> {
        let Contents { kind, payload, raw_bytes } =
            envelope::verify(self.owner, place.offset, sealed, most_bytes).ok_or(LoadError::Damaged)?;
        if kind == PLAIN {
            return Ok(payload);
        }
        raw.resize(raw_bytes, 0);
        if compress::decompress_into(kind, payload, raw) { Ok(raw) } else { Err(LoadError::Damaged) }
    }
}
