//! The hash table of a memtable: it finds the place of an entry by the hash of its key.
//!
//! A bucket is one word, with half of the hash and the place. Buckets are probed in order, so a search mostly needs one cache
//! line, and that line can be prefetched from the hash alone. The table grows by linear hashing over small parts, so that no
//! insertion moves more than a few thousand buckets. It does not compare keys and does not shrink.

use super::arena::Place;
use clockwise_core::{Knob, base::prefetch::prefetch, knob};

/// How many entries a part has on average. Each part has between half and twice as many.
const MEAN: Knob = knob!(MEAN, 1_024, 4..=16);
const EMPTY: u64 = 0;

/// A hash table from the hash of a key to the place of its entry.
pub(super) struct Index {
    /// At least one part.
    parts: Vec<Partition>,
    /// The number of parts, rounded up to a power of two, minus one.
    mask: usize,
    len: usize,
}

/// At most two thirds of the buckets are used, so every search ends.
#[derive(Default)]
struct Partition {
    buckets: Box<[u64]>,
    len: usize,
}

/// The half of a hash that is kept. Its low bits choose the part, its high bits the bucket. Never 0, so that no used bucket is
/// empty.
#[inline]
fn tag(hash: u64) -> u32 {
    ((hash >> 32) as u32).max(1)
}

fn bucket(hash: u64, place: Place) -> u64 {
    u64::from(tag(hash)) << 32 | u64::from(place.0)
}

impl Index {
    pub(super) fn new() -> Index {
        Index { parts: vec![Partition::default()], mask: 0, len: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    fn part_of(&self, hash: u64) -> usize {
        let at = tag(hash) as usize & self.mask;
        if at < self.parts.len() { at } else { at & (self.mask >> 1) }
    }

    /// Prefetches the bucket at which a search begins.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        let part = &self.parts[self.part_of(hash)];
        prefetch(part.buckets.get(part.home(hash)));
    }

    /// The places of the entries that may have this hash.
    #[inline]
    pub(super) fn places(&self, hash: u64) -> impl Iterator<Item = Place> {
        let used = self.parts[self.part_of(hash)].probe(hash).map(|(_, used)| used);
        used.filter(move |used| (used >> 32) as u32 == tag(hash)).map(|used| Place(used as u32))
    }

    /// All places, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = Place> {
        self.parts.iter().flat_map(Partition::used).map(|used| Place(used as u32))
    }

    /// Adds an entry that is not there yet.
    pub(super) fn insert(&mut self, hash: u64, place: Place) {
        let at = self.part_of(hash);
        self.parts[at].insert(bucket(hash, place));
        self.len += 1;
        if self.len > self.parts.len() * MEAN.get() {
            self.split();
        }
    }

    /// Removes an entry that is there.
    pub(super) fn remove(&mut self, hash: u64, place: Place) {
        let at = self.part_of(hash);
        self.parts[at].remove(bucket(hash, place));
        self.len -= 1;
    }

    /// Splits the next part in two.
    #[cold]
    fn split(&mut self) {
        let added = self.parts.len();
        self.mask = (added + 1).next_power_of_two() - 1;
        let origin = &mut self.parts[added & (self.mask >> 1)];
        let old = std::mem::replace(origin, Partition::with_room(origin.len / 2));
        self.parts.push(Partition::with_room(old.len / 2));
        for used in old.used() {
            let at = self.part_of(used);
            self.parts[at].insert(used);
        }
    }
}

impl Partition {
    /// A part with capacity for twice as many entries.
    fn with_room(entries: usize) -> Partition {
        Partition { buckets: vec![EMPTY; 3 * entries.max(4)].into(), len: 0 }
    }

    /// Where the search for a hash, or for a used bucket, begins.
    #[inline]
    fn home(&self, hash: u64) -> usize {
        ((u64::from(tag(hash)) * self.buckets.len() as u64) >> 32) as usize
    }

    #[inline]
    fn after(&self, at: usize) -> usize {
        if at + 1 == self.buckets.len() { 0 } else { at + 1 }
    }

    /// The buckets of a search with their positions, up to the first empty one.
    #[inline]
    fn probe(&self, hash: u64) -> impl Iterator<Item = (usize, u64)> {
        let mut next = self.home(hash);
        std::iter::from_fn(move || {
            let (at, used) = (next, *self.buckets.get(next).filter(|used| **used != EMPTY)?);
            next = self.after(at);
            Some((at, used))
        })
    }

    fn used(&self) -> impl Iterator<Item = u64> {
        self.buckets.iter().copied().filter(|used| *used != EMPTY)
    }

    fn insert(&mut self, new: u64) {
        if 3 * (self.len + 1) > 2 * self.buckets.len() {
            let old = std::mem::replace(self, Partition::with_room(self.len));
            old.used().for_each(|used| self.insert(used));
        }
        let at = self.probe(new).last().map_or(self.home(new), |(at, _)| self.after(at));
        self.buckets[at] = new;
        self.len += 1;
    }

    fn remove(&mut self, gone: u64) {
        let (mut gap, _) = self.probe(gone).find(|(_, used)| *used == gone).expect("the entry is there");
        let (mut at, size) = (self.after(gap), self.buckets.len());
        // A search ends at an empty bucket, so buckets whose search passes the gap move into it.
        while self.buckets[at] != EMPTY {
            let distance = |from: usize| (at + size - from) % size;
            if distance(self.home(self.buckets[at])) >= distance(gap) {
                self.buckets[gap] = self.buckets[at];
                gap = at;
            }
            at = self.after(at);
        }
        self.buckets[gap] = EMPTY;
        self.len -= 1;
    }
}
