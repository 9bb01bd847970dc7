//! Reads ranges of a string. Of a long string, only the pages of the range are read.

use crate::{
    Draft, Exceeded,
    collection::{Collection, Entries, ValueType, segments},
    limits::{ChangeLimits, SEGMENT_BYTES},
    slot_draft::ChangeScope,
};
use alloc::vec;
use bytes::Bytes;
use clockwise_core::limits::STRING_BYTES;
use clockwise_wire::error::WireError;
use core::ops::Range;

/// The string of a key. A missing key counts as empty.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StringReader<'d, 'a> {
    draft: &'d Draft<'a>,
    length: usize,
}

impl<'d, 'a> StringReader<'d, 'a> {
    /// Fails with `WRONGTYPE`. No page is read.
    #[inline]
    pub(crate) fn of(draft: &'d Draft<'a>) -> Result<Self, WireError> {
        let length = match draft.string() {
            Ok(value) => value.map_or(0, Bytes::len),
            Err(wrong_type) => draft.entry().and_then(segments::length_of).ok_or(wrong_type)?,
        };
        Ok(StringReader { draft, length })
    }

    pub(crate) fn length(self) -> usize {
        self.length
    }

    /// The whole string. `None`: the key does not exist.
    #[inline]
    pub(crate) fn whole(self) -> Result<Option<Bytes>, WireError> {
        self.draft.string().map(Option::<&Bytes>::cloned).or_else(|_| self.bytes(0..self.length).map(Some))
    }

    /// Ends the change before it builds a reply that its result cannot hold. A few bytes of pages may stand for megabytes.
    pub(crate) fn limit_reply(self, bytes: usize) -> Result<(), WireError> {
        let Some((slot, _)) = self.draft.place() else { return Ok(()) };
        // A read by itself goes on with a snapshot, off the shard.
        let most =
            if slot.scope == ChangeScope::Read { STRING_BYTES } else { ChangeLimits::LARGE.echo_bytes() };
        if bytes > most {
            return Err(slot.exceed(Exceeded::ReplyBytes(most.next_multiple_of(1 << 20))));
        }
        Ok(())
    }

    /// The bytes of a range within the string.
    pub(crate) fn bytes(self, range: Range<usize>) -> Result<Bytes, WireError> {
        if let Some(value) = self.draft.value() {
            return Ok(value.slice(range));
        }
        self.limit_reply(range.len())?;
        self.draft.count_scanned(range.len());
        let mut bytes = vec![0; range.len()];
        self.visit(range.clone(), |at, part| segments::fill(&mut bytes[at - range.start..], part))?;
        Ok(bytes.into())
    }

    /// Visits the parts of a range in order, each with its offset. Of a run of zeros that is not stored, only the first is visited.
    pub(crate) fn visit(
        self,
        range: Range<usize>,
        mut visit: impl FnMut(usize, &[u8]),
    ) -> Result<(), WireError> {
        let range = range.start..range.end.min(self.length);
        if range.is_empty() {
            return Ok(());
        }
        if let Some(value) = self.draft.value() {
            visit(range.start, &value[range]);
            return Ok(());
        }
        let ranks = range.start / SEGMENT_BYTES..range.end.div_ceil(SEGMENT_BYTES);
        let mut visit_segment = |rank: usize, segment: &[u8]| {
            let base = rank * SEGMENT_BYTES;
            let (start, end) = (range.start.saturating_sub(base), (range.end - base).min(SEGMENT_BYTES));
            let stored_end = segment.len().clamp(start, end);
            if start < stored_end {
                visit(base + start, &segment[start..stored_end]);
            }
            if stored_end < end {
                visit(base + stored_end, &[0]);
            }
        };
        let is_alone = self.draft.place().is_some_and(|(slot, _)| slot.scope == ChangeScope::Read);
        match self.draft.entries(ValueType::String)? {
            // Only a read by itself has another way beyond the limits of a slice.
            Entries::Paged(tree) if !is_alone => {
                for (first, leaf) in tree.leaves(ranks.clone())? {
                    let within = (first..ranks.end).zip(leaf).skip(ranks.start.saturating_sub(first));
                    within.for_each(|(rank, item)| visit_segment(rank, item.key));
                }
            }
            all => all
                .slice(ranks.clone())?
                .iter()
                .zip(ranks)
                .for_each(|(item, rank)| visit_segment(rank, item.key)),
        }
        Ok(())
    }

    /// All segments of a long string.
    pub(crate) fn segments(self) -> Result<Collection, WireError> {
        Ok(match self.draft.entries(ValueType::String)? {
            Entries::Inline(all) => all,
            Entries::Paged(tree) => {
                let leaves = tree.leaves(0..tree.root().len())?;
                Collection::join(ValueType::String, leaves.into_iter().map(|(_, leaf)| (leaf, 0..leaf.len())))
            }
        })
    }
}
