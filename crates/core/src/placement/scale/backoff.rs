//! Exponential back-off after failures.

use crate::limits::{SCALE_BACKOFF_DOUBLINGS, SCALE_BACKOFF_MS};

/// The consecutive failures of one kind of action.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
    not_before_ms: u64,
}

impl Backoff {
    /// Counts a failure. Returns the number of consecutive failures.
    pub(super) fn failed(&mut self, now_ms: u64) -> u32 {
        self.not_before_ms = now_ms + (SCALE_BACKOFF_MS << self.failures.min(SCALE_BACKOFF_DOUBLINGS));
        self.failures += 1;
        self.failures
    }

    pub(super) fn succeeded(&mut self) {
        *self = Backoff::default();
    }

    /// The number of consecutive failures.
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    /// Allows no attempt before `until_ms`.
    pub(super) fn postpone(&mut self, until_ms: u64) {
        self.not_before_ms = self.not_before_ms.max(until_ms);
    }

    pub(super) fn may_try(&self, now_ms: u64) -> bool {
        now_ms >= self.not_before_ms
    }

    /// How long the next attempt has to wait.
    pub(super) fn wait_ms(&self, now_ms: u64) -> u64 {
        self.not_before_ms.saturating_sub(now_ms)
    }
}
