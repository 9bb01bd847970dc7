//! Explores all states of a scope.

use std::fmt;

use super::scope::Scope;
use super::state::{State, Step, Successors, Violation};
use super::{batches, checks, faults};
use crate::breadth_first::search;

/// What a search has covered. It shows that a scope does not pass because nothing happens in it.
#[derive(Default, Debug)]
pub struct Coverage {
    /// The states that were checked.
    pub states: usize,
    /// Those in which an owner has a lease.
    pub with_lease: usize,
    /// Those in which a check is confirmed after all batches were decided.
    pub confirmed_at_end: usize,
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
        self.steps.iter().try_for_each(|&(who, what, batch)| {
            let (who, batch) =
                (["A ", "B ", "C ", ""][usize::from(who)], batch.map_or("", |it| [" X", " Y"][it]));
            write!(out, "\n  {who}{what}{batch}")
        })
    }
}

fn add_successors(state: &State, scope: &Scope, found: &mut Vec<(Step, State)>) {
    let next = &mut Successors { state, scope, found };
    for at in 0..3 {
        (0..scope.origins.len()).for_each(|batch| batches::add_steps(next, at, batch));
        if at < usize::from(scope.askers) {
            checks::add_steps(next, at);
        }
        faults::add_steps(next, at);
    }
    faults::add_ticks(next);
}

/// Checks all states of a scope.
pub fn explore(scope: &Scope) -> Result<Coverage, Counterexample> {
    let mut coverage = Coverage::default();
    let all_writes = (0..scope.origins.len()).fold(0, |all, batch| all | scope.writes(batch, 0));
    let check = |state: &State| {
        let is_confirmed = state.owners[0].check.is_some_and(|it| it.is_confirmed);
        coverage.states += 1;
        coverage.with_lease += usize::from(state.owners.iter().any(|it| it.has_lease()));
        coverage.confirmed_at_end += usize::from(is_confirmed && state.owners[0].has(all_writes));
        state.violation(scope)
    };
    search(State::default(), |state, found| add_successors(state, scope, found), check)
        .map_err(|(violation, steps)| Counterexample { violation, steps })?;
    Ok(coverage)
}
