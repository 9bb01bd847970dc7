//! Backpressure between shards: a write for a busy shard waits at the shard of its connection.

use crate::limits::SHARDS;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering::Relaxed};

/// How busy each shard of the server is. All shards read this, and each publishes its own part.
#[derive(Debug, Default)]
pub(crate) struct Crowding {
    /// The shards that would soon refuse all writes, as bits.
    full: AtomicU16,
    /// Large frames that wait for the slowest peer of each shard, in bytes.
    pub(crate) behind: [AtomicUsize; SHARDS],
}

const _: () = assert!(SHARDS <= u16::BITS as usize);

impl Crowding {
    /// Whether some shard would soon refuse all writes.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Relaxed) != 0
    }

    pub(crate) fn set_full(&self, shard: u16, full: bool) {
        let bit = 1 << shard;
        if (self.full.load(Relaxed) & bit != 0) != full {
            self.full.fetch_xor(bit, Relaxed);
        }
    }
}
