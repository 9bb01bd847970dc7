//! Requests on one key, beside the transactions.

use super::bug::Bug;
use super::history::Event;
use super::job::{Value, appended};
use super::state::{Draft, Key, Record, Successors};
use super::step::Step;

const INCR_DIGIT: u8 = 7;
const FIRST_SET_DIGIT: u8 = 8;

pub fn add_steps(next: &mut Successors<'_>) {
    for key in next.scope.keys().iter() {
        add_get(next, key);
        if next.scope.waiting_gets {
            add_waiting_get(next, key);
        }
        if next.state.plain_writes < next.scope.plain_writes {
            add_writes(next, key);
        }
    }
}

fn add_get(next: &mut Successors<'_>, key: usize) {
    let Key { value, lock, .. } = next.state.keys[key];
    let is_broken = next.scope.breaks(Bug::GetPassesPendingLock);
    if lock.is_none_or(|it| is_broken && next.state.attempt(it.owner).record == Record::Pending) {
        next.add(|it| {
            it.observe(Event::Plain { key, found: Some(value), stored: value });
            Step::Get { key, value }
        });
    }
}

/// A `GET` that has found a lock passes the proposer when the key has none. It then reads again, and takes the old value of
/// any lock. Here it begins only when it passes: an earlier start would allow more values.
fn add_waiting_get(next: &mut Successors<'_>, key: usize) {
    let found = next.state.keys[key];
    match next.state.passed_get {
        None if found.lock.is_none() || next.scope.breaks(Bug::ProposerMissesLock) => next.add(|it| {
            it.state.passed_get = Some(key as u8);
            it.observe(Event::BeginGet { key });
            Step::PassProposer { key }
        }),
        Some(passed) if usize::from(passed) == key => next.add(|it| {
            let value = if it.scope.breaks(Bug::GetTakesNewValue) { found.newest() } else { found.value };
            it.state.passed_get = None;
            it.observe(Event::EndGet { found: value });
            Step::GetAgain { key, value, is_locked: found.lock.is_some() }
        }),
        _ => {}
    }
}

/// A `SET` waits only for a bounded time, so it may replace a lock at any time. The other writes wait.
fn add_writes(next: &mut Successors<'_>, key: usize) {
    let (old, revision) = (next.state.keys[key], FIRST_SET_DIGIT + next.state.plain_writes);
    next.add(|it| {
        write(it, key, None, Key { value: revision.into(), revision, lock: None });
        Step::Set { key, value: revision.into() }
    });
    if old.lock.is_some() {
        return;
    }
    next.add(|it| {
        write(it, key, Some(old.value), Key { value: appended(old.value, INCR_DIGIT), revision, lock: None });
        Step::Incr { key, found: old.value }
    });
    if next.scope.forgets_deletes {
        next.add(|it| {
            write(it, key, None, Key::default());
            Step::DeleteAndCollect { key }
        });
    }
}

fn write(draft: &mut Draft<'_>, key: usize, found: Option<Value>, new: Key) {
    draft.state.keys[key] = new;
    draft.state.plain_writes += 1;
    draft.observe(Event::Plain { key, found, stored: new.value });
}
