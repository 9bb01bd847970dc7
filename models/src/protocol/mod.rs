//! The protocol as a state machine.
//!
//! `at` is always the index of the owner that acts. A function that returns `None` says that the step is not
//! possible, and its changes are discarded. An answer counts when it is given: a late or lost one only makes a
//! proposer do less. The exception is [`Step::Decide`], where the proposer changes its own records.

mod candidates;
mod commits;
mod faults;
mod gc;
mod proposer;
mod reads;
mod reports;
mod settle;
mod votes;

use crate::scope::{Feature, Scope};
use crate::state::{Owner, State};
use crate::step::Step;

/// A precondition of a step.
fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl State {
    /// The state after one of the [`State::candidates`], if the step is possible and changes something.
    pub fn after(&self, scope: &Scope, step: Step) -> Option<State> {
        let mut next = *self;
        match step {
            Step::Begin(run) => next.begin(scope, run)?,
            Step::BeginSettle(run, at, subject) => next.begin_settle(scope, run, at, subject)?,
            Step::Ask(run, at) => next.ask(scope, run, at)?,
            Step::Offer(number, at) => next.offer(scope, self.proposal(number), at)?,
            Step::Check(number, at) => next.check_early(scope, self.proposal(number), at)?,
            Step::Decide(number, at) => next.decide_in_chain(scope, self.proposal(number), at),
            Step::Commit(number, at) => next.commit(scope, self.proposal(number), at)?,
            Step::Enter(number, at, key) => next.enter(scope, at, key, self.proposal(number).writes[key]),
            Step::ShortCommit(number, at) => next.commit_short(scope, self.proposal(number), at)?,
            Step::Release(number, at) => next.release(scope, self.proposal(number), at)?,
            Step::Plain(run, at) => next.write_plainly(scope, run, at),
            Step::Sync(at) => next.owners[at].sync(),
            Step::Crash(at) => next.crash(scope, at),
            Step::Fence(at) => next.owners[at].fence = scope.gc_instant,
            Step::Repair(source, at, key) => {
                next.enter(scope, at, key, self.owners[source].disk.records[key])
            }
            Step::RaiseWatermark => next.raise_watermark(scope)?,
            Step::Collect(at) => next.collect(scope, at),
            Step::Replace(leaver, unasked) => next.replace(scope, leaver, unasked)?,
            Step::LoseDisk(at) => next.lose_disk(scope, at),
            Step::SendCopy(source) => next.send_copy(scope, source)?,
        }
        require(next != *self)?;
        if !scope.has(Feature::Volatile) {
            next.owners.iter_mut().for_each(Owner::sync);
        }
        next.count_acknowledgements(scope);
        Some(next)
    }
}
