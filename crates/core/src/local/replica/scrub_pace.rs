//! The pace of the regular scrub: a page a second on average, with at most one flush a minute.
//!
//! A page waits while the shard is busy, or while it would close a memtable. The pages that were missed then follow each other, so
//! that one flush serves them all.

use crate::limits::{SCRUB_PAUSE_MS, SCRUB_WAITS};

#[derive(Debug, Default)]
pub(super) struct ScrubPace {
    /// When another page becomes due, in monotonic milliseconds.
    due_ms: u64,
    due_pages: u32,
    /// How many pauses have passed since the last page.
    waits: u32,
    is_catching_up: bool,
}

impl ScrubPace {
    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        self.is_catching_up || self.due_ms <= now_ms
    }

    /// There is nothing to read.
    pub(super) fn skip(&mut self, now_ms: u64) {
        *self = ScrubPace { due_ms: now_ms + SCRUB_PAUSE_MS, ..ScrubPace::default() };
    }

    /// Whether the page that is due is read now.
    pub(super) fn admits(&mut self, now_ms: u64, is_busy: bool, closes_memtable: bool) -> bool {
        if self.due_ms <= now_ms {
            (self.due_ms, self.due_pages) =
                (now_ms + SCRUB_PAUSE_MS, self.due_pages.min(SCRUB_WAITS.get()) + 1);
            self.waits += 1;
        }
        let admits = self.waits > SCRUB_WAITS.get() || !closes_memtable && (self.is_catching_up || !is_busy);
        if admits {
            (self.due_pages, self.waits) = (self.due_pages - 1, 0);
        }
        self.is_catching_up = admits && self.due_pages > 0;
        admits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_slot_is_read_as_fast_as_an_idle_one_with_a_flush_a_minute() {
        for is_busy in [false, true] {
            let (mut pace, mut pages, mut flushes, mut flushed_ms) = (ScrubPace::default(), 0, 0, 0);
            for now_ms in (0..3_600_000).step_by(10) {
                let closes_memtable = is_busy && now_ms > flushed_ms + 900;
                if pace.is_due(now_ms) && pace.admits(now_ms, is_busy, closes_memtable) {
                    pages += 1;
                    if closes_memtable {
                        (flushes, flushed_ms) = (flushes + 1, now_ms);
                    }
                }
            }
            assert!((3_540..=3_600).contains(&pages) && flushes <= 60, "{pages} pages, {flushes} flushes");
        }
    }
}
