//! The sections of `INFO` with totals over all shards, since the start or the last `CONFIG RESETSTAT`.

use crate::state::clients::pubsub::PubSub;
use clockwise_admin::view::{CommandCounts, MetricGroup, MetricsSnapshot};
use clockwise_commands::Topic;
use std::fmt::Write;

pub(super) type Lines = Vec<(&'static str, String)>;

/// The section `stats`. `since` is the baseline that is subtracted from the counters.
pub(super) fn totals(metrics: &MetricsSnapshot, since: &MetricsSnapshot, pubsub: &PubSub) -> Lines {
    let total = |part: MetricGroup, name: &str| {
        metrics.total(part, name).saturating_sub(since.total(part, name)).to_string()
    };
    let less = |now: u64, before: u64| now.saturating_sub(before).to_string();
    let (traffic, before) = (&metrics.traffic, &since.traffic);
    let errors = |of: &MetricsSnapshot| of.traffic.errors.values().sum::<u64>();
    let commands = |of: &MetricsSnapshot| of.commands.iter().map(calls).sum::<u64>();
    let kib = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
    vec![
        ("total_connections_received", less(traffic.accepted, before.accepted)),
        ("total_commands_processed", less(commands(metrics), commands(since))),
        ("instantaneous_ops_per_sec", traffic.rates.commands.to_string()),
        ("total_net_input_bytes", total(MetricGroup::Own, "client_bytes_in")),
        ("total_net_output_bytes", total(MetricGroup::Own, "client_bytes_out")),
        ("instantaneous_input_kbps", kib(traffic.rates.bytes_in)),
        ("instantaneous_output_kbps", kib(traffic.rates.bytes_out)),
        ("rejected_connections", less(metrics.refused_clients, since.refused_clients)),
        ("expired_keys", total(MetricGroup::Collect, "records_expired")),
        ("evicted_keys", total(MetricGroup::Own, "evicted_keys")),
        ("keyspace_hits", less(traffic.hits, before.hits)),
        ("keyspace_misses", less(traffic.misses, before.misses)),
        ("pubsub_channels", pubsub.count_names(None, Topic::Channel).to_string()),
        ("pubsub_patterns", pubsub.count_names(None, Topic::Pattern).to_string()),
        ("pubsubshard_channels", pubsub.count_names(None, Topic::ShardChannel).to_string()),
        ("latest_fork_usec", "0".to_owned()),
        ("total_error_replies", less(errors(metrics), errors(since))),
        ("acl_access_denied_auth", less(metrics.audit.failed_logins, since.audit.failed_logins)),
        ("acl_access_denied_cmd", less(metrics.audit.refused_commands, since.audit.refused_commands)),
        ("acl_access_denied_key", less(metrics.audit.refused_keys, since.audit.refused_keys)),
        ("acl_access_denied_channel", less(metrics.audit.refused_channels, since.audit.refused_channels)),
    ]
}

fn calls(command: &CommandCounts) -> u64 {
    command.done + command.rejected + command.unknown
}

/// Only commands that ask replicas. Times are from arrival to reply and include waits for other servers.
pub(super) fn push_commands(text: &mut String, metrics: &MetricsSnapshot, since: &MetricsSnapshot) {
    for (at, command) in metrics.commands.iter().enumerate() {
        let before = |of: fn(&CommandCounts) -> u64| since.commands.get(at).map_or(0, of);
        let less = |of: fn(&CommandCounts) -> u64| of(command).saturating_sub(before(of));
        let took_us = less(|it| it.took_us);
        if took_us == 0 {
            continue;
        }
        let calls = less(calls);
        writeln!(
            text,
            "cmdstat_{}:calls={calls},usec={took_us},usec_per_call={:.2},rejected_calls={},failed_calls={}\r",
            command.command,
            took_us as f64 / calls.max(1) as f64,
            less(|it| it.rejected),
            less(|it| it.unknown),
        )
        .expect("writing to a string cannot fail");
    }
}

pub(super) fn push_errors(text: &mut String, metrics: &MetricsSnapshot, since: &MetricsSnapshot) {
    for (code, count) in &metrics.traffic.errors {
        let count = count.saturating_sub(since.traffic.errors.get(code).copied().unwrap_or(0));
        if count > 0 {
            write!(text, "errorstat_{code}:count={count}\r\n").expect("writing to a string cannot fail");
        }
    }
}
