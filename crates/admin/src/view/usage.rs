//! What namespaces hold, and how busy they are.

use serde::{Deserialize, Serialize};

/// The use of one namespace, at one server or in the cluster. Expired keys count until they are collected.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
#[serde(default)]
pub struct NamespaceUsage {
    /// Its name.
    pub name: String,
    /// Its slot.
    pub slot: u16,
    /// The keys in one copy.
    pub keys: u64,
    /// Their size, as the limit counts it.
    pub bytes: u64,
    /// The limit.
    pub max_bytes: Option<u64>,
    /// Commands of its clients since the server has started.
    pub commands: u64,
    /// Their rate in the last second.
    pub commands_per_s: u64,
    /// Their rate over the last five seconds. Plans count this one, because a single second may have a burst or a pause.
    pub mean_commands_per_s: f64,
    /// Keys that were evicted for the limit since the server has started.
    pub evicted_keys: u64,
    /// CPU time for its requests and their replication since the server has started, in microseconds.
    pub cpu_us: u64,
    /// CPU seconds per second, over the last five seconds.
    pub cpu_cores: f64,
    /// Error replies to its clients since the server has started.
    pub errors: u64,
    /// Their rate over the last five seconds.
    pub errors_per_s: f64,
    /// Whether any key may be evicted, so that reaching the limit is normal.
    pub evicts_any_key: bool,
    /// Whether writes are refused for the limit.
    pub full: bool,
    /// Why its reads are not local although that is switched on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_local: Option<String>,
}

impl NamespaceUsage {
    /// Adds the part of another server. Each owner has all keys, so the largest copy counts.
    pub(super) fn add(&mut self, part: &NamespaceUsage) {
        (self.keys, self.bytes) = (self.keys.max(part.keys), self.bytes.max(part.bytes));
        self.commands = self.commands.saturating_add(part.commands);
        self.commands_per_s = self.commands_per_s.saturating_add(part.commands_per_s);
        self.evicted_keys = self.evicted_keys.saturating_add(part.evicted_keys);
        self.cpu_us = self.cpu_us.saturating_add(part.cpu_us);
        self.mean_commands_per_s += part.mean_commands_per_s;
        self.cpu_cores += part.cpu_cores;
        self.errors = self.errors.saturating_add(part.errors);
        self.errors_per_s += part.errors_per_s;
        self.full |= part.full;
        self.not_local = self.not_local.take().or_else(|| part.not_local.clone());
    }
}
