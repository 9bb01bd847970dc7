//! The two clocks of a server, and the time that its process uses.
//!
//! The wall clock has an offset, drifts and jumps. The monotonic clock starts with the process. Only in runs with leases may it drift or freeze.
//! The checkers tolerate
//! the largest skew that any two servers had during the run.

use clockwise_core::{
    time::hlc::{Now, steady_ms},
    time::timekeeper,
};

/// The wall clock at virtual time 0, in milliseconds since the Unix epoch.
pub const WALL_BASE_MS: u64 = 1_700_000_000_000;

/// The clocks of one server.
#[derive(Clone, Debug, Default)]
pub struct Clock {
    /// How far the wall clock is ahead of the true time.
    pub offset_us: i64,
    /// How much faster than the true time the wall clock runs.
    drift_ppm: i64,
    /// When the drift was last folded into the offset.
    since_us: u64,
    /// When the process started.
    pub started_us: u64,
    /// How much faster than the true time the monotonic clock runs.
    pub mono_ppm: i64,
    /// Since when the monotonic clock stands still, as in a paused virtual machine.
    frozen_since_us: Option<u64>,
    /// How long it has stood still in this process.
    lost_us: u64,
    /// How far the time that the process uses is ahead of its monotonic clock.
    shown_ahead_ms: i64,
    /// The latest time that the process has shown its clients.
    latest_ms: u64,
    /// How far the time that the process used was ahead of the true time: the lowest and the highest value so far.
    extremes_us: (i64, i64),
}

impl Clock {
    /// Both clocks at this instant, and the time that the process uses.
    pub fn now(&self, at_us: u64) -> Now {
        let mono_ms = self.mono_ms(at_us);
        let wall_ms = timekeeper::wall_ms(mono_ms, self.shown_ahead_ms);
        Now { mono_ms, wall_ms, machine_ms: self.machine_ms(at_us) }
    }

    fn mono_ms(&self, at_us: u64) -> u64 {
        let run_us = self.frozen_since_us.unwrap_or(at_us).saturating_sub(self.started_us + self.lost_us);
        run_us.saturating_add_signed(run_us as i64 * self.mono_ppm / 1_000_000) / 1000
    }

    /// How much true time a span of the monotonic clock takes.
    pub fn true_span_us(&self, mono_us: u64) -> u64 {
        mono_us * 1_000_000 / 1_000_000_u64.saturating_add_signed(self.mono_ppm)
    }

    /// Stops the monotonic clock.
    pub fn freeze(&mut self, at_us: u64) {
        self.frozen_since_us.get_or_insert(at_us);
    }

    /// Lets the monotonic clock go on from where it has stopped.
    pub fn thaw(&mut self, at_us: u64) {
        self.lost_us += self.frozen_since_us.take().map_or(0, |since_us| at_us - since_us);
    }

    /// What the wall clock shows.
    pub fn machine_ms(&self, at_us: u64) -> u64 {
        let true_us = WALL_BASE_MS * 1_000 + at_us;
        true_us.saturating_add_signed(self.ahead_us(at_us)) / 1_000
    }

    /// How far the wall clock is ahead of the true time; negative when it is behind.
    fn ahead_us(&self, at_us: u64) -> i64 {
        self.offset_us + (at_us.saturating_sub(self.since_us) as i64) * self.drift_ppm / 1_000_000
    }

    /// A process starts.
    pub fn start(&mut self, at_us: u64) {
        (self.started_us, self.latest_ms, self.frozen_since_us, self.lost_us) = (at_us, 0, None, 0);
        self.shown_ahead_ms = self.machine_ms(at_us) as i64;
        self.extremes_us = self.extremes_us(at_us);
    }

    /// Changes how far the time that the process uses is ahead of its monotonic clock.
    pub fn use_time_offset(&mut self, ahead_ms: i64, at_us: u64) {
        self.extremes_us = self.extremes_us(at_us);
        self.shown_ahead_ms = ahead_ms;
        self.extremes_us = self.extremes_us(at_us);
    }

    /// The time by which the process decides whether something has expired.
    pub fn steady_ms(&mut self, at_us: u64) -> u64 {
        self.latest_ms = steady_ms(self.latest_ms, self.now(at_us).wall_ms);
        self.latest_ms
    }

    /// How far the time that the server's processes used was ahead of the true time: the lowest and the highest value
    /// so far.
    pub fn extremes_us(&self, at_us: u64) -> (i64, i64) {
        let shown_us = (self.now(at_us).wall_ms * 1_000) as i64;
        let ahead_us = shown_us - (WALL_BASE_MS * 1_000 + at_us) as i64;
        (self.extremes_us.0.min(ahead_us), self.extremes_us.1.max(ahead_us))
    }

    /// Steps the wall clock.
    pub fn jump(&mut self, to_offset_us: i64, at_us: u64) {
        self.offset_us = to_offset_us;
        self.since_us = at_us;
    }

    /// Changes how fast the wall clock runs.
    pub fn drift(&mut self, drift_ppm: i64, at_us: u64) {
        self.offset_us = self.ahead_us(at_us);
        self.since_us = at_us;
        self.drift_ppm = drift_ppm;
    }
}
