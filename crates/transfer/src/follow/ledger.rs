//! A fingerprint of what was last written to each key, so that a scan writes only what has changed, and a listing shows what is lost or changed.

use crate::{Entry, Result, Value, reader::ListedDigest, redis::SourceKey};
use clockwise_commands::collection::ValueType;
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, Hasher, RandomState},
};

/// Before Redis 7 an expiry is off by the time that a reply takes.
pub(super) const INEXACT_EXPIRY_MS: u64 = 2_000;
/// Reading a key costs at least as much as this many bytes.
const LEAST_READ_BYTES: usize = 1024;

/// What the cluster has of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CopyState {
    /// The value with the fingerprint.
    Copied,
    /// Nothing, although that value was written.
    Lost,
    /// Any value that was written.
    InDoubt,
    /// Nothing. The key was named as skipped.
    Skipped,
    /// An earlier value. The key was named as one that the user may not read.
    Unreadable,
}

#[derive(Clone, Copy)]
pub(super) struct CopyRecord {
    pub(super) state: CopyState,
    /// A hash of key and value, plus the expiry in milliseconds.
    pub(super) fingerprint: u64,
    expires_s: u32,
    /// The digest that the copy had before it was read back and found equal.
    confirmed: ListedDigest,
    /// The logarithm of [`CopyRecord::read_bytes`].
    size_class: u8,
    /// The current scan has read the key.
    pub(super) is_seen: bool,
    /// The current listing of the cluster has shown the key, or may have passed it before it was written.
    is_listed: bool,
}

impl CopyRecord {
    pub(super) fn without_value(state: CopyState) -> CopyRecord {
        CopyRecord {
            state,
            fingerprint: 0,
            expires_s: u32::MAX,
            confirmed: None,
            size_class: 0,
            is_seen: true,
            is_listed: true,
        }
    }

    /// Whether both have the same value, and about the same expiry.
    pub(super) fn resembles(&self, other: &CopyRecord) -> bool {
        self.fingerprint.abs_diff(other.fingerprint) <= INEXACT_EXPIRY_MS
    }

    /// Whether only a read can tell that a copy with this digest is what was written.
    pub(super) fn needs_read(&self, digest: ListedDigest) -> bool {
        self.state == CopyState::Copied && (digest.is_none() || digest != self.confirmed)
    }

    /// About what that read costs.
    pub(super) fn read_bytes(&self) -> u64 {
        1 << self.size_class
    }

    pub(super) fn may_have_expired(&self, wall_ms: u64) -> bool {
        u64::from(self.expires_s) * 1_000 <= wall_ms + INEXACT_EXPIRY_MS
    }

    pub(super) fn is_skipped(&self) -> bool {
        matches!(self.state, CopyState::Skipped | CopyState::Unreadable)
    }
}

pub(super) struct CopyLedger {
    /// By a hash of the key. A fingerprint covers the key too, so a collision hides no write.
    records: HashMap<u64, CopyRecord>,
    /// With a random key, so that no data can be made to collide.
    hasher: RandomState,
    most_keys: usize,
    /// Some keys that were written are not here.
    pub(super) has_overflowed: bool,
    /// How often a skipped key found no room.
    unrecorded_skips: u64,
    /// About how much has come to need a read since the last pass of reading back began. A key may count several times.
    pub(super) unconfirmed_bytes: u64,
}

impl CopyLedger {
    pub(super) fn new(most_keys: usize) -> CopyLedger {
        CopyLedger {
            records: HashMap::new(),
            hasher: RandomState::new(),
            most_keys,
            has_overflowed: false,
            unrecorded_skips: 0,
            unconfirmed_bytes: 0,
        }
    }

    pub(super) fn record_of(&self, key: &SourceKey, entry: &Entry) -> Result<CopyRecord> {
        let (value, expires_ms) = (&entry.siblings[0].value, entry.siblings[0].expires_ms);
        let mut hasher = self.hasher.build_hasher();
        (key, entry.siblings.len(), expires_ms.is_some(), value.type_name()).hash(&mut hasher);
        match value {
            Value::String(bytes) => bytes.hash(&mut hasher),
            _ if value.kind() == ValueType::Stream => {
                for block in value.blocks() {
                    block?.iter().for_each(|item| (item.key, item.value).hash(&mut hasher));
                }
            }
            _ => value.fingerprint()?.hash(&mut hasher),
        }
        Ok(CopyRecord {
            fingerprint: hasher.finish().wrapping_add(expires_ms.unwrap_or(0)),
            expires_s: expires_ms.and_then(|ms| u32::try_from(ms / 1_000).ok()).unwrap_or(u32::MAX),
            size_class: entry.bytes().max(LEAST_READ_BYTES).ilog2() as u8,
            ..CopyRecord::without_value(CopyState::Copied)
        })
    }

    /// Returns the earlier record.
    pub(super) fn insert(&mut self, key: &SourceKey, mut record: CopyRecord) -> Option<CopyRecord> {
        let hash = self.hasher.hash_one(key);
        if let Some(old) = self.records.get_mut(&hash) {
            if (old.state, old.fingerprint) == (record.state, record.fingerprint) {
                // An unchanged key is not written, so it may still be missing.
                (record.is_listed, record.confirmed) = (old.is_listed, old.confirmed);
            } else {
                self.unconfirmed_bytes += record.read_bytes();
            }
            return Some(std::mem::replace(old, record));
        }
        if self.records.len() >= self.most_keys {
            self.has_overflowed = true;
            self.unrecorded_skips += u64::from(record.is_skipped());
            return None;
        }
        self.unconfirmed_bytes += record.read_bytes();
        self.records.insert(hash, record)
    }

    pub(super) fn get(&self, key: &SourceKey) -> Option<CopyRecord> {
        self.records.get(&self.hasher.hash_one(key)).copied()
    }

    pub(super) fn remove(&mut self, key: &SourceKey) -> Option<CopyRecord> {
        self.records.remove(&self.hasher.hash_one(key))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The keys that are skipped now.
    pub(super) fn skipped_keys(&self) -> u64 {
        self.unrecorded_skips + self.records.values().filter(|it| it.is_skipped()).count() as u64
    }

    pub(super) fn begin_scan(&mut self) {
        self.records.values_mut().for_each(|it| it.is_seen = false);
    }

    /// Forgets the keys that neither side has listed.
    pub(super) fn end_scan(&mut self) {
        self.records.retain(|_, it| it.is_seen);
    }

    pub(super) fn begin_listing(&mut self) {
        self.records.values_mut().for_each(|it| it.is_listed = false);
    }

    pub(super) fn note_listed(&mut self, key: &SourceKey, digest: ListedDigest) {
        if let Some(record) = self.records.get_mut(&self.hasher.hash_one(key)) {
            record.is_listed = true;
            if digest.is_some() && record.needs_read(digest) {
                self.unconfirmed_bytes += record.read_bytes();
            }
        }
    }

    /// Whether a copy is what was written. The digest must be from before the read, so that it covers no later write.
    pub(super) fn confirm(&mut self, key: &SourceKey, digest: ListedDigest, copy: &Entry) -> Result<bool> {
        let found = self.record_of(key, copy)?;
        let record = self.records.get_mut(&self.hasher.hash_one(key));
        let Some(record) = record.filter(|it| it.resembles(&found)) else { return Ok(false) };
        record.confirmed = digest;
        Ok(true)
    }

    /// Marks the copies that the listing has not shown as lost, and returns their number.
    pub(super) fn end_listing(&mut self, wall_ms: u64) -> u64 {
        let mut lost = 0;
        for record in self.records.values_mut().filter(|it| it.state == CopyState::Copied) {
            if !record.is_listed && !record.may_have_expired(wall_ms) {
                record.state = CopyState::Lost;
                lost += 1;
            }
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_needs_a_read_unless_it_was_equal_at_the_same_digest() {
        let (key, mut ledger) = (SourceKey { database: 0, name: "k".into() }, CopyLedger::new(1));
        let [old, new] = ["old", "new"].map(|it| Entry::plain(key.storable().unwrap(), it.into(), None));
        let digests = [0, 1, 2].map(std::num::NonZeroI64::new);
        let needs_read = |ledger: &CopyLedger| digests.map(|it| ledger.get(&key).unwrap().needs_read(it));
        ledger.insert(&key, ledger.record_of(&key, &old).unwrap());
        assert_eq!(needs_read(&ledger), [true; 3]);
        assert!(ledger.confirm(&key, digests[1], &old).unwrap());
        assert!(!ledger.confirm(&key, digests[2], &new).unwrap());
        ledger.insert(&key, ledger.record_of(&key, &old).unwrap());
        assert_eq!(needs_read(&ledger), [true, false, true]);
        ledger.insert(&key, ledger.record_of(&key, &new).unwrap());
        assert_eq!(needs_read(&ledger), [true; 3]);
    }
}
