//! Fault profiles: which faults a run has, and how often. Profile and seed decide the plan, and the plan decides the
//! run.

mod apps;
mod batches;
mod commands;
pub mod faults;

use crate::{
    apps::Workload,
    batches::BatchWork,
    network::Style,
    random::{chance, stream},
    workload::Shares,
};
use clockwise_core::{
    bug::Bug,
    eviction::{Eviction, Quota},
    gossip::ProtocolLevel,
    hints::HintBudget,
    layout::Placement,
    shard::{Capacity, Rmw},
};
use fastrand::Rng;
use faults::{CUTS, KINDS, LASTS_US, LONG_US, weights};

/// A fault profile: what a run is mostly about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Profile {
    /// Clean restarts, short pauses and reset links.
    Calm,
    /// Cuts, partitions, slow, lossy and duplicating links.
    Network,
    /// Kills and power cuts of one, some and all servers, slow disks.
    Crash,
    /// Skewed, drifting and jumping wall clocks over slow links.
    Clock,
    /// Slots move to other servers again and again, also with one or two owners, under faults of single servers and links.
    Layout,
    /// Servers join, leave and are replaced, under faults of single servers and links.
    Members,
    /// Two data centres that are cut off from each other again and again, under faults of single servers. Clients use the
    /// servers of one of them.
    DataCentres,
    /// The faults of the profiles `calm`, `network`, `crash` and `clock` together, and layout changes.
    Everything,
    /// All owners of a key are down or cut off at the same time, again and again, so that stand-ins take the writes.
    StandIn,
    /// Read-modify-writes, under faults of servers, links and clocks, and layout changes.
    Decide,
    /// Many kinds of faults, each for many seconds: gossip declares servers down and takes them back.
    Long,
    /// For more than a minute, keys are deleted, left alone until they are collected, and written again.
    Deletes,
    /// Bits flip in the files of one server, again and again, while others are killed and cut off.
    Rot,
    /// All kinds of faults together, including disks that rot or get lost, on five or seven servers.
    Storm,
    /// A rolling upgrade from release 0.1 or 0.2, under faults of servers and links.
    Upgrade,
    /// Servers evict keys that clients keep writing, under faults of servers and links.
    Eviction,
    /// Applications at the default level on three servers, under faults of servers and links.
    AppsThree,
    /// Like `AppsThree`, with more servers than replicas, and layout changes.
    AppsFive,
    /// Applications at a strict level on three or five servers, under the same faults.
    AppsStrict,
    /// Applications at the default level, and no fault: no outcome may be unknown.
    AppsHealthy,
    /// Like `AppsHealthy`, during a rolling restart.
    AppsRestarts,
    /// Applications during a rolling upgrade from release 0.2, under faults of servers and links.
    AppsUpgrade,
    /// Batches and large collections, and no fault: no outcome may be unknown.
    BatchesHealthy,
    /// Batches on three servers, under faults of servers and links.
    BatchesThree,
    /// Like `BatchesThree`, with five owners.
    BatchesFive,
    /// Batches while their slots move, under faults of servers and links. A server loses its disk.
    BatchesLayout,
    /// Batches on keys that are left alone until their deletes are collected.
    BatchesDeletes,
    /// Batches under all kinds of faults together.
    BatchesStorm,
    /// Batches while servers join, leave and are replaced.
    BatchesMembers,
    /// Batches during a rolling upgrade from release 0.4, under faults of servers and links.
    BatchesUpgrade,
    /// Redis commands within and across slots, and no fault: no request may have an unknown outcome.
    CommandsHealthy,
    /// Redis commands on three servers, under partitions, reset links and crashes.
    CommandsThree,
    /// Like `CommandsThree`, with more servers than replicas.
    CommandsFive,
    /// Redis commands while servers, links and disks are slow.
    CommandsSlow,
    /// Redis commands while servers join and leave: no outcome may be unknown.
    CommandsMembers,
    /// Redis commands on any keys of two namespaces and of the sharded keyspace, and no fault.
    NamespacesHealthy,
    /// Namespaces on three servers, under faults of servers, links and clocks.
    NamespacesThree,
    /// Like `NamespacesThree`, with more servers than replicas, and layout changes.
    NamespacesFive,
    /// Namespaces while servers join, leave and are replaced, under faults.
    NamespacesMembers,
    /// Namespaces during a rolling upgrade from release 0.4, under faults of servers and links.
    NamespacesUpgrade,
    /// Namespaces move among seven servers, also to all new owners, under faults.
    NamespacesMoves,
    /// The same moves, and no fault: no outcome may be unknown.
    NamespacesCalmMoves,
}

/// How many seeds of each profile the tests run, from 1 on. `clock` has many because few of its seeds need
/// the second round of a plain write.
pub const TESTED: [(Profile, u64); 42] = [
    (Profile::Calm, 30),
    (Profile::Network, 100),
    (Profile::Crash, 100),
    (Profile::Clock, 160),
    (Profile::Layout, 40),
    (Profile::Members, 60),
    (Profile::DataCentres, 20),
    (Profile::Everything, 50),
    (Profile::StandIn, 162),
    (Profile::Decide, 20),
    (Profile::Long, 20),
    (Profile::Deletes, 30),
    (Profile::Rot, 20),
    (Profile::Storm, 188),
    (Profile::Upgrade, 20),
    (Profile::Eviction, 30),
    (Profile::AppsThree, 150),
    (Profile::AppsFive, 100),
    (Profile::AppsStrict, 60),
    (Profile::AppsHealthy, 100),
    (Profile::AppsRestarts, 40),
    (Profile::AppsUpgrade, 20),
    (Profile::BatchesHealthy, 30),
    (Profile::BatchesThree, 100),
    (Profile::BatchesFive, 30),
    (Profile::BatchesLayout, 40),
    (Profile::BatchesDeletes, 10),
    (Profile::BatchesStorm, 40),
    (Profile::BatchesMembers, 20),
    (Profile::BatchesUpgrade, 12),
    (Profile::CommandsHealthy, 40),
    (Profile::CommandsThree, 80),
    (Profile::CommandsFive, 80),
    (Profile::CommandsSlow, 20),
    (Profile::CommandsMembers, 10),
    (Profile::NamespacesHealthy, 12),
    (Profile::NamespacesThree, 32),
    (Profile::NamespacesFive, 24),
    (Profile::NamespacesMembers, 8),
    (Profile::NamespacesUpgrade, 12),
    (Profile::NamespacesMoves, 12),
    (Profile::NamespacesCalmMoves, 8),
];

impl Profile {
    /// How many seeds of the profile the tests run.
    pub fn tested(self) -> u64 {
        TESTED.iter().find(|(profile, _)| *profile == self).map_or(0, |(_, seeds)| *seeds)
    }

    /// All profiles.
    pub const ALL: [Profile; TESTED.len()] = {
        let (mut all, mut at) = ([Profile::Calm; TESTED.len()], 0);
        while at < all.len() {
            all[at] = TESTED[at].0;
            at += 1;
        }
        all
    };

    /// Whether its clients are applications.
    pub fn has_apps(self) -> bool {
        self.name().starts_with("apps-")
    }

    /// Whether its clients use batches.
    pub fn has_batches(self) -> bool {
        self.name().starts_with("batches-")
    }

    /// Whether its clients send Redis commands.
    pub fn has_commands(self) -> bool {
        self.name().starts_with("commands-") || self.has_namespaces()
    }

    /// Whether its clients send their commands to namespaces.
    pub fn has_namespaces(self) -> bool {
        self.name().starts_with("namespaces-")
    }

    /// Whether its layout changes move namespaces, and nothing else.
    pub fn moves_namespaces(self) -> bool {
        matches!(self, Profile::NamespacesMoves | Profile::NamespacesCalmMoves)
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Profile::Calm => "calm",
            Profile::Network => "network",
            Profile::Crash => "crash",
            Profile::Clock => "clock",
            Profile::Layout => "layout",
            Profile::Members => "members",
            Profile::DataCentres => "data-centres",
            Profile::Everything => "everything",
            Profile::StandIn => "stand-in",
            Profile::Decide => "decide",
            Profile::Long => "long",
            Profile::Rot => "rot",
            Profile::Storm => "storm",
            Profile::Deletes => "deletes",
            Profile::Upgrade => "upgrade",
            Profile::Eviction => "eviction",
            Profile::AppsUpgrade => "apps-upgrade",
            Profile::AppsThree => "apps-three",
            Profile::AppsFive => "apps-five",
            Profile::AppsStrict => "apps-strict",
            Profile::AppsHealthy => "apps-healthy",
            Profile::AppsRestarts => "apps-restarts",
            Profile::BatchesHealthy => "batches-healthy",
            Profile::BatchesThree => "batches-three",
            Profile::BatchesFive => "batches-five",
            Profile::BatchesLayout => "batches-layout",
            Profile::BatchesDeletes => "batches-deletes",
            Profile::BatchesStorm => "batches-storm",
            Profile::BatchesMembers => "batches-members",
            Profile::BatchesUpgrade => "batches-upgrade",
            Profile::CommandsHealthy => "commands-healthy",
            Profile::CommandsThree => "commands-three",
            Profile::CommandsFive => "commands-five",
            Profile::CommandsSlow => "commands-slow",
            Profile::CommandsMembers => "commands-members",
            Profile::NamespacesHealthy => "namespaces-healthy",
            Profile::NamespacesThree => "namespaces-three",
            Profile::NamespacesFive => "namespaces-five",
            Profile::NamespacesMembers => "namespaces-members",
            Profile::NamespacesUpgrade => "namespaces-upgrade",
            Profile::NamespacesMoves => "namespaces-moves",
            Profile::NamespacesCalmMoves => "namespaces-calm-moves",
        }
    }

    /// The profile with this name.
    pub fn parse(name: &str) -> Option<Profile> {
        Profile::ALL.into_iter().find(|profile| profile.name() == name)
    }
}

/// Everything about a run that is fixed before it begins.
#[derive(Clone, Debug)]
pub struct RunPlan {
    /// The seed of all random choices.
    pub seed: u64,
    /// Which faults happen.
    pub profile: Profile,
    /// The injected bug.
    pub bug: Bug,
    /// How many shards the processes of each server have.
    pub shards: Vec<u16>,
    /// How many of the servers are not members at first, and wait to be added.
    pub spares: usize,
    /// How many data centres the clients are spread over. If there are several, network splits separate them.
    pub dcs: usize,
    /// How many data centres the servers are spread over, round-robin.
    pub places: usize,
    /// N, the number of replicas.
    pub replicas: u8,
    /// The placement of the first layout.
    pub placement: Placement,
    /// How the network behaves.
    pub style: Style,
    /// How many clients there are.
    pub clients: usize,
    /// The least number of client operations.
    pub operations: u64,
    /// The least number of faults.
    pub faults: u64,
    /// Longest time between an answer and the client's next operation.
    pub think_us: u64,
    /// Longest time between two faults.
    pub gap_us: u64,
    /// Longest time that a fault lasts.
    pub lasts_us: u64,
    /// Per mille of faults that may last as long as in the profile `long`.
    pub long_per_mille: u32,
    /// The largest error of a wall clock, apart from the jumps in `beyond_per_mille`.
    pub skew_us: u64,
    /// Per mille of wall clock jumps that may exceed `skew_us`.
    pub beyond_per_mille: u32,
    /// How often each kind of fault happens, in relation to the others.
    pub weights: [u32; KINDS],
    /// How operations are spread over keys and levels.
    pub shares: Shares,
    /// Whether every level is at least a majority. A write that only a minority has acknowledged may be lost with an
    /// old layout or a damaged disk.
    pub majorities: bool,
    /// Per mille of causal writes that are blind: they have no context.
    pub blind_per_mille: u32,
    /// Whether every lookup waits for the disk, even if the record is in memory.
    pub cold: bool,
    /// Whether servers run anti-entropy.
    pub anti_entropy: bool,
    /// Whether servers collect what is deleted or expired.
    pub gc: bool,
    /// Whether the run ends only when everything deleted or expired is collected.
    pub awaits_collection: bool,
    /// Keys take turns: each is used for this long, then left alone for twice as long. With 0 all keys are used all the
    /// time.
    pub turn_us: u64,
    /// Shortest and longest time that a sync of the log takes.
    pub sync_us: (u64, u64),
    /// The most bytes of hints that a shard holds.
    pub hints: HintBudget,
    /// The capacities of each shard's in-memory tables, such as operations and Paxos promises.
    pub capacity: Capacity,
    /// How read-modify-writes take effect.
    pub rmw: Rmw,
    /// The level of the program with which the servers begin, if they are upgraded during the run.
    pub upgrade_from: Option<ProtocolLevel>,
    /// Which keys servers evict. If any, the users of a cache take the place of the clients.
    pub eviction: Eviction,
    /// The size limit of a further namespace, which is written and backed up during the faults.
    pub quota: Option<Quota>,
    /// The routing maps of the servers.
    pub maps: Maps,
    /// What applications do, if they take the place of the clients.
    pub apps: Option<Workload>,
    /// What the clients of batches do, if they take the place of the clients.
    pub batches: Option<BatchWork>,
}

/// The routing maps of the servers. They name the Paxos proposer of each slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Maps {
    /// There is no map, so the first owner proposes.
    None,
    /// All servers have the same map.
    Same,
    /// Each server has another map, as while they disagree on who is up. So proposers compete.
    Different,
}

/// The speed of the events in a profile.
struct Tempo {
    /// How many times longer than usual clients wait between operations.
    think: u64,
    /// How many times longer than usual the time between faults is.
    gaps: u64,
    /// Longest time that a fault lasts.
    lasts_us: u64,
}

impl Tempo {
    /// Long faults, and keys that are left alone for a while, need longer runs. So clients wait longer between
    /// operations.
    fn of(profile: Profile, deletes: bool, cuts_only: bool) -> Tempo {
        match profile {
            Profile::Storm if !deletes => Tempo { think: 1, gaps: 2, lasts_us: LASTS_US },
            Profile::Long => Tempo { think: 8, gaps: 8, lasts_us: LONG_US },
            _ if deletes => Tempo { think: 30, gaps: 10, lasts_us: LASTS_US },
            _ if cuts_only => Tempo { think: 1, gaps: 3, lasts_us: LASTS_US },
            _ => Tempo { think: 1, gaps: 1, lasts_us: LASTS_US },
        }
    }
}

/// How many servers can join during a run of `members`.
const SPARES: usize = 5;
/// How many client operations a seed has.
pub const OPERATIONS: u64 = 1_000;
/// How many faults a seed has.
pub const FAULTS: u64 = 10;

impl RunPlan {
    /// The plan of a seed.
    pub fn new(profile: Profile, seed: u64, bug: Bug) -> RunPlan {
        let mut rng = stream(seed, "plan", 0);
        let (servers, replicas) = size(profile, seed, &mut rng);
        // In half of these seeds no process ends, so that everything depends on what a stand-in remembers.
        let cuts_only = profile == Profile::StandIn && seed % 4 < 2;
        let storm = profile == Profile::Storm;
        // One in eight seeds of `storm` also leaves keys alone for long enough to be collected during the run.
        let deletes =
            matches!(profile, Profile::Deletes | Profile::BatchesDeletes) || storm && seed.is_multiple_of(8);
        let pace = Tempo::of(profile, deletes, cuts_only);
        let plan = RunPlan {
            seed,
            profile,
            bug,
            shards: (0..servers).map(|_| rng.u16(1..=3)).collect(),
            spares: if profile == Profile::Members { SPARES } else { 0 },
            dcs: if profile == Profile::DataCentres { 2 } else { 1 },
            places: if matches!(profile, Profile::DataCentres | Profile::Layout) { 2 } else { 1 },
            replicas,
            placement: [Placement::Hashed, Placement::Allocated][stream(seed, "placement", 0).usize(..2)],
            style: style(profile, seed, &mut rng),
            clients: rng.usize(6..=14),
            operations: if profile == Profile::StandIn { OPERATIONS * 3 / 2 } else { OPERATIONS },
            faults: FAULTS,
            think_us: 1_000 * rng.u64(5..=60) * pace.think,
            gap_us: 1_000 * pace.gaps * rng.u64(150..=450),
            lasts_us: pace.lasts_us,
            long_per_mille: if storm { 100 } else { 0 },
            // Each clock is at most this far off, so two clocks are at most 500 ms apart.
            skew_us: if chance(&mut rng, 700) || profile == Profile::Clock { 250_000 } else { 1_000 },
            beyond_per_mille: match profile {
                Profile::Clock | Profile::NamespacesThree | Profile::NamespacesFive => 300,
                Profile::Storm => 50,
                _ => 0,
            },
            weights: weights(if cuts_only { CUTS } else { profile.faults() }),
            shares: shares(profile, seed, &mut rng),
            majorities: matches!(
                profile,
                Profile::Layout | Profile::Members | Profile::DataCentres | Profile::Rot | Profile::Storm
            ),
            blind_per_mille: if profile == Profile::StandIn { 650 } else { 0 },
            cold: false,
            sync_us: [(200, 2_000), (1_000, 20_000)][rng.usize(0..2)],
            // With anti-entropy, replicas seldom differ so much that a plain write is beaten. So most seeds of `clock`
            // run without it.
            anti_entropy: (rng.bool() || deletes || storm)
                && (profile != Profile::Clock || seed.is_multiple_of(3)),
            gc: true,
            awaits_collection: deletes || storm,
            turn_us: if deletes { 12_000_000 } else { 0 },
            hints: budget(profile, seed),
            capacity: Capacity::default(),
            rmw: Rmw::Linearizable,
            upgrade_from: upgrade_from(profile, seed),
            eviction: Eviction::None,
            quota: None,
            maps: Maps::None,
            apps: None,
            batches: None,
        };
        for_its_clients(plan)
    }

    /// The plan of a cluster in which nothing happens unless a test does it. Clocks are right, links and disks are
    /// fast, and each server has one shard.
    pub fn quiet(servers: usize, bug: Bug) -> RunPlan {
        let style = Style {
            delay_low_us: 200,
            delay_high_us: 200,
            straggle_per_mille: 0,
            drop_per_mille: 0,
            double_per_mille: 0,
            ordered: true,
            lingers: false,
            budget: 4_096,
            answer_budget: 0,
        };
        RunPlan {
            shards: vec![1; servers],
            spares: 0,
            replicas: 3,
            placement: Placement::Hashed,
            style,
            anti_entropy: false,
            gc: false,
            clients: 0,
            skew_us: 0,
            beyond_per_mille: 0,
            sync_us: (300, 300),
            ..RunPlan::new(Profile::Calm, 1, bug)
        }
    }
}

/// Adapts a plan to the kind of clients that its profile has.
fn for_its_clients(plan: RunPlan) -> RunPlan {
    match plan.profile {
        Profile::Upgrade => RunPlan { gap_us: 2 * plan.gap_us, placement: Placement::Hashed, ..plan },
        Profile::Eviction => RunPlan {
            gap_us: 3 * plan.gap_us,
            eviction: if plan.seed.is_multiple_of(2) { Eviction::All } else { Eviction::Volatile },
            rmw: if plan.seed.is_multiple_of(5) { Rmw::Available } else { Rmw::Linearizable },
            ..plan
        },
        profile if profile.has_apps() => apps::plan(plan),
        profile if profile.has_batches() => batches::plan(apps::plan(plan)),
        profile if profile.has_commands() => commands::plan(apps::plan(plan)),
        _ => plan,
    }
}

/// Applications need read-modify-writes, which V1 lacks.
fn upgrade_from(profile: Profile, seed: u64) -> Option<ProtocolLevel> {
    match profile {
        Profile::Upgrade if seed.is_multiple_of(2) => Some(ProtocolLevel::V1),
        Profile::Upgrade | Profile::AppsUpgrade => Some(ProtocolLevel::V2),
        Profile::BatchesUpgrade | Profile::NamespacesUpgrade => Some(ProtocolLevel::V10),
        _ => None,
    }
}

/// How many servers there are, and how many replicas of a key.
fn size(profile: Profile, seed: u64, rng: &mut Rng) -> (usize, u8) {
    let servers = match rng.u32(0..10) {
        0..=3 => 3,
        4..=5 => 4,
        6..=8 => 5,
        _ => rng.usize(6..=7),
    };
    let servers = match profile {
        Profile::Layout => 5,
        Profile::Members => 4 + SPARES,
        Profile::DataCentres => 6,
        Profile::StandIn | Profile::Long | Profile::Storm => 5 + 2 * (seed % 2) as usize,
        // Three servers have no stand-ins. Then plain writes at sloppy majorities promise more.
        Profile::Clock if !seed.is_multiple_of(3) => 3,
        _ => servers,
    };
    let fixed = matches!(
        profile,
        Profile::Layout
            | Profile::Members
            | Profile::DataCentres
            | Profile::StandIn
            | Profile::Long
            | Profile::Storm
    );
    let replicas = match profile {
        // With few owners a layout change often replaces all of them.
        Profile::Layout | Profile::Members => 1 + (seed % 3) as u8,
        Profile::DataCentres => 4 + (seed % 3) as u8,
        _ if servers >= 5 && !fixed && chance(rng, 200) => 5,
        _ => 3,
    };
    (servers, replicas)
}

/// A third of the seeds of `stand-in` and `storm` have space for only a handful of hints.
fn budget(profile: Profile, seed: u64) -> HintBudget {
    match profile {
        Profile::StandIn | Profile::Storm if seed.is_multiple_of(3) => {
            HintBudget { target_bytes: 500, total_bytes: 1_000 }
        }
        _ => HintBudget::default(),
    }
}

fn style(profile: Profile, seed: u64, rng: &mut Rng) -> Style {
    let wild =
        matches!(profile, Profile::Network | Profile::Everything | Profile::Storm | Profile::BatchesStorm)
            && chance(rng, 350);
    Style {
        delay_low_us: 50,
        delay_high_us: [500, 3_000, 20_000][rng.usize(0..3)],
        straggle_per_mille: [0, 10, 50][rng.usize(0..3)],
        drop_per_mille: match wild {
            true => rng.u32(0..30),
            // A plain write from a server whose clock is behind is beaten only if that server missed other writes. So
            // frames must get lost.
            false if profile == Profile::Clock && !seed.is_multiple_of(3) => 60,
            false => 0,
        },
        double_per_mille: if wild { rng.u32(0..100) } else { 0 },
        ordered: !wild,
        lingers: profile == Profile::Storm,
        budget: if chance(rng, 200) { 16 } else { 512 },
        answer_budget: 0,
    }
}

fn shares(profile: Profile, seed: u64, rng: &mut Rng) -> Shares {
    match profile {
        Profile::Layout | Profile::Members => {
            Shares { shared: [2, 1, 0, 2, 2, 0, 0], own: 1, many_plain: false, deleted: false }
        }
        Profile::DataCentres => {
            Shares { shared: [1, 1, 0, 6, 3, 0, 0], own: 1, many_plain: false, deleted: false }
        }
        Profile::Deletes => {
            Shares { shared: [3, 3, 4, 0, 1, 0, 0], own: 1, many_plain: false, deleted: true }
        }
        Profile::Clock => Shares {
            shared: [1, 6, 1, 9, 1, 0, 0],
            own: 1,
            many_plain: !seed.is_multiple_of(3),
            deleted: false,
        },
        Profile::Decide => {
            Shares { shared: [0, 1, 0, 0, 0, 8, 4], own: 0, many_plain: false, deleted: false }
        }
        Profile::StandIn => {
            Shares { shared: [8, 1, 2, 1, 2, 0, 0], own: 1, many_plain: false, deleted: false }
        }
        _ => match rng.u32(0..4) {
            0 => Shares { shared: [0, 0, 0, 4, 3, 0, 0], own: 2, many_plain: false, deleted: false },
            1 => Shares { shared: [3, 3, 3, 0, 0, 0, 0], own: 2, many_plain: false, deleted: false },
            _ => Shares { shared: [3, 2, 2, 3, 3, 0, 0], own: 2, many_plain: false, deleted: false },
        },
    }
}
