//! How state machines use the [scheduler of background transfers](crate::base::transfers).

use super::Context;
use crate::limits::EXCHANGE_BYTES;

/// Time passed: refills the budget of transfers, and the one for fetches from other data centres.
pub(crate) fn refill(cx: &mut Context<'_>) {
    cx.far.refill(cx.now.mono_ms);
    cx.replica.transfers.tick(cx.now.mono_ms, cx.load.serving, cx.store.write_load());
}

/// Whether a step of a background transfer may begin. If not, the caller asks again at the next tick.
pub(crate) fn may_step(cx: &Context<'_>) -> bool {
    may_step_beside(0, cx)
}

/// The same for a caller whose steps in flight will cost about this many bytes.
pub(crate) fn may_step_beside(pending_bytes: usize, cx: &Context<'_>) -> bool {
    cx.replica.transfers.allows(pending_bytes)
}

/// Charges bytes that were read for a peer or received from one.
pub(crate) fn charge(bytes: usize, cx: &mut Context<'_>) {
    cx.replica.transfers.spend(bytes);
}

/// The size of a page that keeps no request waiting for long.
pub(crate) fn step_bytes(cx: &Context<'_>) -> usize {
    cx.replica.transfers.step_bytes().min(EXCHANGE_BYTES.get())
}

/// How many bytes may be requested and not charged yet.
pub(crate) fn window_bytes(cx: &Context<'_>) -> usize {
    cx.replica.transfers.window_bytes()
}

/// Stores what a transfer has brought, so that it does not count as writes of clients.
pub(crate) fn store<R>(store: impl FnOnce(&mut Context<'_>) -> R, cx: &mut Context<'_>) -> R {
    let before = cx.store.write_load().logged_bytes;
    let result = store(cx);
    cx.replica.transfers.note_logged(cx.store.write_load().logged_bytes.saturating_sub(before));
    result
}
