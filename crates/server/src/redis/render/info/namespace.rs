//! The sections of `INFO` in a namespace. They have no number to which other keyspaces contribute.

use super::{human, statistics::Lines};
use crate::{driver::Driver, redis::session::Login};
use clockwise_admin::hex::hex;
use clockwise_commands::Topic;

/// `None`: the section is empty.
pub(super) fn section(section: &str, driver: &Driver, login: &Login) -> Option<Lines> {
    let (shared, tenancy, policy) = (&driver.shared, login.tenancy()?, driver.shared.policy.current());
    let (entry, client) = (policy.namespaces.find(tenancy.namespace()?)?, tenancy.client()?);
    let names = |topic| shared.pubsub.count_names(Some(entry.namespace), topic).to_string();
    let ((connections, commands), max_bytes) = (client.totals(), entry.max_bytes.unwrap_or(0));
    let usage = shared.admin.namespace_usage.of(entry.namespace);
    Some(match section {
        "clients" => vec![
            ("connected_clients", client.connected().to_string()),
            ("maxclients", shared.run_time.max_connections().to_string()),
            ("tracking_clients", "0".to_owned()),
        ],
        "memory" => vec![
            ("maxmemory", max_bytes.to_string()),
            ("maxmemory_human", human(max_bytes)),
            ("maxmemory_policy", entry.eviction.redis_text().to_owned()),
        ],
        "stats" => vec![
            ("total_connections_received", connections.to_string()),
            ("total_commands_processed", commands.to_string()),
            ("instantaneous_ops_per_sec", usage.commands_per_s.to_string()),
            ("evicted_keys", usage.evicted_keys.to_string()),
            ("pubsub_channels", names(Topic::Channel)),
            ("pubsub_patterns", names(Topic::Pattern)),
            ("pubsubshard_channels", names(Topic::ShardChannel)),
            ("latest_fork_usec", "0".to_owned()),
        ],
        // Not measured for a namespace, but clients expect the fields.
        "cpu" => vec![("used_cpu_sys", "0.000000".to_owned()), ("used_cpu_user", "0.000000".to_owned())],
        "clockwise" => vec![
            ("namespace", entry.name.to_string()),
            ("cluster_id", shared.layout().map(|layout| hex(&layout.spec().cluster)).unwrap_or_default()),
            ("epoch", shared.layout().map_or(0, |layout| layout.epoch().0).to_string()),
        ],
        _ => return None,
    })
}
