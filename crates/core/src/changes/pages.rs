//! The keys of the pages of large values, and as much of their form as the sweep must know (rule R55).
//!
//! The *root* of a large value is under the client's key, and names a *generation*. The pages are hidden keys of the same slot, named by
//! generation and number. Page 0 is the *header*: its value is the stored key of the root. So a root can move within its slot, and a
//! page is garbage unless its header leads to a root of its generation.

use crate::{
    base::sip::Sip,
    base::varint::{front_u64, put_u64},
    changes::change::Entry,
    limits::PAGE_SWEEP_PAGES,
    records::{
        key,
        slot::Slot,
        version::{Record, Value},
    },
};
use alloc::vec::Vec;
use bytes::Bytes;

/// This bit is set in the first byte of a typed value that is a root. The generation follows in 8 bytes, little-endian.
pub const ROOT_BIT: u8 = 0x80;

/// The change with which the sweep asks the program to delete some pages of a [free list](PageId::free_list). Its key is that of the root.
pub const RECLAIM: &[u8] = &[0xf5];
/// The same with a [short step](SHORT_STEP_PART).
pub const RECLAIM_FEW: &[u8] = &[0xf5, 1];
/// Beside a few clients, a step of the sweep has this part of its usual size. Their commands wait for each step at each owner.
pub const SHORT_STEP_PART: usize = 4;

/// The name of a page within its slot. Stored keys sort in the same way.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PageId {
    /// All pages of one root have the same generation.
    pub generation: u64,
    /// 0 for the header.
    pub number: u64,
}

impl PageId {
    /// The header of a generation.
    pub fn header(generation: u64) -> PageId {
        PageId { generation, number: 0 }
    }

    /// The page that exists while a live generation has pages that its root no longer leads to (rule R93).
    pub fn free_list(generation: u64) -> PageId {
        PageId { generation, number: u64::MAX }
    }

    /// The stored key.
    pub fn key(self, slot: Slot) -> Bytes {
        let prefix = key::slot_prefix(key::PAGE, slot.number());
        [&prefix[..], &self.generation.to_be_bytes(), &self.number.to_be_bytes()].concat().into()
    }

    /// The reverse of [`PageId::key`]. `None`: the key is no page of this slot.
    pub fn parse(slot: Slot, key: &[u8]) -> Option<PageId> {
        let (generation, number) =
            key.strip_prefix(&key::slot_prefix(key::PAGE, slot.number()))?.split_first_chunk()?;
        let number = u64::from_be_bytes(number.try_into().ok()?);
        Some(PageId { generation: u64::from_be_bytes(*generation), number })
    }
}

/// The keys of the pages that an [`Op::Sweep`](crate::protocol::request::Op::Sweep) names, with their generation. `None` if it is malformed.
pub(crate) fn swept(slot: Slot, header: &[u8], mut numbers: &[u8]) -> Option<(u64, Vec<Bytes>)> {
    let (generation, mut keys) = (PageId::parse(slot, header)?.generation, Vec::new());
    while !numbers.is_empty() {
        if keys.len() >= PAGE_SWEEP_PAGES.real {
            return None;
        }
        let (number, length) = front_u64(numbers)?;
        keys.push(PageId { generation, number }.key(slot));
        numbers = &numbers[length..];
    }
    Some((generation, keys))
}

/// The numbers of pages, as [`swept`] reads them.
pub(crate) fn numbers_of(keys: &[Bytes]) -> Bytes {
    let mut numbers = Vec::new();
    keys.iter()
        .filter_map(|key| PageId::parse(Slot::of(key), key))
        .for_each(|page| put_u64(&mut numbers, page.number));
    numbers.into()
}

/// The generation that a value names, if the value is a root.
#[inline]
pub fn generation_of(entry: &Entry) -> Option<u64> {
    let (first, rest) = entry.bytes.split_first()?;
    if !entry.typed || first & ROOT_BIT == 0 {
        return None;
    }
    rest.first_chunk().map(|bytes| u64::from_le_bytes(*bytes))
}

/// Whether a record keeps the pages of a generation: a live version is their root, perhaps behind a sibling. While the clock cannot be trusted,
/// any expired version that is not freed keeps them too. The sweep would seal it as deleted, and it must return if the clocks are set back.
pub(crate) fn names(record: &Record, generation: u64, wall_ms: u64, trusts_clock: bool) -> bool {
    record.versions.iter().any(|version| match version.expired(wall_ms) {
        true => !trusts_clock && version.value != Value::Freed,
        false => version.entry().is_some_and(|entry| generation_of(&entry) == Some(generation)),
    })
}

/// The hash by which fields and members are ordered in pages: SipHash with a key of zeros. It is a part of the stored form.
pub fn name_hash(name: &[u8]) -> u64 {
    let mut sip = Sip::new(&[0; 16]);
    sip.bytes(name);
    sip.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::key::StoredKey;

    #[test]
    fn pages_keep_their_bytes_and_their_slot() {
        let (slot, page) = (Slot::new(0x0102).unwrap(), PageId { generation: 3, number: 0x7b61_7d00 });
        let key = page.key(slot);
        assert_eq!(&key[8..], b"\x02\x01\x02\0\0\0\0\0\0\0\x03\0\0\0\0{a}\0");
        assert_eq!((Slot::of(&key), StoredKey::parse(&key)), (slot, StoredKey::Internal));
        assert_eq!((PageId::parse(slot, &key), PageId::parse(Slot::FIRST, &key)), (Some(page), None));
        assert_eq!(Slot::of(&key::temporary(slot.number(), 7)), slot);
    }
}
