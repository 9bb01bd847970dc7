//! What must hold in every state.

mod order;
mod survivors;

use crate::hashing::{Fingerprints, hash};
use crate::operation::{MISSING, ROOT, Values, X, Y};
use crate::scope::Scope;
use crate::set::Set;
use crate::state::{Stage, State};

/// What goes wrong if only the listed owners survive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Violation {
    /// They keep a proposal for ever.
    Stuck(Vec<usize>),
    /// They end with a root whose page is gone.
    PageMissing(Vec<usize>),
    /// No serial order explains the answers and these final values.
    NotSerializable(Vec<usize>, Values),
}

/// Checks the states of one scope.
#[derive(Default)]
pub struct Checker {
    /// Histories with final values that have a serial order.
    explained: Fingerprints,
}

impl Checker {
    /// Lets each majority finish, once from its memory and once from its disks.
    pub fn check(&mut self, scope: &Scope, state: &State) -> Result<(), Violation> {
        let history = hash(state.runs.each_ref().map(|run| {
            (run.stage == Stage::New, run.after, (run.stage == Stage::Answered).then_some(run.answer))
        }));
        for majority in Set::majorities(scope.owners) {
            let owners = || majority.iter().map(|at| &state.owners[at]);
            if owners().any(|owner| owner.rebuilds) {
                continue;
            }
            let names = || majority.iter().collect();
            let unsynced = owners().any(|owner| owner.memory != owner.disk);
            for restarted in [false, true].into_iter().filter(|&restarted| unsynced || !restarted) {
                let last = survivors::finish(scope, state, majority, restarted)
                    .ok_or_else(|| Violation::Stuck(names()))?;
                if last[X] == ROOT && last[Y] == MISSING {
                    return Err(Violation::PageMissing(names()));
                }
                let outcome = hash((history, last));
                if !self.explained.contains(&outcome) && !order::exists(scope, &state.runs, &last) {
                    return Err(Violation::NotSerializable(names(), last));
                }
                self.explained.insert(outcome);
            }
        }
        Ok(())
    }
}
