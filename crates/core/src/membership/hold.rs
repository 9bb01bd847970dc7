//! Hysteresis for a bad verdict. A server may seem well only because it is avoided, so each relapse makes the verdict last longer.

/// How long a verdict lasts after its last evidence: the first time, and after one or more relapses.
pub(super) const HOLDS_MS: [u64; 3] = [5_000, 20_000, 80_000];
/// To get the verdict again within this time is a relapse.
pub(super) const RELAPSE_MS: u64 = 30_000;

/// Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct VerdictHold {
    /// Until when the verdict holds, or held last.
    until_ms: Option<u64>,
    /// An index into [`HOLDS_MS`].
    relapses: usize,
}

impl VerdictHold {
    /// For how much longer the verdict holds.
    pub(super) fn left_ms(&self, now_ms: u64) -> Option<u64> {
        self.until_ms?.checked_sub(now_ms).filter(|left_ms| *left_ms > 0)
    }

    pub(super) fn holds(&self, now_ms: u64) -> bool {
        self.left_ms(now_ms).is_some()
    }

    /// There is new evidence.
    pub(super) fn renew(&mut self, now_ms: u64) {
        if !self.holds(now_ms) {
            let is_relapse = self.until_ms.is_some_and(|until_ms| now_ms < until_ms + RELAPSE_MS);
            self.relapses = if is_relapse { (self.relapses + 1).min(HOLDS_MS.len() - 1) } else { 0 };
        }
        self.until_ms = Some(now_ms + HOLDS_MS[self.relapses]);
    }
}
