//! What LRU and LFU know about a key (rule R95).
//!
//! All uses of a key add up to one *score*, which is a time in wall-clock milliseconds. By recency it is the time of the last use. By
//! frequency it is the time at which one use would weigh as much as all of them do. So scores need no ageing, and compare with the
//! time of a write. 0 stands for no use.

use crate::{records::key::Namespace, time::hlc::Hlc};
use alloc::{vec, vec::Vec};

/// A use loses half of its weight in this time.
const HALF_LIFE_MS: u64 = 120_000;
/// `HALF_LIFE_MS * log2(1 + 2^-n)`: what a score gains from one that is `n` half-lives lower.
const GAIN_MS: [u64; 18] =
    [120_000, 70_196, 38_631, 20_391, 10_496, 5_327, 2_684, 1_347, 675, 338, 169, 85, 42, 21, 11, 5, 3, 1];
/// By frequency, the latest writes are evicted last, up to this part of the bytes. They have had no time to be used.
pub(crate) const FRESH_PART: u64 = 8;
/// The entries of a bucket fill a cache line.
const WAYS: usize = 8;
/// A larger sketch would stall its shard when it grows.
const MOST_BYTES: usize = 32 << 20;

/// How the uses of a key count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UseOrder {
    /// LRU.
    Recency,
    /// LFU.
    Frequency,
}

impl UseOrder {
    fn add(self, one: u64, other: u64) -> u64 {
        if self == UseOrder::Recency || one.min(other) == 0 {
            return one.max(other);
        }
        let (halvings, rest) = (one.abs_diff(other) / HALF_LIFE_MS, one.abs_diff(other) % HALF_LIFE_MS);
        let gain = |halvings: u64| GAIN_MS.get(halvings as usize).copied().unwrap_or(0);
        one.max(other) + gain(halvings) - (gain(halvings) - gain(halvings + 1)) * rest / HALF_LIFE_MS
    }

    /// The rank of a live key. Its last write counts as a use, so a key that no sketch knows has a rank too.
    pub(crate) fn rank(self, score: u64, written: Hlc, fresh_from: Hlc) -> (u64, Hlc) {
        if self == UseOrder::Frequency && written >= fresh_from {
            return (u64::MAX, written);
        }
        (u64::MAX - 1, Hlc::from_wall_ms(self.add(score, written.wall_ms())).max(written))
    }
}

/// From when on a write is too fresh for LFU to judge, by the last writes and the bytes of some keys.
pub fn fresh_from(mut sample: Vec<(Hlc, u64)>) -> Hlc {
    sample.sort_unstable();
    let mut left = sample.iter().map(|(_, bytes)| bytes).sum::<u64>() / FRESH_PART;
    let oldest = sample.iter().rev().find(|(_, bytes)| {
        left = left.saturating_sub(*bytes);
        left == 0
    });
    oldest.map_or(Hlc::ZERO, |(written, _)| *written)
}

/// The keys that share a sketch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UseScope {
    /// Those of a namespace, for its own policy.
    Namespace(Namespace),
    /// All keys of clients in a cell, for the cluster's policy.
    Cell(u16),
}

/// Asks a shard to keep a sketch.
#[derive(Clone, Copy, Debug)]
pub struct UseTracking {
    /// For which keys.
    pub scope: UseScope,
    /// How uses count.
    pub order: UseOrder,
    /// The most memory.
    pub bytes: usize,
}

#[derive(Clone, Copy, Default, Debug)]
struct SketchEntry {
    hash: u32,
    /// The score above the base of the sketch. 0: the entry is free.
    offset: u32,
}

/// Scores by the hashes of keys, in a set-associative table. A full bucket forgets its lowest score.
#[derive(Clone, Debug)]
pub(crate) struct UseSketch {
    order: UseOrder,
    /// In the order of their hashes.
    buckets: Vec<[SketchEntry; WAYS]>,
    most_buckets: usize,
    taken: usize,
    base: u64,
}

impl UseSketch {
    pub(crate) fn new(order: UseOrder) -> UseSketch {
        UseSketch { order, buckets: vec![Default::default()], most_buckets: 1, taken: 0, base: 0 }
    }

    pub(crate) fn order(&self) -> UseOrder {
        self.order
    }

    pub(crate) fn limit(&mut self, bytes: usize) {
        self.most_buckets = (bytes.min(MOST_BYTES) / size_of::<[SketchEntry; WAYS]>()).max(1);
        if self.buckets.len() > self.most_buckets {
            self.rebuild(self.most_buckets, self.base);
        }
    }

    fn bucket(&self, hash: u32) -> usize {
        ((u64::from(hash) * self.buckets.len() as u64) >> 32) as usize
    }

    pub(crate) fn score(&self, hash: u32) -> u64 {
        let entry = self.buckets[self.bucket(hash)].iter().find(|it| it.hash == hash && it.offset > 0);
        entry.map_or(0, |it| self.base + u64::from(it.offset))
    }

    pub(crate) fn note(&mut self, hash: u32, wall_ms: u64) {
        if wall_ms <= self.base {
            // The clocks were set back by weeks.
            *self = UseSketch { most_buckets: self.most_buckets, ..UseSketch::new(self.order) };
        }
        // The key gets in even with the lowest score, or its uses could never add up.
        self.store(hash, self.order.add(self.score(hash), wall_ms), true);
    }

    /// Takes a score from another sketch of the same uses.
    pub(crate) fn merge(&mut self, hash: u32, score: u64) {
        self.store(hash, score, false);
    }

    fn store(&mut self, hash: u32, score: u64, displaces_higher: bool) {
        if score > self.base + u64::from(u32::MAX) {
            self.rebuild(self.buckets.len(), score - u64::from(u32::MAX / 2));
        }
        // Few buckets overflow while two thirds of the entries are free.
        self.reserve(self.taken + 1);
        let (at, offset) = (self.bucket(hash), score.saturating_sub(self.base) as u32);
        let bucket = self.buckets[at].iter_mut();
        let entry =
            bucket.min_by_key(|it| (it.hash != hash || it.offset == 0, it.offset)).expect("not empty");
        if offset > entry.offset || displaces_higher {
            self.taken += usize::from(entry.offset == 0);
            *entry = SketchEntry { hash, offset };
        }
    }

    /// How many scores there are.
    pub(crate) fn keys(&self) -> usize {
        self.taken
    }

    /// Grows for so many scores, as far as the limit allows.
    pub(crate) fn reserve(&mut self, keys: usize) {
        let buckets = (keys.saturating_mul(3) / WAYS).next_power_of_two().min(self.most_buckets);
        if buckets > self.buckets.len() {
            self.rebuild(buckets, self.base);
        }
    }

    fn rebuild(&mut self, buckets: usize, base: u64) {
        let empty = UseSketch { buckets: vec![Default::default(); buckets], taken: 0, base, ..*self };
        let old = core::mem::replace(self, empty);
        old.page(0, usize::MAX).0.for_each(|(hash, score)| self.merge(hash, score));
    }

    /// At most so many hashes with their scores, from about a hash on, and where the next page begins.
    pub(crate) fn page(&self, from: u32, most: usize) -> (impl Iterator<Item = (u32, u64)>, Option<u32>) {
        let (first, count) = (self.bucket(from), self.buckets.len());
        let end = (first + most / WAYS).min(count);
        let entries = self.buckets[first..end].iter().flatten().filter(|it| it.offset > 0);
        let next = u32::try_from(((end as u64) << 32).div_ceil(count as u64)).ok();
        (entries.map(|it| (it.hash, self.base + u64::from(it.offset))), next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;
    const DAY_MS: u64 = 86_400_000;

    fn hash(key: u64) -> u32 {
        crate::base::random::Random::new(key).bits() as u32
    }

    #[test]
    fn twice_the_uses_weigh_one_half_life_more() {
        for doublings in [0, 1, 4, 10] {
            let score = (0..1 << doublings).fold(0, |score, _| UseOrder::Frequency.add(score, NOW_MS));
            assert!(score.abs_diff(NOW_MS + doublings * HALF_LIFE_MS) < HALF_LIFE_MS / 10, "{doublings}");
        }
        assert_eq!(UseOrder::Frequency.add(NOW_MS - DAY_MS, NOW_MS), NOW_MS);
    }

    #[test]
    fn a_full_sketch_keeps_its_size_and_its_highest_scores() {
        for (order, kept) in [(UseOrder::Recency, 9_950..10_000), (UseOrder::Frequency, 0..50)] {
            let mut sketch = UseSketch::new(order);
            sketch.limit(6_400);
            (0..50).chain(0..10_000).for_each(|key| sketch.note(hash(key), NOW_MS + key));
            assert_eq!(sketch.keys(), 800);
            sketch.limit(3_200);
            assert_eq!(sketch.keys(), 400);
            assert!(kept.into_iter().all(|key| sketch.score(hash(key)) >= NOW_MS + key), "{order:?}");
            let starts = core::iter::successors(Some(0), |from| sketch.page(*from, 24).1);
            assert_eq!(starts.map(|from| sketch.page(from, 24).0.count()).sum::<usize>(), 400);
        }
    }

    #[test]
    fn a_sketch_outlasts_months_and_clocks_that_are_set_back() {
        let mut sketch = UseSketch::new(UseOrder::Recency);
        [0, 20, 40].into_iter().for_each(|day| sketch.note(day, NOW_MS + u64::from(day) * DAY_MS));
        assert_eq!([0, 20, 40].map(|day| sketch.score(day)), [0, NOW_MS + 20 * DAY_MS, NOW_MS + 40 * DAY_MS]);
        sketch.note(1, NOW_MS);
        assert_eq!([1, 40].map(|hash| sketch.score(hash)), [NOW_MS, 0]);
    }
}
