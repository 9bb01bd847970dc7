//! What happens to an attempt without its coordinator: late requests, aborts by owners, and finishers.
//!
//! There is any number of finishers. Each acts on what it has seen, however long ago, and its requests may be repeated.

use super::batches;
use super::bug::Bug;
use super::job::Replies;
use super::state::{Id, Record, Successors};
use super::step::Step;

pub fn add_steps(next: &mut Successors<'_>, id: Id) {
    add_late_requests(next, id);
    add_resolves(next, id);
    let (attempt, state) = (next.state.attempt(id), next.state);
    if attempt.record == Record::Pending {
        next.add(|it| {
            it.state.attempt_mut(id).record = Record::Aborted;
            Step::Abort { id }
        });
    }
    // If no lock is left, a finisher can pass through all slots without changing them. An aborted record may go at any time.
    let is_resolved = || !state.has_locks(id) || next.scope.breaks(Bug::RecordDeletedEarly);
    if attempt.record != Record::Missing && (attempt.seen.aborted || attempt.seen.committed && is_resolved())
    {
        next.add(|it| {
            it.state.attempt_mut(id).record = Record::Missing;
            Step::DeleteRecord { id }
        });
    }
}

/// A late prepare may always take its locks. One that is refused is like one that never arrives.
fn add_late_requests(next: &mut Successors<'_>, id: Id) {
    let (state, scope) = (next.state, next.scope);
    for slot in state.attempt(id).late_prepares.iter() {
        if batches::blockers(state, scope, id, slot).next().is_none() {
            next.add(|it| {
                it.state.attempt_mut(id).late_prepares.remove(slot);
                batches::prepare(&mut it.state, scope, id, slot, &mut Replies::default());
                Step::LatePrepare { id, slot }
            });
        }
    }
    if let Some(claims) = state.attempt(id).late_commit {
        next.add(|it| {
            it.state.attempt_mut(id).late_commit = None;
            Step::LateCommit { id, commits: batches::commit(&mut it.state, scope, id, &claims) }
        });
    }
}

fn add_resolves(next: &mut Successors<'_>, id: Id) {
    let (state, scope, seen) = (next.state, next.scope, next.state.attempt(id).seen);
    for (is_seen, commits) in [(seen.committed, true), (seen.aborted || seen.orphan, false)] {
        if !is_seen {
            continue;
        }
        let locked = scope.jobs[id.job()].keys().iter().filter(|&key| state.keys[key].lock.is_some());
        for slot in scope.slots_of(locked.collect()).iter() {
            next.add(|it| {
                batches::resolve(&mut it.state, scope, id, slot, commits);
                Step::Resolve { id, slot, commits }
            });
        }
    }
}
