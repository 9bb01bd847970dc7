//! The answer to `CW.POLICY`, and the numbers about the policy in the metrics.

use serde::{Deserialize, Serialize};

/// The version of the cluster's users and settings, as one server knows it. Holds no passwords and no hashes.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct PolicyView {
    /// The version of the server's copy; 0 if the policy was never edited.
    pub version: u64,
    /// False while the server does not know whether its copy is the newest.
    pub current: bool,
    /// All members, the server included.
    pub members: Vec<PolicyMemberView>,
    /// The last changes, newest first.
    pub changes: Vec<PolicyChangeView>,
}

/// A member's copy of the policy.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PolicyMemberView {
    /// Its name.
    pub member: String,
    /// The version that it has reported last; `null` if it has reported none since the answering server started.
    pub version: Option<u64>,
    /// Whether that is the version of the answering server, or a later one.
    pub up_to_date: bool,
}

/// One change of the policy.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PolicyChangeView {
    /// The version that it made.
    pub version: u64,
    /// When it was made, in milliseconds since 1970.
    pub time_ms: u64,
    /// The user who made it.
    pub author: String,
    /// What changed.
    pub summary: String,
}

/// Numbers about the policy on one server.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct PolicyCounts {
    /// The server's copy may be used.
    pub is_current: bool,
    /// How often the server compared its copy again because it had not run for a while.
    pub stalls: u64,
    /// Edits through this server that were done.
    pub edits_done: u64,
    /// Edits that were certainly not applied.
    pub edits_rejected: u64,
    /// Edits that may have been applied.
    pub edits_unknown: u64,
}

/// A change feed, as `CW.CHANGES LIST` and the status show it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FeedView {
    /// Unique in its keyspace.
    pub name: String,
    /// In hexadecimal. A later feed of the same name has another one.
    pub id: String,
    /// `null`: the sharded keyspace.
    pub namespace: Option<String>,
    /// `null`: all keys.
    pub pattern: Option<String>,
    /// The feed ends when its lag exceeds this.
    pub keep_ms: u64,
    /// The age of the oldest acknowledged position.
    pub lag_ms: u64,
    /// Why the feed has ended.
    pub ended: Option<String>,
}
