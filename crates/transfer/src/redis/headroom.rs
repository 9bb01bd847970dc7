//! How large a reply of the source may be.
//!
//! Redis counts unsent replies towards `maxmemory`. A reply that exceeds the free memory makes it evict keys or refuse writes.

use crate::foreign::{field, free_bytes, number};

/// Redis gives each connection a buffer of this size anyway.
const LEAST_REPLY_BYTES: u64 = 16 * 1024;
/// A full cache has no free memory at all. Items up to this size are read all the same, as its applications read them.
const LEAST_ITEM_BYTES: u64 = 64 * 1024;
/// The free memory that is assumed of a source that does not tell it.
const ASSUMED_BYTES: u64 = 1024 * 1024;

/// The memory of a source below its limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Headroom {
    Unlimited,
    Bytes(u64),
    Unknown,
}

impl Headroom {
    pub(super) fn of(info: &str) -> Headroom {
        match number(info, "maxmemory") {
            Some(0) => Headroom::Unlimited,
            _ => free_bytes(info).map_or(Headroom::Unknown, Headroom::Bytes),
        }
    }

    /// Whether replies of this size went well beyond the limit.
    pub(super) fn is_exceeded_by(self, bytes: u64) -> bool {
        matches!(self, Headroom::Bytes(free) if bytes.saturating_sub(free) > 4 * LEAST_ITEM_BYTES)
    }

    pub(super) fn free_bytes(self) -> u64 {
        match self {
            Headroom::Unlimited => u64::MAX,
            Headroom::Bytes(bytes) => bytes,
            Headroom::Unknown => ASSUMED_BYTES,
        }
    }

    /// Most bytes of the replies to one pipeline. The rest is for the allocator's rounding, a second reader, and the applications.
    pub(super) fn reply_bytes(self) -> u64 {
        (self.free_bytes() / 3).max(LEAST_REPLY_BYTES)
    }

    /// Whether a reply that cannot be divided may be asked for.
    pub(super) fn takes_undivided(self, bytes: u64) -> bool {
        self == Headroom::Unknown || bytes <= (self.free_bytes() / 2).max(LEAST_ITEM_BYTES)
    }

    /// Whether a value that pages cannot copy may be asked for in one reply. The rest is for the allocator's rounding.
    pub(super) fn takes_alone(self, bytes: u64) -> bool {
        bytes <= self.free_bytes() / 4 * 3
    }

    /// Whether even a connection and its smallest replies may exceed the limit.
    pub(super) fn is_exhausted(self) -> bool {
        self.free_bytes() < 2 * LEAST_ITEM_BYTES
    }
}

/// Whether a source has evicted keys between two answers to `INFO`, although neither a write nor a lower limit made it do so.
pub(super) fn evicted_for_reads(before: &str, after: &str) -> bool {
    let is_same = |name| field(before, name).is_some() && field(before, name) == field(after, name);
    number(after, "evicted_keys") > number(before, "evicted_keys")
        && ["run_id", "maxmemory", "rdb_changes_since_last_save", "rdb_last_save_time"]
            .into_iter()
            .all(is_same)
}
