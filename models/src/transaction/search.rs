//! Explores all states of a scope.

use std::fmt;

use super::checks::{Violation, violation, waits_for};
use super::history::Histories;
use super::scope::{JOBS, PLAIN_WRITES, Scope};
use super::state::{Id, Phase, State, Successors};
use super::step::Step;
use super::{clients, coordinator, recovery};
use crate::breadth_first::search;

/// What a search has covered. It shows that a scope does not pass because nothing happens in it.
#[derive(Default, Debug)]
pub struct Coverage {
    /// The states that were checked.
    pub states: usize,
    /// Those in which a retry waits at a lock of its first attempt.
    pub waits_for_first_attempt: usize,
    /// For each job, the steps after which it is answered with its replies, without a doubt.
    pub successes: [usize; JOBS],
    /// The steps in which a `GET` returns the old value of a later lock.
    pub gets_under_lock: usize,
}

impl Coverage {
    /// Whether each job of the scope can succeed.
    pub fn has_all_successes(&self, scope: &Scope) -> bool {
        self.successes[..scope.jobs.len()].iter().all(|&it| it > 0)
    }

    fn count(&mut self, step: Step, after: &State) {
        match step {
            Step::Commit { id, commits: true } => self.successes[id.job()] += 1,
            Step::Validate { id, is_valid: true, .. }
                if after.coordinators[id.job()].phase == Phase::Done =>
            {
                self.successes[id.job()] += 1;
            }
            Step::GetAgain { is_locked: true, .. } => self.gets_under_lock += 1,
            _ => {}
        }
    }
}

/// Steps that lead to a violation.
#[derive(Debug)]
pub struct Counterexample {
    /// What is wrong after the last step.
    pub violation: Violation,
    steps: Vec<Step>,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?} after", self.violation)?;
        self.steps.iter().try_for_each(|step| write!(out, "\n  {step}"))
    }
}

fn add_successors(next: &mut Successors<'_>) {
    (0..next.scope.jobs.len()).for_each(|job| coordinator::add_steps(next, job));
    Id::all(next.scope).for_each(|id| recovery::add_steps(next, id));
    clients::add_steps(next);
}

/// Checks all states of a scope.
pub fn explore(scope: &Scope) -> Result<Coverage, Counterexample> {
    assert!(scope.jobs.len() <= JOBS && scope.plain_writes <= PLAIN_WRITES, "too many clients in {scope:?}");
    let histories = &Histories::new(scope);
    let (mut coverage, mut states, mut waits_for_first_attempt) = (Coverage::default(), 0, 0);
    let successors = |state: &State, found: &mut Vec<(Step, State)>| {
        add_successors(&mut Successors { state, scope, histories, found });
        found.iter().for_each(|(step, after)| coverage.count(*step, after));
    };
    let check = |state: &State| {
        let retry_waits = |job| waits_for(state, scope, Id::new(job, true), Id::new(job, false));
        states += 1;
        waits_for_first_attempt += usize::from((0..scope.jobs.len()).any(retry_waits));
        violation(state, scope, histories)
    };
    search(State::start(scope), successors, check)
        .map_err(|(violation, steps)| Counterexample { violation, steps })?;
    Ok(Coverage { states, waits_for_first_attempt, ..coverage })
}
