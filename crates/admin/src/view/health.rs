//! The part of `CW.STATUS` that says whether requests would succeed.

use serde::{Deserialize, Serialize};

/// What the health checks of one server answer. A reason is `null` while its check says yes.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct HealthView {
    /// Why `/health/ready` says no.
    pub not_ready: Option<String>,
    /// Why `/health/quorum` says no.
    pub no_quorum: Option<String>,
    /// Why not every slot has a quorum of owners that also take writes.
    pub no_write_quorum: Option<String>,
    /// Why `/health/safe-to-stop` says no.
    pub not_safe_to_stop: Option<String>,
    /// Slots that may have no quorum of owners that can serve.
    pub slots_without_quorum: u64,
    /// The same, if owners with a full disk do not count either.
    pub slots_without_write_quorum: u64,
    /// Slots that it owns and cannot answer reads from.
    pub incomplete_slots: u64,
    /// For each shard the milliseconds since it last ran.
    pub tick_ages_ms: Vec<u64>,
    /// Milliseconds for which a member has had a newer layout; 0 if none has.
    pub layout_lag_ms: u64,
    /// Milliseconds since the present stage of a change of the cluster began, or since the server started if that was
    /// later; `null` without a change.
    pub change_stage_ms: Option<u64>,
}
