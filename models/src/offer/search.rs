//! Explores all states of a scope.

use std::fmt;

use super::scope::{OWNERS, READERS, SWAPS, Scope, WRITERS};
use super::state::{State, Successors};
use super::step::Step;
use super::{reads, sets, storage, swaps};
use crate::breadth_first::search;

/// What a search has covered. It shows that a scope does not pass because nothing happens in it.
#[derive(Default, Debug)]
pub struct Coverage {
    /// The states that were checked.
    pub states: usize,
    /// The steps that answer a `SET`.
    pub answered_sets: usize,
    /// Those that give a write a new time.
    pub second_rounds: usize,
    /// Those in which a restart loses a write.
    pub lost_writes: usize,
}

impl Coverage {
    fn count(&mut self, step: Step) {
        match step {
            Step::AnswerSet { .. } => self.answered_sets += 1,
            Step::MintAgain { .. } => self.second_rounds += 1,
            Step::Restart { loses_write: true, .. } => self.lost_writes += 1,
            _ => {}
        }
    }
}

/// Steps whose answers are not linearizable. An owner that will not restart any more syncs with each step.
#[derive(Debug)]
pub struct Counterexample {
    opening: &'static [&'static str],
    steps: Vec<Step>,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "not linearizable after")?;
        self.opening.iter().try_for_each(|step| write!(out, "\n  {step}"))?;
        self.steps.iter().try_for_each(|step| write!(out, "\n  {step}"))
    }
}

fn add_successors(state: &State, scope: &Scope, found: &mut Vec<(Step, State)>) {
    let next = &mut Successors { state, scope, found };
    (0..scope.sets.len()).for_each(|set| sets::add_answer(next, set));
    (0..scope.swaps).for_each(|swap| swaps::add_answer(next, swap));
    (0..scope.readers).for_each(|reader| reads::add_answer(next, reader));
    // An answer that is due goes first. It changes no owner, and the earlier it comes, the fewer orders it allows.
    if !next.found.is_empty() {
        return next.found.truncate(1);
    }
    (0..scope.sets.len()).for_each(|set| sets::add_steps(next, set));
    (0..scope.swaps).for_each(|swap| swaps::add_steps(next, swap));
    (0..scope.readers).for_each(|reader| reads::add_steps(next, reader));
    (0..OWNERS).for_each(|at| storage::add_steps(next, at));
}

fn after_opening(scope: &Scope) -> State {
    scope.opening.iter().fold(State::start(scope), |state, &text| {
        let mut found = Vec::new();
        add_successors(&state, scope, &mut found);
        let chosen = found.iter().find(|(step, _)| step.to_string() == text);
        chosen.unwrap_or_else(|| panic!("{text:?} is not possible in the opening of {scope:?}")).1
    })
}

/// Checks all states of a scope.
pub fn explore(scope: &Scope) -> Result<Coverage, Counterexample> {
    let fits = scope.sets.len() + scope.swaps <= WRITERS && scope.swaps <= SWAPS && scope.readers <= READERS;
    assert!(fits, "too many clients in {scope:?}");
    let (mut coverage, mut states) = (Coverage::default(), 0);
    let successors = |state: &State, found: &mut Vec<(Step, State)>| {
        add_successors(state, scope, found);
        found.iter().for_each(|&(step, _)| coverage.count(step));
    };
    let check = |state: &State| {
        states += 1;
        (!state.history.is_linearizable()).then_some(())
    };
    search(after_opening(scope), successors, check)
        .map_err(|((), steps)| Counterexample { opening: scope.opening, steps })?;
    Ok(Coverage { states, ..coverage })
}
