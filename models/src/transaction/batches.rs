//! What a slot does for an attempt. Each function is one atomic batch or read.

use super::bug::Bug;
use super::job::Replies;
use super::scope::Scope;
use super::state::{Claims, Id, Key, Lock, Record, Revision, State};

/// The owners of the locks that keep a prepare of the attempt's round from running.
pub fn blockers(state: &State, scope: &Scope, id: Id, slot: usize) -> impl Iterator<Item = Id> {
    let keys = scope.keys_of_round(id.job(), state.attempt(id).round).intersection(scope.keys_in(slot));
    keys.iter().filter_map(|key| state.keys[key].lock).map(|it| it.owner).filter(move |&owner| {
        match scope.bug {
            Some(Bug::RetryAdoptsLock) => owner.job() != id.job(),
            Some(Bug::StepWaitsAtOwnLock) => true,
            _ => owner != id,
        }
    })
}

/// Runs the slot's commands of the attempt's round, and locks keys. Only the first prepare creates the record.
pub fn prepare(state: &mut State, scope: &Scope, id: Id, slot: usize, replies: &mut Replies) -> Claims {
    let (attempt, entries) = (*state.attempt(id), &scope.jobs[id.job()].entries);
    let is_reversed = scope.breaks(Bug::MembersReordered) && slot != attempt.primary();
    let mut report = Claims::default();
    for place in (0..entries.len()).map(|it| if is_reversed { entries.len() - 1 - it } else { it }) {
        let entry = entries[place];
        if entry.round != attempt.round || scope.slot_of(entry.key()) != slot {
            continue;
        }
        let key = &mut state.keys[entry.key()];
        replies[place] = match scope.bug {
            Some(Bug::MemberReadsOldValue) if entry.member > 0 => key.value,
            Some(Bug::StepReadsOldValue) if entry.round > 0 => key.value,
            _ => key.newest(),
        };
        report.used.insert(entry.key());
        report.revisions[entry.key()] = key.revision;
        if entry.writes() || id.is_retry {
            if scope.breaks(Bug::StepOverwritesOldValue) && entry.round > 0 {
                key.value = key.newest();
            }
            let new = entry.new_value(id.job(), replies[place], replies).or(key.lock.and_then(|it| it.new));
            key.lock = Some(Lock { owner: id, new });
            report.locked.insert(entry.key());
        }
    }
    if attempt.round == 0 && slot == attempt.primary() && !id.is_read_only(scope) {
        state.attempt_mut(id).record = Record::Pending;
    }
    report
}

/// The key has its first revision, and the attempt's lock or, if it was only read, none.
pub fn is_valid(state: &State, scope: &Scope, id: Id, claims: &Claims, key: usize) -> bool {
    let found = state.keys[key];
    let is_unchanged = found.revision == claims.revisions[key];
    if claims.locked.contains(key) {
        scope.breaks(Bug::LocksTrusted)
            || found.is_locked_by(id) && (is_unchanged || !scope.validates_revision_under_lock())
    } else {
        is_unchanged && (found.lock.is_none() || scope.breaks(Bug::ValidationOverlooksLocks))
    }
}

/// Replaces the attempt's locks in a slot by their new or their old values.
pub fn resolve(state: &mut State, scope: &Scope, id: Id, slot: usize, commits: bool) {
    let is_own = |lock: &mut Lock| match scope.bug {
        Some(Bug::ResolveIgnoresId) => true,
        Some(Bug::RetryKeepsId) => lock.owner.job() == id.job(),
        _ => lock.owner == id,
    };
    for key in scope.keys_in(slot).iter() {
        let key = &mut state.keys[key];
        if let Some(Lock { new: Some(value), .. }) = key.lock.take_if(is_own)
            && commits
        {
            *key = Key { value, revision: 1 + id.job() as Revision, lock: None };
        }
    }
}

/// Commits a pending attempt whose primary slot is valid, and otherwise aborts it. Returns whether it has committed.
pub fn commit(state: &mut State, scope: &Scope, id: Id, claims: &Claims) -> bool {
    let attempt = state.attempt(id);
    let keys = claims.used.intersection(scope.keys_in(attempt.primary()));
    let is_pending = attempt.record == Record::Pending || scope.breaks(Bug::CommitUnconditional);
    let holds = keys.iter().all(|key| is_valid(state, scope, id, claims, key));
    let commits = is_pending && (holds || scope.breaks(Bug::PrimaryNotValidated));
    if commits {
        end(state, scope, id, claims, Record::Committed);
    } else {
        abort(state, scope, id, claims);
    }
    commits
}

/// Aborts an attempt that has not committed. Returns the record as it was found.
pub fn abort(state: &mut State, scope: &Scope, id: Id, claims: &Claims) -> Record {
    let found = state.attempt(id).record;
    match found {
        Record::Missing => {}
        Record::Committed if !scope.breaks(Bug::AbortOverridesCommit) => {}
        _ => end(state, scope, id, claims, Record::Aborted),
    }
    found
}

/// Resolves the primary slot. The record stays only if another slot has locks.
fn end(state: &mut State, scope: &Scope, id: Id, claims: &Claims, outcome: Record) {
    let (primary, commits) = (state.attempt(id).primary(), outcome == Record::Committed);
    resolve(state, scope, id, primary, commits);
    let is_alone = claims.locked.iter().all(|key| scope.slot_of(key) == primary);
    let deletes = is_alone || commits && scope.breaks(Bug::CommitAlwaysDeletes);
    state.attempt_mut(id).record = if deletes { Record::Missing } else { outcome };
}
