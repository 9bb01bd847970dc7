//! The answer to `CW.CONFIG SHOW`: the run-time settings of one server.

use serde::{Deserialize, Serialize};

/// Where the value of a setting comes from.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "lowercase")]
pub enum SettingSource {
    /// Nobody has set it.
    #[default]
    Default,
    /// The cluster's policy.
    Cluster,
    /// The server's own flag, variable or file.
    Server,
    /// Set while the policy could not be written. The value lasts until the server stops, or the setting is changed again.
    Temporary,
}

/// Whether a setting is the level of reads or of writes. Only these can be changed at the servers that answer, without a majority.
pub fn is_level(name: &str) -> bool {
    matches!(name, "read-level" | "write-level")
}

/// One run-time setting at one server.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct SettingView {
    /// The name of the flag, without `--`.
    pub name: String,
    /// The value that holds. `None`: the server's version does not know the setting.
    pub value: Option<String>,
    /// Where `value` comes from.
    pub source: SettingSource,
    /// The value that holds if nobody sets one.
    pub default: Option<String>,
    /// The cluster's value, as far as the server knows.
    pub cluster: Option<String>,
    /// Why the server cannot use the cluster's value.
    pub skipped: Option<String>,
}
