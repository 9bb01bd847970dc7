//! The answer to `CW.SCALE STATUS`.

use serde::{Deserialize, Serialize};

/// Automatic scaling as one server sees it.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct ScaleView {
    /// Its settings say how many servers there may be.
    pub enabled: bool,
    /// An operator has paused scaling at this server, which counts for the whole cluster.
    pub paused: bool,
    /// It has a provider, so that it can carry out decisions.
    pub can_act: bool,
    /// The least number of servers that the settings allow.
    pub min: u16,
    /// The highest number.
    pub max: u16,
    /// How many there are.
    pub servers: u16,
    /// The load of each resource that has a target, in each data centre; empty while the load of a server is not known.
    pub loads: Vec<ScaleLoad>,
    /// `grow`, `shrink` or `stay`.
    pub decision: String,
    /// The reason for the decision.
    pub reason: String,
    /// What this server is doing about it; `null`: nothing.
    pub task: Option<String>,
    /// Why its last attempt was given up; `null` after one that succeeded.
    pub trouble: Option<String>,
    /// Milliseconds until it may try again.
    pub next_attempt_ms: u64,
    /// New servers that wait to be added, as far as this server knows.
    pub waiting: Vec<String>,
    /// The waiting servers that probably belong to a failed order.
    pub late: Vec<String>,
    /// Servers that its provider has named, and that are not members yet.
    pub started: Vec<String>,
    /// Servers that this one has added to the cluster since it started.
    pub added: u64,
    /// Servers that it has removed.
    pub removed: u64,
    /// Attempts that it has given up.
    pub failures: u64,
    /// What was decided and done, the latest last.
    pub events: Vec<ScaleEvent>,
}

/// How much of its target a data centre uses of one resource.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct ScaleLoad {
    /// The data centre.
    pub dc: String,
    /// `cpu`, `memory`, `disk` or `operations`.
    pub resource: String,
    /// What is expected within a minute, in permille of the target.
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
