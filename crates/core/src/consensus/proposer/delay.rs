//! Adaptive group commit: the next batch waits briefly for the local clients that the last one has answered.
//!
//! Otherwise their next requests miss that batch by microseconds, and wait for two rounds.

use crate::{Knob, knob};

/// Fewer clients, or a shorter round, are not worth a delay.
const LEAST_CLIENTS: Knob = knob!(LEAST_CLIENTS, 4, 1..=2);
const LEAST_ROUND_MS: u64 = 2;
/// After this many delays in a row have timed out, only one batch in 64 is delayed.
const MOST_MISSES: u8 = 7;

/// The delay of one slot.
#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    /// This many further requests end the delay.
    awaited: usize,
    misses: u8,
    /// Exponential backoff: so many batches get no delay.
    skipped: u8,
}

impl CommitDelay {
    pub(super) fn is_active(&self) -> bool {
        self.awaited > 0
    }

    /// A round has answered so many local clients. Returns whether a delay begins.
    pub(super) fn begin(&mut self, clients: usize, round_ms: u64) -> bool {
        if self.skipped == 0 && clients >= LEAST_CLIENTS.get() && round_ms >= LEAST_ROUND_MS {
            self.awaited = clients - clients / 8;
        }
        self.skipped = self.skipped.saturating_sub(1);
        self.is_active()
    }

    /// Returns whether this request ends the delay.
    pub(super) fn note_request(&mut self) -> bool {
        let is_last = self.awaited == 1;
        self.awaited = self.awaited.saturating_sub(1);
        if is_last {
            self.misses = 0;
        }
        is_last
    }

    pub(super) fn time_out(&mut self) {
        if self.is_active() {
            let misses = MOST_MISSES.min(self.misses + 1);
            *self = CommitDelay { awaited: 0, misses, skipped: (1 << (misses - 1)) - 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delayed_of_1000(delay: &mut CommitDelay, returning: usize) -> usize {
        let mut delayed = 0;
        for _ in 0..1_000 {
            delayed += usize::from(delay.begin(16, 3));
            (0..returning).for_each(|_| _ = delay.note_request());
            delay.time_out();
        }
        delayed
    }

    #[test]
    fn only_clients_that_come_back_at_once_are_awaited() {
        let delay = &mut CommitDelay::default();
        assert!(!delay.begin(1, 3) && !delay.begin(16, 1));
        assert!(delayed_of_1000(delay, 5) < 25);
        assert!(delayed_of_1000(delay, 15) > 930);
    }
}
