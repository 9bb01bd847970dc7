//! Reads all numbers at one moment.

use super::{EVENTS, Metrics, ShardMetrics, SlowReason, table};
use clockwise_admin::view::{CommandCounts, MetricGroup, MetricsSnapshot, Numbers, ShardNumbers};
use clockwise_core::shard::SlowPathStats;
use clockwise_store::{LogStats, RecoveryReport};
use std::sync::atomic::Ordering::Relaxed;

impl Metrics {
    pub(crate) fn snapshot(&self) -> MetricsSnapshot {
        let shards = &self.shards;
        let mut all = MetricsSnapshot {
            refused_clients: self.refused_clients.load(Relaxed),
            http_slow_clients: self.http_slow_clients.load(Relaxed),
            traffic: self.traffic(),
            recovery: self.recovery.get().cloned().unwrap_or_default(),
            log: log_numbers(&self.log.get()),
            clients: shards.iter().map(|shard| shard.clients.get()).sum(),
            shards: shards.iter().enumerate().map(|(number, shard)| shard.numbers(number)).collect(),
            ..Default::default()
        };
        self.log_syncs.add_to(&mut all.log_sync);
        for shard in shards {
            shard.reads.add_to(&mut all.read_latency);
            shard.writes.add_to(&mut all.write_latency);
        }
        let commands = clockwise_commands::Metric::ALL.iter().map(|&metric| {
            let mut total = CommandCounts { command: metric.label().into(), ..Default::default() };
            for counters in shards.iter().map(|shard| &shard.commands[metric]) {
                total.done += counters.done.get();
                total.rejected += counters.rejected.get();
                total.unknown += counters.unknown.get();
                total.took_us += counters.took_us.get();
            }
            total
        });
        all.commands = commands.collect();
        let total = |at: usize| shards.iter().map(|shard| shard.events[at].get()).sum();
        all.events =
            EVENTS.iter().enumerate().map(|(at, &event)| (event, total(at))).collect::<Vec<_>>().into();
        all.slow_path = self.slow_path();
        all
    }

    /// Layer, reason and count of the requests that have left the fast path, over all shards.
    fn slow_path(&self) -> Vec<(&'static str, &'static str, u64)> {
        let total = |reason: usize| self.shards.iter().map(|shard| shard.slow_path[reason].get()).sum();
        let redis =
            SlowReason::NAMES.into_iter().enumerate().map(|(reason, name)| ("redis", name, total(reason)));
        let mut core = SlowPathStats::default();
        self.shards.iter().for_each(|shard| core += shard.gauges().shard.slow_path);
        redis.chain(core.iter()).collect()
    }
}

impl ShardMetrics {
    pub(crate) fn numbers(&self, shard: usize) -> ShardNumbers {
        let gauges = self.gauges().clone();
        let part = |part| {
            let numbers = table::NUMBERS.iter().filter(|number| number.part == part);
            numbers.map(|number| (number.name, (number.read)(self, &gauges))).collect::<Vec<_>>().into()
        };
        ShardNumbers {
            shard,
            // The same for all shards: [`crate::reports::status::snapshot`] fills it in.
            own_clock_skewed: false,
            own: part(MetricGroup::Own),
            engine: part(MetricGroup::Engine),
            exchange: part(MetricGroup::Exchange),
            fill: part(MetricGroup::Fill),
            fill_waits: gauges.fill_waits.iter().map(|(owner, slots)| (owner.to_string(), *slots)).collect(),
            collect: part(MetricGroup::Collect),
        }
    }
}

pub(super) fn recovery_numbers(report: &RecoveryReport) -> Numbers {
    let numbers = vec![
        ("batches", report.batches),
        ("replayed", report.replayed),
        ("torn_bytes", report.torn_bytes),
        ("damaged_log_places", report.damaged_log_places),
        ("damaged_tables", report.damaged_tables.len() as u64),
        ("damaged_slots", report.damaged_slots.len() as u64),
        ("tables", report.tables),
        ("orphans", report.orphans),
    ];
    numbers.into()
}

fn log_numbers(log: &LogStats) -> Numbers {
    let numbers = vec![
        ("batches", log.batches),
        ("written_bytes", log.bytes),
        ("syncs", log.syncs),
        ("segments_begun", log.segments_begun),
        ("segments_recycled", log.segments_recycled),
        ("segments_kept", log.segments_kept),
        ("kept_bytes", log.kept_bytes),
    ];
    numbers.into()
}
