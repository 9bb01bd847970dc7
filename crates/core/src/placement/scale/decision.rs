//! Scaling decisions, with their reasons as data. The caller turns them into text.

use super::load::Resource;
use crate::{base::ids::MemberNumber, records::slot::Slot};
use alloc::vec::Vec;

/// A data centre's use of one resource, relative to the target for that resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pressure {
    /// The data centre.
    pub dc: u16,
    /// The resource.
    pub resource: Resource,
    /// Permille of the target.
    pub permille: u32,
}

/// What happens to the number of servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// More servers are needed.
    Grow {
        /// How many, by data centre.
        more: Vec<More>,
        /// Why.
        need: Need,
    },
    /// This server is not needed.
    Shrink {
        /// The server to remove.
        server: MemberNumber,
        /// The load of its data centre without it.
        then: Pressure,
    },
    /// Nothing changes.
    Stay(Stay),
}

/// Servers that are needed in a data centre.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct More {
    /// The data centre.
    pub dc: u16,
    /// How many.
    pub servers: u16,
}

/// Why servers are needed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// The expected load is above the target.
    Load {
        /// The highest load.
        now: Pressure,
        /// What a new server is taken to add against that load, relative to a present one.
        gain_permille: u32,
    },
    /// There are fewer servers than the policy or the replicas need.
    TooFew {
        /// The minimum number of servers.
        least: u16,
    },
}

/// Whether servers are added or removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// Added.
    Grow,
    /// Removed.
    Shrink,
}

/// Why nothing changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stay {
    /// An operator has paused scaling at this server.
    Paused(MemberNumber),
    /// A layout change is under way.
    Changing,
    /// This server is down. An apparently high load may only be due to its absence.
    Down(MemberNumber),
    /// The load of this server is not known: it has just started, or its version does not measure it.
    Unmeasured(MemberNumber),
    /// The last change is too recent.
    Resting {
        /// What happens afterwards if the load stays as it is.
        then: Direction,
        /// How long the wait still lasts.
        left_ms: u64,
        /// The load.
        now: Pressure,
    },
    /// More servers are needed, but the policy allows no more.
    AtMost(Pressure),
    /// One namespace alone causes the load, and further servers could take none of it.
    OneNamespace {
        /// The slot of the namespace.
        slot: Slot,
        /// The load.
        now: Pressure,
    },
    /// No more servers are needed, and none may be removed: the policy, the replicas, the data centres or moved namespaces need them all.
    AtLeast(Pressure),
    /// The number of servers fits the load.
    Fits {
        /// The highest load now.
        now: Pressure,
        /// The load after removing the best candidate.
        then: Pressure,
    },
}

/// Whether the cluster is known to have enough servers.
pub(super) fn needs_no_more(decision: &Decision) -> bool {
    match decision {
        Decision::Shrink { .. } => true,
        Decision::Stay(Stay::Resting { then, .. }) => *then == Direction::Shrink,
        Decision::Stay(why) => {
            matches!(why, Stay::Fits { .. } | Stay::AtLeast(_) | Stay::AtMost(_) | Stay::OneNamespace { .. })
        }
        Decision::Grow { .. } => false,
    }
}
