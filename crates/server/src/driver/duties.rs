//! Runs the [duties](Duty) that `core` leaves to its program: groups of transactions across slots, and what ends their locks.
//!
//! `core` limits their number. Their requests are no commands of clients, so they pass no admission, and go on during a stop.

use super::{Arena, Driver, Requester};
use crate::system::random::next_seed;
use clockwise_commands::{Answer, ChangeResult, Dispatch, Ending, Environment, RunState, RunThread, Runner};
use clockwise_core::{
    changes::transaction::Duty,
    protocol::request::{Detail, Outcome},
};
use clockwise_wire::resp::Reply;
use std::collections::BTreeSet;

/// The duties of a shard that have not ended.
pub(super) struct Duties {
    open: Arena<u64, (Duty, Runner)>,
    /// Those with new outcomes.
    due: Vec<u64>,
    /// Those that wait for the next tick.
    sleeping: BTreeSet<u64>,
}

impl Duties {
    pub(super) fn new() -> Duties {
        Duties { open: Arena::new(), due: Vec::new(), sleeping: BTreeSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.len() == 0
    }

    pub(super) fn on_outcome(&mut self, duty: u64, number: u32, outcome: Outcome) {
        if let Some((_, runner)) = self.open.get_mut(duty) {
            runner.on_outcome(number, outcome);
            self.due.push(duty);
        }
    }

    pub(super) fn on_tick(&mut self) {
        for duty in std::mem::take(&mut self.sleeping) {
            self.open.get_mut(duty).into_iter().for_each(|(_, runner)| runner.wake());
            self.due.push(duty);
        }
    }
}

impl Driver {
    /// The settings of a command without a session.
    pub(crate) fn environment(&self) -> Environment {
        let defaults = Environment::with_defaults(next_seed());
        Environment {
            timeout_ms: self.shared.run_time.requests().timeout_ms,
            replicas: self.core().map_or(0, |core| core.layout().replicas()),
            server: self.core().map_or(defaults.server, |core| core.me()),
            ..defaults
        }
    }

    pub(super) fn begin_duty(&mut self, duty: Duty) {
        let runner = Runner::of_duty(&duty, self.environment());
        self.duties.due.push(self.duties.open.insert((duty, runner)));
    }

    /// Advances the duties that are due, until each must wait.
    pub(super) fn run_duties(&mut self) {
        self.duties.due.dedup();
        for id in std::mem::take(&mut self.duties.due) {
            while let Some((_, runner)) = self.duties.open.get_mut(id) {
                // No step of a duty works on large values.
                match runner.advance(self.reading.now.wall_ms, RunThread::Worker) {
                    RunState::Ended(ending) => self.end_duty(id, ending),
                    RunState::Send if self.in_flight.allows_request(runner.in_flight()) => {
                        let Some((number, Dispatch::Request(request) | Dispatch::Unseen(request))) =
                            runner.take()
                        else {
                            unreachable!("a duty names its keys")
                        };
                        self.submit(Detail::Full, Requester::Duty(id, number), request);
                    }
                    state => {
                        self.duties.sleeping.extend(matches!(state, RunState::Sleep).then_some(id));
                        break;
                    }
                }
            }
        }
    }

    fn end_duty(&mut self, id: u64, ending: Ending) {
        let (duty, runner) = self.duties.open.remove(id).expect("it has just run");
        // The client's server counts the commit.
        self.metrics.transaction_retries.add(runner.transactions().retries.into());
        if let (Duty::Rename(_), Ok(Answer::Result(ChangeResult::Reply(name)))) = (&duty, &ending) {
            tracing::info!(
                is_moved = matches!(name, Reply::Bulk(_)),
                "an interrupted RENAME of an older release is finished"
            );
        }
        let (core, replies) =
            (self.core.as_mut().expect("only core has duties"), ending.map(Answer::into_replies));
        core.on_duty_done(
            duty,
            replies.unwrap_or_default(),
            self.reading.now,
            &mut self.store,
            &mut self.outbox,
        );
    }
}
