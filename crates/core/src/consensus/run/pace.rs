//! Throttles the batches that free space while clients are served.

use crate::{local::replica::Context, records::storage::Refusal};

/// A pass of the sweep that takes longer than this returns to its full pace, in milliseconds.
pub(crate) const SHORT_STEPS_MS: u64 = 30_000;

/// A busy shard pauses between long steps instead: each step waits behind many requests there.
pub(crate) fn takes_short_steps(cx: &Context<'_>) -> bool {
    cx.load.serving && !cx.load.busy && !is_full(cx)
}

/// On a full disk clients wait for the space, so the sweep makes no pauses for them.
pub(crate) fn is_full(cx: &Context<'_>) -> bool {
    cx.storage().admits() == Err(Refusal::DiskFull)
}
