//! Caches single records, so that a hot key does not keep the cold ones in memory that share its block.
//!
//! Records are stored one after the other in segments. This layout has little overhead and does not fragment memory. New records go to
//! young segments. When space is needed, the oldest segment is removed: a young one while young segments exceed their share, otherwise an
//! old one. Records that were used since they were written move on to an old segment. So a record that is read once is removed before it
//! has pushed out anything else.
//!
//! An entry says: "at stage `seen` of the cell, its tables had this for the key". A lookup names the stage that the
//! entry must have seen, and uses the entry only then; see `engine/lookup.rs`. Each call does a bounded amount of work.
//! The budget is up to the cache: every record is accepted here.

use super::pieces::Pieces;
use crate::{linear_hash::LinearHashTable, table::KeyRef};
use bytes::Bytes;
use clockwise_core::base::prefetch::prefetch;
use std::collections::VecDeque;

/// Most bytes of keys and records in a segment.
const SEGMENT_BYTES: usize = 16 * 1024;
/// The smallest segment, for a very small budget, in bytes.
const LEAST_SEGMENT_BYTES: usize = 1_024;
/// Into how many segments a budget is divided, at least.
const SEGMENTS: usize = 32;
/// Most entries of a segment. A place is a segment number, with the entry number in its low bits.
const SEGMENT_ENTRIES: usize = 512;
/// Overhead of a segment's allocations, in bytes: the reference count and the allocator's headers.
const SEGMENT_OVERHEAD_BYTES: usize = 96;
/// How many rounds an entry survives without being used.
const MAX_USES: u8 = 3;
/// A special use count: the entry was replaced by a newer one, or removed.
const DEAD: u8 = u8::MAX;
/// Young segments are evicted first while they are more than 1/`YOUNG_PART` of all segments.
const YOUNG_PART: usize = 8;
/// Segments are compacted while dead entries take more than 1/`DEAD_PART` of them.
const DEAD_PART: usize = 4;

#[derive(Default)]
pub(super) struct Records {
    places: LinearHashTable<u32>,
    segments: Pieces<Segment>,
    /// Numbers of empty segments.
    free: Vec<u32>,
    /// Full segments, the oldest first.
    young: VecDeque<u32>,
    old: VecDeque<u32>,
    /// The segments that new entries go to.
    filling_young: Option<u32>,
    filling_old: Option<u32>,
    /// Bytes of all segments with their allocations.
    segment_bytes: usize,
    /// The part of them that dead entries take.
    dead_bytes: usize,
    /// The queue in which the last compaction has looked.
    compacted: SegmentKind,
}

struct Segment {
    bytes: SegmentBytes,
    entries: Vec<CachedRecord>,
    /// Bytes of the dead entries with their keys and records.
    dead_bytes: usize,
    /// The bytes that the segment is charged to the budget.
    cost: usize,
}

enum SegmentBytes {
    /// Never grows beyond its capacity.
    Filling(Vec<u8>),
    /// Shared with the answers of lookups.
    Full(Bytes),
}

impl SegmentBytes {
    fn bytes(&self) -> &[u8] {
        match self {
            SegmentBytes::Filling(bytes) => bytes,
            SegmentBytes::Full(bytes) => bytes,
        }
    }
}

/// A key with its record. The bytes of both are in the segment.
#[derive(Clone, Copy)]
struct CachedRecord {
    hash: u64,
    seen: u64,
    /// Where the key begins; the record ends where the next entry begins.
    start: u16,
    slot: u16,
    key_bytes: u16,
    uses: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum SegmentKind {
    Young,
    #[default]
    Old,
}

impl Segment {
    fn empty() -> Segment {
        Segment { bytes: SegmentBytes::Full(Bytes::new()), entries: Vec::new(), dead_bytes: 0, cost: 0 }
    }

    fn range(&self, at: usize) -> (usize, usize) {
        let end = match self.entries.get(at + 1) {
            Some(next) => usize::from(next.start),
            None => self.bytes.bytes().len(),
        };
        (usize::from(self.entries[at].start), end)
    }

    #[inline]
    fn is(&self, at: usize, hash: u64, key: KeyRef<'_>) -> bool {
        let entry = &self.entries[at];
        let start = usize::from(entry.start);
        entry.hash == hash
            && entry.slot == key.slot.number()
            && usize::from(entry.key_bytes) == key.key.len()
            && self.bytes.bytes()[start..start + key.key.len()] == *key.key
    }

    fn cost_now(&self) -> usize {
        let bytes = match &self.bytes {
            SegmentBytes::Filling(bytes) => bytes.capacity(),
            SegmentBytes::Full(bytes) => bytes.len(),
        };
        bytes + self.entries.capacity() * size_of::<CachedRecord>() + SEGMENT_OVERHEAD_BYTES
    }
}

fn split(place: u32) -> (usize, usize) {
    (place as usize / SEGMENT_ENTRIES, place as usize % SEGMENT_ENTRIES)
}

fn join(segment: u32, entry: usize) -> u32 {
    segment * SEGMENT_ENTRIES as u32 + entry as u32
}

/// How large segments are with this budget, in bytes.
fn fitting_bytes(budget_bytes: usize) -> usize {
    (budget_bytes / SEGMENTS).clamp(LEAST_SEGMENT_BYTES, SEGMENT_BYTES)
}

/// The longest key with its record that is accepted with this budget, in bytes.
pub(super) fn most_bytes(budget_bytes: usize) -> usize {
    fitting_bytes(budget_bytes) / 4
}

impl Records {
    /// Bytes of the records and of the lists that are needed to find them.
    pub(super) fn used_bytes(&self) -> usize {
        let queues = self.free.capacity() + self.young.capacity() + self.old.capacity();
        self.segment_bytes
            + self.segments.allocation_bytes()
            + self.places.allocation_bytes()
            + queues * size_of::<u32>()
    }

    /// How many entries there are.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    #[inline]
    fn find(&self, hash: u64, key: KeyRef<'_>) -> Option<u32> {
        let segments = &self.segments;
        let same = |&place: &u32| {
            let (segment, at) = split(place);
            segments.get(segment).is(at, hash, key)
        };
        self.places.find(hash, same).copied()
    }

    #[inline]
    pub(super) fn prefetch_bucket(&self, hash: u64) {
        prefetch(self.places.find(hash, |_| true));
    }

    #[inline]
    pub(super) fn prefetch_entry(&self, hash: u64) {
        if let Some((segment, at)) = self.places.find(hash, |_| true).copied().map(split) {
            prefetch(self.segments.get(segment).entries.get(at));
        }
    }

    /// The record of a key, if its entry has seen the stage `from`. The entry is then marked as having seen `now` too.
    #[inline]
    pub(super) fn get(&mut self, hash: u64, key: KeyRef<'_>, from: u64, now: u64) -> Option<Bytes> {
        let (segment, at) = split(self.find(hash, key)?);
        let segment = self.segments.get_mut(segment);
        let entry = &mut segment.entries[at];
        if entry.seen < from {
            return None;
        }
        entry.seen = entry.seen.max(now);
        entry.uses = (entry.uses + 1).min(MAX_USES);
        let (start, end) = segment.range(at);
        let start = start + key.key.len();
        Some(match &segment.bytes {
            SegmentBytes::Filling(bytes) => Bytes::copy_from_slice(&bytes[start..end]),
            SegmentBytes::Full(bytes) => bytes.slice(start..end),
        })
    }

    /// Adds what the tables had for a key at stage `seen`. If the same record is cached already, only the stage is updated. Key
    /// and record must not be longer than [`most_bytes`] of the budget.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        key: KeyRef<'_>,
        record: &[u8],
        seen: u64,
        budget_bytes: usize,
    ) {
        let mut entry = CachedRecord {
            hash,
            seen,
            start: 0,
            slot: key.slot.number(),
            key_bytes: key.key.len() as u16,
            uses: 0,
        };
        if let Some(place) = self.find(hash, key) {
            let (segment, at) = split(place);
            let segment = self.segments.get_mut(segment);
            let (start, end) = segment.range(at);
            let same = segment.bytes.bytes()[start + key.key.len()..end] == *record;
            let old = &mut segment.entries[at];
            if same || old.seen >= seen {
                old.seen = old.seen.max(seen);
                return;
            }
            entry.uses = old.uses;
            self.kill(hash, place);
        }
        let place = self.append(SegmentKind::Young, entry, key.key, record, budget_bytes);
        let segments = &self.segments;
        self.places.insert_unique(hash, place, |&place| hash_at(segments, place));
    }

    /// Removes the record of a key.
    pub(super) fn remove(&mut self, hash: u64, key: KeyRef<'_>) {
        if let Some(place) = self.find(hash, key) {
            self.kill(hash, place);
            if self.places.len() == 0 {
                *self = Records::default();
            }
        }
    }

    /// Marks an entry as dead. Its bytes are freed with its segment, which happens immediately if no other entry is left there.
    fn kill(&mut self, hash: u64, place: u32) {
        self.forget(hash, place);
        let (number, at) = split(place);
        let segment = self.segments.get_mut(number);
        segment.entries[at].uses = DEAD;
        let (start, end) = segment.range(at);
        segment.dead_bytes += end - start + size_of::<CachedRecord>();
        self.dead_bytes += end - start + size_of::<CachedRecord>();
        if matches!(&segment.bytes, SegmentBytes::Full(all) if all.len() + size_of_val(&segment.entries[..]) == segment.dead_bytes)
        {
            self.dead_bytes -= segment.dead_bytes;
            // The segment's number stays in the queue until its turn comes.
            self.segment_bytes -= segment.cost;
            *segment = Segment::empty();
        }
    }

    fn forget(&mut self, hash: u64, place: u32) {
        let segments = &self.segments;
        self.places.remove(hash, |&other| other == place, |&place| hash_at(segments, place));
    }

    /// Writes an entry to the segment that is being filled. Returns the entry's place.
    fn append(
        &mut self,
        kind: SegmentKind,
        mut entry: CachedRecord,
        key: &[u8],
        record: &[u8],
        budget_bytes: usize,
    ) -> u32 {
        let length = key.len() + record.len();
        let number = self.with_room(kind, length, budget_bytes);
        let segment = self.segments.get_mut(number as usize);
        if let SegmentBytes::Filling(bytes) = &mut segment.bytes {
            entry.start = bytes.len() as u16;
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(record);
        }
        segment.entries.push(entry);
        let at = segment.entries.len() - 1;
        self.segment_bytes -= segment.cost;
        segment.cost = segment.cost_now();
        self.segment_bytes += segment.cost;
        join(number, at)
    }

    fn filling(&mut self, kind: SegmentKind) -> (&mut Option<u32>, &mut VecDeque<u32>) {
        match kind {
            SegmentKind::Young => (&mut self.filling_young, &mut self.young),
            SegmentKind::Old => (&mut self.filling_old, &mut self.old),
        }
    }

    /// A segment that has space for this many more bytes.
    fn with_room(&mut self, kind: SegmentKind, length: usize, budget_bytes: usize) -> u32 {
        if let Some(number) = *self.filling(kind).0 {
            let segment = self.segments.get(number as usize);
            if let SegmentBytes::Filling(bytes) = &segment.bytes
                && bytes.len() + length <= bytes.capacity()
                && segment.entries.len() < SEGMENT_ENTRIES
            {
                return number;
            }
            self.seal(kind);
        }
        let bytes = Vec::with_capacity(fitting_bytes(budget_bytes).max(length));
        let mut segment = Segment { bytes: SegmentBytes::Filling(bytes), ..Segment::empty() };
        segment.cost = segment.cost_now();
        self.segment_bytes += segment.cost;
        let number = match self.free.pop() {
            Some(number) => {
                *self.segments.get_mut(number as usize) = segment;
                number
            }
            None => {
                self.segments.push(segment);
                self.segments.len() as u32 - 1
            }
        };
        *self.filling(kind).0 = Some(number);
        number
    }

    /// Ends the segment that is being filled.
    fn seal(&mut self, kind: SegmentKind) {
        let (filling, full) = self.filling(kind);
        let Some(number) = filling.take() else { return };
        full.push_back(number);
        let segment = self.segments.get_mut(number as usize);
        if let SegmentBytes::Filling(bytes) = &mut segment.bytes {
            // Copied to a block of the exact length, because answers may keep it in memory.
            let full = std::mem::take(bytes).into_boxed_slice();
            segment.bytes = SegmentBytes::Full(full.into());
        }
        segment.entries.shrink_to_fit();
        self.segment_bytes -= segment.cost;
        segment.cost = segment.cost_now();
        self.segment_bytes += segment.cost;
    }

    /// Removes one segment. Entries that were used move to an old segment. With `hard` only the most used ones move, so that at
    /// least half of the segment's bytes are freed. False if there is no segment.
    pub(super) fn evict(&mut self, hard: bool, budget_bytes: usize) -> bool {
        if self.young.is_empty() && self.old.is_empty() {
            self.seal(SegmentKind::Young);
            self.seal(SegmentKind::Old);
        }
        let young = self.young.len() * YOUNG_PART > self.young.len() + self.old.len();
        let kind = if (young && !self.young.is_empty()) || self.old.is_empty() {
            SegmentKind::Young
        } else {
            SegmentKind::Old
        };
        let Some(number) = self.filling(kind).1.pop_front() else { return false };
        let least = if hard { least_uses(self.segments.get(number as usize)) } else { 1 };
        let aged = |uses: u8| (uses >= least).then(|| if kind == SegmentKind::Young { 0 } else { uses - 1 });
        self.dissolve(number, SegmentKind::Old, aged, budget_bytes);
        true
    }

    /// Whether dead entries take so much that [`Records::compact`] is worth its copies.
    #[inline]
    pub(super) fn is_sparse(&self) -> bool {
        self.dead_bytes > self.segment_bytes / DEAD_PART + 4 * SEGMENT_BYTES
    }

    /// Looks at one segment, and frees its dead entries if they are many. Otherwise keys that come and go would fill any budget.
    #[cold]
    pub(super) fn compact(&mut self, budget_bytes: usize) {
        let kind = if self.compacted == SegmentKind::Old { SegmentKind::Young } else { SegmentKind::Old };
        self.compacted = kind;
        let Some(number) = self.filling(kind).1.pop_front() else { return };
        let segment = self.segments.get(number as usize);
        if segment.dead_bytes < segment.cost / DEAD_PART {
            return self.filling(kind).1.push_back(number);
        }
        self.dissolve(number, kind, Some, budget_bytes);
    }

    /// Frees a segment that has left its queue. `kept` maps the use count of each entry that moves on to a segment of the kind `to`.
    fn dissolve(
        &mut self,
        number: u32,
        to: SegmentKind,
        kept: impl Fn(u8) -> Option<u8>,
        budget_bytes: usize,
    ) {
        // The index still points into this segment until each entry has moved or is removed.
        let segment = std::mem::replace(self.segments.get_mut(number as usize), Segment::empty());
        self.segment_bytes -= segment.cost;
        self.dead_bytes -= segment.dead_bytes;
        let bytes = segment.bytes.bytes();
        for (at, entry) in segment.entries.iter().enumerate() {
            if entry.uses == DEAD {
                continue;
            }
            let (place, (start, end)) = (join(number, at), segment.range(at));
            if let Some(uses) = kept(entry.uses) {
                let (key, record) = bytes[start..end].split_at(usize::from(entry.key_bytes));
                let moved = self.append(to, CachedRecord { uses, ..*entry }, key, record, budget_bytes);
                let found = self.places.find_mut(entry.hash, |&other| other == place);
                *found.expect("every entry has its place") = moved;
            } else {
                self.drop_place(entry.hash, place, &segment, number);
            }
        }
        self.free.push(number);
        if self.places.len() == 0 && self.free.len() == self.segments.len() {
            *self = Records::default();
        }
    }

    /// Removes the place of an entry whose segment is no longer in the list.
    fn drop_place(&mut self, hash: u64, place: u32, taken: &Segment, number: u32) {
        let segments = &self.segments;
        let hash_of = |&place: &u32| {
            let (segment, at) = split(place);
            if segment == number as usize { taken.entries[at].hash } else { hash_at(segments, place) }
        };
        self.places.remove(hash, |&other| other == place, hash_of);
    }
}

fn hash_at(segments: &Pieces<Segment>, place: u32) -> u64 {
    let (segment, at) = split(place);
    segments.get(segment).entries[at].hash
}

/// The lowest use count with which entries may stay, so that at least half of the segment's bytes are freed.
fn least_uses(segment: &Segment) -> u8 {
    let mut by_uses = [0; MAX_USES as usize + 1];
    for (at, entry) in segment.entries.iter().enumerate() {
        let (start, end) = segment.range(at);
        if entry.uses != DEAD {
            by_uses[usize::from(entry.uses)] += end - start;
        }
    }
    let most = segment.bytes.bytes().len() / 2;
    let mut staying: usize = by_uses.iter().sum();
    let mut least = 0;
    for bytes in by_uses {
        staying -= bytes;
        least += 1;
        if staying <= most {
            break;
        }
    }
    least
}
