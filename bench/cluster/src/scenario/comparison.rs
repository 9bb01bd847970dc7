//! The rows of a comparison: two sides, and the figure that compares them.

use crate::{data::Data, load::Workload, system::Setup, topology::Access};

/// A system and its requests.
#[derive(Clone, Copy)]
pub struct Side {
    /// The servers.
    pub setup: Setup,
    /// Their keys.
    pub data: Data,
    /// The requests.
    pub workload: Workload,
    /// Whether reads are at R = 1.
    pub reads_one: bool,
    /// Whether the tables leave the page cache before each turn.
    pub is_cold: bool,
    /// Where the clients of [`Setup::Clusters`] send their requests.
    pub access: Access,
}

impl Side {
    /// A side whose reads are at a quorum.
    pub fn new(setup: Setup, data: Data, workload: impl Into<Workload>) -> Self {
        Self {
            setup,
            data,
            workload: workload.into(),
            reads_one: false,
            is_cold: false,
            access: Access::Plain,
        }
    }
}

/// What is computed from one turn of each side.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Figure {
    /// Operations per second of server CPU, of the first side over the second.
    PerCpu,
    /// Server CPU for an operation, of the first side over the second.
    Cost,
    /// The p99 latency at half of each side's top rate, of the first side over the second.
    Tail,
    /// The median latency of one client that sends without a pause, at its best server, of the first side over the second.
    OneClient,
    /// Operations per second, of the first side over the second.
    Rate,
}

impl Figure {
    /// The ratio for these microseconds of the sides.
    pub fn ratio(self, us: &[f64]) -> f64 {
        match self {
            Figure::PerCpu | Figure::Rate => us[1] / us[0],
            Figure::Cost | Figure::Tail | Figure::OneClient => us[0] / us[1],
        }
    }
}

/// One row of the results.
pub struct Comparison {
    /// The name, from which `--only` chooses.
    pub name: String,
    /// The two sides.
    pub sides: Vec<Side>,
    /// The ratio.
    pub figure: Figure,
    /// Requests in a batch.
    pub depth: u32,
    /// The bound for the ratio.
    pub target: Option<f64>,
    /// Seconds of a turn, unless `--turn` is given.
    pub turn_s: f64,
    /// Turns of each side, unless `--pairs` is given.
    pub pairs: u32,
}
