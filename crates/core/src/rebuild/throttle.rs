//! How much a shard may copy between two ticks, as the source of slots or as their new owner.
//!
//! The copying for a layout change is not urgent. So while clients are served, the rate starts low, grows while ticks
//! are on time, and halves when a tick is late: a late tick means that the CPU or the shard is overloaded. A rebuild
//! restores lost replicas, so it slows down only while the server is busy.

use crate::{
    limits::{
        REBUILD_LATE_MS, REBUILD_LEAST_BYTES, REBUILD_MORE_BYTES, REBUILD_MOST_BYTES, REBUILD_TICK_BYTES,
    },
    replica::Load,
};

/// The adaptive copy rate of a shard, in bytes per tick.
#[derive(Debug, Default)]
pub(super) struct CopyRate {
    bytes: usize,
    ticked_ms: u64,
}

impl CopyRate {
    /// Returns how many more bytes may be copied until the next tick. `moves`: a layout change is copying slots.
    pub(super) fn tick(&mut self, now_ms: u64, load: Load, moves: bool) -> usize {
        let passed_ms = now_ms.saturating_sub(core::mem::replace(&mut self.ticked_ms, now_ms));
        self.bytes = match () {
            () if !moves && load.busy => REBUILD_TICK_BYTES / 8,
            () if !moves || !load.serving => REBUILD_TICK_BYTES,
            () if load.busy => REBUILD_LEAST_BYTES,
            () if passed_ms > REBUILD_LATE_MS => {
                (self.bytes / 2).clamp(REBUILD_LEAST_BYTES, REBUILD_MOST_BYTES)
            }
            () => (self.bytes + REBUILD_MORE_BYTES).clamp(REBUILD_LEAST_BYTES, REBUILD_MOST_BYTES),
        };
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copying_for_a_change_yields_to_clients() {
        let (idle, serving) = (Load { busy: false, serving: false }, Load { busy: false, serving: true });
        let mut share = CopyRate::default();
        assert_eq!(share.tick(10, idle, true), REBUILD_TICK_BYTES);
        assert_eq!(share.tick(20, serving, true), REBUILD_MOST_BYTES);
        assert_eq!(share.tick(40, serving, true), REBUILD_MOST_BYTES / 2, "a late tick");
        assert_eq!(share.tick(50, serving, true), REBUILD_MOST_BYTES / 2 + REBUILD_MORE_BYTES);
        assert_eq!(share.tick(60, Load { busy: true, serving: true }, true), REBUILD_LEAST_BYTES);
        let most = (7..1_000).map(|tick| share.tick(10 * tick, serving, true)).max();
        assert_eq!(most, Some(REBUILD_MOST_BYTES));
        let least = (1_000..2_000).map(|tick| share.tick(20 * tick, serving, true)).min();
        assert_eq!(least, Some(REBUILD_LEAST_BYTES));
        assert_eq!(share.tick(50_000, serving, false), REBUILD_TICK_BYTES, "a rebuild is urgent");
    }
}
