//! A hash table that forgets its oldest entries, half of the table at a time.
//!
//! Entries are found by a keyed hash of 64 bits, and the table stores no keys. The order of the entries is never visible, except among
//! entries with the same hash.

use crate::{Knob, base::prefetch::prefetch, knob, records::version::DigestKey};
use alloc::vec::Vec;

/// The bits of a bucket that hold the position of its entry plus one. The other bits are from the hash.
const POSITION_MASK: u32 = (1 << 20) - 1;
/// The memory of a generation with more entries is not used again.
const KEPT_ENTRIES: Knob = knob!(KEPT_ENTRIES, 65_536, 1..=8);
/// The fractional digits of pi, as arbitrary constants with mixed bits.
const PI: [u64; 3] = [0x243f_6a88_85a3_08d3, 0x1319_8a2e_0370_7344, 0xa409_3822_299f_31d1];

/// The hash of a key. Clients cannot choose keys that collide, because they do not know the cluster's digest key.
#[inline]
pub(crate) fn hash(digest_key: &DigestKey, key: &[u8]) -> u64 {
    let seed = u128::from_le_bytes(digest_key.0);
    let (first, second) = (seed as u64 ^ PI[0], (seed >> 64) as u64 ^ PI[1]);
    let absorb = |state: u64, block: &[u8; 16]| {
        let block = u128::from_le_bytes(*block);
        fold(state ^ block as u64, second ^ (block >> 64) as u64)
    };
    let (blocks, rest) = key.as_chunks::<16>();
    let mut last = [0; 16];
    last[..rest.len()].copy_from_slice(rest);
    mix(absorb(blocks.iter().fold(first, absorb), &last), key.len() as u64)
}

/// The hash of a hash and a number.
#[inline]
pub(super) fn mix(hash: u64, number: u64) -> u64 {
    fold(hash ^ number, PI[2])
}

#[inline]
fn fold(left: u64, right: u64) -> u64 {
    let product = u128::from(left) * u128::from(right);
    product as u64 ^ (product >> 64) as u64
}

/// One half of the table. Entries are only added.
#[derive(Debug)]
struct Generation<V> {
    /// A power of two of buckets, of which at most half are used. 0 is an empty bucket.
    buckets: Vec<u32>,
    entries: Vec<(u64, V)>,
}

impl<V> Generation<V> {
    /// The positions of the entries with this hash.
    #[inline]
    fn positions(&self, hash: u64) -> impl Iterator<Item = usize> {
        let (mask, mut next) = (self.buckets.len().wrapping_sub(1), hash as usize);
        let used = core::iter::from_fn(move || {
            let bucket = *self.buckets.get(next & mask).filter(|bucket| **bucket != 0)?;
            next = next.wrapping_add(1);
            Some(bucket)
        });
        used.filter(move |bucket| bucket & !POSITION_MASK == tag(hash))
            .map(|bucket| (bucket & POSITION_MASK) as usize - 1)
            .filter(move |position| self.entries[*position].0 == hash)
    }

    fn push(&mut self, hash: u64, value: V) {
        assert!(self.entries.len() < POSITION_MASK as usize, "the limits of the tables are far lower");
        if 2 * self.entries.len() >= self.buckets.len() {
            self.buckets = alloc::vec![0; (2 * self.buckets.len()).max(16)];
            (0..self.entries.len()).for_each(|position| self.link(position));
        }
        self.entries.push((hash, value));
        self.link(self.entries.len() - 1);
    }

    #[inline]
    fn link(&mut self, position: usize) {
        let (hash, mask) = (self.entries[position].0, self.buckets.len() - 1);
        let mut at = hash as usize & mask;
        while self.buckets[at] != 0 {
            at = (at + 1) & mask;
        }
        self.buckets[at] = tag(hash) | (position as u32 + 1);
    }
}

#[inline]
fn tag(hash: u64) -> u32 {
    (hash >> 32) as u32 & !POSITION_MASK
}

/// Recent entries in two generations. Several entries may have the same hash.
#[derive(Debug)]
pub(super) struct Recent<V> {
    newer: Generation<V>,
    older: Generation<V>,
}

impl<V> Default for Recent<V> {
    fn default() -> Recent<V> {
        let empty = || Generation { buckets: Vec::new(), entries: Vec::new() };
        Recent { newer: empty(), older: empty() }
    }
}

impl<V> Recent<V> {
    /// The first entry with this hash that is wanted. Those of the newer generation come first.
    #[inline]
    pub(super) fn find(&self, hash: u64, wanted: impl Fn(&V) -> bool) -> Option<&V> {
        [&self.newer, &self.older].into_iter().find_map(|generation| {
            generation.positions(hash).map(|at| &generation.entries[at].1).find(|value| wanted(value))
        })
    }

    /// Prefetches the buckets of a hash.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        for Generation { buckets, .. } in [&self.newer, &self.older] {
            prefetch(buckets.get(hash as usize & buckets.len().wrapping_sub(1)));
        }
    }

    /// Replaces the newer generation's entry with this hash, or adds one.
    #[inline]
    pub(super) fn set(&mut self, hash: u64, value: V) {
        let known = self.newer.positions(hash).next();
        match known {
            Some(at) => self.newer.entries[at].1 = value,
            None => self.newer.push(hash, value),
        }
    }

    /// How many entries the newer generation has.
    pub(super) fn newer_len(&self) -> usize {
        self.newer.entries.len()
    }

    /// Drops the older generation, and begins a new one.
    pub(super) fn forget_older(&mut self) {
        core::mem::swap(&mut self.newer, &mut self.older);
        if self.newer.entries.len() > KEPT_ENTRIES.get() {
            self.newer = Generation { buckets: Vec::new(), entries: Vec::new() };
        }
        self.newer.buckets.fill(0);
        self.newer.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{collections::BTreeSet, format};

    #[test]
    fn entries_stay_for_two_generations_and_may_share_a_hash() {
        let mut recent = Recent::default();
        for number in 0..3_000u64 {
            if recent.newer_len() == 1_000 {
                recent.forget_older();
            }
            recent.newer.push(mix(number / 2, 7), number);
        }
        for number in 0..3_000 {
            let found = recent.find(mix(number / 2, 7), |value| *value == number);
            assert_eq!(found.is_some(), number >= 1_000, "{number}");
        }
        recent.set(mix(500, 7), 1);
        recent.set(mix(500, 7), 2);
        assert_eq!((recent.find(mix(500, 7), |_| true), recent.newer_len()), (Some(&2), 1_001));
    }

    #[test]
    fn similar_keys_have_different_hashes() {
        let digest_key = DigestKey([2; 16]);
        let numbered = (0..5_000).map(|number| format!("key:{number:012}").into_bytes());
        let keys: Vec<Vec<u8>> = numbered.chain((0..40).map(|length| alloc::vec![0; length])).collect();
        let hashes: BTreeSet<u64> = keys.iter().map(|key| hash(&digest_key, key)).collect();
        assert_eq!(hashes.len(), keys.len());
        let buckets: BTreeSet<u64> = hashes.iter().map(|hash| hash % 16_384).collect();
        assert!(buckets.len() > 4_000, "{}", buckets.len());
        assert_ne!(hash(&digest_key, b"k"), hash(&DigestKey([3; 16]), b"k"));
    }
}
