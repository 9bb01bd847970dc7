//! The sections of `INFO` in a namespace. They have no number to which other keyspaces contribute.

use super::{human, statistics::Lines};
use crate::{driver::Driver, redis::session::Login, telemetry::namespace_clients::TOTALS};
use clockwise_admin::{hex::hex, view::Traffic};
use clockwise_commands::{COMMANDS, Topic};

/// `None`: the section is empty.
pub(super) fn section(section: &str, driver: &Driver, login: &Login) -> Option<Lines> {
    let (shared, tenancy, policy) = (&driver.shared, login.tenancy()?, driver.shared.policy.current());
    let (entry, client) = (policy.namespaces.find(tenancy.namespace()?)?, tenancy.client()?);
    let (all, max_bytes) = (client.statistics(driver.reading.now.mono_ms), entry.max_bytes.unwrap_or(0));
    let names = |topic| {
        (shared.pubsub.count_names(Some(entry.namespace), topic) as u64 + all.gauges.names[topic as usize])
            .to_string()
    };
    Some(match section {
        "clients" => vec![
            ("connected_clients", all.gauges.connected.to_string()),
            ("blocked_clients", all.gauges.blocked.to_string()),
            ("maxclients", shared.run_time.max_connections().to_string()),
            ("tracking_clients", all.gauges.tracking.to_string()),
        ],
        "memory" => vec![
            ("number_of_cached_scripts", shared.admin.scripts.count(entry.namespace).to_string()),
            ("maxmemory", max_bytes.to_string()),
            ("maxmemory_human", human(max_bytes)),
            ("maxmemory_policy", entry.eviction.redis_text().to_owned()),
        ],
        "stats" => TOTALS
            .into_iter()
            .map(|name| (name, all.get(name).to_string()))
            .chain([
                ("instantaneous_ops_per_sec", all.gauges.commands_per_s.to_string()),
                ("pubsub_channels", names(Topic::Channel)),
                ("pubsub_patterns", names(Topic::Pattern)),
                ("pubsubshard_channels", names(Topic::ShardChannel)),
                ("latest_fork_usec", "0".to_owned()),
            ])
            .collect(),
        // Not measured for a namespace, but clients expect the fields.
        "cpu" => vec![("used_cpu_sys", "0.000000".to_owned()), ("used_cpu_user", "0.000000".to_owned())],
        "clockwise" => vec![
            ("namespace", entry.name.to_string()),
            ("namespace_id", entry.namespace.id().to_string()),
            ("cluster_id", shared.layout().map(|layout| hex(&layout.spec().cluster)).unwrap_or_default()),
            ("epoch", shared.layout().map_or(0, |layout| layout.epoch().0).to_string()),
        ],
        _ => return None,
    })
}

/// The lines of `commandstats` or `errorstats`.
pub(super) fn statistics(section: &str, driver: &Driver, login: &Login) -> String {
    let all = login.counters().map(|it| it.statistics(driver.reading.now.mono_ms)).unwrap_or_default();
    if section == "errorstats" {
        let mut traffic = Traffic {
            errors: all.errors().map(|(code, count)| (code.into(), count)).collect(),
            ..Traffic::default()
        };
        login.keys().filter_errors(&mut traffic);
        return traffic
            .errors
            .iter()
            .map(|(code, count)| format!("errorstat_{code}:count={count}\r\n"))
            .collect();
    }
    let line = |name: &str| {
        let [calls @ (1..), usec, failed] = all.of_command(name) else { return None };
        let mean = usec as f64 / calls as f64;
        Some(format!(
            "cmdstat_{name}:calls={calls},usec={usec},usec_per_call={mean:.2},rejected_calls=0,failed_calls={failed}\r\n"
        ))
    };
    COMMANDS.iter().filter_map(|spec| line(spec.name)).collect()
}
