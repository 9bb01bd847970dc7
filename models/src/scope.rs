//! The bounds of a search: owners, operations and faults.

use crate::bug::Bug;
use crate::operation::Operation;

/// The most operations in a scope.
pub const OPERATIONS_MAX: usize = 6;
/// The most owners in a scope.
pub const OWNERS_MAX: usize = 5;
/// The first owner, and the usual proposer.
pub const A: usize = 0;
/// The second owner.
pub const B: usize = 1;
/// The third owner.
pub const C: usize = 2;

/// How an operation begins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Route {
    /// Any server asks a majority first.
    Asked,
    /// This owner attaches the proposal to its prepare (R57).
    Attached(usize),
    /// This owner attaches a batch that names its last decided one as predecessor (R73).
    Chained(usize),
    /// This owner reads beside its batches (R80).
    Beside(usize),
}

impl Route {
    pub(crate) fn owner(self) -> Option<usize> {
        match self {
            Route::Asked => None,
            Route::Attached(owner) | Route::Chained(owner) | Route::Beside(owner) => Some(owner),
        }
    }
}

/// An optional part of the model.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Feature {
    /// R73: a proposer declares its attached batch decided in a step of its own, and enters it.
    Chains,
    /// Writes stay in memory until a sync. Without this, each step is durable.
    Volatile,
    /// Owners restart, any number of times.
    Crashes,
    /// R74: owners say "checked" before their sync.
    EarlyChecks,
    /// Decided writes also arrive key by key, as by repairs.
    SingleWrites,
    /// One owner is replaced.
    LayoutChange,
    /// One owner loses its disk, and rebuilds.
    LostDisk,
    /// Operations begin in the order of their list.
    InOrder,
}

/// What a search covers.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The operations, in the order of their ballots.
    pub operations: Vec<(Operation, Route)>,
    /// The number of owners.
    pub owners: usize,
    /// The optional parts that are on.
    pub features: Vec<Feature>,
    /// The instant of the one GC round, as a proposal number; 0 without GC. Not for scopes with plain writes.
    pub gc_instant: u8,
    /// The rule that is broken.
    pub bug: Option<Bug>,
}

impl Scope {
    /// Three owners without chains or faults.
    pub fn batches(operations: &[(Operation, Route)]) -> Scope {
        let features = vec![Feature::SingleWrites];
        Scope { operations: operations.to_vec(), owners: 3, features, gc_instant: 0, bug: None }
    }

    /// Three owners with chains and volatile writes.
    pub fn chains(operations: &[(Operation, Route)]) -> Scope {
        Scope { features: vec![Feature::Chains, Feature::Volatile], ..Scope::batches(operations) }
    }

    /// Turns features on.
    pub fn with(mut self, features: &[Feature]) -> Scope {
        self.features.extend(features);
        self
    }

    /// Adds a GC round whose instant follows the first `operations` operations.
    pub fn with_gc_after(self, operations: usize) -> Scope {
        Scope { gc_instant: 2 * operations as u8, ..self }
    }

    /// Has five owners instead of three.
    pub fn with_five_owners(self) -> Scope {
        Scope { owners: 5, ..self }
    }

    /// This scope with each order of the ballots, unless it is [`Feature::InOrder`].
    pub fn ballot_orders(&self) -> Vec<Scope> {
        if self.has(Feature::InOrder) {
            return vec![self.clone()];
        }
        let mut orders = vec![Vec::new()];
        for &entry in &self.operations {
            let movable = entry.0.has_ballot() && !matches!(entry.1, Route::Chained(_));
            for order in std::mem::take(&mut orders) {
                let first = if movable { 0 } else { order.len() };
                orders
                    .extend((first..=order.len()).map(|at| [&order[..at], &[entry], &order[at..]].concat()));
            }
        }
        orders.iter_mut().for_each(|order| order.sort_by_key(|entry| !entry.0.has_ballot()));
        orders.sort();
        orders.dedup();
        orders.into_iter().map(|operations| Scope { operations, ..self.clone() }).collect()
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(crate) fn breaks(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    pub(crate) fn operation(&self, run: usize) -> Operation {
        self.operations[run].0
    }

    pub(crate) fn client(&self, run: usize) -> usize {
        if self.breaks(Bug::AttachedForgotten) { 0 } else { run }
    }
}
