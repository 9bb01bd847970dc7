//! A token bucket that limits how many bytes are received in a second.

/// One refill counts at most this much elapsed time, in milliseconds.
const MOST_MS: u64 = 1_000;

/// A rate limit in bytes per second. Answers may be larger than expected, so it holds only on average.
#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    /// `None`: no limit.
    bytes_per_s: Option<u64>,
    /// Bytes that may be received now. Negative if the last answers were larger.
    budget: i64,
    /// When the budget was last raised, in monotonic milliseconds.
    raised_ms: u64,
}

impl RateLimit {
    pub(crate) fn new(bytes_per_s: Option<u64>) -> RateLimit {
        RateLimit { bytes_per_s, ..RateLimit::default() }
    }

    /// Adds the budget for the time since the last refill.
    pub(crate) fn refill(&mut self, now_ms: u64) {
        let Some(bytes_per_s) = self.bytes_per_s else { return };
        let passed_ms = now_ms.saturating_sub(core::mem::replace(&mut self.raised_ms, now_ms)).min(MOST_MS);
        let earned = bytes_per_s.saturating_mul(passed_ms) / 1_000;
        self.budget = self.budget.saturating_add_unsigned(earned).min((bytes_per_s / 10).max(1) as i64);
    }

    /// Whether more data may be requested.
    pub(crate) fn allows(&self) -> bool {
        self.bytes_per_s.is_none_or(|bytes_per_s| bytes_per_s > 0 && self.budget > 0)
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.budget = self.budget.saturating_sub_unsigned(bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_holds_on_average() {
        let mut pace = RateLimit::new(Some(1_000_000));
        let mut received = 0;
        for ms in 0..10_000 {
            pace.refill(ms);
            if pace.allows() {
                pace.spend(70_000);
                received += 70_000;
            }
        }
        assert!((9_900_000..=10_200_000).contains(&received), "{received}");
        assert!(!RateLimit::new(Some(0)).allows());
        assert!(RateLimit::new(None).allows());
    }
}
