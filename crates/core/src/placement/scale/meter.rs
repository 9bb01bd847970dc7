//! Smooths a server's own measurements, extrapolates their trend, and keeps the peaks of the last cool-down.

use super::load::{ResourceLoad, Usage};
use crate::limits::{
    SCALE_EXPECT_PERMILLE, SCALE_FIRST_MS, SCALE_LEAD_MS, SCALE_OPERATIONS, SCALE_SMOOTH_MS, SCALE_TREND_MS,
};

/// One measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Sample {
    /// CPU time since the last measurement, in permille of the machine's cores.
    pub cpu_permille: u32,
    /// Memory that the data needs, in permille of the memory available for data.
    pub memory_permille: u32,
    /// Data on the disk, in permille of the disk's capacity.
    pub disk_permille: u32,
    /// Client operations per second.
    pub operations: u32,
}

/// Peaks are kept per interval (*part*): eight parts cover a cool-down, and one more is the current part.
const PARTS: usize = 8 + 1;
/// Fractional bits of smoothed values.
const FRACTION: u32 = 10;

/// The measurements of this server.
#[derive(Clone, Debug)]
pub struct Meter {
    /// The length of a part.
    part_ms: u64,
    /// The number of the current part.
    part: u64,
    begun_ms: Option<u64>,
    last_ms: u64,
    /// In the order of `Resource::ALL`.
    trends: [Trend; 4],
}

/// How the use of one resource changes.
#[derive(Clone, Copy, Debug, Default)]
struct Trend {
    /// Smoothed, with [`FRACTION`] fractional bits.
    level: i64,
    /// The smoothed change of the level per second.
    slope: i64,
    /// The highest level in each part.
    peaks: [u32; PARTS],
}

impl Meter {
    /// Nothing is measured yet. The highest values are kept for a whole cool-down.
    pub fn new(cool_down_ms: u64) -> Meter {
        let part_ms = (cool_down_ms / (PARTS as u64 - 1)).max(1);
        Meter { part_ms, part: 0, begun_ms: None, last_ms: 0, trends: [Trend::default(); 4] }
    }

    /// Changes how long peaks are kept. The highest peak so far is kept for a whole new cool-down.
    pub fn set_cool_down(&mut self, cool_down_ms: u64) {
        let part_ms = Meter::new(cool_down_ms).part_ms;
        if part_ms == self.part_ms {
            return;
        }
        (self.part_ms, self.part) = (part_ms, self.last_ms / part_ms);
        for trend in &mut self.trends {
            let highest = core::mem::take(&mut trend.peaks).into_iter().max().unwrap_or(0);
            trend.peaks[(self.part % PARTS as u64) as usize] = highest;
        }
    }

    /// Takes a measurement. `now_ms` is monotonic.
    pub fn take(&mut self, sample: Sample, now_ms: u64) {
        let Sample { cpu_permille, memory_permille, disk_permille, operations } = sample;
        let values = [cpu_permille, memory_permille, disk_permille, operations.min(SCALE_OPERATIONS)];
        let part = now_ms / self.part_ms;
        // The first sample is taken as it is: there is nothing to smooth it with.
        let passed_ms = self.begun_ms.map(|_| now_ms.saturating_sub(self.last_ms).min(SCALE_TREND_MS));
        self.begun_ms.get_or_insert(now_ms);
        self.last_ms = now_ms;
        let over = part.saturating_sub(self.part).min(PARTS as u64);
        self.part = part;
        for (trend, value) in self.trends.iter_mut().zip(values) {
            for back in 0..over {
                trend.peaks[((part - back) % PARTS as u64) as usize] = 0;
            }
            trend.take(value, passed_ms);
            let level = trend.level();
            let peak = &mut trend.peaks[(part % PARTS as u64) as usize];
            *peak = (*peak).max(level);
        }
    }

    /// The load. `None` for a while after the start, because a process works more in its first seconds.
    pub fn load(&self) -> Option<ResourceLoad> {
        let begun_ms = self.begun_ms?;
        (self.last_ms.saturating_sub(begun_ms) >= SCALE_FIRST_MS).then(|| {
            ResourceLoad::new(|resource| {
                let trend = &self.trends[resource as usize];
                match resource.holds_data() {
                    true => Usage { soon: trend.level(), peak: trend.level() },
                    false => Usage { soon: trend.soon(), peak: trend.peaks.into_iter().max().unwrap_or(0) },
                }
            })
        })
    }
}

impl Trend {
    fn take(&mut self, value: u32, passed_ms: Option<u64>) {
        let value = i64::from(value) << FRACTION;
        let Some(passed_ms) = passed_ms else {
            self.level = value;
            return;
        };
        let passed_ms = passed_ms.max(1) as i64;
        let nearer = |from: i64, to: i64, smooth_ms: u64| {
            from + (to - from) * passed_ms / (passed_ms + smooth_ms as i64)
        };
        let before = self.level;
        self.level = nearer(before, value, SCALE_SMOOTH_MS);
        let slope = (self.level - before) * 1_000 / passed_ms;
        self.slope = nearer(self.slope, slope, SCALE_TREND_MS);
    }

    fn level(&self) -> u32 {
        u32::try_from(self.level >> FRACTION).unwrap_or(0)
    }

    /// The extrapolated level. A falling trend is ignored: the current load must still be served.
    fn soon(&self) -> u32 {
        let expected = self.level + self.slope.max(0) * (SCALE_LEAD_MS / 1_000) as i64;
        let most = self.level * i64::from(SCALE_EXPECT_PERMILLE) / 1_000;
        u32::try_from(expected.min(most) >> FRACTION).unwrap_or(0)
    }
}
