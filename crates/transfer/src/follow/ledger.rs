//! A fingerprint of what was last written to each key, so that a scan writes only what has changed.

use crate::{Entry, Result, Value, redis::SourceKey};
use clockwise_commands::collection::ValueType;
use std::{
    collections::HashMap,
    hash::{BuildHasher, Hash, Hasher, RandomState},
};

/// The mark of a key that the current scan has read.
const SEEN: u64 = 1;
/// Instead of a fingerprint: the key was named as skipped.
pub(super) const SKIPPED: u64 = 2;
/// Instead of a fingerprint: the key was written, but its value in the cluster is not known.
pub(super) const IN_DOUBT: u64 = 4;
/// Instead of a fingerprint: the key was written, and later named as one that the user may not read.
pub(super) const UNREADABLE: u64 = 6;

pub(super) struct CopyLedger {
    /// By a hash of the key. A fingerprint covers the key too, so a collision hides no write.
    fingerprints: HashMap<u64, u64>,
    /// With a random key, so that no data can be made to collide.
    hasher: RandomState,
    most_keys: usize,
    /// Some keys that were written are not here.
    pub(super) has_overflowed: bool,
}

impl CopyLedger {
    pub(super) fn new(most_keys: usize) -> CopyLedger {
        CopyLedger {
            fingerprints: HashMap::new(),
            hasher: RandomState::new(),
            most_keys,
            has_overflowed: false,
        }
    }

    pub(super) fn fingerprint(&self, Entry { key, siblings }: &Entry) -> Result<u64> {
        let (mut hasher, value) = (self.hasher.build_hasher(), &siblings[0].value);
        (key, siblings[0].expires_ms, value.type_name()).hash(&mut hasher);
        match value {
            Value::String(bytes) => bytes.hash(&mut hasher),
            _ if value.kind() == ValueType::Stream => {
                for block in value.blocks() {
                    block?.iter().for_each(|item| (item.key, item.value).hash(&mut hasher));
                }
            }
            _ => value.fingerprint()?.hash(&mut hasher),
        }
        Ok(hasher.finish() & !SEEN)
    }

    /// Returns the earlier fingerprint.
    pub(super) fn insert(&mut self, key: &SourceKey, fingerprint: u64) -> Option<u64> {
        let hash = self.hasher.hash_one(key);
        if self.fingerprints.len() >= self.most_keys && !self.fingerprints.contains_key(&hash) {
            self.has_overflowed = true;
            return None;
        }
        self.fingerprints.insert(hash, fingerprint | SEEN).map(|old| old & !SEEN)
    }

    pub(super) fn remove(&mut self, key: &SourceKey) -> Option<u64> {
        self.fingerprints.remove(&self.hasher.hash_one(key)).map(|old| old & !SEEN)
    }

    pub(super) fn is_seen(&self, key: &SourceKey) -> bool {
        self.fingerprints.get(&self.hasher.hash_one(key)).is_some_and(|it| it & SEEN != 0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fingerprints.is_empty()
    }

    pub(super) fn begin_scan(&mut self) {
        self.fingerprints.values_mut().for_each(|it| *it &= !SEEN);
    }

    /// Forgets the keys that neither side has listed.
    pub(super) fn end_scan(&mut self) {
        self.fingerprints.retain(|_, it| *it & SEEN != 0);
    }
}
