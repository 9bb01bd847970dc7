//! A majority finishes alone: all proposers have stopped, and all messages under way are lost.

use crate::bug::Bug;
use crate::operation::Values;
use crate::scope::Scope;
use crate::set::Set;
use crate::state::{Reports, State};
use crate::step::Number;

/// The owners take turns, under the protocol's own conditions, until they keep nothing. Returns what they read
/// then, or `None` if they are stuck.
pub fn finish(scope: &Scope, state: &State, owners: Set, restarted: bool) -> Option<Values> {
    let mut survivors = Survivors { scope, state: *state, owners, number: state.proposals.len() as Number };
    if restarted {
        survivors.state.owners.iter_mut().for_each(|owner| owner.memory = owner.disk);
    }
    while owners.iter().any(|at| survivors.state.owners[at].memory.kept().next().is_some()) {
        owners.iter().find(|&at| survivors.take_turn(at))?;
    }
    Some(survivors.state.joined(owners).map(|record| record.value))
}

struct Survivors<'a> {
    scope: &'a Scope,
    state: State,
    owners: Set,
    /// Above all numbers that were used.
    number: Number,
}

impl Survivors<'_> {
    /// Returns whether the owner got rid of a proposal.
    fn take_turn(&mut self, at: usize) -> bool {
        let store = self.state.owners[at].memory;
        store.kept().any(|number| {
            if number != store.predecessor {
                self.settle(at, number);
            } else if !self.scope.breaks(Bug::PredecessorNotCommitted) {
                self.commit_decided(at, number);
            }
            self.state.owners[at].memory.kept().all(|kept| kept != number)
        })
    }

    /// R73: sends the commit, or repairs where a write fence keeps it out, and then releases the batch.
    fn commit_decided(&mut self, sender: usize, number: Number) {
        let Survivors { scope, state, owners, .. } = self;
        let batch = *state.proposal(number);
        state.commit(scope, &batch, sender);
        let records = state.owners[sender].memory.records;
        for at in owners.iter() {
            if state.commit(scope, &batch, at).is_none() && !scope.breaks(Bug::FencedCommitNotRepaired) {
                state.enter_all(scope, at, batch.written, &records);
            }
        }
        if owners.iter().all(|at| state.owners[at].memory.has_entered(&batch)) {
            state.release(scope, &batch, sender);
        }
    }

    /// R53, with all rounds in one step.
    fn settle(&mut self, settler: usize, subject: Number) {
        let Survivors { scope, state, owners, number } = self;
        let held = *state.proposal(subject);
        if !state.may_settle(scope, settler, subject) {
            return;
        }
        if owners.iter().any(|at| state.answers_decided(scope, at, subject)) {
            return self.commit_decided(settler, held.origin);
        }
        let reports =
            owners.iter().fold(Reports::default(), |sum, at| state.with_report(scope, sum, at, held.keys));
        match state.reproposal(scope, subject, &reports, *number) {
            None => {
                state.enter_all(scope, settler, held.keys, &reports.joined);
                state.owners[settler].memory.forget(subject);
            }
            Some(proposal) if owners.iter().all(|at| state.may_accept(scope, &proposal, at)) => {
                *number += 1;
                for at in owners.iter() {
                    let store = &mut state.owners[at].memory;
                    held.keys.iter().for_each(|key| store.forget(store.held[key]));
                    state.commit(scope, &proposal, at);
                }
            }
            Some(_) => {}
        }
    }
}
