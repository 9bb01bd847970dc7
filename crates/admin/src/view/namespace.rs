//! The reply to `CW.NAMESPACE LIST`.

use serde::{Deserialize, Serialize};

/// One namespace.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceView {
    /// Its name.
    pub name: String,
    /// No other namespace ever has this id.
    pub id: u32,
    /// The slot of all its keys.
    pub slot: u16,
    /// The most bytes of its keys.
    pub max_bytes: Option<u64>,
    /// Which keys go at that limit: `none`, `volatile`, `all`, or Redis' name for LRU or LFU.
    pub eviction: String,
    /// Who answers its reads: `quorum` or `local`.
    pub reads: String,
    /// The letters of `notify-keyspace-events`.
    pub events: String,
    /// Its id before any replacement of its content.
    pub first_id: u32,
    /// The namespace whose next content a restore writes here.
    pub staged_for: Option<String>,
    /// The names of its users.
    pub users: Vec<String>,
    /// The members that hold its keys.
    pub owners: Vec<String>,
    /// The owner to which the answering server sends its writes, if one can be reached.
    pub proposer: Option<String>,
}
