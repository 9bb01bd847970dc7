//! Writes, each with keys of its own, and what a snapshot must have of them (rules R60 and R130).

use super::increments::IncrementalCopy;
use bytes::Bytes;
use std::{collections::BTreeMap, ops::Range};

/// The stored keys of a snapshot, with their values.
pub(super) type SlotContents = BTreeMap<Bytes, Bytes>;

/// One command that creates keys.
#[derive(Clone, Debug)]
pub(super) struct LedgerWrite {
    pub(super) keys: Vec<Bytes>,
    pub(super) value: String,
    pub(super) began_us: u64,
    pub(super) acknowledged_us: Option<u64>,
    /// When it was answered with `OOM`.
    pub(super) refused_us: Option<u64>,
    /// The policy may evict its keys, or a client has begun to delete them.
    pub(super) may_vanish: bool,
}

/// All such writes of a run.
#[derive(Default, Debug)]
pub(super) struct Ledger {
    pub(super) writes: Vec<LedgerWrite>,
    /// How many snapshots were checked.
    pub(super) snapshots: u64,
    /// In runs with feeds: an incremental backup of each of the two slots.
    pub(super) copies: [IncrementalCopy; 2],
    /// How many writes got `OOM`.
    pub(super) at_limit: u64,
}

impl Ledger {
    /// The same for the incremental backups. They must also lack what the whole snapshot has lost.
    pub(super) fn check_copies(&mut self, whole: &SlotContents, taken_us: Range<u64>) -> Result<(), String> {
        let copy = SlotContents::from_iter(self.copies.iter().flat_map(|it| it.contents.clone()));
        let acknowledged =
            self.writes.iter().filter(|it| it.acknowledged_us.is_some_and(|at_us| at_us < taken_us.start));
        let kept = acknowledged
            .flat_map(|it| &it.keys)
            .find(|key| copy.contains_key(*key) && !whole.contains_key(*key))
            .cloned();
        kept.map_or_else(
            || self.check(&copy, taken_us),
            |key| Err(format!("the deleted key {key:?} is still there")),
        )
    }

    /// Checks a snapshot whose moment lies within this time.
    pub(super) fn check(&mut self, found: &SlotContents, taken_us: Range<u64>) -> Result<(), String> {
        self.snapshots += 1;
        let present = |write: &LedgerWrite| write.keys.iter().filter(|key| found.contains_key(*key)).count();
        // The moment is no earlier than the beginning of any write in the snapshot.
        let begins = self.writes.iter().filter(|write| present(write) > 0).map(|write| write.began_us);
        let moment_us = begins.fold(taken_us.start, u64::max);
        for write in &self.writes {
            let fault = match present(write) {
                0 if !write.may_vanish && write.acknowledged_us.is_some_and(|it| it < moment_us) => "lacks",
                0 => continue,
                _ if write.began_us > taken_us.end => "has the later",
                _ if write.refused_us.is_some_and(|it| it < taken_us.start) => "has the refused",
                some if some < write.keys.len() && !write.may_vanish => "has a part of",
                _ if write.keys.iter().filter_map(|key| found.get(key)).any(|it| *it != write.value) => {
                    "has another value than"
                }
                _ => continue,
            };
            return Err(format!("the snapshot of {taken_us:?} us {fault} {write:?}"));
        }
        Ok(())
    }
}
