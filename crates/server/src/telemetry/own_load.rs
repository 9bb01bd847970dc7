//! Measures about once a second how much of its machine this server uses. Gossip reports the load to the others, for automatic
//! scaling.
//!
//! A share of 1,000 permille means that the resource is exhausted: the shards use all CPU time that they can get, indexes and filters
//! take all memory for caches, or the data fills the disk up to the reserve.

use super::metrics::ServerLoad;
use crate::{settings::machine_millicores, system::process::cpu_s};
use clockwise_core::{
    limits::SCALE_COOL_DOWN_MS,
    placement::scale::{self, Meter, Sample},
};
use clockwise_store::Options;

/// Time between two measurements.
const EVERY_MS: u64 = 900;
/// Time between two readings of the CPU quota, which may be changed while the process runs.
const QUOTA_EVERY_MS: u64 = 30_000;

/// The cumulative counters at one measurement.
#[derive(Clone, Copy, Debug)]
struct Totals {
    at_ms: u64,
    cpu_s: f64,
    operations: u64,
}

/// Measures the use of CPU, memory and disk.
#[derive(Debug)]
pub(crate) struct OwnLoad {
    shards: u16,
    /// The CPU time that this server can spend on requests, in thousandths of a core.
    millicores: u64,
    /// Memory for caches, indexes and filters.
    cache_bytes: u64,
    before: Option<Totals>,
    /// A layout change was under way at the last look.
    was_changing: bool,
    meter: Meter,
}

impl OwnLoad {
    /// For a server with this number of shards and these settings.
    pub(crate) fn new(shards: u16, memory_bytes: usize) -> OwnLoad {
        OwnLoad {
            shards,
            millicores: usable_millicores(shards),
            cache_bytes: Options::with_memory(memory_bytes).cache_bytes as u64,
            before: None,
            was_changing: false,
            meter: Meter::new(SCALE_COOL_DOWN_MS),
        }
    }

    /// Begins anew when a layout change has ended. Moving slots is no load that more servers would take, and the step to a new share
    /// of the requests is no trend.
    pub(crate) fn follow_change(&mut self, is_changing: bool) {
        if std::mem::replace(&mut self.was_changing, is_changing) && !is_changing {
            (self.before, self.meter) = (None, Meter::new(SCALE_COOL_DOWN_MS));
        }
    }

    /// Measures again if it is time. Peaks are kept for `cool_down_ms`. `now_ms` is monotonic.
    pub(crate) fn measure(&mut self, load: &ServerLoad, cool_down_ms: u64, now_ms: u64) {
        self.meter.set_cool_down(cool_down_ms);
        if self.before.is_some_and(|before| now_ms < before.at_ms + EVERY_MS) {
            return;
        }
        let now = Totals { at_ms: now_ms, cpu_s: cpu_s(), operations: load.operations };
        if let Some(before) = self.before.replace(now) {
            if before.at_ms / QUOTA_EVERY_MS != now_ms / QUOTA_EVERY_MS {
                self.millicores = usable_millicores(self.shards);
            }
            self.meter.take(self.sample(before, now, load), now_ms);
        }
    }

    fn sample(&self, before: Totals, now: Totals, load: &ServerLoad) -> Sample {
        let passed_ms = now.at_ms - before.at_ms;
        let busy_ms = ((now.cpu_s - before.cpu_s) * 1_000.0).max(0.0) as u64;
        let operations = now.operations.saturating_sub(before.operations);
        let usable_bytes = load.disk_free_bytes.saturating_sub(load.disk_reserve_bytes);
        Sample {
            cpu_permille: permille(busy_ms * 1_000, passed_ms * self.millicores),
            memory_permille: permille(load.index_bytes, self.cache_bytes),
            disk_permille: permille(load.kept_bytes, load.kept_bytes + usable_bytes),
            operations: u32::try_from(operations * 1_000 / passed_ms).unwrap_or(u32::MAX),
        }
    }

    /// What is known of the load; `None` for a while after the start, and after a layout change.
    pub(crate) fn load(&self) -> Option<scale::ResourceLoad> {
        self.meter.load()
    }
}

fn usable_millicores(shards: u16) -> u64 {
    machine_millicores().unwrap_or(1_000).min(u64::from(shards.max(1)) * 1_000)
}

fn permille(part: u64, whole: u64) -> u32 {
    let permille = part.saturating_mul(1_000).checked_div(whole).unwrap_or(0);
    permille.min(1_000) as u32
}

#[cfg(test)]
mod tests {
    use super::{OwnLoad, Totals};
    use crate::telemetry::metrics::ServerLoad;
    use clockwise_core::placement::scale::Resource;

    #[test]
    fn the_work_of_a_layout_change_is_forgotten_when_it_ends() {
        let (mut own, mut load) = (OwnLoad::new(1, 500), ServerLoad::default());
        for second in 0..120 {
            let is_changing = second < 60;
            load.operations += if is_changing { 9_000 } else { 100 };
            own.follow_change(is_changing);
            own.measure(&load, 300_000, second * 1_000);
        }
        let usage = own.load().unwrap().of(Resource::Operations);
        assert_eq!((usage.soon, usage.peak), (100, 100));
    }

    #[test]
    fn shares_are_those_of_what_the_server_can_use() {
        let own = OwnLoad { millicores: 2_000, ..OwnLoad::new(1, 500) };
        let load = ServerLoad {
            kept_bytes: 300,
            disk_free_bytes: 800,
            disk_reserve_bytes: 100,
            index_bytes: 50,
            ..ServerLoad::default()
        };
        let before = Totals { at_ms: 5_000, cpu_s: 1.0, operations: 100 };
        let sample = own.sample(before, Totals { at_ms: 7_000, cpu_s: 2.0, operations: 1_100 }, &load);
        assert_eq!((sample.cpu_permille, sample.operations), (250, 500));
        assert_eq!((sample.memory_permille, sample.disk_permille), (250, 300));
        // Half a core, and throttled all the time.
        let half = OwnLoad { millicores: 500, ..OwnLoad::new(1, 500) };
        assert_eq!(
            half.sample(before, Totals { at_ms: 7_000, cpu_s: 2.0, ..before }, &load).cpu_permille,
            1_000
        );
        // A full disk, with next to nothing of it used by other programs.
        let full = ServerLoad { disk_free_bytes: 90, ..load };
        assert_eq!(own.sample(before, Totals { at_ms: 6_000, ..before }, &full).disk_permille, 1_000);
    }
}
