//! The hash index of a table: the positions of the entries of large slots, in the order of their keys' hashes.
//!
//! Neighbouring entries of one slot and database form a *run*. Each run is sorted by itself, and stored in *chunks*. Memory has only the
//! first hash of each chunk. The index is derived from the entries, so damage to it loses nothing.

use super::{KeyRef, Place, envelope};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Malformed, Reader, put_u64},
    knob,
    limits::{CELLS, SLOTS},
    records::key::{Database, StoredKey},
    records::storage::{HashSelection, LoadError},
    records::tree::{POINT_HASH_BITS, point_hash},
    records::{slot::Slot, version::DigestKey},
};
use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Version byte of the directory.
const VERSION: u8 = 1;
/// An item has, from its highest bits: the hash, the block counted from the run's first one, and the entry in the block.
const ITEM_BYTES: usize = 8;
const ENTRY_BITS: u32 = 16;
const HASH_SHIFT: u32 = u64::BITS - POINT_HASH_BITS;
/// Most items of a run. Each may have a block of its own.
const RUN_ITEMS: Knob = knob!(RUN_ITEMS, 1 << (HASH_SHIFT - ENTRY_BITS), 2..=16);
const CHUNK_ITEMS: Knob = knob!(CHUNK_ITEMS, 256, 1..=4);
/// Marks a collected hash whose entry is in the block after that of the previous one.
const NEXT_BLOCK: u32 = 1 << POINT_HASH_BITS;

/// The slots for which a table gets a hash index. To keep this small, the slots with the same index in other cells are included.
#[derive(Clone, Copy, Debug)]
pub struct IndexedSlots {
    digest_key: DigestKey,
    places: [u64; (SLOTS / CELLS / 64) as usize],
}

impl IndexedSlots {
    /// The slots must be slots for keys.
    pub(crate) fn new(digest_key: DigestKey, slots: impl Iterator<Item = Slot>) -> IndexedSlots {
        let mut indexed = IndexedSlots { digest_key, places: Default::default() };
        for place in slots.map(|slot| usize::from(slot.number() / CELLS)) {
            indexed.places[place / 64] |= 1 << (place % 64);
        }
        indexed
    }

    fn has(&self, slot: Slot) -> bool {
        let place = usize::from(slot.number() / CELLS);
        self.places.get(place / 64).is_some_and(|word| word >> (place % 64) & 1 == 1)
    }
}

/// Where an entry is in its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EntryPosition {
    pub(super) block: u32,
    pub(super) entry: u16,
}

/// The directory of a hash index.
pub(super) struct HashIndex {
    digest_key: DigestKey,
    /// In the order of their slots.
    runs: Vec<HashRun>,
    /// A chunk could not be read, so the index is not used any more.
    has_failed: AtomicBool,
}

struct HashRun {
    slot: Slot,
    database: Option<Database>,
    first_block: u32,
    items: usize,
    /// Where the first chunk begins. The others follow without gaps.
    offset: u64,
    first_hashes: Vec<u32>,
}

/// Collects the hashes while a table is written, in 4 bytes for each.
pub(super) struct HashIndexBuilder {
    slots: IndexedSlots,
    runs: Vec<CollectedRun>,
}

struct CollectedRun {
    slot: Slot,
    database: Option<Database>,
    first: EntryPosition,
    hashes: Vec<u32>,
}

impl HashIndexBuilder {
    pub(super) fn new(slots: IndexedSlots) -> HashIndexBuilder {
        HashIndexBuilder { slots, runs: Vec::new() }
    }

    /// Must be called for each entry of the table, in order.
    pub(super) fn add(&mut self, KeyRef { slot, key }: KeyRef<'_>, position: EntryPosition) {
        if !self.slots.has(slot) {
            return;
        }
        let (hash, database) = (point_hash(&self.slots.digest_key, key), StoredKey::parse(key).database());
        match self.runs.last_mut() {
            Some(run)
                if (run.slot, run.database) == (slot, database) && run.hashes.len() < RUN_ITEMS.get() =>
            {
                run.hashes.push(if position.entry == 0 { hash | NEXT_BLOCK } else { hash });
            }
            _ => self.runs.push(CollectedRun { slot, database, first: position, hashes: vec![hash] }),
        }
    }

    /// Writes the chunks. `write` must append one without compression, and return its offset. `None`: no entry is indexed.
    pub(super) fn finish(
        self,
        mut write: impl FnMut(&[u8]) -> io::Result<u64>,
    ) -> io::Result<Option<HashIndex>> {
        let mut runs = Vec::with_capacity(self.runs.len());
        for CollectedRun { slot, database, first, hashes } in self.runs {
            let (mut items, mut position) = (Vec::with_capacity(hashes.len()), u64::from(first.entry));
            for hash in hashes {
                if hash & NEXT_BLOCK != 0 {
                    position = position.next_multiple_of(1 << ENTRY_BITS);
                }
                items.push(u64::from(hash & !NEXT_BLOCK) << HASH_SHIFT | position);
                position += 1;
            }
            items.sort_unstable();
            let mut offset = u64::MAX;
            for chunk in items.chunks(CHUNK_ITEMS.get()) {
                let raw: Vec<u8> = chunk.iter().flat_map(|item| item.to_le_bytes()).collect();
                offset = offset.min(write(&raw)?);
            }
            let first_hashes =
                items.iter().step_by(CHUNK_ITEMS.get()).map(|item| (item >> HASH_SHIFT) as u32).collect();
            runs.push(HashRun {
                slot,
                database,
                first_block: first.block,
                items: items.len(),
                offset,
                first_hashes,
            });
        }
        Ok((!runs.is_empty()).then(|| HashIndex {
            digest_key: self.slots.digest_key,
            runs,
            has_failed: false.into(),
        }))
    }
}

impl HashIndex {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = [&[VERSION][..], &self.digest_key.0].concat();
        for run in &self.runs {
            out.extend_from_slice(&run.slot.number().to_le_bytes());
            Database::encode_optional(run.database, &mut out);
            [run.first_block.into(), run.items as u64, run.offset]
                .into_iter()
                .for_each(|it| put_u64(&mut out, it));
            out.extend(run.first_hashes.iter().flat_map(|hash| hash.to_le_bytes()));
        }
        out
    }

    pub(super) fn decode(section: Bytes) -> Result<HashIndex, Malformed> {
        let mut reader = Reader::new(section);
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        let (digest_key, mut runs) = (DigestKey(reader.array()?), Vec::new());
        while reader.remaining() > 0 {
            let slot = Slot::new(u16::from_le_bytes(reader.array()?)).ok_or(Malformed)?;
            let database = Database::decode_optional(&mut reader)?;
            let (first_block, items, offset) = (reader.u32()?, reader.u32()? as usize, reader.u64()?);
            let first_hashes =
                (0..items.div_ceil(CHUNK_ITEMS.get())).map(|_| reader.array().map(u32::from_le_bytes));
            let first_hashes = first_hashes.collect::<Result<_, _>>()?;
            runs.push(HashRun { slot, database, first_block, items, offset, first_hashes });
        }
        Ok(HashIndex { digest_key, runs, has_failed: false.into() })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.runs.iter().map(|run| size_of::<HashRun>() + size_of_val(&run.first_hashes[..])).sum()
    }

    /// Whether the index can be used for a slot.
    pub(super) fn covers(&self, slot: Slot) -> bool {
        !self.has_failed.load(Relaxed) && self.runs.binary_search_by_key(&slot, |run| run.slot).is_ok()
    }

    /// Offers the selected entries, in each run until `offer` returns false. Returns false if the index cannot tell them all.
    pub(super) fn find(
        &self,
        slot: Slot,
        selection: &HashSelection,
        mut read: impl FnMut(Place) -> Result<Bytes, LoadError>,
        offer: &mut impl FnMut(u32, EntryPosition) -> bool,
    ) -> bool {
        if !self.covers(slot) || self.digest_key != selection.digest_key {
            return false;
        }
        let mut runs =
            self.runs.iter().filter(|run| run.slot == slot && selection.scope.includes(run.database));
        let is_read = runs.all(|run| run.find(selection, &mut read, offer).is_ok());
        self.has_failed.fetch_or(!is_read, Relaxed);
        is_read
    }
}

impl HashRun {
    fn chunk(&self, number: usize) -> Place {
        let bytes = |items: usize| envelope::HEADER_BYTES + items.min(CHUNK_ITEMS.get()) * ITEM_BYTES;
        let offset = self.offset.saturating_add((number * bytes(CHUNK_ITEMS.get())) as u64);
        Place { number: 0, offset, length: bytes(self.items - number * CHUNK_ITEMS.get()) as u32 }
    }

    fn find(
        &self,
        selection: &HashSelection,
        mut read: impl FnMut(Place) -> Result<Bytes, LoadError>,
        offer: &mut impl FnMut(u32, EntryPosition) -> bool,
    ) -> Result<(), LoadError> {
        let chunks_before = |hash| self.first_hashes.partition_point(|first| *first < hash);
        for span in &selection.spans {
            for number in chunks_before(span.from).saturating_sub(1)..chunks_before(span.to) {
                let chunk = read(self.chunk(number))?;
                for item in chunk.as_chunks().0.iter().map(|item| u64::from_le_bytes(*item)) {
                    let hash = (item >> HASH_SHIFT) as u32;
                    let block =
                        self.first_block.saturating_add((item >> ENTRY_BITS) as u32 % RUN_ITEMS.real as u32);
                    if (span.from..span.to).contains(&hash)
                        && !offer(hash, EntryPosition { block, entry: item as u16 })
                    {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let slot = Slot::new(0x0102).unwrap();
        let first = EntryPosition { block: 7, entry: 3 };
        let runs = vec![CollectedRun { slot, database: None, first, hashes: vec![2, 1 | NEXT_BLOCK] }];
        let builder =
            HashIndexBuilder { slots: IndexedSlots::new(DigestKey([9; 16]), [slot].into_iter()), runs };
        let mut chunks = Vec::new();
        let index = builder.finish(|chunk| {
            chunks.extend_from_slice(chunk);
            Ok(100)
        });
        assert_eq!(chunks, [0, 0, 1, 0, 8, 0, 0, 0, 3, 0, 0, 0, 16, 0, 0, 0]);
        let directory = index.unwrap().unwrap().encode();
        assert_eq!(directory, [&[1][..], &[9; 16], &[2, 1, 255, 7, 2, 100, 1, 0, 0, 0]].concat());
        assert_eq!(HashIndex::decode(directory.clone().into()).unwrap().encode(), directory);
    }
}
