//! A record is what a replica keeps of a key. Replicas combine what they know only by joining records (rule R1).
//! [`Record::check`] has the invariants.
//!
//! If one record has a version and the other record has seen only its dot, the version was replaced or deleted, so the join drops it. Times
//! are compared only for the mark: the only plain version that stays is the mark. The order, grouping and repetition of joins make no
//! difference, so a record depends only on which writes it includes. The module `origin` adds the rule for a value that is decided again.

use super::{COUNTER_MAX, DotRange, DotSet, Entry, LOCK_TYPE, Mark, Retries, mark::rank};
use crate::{
    base::{ids::Dot, small_sort::SmallSort},
    time::hlc::Hlc,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// What happens to a version beside concurrent ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Kind {
    /// Written by a causal write: stays as a sibling until a write that has seen it replaces it.
    Causal,
    /// Written by a plain write: of several, only the one with the highest (time, dot) stays.
    Register,
}

/// The value of a version.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Value {
    /// The bytes.
    Bytes(Bytes),
    /// The value has expired and its bytes were freed. The version stays.
    Freed,
}

/// One of the concurrent values of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Version {
    /// The dot of the write that created the version.
    pub dot: Dot,
    /// The dots that the writer had seen. This version has replaced them.
    pub ctx: DotSet,
    /// When it was written.
    pub time: Hlc,
    /// When the version expires, in wall-clock milliseconds.
    pub expires_ms: Option<u64>,
    /// Whether a causal or a plain write created it.
    pub kind: Kind,
    /// For a causal or decided version: the highest plain write that its writer knew. It allows the original write to be rebuilt from the
    /// version. `None`: not known, because an older release of Clockwise stored the version. Always `None` for any other plain version,
    /// which is itself above all plain writes that its writer knew.
    pub cmark: Option<Mark>,
    /// Its value.
    pub value: Value,
    /// As in [`Entry`]. The bit stays when the value is freed.
    pub typed: bool,
    /// Only in the answer to a read, and never encoded: the read has found the value alive, so no clock may hide it (rule R76).
    pub is_found_alive: bool,
}

impl Version {
    /// The value with its expiry, unless its bytes were freed.
    #[inline]
    pub fn entry(&self) -> Option<Entry> {
        let Value::Bytes(bytes) = &self.value else { return None };
        Some(Entry::new(bytes.clone(), self.expires_ms, self.typed))
    }

    /// Replaces the value in a copy that is only read.
    pub(crate) fn set(&mut self, Entry { bytes, expires_ms, typed, .. }: Entry) {
        (self.value, self.expires_ms, self.typed) = (Value::Bytes(bytes), expires_ms, typed);
    }

    /// See [`Entry::is_lock`].
    #[inline]
    pub fn is_lock(&self) -> bool {
        self.typed && matches!(&self.value, Value::Bytes(bytes) if bytes.first() == Some(&LOCK_TYPE))
    }

    /// Whether the version has expired at `wall_ms`.
    pub fn expired(&self, wall_ms: u64) -> bool {
        self.expires_ms.is_some_and(|at| at <= wall_ms && !self.is_found_alive) || self.value == Value::Freed
    }

    /// What the digest in a backup is made of. A dot names one write of a key, and so its value. The times tell the writes of
    /// different clusters apart.
    pub fn identity(&self) -> [[u8; 8]; 4] {
        let actor = u64::from(self.dot.actor.member.0) << 32 | u64::from(self.dot.actor.incarnation);
        [actor, self.dot.counter, self.time.0, self.expires_ms.unwrap_or(0)].map(u64::to_le_bytes)
    }

    /// The version's order among plain writes: see [`super::Write::rank`].
    pub(super) fn rank(&self) -> (Hlc, Dot) {
        rank(self.dot, self.time, self.cmark.flatten())
    }
}

/// What a replica keeps of a key. An empty record means that the replica knows nothing of the key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// All dots that the record has ever included.
    pub seen: DotSet,
    /// The highest plain write that the record has ever included.
    pub mark: Mark,
    /// The latest time that the record has ever included.
    pub hi: Hlc,
    /// The concurrent versions, sorted by dot.
    pub versions: Vec<Version>,
    /// The retry tokens of the highest decided write that the record has joined, with that write's
    /// dot. A *decided* write is one that Paxos has chosen.
    pub retries: Option<(Dot, Arc<Retries>)>,
}

impl Record {
    /// Whether nothing is known of the key.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// Whether the record has dots but no version: the key is deleted. A record whose versions have expired is no
    /// tombstone.
    pub fn is_tombstone(&self) -> bool {
        self.versions.is_empty() && !self.seen.is_empty()
    }

    /// Whether a version has its bytes, even if it has expired. Then the key is counted.
    #[inline]
    pub fn has_value(&self) -> bool {
        self.versions.iter().any(|version| matches!(version.value, Value::Bytes(_)))
    }

    /// All dots that the record has ever included, except the dots of its current causal versions.
    pub fn seen_without_causal(&self) -> DotSet {
        let causal = self.versions.iter().filter(|version| version.kind == Kind::Causal);
        causal.fold(self.seen.clone(), |seen, version| seen.without(version.dot))
    }

    /// The latest decided write that the record has ever included.
    pub fn last_decided(&self) -> Option<Dot> {
        self.seen.last_decided()
    }

    /// The version that `GET` returns: the one with the latest origin that has not expired.
    pub fn plain(&self, wall_ms: u64) -> Option<&Version> {
        self.live(wall_ms).max_by(|a, b| self.origin(a).cmp(&self.origin(b)))
    }

    /// The value that commands see: that of [`Record::plain`], with the expiry of the whole key.
    pub fn value(&self, wall_ms: u64) -> Option<Entry> {
        let mut entry = self.plain(wall_ms)?.entry()?;
        if self.versions.len() > 1 {
            entry.has_siblings = self.live(wall_ms).count() > 1;
            entry.expires_ms = self.live(wall_ms).try_fold(0, |last, it| Some(it.expires_ms?.max(last)));
        }
        Some(entry)
    }

    /// The value of the key's lock, also beside causal versions.
    #[inline]
    pub fn lock(&self) -> Option<Entry> {
        self.versions.iter().find(|version| version.is_lock())?.entry()
    }

    /// The versions that have not expired.
    pub(crate) fn live(&self, wall_ms: u64) -> impl Iterator<Item = &Version> {
        self.versions.iter().filter(move |version| !version.expired(wall_ms))
    }

    /// The versions that have not expired, the oldest first.
    pub fn siblings(&self, wall_ms: u64) -> Vec<&Version> {
        let mut live: Vec<&Version> = self.live(wall_ms).collect();
        live.small_sort_by_key(|version| self.origin(version));
        live
    }

    /// Joins another record of the same key into this one (rule R1).
    pub fn join(&mut self, other: &Record) {
        let may_repeat = self.retries.is_some() || other.retries.is_some();
        let replaced = may_repeat.then(|| [self.replaced_mark(), other.replaced_mark()]);
        self.versions.retain_mut(|mine| match other.version(mine.dot) {
            Some(theirs) => {
                if matches!(theirs.value, Value::Freed) {
                    mine.value = Value::Freed;
                }
                mine.cmark = mine.cmark.or(theirs.cmark);
                true
            }
            None => !other.seen.contains(mine.dot),
        });
        let kept = self.versions.len();
        self.versions.extend(other.versions.iter().filter(|theirs| !self.seen.contains(theirs.dot)).cloned());
        if self.versions.len() > kept {
            self.versions.small_sort_by_key(|version| version.dot);
        }
        self.seen.union(&other.seen);
        self.mark = self.mark.max(other.mark);
        self.hi = self.hi.max(other.hi);
        self.join_retries(other.retries.as_ref());
        self.apply_renewal();
        self.keep_winners();
        if let Some(replaced) = replaced {
            self.drop_replaced_repeat(replaced);
        }
    }

    /// Keeps the retry tokens of the higher ballot, which include the tokens of the lower ballot.
    pub(crate) fn join_retries(&mut self, other: Option<&(Dot, Arc<Retries>)>) {
        let by = |retries: Option<&(Dot, Arc<Retries>)>| retries.map(|(by, _)| *by);
        if by(other) > by(self.retries.as_ref()) {
            self.retries = other.cloned();
        }
    }

    /// The retry tokens, if the write with this dot has brought them.
    pub(super) fn retries_of(&self, dot: Dot) -> Option<Arc<Retries>> {
        self.retries.as_ref().filter(|(by, _)| *by == dot).map(|(_, retries)| Arc::clone(retries))
    }

    /// Whether `other` includes everything in this record.
    pub fn is_known_to(&self, other: &Record) -> bool {
        let by = |record: &Record| record.retries.as_ref().map(|(by, _)| *by);
        let drops_repeat =
            self.has_dropped_repeat() && other.repeat().is_some_and(|it| it.is_named_by(self.mark));
        self.seen.is_subset(&other.seen) && self.mark <= other.mark && by(self) <= by(other) && !drops_repeat
    }

    /// The version with this dot.
    pub fn version(&self, dot: Dot) -> Option<&Version> {
        self.versions.binary_search_by_key(&dot, |version| version.dot).ok().map(|at| &self.versions[at])
    }

    /// Drops every plain version that is not the mark.
    pub(super) fn keep_winners(&mut self) {
        let mark = self.mark;
        self.versions.retain(|it| it.kind == Kind::Causal || mark == Some(it.rank()));
    }

    /// Checks the invariants that `docs/internals/versions.md` lists under "Invariants of a record". The error names the broken invariant.
    /// The cause is a bug, or a peer that sends wrong data. Nothing is repaired here.
    pub fn check(&self) -> Result<(), &'static str> {
        ensure(self.seen.is_well_formed(), "seen: ranges sorted, disjoint, maximal, counters in bounds")?;
        if self.is_empty() {
            return ensure(*self == Record::default(), "a record that has seen nothing holds nothing");
        }
        ensure(self.mark.is_none_or(|(time, _)| time <= self.hi), "the mark is not later than hi")?;
        ensure(self.versions.is_sorted_by(|a, b| a.dot < b.dot), "versions are sorted by dot, each once")?;
        let retries = |(by, retries): &(Dot, Arc<Retries>)| {
            by.actor.decides() && self.seen.contains(*by) && retries.is_well_formed()
        };
        ensure(
            self.retries.as_ref().is_none_or(retries),
            "a decided write that was seen has brought the retries",
        )?;
        for version in &self.versions {
            ensure(self.seen.contains(version.dot), "a live dot is in seen")?;
            ensure(
                version.ctx.is_well_formed(),
                "ctx: ranges sorted, disjoint, maximal, counters in bounds",
            )?;
            ensure(version.ctx.is_subset(&self.seen), "a context is in seen")?;
            ensure(version.time <= self.hi, "a version is not later than hi")?;
            let is_mark = self.mark == Some(version.rank());
            ensure(version.kind == Kind::Causal || is_mark, "a register version is the mark")?;
            ensure(
                version.kind == Kind::Causal || version.cmark.is_some() == version.dot.actor.decides(),
                "a register version names a mark exactly if it was decided",
            )?;
            ensure(version.cmark.is_none_or(|cmark| cmark <= self.mark), "a writer's mark is in the mark")?;
            let replaced = self.versions.iter().any(|other| other.ctx.contains(version.dot));
            ensure(!replaced, "no version is in a context of this record")?;
        }
        Ok(())
    }
}

impl DotSet {
    /// The latest decided write among the dots.
    pub fn last_decided(&self) -> Option<Dot> {
        let last = self.ranges().last().filter(|range| range.actor.decides())?;
        Some(Dot { actor: last.actor, counter: last.hi })
    }

    /// Whether the ranges are sorted, disjoint and maximal, with counters from 1 to [`COUNTER_MAX`].
    pub fn is_well_formed(&self) -> bool {
        let behind = |a: &DotRange, b: &DotRange| (a.actor, a.hi.saturating_add(1)) < (b.actor, b.lo);
        self.ranges().iter().all(|range| 1 <= range.lo && range.lo <= range.hi && range.hi <= COUNTER_MAX)
            && self.ranges().is_sorted_by(behind)
    }
}

fn ensure(holds: bool, rule: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(rule) }
}
