//! The answer to `CW.STATUS`.

use super::{Identified, MetricsSnapshot, ServerAddresses};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The cluster as one server sees it.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct StatusView {
    /// Its identity.
    pub identity: Identified,
    /// Its incarnation, from 1.
    pub incarnation: u32,
    /// `sync` or `periodic`.
    pub durability: String,
    /// Shard threads.
    pub shards: u16,
    /// Milliseconds since it started.
    pub uptime_ms: u64,
    /// Copies of each slot that the layout asks for; 0 without a layout.
    pub replicas: u8,
    /// How many of them are in each data centre; empty if they are spread evenly.
    #[serde(default)]
    pub replicas_by_dc: BTreeMap<String, u8>,
    /// The clock of its machine is wrong: most of the others agree on another time.
    #[serde(default)]
    pub clock_skewed: bool,
    /// The clock of its machine in detail.
    #[serde(default)]
    pub clock: ClockView,
    /// Every slot has a quorum of owners that can serve.
    pub quorum: bool,
    /// Why requests at quorum are not served yet; `null` if they are.
    pub waits_for: Option<String>,
    /// What its health checks answer; `null` for an older server.
    #[serde(default)]
    pub health: Option<HealthView>,
    /// All members of the layout.
    pub members: Vec<MemberView>,
    /// The hints that it holds for each member that is down.
    #[serde(default)]
    pub hints: Vec<HintsView>,
    /// Members for which the garbage collection of deletes waits.
    #[serde(default)]
    pub collection_waits: Vec<WaitView>,
    /// All numbers.
    pub metrics: MetricsSnapshot,
}

/// The clock of a server's machine, compared with those of the others.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct ClockView {
    /// `right`; `wrong`: a majority agrees on another time, and the server goes by that; `apart`: clocks differ and no
    /// majority agrees, the server keeps the time that it had; `unknown`: it has just started; or empty for an older
    /// server.
    pub state: String,
    /// How far it is ahead of the time that the server uses, in milliseconds.
    pub off_ms: i64,
}

impl ClockView {
    /// All states, in the order of [`Standing`](clockwise_core::timekeeper::Standing).
    pub const STATES: [&str; 4] = ["unknown", "right", "wrong", "apart"];
}

/// A member for which the garbage collection of deletes waits: it is down, or holds hints that it has not delivered.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct WaitView {
    /// Its name.
    pub member: String,
    /// Number of slots.
    pub slots: u64,
}

/// The hints that a server holds for a member that is down.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct HintsView {
    /// Its name.
    pub member: String,
    /// Their number.
    #[serde(default)]
    pub hints: u64,
    /// Their size.
    pub bytes: u64,
    /// Milliseconds since the oldest of these writes was made.
    pub oldest_age_ms: u64,
}

/// A member as one server sees it.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct MemberView {
    /// Its name, such as `s1`.
    pub member: String,
    /// Its node id.
    pub node: String,
    /// Whether it is the server that answers.
    pub own: bool,
    /// Whether it answers; if not, it is asked last and left out of the routing map.
    pub live: bool,
    /// How far the clock of its machine is ahead of the time that the server uses, in milliseconds; `null` if it has
    /// not answered lately.
    pub clock_off_ms: Option<i64>,
    /// What gossip knows of it; `null` for the server itself.
    pub gossip: Option<GossipView>,
    /// Where it is reached.
    pub addresses: ServerAddresses,
    /// Why there is no connection to it, if it does not answer.
    pub unreached: Option<String>,
    /// Data centre.
    pub dc: String,
    /// Rack.
    pub rack: String,
    /// Capacity.
    pub weight: u16,
    /// Slots for which the routing map names it.
    pub slots: u64,
    /// How many processes have started on its data folder, as far as the server has met them.
    #[serde(default)]
    pub starts: u32,
    /// How much of its machine it uses; `null` shortly after its start, and if its version does not say.
    #[serde(default)]
    pub load: Option<LoadView>,
}

/// How much of its machine a server uses, smoothed. The shares are in permille.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default)]
pub struct LoadView {
    /// CPU time of the cores that it can use, as expected within the next minute.
    pub cpu_permille: u32,
    /// The highest of the last minutes.
    pub cpu_peak_permille: u32,
    /// Memory for caches that indexes and filters take.
    pub memory_permille: u32,
    /// Space on the disk that its data takes.
    pub disk_permille: u32,
    /// Reads and writes of clients in a second, as expected within the next minute.
    pub operations: u32,
    /// The highest of the last minutes.
    pub operations_peak: u32,
}

/// What gossip knows about a member.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct GossipView {
    /// `up`; `stale`: its heartbeat has not advanced for too long; or `down`: another server confirms that, and it does not answer.
    pub state: String,
    /// Other servers that have seen no newer heartbeat of it either.
    pub said_by: Vec<String>,
    /// How many processes have started on its folder.
    #[serde(default)]
    pub generation: u32,
    /// Rounds of gossip of the last process.
    #[serde(default)]
    pub heartbeat: u64,
    /// Milliseconds since a newer heartbeat of it arrived.
    pub heartbeat_age_ms: u64,
    /// Milliseconds after which its heartbeat is stale.
    #[serde(default)]
    pub window_ms: u64,
    /// Epoch of its layout, if it is known.
    pub epoch: Option<u64>,
    /// Bytes of its tables.
    pub kept_bytes: Option<u64>,
    /// Free bytes of its disk.
    pub disk_free_bytes: Option<u64>,
    /// Live keys that it holds.
    pub live_keys: Option<u64>,
    /// Writes that it holds for other servers.
    #[serde(default)]
    pub hints: Option<u64>,
}

impl MemberView {
    /// Its state in one word, the worst that is known.
    pub fn state(&self) -> &str {
        match &self.gossip {
            Some(gossip) if gossip.state == "down" => "down",
            _ if !self.live => "suspected",
            Some(gossip) if gossip.state == "stale" => "stale",
            _ => "live",
        }
    }
}

impl StatusView {
    /// How it sees the member with this name.
    pub fn member(&self, name: &str) -> Option<&MemberView> {
        self.members.iter().find(|member| member.member == name)
    }

    /// The name of the server that answers, such as `s1`.
    pub fn name(&self) -> Option<&str> {
        self.members.iter().find(|member| member.own).map(|member| member.member.as_str())
    }
}

/// What the health checks of one server answer. A reason is `null` while its check passes.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct HealthView {
    /// Why `/health/ready` fails.
    pub not_ready: Option<String>,
    /// Why `/health/quorum` fails.
    pub no_quorum: Option<String>,
    /// Why not every slot has a quorum of owners that also take writes.
    pub no_write_quorum: Option<String>,
    /// Why `/health/safe-to-stop` fails.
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
