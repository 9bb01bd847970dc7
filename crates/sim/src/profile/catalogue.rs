//! The profiles, their names, and how many seeds of each the tests run.

use crate::{
    apps::history::Health,
    random::{chance, stream},
};
use clockwise_core::protocol::request::Level;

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
    /// Servers evict keys that clients keep writing, under faults of servers and links.
    Eviction,
    /// Applications at the sloppy level on three servers, under faults of servers and links.
    AppsThree,
    /// Like `AppsThree`, with more servers than replicas, and layout changes.
    AppsFive,
    /// Applications at the sloppy level, and no fault: no outcome may be unknown.
    AppsHealthy,
    /// Like `AppsHealthy`, during a rolling restart.
    AppsRestarts,
    /// Applications at the default levels, with keys that expire, on 3 to 9 servers. No fault: no outcome may be unknown.
    DefaultsHealthy,
    /// Like `DefaultsHealthy`, under faults of servers and links.
    DefaultsFaults,
    /// Like `DefaultsFaults`, while single clocks and all clocks step by seconds.
    DefaultsClocks,
    /// Like `DefaultsFaults`, while slots move and servers join, leave and are replaced.
    DefaultsLayout,
    /// Like `DefaultsFaults`, under all kinds of faults together.
    DefaultsStorm,
    /// Writes and reads race on a few keys at the default levels, while links are slow or servers lose their power.
    DefaultsRaces,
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
    /// Transactions across slots beside plain writes, under faults of servers, links and clocks, and layout changes.
    CommandsAcross,
    /// Redis commands on any keys of two namespaces and of the sharded keyspace, and no fault.
    NamespacesHealthy,
    /// Namespaces on three servers, under faults of servers, links and clocks.
    NamespacesThree,
    /// Like `NamespacesThree`, with more servers than replicas, and layout changes.
    NamespacesFive,
    /// Namespaces while servers join, leave and are replaced, under faults.
    NamespacesMembers,
    /// Namespaces move among seven servers, also to all new owners, under faults.
    NamespacesMoves,
    /// The same moves, and no fault: no outcome may be unknown.
    NamespacesCalmMoves,
    /// Namespaces under all kinds of faults, most often those of disks: full, slow, rotting or lost, and failed syncs.
    NamespacesStorm,
    /// Local reads, with drifting clocks and changes of the mode, under faults. A third of the seeds has layout changes.
    NamespacesLeases,
    /// Pauses that stop the clock, with and without leases.
    NamespacesFrozen,
    /// Another profile without namespaces, which the seed chooses, with consumers of a change feed.
    Feeds,
    /// The same for the profiles of namespaces.
    NamespacesFeeds,
}

/// How many seeds of each profile the tests run, from 1 on.
pub const TESTED: [(Profile, u64); 49] = [
    (Profile::Calm, 30),
    (Profile::Network, 100),
    (Profile::Crash, 100),
    (Profile::Clock, 100),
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
    (Profile::Eviction, 30),
    (Profile::AppsThree, 150),
    (Profile::AppsFive, 100),
    (Profile::AppsHealthy, 100),
    (Profile::AppsRestarts, 40),
    (Profile::DefaultsHealthy, 20),
    (Profile::DefaultsFaults, 70),
    (Profile::DefaultsClocks, 60),
    (Profile::DefaultsLayout, 40),
    (Profile::DefaultsStorm, 20),
    (Profile::DefaultsRaces, 60),
    (Profile::BatchesHealthy, 30),
    (Profile::BatchesThree, 100),
    (Profile::BatchesFive, 30),
    (Profile::BatchesLayout, 40),
    (Profile::BatchesDeletes, 10),
    (Profile::BatchesStorm, 40),
    (Profile::BatchesMembers, 20),
    (Profile::CommandsHealthy, 40),
    (Profile::CommandsThree, 80),
    (Profile::CommandsFive, 80),
    (Profile::CommandsSlow, 20),
    (Profile::CommandsMembers, 10),
    (Profile::CommandsAcross, 60),
    (Profile::NamespacesHealthy, 200),
    (Profile::NamespacesThree, 406),
    (Profile::NamespacesFive, 140),
    (Profile::NamespacesMembers, 40),
    (Profile::NamespacesMoves, 50),
    (Profile::NamespacesCalmMoves, 40),
    (Profile::NamespacesStorm, 140),
    (Profile::NamespacesLeases, 60),
    (Profile::NamespacesFrozen, 20),
    (Profile::Feeds, 120),
    (Profile::NamespacesFeeds, 60),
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

    /// The profiles through which consecutive seeds cycle. Those of `defaults` and `feeds` come three times, and those of namespaces repeat until they
    /// are a third.
    pub fn mix() -> Vec<Profile> {
        let (namespaces, mut mix): (Vec<_>, Vec<_>) =
            Profile::ALL.into_iter().partition(|it| it.has_namespaces());
        mix.extend(
            Profile::ALL.repeat(2).into_iter().filter(|it| it.has_defaults() || *it == Profile::Feeds),
        );
        let count = mix.len().div_ceil(2);
        mix.extend(namespaces.into_iter().cycle().take(count));
        mix
    }

    /// The profile of a seed. Plans depend on remainders of the seed. So each cycle is shifted, or a profile would always get the same ones.
    pub fn in_turn(profiles: &[Profile], seed: u64) -> Profile {
        let count = profiles.len() as u64;
        profiles[(seed.wrapping_add(seed / count) % count) as usize]
    }

    /// Whether consumers read change feeds.
    pub fn has_feeds(self) -> bool {
        matches!(self, Profile::Feeds | Profile::NamespacesFeeds)
    }

    /// The profile that gives a seed its clients and faults.
    pub fn base(self, seed: u64) -> Profile {
        let fits = |it: &Profile| !it.has_feeds() && it.has_namespaces() == self.has_namespaces();
        let all = Vec::from_iter(Profile::ALL.into_iter().filter(fits));
        if self.has_feeds() { Profile::in_turn(&all, seed) } else { self }
    }

    /// Which faults its servers and links have. A layout change is no fault.
    pub fn health(self) -> Health {
        match self {
            Profile::AppsHealthy
            | Profile::DefaultsHealthy
            | Profile::BatchesHealthy
            | Profile::CommandsHealthy
            | Profile::NamespacesHealthy
            | Profile::CommandsMembers
            | Profile::NamespacesCalmMoves => Health::Healthy,
            Profile::AppsRestarts => Health::Restarts,
            _ => Health::Faults,
        }
    }

    /// Whether its clients are applications.
    pub fn has_apps(self) -> bool {
        self.name().starts_with("apps-") || self.has_defaults()
    }

    /// Whether its clients are applications at the default levels.
    pub fn has_defaults(self) -> bool {
        self.name().starts_with("defaults-")
    }

    /// The level of the Redis clients and probes of a seed. The clients of single keys choose a level for each request.
    pub fn level(self, seed: u64) -> Level {
        let sloppy_per_mille = match self {
            _ if self.has_feeds() => return self.base(seed).level(seed),
            // Only here do commands meet stand-ins often.
            Profile::CommandsFive => 500,
            _ if self.has_defaults() || self.has_namespaces() => 0,
            _ if self.has_commands() || self.has_batches() => 250,
            _ => 1_000,
        };
        if chance(&mut stream(seed, "level", 0), sloppy_per_mille) { Level::SLOPPY } else { Level::DEFAULT }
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
            Profile::Eviction => "eviction",
            Profile::AppsThree => "apps-three",
            Profile::AppsFive => "apps-five",
            Profile::AppsHealthy => "apps-healthy",
            Profile::AppsRestarts => "apps-restarts",
            Profile::DefaultsHealthy => "defaults-healthy",
            Profile::DefaultsFaults => "defaults-faults",
            Profile::DefaultsClocks => "defaults-clocks",
            Profile::DefaultsLayout => "defaults-layout",
            Profile::DefaultsStorm => "defaults-storm",
            Profile::DefaultsRaces => "defaults-races",
            Profile::BatchesHealthy => "batches-healthy",
            Profile::BatchesThree => "batches-three",
            Profile::BatchesFive => "batches-five",
            Profile::BatchesLayout => "batches-layout",
            Profile::BatchesDeletes => "batches-deletes",
            Profile::BatchesStorm => "batches-storm",
            Profile::BatchesMembers => "batches-members",
            Profile::CommandsHealthy => "commands-healthy",
            Profile::CommandsThree => "commands-three",
            Profile::CommandsFive => "commands-five",
            Profile::CommandsSlow => "commands-slow",
            Profile::CommandsMembers => "commands-members",
            Profile::CommandsAcross => "commands-across",
            Profile::NamespacesHealthy => "namespaces-healthy",
            Profile::NamespacesThree => "namespaces-three",
            Profile::NamespacesFive => "namespaces-five",
            Profile::NamespacesMembers => "namespaces-members",
            Profile::NamespacesMoves => "namespaces-moves",
            Profile::NamespacesCalmMoves => "namespaces-calm-moves",
            Profile::NamespacesStorm => "namespaces-storm",
            Profile::NamespacesLeases => "namespaces-leases",
            Profile::NamespacesFrozen => "namespaces-frozen",
            Profile::Feeds => "feeds",
            Profile::NamespacesFeeds => "namespaces-feeds",
        }
    }

    /// The profile with this name.
    pub fn parse(name: &str) -> Option<Profile> {
        Profile::ALL.into_iter().find(|profile| profile.name() == name)
    }
}
