//! The keys of a namespace that are known to be evictable, in the order of its policy (rule R96).

use super::super::{Context, size, uses};
use crate::{
    local::eviction::{Eviction, FRESH_PART, Rank, UseOrder},
    records::version::Record,
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;
use core::ops::Bound::{Excluded, Unbounded};

/// A time from which no write is fresh.
const NEVER: Hlc = Hlc(u64::MAX);

/// A key that may be evicted. The lowest goes first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Victim {
    pub(super) rank: Rank,
    pub(super) key: Bytes,
    pub(super) bytes: i64,
    pub(super) written: Hlc,
    score: u64,
    expires_ms: u64,
}

impl Victim {
    /// Ranks a key as if its last write were not fresh.
    pub(super) fn of(key: &Bytes, record: &Record, eviction: Eviction, cx: &Context<'_>) -> Option<Victim> {
        // Its space counts as free already.
        if cx.replica.flushes.deletes(key, record) {
            return None;
        }
        let score = uses::score(key, cx);
        let (rank, expires_ms) = match record.plain(cx.now.wall_ms) {
            None if !record.has_value() => return None,
            None => ((0, record.hi), None),
            Some(version) => {
                (eviction.rank(version.expires_ms, record.hi, (score, NEVER))?, version.expires_ms)
            }
        };
        let (bytes, expires_ms) = (size::of_record(key, record), expires_ms.unwrap_or(u64::MAX));
        Some(Victim { rank, key: key.clone(), bytes, written: record.hi, score, expires_ms })
    }

    /// With a key that keeps no page in memory.
    pub(super) fn detached(self) -> Victim {
        Victim { key: Bytes::copy_from_slice(&self.key), ..self }
    }

    /// With the rank that it has if writes are fresh from this time on.
    pub(super) fn ranked(self, eviction: Eviction, fresh_from: Hlc) -> Victim {
        match eviction.use_order() {
            Some(order) if !self.has_expired() => {
                Victim { rank: order.rank(self.score, self.written, fresh_from), ..self }
            }
            _ => self,
        }
    }

    /// With its present score, if it was used since it was ranked and its rank depends on that.
    pub(super) fn used_again(&self, cx: &Context<'_>) -> Option<Victim> {
        let score = uses::score(&self.key, cx);
        (score > self.score && !self.has_expired() && self.fresh_bytes() == 0)
            .then(|| Victim { score, ..self.clone() })
    }

    pub(super) fn has_expired(&self) -> bool {
        self.rank.0 == 0
    }

    /// Whether this is still the record that was ranked.
    pub(super) fn is_unchanged(&self, record: &Record) -> bool {
        record.hi == self.written && record.has_value()
    }

    fn fresh_bytes(&self) -> i64 {
        if self.rank.0 == u64::MAX { self.bytes } else { 0 }
    }
}

/// Victims by rank, at most one for each key.
#[derive(Default, Debug)]
pub(super) struct Ranking {
    by_rank: BTreeSet<Arc<Victim>>,
    by_key: BTreeMap<Bytes, Arc<Victim>>,
    bytes: i64,
    fresh_bytes: i64,
    /// Writes from this time on rank as fresh.
    fresh_from: Hlc,
}

impl Ranking {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn bytes(&self) -> i64 {
        self.bytes
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.by_key.contains_key(key)
    }

    pub(super) fn after(&self, last: Option<&Victim>) -> Option<Arc<Victim>> {
        self.by_rank.range::<Victim, _>((last.map_or(Unbounded, Excluded), Unbounded)).next().cloned()
    }

    pub(super) fn insert(&mut self, victim: Victim) {
        self.remove(&victim.key);
        self.bytes += victim.bytes;
        self.fresh_bytes += victim.fresh_bytes();
        let victim = Arc::new(victim);
        self.by_key.insert(victim.key.clone(), Arc::clone(&victim));
        self.by_rank.insert(victim);
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        if let Some(victim) = self.by_key.remove(key) {
            self.bytes -= victim.bytes;
            self.fresh_bytes -= victim.fresh_bytes();
            self.by_rank.remove(&victim);
        }
    }

    /// Adds to a ranking of all keys. Under LFU, the oldest fresh keys then get the ranks of their uses.
    pub(super) fn admit(&mut self, victims: impl IntoIterator<Item = Victim>, eviction: Eviction) {
        victims.into_iter().for_each(|it| self.insert(it.ranked(eviction, self.fresh_from)));
        let first_fresh = Victim { rank: (u64::MAX, Hlc::ZERO), ..Victim::default() };
        while eviction.use_order() == Some(UseOrder::Frequency)
            && let Some(oldest) = self.after(Some(&first_fresh))
            && self.fresh_bytes - oldest.bytes >= self.bytes / FRESH_PART as i64
        {
            self.fresh_from = oldest.written;
            self.insert(Victim::clone(&oldest).ranked(eviction, NEVER));
        }
    }

    /// Moves the keys that have expired to the front.
    pub(super) fn expire(&mut self, wall_ms: u64) {
        let due = self.by_rank.iter().filter(|it| it.expires_ms < wall_ms && !it.has_expired());
        let due: Vec<_> = due.map(|it| Victim { rank: (0, it.written), ..Victim::clone(it) }).collect();
        due.into_iter().for_each(|victim| self.insert(victim));
    }
}
