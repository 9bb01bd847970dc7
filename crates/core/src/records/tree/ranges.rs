//! The range sums of a large slot: one sum for each range of key hashes, over all records with such a hash.
//!
//! A leaf or bucket of a large slot has too many records to list. A range has a few hundred, and storage reads them without the rest
//! of the slot. A record never changes its range, whether it is deleted or expires.
//!
//! Ranges are named as in a binary heap: 1 is the whole slot, and `2 * name` is the first half of a range.

use super::{HashSpan, POINT_HASH_BITS, Sum, point_hash};
use crate::{
    base::varint::{Malformed, Reader},
    limits::{RANGE_DEPTH, RANGE_DEPTH_LEAST},
    records::version::DigestKey,
};
use alloc::{vec, vec::Vec};

/// The range sums of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeSums {
    /// Recovery updates the sums before the layout is known, so they have their own copy of the key.
    digest_key: DigestKey,
    /// Modulo 2^64. The length is a power of two.
    sums: Vec<u64>,
}

impl RangeSums {
    /// The sums of 2^`depth` empty ranges.
    pub fn new(digest_key: DigestKey, depth: u8) -> RangeSums {
        assert!(depth <= RANGE_DEPTH, "the depth is within its limit");
        RangeSums { digest_key, sums: vec![0; 1 << depth] }
    }

    /// The depth for a slot with this many keys. `None`: it has at most `large_slot_keys`, and needs no range sums.
    pub(crate) fn depth_for(keys: u64, large_slot_keys: u64) -> Option<u8> {
        let doublings = (keys.saturating_sub(1) / large_slot_keys.max(1)).checked_ilog2().unwrap_or(0);
        (keys > large_slot_keys).then(|| (RANGE_DEPTH_LEAST.get() + doublings as u8).min(RANGE_DEPTH))
    }

    /// The key of the hashes.
    pub fn digest_key(&self) -> DigestKey {
        self.digest_key
    }

    /// The number of ranges, as a power of two.
    pub fn depth(&self) -> u8 {
        self.sums.len().ilog2() as u8
    }

    /// Applies what the change of a key's record adds to leaves and buckets.
    pub fn add(&mut self, key: &[u8], deltas: &[Sum]) {
        let at = (point_hash(&self.digest_key, key) >> (POINT_HASH_BITS - u32::from(self.depth()))) as usize;
        for delta in deltas {
            // A negative count of records has borrowed from the digest.
            let digests = delta.value.wrapping_sub(delta.value as i32 as u128) >> u32::BITS;
            self.sums[at] = self.sums[at].wrapping_add(digests as u64);
        }
    }

    /// The sum of a range. `None`: the range is narrower than those that are kept.
    pub fn sum(&self, name: u32) -> Option<u64> {
        let below = u32::from(self.depth()).checked_sub(name.checked_ilog2()?)?;
        let first = ((name as usize) << below) - self.sums.len();
        Some(self.sums[first..first + (1 << below)].iter().fold(0, |all, sum| sum.wrapping_add(all)))
    }

    /// The sum of a span. `None`: the span does not consist of whole ranges.
    pub(crate) fn sum_of(&self, span: HashSpan) -> Option<u64> {
        let width = 1 << (POINT_HASH_BITS - u32::from(self.depth()));
        if !span.from.is_multiple_of(width) || !span.to.is_multiple_of(width) {
            return None;
        }
        let sums = self.sums.get((span.from / width) as usize..(span.to / width) as usize)?;
        Some(sums.iter().fold(0, |all, sum| sum.wrapping_add(all)))
    }

    /// The hashes of a range.
    pub(crate) fn span(name: u32) -> HashSpan {
        let below = POINT_HASH_BITS - name.ilog2();
        let from = (name << below) - (1 << POINT_HASH_BITS);
        HashSpan { from, to: from + (1 << below) }
    }

    /// Appends the form in the commit log and in manifests.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.depth());
        out.extend_from_slice(&self.digest_key.0);
        out.extend(self.sums.iter().flat_map(|sum| sum.to_le_bytes()));
    }

    /// Reads what [`RangeSums::encode`] has written.
    pub fn decode(reader: &mut Reader) -> Result<RangeSums, Malformed> {
        let (depth, digest_key) = (reader.u8()?, DigestKey(reader.array()?));
        if depth > RANGE_DEPTH {
            return Err(Malformed);
        }
        let sums = (0..1 << depth).map(|_| reader.array().map(u64::from_le_bytes));
        Ok(RangeSums { digest_key, sums: sums.collect::<Result<_, _>>()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_record_leaves_nothing_behind() {
        let empty = RangeSums::new(DigestKey([1; 16]), 3);
        let (mut sums, item) = (empty.clone(), 7u128 << 32 | 1);
        sums.add(b"key", &[Sum { name: 4, value: item }]);
        assert_eq!([0, 1, 16].map(|name| sums.sum(name)), [None, Some(7), None]);
        let hash = point_hash(&sums.digest_key, b"key");
        for name in 1..16 {
            let HashSpan { from, to } = RangeSums::span(name);
            assert_eq!(sums.sum(name) == Some(7), (from..to).contains(&hash));
        }
        sums.add(b"key", &[Sum { name: 4, value: item.wrapping_neg() }]);
        assert_eq!(sums, empty);
    }

    #[test]
    fn ranges_double_with_the_keys() {
        let depths =
            [16_000, 16_001, 32_000, 32_001, u64::MAX].map(|keys| RangeSums::depth_for(keys, 16_000));
        assert_eq!(depths, [None, Some(7), Some(7), Some(8), Some(RANGE_DEPTH)]);
    }

    #[test]
    fn golden_bytes() {
        let (sums, mut bytes) = (RangeSums { digest_key: DigestKey([9; 16]), sums: vec![2, 3] }, Vec::new());
        sums.encode(&mut bytes);
        assert_eq!(bytes, [&[1][..], &[9; 16], &[2], &[0; 7], &[3], &[0; 7]].concat());
        assert_eq!(RangeSums::decode(&mut Reader::new(bytes.into())), Ok(sums));
    }
}
