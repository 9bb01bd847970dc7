//! The raw form of a block. First comes the number of entries. Then follow, for each entry, a tag from the hash of its
//! key and the offset at which it begins. Then come the prefixes that several keys share, and then the entries in the
//! order of their keys.
//!
//! A lookup compares the tags, and then usually a single key, which is a shared prefix and a rest. If several keys have the same tag, each
//! of them is compared. What a lookup reads first is at the beginning of the block and close together, so that the processor needs few
//! cache lines for it.
//!
//! Data blocks and the partitions of a large index have the same form.

use super::KeyRef;
use bytes::Bytes;
use clockwise_core::{
    limits::CELLS,
    records::{slot::Slot, storage::LoadError},
};
use std::{cmp::Ordering, ops::Range};

mod builder;
mod shared;

pub(super) use builder::BlockBuilder;

/// The value of a table's entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TableValue {
    /// Its record.
    Record(Bytes),
    /// A deletion marker: the key has no record, whatever older tables contain.
    Forgotten,
}

/// Like [`TableValue`], for a block that is only borrowed.
pub(crate) enum BlockValue {
    /// Where the record is in the block.
    Record(Range<usize>),
    Forgotten,
}

impl BlockValue {
    fn shared_with(self, block: &Bytes) -> TableValue {
        match self {
            BlockValue::Record(range) => TableValue::Record(block.slice(range)),
            BlockValue::Forgotten => TableValue::Forgotten,
        }
    }
}

/// The block does not follow the format, although its checksum is right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Malformed;

impl From<Malformed> for LoadError {
    fn from(_: Malformed) -> LoadError {
        LoadError::Damaged
    }
}

/// Bytes before the places: number of entries (2), first slot (2), number of shared prefixes (1), zeros.
const HEADER_BYTES: usize = 8;
/// Bytes of an entry's place: tag (2), offset of the entry (2).
const PLACE_BYTES: usize = 4;
/// The bit in an entry's first byte that says that the key is forgotten.
const FORGOTTEN: u8 = 0x80;
/// Most shared prefixes of a block. Number 0 is the empty prefix, which is not stored.
const MOST_SHARED: usize = 7;
/// Longest shared prefix, in bytes.
const SHARED_BYTES: usize = 255;

/// The part of a key's hash that a block keeps.
#[inline]
fn tag(hash: u64) -> u16 {
    (hash >> 48) as u16
}

/// Where the parts of a raw block are.
#[derive(Clone, Copy)]
struct Shape<'a> {
    block: &'a [u8],
    count: usize,
    /// Where the places end. Here begins the list that says where each shared prefix ends.
    ends_at: usize,
    /// Where the first shared prefix begins.
    shared_at: usize,
    first_slot: u16,
}

/// The key of an entry, in its parts.
#[derive(Clone, Copy)]
struct EntryKey<'a> {
    slot: u16,
    shared: &'a [u8],
    rest: &'a [u8],
    forgotten: bool,
    /// Where its record begins and ends.
    record: (usize, usize),
}

impl<'a> Shape<'a> {
    #[inline]
    fn of(block: &'a [u8]) -> Result<Shape<'a>, Malformed> {
        let header: &[u8; HEADER_BYTES] = block.first_chunk().ok_or(Malformed)?;
        let count = usize::from(u16::from_le_bytes([header[0], header[1]]));
        let ends_at = HEADER_BYTES + PLACE_BYTES * count;
        let shared_at = ends_at + 2 * usize::from(header[4]);
        let first_slot = u16::from_le_bytes([header[2], header[3]]);
        if shared_at > block.len() {
            return Err(Malformed);
        }
        Ok(Shape { block, count, ends_at, shared_at, first_slot })
    }

    #[inline]
    fn u16(&self, at: usize) -> usize {
        usize::from(u16::from_le_bytes([self.block[at], self.block[at + 1]]))
    }

    /// The tags and offsets of all entries.
    #[inline]
    fn places(&self) -> &'a [u8] {
        &self.block[HEADER_BYTES..self.ends_at]
    }

    /// The shared prefix with this number.
    #[inline]
    fn shared(&self, number: usize) -> Result<&'a [u8], Malformed> {
        if number == 0 {
            return Ok(&[]);
        }
        let at = self.ends_at + 2 * (number - 1);
        if at >= self.shared_at {
            return Err(Malformed);
        }
        let start = if number == 1 { 0 } else { self.u16(at - 2) };
        self.block[self.shared_at..].get(start..self.u16(at)).ok_or(Malformed)
    }

    /// The parts of an entry. Its number must be below `count`.
    #[inline]
    fn key(&self, entry: usize) -> Result<EntryKey<'a>, Malformed> {
        let at = HEADER_BYTES + PLACE_BYTES * entry + 2;
        let end = if entry + 1 < self.count { self.u16(at + PLACE_BYTES) } else { self.block.len() };
        let mut at = self.u16(at);
        let bytes = self.block.get(..end).ok_or(Malformed)?;
        let head = *bytes.get(at).ok_or(Malformed)?;
        at += 1;
        let step = get_varint(bytes, &mut at)?;
        let length = get_varint(bytes, &mut at)? as usize;
        let record = at.checked_add(length).filter(|&rest_end| rest_end <= end).ok_or(Malformed)?;
        let slot =
            step.checked_mul(u64::from(CELLS)).and_then(|step| step.checked_add(self.first_slot.into()));
        let slot = slot.and_then(|slot| u16::try_from(slot).ok()).ok_or(Malformed)?;
        Ok(EntryKey {
            slot,
            shared: self.shared(usize::from(head & !FORGOTTEN))?,
            rest: &bytes[at..record],
            forgotten: head & FORGOTTEN != 0,
            record: (record, end),
        })
    }

    /// The first entry for which `is_before` is false; the number of entries if there is none.
    fn partition_point(&self, is_before: impl Fn(EntryKey<'_>) -> bool) -> Result<usize, Malformed> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = (low + high) / 2;
            if is_before(self.key(middle)?) { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }
}

impl EntryKey<'_> {
    #[inline]
    fn is(&self, key: KeyRef<'_>) -> bool {
        let shared = self.shared.len();
        self.slot == key.slot.number()
            && key.key.len() == shared + self.rest.len()
            && key.key[shared..] == *self.rest
            && key.key[..shared] == *self.shared
    }

    /// Compares this key with another one.
    fn cmp(&self, key: KeyRef<'_>) -> Ordering {
        self.slot.cmp(&key.slot.number()).then_with(|| match key.key.split_at_checked(self.shared.len()) {
            Some((front, rest)) => self.shared.cmp(front).then_with(|| self.rest.cmp(rest)),
            // The other key is shorter than the prefix. If the prefix begins with it, this key is longer, and so
            // greater.
            None => self.shared.cmp(key.key),
        })
    }

    /// Replaces the contents of `out` by the stored form of the key.
    fn store(&self, out: &mut Vec<u8>) {
        out.clear();
        out.extend_from_slice(&self.slot.to_be_bytes());
        out.extend_from_slice(self.shared);
        out.extend_from_slice(self.rest);
    }

    #[inline]
    fn value(&self) -> BlockValue {
        if self.forgotten { BlockValue::Forgotten } else { BlockValue::Record(self.record.0..self.record.1) }
    }
}

/// Searches a block for a key. `Ok(None)` if it is not there. `hash` must be the key's [`super::hash`].
#[inline]
pub fn find_in_block(block: &Bytes, key: KeyRef<'_>, hash: u64) -> Result<Option<TableValue>, LoadError> {
    Ok(find_value(block, key, hash)?.map(|value| value.shared_with(block)))
}

/// Like [`find_in_block`], for a block that is only borrowed.
#[inline]
pub(crate) fn find_value(block: &[u8], key: KeyRef<'_>, hash: u64) -> Result<Option<BlockValue>, LoadError> {
    let shape = Shape::of(block)?;
    let wanted = tag(hash);
    let look = |entry: usize| -> Result<Option<BlockValue>, Malformed> {
        let found = shape.key(entry)?;
        Ok(found.is(key).then(|| found.value()))
    };
    // Compares two places at a time. A half is zero if its tag matches. If the lower half is zero, the upper one may count as
    // zero by mistake, so the tags themselves are compared afterwards.
    const ONES: u64 = 0x0000_0001_0000_0001;
    let pattern = u64::from(wanted) * ONES;
    let (pairs, odd) = shape.places().as_chunks::<{ 2 * PLACE_BYTES }>();
    let mut entry = 0;
    for pair in pairs {
        let halves = (u64::from_le_bytes(*pair) ^ pattern) & (ONES * 0xffff);
        if halves.wrapping_sub(ONES) & (ONES << 31) != 0 {
            for (entry, tag) in [(entry, halves as u32), (entry + 1, (halves >> 32) as u32)] {
                if tag == 0
                    && let Some(found) = look(entry)?
                {
                    return Ok(Some(found));
                }
            }
        }
        entry += 2;
    }
    if odd.first_chunk() == Some(&wanted.to_le_bytes()) { Ok(look(entry)?) } else { Ok(None) }
}

/// The value of the entry with this number; `None` after the last one. Its stored key replaces the contents of `key`.
pub(super) fn entry(
    block: &Bytes,
    number: usize,
    key: &mut Vec<u8>,
) -> Result<Option<TableValue>, Malformed> {
    Ok(borrowed_entry(block, number, key)?.map(|value| value.shared_with(block)))
}

/// Like [`entry`], for a block that is only borrowed.
#[inline]
pub(super) fn borrowed_entry(
    block: &[u8],
    number: usize,
    key: &mut Vec<u8>,
) -> Result<Option<BlockValue>, Malformed> {
    let shape = Shape::of(block)?;
    if number >= shape.count {
        return Ok(None);
    }
    let found = shape.key(number)?;
    Slot::stored(found.slot).ok_or(Malformed)?;
    found.store(key);
    Ok(Some(found.value()))
}

/// The number of the first entry whose key is not before this one; the number of entries if all are before it.
pub(super) fn lower_bound(block: &[u8], key: KeyRef<'_>) -> Result<usize, Malformed> {
    Shape::of(block)?.partition_point(|entry| entry.cmp(key).is_lt())
}

/// The number and the value of the last entry whose key is not after this one; `None` if all are after it.
pub(super) fn floor<'a>(block: &'a [u8], key: KeyRef<'_>) -> Result<Option<(usize, &'a [u8])>, Malformed> {
    let shape = Shape::of(block)?;
    let Some(number) = shape.partition_point(|entry| entry.cmp(key).is_le())?.checked_sub(1) else {
        return Ok(None);
    };
    let (start, end) = shape.key(number)?.record;
    Ok(Some((number, &block[start..end])))
}

/// How many entries there are.
pub(super) fn count(block: &[u8]) -> Result<usize, Malformed> {
    Ok(Shape::of(block)?.count)
}

/// Reads a LEB128 number from a slice. This is a hot path, so it avoids the shared buffer that the reader in `core` needs.
#[inline]
pub(super) fn get_varint(bytes: &[u8], at: &mut usize) -> Result<u64, Malformed> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.get(*at).ok_or(Malformed)?;
        *at += 1;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(Malformed)
}
