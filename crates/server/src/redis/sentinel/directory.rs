//! Publishes the answers of the Sentinel port, and tells its subscribers what has changed.

use crate::{
    driver::Driver,
    state::cluster::sentinel::{
        Endpoint, Master, MasterDirectory, SWITCH_CHANNEL, event_namespace, switch_event,
    },
};
use clockwise_commands::Publication;
use std::{collections::BTreeMap, sync::Arc};

/// The master that was last named under each name. It outlasts a time without a master, so that subscribers learn of a switch then.
#[derive(Default)]
pub(super) struct DirectoryPublisher(BTreeMap<Arc<str>, Master>);

impl DirectoryPublisher {
    pub(super) fn publish(&mut self, mut directory: MasterDirectory, driver: &Driver) {
        let shared = &driver.shared;
        if shared.settings.sentinel_replica {
            for (name, master) in &directory.masters {
                if let Ok(Master { endpoint, .. }) = master
                    && endpoint.node != shared.node
                {
                    directory.replica_of.insert(Arc::clone(name), endpoint.clone());
                }
            }
        }
        let aliases = shared.settings.sentinel_aliases.iter();
        let aliases: Vec<_> = aliases
            .map(|(alias, name)| {
                (
                    alias.as_str().into(),
                    directory.masters.get(name.as_str()).cloned().unwrap_or(Err(directory.unknown_name)),
                )
            })
            .collect();
        directory.masters.extend(aliases);
        self.0.retain(|name, _| directory.masters.contains_key(name));
        let before = shared.sentinel.directory.get();
        let is_new =
            |it: &&Endpoint| it.node != shared.node && before.sentinels.iter().all(|(known, _)| known != *it);
        let joined: Vec<_> = directory.sentinels.iter().map(|(it, _)| it).filter(is_new).collect();
        let mut events = Vec::new();
        let mut event = |channel: &'static str, text: String| {
            events.push(Publication { is_sharded: false, channel: channel.into(), message: text.into() });
        };
        let words = |endpoint: &Endpoint| format!("{} {}", endpoint.host, endpoint.port);
        for (name, master) in &directory.masters {
            let Ok(master @ Master { endpoint: new, replicas, .. }) = master else { continue };
            let as_replica = |it: &Endpoint| format!("slave {it} {} @ {name} {}", words(it), words(new));
            if let Some(Master { endpoint: old, replicas: listed, .. }) =
                self.0.insert(Arc::clone(name), master.clone())
            {
                if old != *new {
                    tracing::info!(%name, %old, %new, "the Sentinel names another master");
                    driver.metrics.sentinel_switches.one();
                    event(SWITCH_CHANNEL, switch_event(name, &old, new));
                    // node-redis does not subscribe to the first event.
                    event("+sdown", as_replica(&old));
                }
                for gone in listed.iter().filter(|it| *it != new && !replicas.contains(it)) {
                    event("+sdown", as_replica(gone));
                }
                for added in replicas.iter().filter(|it| !listed.contains(it)) {
                    event("+slave", as_replica(added));
                }
            }
            for other in &joined {
                event(
                    "+sentinel",
                    format!("sentinel {} {} @ {name} {}", other.node, words(other), words(new)),
                );
            }
        }
        // First the answers, because a subscriber asks as soon as it gets an event.
        shared.sentinel.directory.set(Arc::new(directory));
        if !events.is_empty() {
            shared.fan_out().post_events(event_namespace(), events);
        }
    }
}
