//! Crashes, a layout change, and a lost disk with its rebuild.

use super::require;
use crate::bug::Bug;
use crate::operation::KEYS;
use crate::scope::Scope;
use crate::state::{NONE, Owner, Stage, State, ballot};

impl State {
    /// R30: the clock of the new process is above all promises. Its runs and its chain are gone.
    pub(super) fn crash(&mut self, scope: &Scope, at: usize) {
        let owner = &mut self.owners[at];
        let clock = owner.promised.into_iter().max().filter(|_| !scope.breaks(Bug::PromisesForgotten));
        owner.promised = [clock.unwrap_or(NONE); KEYS];
        owner.memory = owner.disk;
        owner.chain_end = NONE;
        owner.proposes.iter().for_each(|run| self.stop(run));
    }

    /// Begins an epoch in which one owner is empty. All rounds and chains end, but commits and releases still
    /// arrive. The clock of the new owner is above all ballots so far.
    fn begin_epoch(&mut self, scope: &Scope, emptied: usize) {
        let clock = self.runs.iter().rposition(|run| run.stage != Stage::New).map_or(NONE, ballot);
        let Owner { voted, proposes, .. } = self.owners[emptied];
        self.owners[emptied] = Owner { promised: [clock; KEYS], voted, ..Owner::default() };
        for run in 0..self.runs.len() {
            let attached_elsewhere = self.runs[run].stage == Stage::Attached && !proposes.contains(run);
            if attached_elsewhere && scope.breaks(Bug::VotesOutliveEpoch) {
                continue;
            }
            self.stop(run);
            for proposal in &mut self.proposals[usize::from(ballot(run))..][..2] {
                proposal.expired = proposal.number != NONE;
            }
        }
        self.owners.iter_mut().for_each(|owner| owner.chain_end = NONE);
    }

    /// Stores the records and the write fence of a source.
    fn copy_from(&mut self, scope: &Scope, source: &Owner, at: usize) {
        self.enter_all(scope, at, (0..KEYS).collect(), &source.memory.records);
        self.owners[at].fence = self.owners[at].fence.max(source.fence);
        self.owners[at].sync();
    }

    /// R25, R54, R73: a new owner catches up from old ones that keep nothing unsettled.
    pub(super) fn replace(&mut self, scope: &Scope, leaver: usize, unasked: usize) -> Option<()> {
        let old = self.owners;
        self.layout_changed = true;
        self.begin_epoch(scope, leaver);
        for source in (0..scope.owners).filter(|&at| at != unasked).map(|at| &old[at]) {
            let overlooked = source.memory.predecessor != NONE && scope.breaks(Bug::ChainCountsAsSettled);
            require(source.memory.kept().next().is_none() || overlooked)?;
            self.copy_from(scope, source, leaver);
        }
        Some(())
    }

    /// R22: an owner comes back empty, in a new epoch.
    pub(super) fn lose_disk(&mut self, scope: &Scope, at: usize) {
        self.disk_lost = true;
        self.begin_epoch(scope, at);
        self.owners[at].rebuilds = true;
    }

    /// R9, R36: a source sends its records when they have all that it holds, on disk. All sources must send.
    pub(super) fn send_copy(&mut self, scope: &Scope, source: usize) -> Option<()> {
        let at = self.owners.iter().position(|owner| owner.rebuilds)?;
        let sender = self.owners[source];
        let committed = sender.memory.kept().all(|number| sender.memory.has_entered(self.proposal(number)));
        require(committed || scope.breaks(Bug::RebuildIgnoresProposals))?;
        if !scope.breaks(Bug::RebuildFromUnsyncedRecords) {
            self.owners[source].sync();
        }
        self.copy_from(scope, &sender, at);
        self.owners[source].sent_copy = true;
        if self.owners[..scope.owners].iter().all(|owner| owner.sent_copy || owner.rebuilds) {
            self.owners[at].rebuilds = false;
            self.owners.iter_mut().for_each(|owner| owner.sent_copy = false);
        }
        Some(())
    }
}
