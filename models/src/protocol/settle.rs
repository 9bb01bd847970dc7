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
        self.runs[run] = Run { stage: Stage::Asks, keys, subject, ..Run::default() };
        self.owners[at].proposes.insert(run);
        Some(())
    }

    /// The subject under a new number, unless it is overtaken.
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
            writes[key] = writes[key].followed_by(number, writes[key].value);
        }
        Some(Proposal { number, origin, predecessor, keys, written, writes, ..Proposal::default() })
    }

    fn proposer_of(&self, run: usize) -> Option<usize> {
        self.owners.iter().position(|owner| owner.proposes.contains(run))
    }

    /// R122: whether the subject is the first proposal of a batch of one key, and an owner that has promised lacks the
    /// settler's last decision. That owner would hold the batch without its base, and could not report the base.
    fn may_lack_base(&self, scope: &Scope, run: usize) -> bool {
        let Run { keys, subject, reports, .. } = self.runs[run];
        let decided =
            self.proposer_of(run).map_or(NONE, |at| self.owners[at].memory.records[keys.first()].decided);
        keys.len() == 1
            && self.proposal(subject).origin == subject
            && decided > reports.lowest_decided.max(self.watermark)
            && !scope.breaks(Bug::BaseNotSpread)
    }

    /// A majority has answered the prepare or the fetch.
    pub(super) fn continue_settle(&mut self, scope: &Scope, run: usize) {
        let Run { stage, keys, subject, reports, .. } = self.runs[run];
        if stage == Stage::Asks {
            // R54, R57: only a holder shows that the batch was checked, and that GC has not passed it.
            let kept = self.proposer_of(run).into_iter().flat_map(|at| self.owners[at].memory.kept());
            let origin = self.proposal(subject).origin;
            let is_held = kept.chain([reports.highest]).any(|held| self.proposal(held).origin == origin);
            if !is_held && !scope.breaks(Bug::UncheckedBatchAdopted) {
                return self.stop(run);
            }
            if let Some(proposal) = self.reproposal(scope, subject, &reports, ballot(run) + 1) {
                // The settler's repairs, like its next try, are steps of their own.
                return if self.may_lack_base(scope, run) { self.stop(run) } else { self.propose(proposal) };
            }
            if !matches!(scope.bug, Some(Bug::DroppedWithoutFetch | Bug::FetchFromPromises)) {
                self.advance(run, Stage::Fetches);
                self.runs[run] = Run { keys, subject, ..self.runs[run] };
                // R122: the base of a later batch of one key may be at its holder only.
                if !scope.breaks(Bug::BaseNotReported) {
                    self.runs[run].reports.joined[keys.first()] = reports.of_holders;
                }
                return;
            }
        }
        if let Some(at) = self.proposer_of(run) {
            if !scope.breaks(Bug::DroppedWithoutFetch) {
                self.enter_all(scope, at, keys, &reports.joined);
            }
            self.owners[at].memory.forget(subject);
        }
        self.stop(run);
    }
}
