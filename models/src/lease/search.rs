//! Explores all states of a scope, breadth first, so that a counterexample is a shortest one.

use std::fmt;

use super::scope::Scope;
use super::state::{State, Step, Successors, Violation};
use super::{batches, checks, faults};
use crate::hashing::{Fingerprints, hash};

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
    // Each state with the index of the one before it.
    let (mut states, mut seen) = (vec![(State::default(), 0)], Fingerprints::default());
    let (mut coverage, mut found) = (Coverage::default(), Vec::new());
    let all_writes = (0..scope.origins.len()).fold(0, |all, batch| all | scope.writes(batch, 0));
    while let Some(&(state, _)) = states.get(coverage.states) {
        let at = coverage.states;
        if let Some(violation) = state.violation(scope) {
            return Err(Counterexample { violation, steps: steps_to(at, &states, scope) });
        }
        let is_confirmed = state.owners[0].check.is_some_and(|it| it.is_confirmed);
        coverage.states += 1;
        coverage.with_lease += usize::from(state.owners.iter().any(|it| it.has_lease()));
        coverage.confirmed_at_end += usize::from(is_confirmed && state.owners[0].has(all_writes));
        add_successors(&state, scope, &mut found);
        states
            .extend(found.drain(..).filter(|(_, next)| seen.insert(hash(next))).map(|(_, next)| (next, at)));
    }
    Ok(coverage)
}

fn steps_to(mut at: usize, states: &[(State, usize)], scope: &Scope) -> Vec<Step> {
    let (mut steps, mut found) = (Vec::new(), Vec::new());
    while at > 0 {
        let (state, parent) = states[at];
        add_successors(&states[parent].0, scope, &mut found);
        steps.insert(0, found.drain(..).find(|(_, next)| *next == state).expect("a parent has its child").0);
        at = parent;
    }
    steps
}
