//! The answer to `CW.STATUS`.

use super::{EncryptionView, Identified, MetricsSnapshot, NamespaceUsage, ServerAddresses};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The cluster as one server sees it.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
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
    /// The copies in each data centre; empty if they are spread evenly.
    pub replicas_by_dc: BTreeMap<String, u8>,
    /// The clock of its machine is wrong: most of the others agree on another time.
    pub clock_skewed: bool,
    /// The clock of its machine in detail.
    pub clock: ClockView,
    /// Every slot has a quorum of owners that can serve.
    pub quorum: bool,
    /// Why requests at quorum are not served yet; `null` if they are.
    pub waits_for: Option<String>,
    /// What its health checks answer.
    pub health: HealthView,
    /// Encryption between servers, and the cluster secrets.
    pub encryption: EncryptionView,
    /// All members of the layout.
    pub members: Vec<MemberView>,
    /// The hints that it holds for each member that is down.
    pub hints: Vec<HintsView>,
    /// It has just started, and holds further hints. The default lets `status` show a server of 0.6 that is yet to be replaced.
    #[serde(default)]
    pub has_uncounted_hints: bool,
    /// Members for which the garbage collection of deletes waits.
    pub collection_waits: Vec<WaitView>,
    /// TLS for clients; `null` without a certificate.
    pub tls: Option<super::TlsView>,
    /// The version of its copy of the users and settings; 0 if they were never edited.
    pub policy_version: u64,
    /// Numbers about that copy.
    pub policy: super::PolicyCounts,
    /// The rights of the user `default`.
    pub default_user: DefaultUserView,
    /// The password file holds another password than the one that the server has started with.
    pub password_file_changed: bool,
    /// The levels that were set for this server without a majority, by the names of their settings.
    #[serde(default)]
    pub temporary_levels: BTreeMap<String, String>,
    /// When the server was last told of a good backup, in milliseconds since 1970; `null` if never.
    pub last_backup_ms: Option<u64>,
    /// The change feeds.
    #[serde(default)]
    pub feeds: Vec<super::FeedView>,
    /// Its part of the use of namespaces. Those of which it has seen neither keys nor commands are left out.
    pub namespaces: Vec<NamespaceUsage>,
    /// The slots of all namespaces, also of removed ones whose keys are not deleted yet.
    pub namespace_slots: Vec<u16>,
    /// All namespaces, without their users.
    pub namespace_list: Vec<super::NamespaceView>,
    /// `null` without a Sentinel port.
    pub sentinel: Option<super::SentinelView>,
    /// All metrics.
    pub metrics: MetricsSnapshot,
}

/// What the user `default` may do, as one server sees it.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default)]
pub struct DefaultUserView {
    /// The user is on, and may administer the cluster. `clockwise user secure` ends that.
    pub is_admin: bool,
    /// The user needs no password, and the server listens for clients only on loopback, as in development.
    pub is_local_and_open: bool,
}

/// The clock of a server's machine, compared with the other members' clocks.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct ClockView {
    /// `right`; `wrong`: a majority agrees on another time, which the server uses instead; `apart`: clocks differ and no
    /// majority agrees, so the server keeps the time that it had; `unknown`: the server has just started.
    pub state: String,
    /// How far the machine's clock is ahead of the time that the server uses, in milliseconds.
    pub off_ms: i64,
}

impl ClockView {
    /// All states, in the order of [`Standing`](clockwise_core::time::timekeeper::Standing).
    pub const STATES: [&str; 4] = ["unknown", "right", "wrong", "apart"];
}

/// A member for which the garbage collection of deletes waits: it is down, or holds hints that it has not delivered.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct WaitView {
    /// Its name.
    pub member: String,
    /// The number of slots in which GC waits for the member.
    pub slots: u64,
}

/// The hints that a server holds for a member that is down.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct HintsView {
    /// Its name.
    pub member: String,
    /// The number of hints.
    pub hints: u64,
    /// The size of the hints in bytes.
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
    /// Whether the member answers; if not, it is asked last and left out of the routing map.
    pub live: bool,
    /// How far the clock of its machine is ahead of the time that the server uses, in milliseconds; `null` if it has
    /// not answered lately.
    pub clock_off_ms: Option<i64>,
    /// The round trip of the last ping to it, in milliseconds; `null` if it has not answered lately.
    pub round_trip_ms: Option<u64>,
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
    /// Its capacity, relative to the other members.
    pub weight: u16,
    /// Slots for which the routing map names it.
    pub slots: u64,
    /// How many processes have started on the member's data folder, as far as the reporting server has seen.
    pub starts: u32,
    /// How much of its machine the member uses; `null` shortly after its start.
    pub load: Option<LoadView>,
}

/// How much of its machine a server uses, smoothed. The shares are in permille.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default)]
pub struct LoadView {
    /// CPU time of the cores that it can use, as expected within the next minute.
    pub cpu_permille: u32,
    /// The peak CPU share of the last minutes.
    pub cpu_peak_permille: u32,
    /// The share of the cache memory that indexes and filters take.
    pub memory_permille: u32,
    /// The share of the disk that the server's data takes.
    pub disk_permille: u32,
    /// Reads and writes of clients in a second, as expected within the next minute.
    pub operations: u32,
    /// The peak rate of operations of the last minutes.
    pub operations_peak: u32,
}

/// What gossip knows about a member.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct GossipView {
    /// `up`; `stale`: the heartbeat has stalled for too long; `down`: another server confirms that, and the member does not answer.
    pub state: String,
    /// Other servers that have seen no newer heartbeat from the member either.
    pub said_by: Vec<String>,
    /// How many processes have started on its folder.
    pub generation: u32,
    /// The heartbeat: the rounds of gossip of the member's latest process.
    pub heartbeat: u64,
    /// Milliseconds since a newer heartbeat of it arrived.
    pub heartbeat_age_ms: u64,
    /// Milliseconds after which its heartbeat is stale.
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

impl NamespaceUsage {
    /// Combines the parts of the members, by name. Namespaces without keys and commands are missing.
    pub fn of_cluster<'a>(views: impl Iterator<Item = &'a StatusView>) -> BTreeMap<String, NamespaceUsage> {
        let mut all: BTreeMap<String, NamespaceUsage> = BTreeMap::new();
        for part in views.flat_map(|view| &view.namespaces) {
            all.entry(part.name.clone()).and_modify(|sum| sum.add(part)).or_insert_with(|| part.clone());
        }
        all
    }
}

impl StatusView {
    /// The member with this name, as this server sees it.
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
pub struct HealthView {
    /// Why `/health/ready` fails.
    pub not_ready: Option<String>,
    /// Why `/health/serving` fails.
    pub not_serving: Option<String>,
    /// Why `/health/quorum` fails.
    pub no_quorum: Option<String>,
    /// Why not every slot has a quorum of owners that also take writes.
    pub no_write_quorum: Option<String>,
    /// Why `/health/safe-to-stop` fails.
    pub not_safe_to_stop: Option<String>,
    /// Slots that may have no quorum of owners that can serve.
    pub slots_without_quorum: u64,
    /// Like `slots_without_quorum`, but owners with a full disk do not count either.
    pub slots_without_write_quorum: u64,
    /// Slots that the server owns but cannot serve reads from.
    pub incomplete_slots: u64,
    /// About how long the server needs to fill its slots; `null` if it fills none, or cannot tell yet.
    pub fill_left_ms: Option<u64>,
    /// `fit`, `behind`, `packet_loss` or `hung_disk`.
    pub fitness: String,
    /// Why the server is not fit.
    pub unfit: Option<String>,
    /// Slots in which the server has yet to catch up.
    pub backlog_slots: u64,
    /// The copies that each key lacks because servers have left the cluster.
    pub missing_copies: u64,
    /// For each shard the milliseconds since it last ran.
    pub tick_ages_ms: Vec<u64>,
    /// For how many milliseconds another member has had a newer layout than this server; 0 if none has.
    pub layout_lag_ms: u64,
    /// Milliseconds since the present stage of a change of the cluster began, or since the server started if that was
    /// later; `null` without a change.
    pub change_stage_ms: Option<u64>,
}
