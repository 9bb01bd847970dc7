//! Charges pages to the shard's [budget for transfers](crate::base::transfers), at their source and at their receiver.

use super::pending::PendingRequests;
use crate::{
    base::rate_limit::RateLimit,
    limits::{REBUILD_PAGE_BYTES, REBUILD_PENDING_BYTES},
    local::replica::Context,
    local::replica::transfers,
    membership::layout_log::Stage,
    records::slot::Slot,
};

/// The size of a page is known only when it has arrived. Until then it counts with the average of recent pages.
#[derive(Debug, Default)]
pub(super) struct PageCosts {
    average_bytes: usize,
}

impl PageCosts {
    fn expected_bytes(&self, pages: usize, cx: &Context<'_>) -> usize {
        pages * if self.average_bytes == 0 { transfers::step_bytes(cx) / 4 } else { self.average_bytes }
    }

    /// Whether a source may read another page beside the pending ones.
    pub(super) fn allows(&self, pending_pages: usize, cx: &Context<'_>) -> bool {
        let bytes = self.expected_bytes(pending_pages, cx);
        bytes < most_pending_bytes(cx) && transfers::may_step_beside(bytes, cx)
    }

    pub(super) fn spend(&mut self, bytes: usize, cx: &mut Context<'_>) {
        let bytes = bytes + REBUILD_PAGE_BYTES;
        transfers::charge(bytes, cx);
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
        // Requests in flight may exceed the budget, or a long round trip would limit the rate.
        transfers::may_step(cx)
            && self.pages.expected_bytes(pending.fetches.len(), cx) < most_pending_bytes(cx)
    }
}

/// Pages that arrive together are handled together, while requests wait. But a link between data centres needs many in flight.
fn most_pending_bytes(cx: &Context<'_>) -> usize {
    let most = REBUILD_PENDING_BYTES.get() / if cx.load.serving && cx.layout.has_one_dc() { 4 } else { 1 };
    most.min(transfers::window_bytes(cx))
}

/// Whether a layout change is copying the slot to this server.
pub(super) fn is_moving_here(slot: Slot, cx: &Context<'_>) -> bool {
    cx.layout_record.stage() == Stage::Copy && cx.gains(slot)
}
