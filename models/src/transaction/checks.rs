//! What must hold in every state.

use super::batches::blockers;
use super::bug::Bug;
use super::coordinator::waits;
use super::history::Histories;
use super::job::Value;
use super::scope::{KEYS, Scope};
use super::state::{Id, Phase, Record, State};

/// What is wrong with a state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Violation {
    /// No serial order that respects real time explains the answers.
    NotSerializable,
    /// Running attempts wait for each other, or one for itself. Only a deadline would end that.
    Deadlock,
    /// A backup of this moment would have values that no such order gives.
    TornBackup,
}

pub fn violation(state: &State, scope: &Scope, histories: &Histories<'_>) -> Option<Violation> {
    // Other broken rules must show in what clients see.
    let checks_backup = matches!(scope.bug, None | Some(Bug::BackupIgnoresRecord));
    if !histories.is_serializable(state.history) {
        Some(Violation::NotSerializable)
    } else if is_deadlocked(state, scope) {
        Some(Violation::Deadlock)
    } else if checks_backup && !histories.allows(state.history, backup(state, scope)) {
        Some(Violation::TornBackup)
    } else {
        None
    }
}

/// Whether a running attempt has a prepare that waits at a lock of `owner`.
pub fn waits_for(state: &State, scope: &Scope, id: Id, owner: Id) -> bool {
    let coordinator = &state.coordinators[id.job()];
    matches!(coordinator.phase, Phase::First | Phase::Prepare)
        && state.is_running(id)
        && state.has_locks(owner)
        && waits(state, scope, id, owner)
        && coordinator.awaited.iter().any(|slot| blockers(state, scope, id, slot).any(|it| it == owner))
}

/// With two coordinators, no cycle is longer than two.
fn is_deadlocked(state: &State, scope: &Scope) -> bool {
    let ids = || (0..scope.jobs.len()).map(|job| state.current(job));
    let waits_for = |id, owner| waits_for(state, scope, id, owner);
    ids().any(|one| ids().any(|other| waits_for(one, other) && waits_for(other, one)))
}

/// A committed lock gives its new value, and any other its old one.
fn backup(state: &State, scope: &Scope) -> [Value; KEYS] {
    state.keys.map(|key| {
        let is_committed = key.lock.is_some_and(|it| state.attempt(it.owner).record == Record::Committed);
        if is_committed && !scope.breaks(Bug::BackupIgnoresRecord) { key.newest() } else { key.value }
    })
}
