//! `INFO`: the sections and names that clients and dashboards of Redis look for.
//!
//! Every number is measured. What Clockwise does not have (snapshots, forks, replication to followers) is left out, or
//! has the value of a Redis that does not use the feature. The keys of the last section are counted as for `DBSIZE`,
//! which asks other servers. Meanwhile the text before that section waits in a [`Report`].

mod namespace;
mod statistics;

use super::sentinel::replica_of;
use crate::{
    driver::Driver,
    redis::session::Login,
    reports::status::{health, snapshot},
    state::queues::Port,
    system::process,
};
use bytes::Bytes;
use clockwise_admin::{hex::hex, view::MetricsSnapshot};
use clockwise_commands::REDIS_VERSION;
use clockwise_core::{
    limits::SLOTS,
    records::counts::{DatabaseCounts, KeyTally},
    records::{key::Database, slot::Slot},
};
use statistics::Lines;
use std::fmt::Write;

/// Sections, and whether `INFO` without arguments has them.
const SECTIONS: [(&str, bool); 13] = [
    ("server", true),
    ("clients", true),
    ("memory", true),
    ("persistence", true),
    ("stats", true),
    ("replication", true),
    ("cpu", true),
    ("modules", true),
    ("commandstats", false),
    ("errorstats", true),
    ("cluster", true),
    ("clockwise", true),
    ("keyspace", true),
];

/// The text of `INFO` without the number of keys.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) text: String,
    /// Whether the keys must be counted for the last section.
    pub(crate) needs_keys: bool,
    port: Port,
}

fn push_section(
    text: &mut String,
    section: &str,
    driver: &Driver,
    (port, login): (Port, &Login),
    (metrics, since): (&MetricsSnapshot, &MetricsSnapshot),
) {
    let title = match section {
        "cpu" => "CPU".to_owned(),
        other => format!("{}{}", other[..1].to_ascii_uppercase(), &other[1..]),
    };
    write!(text, "# {title}\r\n").expect("writing to a string cannot fail");

    let lines = match section {
        "server" => [server(driver, port), tls(driver)].concat(),
        "persistence" => persistence(driver, metrics, login),
        "replication" => replication(driver, port, login),
        "cluster" => vec![("cluster_enabled", u8::from(port == Port::Cluster).to_string())],
        "commandstats" | "errorstats" if login.tenancy().is_some() => {
            return text.push_str(&namespace::statistics(section, driver, login));
        }
        _ if login.tenancy().is_some() => namespace::section(section, driver, login).unwrap_or_default(),
        "clients" => clients(driver, metrics),
        "memory" => memory(driver),

        "stats" => statistics::totals(metrics, since, &driver.shared.pubsub),
        "cpu" => cpu(),
        "clockwise" => clockwise(driver),
        "commandstats" => return statistics::push_commands(text, metrics, since),
        "errorstats" => return statistics::push_errors(text, metrics, since),
        _ => Lines::new(),
    };
    for (name, value) in lines {
        write!(text, "{name}:{value}\r\n").expect("writing to a string cannot fail");
    }
}

fn server(driver: &Driver, port: Port) -> Lines {
    let settings = &driver.shared.settings;
    let socket = if port == Port::Cluster { settings.listen.cluster } else { settings.listen.plain };
    let (mode, port) = (port.mode(), socket.port());
    let uptime_s = driver.reading.now.mono_ms / 1000;
    vec![
        ("redis_version", REDIS_VERSION.to_owned()),
        ("clockwise_version", env!("CARGO_PKG_VERSION").to_owned()),
        ("redis_mode", mode.to_owned()),
        ("os", process::system()),
        ("arch_bits", usize::BITS.to_string()),
        ("process_id", std::process::id().to_string()),
        ("process_supervised", "no".to_owned()),
        ("run_id", driver.shared.node.to_string()),
        ("tcp_port", port.to_string()),
        ("server_time_usec", (driver.reading.now.wall_ms * 1000).to_string()),
        ("uptime_in_seconds", uptime_s.to_string()),
        ("uptime_in_days", (uptime_s / 86_400).to_string()),
    ]
}

/// The names of the certificate's lines are those of Valkey.
fn tls(driver: &Driver) -> Lines {
    let Some(view) = driver.shared.tls.as_ref().map(|tls| tls.view()) else { return Lines::new() };
    let now_s = (driver.reading.now.wall_ms / 1000).cast_signed();
    vec![
        ("tls_server_cert_serial", view.serial),
        ("tls_server_cert_expires_in_seconds", (view.expires_s - now_s).max(0).to_string()),
        ("clockwise_tls_plain_clients", view.plain_clients.to_string()),
    ]
}

fn clients(driver: &Driver, metrics: &MetricsSnapshot) -> Lines {
    vec![
        ("connected_clients", metrics.clients.to_string()),
        ("maxclients", driver.shared.run_time.max_connections().to_string()),
        ("blocked_clients", metrics.traffic.blocked.to_string()),
        ("tracking_clients", "0".to_owned()),
        (
            "pubsub_clients",
            metrics.total(clockwise_admin::view::MetricGroup::Own, "pubsub_clients").to_string(),
        ),
    ]
}

fn memory(driver: &Driver) -> Lines {
    let memory = process::memory();
    let machine = process::machine_memory();
    let mut lines = vec![
        // The allocator does not report how much memory is allocated.
        ("used_memory", memory.resident.to_string()),
        ("used_memory_human", human(memory.resident)),
        ("used_memory_rss", memory.resident.to_string()),
        ("used_memory_rss_human", human(memory.resident)),
        ("used_memory_peak", memory.peak.to_string()),
        ("used_memory_peak_human", human(memory.peak)),
        (
            "used_memory_peak_perc",
            format!("{:.2}%", 100.0 * memory.resident as f64 / memory.peak.max(1) as f64),
        ),
        ("total_system_memory", machine.to_string()),
        ("total_system_memory_human", human(machine)),
        ("maxmemory", "0".to_owned()),
        ("maxmemory_human", human(0)),
        ("maxmemory_policy", driver.shared.run_time.current().values.eviction.redis_text().to_owned()),
    ];
    lines.extend(
        driver.shared.eviction.room_bytes.get().map(|it| ("clockwise_eviction_room", it.to_string())),
    );
    lines
}

fn persistence(driver: &Driver, metrics: &MetricsSnapshot, login: &Login) -> Lines {
    let mut lines = vec![
        ("loading", u8::from(health::is_loading(&driver.shared)).to_string()),
        ("async_loading", "0".to_owned()),
        // There are no snapshots: every acknowledged write is in the log.
        ("rdb_changes_since_last_save", "0".to_owned()),
        ("rdb_bgsave_in_progress", "0".to_owned()),
        ("rdb_last_bgsave_status", "ok".to_owned()),
        ("aof_enabled", "1".to_owned()),
        ("aof_rewrite_in_progress", "0".to_owned()),
        ("aof_rewrite_scheduled", "0".to_owned()),
        ("aof_last_bgrewrite_status", "ok".to_owned()),
        ("aof_last_write_status", if metrics.disk_full() { "err" } else { "ok" }.to_owned()),
    ];
    if login.tenancy().is_none() {
        lines.extend([
            ("aof_current_size", metrics.log.get("kept_bytes").unwrap_or(0).to_string()),
            ("clockwise_log_backlog_bytes", metrics.log_backlog_bytes.to_string()),
            ("clockwise_disk_full", u8::from(metrics.disk_full()).to_string()),
            ("clockwise_damaged_slots", metrics.damaged_slots().to_string()),
        ]);
    }
    lines
}

/// Owners are equal: for Redis clients each server is a master without replicas, unless Sentinels list it as a replica.
fn replication(driver: &Driver, port: Port, login: &Login) -> Lines {
    let mut lines = match replica_of(&driver.shared, port, login) {
        Some(master) => vec![
            ("role", "slave".to_owned()),
            ("master_host", master.host.to_string()),
            ("master_port", master.port.to_string()),
            ("master_link_status", "up".to_owned()),
            ("slave_read_only", "0".to_owned()),
        ],
        None => vec![("role", "master".to_owned())],
    };
    lines.extend([
        ("connected_slaves", "0".to_owned()),
        ("master_failover_state", "no-failover".to_owned()),
        ("master_replid", driver.shared.node.to_string()),
        ("master_repl_offset", "0".to_owned()),
        ("second_repl_offset", "-1".to_owned()),
        ("repl_backlog_active", "0".to_owned()),
    ]);
    lines
}

fn cpu() -> Lines {
    let cpu = process::cpu();
    vec![("used_cpu_sys", format!("{:.6}", cpu.system)), ("used_cpu_user", format!("{:.6}", cpu.user))]
}

fn clockwise(driver: &Driver) -> Lines {
    let layout = driver.shared.layout();
    let epoch = layout.as_ref().map_or(0, |layout| layout.epoch().0);
    let members = layout.as_ref().map_or(0, |layout| layout.spec().members.len());
    let live = driver.shared.topology().map(|topology| topology.live.clone()).unwrap_or_default();
    let due = driver.shared.metrics.hints_by_target().into_values().filter(|it| live.contains(&it.target));
    vec![
        ("node_id", driver.shared.node.to_string()),
        ("cluster_id", layout.as_ref().map(|layout| hex(&layout.spec().cluster)).unwrap_or_default()),
        ("cluster_address", driver.shared.settings.advertise.cluster.clone()),
        ("epoch", epoch.to_string()),
        ("members", members.to_string()),
        ("live_members", live.len().to_string()),
        ("replicas", layout.as_ref().map_or(0, |layout| layout.replicas()).to_string()),
        ("hint_bytes_due", due.map(|it| it.bytes).sum::<u64>().to_string()),
        ("has_uncounted_hints", u8::from(driver.shared.metrics.has_uncounted_hints()).to_string()),
        (
            "has_causal_writes",
            u8::from(driver.shared.has_causal_writes.load(std::sync::atomic::Ordering::Relaxed)).to_string(),
        ),
        ("incarnation", driver.shared.identity.start_state().incarnation.to_string()),
        ("shards", driver.shared.shards.to_string()),
        ("durability", crate::settings::durability_text(driver.shared.settings.durability).to_owned()),
        ("ready", u8::from(health::ready(&driver.shared).is_ok()).to_string()),
        ("quorum", u8::from(health::quorum(&driver.shared).is_ok()).to_string()),
    ]
}

/// A size in the units of Redis.
pub(super) fn human(bytes: u64) -> String {
    let units = [(1 << 40, "T"), (1 << 30, "G"), (1 << 20, "M"), (1 << 10, "K")];
    match units.into_iter().find(|(unit, _)| bytes >= *unit) {
        Some((unit, name)) => format!("{:.2}{name}", bytes as f64 / unit as f64),
        None => format!("{bytes}B"),
    }
}

impl Report {
    /// Writes the `requested` sections.
    pub(crate) fn new(driver: &Driver, port: Port, login: &Login, requested: &[Bytes]) -> Report {
        let is = |word: &Bytes, names: &[&str]| names.iter().any(|name| word == name);
        let everything = requested.iter().any(|word| is(word, &["all", "everything"]));
        let default = requested.is_empty() || requested.iter().any(|word| is(word, &["default"]));
        let sections = SECTIONS.into_iter().filter(|(name, is_default)| {
            everything || *is_default && default || requested.iter().any(|word| is(word, &[name]))
        });
        let mut metrics = snapshot(&driver.shared);
        let since = driver.shared.admin.since.get();

        let (mut text, mut keys) = (String::new(), false);
        for (section, _) in sections {
            if !text.is_empty() {
                text.push_str("\r\n");
            }
            if section == "errorstats" {
                login.keys().filter_errors(&mut metrics.traffic);
            }
            push_section(&mut text, section, driver, (port, login), (&metrics, &since));
            keys |= section == "keyspace" || section == "memory" && login.tenancy().is_some();
        }
        let needs_keys = keys && driver.shared.topology().is_some();
        Report { text, needs_keys, port }
    }

    /// The whole text. `counts` are all keys and the keys that expire. If counting has failed, the last counts are shown.
    pub(crate) fn finish(self, driver: &Driver, counts: Option<(DatabaseCounts, DatabaseCounts)>) -> String {
        let is_cluster = self.port == Port::Cluster;
        let last = &driver.shared.metrics.traffic.keys[usize::from(is_cluster)];
        if let Some(counts) = counts {
            last.set(counts);
        }
        let (keys, expiring) = last.get();
        // Only this server's copies tell what expires. Keys are spread evenly, so the other slots are estimated from those.
        let counted_slots = if is_cluster { u64::from(SLOTS) } else { own_slots(driver) };
        self.with_keyspace(&keys, |database| expiring[database] * u64::from(SLOTS) / counted_slots.max(1))
    }

    /// The whole text for a namespace, whose size only its owners know.
    pub(crate) fn finish_namespace(mut self, tally: &KeyTally) -> String {
        let (bytes, short) = (tally.bytes, human(tally.bytes));
        // A namespace has no peak and no resident size, but clients expect the fields.
        let used = format!(
            "# Memory\r\nused_memory:{bytes}\r\nused_memory_human:{short}\r\nused_memory_peak:{bytes}\r\n\
             used_memory_peak_human:{short}\r\nused_memory_peak_perc:100.00%\r\nused_memory_rss:{bytes}\r\nused_memory_rss_human:{short}\r\n"
        );
        self.text = self.text.replacen("# Memory\r\n", &used, 1);
        if !self.text.ends_with("# Keyspace\r\n") {
            return self.text;
        }
        self.with_keyspace(&tally.keys, |database| tally.expiring[database])
    }

    fn with_keyspace(mut self, keys: &DatabaseCounts, expiring: impl Fn(Database) -> u64) -> String {
        for database in Database::all().filter(|database| keys[*database] > 0) {
            let (keys, expiring) = (keys[database], expiring(database).min(keys[database]));
            write!(self.text, "db{database}:keys={keys},expires={expiring},avg_ttl=0\r\n")
                .expect("writing to a string cannot fail");
        }
        self.text
    }
}

fn own_slots(driver: &Driver) -> u64 {
    let (Some(layout), Some(me)) = (driver.shared.layout(), driver.me()) else { return u64::from(SLOTS) };
    Slot::all().filter(|&slot| layout.owners(slot).contains(&me)).count() as u64
}

#[cfg(test)]
mod tests {
    use super::human;

    #[test]
    fn sizes_are_shortened() {
        assert_eq!((human(1023), human(2 << 20)), ("1023B".to_owned(), "2.00M".to_owned()));
    }
}
