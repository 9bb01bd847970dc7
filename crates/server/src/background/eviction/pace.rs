//! Slows clients down that write faster than eviction frees space, so that their writes wait and are not refused.

use super::space::DiskUse;
use std::time::{Duration, Instant};

/// Writes never wait longer at a time: the space may be going to the writes of other servers, which waiting here does not stop.
pub(super) const LONGEST_HOLD: Duration = Duration::from_millis(500);

/// The same when little slack is left. Admission refuses a write that has waited for 10 seconds.
const LONGEST_HOLD_WITHOUT_SLACK: Duration = Duration::from_secs(4);

/// Writes may not use up the slack in less than this time, which gossip needs to slow the clients of other servers down.
const REACTION_TIME: Duration = Duration::from_secs(1);

/// Limits the rate of writes by the space that is left.
#[derive(Debug)]
pub(super) struct WritePace {
    /// A token bucket that fills by the slack in each [`REACTION_TIME`]. Negative after a burst between two looks at the disk.
    credit_bytes: f64,
    /// The time of the last look, and [`DiskUse::logged`] at that time.
    looked: (Instant, u64),
    turn: Option<TurnBudget>,
    held_since: Option<Instant>,
}

/// Spreads the space that is left over the time of a turn.
#[derive(Debug)]
struct TurnBudget {
    began: Instant,
    /// How long the previous turn has taken.
    expected: Duration,
    logged_before: u64,
    /// The files of the server and what flushes will add to them.
    taken_before: u64,
    bytes: u64,
}

impl TurnBudget {
    /// Half of the budget is allowed in the expected time, and the whole budget never, because a turn may take any time.
    fn is_exceeded(&self, disk: &DiskUse, now: Instant) -> bool {
        let passed = now - self.began;
        let share = passed.div_duration_f64((passed + self.expected).max(Duration::from_millis(1)));
        // The log has a batch twice, and key ranges free their space during the turn.
        let grown = (disk.own() + disk.unflushed()).saturating_sub(self.taken_before);
        grown.min(disk.logged - self.logged_before) as f64 > self.bytes as f64 * share.max(0.125)
    }
}

impl WritePace {
    pub(super) fn new(disk: &DiskUse, now: Instant) -> WritePace {
        let credit_bytes = disk.slack() as f64 / 8.0;
        WritePace { credit_bytes, looked: (now, disk.logged), turn: None, held_since: None }
    }

    /// `expected`: how long the turn may take. `None`: no turn is under way.
    pub(super) fn set_turn(&mut self, disk: &DiskUse, expected: Option<Duration>, now: Instant) {
        let bytes = disk.slack().saturating_sub(disk.margin() / 4).max(disk.margin() / 64);
        self.turn = expected.map(|expected| TurnBudget {
            began: now,
            expected,
            logged_before: disk.logged,
            taken_before: disk.own() + disk.unflushed(),
            bytes,
        });
    }

    pub(super) fn has_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// Whether writes had to wait at the last look.
    pub(super) fn is_holding(&self) -> bool {
        self.held_since.is_some()
    }

    /// Whether writes must wait.
    pub(super) fn holds(&mut self, disk: &DiskUse, now: Instant) -> bool {
        let (looked, logged) = std::mem::replace(&mut self.looked, (now, disk.logged));
        let allowed = disk.slack().max(disk.margin() / 4) as f64;
        let change = allowed * (now - looked).div_duration_f64(REACTION_TIME) - (disk.logged - logged) as f64;
        self.credit_bytes = (self.credit_bytes + change).clamp(-allowed, allowed / 8.0);

        let is_ahead =
            self.credit_bytes < 0.0 || self.turn.as_ref().is_some_and(|turn| turn.is_exceeded(disk, now));
        let longest =
            if disk.slack() < disk.margin() / 4 { LONGEST_HOLD_WITHOUT_SLACK } else { LONGEST_HOLD };
        let holds = is_ahead && self.held_since.is_none_or(|since| now - since < longest);
        self.held_since = holds.then(|| self.held_since.unwrap_or(now));
        holds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The slack is 1,000 and the margin at first 250.
    fn disk(logged: u64) -> DiskUse {
        DiskUse { free: 2_000, reserve: 1_000, log: logged, logged, ..DiskUse::default() }
    }

    #[test]
    fn only_writers_that_would_use_up_the_space_wait_and_never_for_long() {
        let (began, second) = (Instant::now(), Duration::from_secs(1));
        let mut pace = WritePace::new(&disk(0), began);
        pace.set_turn(&disk(0), Some(second), began);
        assert!(!pace.holds(&disk(100), began) && !pace.holds(&disk(400), began + second));
        assert!(pace.holds(&disk(500), began + second) && !pace.holds(&disk(500), began + 2 * second));
        assert!(pace.holds(&disk(1_000), began + 100 * second));
        assert!(!pace.holds(&disk(1_000), began + 101 * second), "writes get a turn");
        assert!(pace.holds(&disk(1_000), began + 102 * second));
        let full = DiskUse { free: 999, ..disk(1_000) };
        assert!(pace.holds(&full, began + 103 * second), "no slack is left");
        assert!(!pace.holds(&full, began + 106 * second));
    }

    #[test]
    fn a_burst_is_paid_for_also_when_turns_are_short() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut pace = WritePace::new(&disk(0), began);
        assert!(pace.holds(&disk(500), at(10)), "half of the slack has gone in 10 ms");
        for ms in [100, 200, 300] {
            pace.set_turn(&disk(500), Some(Duration::from_millis(100)), at(ms));
            assert!(pace.holds(&disk(500), at(ms)));
        }
        assert!(!pace.holds(&disk(500), at(400)));
        pace.set_turn(&disk(500), None, at(400));
        assert!(
            (1..50).all(|step| !pace.holds(&disk(500 + 90 * step), at(400 + 100 * step))),
            "a steady rate"
        );
    }
}
