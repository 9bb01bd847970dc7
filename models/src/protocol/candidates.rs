//! Lists the messages that can arrive in a state, and the faults that can happen.

use crate::operation::{KEYS, Operation};
use crate::scope::{Feature, Scope};
use crate::state::{NONE, Proposal, Stage, State, is_attached, run_of};
use crate::step::Step;

impl State {
    /// All steps that may be possible. [`State::after`] judges the rest.
    pub fn candidates(&self, scope: &Scope) -> Vec<Step> {
        let mut steps = Vec::with_capacity(32);
        for run in 0..scope.operations.len() {
            self.steps_of_run(scope, run, &mut steps);
            if scope.has(Feature::InOrder) && self.runs[run].stage == Stage::New {
                break;
            }
        }
        for at in self.serving(scope) {
            self.sent().for_each(|proposal| self.steps_of_proposal(scope, proposal, at, &mut steps));
            self.steps_of_owner(scope, at, &mut steps);
        }
        steps.extend((self.watermark < scope.gc_instant).then_some(Step::RaiseWatermark));
        steps
    }

    /// R9: an owner that rebuilds takes part in nothing.
    fn serving(&self, scope: &Scope) -> impl Iterator<Item = usize> {
        (0..scope.owners).filter(|&at| !self.owners[at].rebuilds)
    }

    fn steps_of_run(&self, scope: &Scope, run: usize, steps: &mut Vec<Step>) {
        let (operation, route) = scope.operations[run];
        match self.runs[run].stage {
            Stage::New if operation == Operation::Settle => {
                for at in self.serving(scope) {
                    let (store, own) = (&self.owners[at].memory, self.undecided_batch(at));
                    let subjects = self.sent().filter(|sent| store.holds(sent.number) || sent.number == own);
                    steps.extend(subjects.map(|subject| Step::BeginSettle(run, at, subject.number)));
                }
            }
            Stage::New if route.owner().is_some_and(|at| self.owners[at].rebuilds) => {}
            Stage::New => steps.push(Step::Begin(run)),
            Stage::Asks | Stage::Confirms | Stage::Fetches => {
                let silent = self.serving(scope).filter(|&at| !self.owners[at].answered.contains(run));
                steps.extend(silent.map(|at| Step::Ask(run, at)));
            }
            _ if operation.is_plain() => steps.extend(self.serving(scope).map(|at| Step::Plain(run, at))),
            _ => {}
        }
    }

    fn steps_of_proposal(&self, scope: &Scope, proposal: &Proposal, at: usize, steps: &mut Vec<Step>) {
        let (owner, number, run) = (&self.owners[at], proposal.number, run_of(proposal.number));
        let (holds, proposes) = (owner.memory.holds(number), owner.proposes.contains(run));
        if holds && self.awaits_votes(number) && !owner.voted.contains(run) {
            steps.push(Step::Offer(number, at));
        } else if !holds && !proposal.expired && self.is_timely(proposal, at) {
            steps.push(Step::Offer(number, at));
            let early = scope.has(Feature::EarlyChecks) && is_attached(number);
            steps.extend((early && !proposes).then_some(Step::Check(number, at)));
        }
        if proposes && self.awaits_votes(number) && self.majority(scope, |owner| owner.voted.contains(run)) {
            steps.push(Step::Decide(number, at));
        }
        if !proposal.decided {
            return;
        }
        let keeps =
            |origin| origin != NONE && owner.memory.kept().any(|kept| self.proposal(kept).origin == origin);
        let lacking =
            || proposal.written.iter().filter(|&key| !owner.memory.records[key].covers(proposal.writes[key]));
        if lacking().next().is_some() || keeps(proposal.predecessor) {
            steps.push(Step::Commit(number, at));
        }
        if scope.has(Feature::SingleWrites) && !proposal.has_one_key() && number > owner.fence {
            steps.extend(lacking().map(|key| Step::Enter(number, at, key)));
        }
        steps.extend((holds && proposal.has_one_key()).then_some(Step::ShortCommit(number, at)));
        steps.extend((proposal.released && keeps(proposal.origin)).then_some(Step::Release(number, at)));
    }

    fn steps_of_owner(&self, scope: &Scope, at: usize, steps: &mut Vec<Step>) {
        let owner = &self.owners[at];
        steps.extend((owner.memory != owner.disk).then_some(Step::Sync(at)));
        steps.extend(scope.has(Feature::Crashes).then_some(Step::Crash(at)));
        steps.extend((owner.fence < scope.gc_instant).then_some(Step::Fence(at)));
        steps.extend((self.watermark != NONE).then_some(Step::Collect(at)));
        for source in self.serving(scope).filter(|&source| source != at && owner.fence != NONE) {
            let lacks =
                |&key: &usize| !owner.memory.records[key].covers(self.owners[source].disk.records[key]);
            steps.extend((0..KEYS).filter(lacks).map(|key| Step::Repair(source, at, key)));
        }
        steps.extend((scope.has(Feature::LostDisk) && !self.disk_lost).then_some(Step::LoseDisk(at)));
        if self.owners.iter().any(|owner| owner.rebuilds) {
            steps.extend((!owner.sent_copy).then_some(Step::SendCopy(at)));
        } else if scope.has(Feature::LayoutChange) && !self.layout_changed {
            steps.extend((0..scope.owners).map(|unasked| Step::Replace(at, unasked)));
        }
    }
}
