//! Passes the run-time settings to `core` and to the storage engine.

use super::Driver;
use crate::settings::RunTimeValues;
use clockwise_core::local::hints::HintBudget;

/// The budget for hints for all servers together, as a multiple of the budget for one.
const HINT_TARGETS: u64 = 4;
/// Hints take at most this part of the disk. Otherwise an absent server would fill the disks of the others.
const HINT_DISK_PART: u64 = 10;

/// One shard's share of `hints` and of `dc-copy-limit`. `disk_bytes`: the size of the disk.
pub(super) fn shard_limits(
    values: &RunTimeValues,
    shards: u16,
    disk_bytes: u64,
) -> (HintBudget, Option<u64>) {
    let share = |bytes: u64| bytes.min(disk_bytes / HINT_DISK_PART) / u64::from(shards);
    let hints = HintBudget {
        target_bytes: share(values.hint_bytes),
        total_bytes: share(values.hint_bytes.saturating_mul(HINT_TARGETS)),
    };
    (hints, values.dc_copy_limit.map(|bytes| (bytes / u64::from(shards)).max(1)))
}

impl Driver {
    pub(crate) fn follow_settings(&mut self, values: &RunTimeValues) {
        self.store.engine.reconfigure(&self.shared.settings.store_options(values));
        self.store.touch();
        // An idle log thread must notice a new deadline for erasure.
        self.shared.log.post(crate::state::queues::LogMessage::Touched);
        self.shared.transfer_limit.set(values.transfer_limit);
        if let Some(core) = &mut self.core {
            let (hints, far_bytes_per_s) =
                shard_limits(values, self.shared.shards, self.store.engine.stats().disk_total_bytes);
            core.set_limits(hints, far_bytes_per_s);
        }
        self.follow_namespaces(values.eviction);
        super::feeds::FeedWatch::follow(self);
        self.flush.schedule();
    }
}
