//! The metrics of a server, as families of samples.

use super::{Family, Sample, SampleValue};
use crate::{
    folder::last_backup,
    system::{clock, process, stderr},
    telemetry::metrics::{Metric, NUMBERS},
};
use clockwise_admin::view::{
    AuditCounts, ChangeView, ClockView, FeedView, GossipView, HintsView, HistogramSnapshot, MetricGroup,
    MetricsSnapshot, Numbers, ScaleLoad, ScaleView, StatusView, TlsView, WaitView,
};
use clockwise_core::protocol::message::Fitness;
use std::path::Path;

/// All metrics of a server.
pub(crate) fn families(
    status: &StatusView,
    change: &ChangeView,
    scaling: &ScaleView,
    data_dir: &Path,
) -> Vec<Family> {
    let backup = SampleValue::Gauge(last_backup::time(data_dir).unwrap_or_default().as_secs_f64());
    let backup_help = "When the last good backup was made, since 1970; 0 if none was";
    let mut families = server(&status.metrics);
    families.extend(health(status, change));
    families.push(Family::one("last_backup_timestamp", backup_help, backup).in_unit("seconds"));
    families.extend(members(status));
    families.extend(status.tls.iter().flat_map(tls));
    families.extend(links(status));
    families.extend(policy(status));
    families.extend(feeds(status));
    families.extend(autoscale(scaling));
    families.extend(process_families(status.uptime_ms));
    families
}

/// Families of one value. Each row: how the number is shown, name, number, help text.
macro_rules! singles {
    ($($kind:ident $name:literal $number:expr, $help:literal;)+) => { [$($kind($name, $help, $number.into())),+] };
}

fn counter(name: &'static str, help: &'static str, count: u64) -> Family {
    Family::one(name, help, SampleValue::Counter(count))
}

fn gauge(name: &'static str, help: &'static str, value: u64) -> Family {
    Family::one(name, help, SampleValue::Gauge(value as f64))
}

fn duration(name: &'static str, help: &'static str, ms: u64) -> Family {
    Family::one(name, help, seconds(ms)).in_unit("seconds")
}

fn seconds(ms: u64) -> SampleValue {
    SampleValue::Gauge(ms as f64 / 1e3)
}

fn sample<const LABELS: usize>(labels: [(&'static str, &str); LABELS], value: u64) -> Sample {
    Sample::new(labels, SampleValue::Gauge(value as f64))
}

fn feeds(status: &StatusView) -> [Family; 2] {
    let family = |name, help, value: fn(&FeedView) -> SampleValue| {
        let sample = |it: &FeedView| {
            Sample::new([("feed", &it.name), ("keyspace", it.namespace.as_deref().unwrap_or(""))], value(it))
        };
        Family::new(name, help, status.feeds.iter().map(sample))
    };
    [
        family("feed_lag", "The age of a change feed's acknowledged position", |it| seconds(it.lag_ms))
            .in_unit("seconds"),
        family("feed_ended", "1 if a change feed has ended", |it| {
            SampleValue::Gauge(it.ended.is_some().into())
        }),
    ]
}

fn policy(status: &StatusView) -> [Family; 5] {
    let counts = status.policy;
    let edits =
        [("done", counts.edits_done), ("rejected", counts.edits_rejected), ("unknown", counts.edits_unknown)];
    let edits = counted("outcome", edits);
    [
        gauge(
            "policy_version",
            "Version of this server's copy of the users and settings",
            status.policy_version,
        ),
        gauge(
            "policy_current",
            "0 while requests wait for the newest users and settings",
            counts.is_current.into(),
        ),
        counter(
            "policy_stalls",
            "Comparisons of users and settings after this server did not run",
            counts.stalls,
        ),
        Family::new("policy_edits", "Changes of users and settings through this server, by outcome", edits),
        gauge(
            "password_file_changed",
            "1 if a restart would change the password of this server",
            status.password_file_changed.into(),
        ),
    ]
}

fn server(numbers: &MetricsSnapshot) -> Vec<Family> {
    let outcomes = numbers.commands.iter().flat_map(|of| {
        [("done", of.done), ("rejected", of.rejected), ("unknown", of.unknown)].map(|(outcome, count)| {
            Sample::new([("command", &of.command), ("outcome", outcome)], SampleValue::Counter(count))
        })
    });
    let slow_path = numbers.slow_path.iter().map(|&(layer, reason, count)| {
        Sample::new([("layer", layer), ("reason", reason)], SampleValue::Counter(count))
    });
    let ages = numbers.heartbeat_ages.iter();
    let ages = ages.map(|(member, age_ms)| Sample::new([("member", member)], seconds(*age_ms)));
    let level = |value| SampleValue::Gauge(value as f64);
    let mut families = vec![
        Family::new("commands", "Commands of clients by outcome", outcomes),
        Family::new("slow_path", "Requests that did not take the fast path, by layer and reason", slow_path),
        latency("read_latency", "From the arrival of a read to its reply", &numbers.read_latency),
        latency("write_latency", "From the arrival of a write to its reply", &numbers.write_latency),
        latency("log_sync", "Duration of syncs of the commit log", &numbers.log_sync),
        gauge("log_backlog", "Bytes that wait for the commit log", numbers.log_backlog_bytes)
            .in_unit("bytes"),
        labelled("log", "Numbers of the commit log, by name", "number", &numbers.log, level),
        counter("refused_clients", "Clients refused because there were too many", numbers.refused_clients),
        counter(
            "http_slow_clients",
            "HTTP clients disconnected because they did not read their answers, or too slowly",
            numbers.http_slow_clients,
        ),
        gauge("owned_slots", "Slots whose entry in the routing map names an owner", numbers.owned_slots),
        labelled("members", "Other members by state, as gossip tells it", "state", &numbers.members, level),
        Family::new("heartbeat_age", "Time since the last new heartbeat of a member", ages)
            .in_unit("seconds"),
        counter(
            "gossip_stalls",
            "Times that this server did not run for at least 500 ms",
            numbers.gossip_stalls,
        ),
        duration(
            "oldest_unreplicated",
            "Upper bound for the age of the oldest write that an owner lacks, as far as this server knows",
            numbers.oldest_unreplicated_ms,
        ),
        labelled("events", "Events of replication, by name", "event", &numbers.events, SampleValue::Counter),
        labelled("recovery", "What recovery found at the start, by name", "number", &numbers.recovery, level),
    ];
    families.extend(audit(&numbers.audit));
    families.extend(shards(numbers));
    families
}

fn counted<const N: usize>(label: &'static str, counts: [(&str, u64); N]) -> [Sample; N] {
    counts.map(|(name, count)| Sample::new([(label, name)], SampleValue::Counter(count)))
}

fn audit(counts: &AuditCounts) -> [Family; 2] {
    let denied = [
        ("auth", counts.failed_logins),
        ("command", counts.refused_commands),
        ("key", counts.refused_keys),
        ("channel", counts.refused_channels),
    ];
    let lost =
        [("command", counts.lost_commands), ("login", counts.lost_logins), ("refusal", counts.lost_refusals)];
    [
        Family::new(
            "access_denied",
            "Failed logins, and requests refused for lack of a right",
            counted("reason", denied),
        ),
        Family::new("audit_lost_lines", "Events that the audit log lacks", counted("event", lost)),
    ]
}

fn tls(view: &TlsView) -> Vec<Family> {
    let expiry = Sample::new([("serial", &view.serial)], SampleValue::Gauge(view.expires_s as f64));
    let expiry = Family::new(
        "tls_certificate_expiry_timestamp",
        "When the certificate in use expires, since 1970",
        [expiry],
    );
    let mut families = Vec::from(singles! {
        gauge "tls_problems" view.problems.len() as u64, "TLS files that cannot be used, plus 1 if the certificate in use has expired";
        counter "tls_handshakes" view.handshakes, "TLS handshakes of clients that succeeded";
        counter "tls_failed_handshakes" view.failed_handshakes, "TLS handshakes of clients that failed or took too long";
        gauge "tls_plain_clients" view.plain_clients, "Connected clients without TLS";
        counter "tls_plain_connections" view.plain_connections, "Connections of clients without TLS, served or refused";
    });
    families.push(expiry.in_unit("seconds"));
    families
}

/// Encryption between servers, and the cluster secrets.
fn links(status: &StatusView) -> Vec<Family> {
    let view = &status.encryption;
    let (encrypted, plain) = view.totals();
    let links = [sample([("encryption", "tls")], encrypted), sample([("encryption", "none")], plain)];
    let others = status.members.iter().filter(|member| !member.own && view.has_extra_secret);
    let lacking = others.filter(|member| !view.shares_extra_secret(&member.member)).count();
    let mut families = vec![Family::new("peer_links", "Open links to other servers, by encryption", links)];
    families.extend(singles! {
        gauge "peer_encryption_wanted" view.required, "1 if links to other servers should be encrypted";
        gauge "peer_encryption_required" view.required, "1 if links in plain text are refused";
        gauge "cluster_secrets" 1 + u64::from(view.has_extra_secret),
            "Cluster secrets of this server: 2 during a rotation";
        gauge "members_without_extra_secret" lacking as u64,
            "Members that have not proven this server's extra secret";
        gauge "ignored_secret_files" view.secret_problems.len() as u64,
            "Files with a cluster secret that cannot be used";
    });
    families
}

fn labelled(
    name: &'static str,
    help: &'static str,
    label: &'static str,
    numbers: &Numbers,
    value: fn(u64) -> SampleValue,
) -> Family {
    Family::new(name, help, numbers.iter().map(|(of, number)| Sample::new([(label, of)], value(number))))
}

/// A histogram in seconds. The bounds of its buckets are powers of two in microseconds.
fn latency(name: &'static str, help: &'static str, histogram: &HistogramSnapshot) -> Family {
    let last = HistogramSnapshot::BUCKETS - 1;
    let bound = |at: usize| if at == last { f64::INFINITY } else { (1u64 << at) as f64 / 1e6 };
    let buckets = histogram.buckets.iter().enumerate().map(|(at, count)| (bound(at), *count)).collect();
    Family::one(name, help, SampleValue::Histogram { sum: histogram.sum_us as f64 / 1e6, buckets })
        .in_unit("seconds")
}

const PARTS: [(MetricGroup, &str, &str); 4] = [
    (MetricGroup::Engine, "engine", "Numbers of the storage engine, by name"),
    (MetricGroup::Exchange, "exchange", "Numbers of anti-entropy, by name"),
    (MetricGroup::Fill, "fill", "Numbers of slots being rebuilt, by name"),
    (MetricGroup::Collect, "collect", "Numbers of the garbage collection of deletes, by name"),
];

/// Each metric that the table of numbers declares has its own family. Each part of a server also has one family with
/// all numbers of that part, whether they are counts, bytes or times.
fn shards(numbers: &MetricsSnapshot) -> Vec<Family> {
    // Values that are not known yet are left out.
    let known = |value: &u64| *value != u64::MAX;
    let metrics = NUMBERS.iter().flat_map(|number| number.metrics.iter().map(move |metric| (number, metric)));
    let metrics = metrics.map(|(number, metric)| {
        let samples = numbers.shards.iter().filter_map(|shard| {
            let value = shard.part(number.part).get(number.name).filter(known)?;
            Some(Sample::new([("shard", &shard.shard.to_string())], convert(metric, value)))
        });
        Family { unit: metric.unit, ..Family::new(metric.name, metric.help, samples) }
    });
    let parts = PARTS.iter().map(|&(part, name, help)| {
        let samples = numbers.shards.iter().flat_map(|shard| {
            let number = shard.shard.to_string();
            let known = shard.part(part).iter().filter(move |(_, value)| known(value));
            known.map(move |(name, value)| sample([("shard", &number), ("number", name)], value))
        });
        Family::new(name, help, samples)
    });
    metrics.chain(parts).collect()
}

fn convert(metric: &Metric, value: u64) -> SampleValue {
    match (metric.counts, metric.unit) {
        (true, Some("seconds")) => SampleValue::Seconds(value as f64 / 1e3),
        (true, _) => SampleValue::Counter(value),
        (false, Some("seconds")) => SampleValue::Gauge(value as f64 / 1e3),
        (false, _) => SampleValue::Gauge(value as f64),
    }
}

/// For alerts: the answers of the health checks, the layout, and a change that is under way.
fn health(status: &StatusView, change: &ChangeView) -> Vec<Family> {
    let health = &status.health;
    let ages = health.tick_ages_ms.iter().enumerate();
    let ages = ages.map(|(shard, age_ms)| Sample::new([("shard", &shard.to_string())], seconds(*age_ms)));
    let awaited = if health.change_stage_ms.is_some() { change.waits_for.len() as u64 } else { 0 };
    let mut families = Vec::from(singles! {
        gauge "ready" health.not_ready.is_none(), "1 while this server can take requests";
        gauge "serving" health.not_serving.is_none(), "1 while this server is ready, not cut off, and not avoided as unfit";
        gauge "safe_to_stop" health.not_safe_to_stop.is_none(), "1 while requests would succeed without this server";
        gauge "slots_without_quorum" health.slots_without_quorum, "Slots that may have no quorum of owners that can serve";
        gauge "slots_without_write_quorum" health.slots_without_write_quorum,
            "Slots that may have no quorum of owners that can serve and have disk space";
        gauge "incomplete_slots" health.incomplete_slots, "Slots that this server owns and cannot answer reads from";
        gauge "backlog_slots" health.backlog_slots, "Slots in which this server has yet to catch up";
        gauge "missing_copies" health.missing_copies, "Copies that each key lacks because servers have left the cluster";
    });
    let is = |it: Fitness| sample([("state", it.name())], u64::from(health.fitness == it.name()));
    let states = Fitness::ALL.into_iter().filter(|it| it.for_clients() == *it);
    families.push(Family::new("fitness", "1 for the verdict on this server", states.map(is)));
    families.push(Family::new("shard_tick_age", "Time since a shard last ran", ages).in_unit("seconds"));
    families.extend(singles! {
        gauge "epoch" status.identity.epoch, "Epoch of this server's layout; 0 without one";
        duration "layout_lag" health.layout_lag_ms, "Time for which a member has had a newer layout";
        duration "change_stage" health.change_stage_ms.unwrap_or(0),
            "Time in the present stage of a change of the cluster; 0 without a change";
        gauge "change_awaited_members" awaited, "Members for which a change of the cluster waits";
    });
    families
}

/// About each member: state, clock, hints for it, and garbage collection that waits for it.
fn members(status: &StatusView) -> Vec<Family> {
    let gossip: Vec<(&str, &GossipView)> =
        status.members.iter().filter_map(|it| Some((it.member.as_str(), it.gossip.as_ref()?))).collect();
    let states: Vec<&str> = status.metrics.members.iter().map(|(state, _)| state).collect();
    let [state, missed_by] = verdicts(&gossip, &states);
    let [clock_state, clock_off] = clocks(status);
    let (hints, waits) = (hints_for(&status.hints), collection_waits(&status.collection_waits));
    vec![state, missed_by, hints, waits, clock_state, clock_off]
}

fn clocks(status: &StatusView) -> [Family; 2] {
    let is = |state| sample([("state", state)], u64::from(status.clock.state == state));
    let off = status.members.iter().filter_map(|it| {
        Some(Sample::new([("member", &it.member)], SampleValue::Gauge(it.clock_off_ms? as f64 / 1e3)))
    });
    let off_help = "How far the clock of a member's machine is ahead of the time that this server uses";
    [
        Family::new("clock_state", "1 for the state of this machine's clock", ClockView::STATES.map(is)),
        Family::new("clock_off", off_help, off).in_unit("seconds"),
    ]
}

fn verdicts(members: &[(&str, &GossipView)], states: &[&str]) -> [Family; 2] {
    let is = members.iter().flat_map(|(member, gossip)| {
        states
            .iter()
            .map(|&state| sample([("member", member), ("state", state)], u64::from(gossip.state == state)))
    });
    let by = members.iter().flat_map(|(member, gossip)| {
        gossip.said_by.iter().map(|by| sample([("member", member), ("by", by)], 1))
    });
    let by_help = "1 for each server that has seen no newer heartbeat of a member either";
    [
        Family::new("member_state", "1 for the state of each other member, as gossip tells it", is),
        Family::new("member_missed_by", by_help, by),
    ]
}

fn hints_for(hints: &[HintsView]) -> Family {
    let numbers = hints.iter().flat_map(|held| {
        [("hints", held.hints), ("bytes", held.bytes), ("oldest_age_ms", held.oldest_age_ms)]
            .map(|(number, value)| sample([("member", &held.member), ("number", number)], value))
    });
    Family::new("hints_for", "Writes held for each member that is down", numbers)
}

fn collection_waits(waits: &[WaitView]) -> Family {
    let samples = waits.iter().map(|wait| sample([("member", &wait.member)], wait.slots));
    Family::new("collection_waits", "Slots whose garbage collection of deletes waits for a member", samples)
}

/// Automatic scaling, as this server sees it. There are no metrics if it is off.
fn autoscale(scaling: &ScaleView) -> Vec<Family> {
    if !scaling.enabled {
        return Vec::new();
    }
    let load = |ScaleLoad { dc, resource, permille }: &ScaleLoad| {
        Sample::new([("dc", dc), ("resource", resource)], SampleValue::Gauge(f64::from(*permille) / 1e3))
    };
    let load_help = "Load of a data centre that is expected within a minute; 1 is the target";
    let mut families =
        vec![Family::new("autoscale_load", load_help, scaling.loads.iter().map(load)).in_unit("ratio")];
    families.extend(singles! {
        gauge "autoscale_servers" scaling.servers, "Servers in the cluster";
        gauge "autoscale_servers_min" scaling.min, "Least number of servers that the settings allow";
        gauge "autoscale_servers_max" scaling.max, "Highest number of servers that the settings allow";
        counter "autoscale_servers_added" scaling.added, "Servers that this one has added to the cluster";
        counter "autoscale_servers_removed" scaling.removed, "Servers that this one has removed";
        counter "autoscale_failures" scaling.failures, "Attempts to add, remove or stop servers that failed";
        duration "autoscale_next_attempt" scaling.next_attempt_ms, "Time until this server may try again after a failure";
        gauge "autoscale_paused" scaling.paused, "1 while an operator has paused automatic scaling at this server";
    });
    families
}

/// Metrics of the process, under the names that dashboards know from other programs, and the version.
fn process_families(uptime_ms: u64) -> Vec<Family> {
    let (memory, cpu) = (process::memory(), process::cpu());
    let started_s = (clock::wall_ms().saturating_sub(uptime_ms)) as f64 / 1_000.0;
    let version = Sample::new([("version", env!("CARGO_PKG_VERSION"))], SampleValue::Gauge(1.0));
    vec![
        Family::new("build_info", "1, with the version of this program", [version]),
        gauge("process_resident_memory", "Memory of the process", memory.resident).in_unit("bytes"),
        Family::one("process_cpu", "CPU time of the process", SampleValue::Seconds(cpu.user + cpu.system))
            .in_unit("seconds"),
        Family::one(
            "process_start_time",
            "When the process started, since 1970",
            SampleValue::Gauge(started_s),
        )
        .in_unit("seconds"),
        gauge("process_open_fds", "Open files and sockets", process::open_files()),
        duration("uptime", "Time since this server started", uptime_ms),
        counter(
            "log_lines_dropped",
            "Log lines dropped because nobody read them in time, or the disk behind them is full",
            stderr::dropped(),
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::{super::exposition::TextFormat, *};
    use clockwise_admin::view::{CommandCounts, ShardNumbers};
    use std::{collections::BTreeSet, sync::Arc};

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
        let text = TextFormat::OpenMetrics.encode(server(&numbers));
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

    #[test]
    fn each_is_still_counted_and_has_a_name_of_its_own() {
        let metrics = crate::telemetry::metrics::Metrics::new(1);
        let shared = Arc::clone(&metrics.shards[0]);
        let all = MetricsSnapshot { shards: vec![shared.numbers(0)], ..Default::default() };
        let families = shards(&all);
        let names: BTreeSet<_> = families.iter().map(|family| (family.name, family.unit)).collect();
        assert_eq!(names.len(), families.len());
        let lost: Vec<_> =
            families.iter().filter(|family| family.samples.is_empty()).map(|it| it.name).collect();
        assert!(lost.is_empty(), "{lost:?}");
    }

    #[test]
    fn members_are_told_apart() {
        let gossip = GossipView {
            state: "down".to_owned(),
            said_by: vec!["s3".to_owned()],
            generation: 1,
            heartbeat: 9,
            heartbeat_age_ms: 4_000,
            window_ms: 3_000,
            epoch: None,
            kept_bytes: None,
            disk_free_bytes: None,
            live_keys: None,
            hints: None,
        };
        let held = HintsView { member: "s2".to_owned(), hints: 3, bytes: 600, oldest_age_ms: 4_100 };
        let [state, missed_by] = verdicts(&[("s2", &gossip)], &["up", "down"]);
        let waits = collection_waits(&[WaitView { member: "s2".to_owned(), slots: 5 }]);
        let text = TextFormat::OpenMetrics.encode(vec![state, missed_by, hints_for(&[held]), waits]);
        for line in [
            "clockwise_member_state{member=\"s2\",state=\"up\"} 0.0",
            "clockwise_member_state{member=\"s2\",state=\"down\"} 1.0",
            "clockwise_member_missed_by{member=\"s2\",by=\"s3\"} 1.0",
            "clockwise_hints_for{member=\"s2\",number=\"hints\"} 3.0",
            "clockwise_hints_for{member=\"s2\",number=\"bytes\"} 600.0",
            "clockwise_hints_for{member=\"s2\",number=\"oldest_age_ms\"} 4100.0",
            "clockwise_collection_waits{member=\"s2\"} 5.0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }

    #[test]
    fn loads_are_parts_of_their_targets() {
        assert!(autoscale(&ScaleView::default()).is_empty(), "it is off");
        let load = ScaleLoad { dc: "west".to_owned(), resource: "cpu".to_owned(), permille: 1_250 };
        let scaling = ScaleView {
            enabled: true,
            paused: true,
            min: 3,
            max: 9,
            servers: 4,
            loads: vec![load],
            next_attempt_ms: 1_500,
            added: 5,
            removed: 2,
            failures: 1,
            ..ScaleView::default()
        };
        let text = TextFormat::OpenMetrics.encode(autoscale(&scaling));
        for line in [
            "clockwise_autoscale_load_ratio{dc=\"west\",resource=\"cpu\"} 1.25",
            "clockwise_autoscale_servers 4.0",
            "clockwise_autoscale_servers_min 3.0",
            "clockwise_autoscale_servers_max 9.0",
            "clockwise_autoscale_servers_added_total 5",
            "clockwise_autoscale_servers_removed_total 2",
            "clockwise_autoscale_failures_total 1",
            "clockwise_autoscale_next_attempt_seconds 1.5",
            "clockwise_autoscale_paused 1.0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
