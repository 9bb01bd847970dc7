//! How state machines use the [scheduler of background transfers](crate::base::transfers).

use super::Context;
use crate::{
    limits::{EXCHANGE_BYTES, LISTED_KEY_BYTES, PULL_PAGE_BYTES, PULL_WINDOW_BYTES, SLOWEST_LINK_RATE},
    protocol::message::{Answer, Asker},
};

/// Time passed: refills the budget of transfers, and the one for fetches from other data centres.
pub(crate) fn refill(cx: &mut Context<'_>) {
    cx.far.refill(cx.now.mono_ms);
    cx.replica.transfers.tick(cx.now.mono_ms, cx.load.serving, cx.store.write_load());
}

/// Whether a step of a background transfer may begin. If not, the caller asks again at the next tick.
pub(crate) fn may_step(cx: &Context<'_>) -> bool {
    cx.replica.transfers.allows(0)
}

/// The same for a page that is read for a peer, beside reads that will cost about this many bytes.
pub(crate) fn may_read_beside(pending_bytes: usize, cx: &Context<'_>) -> bool {
    cx.replica.transfers.allows(pending_bytes) && pending_bytes < most_pending_bytes(cx)
}

/// Pages that arrive together are handled together, while requests wait. But a link between data centres needs many in flight.
pub(super) fn most_pending_bytes(cx: &Context<'_>) -> usize {
    let most = PULL_WINDOW_BYTES.get() / if cx.load.serving && cx.layout.has_one_dc() { 4 } else { 1 };
    most.min(cx.replica.transfers.window_bytes())
}

/// How long these bytes may be on a link that is up.
pub(crate) fn transit_ms(bytes: usize) -> u64 {
    bytes as u64 / SLOWEST_LINK_RATE
}

/// Charges an answer that is sent or received. GC does not wait for the budget, so a charge would let it starve the other transfers.
pub(crate) fn charge_answer(asker: Asker, answer: &Answer, cx: &mut Context<'_>) {
    let listed = if let Answer::Page(page) = answer { page.digests.len() } else { 0 };
    if asker != Asker::Round {
        charge(answer.bytes() + listed * LISTED_KEY_BYTES + PULL_PAGE_BYTES, cx);
    }
}

/// Charges bytes that were read for a peer or received from one.
pub(crate) fn charge(bytes: usize, cx: &mut Context<'_>) {
    cx.replica.transfers.spend(bytes);
}

/// The size of a page that keeps no request waiting for long.
pub(crate) fn step_bytes(cx: &Context<'_>) -> usize {
    cx.replica.transfers.step_bytes().min(EXCHANGE_BYTES.get())
}

/// Stores what a transfer has brought, so that it does not count as writes of clients.
pub(crate) fn store<R>(store: impl FnOnce(&mut Context<'_>) -> R, cx: &mut Context<'_>) -> R {
    let before = cx.store.write_load().logged_bytes;
    let result = store(cx);
    cx.replica.transfers.note_logged(cx.store.write_load().logged_bytes.saturating_sub(before));
    result
}
