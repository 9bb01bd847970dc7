//! Collects the entries of one block and writes its raw form. The shared prefixes are known only when the last key is
//! there, so keys and records are kept separately until then.

use super::{FORGOTTEN, HEADER_BYTES, KeyRef, PLACE_BYTES, shared::Sharing, tag};
use clockwise_core::{base::varint::put_u64, limits::CELLS};

/// With this many bytes of entries, counted without sharing, a block is full, because offsets have 16 bits.
const MOST_BYTES: usize = 60_000;
/// Most bytes that an entry takes besides key and record: first byte, slot, length of the key, place.
const ENTRY_BYTES: usize = 9;

/// Collects entries.
#[derive(Default)]
pub(in super::super) struct BlockBuilder {
    keys: Vec<u8>,
    records: Vec<u8>,
    entries: Vec<BlockEntry>,
    sharing: Sharing,
    raw: Vec<u8>,
}

struct BlockEntry {
    key_end: u32,
    record_end: u32,
    slot: u16,
    tag: u16,
    /// The group of keys with the same prefix, as [`Sharing`] numbers it.
    group: u8,
    forgotten: bool,
}

impl BlockBuilder {
    /// Adds an entry. All entries must be of one cell and come in order.
    pub(in super::super) fn add(&mut self, key: KeyRef<'_>, hash: u64, value: Option<&[u8]>) {
        let group = self.sharing.place(&self.keys, key.key);
        self.keys.extend_from_slice(key.key);
        self.records.extend_from_slice(value.unwrap_or_default());
        self.entries.push(BlockEntry {
            key_end: self.keys.len() as u32,
            record_end: self.records.len() as u32,
            slot: key.slot.number(),
            tag: tag(hash),
            group,
            forgotten: value.is_none(),
        });
    }

    /// The raw length of the block so far, in bytes, or a little more.
    fn len(&self) -> usize {
        self.plain_bytes() - self.sharing.saved_bytes()
    }

    fn plain_bytes(&self) -> usize {
        self.keys.len() + self.records.len() + ENTRY_BYTES * self.entries.len() + HEADER_BYTES
    }

    /// Whether the block must be finished before another entry is added.
    pub(in super::super) fn is_full(&self, target_bytes: usize) -> bool {
        self.len() >= target_bytes || self.plain_bytes() >= MOST_BYTES
    }

    pub(in super::super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Completes the raw block. [`BlockBuilder::clear`] begins the next one.
    pub(in super::super) fn finish(&mut self) -> &[u8] {
        let numbers = self.sharing.numbers();
        let first_slot = self.entries.first().map_or(0, |entry| entry.slot);
        let count = u16::try_from(self.entries.len()).expect("it was finished when it was full");
        let raw = &mut self.raw;
        raw.clear();
        raw.extend_from_slice(&count.to_le_bytes());
        raw.extend_from_slice(&first_slot.to_le_bytes());
        raw.extend_from_slice(&[self.sharing.count(), 0, 0, 0]);
        raw.resize(HEADER_BYTES + PLACE_BYTES * self.entries.len(), 0);
        self.sharing.write(&self.keys, raw);
        let (mut key_at, mut record_at) = (0, 0);
        for (at, entry) in self.entries.iter().enumerate() {
            let start = u16::try_from(raw.len()).expect("it was finished when it was full");
            let place = HEADER_BYTES + PLACE_BYTES * at;
            raw[place..place + 2].copy_from_slice(&entry.tag.to_le_bytes());
            raw[place + 2..place + PLACE_BYTES].copy_from_slice(&start.to_le_bytes());
            let (number, shared) = numbers[usize::from(entry.group)];
            let rest = &self.keys[key_at + shared..entry.key_end as usize];
            raw.push(number | if entry.forgotten { FORGOTTEN } else { 0 });
            put_u64(raw, u64::from((entry.slot - first_slot) / CELLS));
            put_u64(raw, rest.len() as u64);
            raw.extend_from_slice(rest);
            raw.extend_from_slice(&self.records[record_at..entry.record_end as usize]);
            (key_at, record_at) = (entry.key_end as usize, entry.record_end as usize);
        }
        raw
    }

    pub(in super::super) fn clear(&mut self) {
        self.keys.clear();
        self.records.clear();
        self.entries.clear();
        self.sharing = Sharing::default();
    }
}

const _: () = assert!(
    MOST_BYTES + super::MOST_SHARED * (super::SHARED_BYTES + 2) <= u16::MAX as usize,
    "where the last entry begins has 16 bits"
);
