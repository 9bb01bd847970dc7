//! What the operator wants: the load that servers should have, and how many servers there may be.

use super::load::Resource;
use crate::limits::{
    MEMBERS, SCALE_COOL_DOWN_LEAST_MS, SCALE_COOL_DOWN_MOST_MS, SCALE_OPERATIONS, SCALE_SPARE_LEAST_PERMILLE,
    SCALE_SPARE_PERMILLE, SCALE_TARGET_LEAST, SCALE_TARGET_MOST,
};
use core::fmt;

/// The highest load that a server should have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Targets {
    /// Percent of the machine's cores.
    pub cpu_percent: u32,
    /// Percent of the memory for data.
    pub memory_percent: u32,
    /// Percent of the disk.
    pub disk_percent: u32,
    /// Client operations per second. `None`: no target.
    pub operations: Option<u32>,
}

/// A policy with checked values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    least: u16,
    most: u16,
    targets: Targets,
    cool_down_ms: u64,
    spare_permille: u32,
}

/// Which value of a policy is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BadPolicy {
    /// The minimum number of servers is 0.
    NoServers,
    /// The minimum number of servers is above the maximum.
    LeastAboveMost,
    /// More servers than a cluster can have.
    TooManyServers,
    /// The target for this resource.
    Target(Resource),
    /// The cool-down.
    CoolDown,
    /// The load below which a server may leave.
    Spare,
}

impl fmt::Display for BadPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BadPolicy::NoServers => f.write_str("the least number of servers is 0: it must be 1 or more"),
            BadPolicy::LeastAboveMost => {
                f.write_str("the least number of servers is above the highest: exchange them")
            }
            BadPolicy::TooManyServers => write!(f, "a cluster has at most {MEMBERS} servers"),
            BadPolicy::Target(Resource::Operations) => {
                write!(f, "the target for operations must be 1 to {SCALE_OPERATIONS} in a second")
            }
            BadPolicy::Target(resource) => {
                let name = match resource {
                    Resource::Cpu => "CPU",
                    Resource::Memory => "memory",
                    Resource::Disk | Resource::Operations => "the disk",
                };
                write!(f, "the target for {name} must be {SCALE_TARGET_LEAST} to {SCALE_TARGET_MOST} percent")
            }
            BadPolicy::Spare => write!(
                f,
                "the load below which a server may leave must be {} to {} percent of the target",
                SCALE_SPARE_LEAST_PERMILLE / 10,
                SCALE_SPARE_PERMILLE / 10
            ),
            BadPolicy::CoolDown => write!(
                f,
                "the cool-down must be {} to {} seconds",
                SCALE_COOL_DOWN_LEAST_MS / 1_000,
                SCALE_COOL_DOWN_MOST_MS / 1_000
            ),
        }
    }
}

impl core::error::Error for BadPolicy {}

impl Policy {
    /// Checks the values. `least` and `most` count all servers of the cluster.
    pub fn new(least: u16, most: u16, targets: Targets, cool_down_ms: u64) -> Result<Policy, BadPolicy> {
        if least == 0 {
            return Err(BadPolicy::NoServers);
        }
        if least > most {
            return Err(BadPolicy::LeastAboveMost);
        }
        if usize::from(most) > MEMBERS {
            return Err(BadPolicy::TooManyServers);
        }
        let shares = [
            (Resource::Cpu, targets.cpu_percent),
            (Resource::Memory, targets.memory_percent),
            (Resource::Disk, targets.disk_percent),
        ];
        let bad =
            |(_, percent): &(Resource, u32)| !(SCALE_TARGET_LEAST..=SCALE_TARGET_MOST).contains(percent);
        if let Some((resource, _)) = shares.into_iter().find(bad) {
            return Err(BadPolicy::Target(resource));
        }
        if targets.operations.is_some_and(|it| it == 0 || it > SCALE_OPERATIONS) {
            return Err(BadPolicy::Target(Resource::Operations));
        }
        if !(SCALE_COOL_DOWN_LEAST_MS..=SCALE_COOL_DOWN_MOST_MS).contains(&cool_down_ms) {
            return Err(BadPolicy::CoolDown);
        }
        Ok(Policy { least, most, targets, cool_down_ms, spare_permille: SCALE_SPARE_PERMILLE })
    }

    /// This policy with another threshold for shrinking: the load after a removal, in percent of the target.
    pub fn with_spare(self, percent: u32) -> Result<Policy, BadPolicy> {
        let spare_permille = percent.saturating_mul(10);
        match (SCALE_SPARE_LEAST_PERMILLE..=SCALE_SPARE_PERMILLE).contains(&spare_permille) {
            true => Ok(Policy { spare_permille, ..self }),
            false => Err(BadPolicy::Spare),
        }
    }

    /// The minimum number of servers.
    pub fn least(&self) -> u16 {
        self.least
    }

    /// The maximum number of servers.
    pub fn most(&self) -> u16 {
        self.most
    }

    /// A server is removed only if the load of the remaining servers stays below this share of the target, in permille.
    pub fn spare_permille(&self) -> u32 {
        self.spare_permille
    }

    /// How long the load must have been low, and the layout unchanged, before a server is removed.
    pub fn cool_down_ms(&self) -> u64 {
        self.cool_down_ms
    }

    /// The target for a resource, in the unit of [`Usage`](super::Usage). `None`: there is none.
    pub fn target(&self, resource: Resource) -> Option<u32> {
        let Targets { cpu_percent, memory_percent, disk_percent, operations } = self.targets;
        match resource {
            Resource::Cpu => Some(cpu_percent * 10),
            Resource::Memory => Some(memory_percent * 10),
            Resource::Disk => Some(disk_percent * 10),
            Resource::Operations => operations,
        }
    }
}
