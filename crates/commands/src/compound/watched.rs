//! What a connection knows of the keys that it watches, and whether a later read shows a write.
//!
//! A write advances the key's revision, even if it restores the same value. Only a key that was set and then deleted can
//! lose all traces, when GC removes its tombstone. So an absent key counts as unchanged only if GC cannot have removed such
//! a tombstone since the last read. This module does no reads itself.

use crate::{Change, WatchedState};
use alloc::{collections::BTreeMap, sync::Arc};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    limits::{CLOCK_SKEW_MS, ROUND_MARGIN_MS},
    protocol::request::{Basis, Op},
    records::tree::kept_until,
    records::version::{Record, Revision},
};

/// The keys that a connection watches.
#[derive(Clone, Debug, Default)]
pub struct Watched {
    /// Shared with the connection's runners. `None`: there is no key.
    watches: Option<Arc<BTreeMap<Bytes, Watch>>>,
    bytes: usize,
}

impl Watched {
    /// No keys.
    pub fn new() -> Watched {
        Watched::default()
    }

    /// Whether no key is watched.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.watches.is_none()
    }

    /// Ends all watches.
    pub fn clear(&mut self) {
        *self = Watched::new();
    }

    /// A key that is watched again keeps its first watch.
    pub fn add(&mut self, key: &Bytes, watch: Watch) {
        if !self.contains_key(key) {
            self.bytes += key.len() + size_of::<(Bytes, Watch)>();
            Arc::make_mut(self.watches.get_or_insert_default()).insert(key.clone(), watch);
        }
    }

    /// The watch of a key.
    #[inline]
    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut Watch> {
        Arc::make_mut(self.watches.as_mut().filter(|watches| watches.contains_key(key))?).get_mut(key)
    }

    /// The memory of the watches.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }
}

impl core::ops::Deref for Watched {
    type Target = BTreeMap<Bytes, Watch>;

    #[inline]
    fn deref(&self) -> &Self::Target {
        static NONE: BTreeMap<Bytes, Watch> = BTreeMap::new();
        self.watches.as_deref().unwrap_or(&NONE)
    }
}

/// The result of one read of a watched key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observation {
    /// The digest of the value; `None`: the key does not exist.
    pub digest: Option<u128>,
    /// The same without what the sweep may change in a root.
    pub stable_digest: Option<u128>,
    /// The revision of the key, which writes advance.
    pub revision: Revision,
    /// When the read began, in wall-clock milliseconds.
    pub asked_ms: u64,
    /// When the read ended, in wall-clock milliseconds.
    pub answered_ms: u64,
}

impl Observation {
    /// What a read by a majority has found.
    pub fn of(record: &Record, asked_ms: u64, answered_ms: u64) -> Observation {
        let value = record.value(answered_ms);
        let digest = value.as_ref().map(|value| value.digest());
        let stable_digest = value.as_ref().filter(|it| it.typed).map(WatchedState::digest_of).or(digest);
        Observation { digest, stable_digest, revision: record.revision(), asked_ms, answered_ms }
    }
}

/// One watched key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The read of `WATCH`. Later reads by a majority advance its `asked_ms`.
    last: Observation,
    is_broken: bool,
    is_unread: bool,
}

impl Watch {
    /// Begins with the read of `WATCH`.
    pub fn new(first: Observation) -> Watch {
        Watch { last: first, is_broken: false, is_unread: false }
    }

    /// The watch of a key that `WATCH` could not read. It never holds.
    pub(crate) fn unread() -> Watch {
        Watch { last: Observation::of(&Record::default(), 0, 0), is_broken: true, is_unread: true }
    }

    /// The comparison at the proposer (rule R75). That of a broken watch fails, but only if a majority answers.
    pub(crate) fn guard(&self, bug: Bug) -> Change {
        let Observation { digest, stable_digest, revision, asked_ms, .. } = self.last;
        let traced_until_ms = Watch::traced_until_ms(asked_ms);
        match self.is_broken {
            true => Change::IfUnchanged { digest: Some(0) },
            false if bug.is(Bug::WatchComparesValues) => Change::IfUnchanged { digest },
            false => {
                Change::IfUnwritten(WatchedState { digest: stable_digest, revision, traced_until_ms }.into())
            }
        }
    }

    /// The end of the first batch of tombstones that may contain a write made after `wall_ms`.
    pub(crate) fn traced_until_ms(wall_ms: u64) -> u64 {
        kept_until(wall_ms.saturating_sub(CLOCK_SKEW_MS)).wall_ms()
    }

    /// Whether `WATCH` could not read the key from a majority of the owners.
    pub fn is_sloppy(&self) -> bool {
        self.is_unread
    }

    /// Whether no write of the key has been detected.
    pub fn holds(&self) -> bool {
        !self.is_broken
    }

    /// Compares a later read with the read of `WATCH`.
    pub fn observe(&mut self, now: Observation) {
        let may_be_collected = now.revision == Revision::default()
            && now.answered_ms >= writes_kept_until_ms(self.last.asked_ms);
        let is_reorganized =
            (now.stable_digest, now.revision) == (self.last.stable_digest, self.last.revision);
        self.is_broken |= now.digest != self.last.digest && !is_reorganized
            || now.revision.is_after(&self.last.revision)
            || may_be_collected;
        self.last.asked_ms = self.last.asked_ms.max(now.asked_ms);
    }

    /// Records a write of the key by the watching connection itself. At a low consistency level, later reads may miss the write.
    pub fn note_own(&mut self, op: &Op) {
        self.is_broken |= match op {
            Op::Set { basis: Basis::Plain, .. } => true,
            Op::Delete { basis: Basis::Plain } | Op::DeleteListed { .. } => self.last.digest.is_some(),
            _ => false,
        };
    }

    /// When an absent key must be read again, so that GC removes no tombstone unseen. In wall-clock milliseconds; `None`: never.
    pub fn due_ms(&self) -> Option<u64> {
        let is_needed = self.holds() && self.last.digest.is_none();
        is_needed.then(|| Watch::next_due_ms(self.last.asked_ms))
    }

    /// [`Watch::due_ms`] for a read that begins at `wall_ms`. Tombstones are removed in batches, so the result rarely changes.
    pub fn next_due_ms(wall_ms: u64) -> u64 {
        Watch::traced_until_ms(wall_ms) + CLOCK_SKEW_MS
    }
}

/// The time until which GC keeps a record of every write made after `wall_ms`.
fn writes_kept_until_ms(wall_ms: u64) -> u64 {
    Watch::traced_until_ms(wall_ms) + ROUND_MARGIN_MS
}

#[cfg(test)]
impl Observation {
    /// A read by a majority at `wall_ms`, of a record whose last write has the time `written`.
    pub(crate) fn at(wall_ms: u64, digest: Option<u128>, written: u64) -> Observation {
        let revision = Revision { hi: clockwise_core::time::hlc::Hlc(written), mark: None };
        Observation { digest, stable_digest: digest, revision, asked_ms: wall_ms, answered_ms: wall_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holds(first: Observation, later: &[Observation]) -> bool {
        let mut watch = Watch::new(first);
        later.iter().for_each(|now| watch.observe(*now));
        watch.holds()
    }

    #[test]
    fn a_write_or_an_expiry_breaks_a_watch() {
        let first = Observation::at(1_000, Some(7), 5);
        assert!(holds(first, &[Observation::at(900_000, Some(7), 5)]));
        assert!(!holds(first, &[Observation::at(1_001, Some(7), 6)]), "the same value again");
        assert!(!holds(first, &[Observation::at(1_001, None, 5)]), "it has expired");
        assert!(!Watch::unread().holds());
    }

    #[test]
    fn an_absent_key_must_be_read_before_a_tombstone_can_go() {
        let (tombstone, nothing) = (|ms| Observation::at(ms, None, 5), |ms| Observation::at(ms, None, 0));
        assert_eq!(Watch::new(nothing(1_000)).due_ms(), Some(16_500));
        assert!(holds(tombstone(1_000), &[nothing(16_500), nothing(32_500), nothing(49_999)]));
        assert!(holds(tombstone(1_000), &[tombstone(900_000)]), "a write would have replaced it");
        assert!(!holds(nothing(1_000), &[nothing(18_000)]));
        assert!(!holds(nothing(1_000), &[tombstone(16_500), nothing(19_000)]));
    }
}
