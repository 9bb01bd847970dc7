//! What the scaler sees of the cluster, what it orders, and what can go wrong.

use super::{
    decision::More,
    relief::ReliefGoal,
    situation::{NamespaceShare, ScaledServer},
};
use crate::base::ids::{Epoch, MemberNumber};
use alloc::{string::String, vec::Vec};

/// The cluster as a server sees it now. Servers are named by their cluster ports, `host:port`.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The epoch of the layout.
    pub epoch: Epoch,
    /// The members of the layout, by number.
    pub servers: Vec<ScaledServer>,
    /// The members' names, in the same order.
    pub names: Vec<String>,
    /// N.
    pub replicas: u8,
    /// The replicas in each data centre, if the layout has such numbers.
    pub replicas_by_dc: Vec<(u16, u8)>,
    /// What the largest namespace causes at each server. Needed only while a target is exceeded.
    pub largest_namespaces: Vec<NamespaceShare>,
    /// A layout change is under way.
    pub changing: bool,
    /// New servers that wait to be added.
    pub waiting: Vec<String>,
    /// New servers that the change under way adds, and that do not answer.
    pub lost: Vec<String>,
    /// Set for an *ordinal* provider, such as a StatefulSet: it numbers its servers, lists them, and can stop only the last ones.
    /// These are its servers after the last member, as it has last listed them.
    pub provided: Option<Vec<String>>,
}

/// What the scaler is doing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Task {
    /// Nothing.
    None,
    /// Waiting for the provider to start servers.
    Starting {
        /// The number of the order.
        order: u64,
    },
    /// Waiting for servers to announce themselves to the cluster.
    Arriving,
    /// Making these servers members.
    Adding(Vec<String>),
    /// Finding a member that the provider can stop.
    Asking {
        /// The number of the order. `None`: the provider has answered it.
        order: Option<u64>,
    },
    /// Removing a member.
    Removing(MemberNumber, String),
    /// Waiting for a proposed move of namespaces to begin.
    Moving,
    /// Waiting for the provider to stop servers.
    Stopping {
        /// The number of the order.
        order: u64,
    },
}

/// What the program must do now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Order {
    /// Have the provider start servers, and pass their names to [`Scaler::started`](super::Scaler::started).
    Start {
        /// The number of the order.
        order: u64,
        /// How many, by data centre.
        more: Vec<More>,
    },
    /// Ask the provider whether it could stop this member, and pass the answer to [`Scaler::answered`](super::Scaler::answered).
    Ask {
        /// The number of the order.
        order: u64,
        /// The member.
        server: String,
    },
    /// Have the provider stop these servers, and pass the result to [`Scaler::stopped`](super::Scaler::stopped).
    Stop {
        /// The number of the order.
        order: u64,
        /// The servers.
        servers: Vec<String>,
    },
    /// Cancel the provider's work on this order: it has timed out, or its answer is no longer needed.
    GiveUp {
        /// The number of the order.
        order: u64,
    },
    /// Propose a layout with these new servers.
    Add(Vec<String>),
    /// Propose a layout without this member, or call [`Scaler::no_room`](super::Scaler::no_room).
    Remove(MemberNumber),
    /// Plan to even out the namespaces. If the goal accepts the plan, call [`Scaler::moving`](super::Scaler::moving) and propose it.
    Relieve(ReliefGoal),
    /// Abort the layout change that is under way: it waits for dead servers.
    Abort,
}

/// Why an attempt was given up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The provider reported that it cannot start servers.
    Failed,
    /// These servers are already waiting, and with them the cluster would reach its maximum size.
    OthersWait(Vec<String>),
    /// The provider did not answer in time.
    NoAnswer,
    /// The provider named these servers, and they did not announce themselves to the cluster in time.
    NeverCame(Vec<String>),
    /// These servers died before they had copied their data.
    Died(Vec<String>),
    /// The cluster did not begin to add these servers.
    NotAdded(Vec<String>),
    /// The provider could not be asked which server may leave.
    NotAsked,
    /// The provider has refused to stop any of the candidates for removal.
    Vetoed,
    /// The other disks have no room for the data of the candidates for removal.
    NoRoom,
    /// The cluster did not remove this server.
    NotRemoved(MemberNumber),
    /// The provider did not stop these servers, which are not members any more. They may still cost money.
    NotStopped(Vec<String>),
}

/// What a server has done for automatic scaling since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// Servers that it has made members.
    pub added: u64,
    /// Members that it has removed.
    pub removed: u64,
    /// Failed attempts: to grow, to shrink, or to stop servers that were no longer needed.
    pub failures: u64,
}
