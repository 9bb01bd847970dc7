//! The chunks of hash indexes that the last page of a listing has used.
//!
//! A page needs a chunk of each run, but only a few items of it if the slot has hundreds of runs. The next page needs the same chunks.

use super::{Place, Table};
use bytes::Bytes;
use clockwise_core::{Knob, knob, records::storage::LoadError};
use std::collections::BTreeMap;

/// Most chunks that are kept of a page: 4 MiB, and enough for a slot of a billion keys.
const KEPT_CHUNKS: Knob = knob!(KEPT_CHUNKS, 2_048, 1..=8);

/// By [`Table::owner`] and offset.
#[derive(Default)]
pub(crate) struct ChunkCache {
    of_last_page: BTreeMap<(u64, u64), Bytes>,
    of_this_page: BTreeMap<(u64, u64), Bytes>,
}

impl ChunkCache {
    pub(super) fn read(&mut self, table: &Table, place: Place) -> Result<Bytes, LoadError> {
        let at = (table.owner, place.offset);
        let kept = self.of_last_page.remove(&at).or_else(|| self.of_this_page.get(&at).cloned());
        let chunk = kept.map_or_else(|| table.read_block(place), Ok)?;
        if self.of_this_page.len() < KEPT_CHUNKS.get() {
            self.of_this_page.insert(at, chunk.clone());
        }
        Ok(chunk)
    }

    pub(crate) fn end_page(&mut self) {
        self.of_last_page = std::mem::take(&mut self.of_this_page);
    }
}
