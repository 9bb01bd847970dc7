//! Backpressure between shards: a write for a busy shard waits at the shard of its connection.

use crate::{limits::SHARDS, system::sync::Mutex};
use clockwise_core::base::ids::MemberNumber;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// How busy each shard of the server is. All shards read this, and each publishes its own part.
#[derive(Debug, Default)]
pub(crate) struct Crowding {
    /// The shards that would soon refuse all writes, as bits, and [`SHORT_OF_SPACE`].
    full: AtomicU32,
    /// For each shard, the peers whose links are congested with large frames, ...
    congested: [Mutex<Vec<MemberNumber>>; SHARDS],
    /// ... and the shards that have any, as bits.
    has_congested: AtomicU32,
}

/// The bit by which eviction makes writes wait.
const SHORT_OF_SPACE: u32 = 1 << SHARDS;
/// The same for the eviction of another member.
const PEER_SHORT_OF_SPACE: u32 = SHORT_OF_SPACE << 1;

impl Crowding {
    /// Whether some shard would soon refuse all writes.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Relaxed) != 0
    }

    pub(crate) fn set_full(&self, shard: u16, full: bool) {
        self.set(1 << shard, full);
    }

    pub(crate) fn set_congested(&self, shard: u16, peers: &[MemberNumber]) {
        *self.congested[usize::from(shard)].lock() = peers.to_vec();
        match peers {
            [] => self.has_congested.fetch_and(!(1 << shard), Relaxed),
            _ => self.has_congested.fetch_or(1 << shard, Relaxed),
        };
    }

    /// Whether any link of the server is congested.
    pub(crate) fn has_congested(&self) -> bool {
        self.has_congested.load(Relaxed) != 0
    }

    /// The peers to which a shard has a congested link.
    pub(crate) fn congested(&self, shard: u16) -> Vec<MemberNumber> {
        if self.has_congested() { self.congested[usize::from(shard)].lock().clone() } else { Vec::new() }
    }

    pub(crate) fn set_short_of_space(&self, is_short: bool) {
        self.set(SHORT_OF_SPACE, is_short);
    }

    pub(crate) fn set_peer_short_of_space(&self, is_short: bool) {
        self.set(PEER_SHORT_OF_SPACE, is_short);
    }

    /// Each bit has one writer.
    #[inline]
    fn set(&self, bit: u32, full: bool) {
        if (self.full.load(Relaxed) & bit != 0) != full {
            self.full.fetch_xor(bit, Relaxed);
        }
    }
}
