//! Three ways through the states of a scope: all of them, a random walk, and a script.

use std::fmt;

use crate::check::{Checker, Violation};
use crate::hashing::{Fingerprints, Random, hash};
use crate::operation::Operation;
use crate::scope::Scope;
use crate::state::{NONE, Stage, State};
use crate::step::Step;

/// The most steps of a walk.
const WALK_STEPS: usize = 80;

/// Steps that lead to a violation.
#[derive(Debug)]
pub struct Counterexample {
    /// Where it was found.
    pub scope: Scope,
    /// A script for [`replay`].
    pub steps: Vec<Step>,
    /// What is wrong after the last step.
    pub violation: Violation,
}

impl Counterexample {
    /// Leaves out steps as long as a violation remains.
    fn shortened(scope: &Scope, steps: Vec<Step>, violation: Violation) -> Box<Counterexample> {
        let mut best = Counterexample { scope: scope.clone(), steps, violation };
        let without = |steps: &[Step], at: usize| replay(scope, &[&steps[..at], &steps[at + 1..]].concat());
        while let Some(shorter) = (0..best.steps.len()).find_map(|at| without(&best.steps, at)) {
            best = shorter;
        }
        Box::new(best)
    }
}

impl fmt::Display for Counterexample {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}\n  in {:?}\n  after {:?}", self.violation, self.scope, self.steps)
    }
}

/// What searches have covered. It shows that a scope does not pass because nothing happens in it.
#[derive(Default, Debug)]
pub struct Coverage {
    /// The states that were checked. Walks count repeats.
    pub states: usize,
    /// Those in which all clients have an answer.
    pub all_answered: usize,
    /// Those in which an owner keeps a predecessor.
    pub with_predecessor: usize,
    /// Those in which the GC watermark has risen.
    pub with_watermark: usize,
}

impl Coverage {
    fn count(&mut self, scope: &Scope, state: &State) {
        let mut clients =
            (0..scope.operations.len()).filter(|&run| scope.operation(run) != Operation::Settle);
        self.states += 1;
        self.all_answered += usize::from(clients.all(|run| state.runs[run].stage == Stage::Answered));
        self.with_predecessor +=
            usize::from(state.owners.iter().any(|owner| owner.memory.predecessor != NONE));
        self.with_watermark += usize::from(state.watermark != NONE);
    }
}

/// Checks all states of a scope, depth first, for each order of its ballots.
pub fn explore(scope: &Scope) -> Result<Coverage, Box<Counterexample>> {
    let mut coverage = Coverage::default();
    for scope in &scope.ballot_orders() {
        let (mut seen, mut checker) = (Fingerprints::default(), Checker::default());
        let mut stack = vec![(State::default(), State::default().candidates(scope))];
        let mut path = Vec::new();
        while let Some((state, untried)) = stack.last_mut() {
            let Some(step) = untried.pop() else {
                stack.pop();
                path.pop();
                continue;
            };
            if let Some(next) = &state.after(scope, step)
                && seen.insert(next.fingerprint(scope))
            {
                path.push(step);
                coverage.count(scope, next);
                if let Err(violation) = checker.check(scope, next) {
                    return Err(Counterexample::shortened(scope, path, violation));
                }
                stack.push((*next, next.candidates(scope)));
            }
        }
    }
    Ok(coverage)
}

/// Plays a script up to its first violation. Steps that are not possible are skipped.
pub fn replay(scope: &Scope, script: &[Step]) -> Option<Counterexample> {
    let (mut state, mut checker, mut steps) = (State::default(), Checker::default(), Vec::new());
    for &step in script {
        if state.candidates(scope).contains(&step)
            && let Some(next) = state.after(scope, step)
        {
            state = next;
            steps.push(step);
            if let Err(violation) = checker.check(scope, &state) {
                return Some(Counterexample { scope: scope.clone(), steps, violation });
            }
        }
    }
    None
}

/// Checks the states of one random walk.
pub fn walk(scope: &Scope, seed: u64, coverage: &mut Coverage) -> Result<(), Box<Counterexample>> {
    let (mut state, mut checker, mut steps) = (State::default(), Checker::default(), Vec::new());
    let (mut random, mut bias) = (Random(seed), seed);
    while steps.len() < WALK_STEPS
        && let Some((step, next)) = random_step(scope, &state, bias, &mut random)
    {
        state = next;
        steps.push(step);
        coverage.count(scope, &state);
        if let Err(violation) = checker.check(scope, &state) {
            return Err(Counterexample::shortened(scope, steps, violation));
        }
        if random.one_in(16) {
            bias = random.0;
        }
    }
    Ok(())
}

fn random_step(scope: &Scope, state: &State, bias: u64, random: &mut Random) -> Option<(Step, State)> {
    let mut choices: Vec<_> =
        state.candidates(scope).into_iter().map(|step| (step, weight(state, step, bias))).collect();
    while !choices.is_empty() {
        let (point, mut sum) = (random.below(choices.iter().map(|choice| choice.1).sum()), 0);
        let chosen = choices.iter().position(|choice| {
            sum += choice.1;
            sum > point
        })?;
        let (step, _) = choices.swap_remove(chosen);
        if let Some(next) = state.after(scope, step) {
            return Some((step, next));
        }
    }
    None
}

/// Faults are rare, and operations begin mostly in order. The bias delays some steps and some kinds of steps for
/// long, which uniform choices almost never do.
fn weight(state: &State, step: Step, bias: u64) -> usize {
    let overtakes = |run: usize| state.runs[..run].iter().any(|earlier| earlier.stage == Stage::New);
    let usual = match step {
        Step::Replace(..) => 1,
        Step::Crash(_) | Step::LoseDisk(_) => 2,
        Step::Begin(run) | Step::BeginSettle(run, ..) if overtakes(run) => 2,
        Step::Fence(_) => 6,
        Step::Enter(..) | Step::Repair(..) | Step::Sync(_) => 24,
        Step::Begin(_) | Step::BeginSettle(..) | Step::Commit(..) => 64,
        _ => 256,
    };
    let pace = |subject: u64| if hash((bias, subject)).is_multiple_of(3) { 1 } else { 16 };
    usual * pace(hash(step)) * pace(hash(std::mem::discriminant(&step)))
}
