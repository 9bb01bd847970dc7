//! The answer to `CW.SCALE STATUS`.

use serde::{Deserialize, Serialize};

/// Automatic scaling as one server sees it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct ScaleView {
    /// The server's settings give limits for the number of servers.
    pub enabled: bool,
    /// An operator has paused scaling at this server, which counts for the whole cluster.
    pub paused: bool,
    /// This server has a provider, so it can carry out decisions.
    pub can_act: bool,
    /// The minimum number of servers that the settings allow.
    pub min: u16,
    /// The maximum number of servers that the settings allow.
    pub max: u16,
    /// The current number of servers.
    pub servers: u16,
    /// The load of each resource that has a target, in each data centre; empty while the load of a server is not known.
    pub loads: Vec<ScaleLoad>,
    /// `grow`, `shrink` or `stay`.
    pub decision: String,
    /// The reason for the decision.
    pub reason: String,
    /// What this server is doing about the decision; `null`: nothing.
    pub task: Option<String>,
    /// Why its last attempt failed; `null` after a successful attempt.
    pub trouble: Option<String>,
    /// Milliseconds until it may try again.
    pub next_attempt_ms: u64,
    /// New servers that wait to be added, as far as this server knows.
    pub waiting: Vec<String>,
    /// The waiting servers that probably come from a failed request to the provider.
    pub late: Vec<String>,
    /// Servers that its provider has named, and that are not members yet.
    pub started: Vec<String>,
    /// Servers that this one has added to the cluster since it started.
    pub added: u64,
    /// Servers that it has removed.
    pub removed: u64,
    /// Attempts that it has given up.
    pub failures: u64,
    /// Decisions and actions, oldest first.
    pub events: Vec<ScaleEvent>,
}

/// A data centre's use of one resource, relative to its target.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct ScaleLoad {
    /// The data centre.
    pub dc: String,
    /// `cpu`, `memory`, `disk` or `operations`.
    pub resource: String,
    /// The use expected within a minute, in permille of the target.
    pub permille: u32,
}

/// Something that was decided or done.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct ScaleEvent {
    /// How long ago, in milliseconds.
    pub age_ms: u64,
    /// The decision or action, in words.
    pub text: String,
}
