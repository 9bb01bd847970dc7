//! The kinds of faults, the faults of each profile, and how often each fault happens in relation to the others.

use super::Profile;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultKind {
    /// A server is stopped cleanly and started.
    Restart,
    /// A server's process is killed.
    Kill,
    /// A server loses its power.
    Power,
    /// Some servers lose their power at the same time.
    PowerSome,
    /// All servers lose their power at the same time.
    PowerAll,
    /// A process is paused for a while.
    Pause,
    /// A link's session breaks.
    Reset,
    /// One direction of a link is cut.
    OneWay,
    /// Both directions of a link are cut. With three servers that is a partition that is not transitive.
    Pair,
    /// The cluster splits into two parts. If there are data centres, these are the parts.
    Split,
    /// One direction of a link is slow.
    Slow,
    /// A disk is slow.
    SlowDisk,
    /// A wall clock steps.
    Jump,
    /// A wall clock runs fast or slow.
    Drift,
    /// All owners of a key stop at the same time, each in its own way, and come back one by one.
    Owners,
    /// All owners of a key are cut off from all other servers.
    CutOwners,
    /// A disk is nearly full.
    Full,
    /// Bits flip in files of the one server whose disk rots.
    Rot,
    /// The server whose disk rots loses its disk with everything on it and gets an empty one.
    Lost,
    /// The next sync of a log fails, and its process ends.
    Unsynced,
    /// One operator or two at the same time propose the next layout record.
    Operators,
    /// The cluster splits into two parts, and one server still reaches both.
    Bridge,
    /// All frames from a server, or to it, are late by up to some tenths of a second.
    Lag,
    /// A server is asked to stop, finishes its work first, and is started again.
    Orderly,
    /// All wall clocks step together.
    JumpAll,
}

/// How many kinds there are.
pub const KINDS: usize = 25;

/// All kinds, in the order of their weights.
pub const ALL: [FaultKind; KINDS] = [
    FaultKind::Restart,
    FaultKind::Kill,
    FaultKind::Power,
    FaultKind::PowerSome,
    FaultKind::PowerAll,
    FaultKind::Pause,
    FaultKind::Reset,
    FaultKind::OneWay,
    FaultKind::Pair,
    FaultKind::Split,
    FaultKind::Slow,
    FaultKind::SlowDisk,
    FaultKind::Jump,
    FaultKind::Drift,
    FaultKind::Owners,
    FaultKind::CutOwners,
    FaultKind::Full,
    FaultKind::Rot,
    FaultKind::Lost,
    FaultKind::Unsynced,
    FaultKind::Operators,
    FaultKind::Bridge,
    FaultKind::Lag,
    FaultKind::Orderly,
    FaultKind::JumpAll,
];

/// Longest time that a fault lasts in most profiles: too short for gossip to declare a server down.
pub const LASTS_US: u64 = 1_500_000;
/// Longest time that a fault lasts in the profiles in which gossip must be able to declare a server down.
pub const LONG_US: u64 = 9_000_000;

impl Profile {
    /// The kinds of faults, with their weights.
    pub fn faults(self) -> &'static [(FaultKind, u32)] {
        match self {
            Profile::Feeds | Profile::NamespacesFeeds => {
                unreachable!("a plan has the faults of the base profile")
            }
            Profile::Calm => &[(FaultKind::Restart, 3), (FaultKind::Pause, 3), (FaultKind::Reset, 4)],
            Profile::Network => &[
                (FaultKind::Reset, 2),
                (FaultKind::OneWay, 4),
                (FaultKind::Pair, 3),
                (FaultKind::Split, 3),
                (FaultKind::Slow, 5),
                (FaultKind::Pause, 1),
                (FaultKind::Kill, 1),
            ],
            Profile::Crash => &[
                (FaultKind::Restart, 3),
                (FaultKind::Kill, 5),
                (FaultKind::Power, 5),
                (FaultKind::PowerSome, 3),
                (FaultKind::PowerAll, 3),
                (FaultKind::SlowDisk, 3),
                (FaultKind::OneWay, 1),
                (FaultKind::Slow, 2),
            ],
            Profile::Clock => &[
                (FaultKind::Jump, 6),
                (FaultKind::Drift, 4),
                (FaultKind::Slow, 6),
                (FaultKind::OneWay, 2),
                (FaultKind::Pause, 1),
                (FaultKind::Kill, 1),
                (FaultKind::Restart, 1),
            ],
            Profile::Everything | Profile::Decide => EVERYTHING,
            Profile::Layout
            | Profile::Members
            | Profile::DefaultsLayout
            | Profile::BatchesMembers
            | Profile::NamespacesMembers
            | Profile::NamespacesMoves => LAYOUT,
            Profile::DataCentres => DATA_CENTRES,
            Profile::AppsThree | Profile::BatchesThree => &APPS[..APPS.len() - OF_MORE_SERVERS],
            Profile::AppsFive | Profile::DefaultsFaults | Profile::BatchesFive => APPS,
            Profile::DefaultsClocks => CLOCKS,
            Profile::DefaultsRaces => RACES,
            Profile::BatchesLayout => LAYOUT_AND_LOST_DISK,
            Profile::AppsHealthy
            | Profile::DefaultsHealthy
            | Profile::BatchesHealthy
            | Profile::CommandsHealthy
            | Profile::NamespacesHealthy => &[],
            Profile::CommandsThree | Profile::CommandsFive | Profile::NamespacesThree => COMMANDS,
            Profile::CommandsSlow => APPS_LINKS_STAY,
            Profile::CommandsMembers | Profile::NamespacesCalmMoves => &[(FaultKind::Operators, 1)],
            Profile::AppsRestarts => &[(FaultKind::Orderly, 1)],
            Profile::Eviction | Profile::CommandsAcross | Profile::NamespacesFive => APPS,
            Profile::Long => LONG,
            Profile::Storm | Profile::DefaultsStorm | Profile::BatchesStorm | Profile::NamespacesStorm => {
                STORM
            }
            Profile::NamespacesLeases | Profile::NamespacesFrozen => LEASES,
            Profile::Rot => ROT,
            Profile::Deletes | Profile::BatchesDeletes => DELETES,
            Profile::StandIn => STAND_IN,
        }
    }
}

/// Faults of servers, links and clocks, while the layout changes.
const EVERYTHING: &[(FaultKind, u32)] = &[
    (FaultKind::Restart, 2),
    (FaultKind::Kill, 3),
    (FaultKind::Power, 3),
    (FaultKind::PowerSome, 1),
    (FaultKind::PowerAll, 1),
    (FaultKind::Pause, 2),
    (FaultKind::Reset, 2),
    (FaultKind::OneWay, 3),
    (FaultKind::Pair, 2),
    (FaultKind::Split, 2),
    (FaultKind::Slow, 4),
    (FaultKind::SlowDisk, 2),
    (FaultKind::Jump, 2),
    (FaultKind::Drift, 1),
    (FaultKind::Operators, 12),
];

/// All owners of a key are down or cut off at once.
const STAND_IN: &[(FaultKind, u32)] = &[
    (FaultKind::Owners, 6),
    (FaultKind::CutOwners, 6),
    (FaultKind::Full, 2),
    (FaultKind::Kill, 1),
    (FaultKind::Power, 1),
    (FaultKind::Restart, 1),
    (FaultKind::Pause, 1),
    (FaultKind::OneWay, 1),
    (FaultKind::Slow, 2),
    (FaultKind::SlowDisk, 2),
];

/// Faults of servers and links, for applications.
const APPS: &[(FaultKind, u32)] = &[
    (FaultKind::Orderly, 2),
    (FaultKind::Restart, 1),
    (FaultKind::Kill, 3),
    (FaultKind::Power, 2),
    (FaultKind::Pause, 4),
    (FaultKind::Reset, 2),
    (FaultKind::OneWay, 4),
    (FaultKind::Bridge, 4),
    (FaultKind::Split, 2),
    (FaultKind::Slow, 4),
    (FaultKind::Lag, 5),
    (FaultKind::SlowDisk, 2),
    (FaultKind::Jump, 1),
    (FaultKind::CutOwners, 2),
    (FaultKind::Operators, 2),
];
/// How many faults at the end of [`APPS`] need more servers than replicas.
const OF_MORE_SERVERS: usize = 2;

/// Wrong clocks matter when servers miss writes, and when another owner takes over.
const CLOCKS: &[(FaultKind, u32)] = &[
    (FaultKind::Jump, 8),
    (FaultKind::JumpAll, 3),
    (FaultKind::Drift, 2),
    (FaultKind::Kill, 2),
    (FaultKind::Power, 1),
    (FaultKind::Pause, 2),
    (FaultKind::OneWay, 3),
    (FaultKind::Bridge, 2),
    (FaultKind::Split, 1),
    (FaultKind::Lag, 3),
    (FaultKind::Operators, 2),
];

/// Owners get writes and answers late.
const RACES: &[(FaultKind, u32)] = &[
    (FaultKind::Slow, 10),
    (FaultKind::Lag, 10),
    (FaultKind::OneWay, 2),
    (FaultKind::Reset, 1),
    (FaultKind::Jump, 3),
    (FaultKind::Restart, 1),
];

/// Owners lose what they have not synced.
pub const POWER_CUTS: &[(FaultKind, u32)] =
    &[(FaultKind::SlowDisk, 1), (FaultKind::Power, 1), (FaultKind::PowerSome, 1), (FaultKind::PowerAll, 1)];

/// Commands lose their server or their majority between two requests.
const COMMANDS: &[(FaultKind, u32)] = &[
    (FaultKind::Kill, 3),
    (FaultKind::Power, 2),
    (FaultKind::Restart, 1),
    (FaultKind::Pause, 2),
    (FaultKind::Reset, 4),
    (FaultKind::OneWay, 2),
    (FaultKind::Bridge, 2),
    (FaultKind::Split, 4),
    (FaultKind::CutOwners, 2),
    (FaultKind::Lag, 2),
    (FaultKind::Jump, 1),
];

/// The holder of a lease is paused or cut off, and its grantor restarts.
const LEASES: &[(FaultKind, u32)] = &[
    (FaultKind::Pause, 6),
    (FaultKind::Kill, 2),
    (FaultKind::Power, 1),
    (FaultKind::Restart, 1),
    (FaultKind::Orderly, 1),
    (FaultKind::Reset, 3),
    (FaultKind::OneWay, 3),
    (FaultKind::Pair, 3),
    (FaultKind::Split, 3),
    (FaultKind::Lag, 3),
    (FaultKind::SlowDisk, 1),
    (FaultKind::Jump, 1),
    (FaultKind::Operators, 3),
];

/// Servers, links and disks are slow, but no link breaks.
pub const APPS_LINKS_STAY: &[(FaultKind, u32)] =
    &[(FaultKind::Pause, 3), (FaultKind::Slow, 3), (FaultKind::Lag, 5), (FaultKind::SlowDisk, 2)];

/// The layout changes all the time, while all kinds of faults hit single servers and links.
const LAYOUT: &[(FaultKind, u32)] = &[
    (FaultKind::Operators, 10),
    (FaultKind::Restart, 1),
    (FaultKind::Kill, 2),
    (FaultKind::Power, 2),
    (FaultKind::PowerAll, 1),
    (FaultKind::Pause, 2),
    (FaultKind::Reset, 2),
    (FaultKind::OneWay, 3),
    (FaultKind::Pair, 2),
    (FaultKind::Split, 2),
    (FaultKind::Slow, 3),
    (FaultKind::SlowDisk, 2),
    (FaultKind::Jump, 1),
];

/// The layout changes while proposals are delayed or cut short, and one server loses its disk.
const LAYOUT_AND_LOST_DISK: &[(FaultKind, u32)] = &[
    (FaultKind::Operators, 10),
    (FaultKind::Lost, 2),
    (FaultKind::Kill, 2),
    (FaultKind::Power, 2),
    (FaultKind::Pause, 2),
    (FaultKind::OneWay, 3),
    (FaultKind::Bridge, 2),
    (FaultKind::Split, 1),
    (FaultKind::Lag, 3),
    (FaultKind::SlowDisk, 2),
];

/// The data centres are partitioned from each other, and servers crash or restart.
const DATA_CENTRES: &[(FaultKind, u32)] = &[
    (FaultKind::Operators, 4),
    (FaultKind::Split, 10),
    (FaultKind::Kill, 3),
    (FaultKind::Power, 3),
    (FaultKind::Restart, 1),
    (FaultKind::Pause, 2),
    (FaultKind::OneWay, 4),
    (FaultKind::Pair, 3),
    (FaultKind::Slow, 3),
    (FaultKind::SlowDisk, 2),
    (FaultKind::Jump, 3),
];

/// Many kinds of faults, each for seconds.
const LONG: &[(FaultKind, u32)] = &[
    (FaultKind::Kill, 3),
    (FaultKind::Power, 3),
    (FaultKind::Restart, 1),
    (FaultKind::Pause, 3),
    (FaultKind::OneWay, 3),
    (FaultKind::Pair, 2),
    (FaultKind::Split, 3),
    (FaultKind::CutOwners, 2),
    (FaultKind::Slow, 1),
    (FaultKind::SlowDisk, 1),
    (FaultKind::Full, 1),
    (FaultKind::Jump, 1),
];

/// One disk rots, while other faults hit the cluster.
const ROT: &[(FaultKind, u32)] = &[
    (FaultKind::Rot, 10),
    (FaultKind::Kill, 2),
    (FaultKind::Power, 2),
    (FaultKind::Restart, 2),
    (FaultKind::Pair, 2),
    (FaultKind::OneWay, 2),
    (FaultKind::Slow, 2),
    (FaultKind::SlowDisk, 1),
    (FaultKind::Pause, 1),
];

/// Most kinds of faults, including those that hit all owners of a key at the same time.
const DELETES: &[(FaultKind, u32)] = &[
    (FaultKind::Owners, 2),
    (FaultKind::CutOwners, 2),
    (FaultKind::Restart, 2),
    (FaultKind::Kill, 3),
    (FaultKind::Power, 3),
    (FaultKind::PowerSome, 1),
    (FaultKind::PowerAll, 1),
    (FaultKind::Pause, 2),
    (FaultKind::Reset, 2),
    (FaultKind::OneWay, 3),
    (FaultKind::Pair, 2),
    (FaultKind::Split, 2),
    (FaultKind::Slow, 4),
    (FaultKind::SlowDisk, 3),
    (FaultKind::Jump, 2),
    (FaultKind::Drift, 1),
];

/// Owners are cut off, and links are slow or cut in one direction. No process ends.
pub const CUTS: &[(FaultKind, u32)] =
    &[(FaultKind::CutOwners, 8), (FaultKind::Slow, 1), (FaultKind::OneWay, 1)];

/// All kinds of faults.
const STORM: &[(FaultKind, u32)] = &[
    (FaultKind::Restart, 4),
    (FaultKind::Kill, 6),
    (FaultKind::Power, 6),
    (FaultKind::PowerSome, 2),
    (FaultKind::PowerAll, 2),
    (FaultKind::Pause, 6),
    (FaultKind::Reset, 4),
    (FaultKind::OneWay, 8),
    (FaultKind::Pair, 6),
    (FaultKind::Split, 6),
    (FaultKind::Slow, 6),
    (FaultKind::SlowDisk, 4),
    (FaultKind::Jump, 6),
    (FaultKind::Drift, 2),
    (FaultKind::Owners, 2),
    (FaultKind::CutOwners, 4),
    (FaultKind::Full, 4),
    (FaultKind::Rot, 4),
    (FaultKind::Lost, 1),
    (FaultKind::Unsynced, 5),
    (FaultKind::Operators, 4),
];

/// The weight of each kind.
pub fn weights(faults: &[(FaultKind, u32)]) -> [u32; KINDS] {
    let mut weights = [0; KINDS];
    for (kind, weight) in faults {
        weights[*kind as usize] = *weight;
    }
    weights
}
