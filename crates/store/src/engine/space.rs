//! The free space of the disk, and the writes that it allows.

use crate::{disk::Space, options::Options, shortage::Shortage};
use clockwise_core::records::storage::SpaceUse;
use std::sync::Arc;

/// What the engine knows about the disk's free space, and when to check it again.
pub(super) struct SpaceWatch {
    pub(super) nearly_full: bool,
    /// The disk accepted no flush or manifest, whatever free space it reports. True until a manifest has been written.
    pub(super) refuses: bool,
    /// As of the last check.
    pub(super) last: Space,
    /// How much must stay free.
    pub(super) reserve_bytes: u64,
    pub(super) due: bool,
    pub(super) running: bool,
    pub(super) checked_at_bytes: u64,
    pub(super) shortage: Arc<Shortage>,
}

impl SpaceWatch {
    pub(super) fn new(last: Space, options: &Options, shortage: Arc<Shortage>) -> SpaceWatch {
        let (nearly_full, reserve_bytes) = (options.nearly_full(last), options.reserve(last));
        SpaceWatch {
            nearly_full,
            refuses: false,
            last,
            reserve_bytes,
            due: false,
            running: false,
            checked_at_bytes: 0,
            shortage,
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.nearly_full || self.refuses
    }

    /// Whether even deletes are refused, or the log has no space for another segment.
    pub(super) fn is_exhausted(&self, segment_bytes: u64) -> bool {
        !self.admits(SpaceUse::Delete) || self.last.available_bytes < segment_bytes
    }

    /// How much writers are slowed down while merges free space on a full disk, from 0 to 1,000. Pops leave replaced pages behind, and should
    /// wait for the merges rather than be refused.
    pub(super) fn pressure(&self) -> u32 {
        let [from, to] = [SpaceUse::CatchUp, SpaceUse::Shrink].map(|it| it.share_of(self.reserve_bytes));
        match self.last.available_bytes {
            free if (to..from).contains(&free) => {
                (u128::from(from - free) * 1_000 / u128::from(from - to)) as u32
            }
            _ => 0,
        }
    }

    pub(super) fn admits(&self, usage: SpaceUse) -> bool {
        let has_room =
            || !self.refuses && self.last.available_bytes >= usage.share_of(self.reserve_bytes).max(1);
        // A drop needs no flush to take effect, and frees whole tables.
        !self.is_full()
            || matches!(usage, SpaceUse::Cleanup | SpaceUse::Policy)
            || usage != SpaceUse::Data && has_room()
    }
}
