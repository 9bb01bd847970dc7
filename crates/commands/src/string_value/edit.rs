//! Changes ranges of a string. One that outgrows a value gets pages, and then only the pages of those ranges are read and written.

use super::read::StringReader;
use crate::{
    Draft, Fault,
    collection::{Entries, Item, ValueType, segments},
    limits::{COPIED_BYTES_PER_WORK, LONG_STRING_BYTES, SEGMENT_BYTES},
};
use alloc::{vec, vec::Vec};
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::{error::WireError, resp::Reply};
use core::ops::Range;

const BEYOND_LONG: &str = "ERR string exceeds maximum allowed size (64 MiB in a namespace)";
const _: () = assert!(LONG_STRING_BYTES == 64 << 20);

/// What an edit sees of a string.
#[derive(Debug)]
pub(crate) struct EditedBytes<'e> {
    bytes: &'e mut [u8],
    /// The ascending ranks of the segments that `bytes` consists of. `None`: it is the whole string.
    ranks: Option<&'e [usize]>,
    /// The length of the whole string.
    pub(crate) length: usize,
}

impl EditedBytes<'_> {
    /// The bytes from the start of one of the edit's ranges on. They reach the end of that range or of the string.
    #[inline]
    pub(crate) fn at(&mut self, offset: usize) -> &mut [u8] {
        let start = self.ranks.map_or(offset, |ranks| {
            ranks.partition_point(|rank| *rank < offset / SEGMENT_BYTES) * SEGMENT_BYTES
                + offset % SEGMENT_BYTES
        });
        self.bytes.get_mut(start..).unwrap_or_default()
    }
}

/// What a command changes in a string.
#[derive(Debug)]
pub(crate) struct StringEdit<R> {
    /// The bytes that it reads or writes. If the string grows, one of these ranges ends with it.
    pub(crate) ranges: R,
    /// A shorter string is first padded with zeros.
    pub(crate) least_bytes: usize,
    /// What counts as work.
    pub(crate) written_bytes: usize,
}

impl<R: Iterator<Item = Range<usize>>> StringEdit<R> {
    /// `change` returns the reply, and whether it has changed anything. The caller has checked the type.
    #[inline]
    pub(crate) fn apply(
        self,
        draft: &mut Draft,
        change: impl FnOnce(EditedBytes<'_>) -> (Reply, bool),
    ) -> Reply {
        if draft.has_long_string() || self.least_bytes > STRING_BYTES && draft.takes_long_string() {
            return self.apply_to_pages(draft, change).unwrap_or_else(|error| Reply::from(&error));
        }
        draft.edit(self.least_bytes, self.written_bytes, |bytes| {
            change(EditedBytes { length: bytes.len(), bytes, ranks: None })
        })
    }

    #[inline(never)]
    fn apply_to_pages(
        self,
        draft: &mut Draft,
        change: impl FnOnce(EditedBytes<'_>) -> (Reply, bool),
    ) -> Result<Reply, WireError> {
        let StringEdit { ranges, least_bytes, written_bytes } = self;
        if least_bytes > LONG_STRING_BYTES {
            return Err(WireError::answer(BEYOND_LONG));
        }
        if let Ok(value) = draft.string() {
            draft.store(segments::split_padded(value.map_or(&[], |value| value), least_bytes))?;
        }
        let old_length = StringReader::of(draft)?.length();
        let Entries::Paged(mut tree) = draft.entries(ValueType::String)? else {
            return Err(WireError::answer(Fault::Damaged.text()));
        };
        let length = old_length.max(least_bytes);
        let (old_count, count) = (tree.root().len(), length.div_ceil(SEGMENT_BYTES));
        let mut ranks: Vec<usize> = ranges
            .flat_map(|range| range.start / SEGMENT_BYTES..range.end.div_ceil(SEGMENT_BYTES).min(count))
            .collect();
        ranks.sort_unstable();
        ranks.dedup();

        let old = tree.pick(&ranks[..ranks.partition_point(|rank| *rank < old_count)])?;
        let mut bytes = vec![0; ranks.len() * SEGMENT_BYTES];
        bytes.chunks_mut(SEGMENT_BYTES).zip(&old).for_each(|(place, item)| segments::fill(place, item.key));
        draft.charge(written_bytes + bytes.len() / COPIED_BYTES_PER_WORK);
        let (reply, differs) = change(EditedBytes { bytes: &mut bytes, ranks: Some(&ranks), length });
        if !differs && length == old_length {
            return Ok(reply);
        }

        let (mut replaced, mut added) =
            (Vec::new(), vec![Item::member(&[]); count.saturating_sub(old_count)]);
        for (index, (&rank, place)) in ranks.iter().zip(bytes.chunks(SEGMENT_BYTES)).enumerate() {
            let is_last = rank + 1 == count;
            let new = Item::member(if is_last {
                &place[..length - rank * SEGMENT_BYTES]
            } else {
                segments::trimmed(place)
            });
            match old.get(index) {
                Some(old) if *old == new => {}
                Some(_) => replaced.push((rank, new)),
                None => added[rank - old_count] = new,
            }
        }
        replaced.into_iter().try_for_each(|(rank, new)| tree.splice(rank..rank + 1, &[new]))?;
        tree.splice(old_count..old_count, &added)?;
        tree.set_string_bytes(length);
        draft.save(Entries::Paged(tree)).map(|()| reply)
    }
}
