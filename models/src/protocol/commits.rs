//! How writes enter the records, and when proposals are dropped.

use super::require;
use crate::bug::Bug;
use crate::operation::Values;
use crate::scope::{Feature, Scope};
use crate::set::Set;
use crate::state::{Owner, Proposal, Record, Records, Stage, State};

impl State {
    /// Joins a write with a record in memory. That ends no batch (R52).
    pub(super) fn enter(&mut self, scope: &Scope, at: usize, key: usize, write: Record) {
        let store = &mut self.owners[at].memory;
        store.records[key] = store.records[key].join(write);
        let held = &self.proposals[usize::from(store.held[key])];
        if scope.breaks(Bug::DroppedWhenEntered) && store.has_entered(held) {
            store.forget(held.number);
        }
    }

    pub fn enter_all(&mut self, scope: &Scope, at: usize, keys: Set, writes: &Records) {
        keys.iter().for_each(|key| self.enter(scope, at, key, writes[key]));
    }

    pub(super) fn write_plainly(&mut self, scope: &Scope, run: usize, at: usize) {
        let mut values = Values::default();
        let key = scope.operation(run).apply(run, &mut values).1.first();
        self.enter(scope, at, key, Record { after_plain: true, value: values[key], ..Record::default() });
    }

    /// Enters a decided proposal. Below the write fence, only an owner that keeps the proposal does.
    pub fn commit(&mut self, scope: &Scope, proposal: &Proposal, at: usize) -> Option<()> {
        let owner = &self.owners[at];
        require(proposal.number > owner.fence || owner.memory.kept().any(|kept| kept == proposal.number))?;
        self.release_predecessor(scope, proposal, at);
        self.enter_all(scope, at, proposal.written, &proposal.writes);
        Some(())
    }

    /// R122: a decided batch of one key needs no release. An owner that holds it under another number keeps that.
    pub(super) fn commit_short(&mut self, scope: &Scope, batch: &Proposal, at: usize) -> Option<()> {
        self.commit(scope, batch, at)?;
        self.owners[at].memory.forget(batch.number);
        Some(())
    }

    /// R73: a decided successor releases its predecessor. An owner that missed the successor enters that first.
    fn release_predecessor(&mut self, scope: &Scope, successor: &Proposal, at: usize) {
        let predecessor = *self.proposal(successor.predecessor);
        if self.owners[at].memory.holds(predecessor.number) && !scope.breaks(Bug::PredecessorNotEntered) {
            self.enter_all(scope, at, predecessor.written, &predecessor.writes);
        }
        self.owners[at].memory.forget(predecessor.number);
    }

    /// R52: drops a batch that the records have. With chains a release covers all numbers of the batch, because a
    /// settler that is told "decided" commits the first number, and may hold a later one.
    pub fn release(&mut self, scope: &Scope, batch: &Proposal, at: usize) -> Option<()> {
        require(self.owners[at].memory.has_entered(batch) || scope.breaks(Bug::ReleasedWhileBehind))?;
        self.release_predecessor(scope, batch, at);
        for kept in self.owners[at].memory.kept() {
            if kept == batch.number
                || scope.has(Feature::Chains) && self.proposal(kept).origin == batch.origin
            {
                self.owners[at].memory.forget(kept);
            }
        }
        Some(())
    }

    /// Releases the batches, and answers the plain writes and `GET`s, that a majority has on disk.
    pub(super) fn count_acknowledgements(&mut self, scope: &Scope) {
        for index in 0..self.proposals.len() {
            let batch = &self.proposals[index];
            let acknowledges = |owner: &Owner, key: usize| {
                let store = if scope.breaks(Bug::ReleasedBeforeSync) { &owner.memory } else { &owner.disk };
                !owner.rebuilds && store.records[key].decided >= batch.number
            };
            if batch.decided && !batch.released {
                self.proposals[index].released =
                    batch.written.iter().all(|key| self.majority(scope, |owner| acknowledges(owner, key)));
            }
        }
        for (run, (operation, _)) in scope.operations.iter().enumerate() {
            if self.runs[run].stage != Stage::Writes {
                continue;
            }
            let key = operation.keys().first();
            let mut awaited = self.runs[run].reports.joined[key];
            awaited.after_plain |= operation.is_plain();
            if self.majority(scope, |owner| !owner.rebuilds && owner.disk.records[key].covers(awaited)) {
                self.advance(run, Stage::Answered);
            }
        }
    }
}
