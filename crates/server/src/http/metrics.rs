//! The metrics of a server, as families of samples.

use super::{Family, Sample, Value, autoscale, health, members, numbers};
use crate::{process, shared::clock, stderr};
use clockwise_admin::view::{ChangeView, HistogramSnapshot, MetricsSnapshot, Numbers, ScaleView, StatusView};
use std::path::Path;

/// All metrics of a server.
pub(crate) fn families(
    status: &StatusView,
    change: &ChangeView,
    scaling: &ScaleView,
    data_dir: &Path,
) -> Vec<Family> {
    let mut families = server(&status.metrics);
    families.extend(health::families(status, change));
    families.push(health::last_backup(data_dir));
    families.extend(members::families(status));
    families.extend(autoscale::families(scaling));
    families.extend(process_families(status.uptime_ms));
    families.push(
        Family::one("uptime", "Time since this server started", seconds(status.uptime_ms)).in_unit("seconds"),
    );
    families.push(Family::one(
        "log_lines_dropped",
        "Log lines dropped because nobody read them in time, or the disk behind them is full",
        Value::Counter(stderr::dropped()),
    ));
    families
}

fn server(numbers: &MetricsSnapshot) -> Vec<Family> {
    let outcomes = numbers.commands.iter().flat_map(|of| {
        [("done", of.done), ("rejected", of.rejected), ("unknown", of.unknown)].map(|(outcome, count)| {
            Sample::new([("command", &of.command), ("outcome", outcome)], Value::Counter(count))
        })
    });
    let slow_path = numbers.slow_path.iter().map(|&(layer, reason, count)| {
        Sample::new([("layer", layer), ("reason", reason)], Value::Counter(count))
    });
    let ages = numbers.heartbeat_ages.iter();
    let ages = ages.map(|(member, age_ms)| Sample::new([("member", member)], seconds(*age_ms)));
    let mut families = vec![
        Family::new("commands", "Commands of clients by outcome", outcomes),
        Family::new("slow_path", "Requests that did not take the fast path, by layer and reason", slow_path),
        latency("read_latency", "From the arrival of a read to its reply", &numbers.read_latency),
        latency("write_latency", "From the arrival of a write to its reply", &numbers.write_latency),
        latency("log_sync", "Duration of syncs of the commit log", &numbers.log_sync),
        Family::one("log_backlog", "Bytes that wait for the commit log", gauge(numbers.log_backlog_bytes))
            .in_unit("bytes"),
        labelled("log", "Numbers of the commit log, by name", "number", &numbers.log, gauge),
        Family::one(
            "refused_clients",
            "Clients refused because there were too many",
            Value::Counter(numbers.refused_clients),
        ),
        Family::one(
            "http_slow_clients",
            "HTTP clients disconnected because they did not read their answers, or too slowly",
            Value::Counter(numbers.http_slow_clients),
        ),
        Family::one(
            "owned_slots",
            "Slots whose entry in the routing map names an owner",
            gauge(numbers.owned_slots),
        ),
        labelled("members", "Other members by state, as gossip tells it", "state", &numbers.members, gauge),
        Family::new("heartbeat_age", "Time since the last new heartbeat of a member", ages)
            .in_unit("seconds"),
        Family::one(
            "gossip_stalls",
            "Times that this server did not run for at least 500 ms",
            Value::Counter(numbers.gossip_stalls),
        ),
        Family::one(
            "oldest_unreplicated",
            "Upper bound for the age of the oldest write that an owner lacks, as far as this server knows",
            seconds(numbers.oldest_unreplicated_ms),
        )
        .in_unit("seconds"),
        labelled("events", "Events of replication, by name", "event", &numbers.events, Value::Counter),
        labelled("recovery", "What recovery found at the start, by name", "number", &numbers.recovery, gauge),
    ];
    families.extend(numbers::families(numbers));
    families
}

fn labelled(
    name: &'static str,
    help: &'static str,
    label: &'static str,
    numbers: &Numbers,
    value: fn(u64) -> Value,
) -> Family {
    Family::new(name, help, numbers.iter().map(|(of, number)| Sample::new([(label, of)], value(number))))
}

/// Buckets of powers of two microseconds, as seconds.
fn latency(name: &'static str, help: &'static str, histogram: &HistogramSnapshot) -> Family {
    let last = HistogramSnapshot::BUCKETS - 1;
    let bound = |at: usize| if at == last { f64::INFINITY } else { (1u64 << at) as f64 / 1e6 };
    let buckets = histogram.buckets.iter().enumerate().map(|(at, count)| (bound(at), *count)).collect();
    Family::one(name, help, Value::Histogram { sum: histogram.sum_us as f64 / 1e6, buckets })
        .in_unit("seconds")
}

fn gauge(value: u64) -> Value {
    Value::Gauge(value as f64)
}

fn seconds(ms: u64) -> Value {
    Value::Gauge(ms as f64 / 1e3)
}

/// Metrics of the process, under the names that dashboards know from other programs, and the version.
fn process_families(uptime_ms: u64) -> Vec<Family> {
    let (memory, cpu) = (process::memory(), process::cpu());
    let started_s = (clock::wall_ms().saturating_sub(uptime_ms)) as f64 / 1_000.0;
    let version = Sample::new([("version", env!("CARGO_PKG_VERSION"))], Value::Gauge(1.0));
    vec![
        Family::new("build_info", "1, with the version of this program", [version]),
        Family::one("process_resident_memory", "Memory of the process", Value::Gauge(memory.resident as f64))
            .in_unit("bytes"),
        Family::one("process_cpu", "CPU time of the process", Value::Seconds(cpu.user + cpu.system))
            .in_unit("seconds"),
        Family::one("process_start_time", "When the process started, since 1970", Value::Gauge(started_s))
            .in_unit("seconds"),
        Family::one("process_open_fds", "Open files and sockets", Value::Gauge(process::open_files() as f64)),
    ]
}

#[cfg(test)]
mod tests {
    use super::{super::exposition, server};
    use clockwise_admin::view::{CommandCounts, MetricsSnapshot, ShardNumbers};

    #[test]
    fn every_number_has_a_name() {
        let mut numbers = MetricsSnapshot {
            commands: vec![CommandCounts {
                command: "get".into(),
                done: 3,
                rejected: 2,
                unknown: 1,
                took_us: 0,
            }],
            shards: vec![ShardNumbers {
                shard: 1,
                own: vec![("live_keys", 9), ("paused_ms", 8)].into(),
                engine: vec![("tables", 4)].into(),
                exchange: vec![("sent_bytes", 7), ("round_age_ms", u64::MAX)].into(),
                ..Default::default()
            }],
            events: vec![("read_repair", 5)].into(),
            slow_path: vec![("redis", "paused", 4)],
            members: vec![("down", 1)].into(),
            heartbeat_ages: vec![("s2".to_owned(), 250)],
            recovery: vec![("damaged_slots", 6)].into(),
            oldest_unreplicated_ms: 1_500,
            log: vec![("syncs", 7)].into(),
            ..Default::default()
        };
        numbers.read_latency.buckets[7] = 2;
        let text = exposition::encode(server(&numbers)).unwrap();
        for line in [
            "clockwise_commands_total{command=\"get\",outcome=\"unknown\"} 1",
            "clockwise_read_latency_seconds_bucket{le=\"0.000128\"} 2",
            "clockwise_read_latency_seconds_bucket{le=\"+Inf\"} 2",
            "clockwise_live_keys{shard=\"1\"} 9.0",
            "clockwise_paused_ms_total{shard=\"1\"} 8",
            "clockwise_log{number=\"syncs\"} 7.0",
            "clockwise_engine{shard=\"1\",number=\"tables\"} 4.0",
            "clockwise_exchange{shard=\"1\",number=\"sent_bytes\"} 7.0",
            "clockwise_oldest_unreplicated_seconds 1.5",
            "clockwise_events_total{event=\"read_repair\"} 5",
            "clockwise_slow_path_total{layer=\"redis\",reason=\"paused\"} 4",
            "clockwise_members{state=\"down\"} 1.0",
            "clockwise_heartbeat_age_seconds{member=\"s2\"} 0.25",
            "clockwise_recovery{number=\"damaged_slots\"} 6.0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("round_age_ms"), "what is not known yet is left out");
    }
}
