//! The messages by which a server finds out that it is much slower than its peers, and tells them that, whom it does not reach, and
//! whether it is fit.

use crate::base::ids::MemberNumber;
use alloc::vec::Vec;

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

/// What keeps a shard from being a good proposer (rule R71).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reach {
    /// The members that do not answer the shard.
    pub unreached: Vec<MemberNumber>,
    /// The shard stops, or its log has stalled.
    pub steps_aside: bool,
}

impl Reach {
    /// Whether there is nothing to report.
    pub(crate) fn is_whole(&self) -> bool {
        self.unreached.is_empty() && !self.steps_aside
    }
}

/// The verdict on a running server, from best to worst (rule R106).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Fitness {
    /// Nothing is wrong.
    #[default]
    Fit,
    /// It lacks data of its slots, and fetches that from the other owners.
    Behind,
    /// Most of its links wait for retransmissions again and again.
    PacketLoss,
    /// Its disk makes no progress.
    HungDisk,
}

impl Fitness {
    /// All verdicts, from best to worst.
    pub const ALL: [Fitness; 4] = [Fitness::Fit, Fitness::Behind, Fitness::PacketLoss, Fitness::HungDisk];

    /// The name in reports and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Fitness::Fit => "fit",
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
    /// The report for the shards of both reports.
    #[must_use]
    pub fn combine(self, other: FitnessReport) -> FitnessReport {
        FitnessReport {
            fitness: self.fitness.max(other.fitness),
            backlog_slots: self.backlog_slots.saturating_add(other.backlog_slots),
        }
    }
}

/// A message about stragglers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StragglerMessage {
    /// Asks for the receiver's recent waits.
    Ask,
    /// The answer.
    Waits(Waits),
    /// The sender is a straggler.
    Avoid {
        /// For how long others should be preferred to it, in milliseconds.
        for_ms: u64,
    },
    /// The sender's report.
    Reach(Reach),
    /// Precedes the answer to a ping, and follows each change of the verdict.
    Verdict {
        /// Of the sender's whole server.
        report: FitnessReport,
        /// The sender knows that its answers may be late, so they say nothing about the receiver's network.
        is_delayed: bool,
    },
}
