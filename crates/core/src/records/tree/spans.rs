//! Intervals of key hashes, by which parts of a large slot are read.

use super::key_hash;
use crate::{
    limits::RANGE_SPANS,
    records::{list_end::ListEnd, version::DigestKey},
};
use alloc::{collections::VecDeque, vec::Vec};

/// Bits of a [`point_hash`].
pub const POINT_HASH_BITS: u32 = 29;

/// The first bits of a key's hash. They order the keys of a slot in a listing, and choose the key's range.
pub fn point_hash(digest_key: &DigestKey, key: &[u8]) -> u32 {
    (key_hash(digest_key, key) >> (u64::BITS - POINT_HASH_BITS)) as u32
}

/// An interval of the values of [`point_hash`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct HashSpan {
    /// The first hash.
    pub from: u32,
    /// The first hash that is not included.
    pub to: u32,
}

impl HashSpan {
    /// All hashes from this one on.
    pub fn starting_at(from: u32) -> HashSpan {
        HashSpan { from, to: 1 << POINT_HASH_BITS }
    }

    /// What is left of a span that was asked for, after a page with this end.
    pub(crate) fn unread(self, end: ListEnd<u32>) -> Option<HashSpan> {
        match end {
            ListEnd::More(next) if next < self.to => Some(HashSpan { from: self.from.max(next), ..self }),
            ListEnd::More(_) | ListEnd::Complete => None,
        }
    }

    /// Whether the spans ascend without overlap, and none is empty.
    pub fn are_ordered(spans: &[HashSpan]) -> bool {
        spans.iter().all(|span| span.from < span.to)
            && spans.is_sorted_by(|left, right| left.to <= right.from)
    }
}

/// Spans that are read page by page.
#[derive(Debug)]
pub(crate) struct UnreadSpans(VecDeque<HashSpan>);

impl UnreadSpans {
    /// The spans must not overlap.
    pub(crate) fn new(mut spans: Vec<HashSpan>) -> UnreadSpans {
        spans.sort_unstable();
        UnreadSpans(spans.into())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The spans for the next page.
    pub(crate) fn front(&self) -> Vec<HashSpan> {
        self.0.iter().take(RANGE_SPANS.get()).copied().collect()
    }

    /// The page for [`UnreadSpans::front`] has ended.
    pub(crate) fn advance(&mut self, end: ListEnd<u32>) {
        for _ in 0..RANGE_SPANS.get() {
            let Some(span) = self.0.front_mut() else { return };
            if let Some(unread) = span.unread(end) {
                *span = unread;
                return;
            }
            self.0.pop_front();
        }
    }
}
