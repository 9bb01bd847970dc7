//! The expiry index: the keys of a namespace that expire next (rule R104).
//!
//! A scan builds it, and each change of a record updates it. When it is full, the latest keys leave, and a later scan finds them again.

use crate::records::version::Record;
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;

/// What an entry takes beside its key.
const ENTRY_BYTES: usize = 160;
/// Keys that have got no tombstone are due again at this interval, in milliseconds.
const RETRY_MS: u64 = 1_000;
/// A scan begins at most this long before the first key that the index lacks expires, in milliseconds.
const SCAN_LEAD_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct ExpiryIndex {
    by_time: BTreeSet<(u64, Bytes)>,
    by_key: BTreeMap<Bytes, u64>,
    bytes: usize,
    /// Keys that expire at this time or later may be missing. Wall-clock milliseconds.
    horizon_ms: u64,
    /// The horizon before the present scan. It holds until a scan has read every key.
    unscanned_ms: u64,
    /// The entries before this one have been taken in the present pass.
    cursor: (u64, Bytes),
    /// When that pass has begun, in wall-clock milliseconds.
    pass_ms: u64,
}

pub(super) fn expiry_of(record: &Record) -> Option<u64> {
    record.versions.iter().filter_map(|it| it.expires_ms).max()
}

impl ExpiryIndex {
    pub(super) fn set(&mut self, key: &[u8], expires_ms: Option<u64>, most_bytes: usize) {
        self.remove(key);
        if let Some(at_ms) = expires_ms.filter(|it| *it < self.horizon_ms) {
            self.insert(Bytes::copy_from_slice(key), at_ms);
        }
        while self.bytes > most_bytes
            && let Some((at_ms, latest)) = self.by_time.last().cloned()
        {
            self.remove(&latest);
            self.horizon_ms = self.horizon_ms.min(at_ms);
        }
    }

    fn insert(&mut self, key: Bytes, at_ms: u64) {
        self.bytes += ENTRY_BYTES + key.len();
        if at_ms <= self.cursor.0 {
            self.cursor = (at_ms, Bytes::new());
        }
        self.by_time.insert((at_ms, key.clone()));
        self.by_key.insert(key, at_ms);
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some((key, at_ms)) = self.by_key.remove_entry(key) {
            self.bytes -= ENTRY_BYTES + key.len();
            self.by_time.remove(&(at_ms, key));
        }
    }

    pub(super) fn begin_scan(&mut self) {
        (self.unscanned_ms, self.horizon_ms) = (self.complete_until_ms(), u64::MAX);
    }

    /// The scan has read every key.
    pub(super) fn complete_scan(&mut self) {
        self.unscanned_ms = u64::MAX;
    }

    fn complete_until_ms(&self) -> u64 {
        self.horizon_ms.min(self.unscanned_ms)
    }

    /// No stored key expires before this time.
    pub(super) fn earliest_ms(&self) -> u64 {
        self.by_time.first().map_or(u64::MAX, |(at_ms, _)| *at_ms).min(self.complete_until_ms())
    }

    /// Whether keys are missing that expire soon, and the last scan has failed or the next would find room for many.
    pub(super) fn needs_scan(&self, wall_ms: u64, most_bytes: usize) -> bool {
        let is_soon = |at_ms| at_ms <= wall_ms + SCAN_LEAD_MS;
        is_soon(self.unscanned_ms) || is_soon(self.horizon_ms) && self.bytes <= most_bytes / 2
    }

    /// Returns up to `most` keys that have expired. They stay until their records change.
    pub(super) fn take_due(&mut self, wall_ms: u64, most: usize) -> Vec<Bytes> {
        let due = self.by_time.range(&self.cursor..).take_while(|(at_ms, _)| *at_ms <= wall_ms);
        let due = Vec::from_iter(due.take(most));
        if due.len() < most && wall_ms.abs_diff(self.pass_ms) >= RETRY_MS {
            (self.cursor, self.pass_ms) = (Default::default(), wall_ms);
        } else if let Some((at_ms, key)) = due.last() {
            self.cursor = (*at_ms, [&key[..], &[0]].concat().into());
        }
        due.into_iter().map(|(_, key)| key.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_index_finds_each_key_on_time_with_few_scans() {
        let (mut index, most_bytes, mut scans) = (ExpiryIndex::default(), 20 * (ENTRY_BYTES + 1), 0);
        let mut keys =
            BTreeMap::from_iter((0..200_u8).map(|key| ([key], u64::from(key.wrapping_mul(37) / 2))));
        for now_ms in 0..128 {
            if index.needs_scan(now_ms, most_bytes) {
                scans += 1;
                index.begin_scan();
                keys.iter().for_each(|(key, at_ms)| index.set(key, Some(*at_ms), most_bytes));
                index.complete_scan();
            }
            assert!(index.bytes <= most_bytes);
            for key in index.take_due(now_ms, 10) {
                assert_eq!(keys.remove(&[key[0]]), Some(now_ms));
                index.set(&key, None, most_bytes);
            }
        }
        assert!(keys.is_empty() && scans <= 20, "{scans} scans leave {keys:?}");
    }
}
