//! When an owner accepts a proposal.

use super::require;
use crate::bug::Bug;
use crate::scope::{Feature, Scope};
use crate::state::{NONE, Proposal, Stage, State, ballot, is_attached, run_of};
use crate::step::Number;

impl State {
    pub(super) fn awaits_votes(&self, number: Number) -> bool {
        self.runs[run_of(number)].stage == if is_attached(number) { Stage::Attached } else { Stage::Proposes }
    }

    /// R30, R31: no promise, vote, decision or write fence is above the proposal.
    pub(super) fn is_timely(&self, proposal: &Proposal, at: usize) -> bool {
        let (owner, number) = (&self.owners[at], proposal.number);
        number > owner.fence
            && proposal.keys.iter().all(|key| {
                owner.promised[key].max(owner.memory.held[key]) <= number
                    && owner.memory.records[key].decided < number
            })
    }

    /// R31, R52, R73: the conditions of every vote.
    pub fn may_accept(&self, scope: &Scope, proposal: &Proposal, at: usize) -> bool {
        let gives_way = |held: &Proposal| {
            held.origin == proposal.origin
                || is_attached(proposal.number) && held.number == proposal.predecessor
        };
        let replaces = matches!(scope.bug, Some(Bug::BatchReplaced | Bug::AttachedOverProposal));
        if self.repeats_chain(proposal, at) {
            return scope.breaks(Bug::ReproposalAccepted) && self.is_timely(proposal, at);
        }
        self.is_timely(proposal, at) && (replaces || self.held_on(scope, at, proposal.keys).all(gives_way))
    }

    /// Whether this is the owner's predecessor, or the successor of that, once more.
    fn repeats_chain(&self, proposal: &Proposal, at: usize) -> bool {
        let kept = self.owners[at].memory.predecessor;
        kept != NONE && (kept == proposal.origin || kept == proposal.predecessor)
    }

    /// Accepts in memory. R73: a held predecessor stays beside its successor.
    fn accept(&mut self, scope: &Scope, proposal: &Proposal, at: usize) -> Option<()> {
        require(self.may_accept(scope, proposal, at))?;
        if scope.breaks(Bug::ReproposalAccepted) && self.repeats_chain(proposal, at) {
            self.owners[at].memory.held.fill(NONE);
            self.owners[at].memory.predecessor = NONE;
        }
        let owner = &mut self.owners[at];
        if is_attached(proposal.number) && owner.memory.holds(proposal.predecessor) {
            require(owner.memory.predecessor == NONE)?;
            owner.memory.forget(proposal.predecessor);
            if !scope.breaks(Bug::PredecessorDropped) {
                owner.memory.predecessor = proposal.predecessor;
            }
        }
        for key in proposal.keys.iter() {
            owner.memory.forget(owner.memory.held[key]);
            owner.memory.held[key] = proposal.number;
            owner.promised[key] = ballot(run_of(proposal.number));
        }
        Some(())
    }

    /// R57, R73: another owner promises, enters the predecessor, and says whether it would confirm R50.
    fn judge_attached(&mut self, scope: &Scope, proposal: &Proposal, at: usize) -> Option<bool> {
        self.promise(run_of(proposal.number), at, proposal.keys)?;
        let predecessor = *self.proposal(proposal.predecessor);
        if self.owners[at].memory.holds(predecessor.number) {
            self.commit(scope, &predecessor, at)?;
        } else if predecessor.number != NONE
            && !predecessor.released
            && !scope.breaks(Bug::PredecessorNotRequired)
        {
            return Some(false);
        }
        let same =
            proposal.keys.iter().all(|key| self.owners[at].memory.records[key] == proposal.assumed[key]);
        let free = self.held_on(scope, at, proposal.keys).all(|held| held.number == predecessor.number);
        Some(
            (same || scope.breaks(Bug::AttachedDigestIgnored))
                && (free || scope.breaks(Bug::AttachedOverProposal)),
        )
    }

    /// R57, R74: the proposer votes after a durable vote, or after a check if no predecessor is missing.
    fn proposer_may_vote(&self, scope: &Scope, proposal: &Proposal, at: usize) -> bool {
        let run = run_of(proposal.number);
        let check_suffices = proposal.predecessor == NONE
            || self.owners[at].memory.holds(proposal.predecessor)
            || scope.breaks(Bug::EarlyVoteWithoutPredecessor);
        self.owners.iter().any(|owner| owner.voted.contains(run))
            || self.runs[run].checked && check_suffices
            || scope.breaks(Bug::ProposerVotesFirst)
    }

    pub(super) fn offer(&mut self, scope: &Scope, proposal: &Proposal, at: usize) -> Option<()> {
        let (number, run) = (proposal.number, run_of(proposal.number));
        // After an early check only the sync is left.
        if !self.owners[at].memory.holds(number) {
            if is_attached(number) && self.owners[at].proposes.contains(run) {
                require(self.awaits_votes(number) && self.proposer_may_vote(scope, proposal, at))?;
            } else if is_attached(number) && !self.judge_attached(scope, proposal, at)? {
                return Some(());
            }
            self.accept(scope, proposal, at)?;
        }
        self.owners[at].sync();
        self.count_vote(scope, proposal, at);
        Some(())
    }

    /// R74: the vote and the predecessor's writes may be in memory only. Other compared records may not.
    pub(super) fn check_early(&mut self, scope: &Scope, batch: &Proposal, at: usize) -> Option<()> {
        require(self.judge_attached(scope, batch, at)?)?;
        self.accept(scope, batch, at)?;
        if !scope.breaks(Bug::CheckedOverUnsyncedRecords) {
            self.await_sync_for_check(at, batch.keys, batch.predecessor);
        }
        self.runs[run_of(batch.number)].checked = self.awaits_votes(batch.number);
        if scope.breaks(Bug::CheckCountsAsVote) {
            self.count_vote(scope, batch, at);
        }
        Some(())
    }

    fn count_vote(&mut self, scope: &Scope, proposal: &Proposal, at: usize) {
        let (number, run) = (proposal.number, run_of(proposal.number));
        if !self.awaits_votes(number) {
            return;
        }
        self.owners[at].voted.insert(run);
        let decided_later = scope.has(Feature::Chains) && is_attached(number);
        if !decided_later && self.majority(scope, |owner| owner.voted.contains(run)) {
            self.decide(scope, number);
        }
    }
}
