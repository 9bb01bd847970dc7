//! What a server reports on itself (rule R106).

/// How long work has waited in a shard, in milliseconds. `None`: there was nothing to measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Waits {
    /// The longest delay of a tick.
    pub cpu_ms: Option<u64>,
    /// The longest wait for the commit log or for a record.
    pub disk_ms: Option<u64>,
    /// The median round trip to the peers in the same data centre.
    pub network_ms: Option<u64>,
}

/// The verdict on a running server, from best to worst (rule R106).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Fitness {
    /// Nothing is wrong.
    #[default]
    Fit,
    /// Work waits much longer there than at its peers.
    Slow,
    /// It cannot finish proposals: its log has stalled, or it stops.
    Blocked,
    /// It lacks data of its slots, and fetches that from the other owners.
    Behind,
    /// Most of its links wait for retransmissions again and again.
    PacketLoss,
    /// Its disk makes no progress.
    HungDisk,
}

impl Fitness {
    /// All verdicts, from best to worst.
    pub const ALL: [Fitness; 6] = [
        Fitness::Fit,
        Fitness::Slow,
        Fitness::Blocked,
        Fitness::Behind,
        Fitness::PacketLoss,
        Fitness::HungDisk,
    ];

    /// The verdict for the routing map, Sentinel and health checks. A slow or blocked server keeps its clients: these verdicts come and
    /// go within seconds, and to move clients costs more than to move proposals.
    #[must_use]
    pub fn for_clients(self) -> Fitness {
        if self < Fitness::Behind { Fitness::Fit } else { self }
    }

    /// The name in reports and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Fitness::Fit => "fit",
            Fitness::Slow => "slow",
            Fitness::Blocked => "blocked",
            Fitness::Behind => "behind",
            Fitness::PacketLoss => "packet_loss",
            Fitness::HungDisk => "hung_disk",
        }
    }
}

/// The verdict on a server or on some of its shards, and their backlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FitnessReport {
    /// The verdict.
    pub fitness: Fitness,
    /// The owned slots that await a resync or a rebuild.
    pub backlog_slots: u32,
}

impl FitnessReport {
    /// With the verdict [for clients](Fitness::for_clients).
    #[must_use]
    pub fn for_clients(self) -> FitnessReport {
        FitnessReport { fitness: self.fitness.for_clients(), ..self }
    }

    /// The report for the shards of both reports.
    #[must_use]
    pub fn combine(self, other: FitnessReport) -> FitnessReport {
        FitnessReport {
            fitness: self.fitness.max(other.fitness),
            backlog_slots: self.backlog_slots.saturating_add(other.backlog_slots),
        }
    }
}

/// What a shard tells its peers with each answer to a ping, and when the verdict changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SelfReport {
    /// On its whole server.
    pub verdict: FitnessReport,
    /// Its recent waits, with which the receiver compares its own.
    pub waits: Waits,
    /// It knows that its answers may be late, so they say nothing about the receiver's network.
    pub is_delayed: bool,
    /// Its disk is full (rule R42).
    pub is_full: bool,
    /// Its disk is too full even for deletes.
    pub is_exhausted: bool,
}
