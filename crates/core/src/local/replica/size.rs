//! The size of a key in a namespace (rule R65).
//!
//! A root declares the bytes of its items, so pages do not count. A delete then frees its bytes at once, and the pages of the sharded
//! keyspace in the same slot need not be told apart.

use super::{Context, growth::items_and_bytes};
use crate::{
    changes::{change::Entry, pages::generation_of},
    records::key::{self, StoredKey},
    records::version::{Record, Version},
    records::{slot::Slot, storage::Mutation},
};

/// What a key counts beyond its name and value: about its prefix and the rest of its record.
const KEY_OVERHEAD_BYTES: usize = 64;

/// The size of a key with this value. 0 outside of namespaces.
pub(crate) fn of_entry(key: &[u8], entry: Option<&Entry>) -> i64 {
    let Some(entry) = entry else { return 0 };
    if !key::is_namespaced(key) {
        return 0;
    }
    let in_pages = if generation_of(entry).is_some() { items_and_bytes(&entry.bytes) } else { None };
    // The bound keeps sums from overflowing.
    let value_bytes = in_pages.map_or(entry.bytes.len() as u64, |(_, bytes)| bytes.min(1 << 44));
    (KEY_OVERHEAD_BYTES + key::name(key).len()) as i64 + value_bytes as i64
}

/// The size of a key with this record. Expired values count, so that the size depends on no clock.
#[inline]
pub(crate) fn of_record(key: &[u8], record: &Record) -> i64 {
    if !key::is_namespaced(key) {
        return 0;
    }
    record.versions.iter().map(Version::entry).map(|entry| of_entry(key, entry.as_ref())).sum()
}

/// The mutation that must be applied with a record whose size changes, if any.
pub(super) fn changed(
    slot: Slot,
    key: &[u8],
    (old, new): (i64, i64),
    cx: &mut Context<'_>,
) -> Option<Mutation<'static>> {
    if old == new || slot.keeps_hints() {
        return None;
    }
    cx.replica.trees.resized(slot, key, new - old);
    cx.replica.quotas.resized(slot, key, new == 0);
    StoredKey::parse(key).database().map(|database| Mutation::Resize(database, new - old))
}
