//! What a connection knows of the keys that it watches, and whether a later read shows a write.
//!
//! A write shows in the revision of the key, also if the value is the same again. Only a key that was set and deleted can lose
//! all traces, when its tombstone is collected. So an absent key counts as unchanged only while no such tombstone can have
//! gone since the last read. This module does not read.

use alloc::collections::BTreeMap;
use bytes::Bytes;
use clockwise_core::{
    limits::{CLOCK_SKEW_MS, ROUND_MARGIN_MS},
    request::{Basis, Op},
    tree::kept_until,
    version::Revision,
};

/// The keys that a connection watches.
pub type Watched = BTreeMap<Bytes, Watch>;

/// What one read has found of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observation {
    /// The digest of the value; `None`: the key does not exist.
    pub digest: Option<u128>,
    /// How far its writes have come.
    pub revision: Revision,
    /// When the read began, in wall-clock milliseconds.
    pub asked_ms: u64,
    /// When it ended.
    pub answered_ms: u64,
    /// No majority of the owners has answered, so a later read may return something older.
    pub is_sloppy: bool,
}

/// One watched key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Watch {
    /// The last read that found what `WATCH` has found.
    last: Observation,
    is_broken: bool,
}

impl Watch {
    /// Begins with the read of `WATCH`.
    pub fn new(first: Observation) -> Watch {
        Watch { last: first, is_broken: false }
    }

    /// The digest of the watched value; `None`: the key did not exist.
    pub fn digest(&self) -> Option<u128> {
        self.last.digest
    }

    /// Whether `WATCH` had to do without a majority of the owners.
    pub fn is_sloppy(&self) -> bool {
        self.last.is_sloppy
    }

    /// Whether no write is known.
    pub fn holds(&self) -> bool {
        !self.is_broken
    }

    /// Takes a later read.
    pub fn observe(&mut self, now: Observation) {
        let may_be_collected =
            now.revision == Revision::default() && now.answered_ms >= traces_stay_ms(self.last.asked_ms);
        self.is_broken |= now.digest != self.last.digest
            || now.revision.is_after(&self.last.revision)
            || may_be_collected
            // The client may have read anything while there was no majority.
            || self.last.is_sloppy && !now.is_sloppy;
        if !now.is_sloppy {
            self.last.asked_ms = self.last.asked_ms.max(now.asked_ms);
        }
    }

    /// The watching connection writes the key. At a low level no later read needs to find that.
    pub fn note_own(&mut self, op: &Op) {
        self.is_broken |= match op {
            Op::Set { basis: Basis::Plain, .. } => true,
            Op::Delete { basis: Basis::Plain } => self.last.digest.is_some(),
            _ => false,
        };
    }

    /// From when the key must be read again, before a tombstone can go unseen, in wall-clock milliseconds. `None`: never.
    pub fn due_ms(&self) -> Option<u64> {
        let is_needed = self.holds() && self.last.digest.is_none() && !self.is_sloppy();
        is_needed.then(|| Watch::next_due_ms(self.last.asked_ms))
    }

    /// [`Watch::due_ms`] for a read that begins at `wall_ms`. Tombstones are removed in batches, so the result rarely changes.
    pub fn next_due_ms(wall_ms: u64) -> u64 {
        batch_end_ms(wall_ms) + CLOCK_SKEW_MS
    }
}

/// The end of the first batch of tombstones that may have a write which comes after this time.
fn batch_end_ms(wall_ms: u64) -> u64 {
    kept_until(wall_ms.saturating_sub(CLOCK_SKEW_MS)).wall_ms()
}

/// Until when every write after this time leaves a record.
fn traces_stay_ms(wall_ms: u64) -> u64 {
    batch_end_ms(wall_ms) + ROUND_MARGIN_MS
}

/// Memory of watched keys.
pub fn watched_bytes(watched: &Watched) -> usize {
    watched.keys().map(|key| key.len() + size_of::<(Bytes, Watch)>()).sum()
}

#[cfg(test)]
impl Observation {
    /// By a majority, of a record whose last write has this time.
    pub(crate) fn at(wall_ms: u64, digest: Option<u128>, written: u64) -> Observation {
        let revision = Revision { hi: clockwise_core::hlc::Hlc(written), mark: None };
        Observation { digest, revision, asked_ms: wall_ms, answered_ms: wall_ms, is_sloppy: false }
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
        assert!(!holds(Observation { is_sloppy: true, ..first }, &[first]));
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
