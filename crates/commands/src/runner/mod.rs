//! Runs every command that needs several requests, without I/O. Server, HTTP and simulator drive the same [`Runner`].
//!
//! A command is a tree of [procedures](Procedure), which choose requests. The runner alone gives each request its level, sends it
//! again after overload, makes it a prepare inside a transaction across slots, and turns a failure after a write into `UNKNOWN`.

mod attempt;
mod environment;
mod failure;
mod prepares;
mod procedure;
mod repeats;
mod requests;
mod retry;

pub(crate) use attempt::OpenAttempt;
pub use environment::Environment;
pub(crate) use environment::ReadFor;
pub use failure::Failure;
pub use procedure::{Answer, CommandResult, Ending, Forecast, TransactionReport};
pub(crate) use procedure::{Event, Impact, Next, Procedure, Query, RunContext};
pub(crate) use requests::ending_of;
pub use requests::{Arrival, Dispatch};

use crate::{
    FlushScope, Watched,
    limits::{RUN_WINDOW, SHARD_VALUE_BYTES},
};
use alloc::{boxed::Box, collections::VecDeque, vec::Vec};
use clockwise_core::{
    bug::Bug,
    protocol::request::{AttemptKind, Detail, Outcome, Rejected},
};
use requests::{Caller, OpenRequests, WriteEffect};
use slab::Slab;

/// What the caller of [`Runner::advance`] must do.
#[derive(Debug)]
pub enum RunState {
    /// [Take](Runner::take) a request and send it, as soon as there is room for it. Then advance again.
    Send,
    /// Wait for an outcome, or [take the early results](Runner::take_early_results) of a paced round.
    Wait,
    /// [Wake](Runner::wake) the runner with the next tick. Outcomes may arrive meanwhile.
    Sleep,
    /// The next step would hold up other clients: advance on a worker thread.
    Slow,
    /// The command has ended. Outcomes that still arrive are of reads, and can be dropped.
    Ended(Ending),
}

/// Where a runner is advanced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RunThread {
    /// On a thread that serves other clients.
    Shared,
    /// On a thread that may compute for long.
    Worker,
}

/// A procedure that has not ended.
#[derive(Debug)]
struct Frame {
    procedure: Box<dyn Procedure>,
    /// `None`: the command itself.
    caller: Option<Caller>,
    effect: WriteEffect,
    /// Queries that have not ended.
    open: usize,
    bytes: usize,
}

/// One command with its progress.
#[derive(Debug)]
pub struct Runner {
    cx: RunContext,
    frames: Slab<Frame>,
    requests: OpenRequests,
    outcomes: VecDeque<(usize, Arrival)>,
    /// The frames that wait for room. The latest goes first, so that a parent starts no more children than can run.
    ready: Vec<usize>,
    sleeping: Vec<usize>,
    bytes: usize,
    /// The contents of a [`Next::Pause`].
    paused: Option<(Vec<CommandResult>, usize)>,
    ending: Option<Ending>,
}

impl Runner {
    pub(crate) fn new(procedure: Box<dyn Procedure>, env: Environment) -> Runner {
        let cx = RunContext {
            env,
            wall_ms: 0,
            attempt: None,
            forecast: Forecast::default(),
            reply_room: None,
            work_bytes: 0,
            retries_overload: false,
            is_cancelled: false,
            transactions: TransactionReport::default(),
            flushes: Vec::new(),
        };
        let mut runner = Runner {
            cx,
            frames: Slab::new(),
            requests: OpenRequests::default(),
            outcomes: VecDeque::new(),
            ready: Vec::new(),
            sleeping: Vec::new(),
            bytes: 0,
            paused: None,
            ending: None,
        };
        runner.push_frame(procedure, None);
        runner
    }

    /// Lets a lease answer the requests, if the connection allows that. No write may depend on the results (rule R115).
    pub(crate) fn accepting_lease(mut self, only_reads: bool) -> Runner {
        self.requests.accepts_lease = only_reads && self.cx.env.accepts_lease;
        self
    }

    /// Makes the command read these keys as `WATCH` does, so that it returns nothing older than the watch has seen.
    pub fn watching(mut self, watched: &Watched) -> Runner {
        self.requests.watched = watched.clone();
        self.requests.accepts_lease &= watched.is_empty();
        self
    }

    /// Makes a round pause after large results, and drop those of reads that exceed `room_bytes` (rule R91).
    pub fn pace(&mut self, room_bytes: usize) {
        self.cx.reply_room = Some(room_bytes);
    }

    /// Whether [`Runner::pace`] was called.
    pub fn is_paced(&self) -> bool {
        self.cx.reply_room.is_some()
    }

    /// If a round has paused: the results of its next commands, and the bytes that its client should have room for before the next advance.
    pub fn take_early_results(&mut self) -> Option<(Vec<CommandResult>, usize)> {
        self.paused.take().inspect(|_| (self.cx.work_bytes, self.cx.forecast) = (0, Forecast::default()))
    }

    /// Computes until the caller has something to do. `wall_ms`: the wall clock.
    pub fn advance(&mut self, wall_ms: u64, thread: RunThread) -> RunState {
        self.cx.wall_ms = wall_ms;
        let max_unsent = if thread == RunThread::Worker { RUN_WINDOW.get() } else { 1 };
        loop {
            if let Some(ending) = self.ending.take() {
                return RunState::Ended(ending);
            }
            if self.paused.is_some() {
                return RunState::Wait;
            }
            let may_start = !self.ready.is_empty() && self.requests.has_room(max_unsent);
            if thread == RunThread::Shared && self.is_slow() && (may_start || !self.outcomes.is_empty()) {
                return RunState::Slow;
            }
            if let Some((id, outcome)) = self.outcomes.pop_front() {
                if let Some((caller, ending, effect)) = self.requests.end(id, outcome, &mut self.cx) {
                    self.answer(caller, ending, effect, thread);
                }
            } else if may_start && let Some(frame) = self.ready.pop() {
                self.deliver(frame, Event::Ready, thread);
            } else if let Some(caller) = self.requests.give_up(&self.cx) {
                self.answer(
                    caller,
                    Err(Failure::Rejected(Rejected::Overloaded)),
                    WriteEffect::Nothing,
                    thread,
                );
            } else if self.requests.peek().is_some() {
                return RunState::Send;
            } else if self.requests.is_stalled() || !self.sleeping.is_empty() {
                return RunState::Sleep;
            } else {
                assert!(self.in_flight() > 0, "a procedure waits only for its queries");
                return RunState::Wait;
            }
        }
    }

    /// The next request to send.
    pub fn peek(&self) -> Option<&Dispatch> {
        self.requests.peek()
    }

    /// Takes the next request, with the number under which its outcome must come back.
    pub fn take(&mut self) -> Option<(u32, Dispatch)> {
        self.requests.take().map(|(id, dispatch)| (id as u32, dispatch))
    }

    /// Notes the outcome of a request for the next [`Runner::advance`].
    pub fn on_outcome(&mut self, number: u32, outcome: impl Into<Arrival>) {
        self.outcomes.push_back((number as usize, outcome.into()));
    }

    /// How much of its outcome the request with this number needs.
    pub fn detail_of(&self, number: u32) -> Detail {
        self.requests.detail_of(number as usize)
    }

    /// What the ticket of the request with this number must say.
    pub fn attempt_of(&self, number: u32) -> AttemptKind {
        self.requests.attempt_of(number as usize)
    }

    /// The client has gone, and may have sent newer writes to another server. So the writes of a namespace that wait for a retry are
    /// not applied any more (rule R72). Returns whether there were any: then the connection must start no further command.
    pub fn cancel_retries(&mut self) -> bool {
        if self.cx.env.is_namespaced() && !self.cx.env.bug.is(Bug::RepeatedWithoutClient) {
            let refused = self.requests.cancel(&mut self.cx).into_iter();
            self.outcomes.extend(refused.map(|(id, why)| (id, Outcome::Rejected(why).into())));
        }
        self.cx.is_cancelled
    }

    /// The client has closed at least its sending side, and may still await replies. Like [`Runner::cancel_retries`], but a request may
    /// go to another proposer for as long as its first attempt could have taken effect.
    pub fn limit_retries(&mut self, wall_ms: u64) -> bool {
        self.cx.wall_ms = wall_ms;
        (self.cx.is_cancelled || !self.requests.keep_first_deadlines(&self.cx)) && self.cancel_retries()
    }

    /// Whether the command has sent all its reads and lacks the outcome of some, so that a further value changes nothing yet.
    pub fn awaits_more(&self) -> bool {
        self.in_flight() > 0 && self.frames.len() == 1 && self.ready.is_empty() && self.peek().is_none()
    }

    /// Makes room for about so many requests at once.
    pub fn reserve(&mut self, requests: usize) {
        self.requests.reserve(requests.min(RUN_WINDOW.get()));
        self.outcomes.reserve(requests.min(RUN_WINDOW.get()));
    }

    /// A tick has passed since [`RunState::Sleep`].
    pub fn wake(&mut self) {
        self.requests.wake();
        self.ready.append(&mut self.sleeping);
    }

    /// The number of requests without an outcome.
    pub fn in_flight(&self) -> usize {
        self.requests.in_flight() - self.outcomes.len()
    }

    /// The memory of the command's values, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The memory that the command is going to need.
    pub fn forecast(&self) -> Forecast {
        self.cx.forecast
    }

    /// The settings of the command.
    pub fn environment(&self) -> &Environment {
        &self.cx.env
    }

    /// Whether the caller may give the command up as not applied.
    pub fn may_be_refused(&self) -> bool {
        !self.requests.may_have_applied && self.requests.in_flight() == 0
    }

    /// Whether the command works on large values.
    pub fn is_slow(&self) -> bool {
        self.cx.work_bytes > SHARD_VALUE_BYTES
    }

    /// What the transactions across slots within the command have done.
    pub fn transactions(&self) -> &TransactionReport {
        &self.cx.transactions
    }

    /// The flushes within the command's scripts and transactions.
    pub fn flushes(&self) -> &[FlushScope] {
        &self.cx.flushes
    }

    fn push_frame(&mut self, procedure: Box<dyn Procedure>, caller: Option<Caller>) {
        let bytes = procedure.memory_bytes();
        self.bytes += bytes;
        self.ready.push(self.frames.insert(Frame {
            procedure,
            caller,
            effect: WriteEffect::Nothing,
            open: 0,
            bytes,
        }));
    }

    fn answer(&mut self, (id, tag): Caller, ending: Ending, effect: WriteEffect, thread: RunThread) {
        let frame = &mut self.frames[id];
        frame.open -= 1;
        frame.effect = frame.effect.max(effect);
        self.ready.retain(|other| *other != id);
        self.sleeping.retain(|other| *other != id);
        self.deliver(id, Event::Ended(tag, ending), thread);
    }

    fn deliver(&mut self, id: usize, event: Event, thread: RunThread) {
        let frame = &mut self.frames[id];
        let next = frame.procedure.next(event, &mut self.cx);
        let bytes = frame.procedure.memory_bytes();
        self.bytes = self.bytes + bytes - core::mem::replace(&mut frame.bytes, bytes);
        match next {
            Ok(Next::Ask(query)) => self.start((id, 0), query),
            Ok(Next::Start(tag, query)) => {
                self.ready.push(id);
                self.start((id, tag), query);
            }
            Ok(Next::Yield) if thread == RunThread::Shared => self.sleeping.push(id),
            Ok(Next::Sleep) => self.sleeping.push(id),
            Ok(Next::Continue | Next::Yield) => self.ready.push(id),
            Ok(Next::Pause(results, bytes)) => {
                self.paused = Some((results, bytes));
                self.ready.push(id);
            }
            Ok(Next::Wait) => {}
            Ok(Next::Done(answer)) => self.end(id, Ok(answer), thread),
            Ok(Next::Undone(ending)) => {
                if frame.effect == WriteEffect::Applied {
                    frame.effect = WriteEffect::Nothing;
                }
                self.end(id, ending, thread);
            }
            Err(failure) => self.end(id, Err(failure), thread),
        }
    }

    fn start(&mut self, caller: Caller, query: Query) {
        self.frames[caller.0].open += 1;
        match query {
            Query::Run(procedure) => self.push_frame(procedure, Some(caller)),
            query => self.requests.add(caller, query, &mut self.cx),
        }
    }

    /// Ends a procedure. Once it has written, no error may say that nothing was applied.
    fn end(&mut self, id: usize, ending: Ending, thread: RunThread) {
        let Frame { caller, effect, open, bytes, .. } = self.frames.remove(id);
        self.bytes -= bytes;
        let ending = match ending {
            _ if effect == WriteEffect::Nothing || self.cx.env.bug.is(Bug::PartRefused) => ending,
            Ok(Answer::Result(result)) if result.is_error() => Err(Failure::of_error(result).in_part()),
            ending => ending.map_err(Failure::in_part),
        };
        let Some(caller) = caller else {
            self.ending = Some(ending);
            return;
        };
        assert_eq!(open, 0, "only a whole command may abandon its reads");
        self.answer(caller, ending, effect, thread);
    }
}
