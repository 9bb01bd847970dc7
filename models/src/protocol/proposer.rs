//! How a proposer computes, sends and decides a proposal.

use super::require;
use crate::bug::Bug;
use crate::operation::{Operation, Values, X, Y};
use crate::scope::{A, Route, Scope};
use crate::set::Set;
use crate::state::{NONE, Proposal, Records, Run, Stage, State, ballot, run_of};
use crate::step::Number;

impl State {
    /// Changes the stage of a run, which forgets the answers that it has collected.
    pub(super) fn advance(&mut self, run: usize, stage: Stage) {
        let Run { after, answer, .. } = self.runs[run];
        let answer = if stage == Stage::Stopped { Values::default() } else { answer };
        self.runs[run] = Run { stage, after, answer, ..Run::default() };
        for owner in &mut self.owners {
            owner.answered.remove(run);
            owner.voted.remove(run);
        }
    }

    /// Ends a run that is under way.
    pub(super) fn stop(&mut self, run: usize) {
        if !matches!(self.runs[run].stage, Stage::New | Stage::Answered) {
            self.advance(run, Stage::Stopped);
        }
    }

    /// The last batch that an owner has attached and not yet declared decided.
    pub(super) fn undecided_batch(&self, at: usize) -> Number {
        let attached = self.owners[at].proposes.iter().filter(|&run| self.runs[run].stage == Stage::Attached);
        attached.map(|run| self.proposal(ballot(run)).origin).max().unwrap_or(NONE)
    }

    fn answered_runs(&self) -> Set {
        (0..self.runs.len()).filter(|&run| self.runs[run].stage == Stage::Answered).collect()
    }

    pub(super) fn begin(&mut self, scope: &Scope, run: usize) -> Option<()> {
        let (operation, route) = scope.operations[run];
        if scope.breaks(Bug::AttachedForgotten) && run > 0 {
            require(self.runs[0].stage == Stage::Attached)?;
            self.stop(0);
        }
        let after = self.answered_runs();
        let stage = if operation.is_plain() { Stage::Writes } else { Stage::Asks };
        self.runs[run] = Run { stage, after, keys: operation.keys(), ..Run::default() };
        if operation == Operation::Sweep && scope.breaks(Bug::SweepAlone) {
            self.runs[run].keys = Set::of(Y);
            self.runs[run].reports.joined[X] = self.owners[A].memory.records[X];
        }
        match route {
            Route::Asked => Some(()),
            Route::Attached(at) => self.attach(scope, run, at, NONE),
            Route::Beside(at) => self.begin_read(scope, run, at),
            Route::Chained(at) => {
                let predecessor = std::mem::take(&mut self.owners[at].chain_end);
                require(predecessor != NONE && predecessor < ballot(run))?;
                self.attach(scope, run, at, predecessor)
            }
        }
    }

    /// R57, R73: the proposer promises to itself, and computes a proposal from its own records.
    fn attach(&mut self, scope: &Scope, run: usize, at: usize, predecessor: Number) -> Option<()> {
        let keys = self.runs[run].keys;
        if !scope.breaks(Bug::AttachedWithoutPromise) {
            self.promise(run, at, keys)?;
        }
        self.note_report(scope, run, at);
        let assumed = self.runs[run].reports.joined;
        let (proposal, answer) = self.compute(scope, ballot(run), &assumed, false);
        let blocked = self.held_on(scope, at, keys).any(|held| held.number != predecessor);
        if blocked || proposal.written.is_empty() {
            // The prepare goes alone.
            self.await_sync(at, keys, |_| false);
            return require(predecessor == NONE);
        }
        // R122: the base of a batch of one key need not be durable here.
        if keys.len() > 1 && !scope.breaks(Bug::SeveralKeysAttachedUnsynced) {
            self.await_sync_for_check(at, keys, predecessor);
        }
        self.proposals[usize::from(proposal.number)] = Proposal { assumed, predecessor, ..proposal };
        self.runs[run] = Run { stage: Stage::Attached, answer, ..self.runs[run] };
        self.owners[at].proposes.insert(run);
        Some(())
    }

    /// R49, R51: runs an operation on `base`. With `rewrite` it also writes what has not changed.
    fn compute(&self, scope: &Scope, number: Number, base: &Records, rewrite: bool) -> (Proposal, Values) {
        let run = run_of(number);
        let (mut values, keys) = (base.map(|record| record.value), self.runs[run].keys);
        let (answer, changed) = scope.operation(run).apply(scope.client(run), &mut values);
        let mut proposal = Proposal { number, origin: number, keys, ..Proposal::default() };
        let seals = keys.len() > 1 && !scope.breaks(Bug::NoSeal);
        for key in keys.iter() {
            if rewrite || changed.contains(key) || seals && base[key].after_plain && base[key].writer == NONE
            {
                proposal.written.insert(key);
                proposal.writes[key] = base[key].followed_by(number, values[key]);
            }
        }
        if scope.breaks(Bug::ReadKeysFree) {
            proposal.keys = proposal.written;
        }
        (proposal, answer)
    }

    /// A majority has reported.
    pub(super) fn act_on_reports(&mut self, scope: &Scope, run: usize) {
        let operation = scope.operation(run);
        if scope.breaks(Bug::LateChangesAnswered) && operation.has_ballot() {
            self.runs[run].after = self.answered_runs();
        }
        match operation {
            Operation::Get(key) => self.await_read_repair(run, key),
            Operation::Settle => self.continue_settle(scope, run),
            _ => match self.build_on_reports(scope, run) {
                Some((proposal, answer)) if proposal.written.is_empty() => {
                    self.runs[run].answer = answer;
                    self.advance(run, Stage::Answered);
                }
                Some((proposal, answer)) if operation.has_ballot() => {
                    self.runs[run].answer = answer;
                    self.propose(proposal);
                }
                // Something is in the way, or a read would have to seal.
                _ => self.stop(run),
            },
        }
    }

    /// R50: a batch needs agreement. R37: for one key, the same last decision is enough, and the batch then always writes.
    fn build_on_reports(&self, scope: &Scope, run: usize) -> Option<(Proposal, Values)> {
        let Run { keys, reports, .. } = self.runs[run];
        let same_decision = reports.lowest_decided == reports.joined[keys.first()].decided;
        let tolerated =
            reports.differ && keys.len() == 1 && (same_decision || scope.breaks(Bug::OtherDecisionTolerated));
        require(reports.highest == NONE || scope.breaks(Bug::OpenProposalIgnored))?;
        require(!reports.differ || tolerated || scope.breaks(Bug::BaseNotAgreed))?;
        let rewrite = tolerated && !scope.breaks(Bug::JoinedRecordNotWritten);
        Some(self.compute(scope, ballot(run) + 1, &reports.joined, rewrite))
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        self.proposals[usize::from(proposal.number)] = proposal;
        self.advance(run_of(proposal.number), Stage::Proposes);
    }

    /// R36: the client is answered before any commit.
    pub(super) fn decide(&mut self, scope: &Scope, number: Number) {
        let run = run_of(number);
        self.proposals[usize::from(number)].decided = true;
        self.advance(
            run,
            if scope.operation(run) == Operation::Settle { Stage::Stopped } else { Stage::Answered },
        );
    }

    /// R73: the proposer enters its batch in memory. If its write fence keeps the batch out, the chain ends.
    pub(super) fn decide_in_chain(&mut self, scope: &Scope, batch: &Proposal, at: usize) {
        self.decide(scope, batch.number);
        if scope.breaks(Bug::EnteredBelowFence) {
            self.enter_all(scope, at, batch.written, &batch.writes);
        }
        let continues = self.commit(scope, batch, at).is_some() || scope.breaks(Bug::ChainedWithoutEntering);
        self.owners[at].chain_end = if continues { batch.number } else { NONE };
    }
}
