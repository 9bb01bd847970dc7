//! Fault profiles: which faults a run has, and how often. Profile and seed decide the plan, and the plan decides the
//! run.

mod apps;
mod batches;
mod catalogue;
mod commands;
mod defaults;
pub mod faults;

pub use catalogue::{Profile, TESTED};

use crate::{
    apps::Workload,
    batches::BatchWork,
    network::Style,
    random::{chance, stream},
    workload::Shares,
};
use clockwise_core::{
    bug::Bug,
    local::eviction::{Eviction, Quota},
    local::hints::HintBudget,
    placement::layout::Placement,
    protocol::request::Level,
    shard::Capacity,
};
use fastrand::Rng;
use faults::{CUTS, KINDS, LASTS_US, LONG_US, weights};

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
    /// The keys of the clients share so many hash tags, and clients soon leave their own keys alone. With 0, keys have no tags.
    pub hash_tags: usize,
    /// The level of Redis clients and of probes.
    pub level: Level,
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
    /// Which keys servers evict. If any, the users of a cache take the place of the clients.
    pub eviction: Eviction,
    /// The size limit of a further namespace, which is written and backed up during the faults.
    pub quota: Option<Quota>,
    /// Whether namespaces have local reads most of the time. Monotonic clocks then drift as far as leases allow.
    pub local_reads: bool,
    /// Whether a pause stops the monotonic clock too. Clients then accept no lease.
    pub freezes_clocks: bool,
    /// Whether consumers read a change feed of each keyspace.
    pub has_feeds: bool,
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
        let (has_feeds, profile) = (profile.has_feeds(), profile.base(seed));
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
                Profile::Clock
                | Profile::CommandsAcross
                | Profile::NamespacesThree
                | Profile::NamespacesFive => 300,
                Profile::Storm => 50,
                _ => 0,
            },
            weights: weights(if cuts_only { CUTS } else { profile.faults() }),
            shares: shares(profile, seed, &mut rng),
            hash_tags: 0,
            level: profile.level(seed),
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
            eviction: Eviction::None,
            quota: None,
            local_reads: profile == Profile::NamespacesLeases
                || profile == Profile::NamespacesFrozen && seed.is_multiple_of(2),
            freezes_clocks: profile == Profile::NamespacesFrozen,
            has_feeds,
            maps: Maps::None,
            apps: None,
            batches: None,
        };
        for_its_clients(plan)
    }

    /// Puts dozens of keys into each used slot, so that tiny pages and lists fill. Most are written seldom, because a later write
    /// would repair what a transfer has dropped.
    pub(crate) fn crowd_slots(&mut self) {
        let mut rng = stream(self.seed, "crowd", 0);
        self.hash_tags = rng.usize(1..=3);
        self.shares.many_plain |= chance(&mut rng, 300);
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
            level: Level::DEFAULT,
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
        Profile::Eviction => RunPlan {
            gap_us: 3 * plan.gap_us,
            eviction: if plan.seed.is_multiple_of(2) { Eviction::All } else { Eviction::Volatile },
            ..plan
        },
        profile if profile.has_defaults() => defaults::plan(apps::plan(plan)),
        profile if profile.has_apps() => apps::plan(plan),
        profile if profile.has_batches() => batches::plan(apps::plan(plan)),
        profile if profile.has_commands() => commands::plan(apps::plan(plan)),
        _ => plan,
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
    let wild = matches!(
        profile,
        Profile::Network
            | Profile::Everything
            | Profile::Storm
            | Profile::BatchesStorm
            | Profile::NamespacesStorm
    ) && chance(rng, 350);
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
