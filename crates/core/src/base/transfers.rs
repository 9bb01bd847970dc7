//! The scheduler of a shard's background transfers: one token bucket for all that it sends and receives.
//!
//! While the shard serves clients, the rate follows their latency, as TCP's congestion control follows delay. It never falls below
//! twice the rate of incoming writes, so a backlog always shrinks. Only the operator's limit goes below that.

use crate::limits::TRANSFER_LEAST_RATE as LEAST_RATE;

/// The rate at which a transfer begins beside clients, in bytes per millisecond.
const FIRST_RATE: u64 = 16 * 1024;
/// The rate without clients.
const MOST_RATE: u64 = 1024 * 1024;
/// How often the rate is adapted.
const PERIOD_MS: u64 = 50;
/// A mean delay may exceed its baseline by this, by half of the baseline, or by twice its usual deviation.
const MARGIN_MS: u64 = 3;
/// The mean of few requests is noisy, so their margin grows by this, divided by the root of their number.
const NOISE_MS: u64 = 6;
/// The distance between ticks that are on time.
const TICK_MS: u64 = 10;
/// Unused budget is saved for this long. More would allow bursts, which delay clients.
const SAVED_MS: u64 = 20;
/// An overdraft is paid off within this time, so that no waiting request times out.
const DEBT_MS: u64 = 1_000;
/// The longest round trip at which requests in flight can use the whole rate.
const WINDOW_MS: u64 = 150;
/// One step takes the budget of this time.
const STEP_MS: u64 = 16;

/// What a shard's storage reports to the scheduler.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WriteLoad {
    /// Bytes that were added to the commit log since the start.
    pub logged_bytes: u64,
    /// Whether flushes, merges or the log are so far behind that writers are slowed down.
    pub is_behind: bool,
}

/// One kind of delay that clients feel.
#[derive(Debug, Default)]
struct DelaySignal {
    samples: u64,
    total_ms: u64,
    /// The mean in periods with hardly any transfers.
    baseline_us: Option<u64>,
    /// How far the means of those periods usually are from the baseline.
    deviation_us: u64,
}

impl DelaySignal {
    #[inline]
    fn note(&mut self, delay_ms: u64) {
        self.samples += 1;
        self.total_ms += delay_ms;
    }

    /// Returns whether the mean of the period was too far above the baseline.
    fn end_period(&mut self, was_quiet: bool) -> bool {
        let total_us = core::mem::take(&mut self.total_ms).saturating_mul(1_000);
        let samples = core::mem::take(&mut self.samples);
        let Some(mean_us) = total_us.checked_div(samples) else { return false };
        let margin_us = MARGIN_MS * 1_000 + NOISE_MS * 1_000 / samples.isqrt();
        let baseline_us = self.baseline_us.unwrap_or(if was_quiet { mean_us } else { 0 });
        let allowed_us = baseline_us + (baseline_us / 2).max(margin_us).max(2 * self.deviation_us);
        if was_quiet {
            // One stall must not become the standard.
            let sample_us = mean_us.min(2 * allowed_us);
            self.baseline_us = Some((7 * baseline_us + sample_us) / 8);
            self.deviation_us = (7 * self.deviation_us + sample_us.abs_diff(baseline_us)) / 8;
        }
        mean_us > allowed_us
    }
}

/// The budget of a shard's background transfers. Rates are in bytes per millisecond.
#[derive(Debug, Default)]
pub(crate) struct TransferScheduler {
    /// Bytes that may be transferred now. Negative after an overdraft.
    budget: i64,
    /// The rate of the last refill.
    rate: u64,
    /// The rate that clients tolerate.
    tolerated_rate: u64,
    /// Moving averages of what was transferred, and of what clients wrote.
    measured_rate: u64,
    write_rate: u64,
    limit_rate: Option<u64>,
    latency: DelaySignal,
    tick_delay: DelaySignal,
    ticked_ms: u64,
    was_serving: bool,
    period_began_ms: u64,
    period_bytes: u64,
    /// The logged bytes that are no writes of clients in this period. `None` in the first period.
    discounted_bytes: Option<u64>,
}

impl TransferScheduler {
    pub(crate) fn new() -> TransferScheduler {
        let budget = (FIRST_RATE * SAVED_MS) as i64;
        TransferScheduler { budget, rate: FIRST_RATE, tolerated_rate: FIRST_RATE, ..Default::default() }
    }

    pub(crate) fn set_limit(&mut self, bytes_per_s: Option<u64>) {
        self.limit_rate = bytes_per_s.map(|bytes| (bytes / 1_000).max(1));
    }

    /// A request of a client has ended.
    #[inline]
    pub(crate) fn note_latency(&mut self, took_ms: u64) {
        self.latency.note(took_ms);
    }

    /// A transfer has added bytes to the log. They must not raise the lowest rate.
    pub(crate) fn note_logged(&mut self, bytes: u64) {
        self.discounted_bytes = self.discounted_bytes.map(|before| before + bytes);
    }

    /// Whether another step may begin, beside steps of this size that are not charged yet.
    pub(crate) fn allows(&self, pending_bytes: usize) -> bool {
        self.budget > pending_bytes as i64
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.period_bytes += bytes as u64;
        self.budget -= bytes as i64;
    }

    /// How many bytes one step should take at most.
    pub(crate) fn step_bytes(&self) -> usize {
        (self.rate.max(LEAST_RATE) * STEP_MS) as usize
    }

    pub(crate) fn window_bytes(&self) -> usize {
        (self.rate * WINDOW_MS) as usize
    }

    /// What was transferred recently.
    pub(crate) fn bytes_per_s(&self) -> u64 {
        self.measured_rate * 1_000
    }

    /// Time passed: adapts the rate, and refills the budget.
    pub(crate) fn tick(&mut self, now_ms: u64, is_serving: bool, load: WriteLoad) {
        let passed_ms = now_ms.saturating_sub(core::mem::replace(&mut self.ticked_ms, now_ms));
        // An idle shard ticks rarely.
        if core::mem::replace(&mut self.was_serving, is_serving) && is_serving {
            self.tick_delay.note(passed_ms.saturating_sub(TICK_MS));
        }
        if now_ms >= self.period_began_ms + PERIOD_MS {
            self.end_period(now_ms, load.logged_bytes);
        }
        let rate = match (load.is_behind, is_serving) {
            (true, _) => self.floor_rate(),
            (false, true) => self.tolerated_rate,
            (false, false) => MOST_RATE,
        };
        self.rate = rate.min(self.limit_rate.unwrap_or(MOST_RATE));
        let bytes_of = |ms: u64| (self.rate * ms.min(DEBT_MS)) as i64;
        // Late ticks must not push the rate below its floor.
        let floor_bytes = (self.rate.min(self.floor_rate()) * passed_ms.min(2 * PERIOD_MS)) as i64;
        self.budget = (self.budget.max(-bytes_of(DEBT_MS)) + bytes_of(passed_ms))
            .min(bytes_of(SAVED_MS).max(floor_bytes));
    }

    fn floor_rate(&self) -> u64 {
        (2 * self.write_rate).clamp(LEAST_RATE, MOST_RATE)
    }

    fn end_period(&mut self, now_ms: u64, logged_bytes: u64) {
        let period_ms = now_ms - core::mem::replace(&mut self.period_began_ms, now_ms);
        let used_rate = core::mem::take(&mut self.period_bytes) / period_ms;
        let discounted = self.discounted_bytes.replace(logged_bytes).unwrap_or(logged_bytes);
        self.write_rate = (3 * self.write_rate + logged_bytes.saturating_sub(discounted) / period_ms) / 4;
        self.measured_rate = (3 * self.measured_rate + used_rate) / 4;
        // The floor counts as quiet, so that the baseline follows a load that changes during a long transfer.
        let recent_rate = used_rate.max(self.measured_rate);
        let was_quiet = recent_rate <= self.floor_rate() * 5 / 4;
        let is_delayed = self.latency.end_period(was_quiet) | self.tick_delay.end_period(was_quiet);
        let rate = match is_delayed {
            // A trickle is not the cause.
            true if recent_rate < LEAST_RATE / 4 => self.tolerated_rate,
            true => self.tolerated_rate * 3 / 4,
            false => self.tolerated_rate + self.tolerated_rate / 16 + LEAST_RATE,
        };
        // A rate that was not used is not known to be tolerated.
        self.tolerated_rate = rate.min(FIRST_RATE.max(2 * recent_rate)).clamp(self.floor_rate(), MOST_RATE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mean rate of a greedy transfer of 10 s, after a second without it. `latency_ms` gets the bytes of the last tick.
    fn rate(limit: Option<u64>, write_rate: u64, is_behind: bool, latency_ms: fn(u64) -> u64) -> u64 {
        let mut scheduler = TransferScheduler::new();
        scheduler.set_limit(limit);
        let mut total = 0;
        for now_ms in (0..11_000).step_by(10) {
            scheduler.tick(now_ms, true, WriteLoad { logged_bytes: now_ms * write_rate + total, is_behind });
            let before = total;
            while now_ms >= 1_000 && scheduler.allows(0) {
                scheduler.spend(10_000);
                scheduler.note_logged(10_000);
                total += 10_000;
            }
            scheduler.note_latency(latency_ms(total - before));
        }
        total / 10_000
    }

    #[test]
    fn transfers_take_what_clients_leave() {
        assert!(rate(None, 0, false, |_| 80) > MOST_RATE / 2, "a high latency that no transfer causes");
        let rate = rate(None, 0, false, |bytes| if bytes > 500_000 { 20 } else { 1 });
        assert!((35_000..55_000).contains(&rate), "{rate}");
    }

    #[test]
    fn one_slow_request_is_noise_but_many_are_a_delay() {
        for (requests, is_delayed) in [(1, false), (100, true)] {
            let mut signal = DelaySignal::default();
            (0..requests).for_each(|_| signal.note(MARGIN_MS + NOISE_MS));
            assert_eq!(signal.end_period(false), is_delayed);
        }
    }

    #[test]
    fn catching_up_wins_over_latency() {
        let rate = rate(None, 20_000, false, |bytes| bytes * bytes / 100_000_000);
        assert!((39_000..60_000).contains(&rate), "{rate}");
    }

    #[test]
    fn a_disk_that_is_behind_gets_the_lowest_rate() {
        assert!(rate(None, 0, true, |_| 1).abs_diff(LEAST_RATE) < 50);
    }

    #[test]
    fn the_limit_wins_over_all() {
        assert!(rate(Some(1_000_000), 20_000, false, |_| 1).abs_diff(1_000) < 20);
    }
}
