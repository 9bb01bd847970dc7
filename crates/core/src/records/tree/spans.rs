//! Intervals of key hashes, by which parts of a large slot are read.

use super::key_hash;
use crate::records::version::DigestKey;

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

    /// The part of the span from this hash on.
    pub(crate) fn unread(self, next: u32) -> Option<HashSpan> {
        (next < self.to).then_some(HashSpan { from: self.from.max(next), ..self })
    }

    /// Whether the spans ascend without overlap, and none is empty.
    pub fn are_ordered(spans: &[HashSpan]) -> bool {
        spans.iter().all(|span| span.from < span.to)
            && spans.is_sorted_by(|left, right| left.to <= right.from)
    }
}
