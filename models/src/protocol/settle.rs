//! R53: an owner has a proposal decided again, or finds it overtaken.

use super::require;
use crate::bug::Bug;
use crate::scope::Scope;
use crate::state::{NONE, Proposal, Reports, Run, Stage, State, ballot, run_of};
use crate::step::Number;

impl State {
    /// R73: a successor is not settled while its predecessor is kept.
    pub fn may_settle(&self, scope: &Scope, at: usize, subject: Number) -> bool {
        let kept = self.owners[at].memory.predecessor;
        kept == NONE || kept != self.proposal(subject).predecessor || scope.breaks(Bug::SuccessorSettledEarly)
    }

    /// R73: a settler of the predecessor is told that it is decided, and gets no report.
    pub fn answers_decided(&self, scope: &Scope, at: usize, subject: Number) -> bool {
        let kept = self.owners[at].memory.predecessor;
        kept != NONE && kept == self.proposal(subject).origin && !scope.breaks(Bug::PredecessorReported)
    }

    pub(super) fn begin_settle(
        &mut self,
        scope: &Scope,
        run: usize,
        at: usize,
        subject: Number,
    ) -> Option<()> {
        require(subject < ballot(run) && self.may_settle(scope, at, subject))?;
        let Proposal { keys, predecessor, .. } = *self.proposal(subject);
        if subject == self.undecided_batch(at) {
            let released = predecessor == NONE || self.proposal(predecessor).released;
            require(released || scope.breaks(Bug::ProposerSettlesEarly))?;
            self.stop(run_of(subject));
        }
        let checked = self.owners[at].memory.holds(subject) || scope.breaks(Bug::UncheckedBatchAdopted);
        self.runs[run] = Run { stage: Stage::Asks, keys, subject, checked, ..Run::default() };
        self.owners[at].proposes.insert(run);
        Some(())
    }

    /// The subject under a new number, unless it is overtaken. All proposals of one key count as one origin.
    pub fn reproposal(
        &self,
        scope: &Scope,
        subject: Number,
        reports: &Reports,
        number: Number,
    ) -> Option<Proposal> {
        let highest =
            if scope.breaks(Bug::LowerBatchAdopted) { subject } else { reports.highest.max(subject) };
        let Proposal { origin, predecessor, keys, written, mut writes, .. } = *self.proposal(highest);
        require(origin == self.proposal(subject).origin)?;
        require(
            keys.iter().all(|key| reports.joined[key].decided <= highest)
                || scope.breaks(Bug::ObsoleteBatchAdopted),
        )?;
        for key in written.iter() {
            let write = if origin == NONE { reports.joined[key].join(writes[key]) } else { writes[key] };
            writes[key] = write.followed_by(number, write.value);
        }
        Some(Proposal { number, origin, predecessor, keys, written, writes, ..Proposal::default() })
    }

    /// A majority has answered the prepare or the fetch.
    pub(super) fn continue_settle(&mut self, scope: &Scope, run: usize) {
        let Run { stage, keys, subject, reports, checked, .. } = self.runs[run];
        if stage == Stage::Asks {
            // R57: the proposer's own batch may be one that nobody has checked.
            if !checked && self.proposal(reports.highest).origin != subject {
                return self.stop(run);
            }
            if let Some(proposal) = self.reproposal(scope, subject, &reports, ballot(run) + 1) {
                return self.propose(proposal);
            }
            if !matches!(scope.bug, Some(Bug::DroppedWithoutFetch | Bug::FetchFromPromises)) {
                self.advance(run, Stage::Fetches);
                self.runs[run] = Run { keys, subject, ..self.runs[run] };
                return;
            }
        }
        if let Some(at) = self.owners.iter().position(|owner| owner.proposes.contains(run)) {
            if !scope.breaks(Bug::DroppedWithoutFetch) {
                self.enter_all(scope, at, keys, &reports.joined);
            }
            self.owners[at].memory.forget(subject);
        }
        self.stop(run);
    }
}
