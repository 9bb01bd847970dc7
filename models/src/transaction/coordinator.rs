//! A coordinator: it prepares, validates and commits an attempt, and answers or retries.
//!
//! The abort that it sends when it gives up needs no step of its own: an owner's abort and a finisher do the same, at any time.

use super::batches;
use super::bug::Bug;
use super::history::Event;
use super::job::Attempts;
use super::scope::Scope;
use super::state::{Coordinator, Draft, Id, Phase, Record, State, Successors};
use super::step::Step;
use crate::set::Set;

pub fn add_steps(next: &mut Successors<'_>, job: usize) {
    let (scope, id, coordinator) = (next.scope, next.state.current(job), next.state.coordinators[job]);
    match coordinator.phase {
        Phase::Idle => next.add(|it| {
            it.observe(Event::Begin { job });
            begin(it, id, scope.slot_of(scope.jobs[job].primary))
        }),
        Phase::Failed => {
            for primary in scope.slots_of(scope.jobs[job].keys()).iter() {
                next.add(|it| begin(it, Id::new(job, true), primary));
            }
        }
        Phase::First | Phase::Prepare => {
            coordinator.awaited.iter().for_each(|slot| add_prepare(next, id, slot));
            next.add(|it| fail(it, id, Step::GiveUp { id }));
        }
        Phase::Validate => {
            coordinator.awaited.iter().for_each(|key| next.add(|it| validate(it, id, key)));
            next.add(|it| fail(it, id, Step::GiveUp { id }));
        }
        Phase::Commit => {
            next.add(|it| commit(it, id));
            next.add(|it| {
                it.state.coordinators[job].phase = Phase::InDoubt;
                it.state.attempt_mut(id).late_commit = Some(coordinator.claims);
                Step::LoseCommit { id }
            });
        }
        Phase::InDoubt => next.add(|it| abort_in_doubt(it, id)),
        Phase::Done => {}
    }
}

/// Wait-die: whether a prepare waits at the lock of `owner`. Otherwise its attempt fails.
pub fn waits(state: &State, scope: &Scope, id: Id, owner: Id) -> bool {
    let coordinator = &state.coordinators[id.job()];
    let cannot_hold_locks = coordinator.phase == Phase::First || id.is_read_only(scope);
    let is_broken = match scope.bug {
        Some(Bug::EveryoneWaits) => true,
        Some(Bug::ParallelPreparesWait) => {
            let entries = &scope.jobs[id.job()].entries;
            !entries.iter().any(|it| it.writes() && scope.slot_of(it.key()) == state.attempt(id).primary())
        }
        _ => false,
    };
    cannot_hold_locks || id.job() <= owner.job() || is_broken
}

fn begin(draft: &mut Draft<'_>, id: Id, primary: usize) -> Step {
    let scope = draft.scope;
    let (phase, awaited) = if id.is_read_only(scope) || scope.breaks(Bug::LocksBeforeRecord) {
        (Phase::Prepare, scope.slots_of(scope.keys_of_round(id.job(), 0)))
    } else {
        (Phase::First, Set::of(primary))
    };
    draft.state.coordinators[id.job()] =
        Coordinator { phase, awaited, is_retrying: id.is_retry, ..Coordinator::default() };
    draft.state.attempt_mut(id).primary_slot = primary as u8;
    Step::Begin { id, primary }
}

fn add_prepare(next: &mut Successors<'_>, id: Id, slot: usize) {
    let (state, scope) = (next.state, next.scope);
    let blockers = || batches::blockers(state, scope, id, slot);
    let earlier_locks = state.coordinators[id.job()].claims.locked.intersection(scope.keys_in(slot));
    let has_lost_lock = earlier_locks.iter().any(|key| !state.keys[key].is_locked_by(id));
    if has_lost_lock && scope.requires_earlier_locks() || blockers().any(|it| !waits(state, scope, id, it)) {
        next.add(|it| {
            it.state.coordinators[id.job()].awaited.remove(slot);
            fail(it, id, Step::RefusePrepare { id, slot })
        });
    } else if blockers().next().is_none() {
        next.add(|it| prepare(it, id, slot));
    }
}

fn prepare(draft: &mut Draft<'_>, id: Id, slot: usize) -> Step {
    let (scope, state) = (draft.scope, &mut draft.state);
    let mut replies = state.coordinators[id.job()].replies;
    let report = batches::prepare(state, scope, id, slot, &mut replies);
    if scope.breaks(Bug::PrepareResent) && slot != state.attempt(id).primary() {
        state.attempt_mut(id).late_prepares.insert(slot);
    }
    let coordinator = &mut state.coordinators[id.job()];
    coordinator.replies = replies;
    coordinator.awaited.remove(slot);
    let claims = &mut coordinator.claims;
    for key in report.used.iter() {
        if !claims.used.contains(key) {
            claims.revisions[key] = report.revisions[key];
        } else if claims.revisions[key] != report.revisions[key] && scope.compares_revisions() {
            return fail(draft, id, Step::FindOtherRevision { id, key });
        }
    }
    (claims.used, claims.locked) = (claims.used.union(report.used), claims.locked.union(report.locked));
    advance(draft, id);
    Step::Prepare { id, slot }
}

fn validate(draft: &mut Draft<'_>, id: Id, key: usize) -> Step {
    let claims = draft.state.coordinators[id.job()].claims;
    if !batches::is_valid(&draft.state, draft.scope, id, &claims, key) {
        return fail(draft, id, Step::Validate { id, key, is_valid: false });
    }
    draft.state.coordinators[id.job()].awaited.remove(key);
    advance(draft, id);
    Step::Validate { id, key, is_valid: true }
}

/// Goes on to the next round that has something to await, once all answers are there.
fn advance(draft: &mut Draft<'_>, id: Id) {
    let (scope, job) = (draft.scope, id.job());
    while draft.state.coordinators[job].awaited.is_empty() {
        let (round, primary) = (draft.state.attempt(id).round, draft.state.attempt(id).primary());
        let slots = |round| scope.slots_of(scope.keys_of_round(job, round));
        let (phase, awaited) = match draft.state.coordinators[job].phase {
            Phase::First => (Phase::Prepare, slots(0).without(Set::of(primary))),
            Phase::Prepare if round + 1 < scope.jobs[job].rounds() => {
                draft.state.attempt_mut(id).round += 1;
                (Phase::Prepare, slots(round + 1))
            }
            Phase::Prepare => (Phase::Validate, keys_to_validate(scope, id, primary)),
            _ if id.is_read_only(scope) => return succeed(draft, id),
            _ => {
                if scope.breaks(Bug::MemberAnsweredEarly) {
                    answer(draft, job, 0);
                }
                draft.state.coordinators[job].phase = Phase::Commit;
                return;
            }
        };
        let coordinator = &mut draft.state.coordinators[job];
        (coordinator.phase, coordinator.awaited) = (phase, awaited);
    }
}

/// The keys of the round of validation. The commit validates those of the primary slot.
fn keys_to_validate(scope: &Scope, id: Id, primary: usize) -> Set {
    let job = &scope.jobs[id.job()];
    if id.is_read_only(scope) {
        return if scope.breaks(Bug::ReadsOnce) { Set::default() } else { job.keys() };
    }
    let others = job.keys().without(scope.keys_in(primary));
    let uses_after_first_prepare = (0..job.rounds()).map(|round| {
        let keys = scope.keys_of_round(id.job(), round);
        if round == 0 { keys.intersection(others).len() } else { keys.len() }
    });
    let skips = match scope.bug {
        Some(Bug::NoValidationRound) => true,
        Some(Bug::SkipCountsSlots) => others.len() == 1,
        Some(Bug::LocksBeforeRecord) => false,
        _ => uses_after_first_prepare.sum::<usize>() == 1,
    };
    if skips { Set::default() } else { others }
}

fn commit(draft: &mut Draft<'_>, id: Id) -> Step {
    let claims = draft.state.coordinators[id.job()].claims;
    if !batches::commit(&mut draft.state, draft.scope, id, &claims) {
        return fail(draft, id, Step::Commit { id, commits: false });
    }
    succeed(draft, id);
    Step::Commit { id, commits: true }
}

/// A missing record leaves the outcome unknown: the commit or a finisher may have deleted it.
fn abort_in_doubt(draft: &mut Draft<'_>, id: Id) -> Step {
    let claims = draft.state.coordinators[id.job()].claims;
    let found = batches::abort(&mut draft.state, draft.scope, id, &claims);
    let step = Step::AbortInDoubt { id, found };
    match found {
        Record::Committed => succeed(draft, id),
        Record::Missing if !draft.scope.breaks(Bug::MissingRecordIsAbort) => leave(draft, id, Phase::Done),
        _ => return fail(draft, id, step),
    }
    step
}

fn answer(draft: &mut Draft<'_>, job: usize, member: usize) {
    let replies = draft.scope.jobs[job].replies_to(member, &draft.state.coordinators[job].replies);
    draft.observe(Event::Answer { job, member, replies });
}

/// All members are answered at once, which is the strictest case.
fn succeed(draft: &mut Draft<'_>, id: Id) {
    draft.scope.jobs[id.job()].members().iter().for_each(|member| answer(draft, id.job(), member));
    leave(draft, id, Phase::Done);
}

/// The attempt will never commit, but the prepares that it awaits may still arrive. Returns `step`.
fn fail(draft: &mut Draft<'_>, id: Id, step: Step) -> Step {
    let Coordinator { phase, awaited, .. } = draft.state.coordinators[id.job()];
    if matches!(phase, Phase::First | Phase::Prepare) && !id.is_read_only(draft.scope) {
        let late = &mut draft.state.attempt_mut(id).late_prepares;
        *late = late.union(awaited);
    }
    if draft.scope.jobs[id.job()].attempts == Attempts::Both && !id.is_retry {
        leave(draft, id, Phase::Failed);
    } else {
        draft.observe(Event::Refusal { job: id.job() });
        leave(draft, id, Phase::Done);
    }
    step
}

fn leave(draft: &mut Draft<'_>, id: Id, phase: Phase) {
    draft.state.coordinators[id.job()] = Coordinator { phase, ..Coordinator::default() };
}
