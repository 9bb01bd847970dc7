//! What may happen in one search.

use super::bug::Bug;
use super::job::Job;
use crate::set::Set;

/// The keys are x, y and z.
pub const KEYS: usize = 3;
/// The most jobs of a scope.
pub const JOBS: usize = 2;
/// The most plain writes of a scope. Each `SET` needs a digit of its own.
pub const PLAIN_WRITES: u8 = 2;

/// The clients of one search. One of them sends `GET`s without end.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// Each job has a coordinator. The first is the older one.
    pub jobs: Vec<Job>,
    /// The number of `SET`s, which replace a lock, and `INCR`s, which wait.
    pub plain_writes: u8,
    /// z is in the slot of x. Otherwise each key has its own.
    pub shares_slot: bool,
    /// Another client sends `GET`s that wait at the proposer, and then read again.
    pub waiting_gets: bool,
    /// A plain write may be a `DEL` whose tombstone is collected, so that the revision of an absent key returns.
    pub forgets_deletes: bool,
    /// Only the comparison of revisions ties the prepares of an attempt together: a prepare does not require the earlier
    /// locks, and validation does not look at the revision under a lock.
    pub only_compares_revisions: bool,
    /// The broken rule.
    pub bug: Option<Bug>,
}

impl Scope {
    pub(super) fn breaks(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    /// A slot has the number of its first key.
    pub(super) fn slot_of(&self, key: usize) -> usize {
        if self.shares_slot && key == KEYS - 1 { 0 } else { key }
    }

    pub(super) fn slots_of(&self, keys: Set) -> Set {
        keys.iter().map(|key| self.slot_of(key)).collect()
    }

    pub(super) fn keys_in(&self, slot: usize) -> Set {
        (0..KEYS).filter(|&key| self.slot_of(key) == slot).collect()
    }

    /// The keys that a job uses in one round.
    pub(super) fn keys_of_round(&self, job: usize, round: u8) -> Set {
        self.jobs[job].entries.iter().filter(|it| it.round == round).map(|it| it.key()).collect()
    }

    /// The keys of all jobs.
    pub(super) fn keys(&self) -> Set {
        self.jobs.iter().fold(Set::default(), |all, job| all.union(job.keys()))
    }

    pub(super) fn compares_revisions(&self) -> bool {
        !matches!(self.bug, Some(Bug::ChangedKeyLocked | Bug::ReplacedLockRetaken))
    }

    pub(super) fn requires_earlier_locks(&self) -> bool {
        !self.only_compares_revisions && !self.breaks(Bug::ReplacedLockRetaken)
    }

    pub(super) fn validates_revision_under_lock(&self) -> bool {
        !self.only_compares_revisions && self.compares_revisions()
    }
}
