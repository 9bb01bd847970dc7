//! Slows clients down that write faster than eviction frees space, so that their writes wait and are not refused.

use super::space::DiskUse;
use std::time::{Duration, Instant};

/// Writes never wait longer at a time: the space may be going to the writes of other servers, which waiting here does not stop.
const LONGEST_HOLD: Duration = Duration::from_millis(500);

/// The same when little slack is left. Admission refuses a write that has waited for 10 seconds.
const LONGEST_HOLD_WITHOUT_SLACK: Duration = Duration::from_secs(4);

/// Spreads the space that is left over the time of a turn.
#[derive(Debug)]
pub(super) struct WritePace {
    began: Instant,
    /// How long the previous turn has taken.
    expected: Duration,
    logged_before: u64,
    budget_bytes: u64,
    held_since: Option<Instant>,
}

impl WritePace {
    pub(super) fn new(disk: &DiskUse, expected: Duration, now: Instant) -> WritePace {
        let budget_bytes = disk.slack().saturating_sub(disk.margin() / 4).max(disk.margin() / 64);
        WritePace { began: now, expected, logged_before: disk.logged, budget_bytes, held_since: None }
    }

    /// Whether writes must wait. Half of the budget is allowed in the expected time, and the whole budget never, because a turn may
    /// take any time.
    pub(super) fn holds(&mut self, disk: &DiskUse, now: Instant) -> bool {
        let passed = now - self.began;
        let share = passed.div_duration_f64((passed + self.expected).max(Duration::from_millis(1)));
        let is_ahead =
            (disk.logged - self.logged_before) as f64 > self.budget_bytes as f64 * share.max(0.125);
        let longest =
            if disk.slack() < disk.margin() / 4 { LONGEST_HOLD_WITHOUT_SLACK } else { LONGEST_HOLD };
        // On a full disk writes are refused at once, or go to other owners.
        let holds = is_ahead
            && disk.free >= disk.reserve
            && self.held_since.is_none_or(|since| now - since < longest);
        self.held_since = holds.then(|| self.held_since.unwrap_or(now));
        holds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_writers_that_would_use_up_the_space_wait_and_never_for_long() {
        let disk = |logged| DiskUse { free: 2_000, reserve: 1_000, logged, ..DiskUse::default() };
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        let mut pace = WritePace::new(&disk(0), second, began);
        assert!(!pace.holds(&disk(100), began) && !pace.holds(&disk(400), began + second));
        assert!(pace.holds(&disk(500), began + second) && !pace.holds(&disk(500), began + 2 * second));
        assert!(pace.holds(&disk(1_000), began + 100 * second));
        assert!(!pace.holds(&disk(1_000), began + 101 * second), "writes get a turn");
        assert!(pace.holds(&disk(1_000), began + 102 * second));
        assert!(
            pace.holds(&DiskUse { free: 1_000, log: 400, ..disk(1_000) }, began + 103 * second),
            "no slack is left"
        );
        assert!(!pace.holds(&DiskUse { free: 999, ..disk(1_000) }, began + 103 * second));
    }
}
