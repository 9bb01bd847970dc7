//! Passes the run-time settings to `core` and to the storage engine.

use super::Driver;
use crate::settings::RunTimeValues;
use clockwise_core::hints::HintBudget;

/// The budget for hints for all servers together, as a multiple of the budget for one.
const HINT_TARGETS: u64 = 4;

/// One shard's share of `hints` and of `dc-copy-limit`.
pub(super) fn shard_limits(values: &RunTimeValues, shards: u16) -> (HintBudget, Option<u64>) {
    let target_bytes = values.hint_bytes / u64::from(shards);
    let hints = HintBudget { target_bytes, total_bytes: target_bytes.saturating_mul(HINT_TARGETS) };
    (hints, values.dc_copy_limit.map(|bytes| (bytes / u64::from(shards)).max(1)))
}

impl Driver {
    pub(crate) fn follow_settings(&mut self, values: &RunTimeValues) {
        self.store.engine.reconfigure(&self.shared.settings.store_options(values));
        self.store.touch();
        if let Some(core) = &mut self.core {
            let (hints, far_bytes_per_s) = shard_limits(values, self.shared.shards);
            core.set_limits(hints, far_bytes_per_s);
        }
        self.flush_later();
    }
}
