//! Charges pages to the shard's [budget for transfers](crate::base::transfers), at their source and at their receiver.

use super::pending::PendingRequests;
use crate::{
    base::rate_limit::RateLimit,
    limits::{REBUILD_PAGE_BYTES, REBUILD_PENDING_BYTES},
    local::replica::Context,
    membership::layout_log::Stage,
    records::slot::Slot,
};

/// The size of a page is known only when it has arrived. Until then it counts with the average of recent pages.
#[derive(Debug, Default)]
pub(super) struct PageCosts {
    average_bytes: usize,
}

impl PageCosts {
    /// Whether another page fits beside the pending ones.
    pub(super) fn allows(&self, pending_pages: usize, cx: &Context<'_>) -> bool {
        let each = if self.average_bytes == 0 { cx.transfer_step_bytes() / 4 } else { self.average_bytes };
        // Pages that arrive together are handled together, while requests wait.
        let most = REBUILD_PENDING_BYTES.get() / if cx.load.serving { 4 } else { 1 };
        pending_pages * each < most && cx.may_transfer_beside(pending_pages * each)
    }

    pub(super) fn spend(&mut self, bytes: usize, cx: &mut Context<'_>) {
        let bytes = bytes + REBUILD_PAGE_BYTES;
        cx.transferred(bytes);
        self.average_bytes = (3 * self.average_bytes + bytes) / 4;
    }
}

/// What limits the requests to sources.
#[derive(Debug, Default)]
pub(super) struct FetchBudget {
    pub(super) pages: PageCosts,
    /// The operator's rate limit for layout changes.
    pub(super) moves: RateLimit,
}

impl FetchBudget {
    pub(super) fn allows(&self, pending: &PendingRequests, cx: &Context<'_>) -> bool {
        self.pages.allows(pending.fetches.len(), cx)
    }
}

/// Whether a layout change is copying the slot to this server.
pub(super) fn is_moving_here(slot: Slot, cx: &Context<'_>) -> bool {
    cx.layout_record.stage() == Stage::Copy && cx.gains(slot)
}
