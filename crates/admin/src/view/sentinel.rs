//! The part of `CW.STATUS` about the Sentinel port.

use serde::{Deserialize, Serialize};

/// What a client needs to use the Sentinels of a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SentinelView {
    /// `HOST:PORT` of all Sentinels that the server knows, with its own.
    pub addresses: Vec<String>,
    /// Whether the server's Sentinel port demands a login.
    pub needs_login: bool,
}
