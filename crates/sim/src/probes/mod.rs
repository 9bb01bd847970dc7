//! *Probes* are clients that a run has beside those of its profile. They send Redis commands in a database of their own.
//!
//! | file | owns |
//! |---|---|
//! | `calls` | runs their commands and requests in the servers |
//! | `outage`, `progress` | a lasting fault that leaves a majority, and the check that all kinds of commands succeed |
//! | `ledger` | writes during the faults, and what a snapshot must have of them |
//! | `increments` | a copy that is kept current from the changes between snapshots |
//! | `tenant` | sends these writes, takes snapshots, and checks a size limit |

mod calls;
mod increments;
mod ledger;
mod outage;
mod progress;
mod tenant;

pub use calls::{Calls, ProbeTarget};

use crate::{
    checkers::Violation,
    profile::{RunPlan, faults::FaultKind},
    random::stream,
    world::World,
};
use clockwise_core::{limits::FULL_GRACE_MS, shard::Capacity};
use fastrand::Rng;
use ledger::Ledger;
use progress::ProgressCheck;
use tenant::Tenant;

/// What the probes of a run have seen.
#[derive(Clone, Copy, Default, Debug)]
pub struct ProbeStats {
    /// Outages under which progress was checked.
    pub outages: u64,
    /// The longest time until a command succeeded.
    pub longest_us: u64,
    /// Snapshots that were read and checked.
    pub snapshots: u64,
    /// Slots of which only the changes were read.
    pub increments: u64,
    /// Writes that a size limit has refused.
    pub at_limit: u64,
}

impl ProbeStats {
    /// Adds another run.
    pub fn add(&mut self, other: ProbeStats) {
        self.outages += other.outages;
        self.longest_us = self.longest_us.max(other.longest_us);
        self.snapshots += other.snapshots;
        self.increments += other.increments;
        self.at_limit += other.at_limit;
    }
}

/// When the outage of a run begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Onset {
    /// The other faults end, and the majority must clear what they have left.
    AfterFaults,
    /// After the last reads, in a healthy cluster.
    AtTheEnd,
}

/// The probes of a run.
pub struct Probes {
    calls: Calls,
    rng: Rng,
    onset: Option<Onset>,
    ledger: Ledger,
    pub stats: ProbeStats,
    pub violations: Vec<Violation>,
}

impl Probes {
    /// Probes that have sent nothing yet.
    pub fn new(plan: &RunPlan) -> Probes {
        let mut rng = stream(plan.seed, "probes", 0);
        let has_batches = plan.profile.has_batches() || plan.profile.has_commands();
        // The small tables of promises that applications get have no room for a batch.
        let allows_batches = plan.capacity.promises == Capacity::default().promises;
        // An owner that has lost data or is being replaced would be a second fault.
        let has_all_owners = plan.spares == 0
            && !plan.profile.moves_namespaces()
            && [FaultKind::Lost, FaultKind::Rot].iter().all(|kind| plan.weights[*kind as usize] == 0);
        let onset = if has_batches && plan.faults > 0 && has_all_owners && rng.bool() {
            Some(Onset::AfterFaults)
        } else if has_batches || allows_batches && plan.seed % 4 == 1 {
            Some(Onset::AtTheEnd)
        } else {
            None
        };
        Probes {
            calls: Calls::new(rng.fork()),
            rng,
            onset,
            ledger: Ledger::default(),
            stats: ProbeStats::default(),
            violations: Vec::new(),
        }
    }

    /// If the plan has a size limit: writes and takes snapshots until the faults end, or until this time.
    pub fn during_faults(&mut self, world: &mut World, until_us: u64) {
        let tenant = Tenant::new(world, &mut self.calls, &mut self.ledger, self.rng.fork());
        self.violations.extend(tenant.and_then(|tenant| tenant.work(until_us).err()));
    }

    /// The faults have just ended.
    pub fn after_faults(&mut self, world: &mut World) {
        self.check_progress(Onset::AfterFaults, world);
    }

    /// The other clients have read all their keys.
    pub fn at_the_end(&mut self, world: &mut World) {
        if world.plan.weights[FaultKind::Full as usize] > 0 && world.broken.is_none() {
            // A server must first notice its free space, and the peers must miss its notice. Until then the fault lasts.
            world.run_for(2 * FULL_GRACE_MS * 1_000);
        }
        let tenant = Tenant::new(world, &mut self.calls, &mut self.ledger, self.rng.fork());
        self.violations.extend(tenant.and_then(|tenant| tenant.fill().err()));
        self.stats.snapshots = self.ledger.snapshots;
        self.stats.increments = self.ledger.copies.iter().map(|it| it.increments).sum();
        self.stats.at_limit = self.ledger.at_limit;
        self.check_progress(Onset::AtTheEnd, world);
    }

    fn check_progress(&mut self, onset: Onset, world: &mut World) {
        if self.onset != Some(onset) || world.broken.is_some() {
            return;
        }
        self.stats.outages += 1;
        match ProgressCheck::new(world, &mut self.calls, self.rng.fork()).run(onset == Onset::AtTheEnd) {
            Ok(longest_us) => self.stats.longest_us = longest_us,
            Err(what) => self.violations.push(Violation { checker: "progress", key: String::new(), what }),
        }
    }
}
