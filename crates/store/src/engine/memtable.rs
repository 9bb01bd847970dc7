//! The newest changes of a cell, in memory: a hash table by slot and key, which is sorted only when it is flushed. A
//! separate list says which keys belong to which slot. A memtable knows nothing of the log and of tables.
//!
//! A lookup mostly waits for main memory, so it visits only two places: a bucket of the [`index`], and the entry in the
//! [`arena`]. An entry is a header, the key and the record. A record of about the same length replaces it in place, so
//! readers get a copy. [`large`] records are kept apart and shared.

mod arena;
mod by_hash;
mod by_key;
mod index;
mod large;
mod slots;
mod sorted;
#[cfg(test)]
mod tests;

use crate::table::KeyRef;
use arena::{Arena, Place, size_for};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::{copies::Copies, ids::Lsn},
    knob,
    records::slot::Slot,
};
use index::Index;
use large::LargeRecords;

pub(crate) use by_hash::HashOrders;
pub(crate) use by_key::{KeyCursor, KeyOrders};

/// How many entries one step of the engine may visit. That takes about a millisecond.
pub(crate) const FEW_ENTRIES: Knob = knob!(FEW_ENTRIES, 4_096, 1..=16);
/// The largest size at which a memtable may be closed, in bytes. An arena can address four times as much.
pub(crate) const MOST_BYTES: u64 = 16 << 30;

/// What an entry costs outside the arena, in bytes: up to three buckets, one item in the list of its slot, and one in the
/// sorted list of a flush.
const ENTRY_OVERHEAD_BYTES: usize = 48;
/// The longest record that is stored inline in its entry, in bytes.
const INLINE_BYTES: Knob<u32> = knob!(INLINE_BYTES, 512, 16..=128);
const HEADER_BYTES: usize = 16;

pub(crate) struct Memtable {
    /// The keys of clients, and those of the slots for hints. The second index mostly holds a few short-lived proposals, and so stays in
    /// the processor's cache.
    indexes: [Index; 2],
    arena: Arena,
    large: LargeRecords,
    slots: slots::Slots,
    last: Lsn,
}

/// What comes before the key of an entry.
#[derive(Clone, Copy)]
struct EntryHeader {
    lsn: Lsn,
    slot: u16,
    key_bytes: u16,
    contents: RecordPlace,
}

/// Where the record of an entry is.
#[derive(Clone, Copy)]
enum RecordPlace {
    /// After the key, with this length.
    Inline(u32),
    /// Among the large records, with this number.
    Large(u32),
    Forgotten,
}

impl EntryHeader {
    #[inline]
    fn read(entry: &[u8]) -> EntryHeader {
        let bits = u128::from_le_bytes(*entry.first_chunk().expect("an entry begins with its header"));
        let contents = match (bits >> 96) as u32 {
            length if length <= INLINE_BYTES.get() => RecordPlace::Inline(length),
            u32::MAX => RecordPlace::Forgotten,
            above => RecordPlace::Large(above - INLINE_BYTES.get() - 1),
        };
        EntryHeader {
            lsn: Lsn(bits as u64),
            slot: (bits >> 64) as u16,
            key_bytes: (bits >> 80) as u16,
            contents,
        }
    }

    #[inline]
    fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let contents = match self.contents {
            RecordPlace::Inline(length) => length,
            RecordPlace::Forgotten => u32::MAX,
            RecordPlace::Large(number) => INLINE_BYTES.get() + 1 + number,
        };
        let high = u64::from(contents) << 32 | u64::from(self.key_bytes) << 16 | u64::from(self.slot);
        (u128::from(high) << 64 | u128::from(self.lsn.0)).to_le_bytes()
    }

    #[inline]
    fn key_end(self) -> usize {
        HEADER_BYTES + usize::from(self.key_bytes)
    }

    #[inline]
    fn end(self) -> usize {
        self.key_end() + if let RecordPlace::Inline(length) = self.contents { length as usize } else { 0 }
    }
}

/// The newest change of a key.
#[derive(Clone, Copy)]
pub(crate) struct MemtableEntry<'a> {
    header: EntryHeader,
    bytes: &'a [u8],
    large: &'a LargeRecords,
}

impl<'a> MemtableEntry<'a> {
    #[inline]
    pub(crate) fn key(&self) -> KeyRef<'a> {
        let slot = Slot::stored(self.header.slot).expect("it was put with a slot");
        KeyRef { slot, key: &self.bytes[HEADER_BYTES..self.header.key_end()] }
    }

    /// The position of the change.
    #[inline]
    pub(crate) fn lsn(&self) -> Lsn {
        self.header.lsn
    }

    /// The record; `None` if the key was forgotten.
    #[inline]
    pub(crate) fn record(&self) -> Option<&'a [u8]> {
        match self.header.contents {
            RecordPlace::Inline(_) => Some(&self.bytes[self.header.key_end()..self.header.end()]),
            RecordPlace::Large(number) => Some(self.large.get(number)),
            RecordPlace::Forgotten => None,
        }
    }

    /// Like [`MemtableEntry::record`], but the result is not affected by later changes of the memtable.
    #[inline]
    pub(crate) fn owned_record(&self, copies: &mut Copies) -> Option<Bytes> {
        match self.header.contents {
            RecordPlace::Large(number) => Some(self.large.get(number).clone()),
            _ => self.record().map(|record| copies.of(record)),
        }
    }
}

/// The allocations of a memtable that is taken apart. Each step frees one, and returns about how many entries and how
/// many bytes that was.
pub(crate) type Freeing = Box<dyn Iterator<Item = (usize, usize)> + Send + Sync>;

/// The hash of a key in a memtable. The seed does not influence what is written to disk.
#[inline]
pub(crate) fn hash(seed: u64, key: KeyRef<'_>) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(key.key, seed ^ u64::from(key.slot.number()))
}

#[inline]
fn index_of(slot: Slot) -> usize {
    usize::from(slot.keeps_hints())
}

impl Memtable {
    pub(crate) fn new() -> Memtable {
        let (arena, large, slots) = Default::default();
        Memtable { indexes: [Index::new(), Index::new()], arena, large, slots, last: Lsn(0) }
    }

    /// The position of the last change; 0 if there is none.
    pub(crate) fn last(&self) -> Lsn {
        self.last
    }

    /// The memory of the memtable, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.arena.bytes() + self.large.bytes() + self.len() * ENTRY_OVERHEAD_BYTES
    }

    pub(crate) fn len(&self) -> usize {
        self.indexes[0].len() + self.indexes[1].len()
    }

    /// Whether there was no change at all, so that there is nothing to flush.
    #[inline]
    pub(crate) fn is_untouched(&self) -> bool {
        self.last.0 == 0
    }

    /// Notes the position of a change that leaves no entry, such as a change of slot metadata.
    pub(crate) fn touch(&mut self, lsn: Lsn) {
        self.last = lsn;
    }

    #[inline]
    fn entry(&self, place: Place) -> MemtableEntry<'_> {
        let bytes = self.arena.at(place);
        MemtableEntry { header: EntryHeader::read(bytes), bytes, large: &self.large }
    }

    #[inline]
    fn find(&self, hash: u64, key: KeyRef<'_>) -> Option<Place> {
        self.indexes[index_of(key.slot)].places(hash).find(|place| self.entry(*place).key() == key)
    }

    /// The newest change of a key.
    #[inline]
    pub(crate) fn get(&self, hash: u64, key: KeyRef<'_>) -> Option<MemtableEntry<'_>> {
        self.find(hash, key).map(|place| self.entry(place))
    }

    /// Prefetches the bucket, which a lookup visits first.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64) {
        self.indexes[0].prefetch(hash);
    }

    /// Prefetches the entry, which a lookup visits second. False: the key is not here.
    #[inline]
    pub(crate) fn prefetch_entry(&self, hash: u64) -> bool {
        self.indexes[0].places(hash).next().inspect(|place| self.arena.prefetch(*place)).is_some()
    }

    /// Puts a record, or a deletion marker if `record` is `None`.
    #[inline]
    pub(crate) fn put(&mut self, hash: u64, key: KeyRef<'_>, record: Option<&[u8]>, lsn: Lsn) {
        self.put_noting(hash, key, record, lsn, slots::Slots::note);
    }

    /// Puts the record of a key that has none, neither here nor in older memtables and tables.
    pub(crate) fn put_new(&mut self, hash: u64, key: KeyRef<'_>, record: &[u8], lsn: Lsn) {
        self.put_noting(hash, key, Some(record), lsn, slots::Slots::note_removable);
    }

    /// Removes a key. If [`Memtable::put_new`] has added its entry, there is nothing to hide, and no deletion marker is left.
    pub(crate) fn remove(&mut self, hash: u64, key: KeyRef<'_>, lsn: Lsn) {
        let mut places = self.places_in(key.slot, hash);
        // The list of the slot knows only hashes, so it cannot tell two keys with the same hash apart.
        let only = places.next().filter(|place| places.next().is_none() && self.entry(*place).key() == key);
        drop(places);
        if let Some(place) = only
            && self.slots.remove(key.slot, hash)
        {
            let size = self.remove_record(place);
            self.remove_key(key.slot, hash, place, size);
            self.last = lsn;
        } else {
            self.put(hash, key, None, lsn);
        }
    }

    /// `note` lists the key under its slot, if the key has no entry yet.
    #[inline]
    fn put_noting(
        &mut self,
        hash: u64,
        key: KeyRef<'_>,
        record: Option<&[u8]>,
        lsn: Lsn,
        note: impl FnOnce(&mut slots::Slots, Slot, u64),
    ) {
        self.last = lsn;
        let old = self.find(hash, key).map(|place| (place, self.remove_record(place)));
        let (contents, inline) = match record {
            None => (RecordPlace::Forgotten, &[][..]),
            Some(record) if record.len() <= INLINE_BYTES.get() as usize => {
                (RecordPlace::Inline(record.len() as u32), record)
            }
            Some(record) => (RecordPlace::Large(self.large.add(record, old.is_none())), &[][..]),
        };
        let header = EntryHeader { lsn, slot: key.slot.number(), key_bytes: key.key.len() as u16, contents };
        let size = size_for(header.end());
        let place = match old {
            Some((place, old_size)) if old_size == size => place,
            Some((place, old_size)) => {
                self.remove_key(key.slot, hash, place, old_size);
                self.add_key(hash, key, size)
            }
            None => {
                note(&mut self.slots, key.slot, hash);
                self.add_key(hash, key, size)
            }
        };
        let entry = &mut self.arena.at_mut(place)[..size];
        entry[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
        entry[header.key_end()..header.end()].copy_from_slice(inline);
        // Wipes what is left of a longer, replaced record.
        entry[header.end()..].fill(0);
    }

    fn add_key(&mut self, hash: u64, key: KeyRef<'_>, size: usize) -> Place {
        let place = self.arena.take(size);
        self.arena.at_mut(place)[HEADER_BYTES..][..key.key.len()].copy_from_slice(key.key);
        self.indexes[index_of(key.slot)].insert(hash, place);
        place
    }

    fn remove_key(&mut self, slot: Slot, hash: u64, place: Place, size: usize) {
        self.indexes[index_of(slot)].remove(hash, place);
        self.arena.give_back(place, size);
    }

    /// Frees the record of an entry that is about to be replaced or removed. Returns the size of the entry's place.
    #[inline]
    fn remove_record(&mut self, place: Place) -> usize {
        let header = self.entry(place).header;
        if let RecordPlace::Large(number) = header.contents {
            self.large.remove(number);
        }
        size_for(header.end())
    }

    /// The places of a slot's entries that may have this hash.
    fn places_in(&self, slot: Slot, hash: u64) -> impl Iterator<Item = Place> {
        self.indexes[index_of(slot)]
            .places(hash)
            .filter(move |place| self.entry(*place).header.slot == slot.number())
    }

    /// Removes all entries of a slot. The caller must hide the slot's entries in older memtables and in tables.
    pub(crate) fn drop_slot(&mut self, slot: Slot, lsn: Lsn) {
        // There is one hash for each entry, even if two are the same.
        for hash in self.slots.take(slot) {
            let place = self.places_in(slot, hash).next().expect("a key goes only with its slot");
            let size = self.remove_record(place);
            self.remove_key(slot, hash, place, size);
        }
        self.last = lsn;
    }

    /// Takes the memtable apart, so that it can be freed in small steps.
    pub(crate) fn into_freeing(self) -> Freeing {
        let mean_bytes =
            self.arena.bytes().div_ceil(self.len().max(1)).clamp(HEADER_BYTES, INLINE_BYTES.get() as usize);
        let blocks =
            self.arena.into_blocks().into_iter().map(move |block| (block.len() / mean_bytes, block.len()));
        Box::new(blocks.chain(self.large.into_records().map(|record| (1, record.len()))))
    }

    /// All entries, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = MemtableEntry<'_>> {
        self.indexes.iter().flat_map(Index::iter).map(|place| self.entry(place))
    }

    /// Makes the next searches for slots quick.
    pub(crate) fn expect_scans(&mut self) {
        self.slots.sort_fresh();
    }

    /// How many entries a slot has.
    pub(crate) fn count_of(&self, slot: Slot) -> usize {
        self.slots.count(slot)
    }

    /// All entries of a slot, in no particular order.
    pub(crate) fn of_slot(&self, slot: Slot) -> impl Iterator<Item = MemtableEntry<'_>> {
        self.places_of(slot).into_iter().map(|place| self.entry(place))
    }

    fn places_of(&self, slot: Slot) -> Vec<Place> {
        let mut places: Vec<Place> =
            self.slots.of(slot).into_iter().flat_map(|hash| self.places_in(slot, hash)).collect();
        // The index keeps half of each hash, so two hashes may lead to the same entries.
        places.sort_unstable();
        places.dedup();
        places
    }

    /// All entries, in the order (slot, key).
    pub(crate) fn sorted(&self) -> impl Iterator<Item = MemtableEntry<'_>> {
        sorted::Sorted::new(self)
    }
}
