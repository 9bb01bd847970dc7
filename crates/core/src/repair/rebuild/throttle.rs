//! How much a shard may copy between two ticks, as the source of slots or as their new owner.
//!
//! The copying for a layout change is not urgent. So while clients are served, the rate starts low, grows while ticks
//! are on time, and halves when a tick is late: a late tick means that the CPU or the shard is overloaded. A rebuild
//! restores lost replicas, so it slows down only while the server is busy.

use super::pending::PendingRequests;
use crate::{
    base::rate_limit::RateLimit,
    limits::{
        REBUILD_LATE_MS, REBUILD_LEAST_BYTES, REBUILD_MORE_BYTES, REBUILD_MOST_BYTES, REBUILD_PAGE_BYTES,
        REBUILD_SAVED_BYTES, REBUILD_TICK_BYTES,
    },
    local::replica::{Context, Load},
    membership::layout_log::Stage,
    records::slot::Slot,
};

/// The adaptive copy rate of a shard, in bytes per tick.
#[derive(Debug, Default)]
pub(super) struct CopyRate {
    bytes: usize,
    ticked_ms: u64,
}

impl CopyRate {
    /// Returns how many more bytes may be copied until the next tick. `is_move`: a layout change is copying slots.
    pub(super) fn tick(&mut self, now_ms: u64, load: Load, is_move: bool) -> usize {
        let passed_ms = now_ms.saturating_sub(core::mem::replace(&mut self.ticked_ms, now_ms));
        self.bytes = if !is_move {
            if load.busy { REBUILD_TICK_BYTES / 8 } else { REBUILD_TICK_BYTES }
        } else if !load.serving {
            REBUILD_TICK_BYTES
        } else if load.busy {
            REBUILD_LEAST_BYTES
        } else {
            let bytes =
                if passed_ms > REBUILD_LATE_MS { self.bytes / 2 } else { self.bytes + REBUILD_MORE_BYTES };
            bytes.clamp(REBUILD_LEAST_BYTES, REBUILD_MOST_BYTES)
        };
        self.bytes
    }
}

/// A token bucket for the pages that sources send.
#[derive(Debug, Default)]
pub(super) struct FetchBudget {
    /// Bytes that may be received before the next tick.
    bytes: i64,
    /// The average size of recent replies in bytes: the estimate for each pending request.
    answer_bytes: usize,
    /// The operator's rate limit for layout changes.
    pub(super) moves: RateLimit,
}

impl FetchBudget {
    pub(super) fn refill(&mut self, bytes: usize, cx: &Context<'_>) {
        // Unused budget would allow a burst, which delays clients.
        let max_bytes = if yields_to_clients(cx) { bytes } else { REBUILD_SAVED_BYTES.get() };
        self.bytes = (self.bytes + bytes as i64).min(max_bytes as i64);
        self.moves.refill(cx.now.mono_ms);
    }

    /// Whether another request fits, on top of the expected replies to the pending ones.
    pub(super) fn allows(&self, pending: &PendingRequests) -> bool {
        self.bytes > (pending.fetches.len() * self.answer_bytes) as i64
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        let bytes = bytes + REBUILD_PAGE_BYTES;
        self.bytes -= bytes as i64;
        self.answer_bytes = (3 * self.answer_bytes + bytes) / 4;
    }
}

/// Whether a layout change copies slots while clients are served.
pub(super) fn yields_to_clients(cx: &Context<'_>) -> bool {
    cx.layout_record.stage() == Stage::Copy && cx.load.serving
}

/// Whether a layout change is copying the slot to this server.
pub(super) fn is_moving_here(slot: Slot, cx: &Context<'_>) -> bool {
    cx.layout_record.stage() == Stage::Copy && cx.gains(slot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copying_for_a_change_yields_to_clients() {
        let (idle, serving) = (Load { busy: false, serving: false }, Load { busy: false, serving: true });
        let mut rate = CopyRate::default();
        assert_eq!(rate.tick(10, idle, true), REBUILD_TICK_BYTES);
        assert_eq!(rate.tick(20, serving, true), REBUILD_MOST_BYTES);
        assert_eq!(rate.tick(40, serving, true), REBUILD_MOST_BYTES / 2, "a late tick");
        assert_eq!(rate.tick(50, serving, true), REBUILD_MOST_BYTES / 2 + REBUILD_MORE_BYTES);
        assert_eq!(rate.tick(60, Load { busy: true, serving: true }, true), REBUILD_LEAST_BYTES);
        let most = (7..1_000).map(|tick| rate.tick(10 * tick, serving, true)).max();
        assert_eq!(most, Some(REBUILD_MOST_BYTES));
        let least = (1_000..2_000).map(|tick| rate.tick(20 * tick, serving, true)).min();
        assert_eq!(least, Some(REBUILD_LEAST_BYTES));
        assert_eq!(rate.tick(50_000, serving, false), REBUILD_TICK_BYTES, "a rebuild is urgent");
    }
}
