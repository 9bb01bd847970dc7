//! The expiry index: the keys of a namespace that expire next (rule R104).
//!
//! A scan builds it, and each change of a record updates it. When it is full, the latest keys leave, and a later scan finds them again.

use crate::version::Record;
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;

/// What an entry takes beside its key.
const ENTRY_BYTES: usize = 160;
/// A key that has got no tombstone is due again after this time, in milliseconds.
const RETRY_MS: u64 = 1_000;
/// A scan begins at most this long before the first key that the index lacks expires, in milliseconds.
const SCAN_LEAD_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct ExpiryIndex {
    by_time: BTreeSet<(u64, Bytes)>,
    by_key: BTreeMap<Bytes, u64>,
    bytes: usize,
    /// Keys that expire at this time or later may be missing. Wall-clock milliseconds.
    pub(super) horizon_ms: u64,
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
        self.by_time.insert((at_ms, key.clone()));
        self.by_key.insert(key, at_ms);
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some((key, at_ms)) = self.by_key.remove_entry(key) {
            self.bytes -= ENTRY_BYTES + key.len();
            self.by_time.remove(&(at_ms, key));
        }
    }

    /// Whether keys are missing that expire soon, and a scan would find room for many.
    pub(super) fn needs_scan(&self, wall_ms: u64, most_bytes: usize) -> bool {
        self.horizon_ms <= wall_ms + SCAN_LEAD_MS && self.bytes <= most_bytes / 2
    }

    /// Returns up to `most` keys that have expired. They stay until their records change.
    pub(super) fn take_due(&mut self, wall_ms: u64, most: usize) -> Vec<Bytes> {
        let due = self.by_time.iter().take_while(|(at_ms, _)| *at_ms <= wall_ms).take(most);
        let due = Vec::from_iter(due.map(|(_, key)| key.clone()));
        for key in &due {
            self.remove(key);
            self.insert(key.clone(), wall_ms + RETRY_MS);
        }
        due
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
                (index.horizon_ms, scans) = (u64::MAX, scans + 1);
                keys.iter().for_each(|(key, at_ms)| index.set(key, Some(*at_ms), most_bytes));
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
