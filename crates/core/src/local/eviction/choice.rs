//! Chooses the keys that a turn evicts: the lowest ranks of a cell, as many as the cell's replaced records leave necessary.
//!
//! Pages are never chosen. They count as bytes of their root, and are swept once the root is gone.

use super::{Blocked, Eviction, PageGroup, Rank, Sweeps};
use crate::{
    bug::Bug,
    changes::pages::{PageId, generation_of},
    changes::transaction::Lock,
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Basis, Level, Op, Request},
    records::key::{StoredKey, is_namespaced},
    records::{slot::Slot, version::Record},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// A turn frees this part of its cell. A larger part wastes space, and a smaller one needs more merges for the same writes.
const FREED_PART: u64 = 8;
/// No turn deletes or merges for less than this part of its cell.
const LEAST_GAIN_PART: u64 = 64;
/// On a full disk a turn keeps only what its merge has space for, but at least this part of its cell.
const LEAST_KEPT_PART: u64 = 4;
/// A tombstone that is younger than this counts as free space, because garbage collection is about to remove it.
const COLLECTED_WITHIN_MS: u64 = 60_000;
/// How far the clock of another server may be ahead.
const CLOCKS_APART_MS: u64 = 1_000;
/// The bytes of the slot before each key in a table.
const SLOT_BYTES: usize = 2;
/// The distribution of ranks is kept in about this many steps.
const STEPS: usize = 4_096;

/// The policy, and the moment at which a turn has begun. Records that are written later stay.
#[derive(Clone, Copy, Debug)]
pub struct Order {
    /// The policy.
    pub eviction: Eviction,
    /// The policy of the record's namespace, if it has one. Both policies must allow the eviction.
    pub in_namespace: Eviction,
    /// For LRU and LFU: what the uses of the record's key add up to; 0 if none is known.
    pub score: u64,
    /// For LFU: see [`fresh_from`](super::fresh_from).
    pub fresh_from: Hlc,
    /// When the turn began, by the wall clock.
    pub began_ms: u64,
    /// When the page of the record was read.
    pub now_ms: u64,
    /// The injected bug.
    pub bug: Bug,
}

impl Order {
    /// The order of a turn that begins now, before anything is known about a record.
    pub fn new(eviction: Eviction, now_ms: u64, bug: Bug) -> Order {
        Order {
            eviction,
            in_namespace: Eviction::None,
            score: 0,
            fresh_from: Hlc::ZERO,
            began_ms: now_ms,
            now_ms,
            bug,
        }
    }

    /// The request that evicts a record, if its rank is at most `cutoff`. It deletes no version that the record has not seen.
    pub fn delete(self, key: Bytes, record: &Record, cutoff: Rank) -> Option<Request> {
        if self.rank(&key, record)? > cutoff {
            return None;
        }
        // Decided among the changes of the key, so that no change builds on the value after a reader has missed it.
        let basis =
            if self.bug.is(Bug::EvictionUnchecked) { Basis::Plain } else { Basis::Checked(record.token()) };
        Some(Request {
            key,
            op: Op::Delete { basis },
            level: Level::MAJORITY,
            timeout_ms: 2 * DEFAULT_TIMEOUT_MS,
        })
    }

    /// `None`: the key must not be evicted.
    pub fn rank(self, key: &[u8], record: &Record) -> Option<Rank> {
        let is_pinned = StoredKey::parse(key) == StoredKey::Internal || record.lock().is_some();
        if is_pinned || !record.has_value() || self.is_new(record) {
            return None;
        }
        let last_expiry = record.versions.iter().try_fold(0, |last, it| Some(it.expires_ms?.max(last)));
        match self.eviction {
            Eviction::None => None,
            _ if record.plain(self.began_ms).is_none() => Some((0, record.hi)),
            _ if is_namespaced(key) && !self.in_namespace.gives_up(last_expiry.is_some()) => None,
            eviction => eviction.rank(last_expiry, record.hi, (self.score, self.fresh_from)),
        }
    }

    /// A record from far in the future is not new: it was written before the clocks were set back.
    fn is_new(self, record: &Record) -> bool {
        (self.began_ms + 1..=self.now_ms + CLOCKS_APART_MS).contains(&record.hi.wall_ms())
    }
}

/// What the tables of a cell consist of, in bytes before compression. The rest of `stored` is replaced records.
#[derive(Debug)]
pub struct Census {
    order: Order,
    stored: u64,
    /// Records that must stay, and slots that could not be read.
    fixed: u64,
    /// Tombstones and pages that garbage collection is about to remove.
    garbage: u64,
    old_tombstones: u64,
    candidates: u64,
    /// The bytes of the candidates by rank. An entry may stand for several neighbours, and has the highest of their ranks.
    ranks: Vec<(Rank, u64)>,
    /// The large collections of the slots that are being read, by generation.
    paged: BTreeMap<Slot, BTreeMap<u64, PagedValue>>,
    /// See [`Census::sparing`].
    reached: Option<Rank>,
    /// The part of `fixed` that the turn does not make up for.
    spared: u64,
    /// The turn frees this part of its cell.
    part: u64,
    sweeps: Sweeps,
}

/// What has been read of one large collection.
#[derive(Default, Debug)]
struct PagedValue {
    has_root: bool,
    rank: Option<Rank>,
    bytes: u64,
    groups: Vec<PageGroup>,
}

/// What a turn does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Choice {
    /// The highest rank that is evicted. `None`: replaced records free enough.
    pub cutoff: Option<Rank>,
    /// A merge is worthwhile if the deleted values have at least this many bytes.
    pub least_deleted_bytes: u64,
}

impl Census {
    /// Begins to count a cell whose tables have `stored` bytes.
    pub fn new(order: Order, stored: u64) -> Census {
        Census {
            order,
            stored,
            fixed: 0,
            garbage: 0,
            old_tombstones: 0,
            candidates: 0,
            ranks: Vec::new(),
            paged: BTreeMap::new(),
            reached: None,
            spared: 0,
            part: FREED_PART,
            sweeps: Sweeps::default(),
        }
    }

    /// Spares a collection that is larger than what a turn frees, unless its rank is at most the one that eviction has `reached`
    /// in other cells. Else its size alone would evict the rest of its cell and then itself, while other cells have older keys.
    pub fn sparing(self, reached: Option<Rank>) -> Census {
        Census { reached, ..self }
    }

    /// Frees more, because writes are fast: half of the cell, but at most a quarter of the server's data. Each byte that stays is then read and
    /// rewritten once for each new byte, not seven times.
    pub fn hurry(&mut self, cell_bytes: u64, server_bytes: u64) {
        self.part = (4 * cell_bytes).div_ceil(server_bytes.max(1)).max(2);
    }

    /// Takes the pages of the slots that have ended.
    pub fn take_sweeps(&mut self) -> Sweeps {
        core::mem::take(&mut self.sweeps)
    }

    /// Counts the large collections of a slot that has been read to its end.
    pub fn end_slot(&mut self, slot: Slot) {
        for PagedValue { has_root, rank, bytes, groups } in
            self.paged.remove(&slot).unwrap_or_default().into_values()
        {
            let is_spared = bytes > self.stored / self.part
                && self.reached.is_some_and(|reached| rank.is_none_or(|rank| rank > reached));
            if !has_root || rank.is_some() {
                self.sweeps.add(rank, groups);
            }
            match rank {
                _ if !has_root => self.garbage += bytes,
                _ if is_spared => (self.fixed, self.spared) = (self.fixed + bytes, self.spared + bytes),
                Some(rank) => self.add_candidate(rank, bytes),
                None => self.fixed += bytes,
            }
        }
    }

    /// Notes a page or a root. Returns false for any other record.
    fn add_paged(&mut self, key: &[u8], record: &Record, bytes: u64) -> bool {
        let is_internal = StoredKey::parse(key) == StoredKey::Internal;
        let page = is_internal.then(|| PageId::parse(Slot::of(key), key)).flatten();
        // The pages of a locked root are no garbage.
        let locked = Lock::within(record).and_then(|lock| lock.old_value());
        let values = record.versions.iter().filter(|it| it.typed).filter_map(|it| it.entry());
        let mut roots = locked.into_iter().chain(values).filter_map(|it| generation_of(&it));
        let generation = page.map(|page| page.generation).or_else(|| roots.next());
        let Some(generation) = generation else { return false };
        if record.is_tombstone() {
            return false;
        }
        let value = self.paged.entry(Slot::of(key)).or_default().entry(generation).or_default();
        // A new record is not in the tables that `stored` counts.
        value.bytes += if self.order.is_new(record) { 0 } else { bytes };
        match page {
            Some(page) => PageGroup::add(&mut value.groups, Slot::of(key), page, bytes),
            None => (value.has_root, value.rank) = (true, self.order.rank(key, record)),
        }
        true
    }

    /// Sets [`Order::in_namespace`] and [`Order::score`] for the next record.
    pub fn describe_key(&mut self, in_namespace: Eviction, score: u64) {
        self.order = Order { in_namespace, score, ..self.order };
    }

    /// Counts hints, and slots that this server cannot read.
    pub fn add_unread(&mut self, bytes: u64) {
        self.fixed += bytes;
    }

    /// Counts a record that was read at `now_ms`.
    pub fn add(&mut self, key: &[u8], record: &Record, record_bytes: usize, now_ms: u64) {
        self.order.now_ms = now_ms;
        let bytes = (SLOT_BYTES + key.len() + record_bytes) as u64;
        if self.add_paged(key, record, bytes) {
            return;
        }
        let is_recent = record.hi.wall_ms() + COLLECTED_WITHIN_MS > self.order.began_ms;
        match self.order.rank(key, record) {
            Some(rank) => self.add_candidate(rank, bytes),
            // The record is not in the tables that `stored` counts.
            None if self.order.is_new(record) => {}
            None if !record.is_tombstone() => self.fixed += bytes,
            None if is_recent => self.garbage += bytes,
            None => self.old_tombstones += bytes,
        }
    }

    fn add_candidate(&mut self, rank: Rank, bytes: u64) {
        self.candidates += bytes;
        self.ranks.push((rank, bytes));
        if self.ranks.len() >= 4 * STEPS {
            // Any two neighbours that remain are larger than a step, so at most half of the entries remain.
            let step = self.candidates / STEPS as u64;
            self.ranks.sort_unstable();
            self.ranks.dedup_by(|next, kept| {
                let fits = kept.1 + next.1 <= step;
                if fits {
                    *kept = (next.0, kept.1 + next.1);
                }
                fits
            });
        }
    }

    /// `table_bytes`: the size of the files that one merge takes. `free_bytes`: the free space of the disk, which the merged table must fit into.
    pub fn choose(mut self, table_bytes: u64, free_bytes: u64) -> Result<Choice, Blocked> {
        let fitting =
            u128::from(self.stored) * u128::from(free_bytes / 4 * 3) / u128::from(table_bytes.max(1));
        let fitting = u64::try_from(fitting).unwrap_or(u64::MAX);
        let staying = self.fixed + self.old_tombstones;
        if fitting < staying.max(self.stored / LEAST_KEPT_PART) {
            return Err(Blocked::NoSpaceToMerge);
        }
        // More deletes would only turn the last values into tombstones.
        if self.old_tombstones > self.stored / 2 {
            return Err(Blocked::Tombstones);
        }
        let freed = self.stored.saturating_sub(self.spared) / self.part;
        let (present, kept) = (staying + self.candidates, fitting.min(self.stored - freed));
        let surplus =
            if self.order.bug.is(Bug::EvictionFreesTwice) { freed } else { present.saturating_sub(kept) };
        let evicted = surplus.min(self.candidates);
        let (gain, least_gain) =
            (self.stored.saturating_sub(present - evicted), self.stored / LEAST_GAIN_PART);
        if gain <= least_gain {
            return Err(match self.order.eviction {
                Eviction::Volatile | Eviction::VolatileBy(_) => Blocked::NoExpiringKeys,
                Eviction::All | Eviction::AllBy(_) | Eviction::None => Blocked::NoKeys,
            });
        }
        self.ranks.sort_unstable();
        let mut below = 0;
        let lowest = self.ranks.iter().take_while(|(_, bytes)| {
            below += bytes;
            below - bytes < evicted
        });
        let replaced = self.stored.saturating_sub(present + self.garbage);
        Ok(Choice {
            cutoff: lowest.last().map(|(rank, _)| *rank),
            least_deleted_bytes: least_gain.saturating_sub(replaced),
        })
    }
}

#[cfg(test)]
mod tests;
