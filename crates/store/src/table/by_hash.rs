//! Finds a table's entries by the hashes of their keys, and reads an entry by its position. Without a usable hash index, all entries of
//! the slot are read.

use super::{
    ChunkCache, Entries, EntryPosition, KeyRef, Place, Table,
    block::{self, BlockValue},
    hash_index::HashIndex,
    index::Index,
};
use crate::drops::Drops;
use bytes::Bytes;
use clockwise_core::{
    records::slot::Slot,
    records::storage::{HashSelection, LoadError},
};
use std::sync::Arc;

impl Table {
    pub(super) fn hash_index(&self) -> Option<&HashIndex> {
        self.body.as_ref().ok()?.hash_index.as_ref()
    }

    /// Whether the table has a usable hash index for a slot.
    pub(crate) fn has_hash_index(&self, slot: Slot) -> bool {
        self.hash_index().is_some_and(|index| index.covers(slot))
    }

    /// Offers each selected entry with its hash, at least once. `offer` returns false if it needs no entry from that hash on.
    pub(crate) fn find_by_hash(
        self: &Arc<Table>,
        slot: Slot,
        selection: &HashSelection,
        chunks: &mut ChunkCache,
        offer: &mut impl FnMut(u32, EntryPosition) -> bool,
    ) -> Result<(), LoadError> {
        let read = |place| chunks.read(self, place);
        if self.hash_index().is_some_and(|index| index.find(slot, selection, read, offer))
            || self.lacks_slot(slot)
        {
            return Ok(());
        }
        let mut stream = self.stream_past(&Drops::default(), Some(KeyRef { slot, key: &[] }), Some(slot));
        let mut stored = Vec::new();
        while stream.advance(&mut stored)?
            && let Some(key) = KeyRef::parse(&stored).filter(|key| key.slot == slot)
        {
            if let Some(hash) = selection.hash_of(key.key) {
                offer(hash, stream.position());
            }
        }
        Ok(())
    }

    /// Prefetches the block of an entry from the disk, if its place is in memory.
    pub(crate) fn will_read_entry(&self, position: EntryPosition) {
        if let Ok(index @ Index::Flat(_)) = self.body().map(|body| &body.index) {
            index.place(position.block).into_iter().for_each(|place| self.will_read(place));
        }
    }

    /// The key of an entry, and its record unless the key is forgotten.
    pub(crate) fn read_entry(&self, position: EntryPosition) -> Result<(Bytes, Option<Bytes>), LoadError> {
        let (raw, mut stored) = (self.read_block(self.block_place(position.block)?)?, Vec::new());
        let record = match block::borrowed_entry(&raw, position.entry.into(), &mut stored)? {
            Some(BlockValue::Record(range)) => Some(Bytes::copy_from_slice(&raw[range])),
            Some(BlockValue::Forgotten) => None,
            None => return Err(LoadError::Damaged),
        };
        Ok((Bytes::copy_from_slice(KeyRef::parse(&stored).ok_or(LoadError::Damaged)?.key), record))
    }

    pub(super) fn block_place(&self, number: u32) -> Result<Place, LoadError> {
        let index = &self.body()?.index;
        let Index::Partitioned(list) = index else { return index.place(number).ok_or(LoadError::Damaged) };
        let partition = index.place(list.partition_of(number)).ok_or(LoadError::Damaged)?;
        Ok(list.numbered(number, &self.read_block(partition)?)?)
    }
}
