//! How large a reply of the source may be.
//!
//! Redis counts unsent replies towards `maxmemory`. A reply that exceeds the free memory makes it evict keys or refuse writes.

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
    /// `field` looks up a field of `INFO`.
    pub(super) fn of<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Headroom {
        let number = |name| field(name)?.parse::<u64>().ok();
        match (number("maxmemory"), number("used_memory")) {
            (Some(0), _) => Headroom::Unlimited,
            (Some(limit), Some(used)) => {
                let counted = used.saturating_sub(number("mem_not_counted_for_evict").unwrap_or(0));
                Headroom::Bytes(limit.saturating_sub(counted))
            }
            _ => Headroom::Unknown,
        }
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

    /// Whether even a connection and its smallest replies may exceed the limit.
    pub(super) fn is_exhausted(self) -> bool {
        self.free_bytes() < 2 * LEAST_ITEM_BYTES
    }
}
