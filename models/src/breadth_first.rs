//! A search through all states of a model, breadth first, so that a counterexample is a shortest one.

use std::collections::VecDeque;
use std::hash::Hash;

use crate::hashing::{Fingerprints, hash};

/// How a state was first reached. It is much smaller than the state, which is kept only until it is visited.
#[derive(Clone, Copy)]
struct Origin {
    /// The number of the state before it.
    parent: u32,
    /// Its place among the successors of that state.
    choice: u32,
}

/// Checks each state that follows from `start` once. The error is the first violation, and the steps to it.
pub fn search<State: Hash + Copy, Step, Violation>(
    start: State,
    mut add_successors: impl FnMut(&State, &mut Vec<(Step, State)>),
    mut check: impl FnMut(&State) -> Option<Violation>,
) -> Result<(), (Violation, Vec<Step>)> {
    let (mut queue, mut origins) = (VecDeque::from([start]), vec![Origin { parent: 0, choice: 0 }]);
    let (mut seen, mut found) = (Fingerprints::from_iter([hash(start)]), Vec::new());
    let mut number = 0;
    while let Some(state) = queue.pop_front() {
        if let Some(violation) = check(&state) {
            return Err((violation, steps_to(number, &origins, start, add_successors)));
        }
        add_successors(&state, &mut found);
        for (choice, (_, next)) in (0..).zip(found.drain(..)) {
            if seen.insert(hash(next)) {
                origins.push(Origin { parent: number, choice });
                queue.push_back(next);
            }
        }
        number += 1;
    }
    Ok(())
}

fn steps_to<State, Step>(
    mut number: u32,
    origins: &[Origin],
    mut state: State,
    mut add_successors: impl FnMut(&State, &mut Vec<(Step, State)>),
) -> Vec<Step> {
    let (mut choices, mut steps) = (Vec::new(), Vec::new());
    while number > 0 {
        let origin = origins[number as usize];
        choices.push(origin.choice as usize);
        number = origin.parent;
    }
    for choice in choices.into_iter().rev() {
        let mut found = Vec::new();
        add_successors(&state, &mut found);
        let (step, next) = found.swap_remove(choice);
        steps.push(step);
        state = next;
    }
    steps
}
