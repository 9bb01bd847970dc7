//! The interface between the runner and the commands that it runs.

use super::{
    attempt::OpenAttempt,
    environment::{Environment, ReadFor},
    failure::Failure,
};
use crate::{
    Change, ChangeResult, FlushScope, Watched,
    change::lock_step::{LockAnswer, LockStep},
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    changes::{change::Entry, transaction::AttemptId},
    protocol::request::{KeyPage, ListRequest, Op},
    records::counts::{DatabaseCounts, KeyTally},
    records::version::Record,
};
use clockwise_wire::resp::Reply;
use core::fmt::Debug;

/// A command of several requests, or a part of one. It chooses requests, and neither levels nor retries.
pub(crate) trait Procedure: Debug + Send {
    /// An error ends the procedure. Only the procedure of the whole command may end while queries are open, and only reads.
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure>;

    /// The memory of its values, in bytes. Called after every event.
    fn memory_bytes(&self) -> usize {
        0
    }
}

#[derive(Debug)]
pub(crate) enum Event {
    /// The procedure begins, or may go on.
    Ready,
    /// The query with this tag has ended.
    Ended(usize, Ending),
}

/// What a procedure wants after an event.
#[derive(Debug)]
pub(crate) enum Next {
    /// Start a query with tag 0, and wait.
    Ask(Query),
    /// Start a query with this tag. [`Event::Ready`] follows when there is room for another one.
    Start(usize, Query),
    /// [`Event::Ready`] follows when there is room for a query.
    Continue,
    /// Wait for a query that has started.
    Wait,
    /// Let other clients run before [`Event::Ready`].
    Yield,
    /// [`Event::Ready`] follows with the next tick.
    Sleep,
    /// The next results of a round that has further commands, and the likely size of those that follow. [`Event::Ready`] comes when the
    /// client has room for them.
    Pause(Vec<CommandResult>, usize),
    Done(Answer),
    /// The procedure has rolled back all its writes, and ends as if it had made none.
    Undone(Ending),
}

impl Next {
    pub(crate) fn reply(reply: Reply) -> Next {
        Next::Done(Answer::Result(ChangeResult::Reply(reply)))
    }

    pub(crate) fn change(key: &Bytes, change: Change, impact: Impact) -> Next {
        Next::Ask(Query::Change(key.clone(), change, impact))
    }

    pub(crate) fn read(key: &Bytes, purpose: ReadFor) -> Next {
        Next::Ask(Query::Read(key.clone(), purpose))
    }

    pub(crate) fn run(procedure: impl Procedure + 'static) -> Next {
        Next::Ask(Query::Run(Box::new(procedure)))
    }
}

#[derive(Debug)]
pub(crate) enum Query {
    Read(Bytes, ReadFor),
    /// A plain write.
    Write(Bytes, Op),
    /// A change of the first of these keys, whose client may wait for all of them.
    Await(Vec<Bytes>, Change, Impact),
    Change(Bytes, Change, Impact),
    /// A request of the protocol of transactions, which is answered with [`Answer::Encoded`].
    Encoded(Bytes, Bytes, Impact),
    /// The runner sets level and timeout.
    List(ListRequest, ReadFor),
    Count {
        cell: u16,
        expiring: bool,
    },
    Run(Box<dyn Procedure>),
}

impl Query {
    pub(crate) fn step(key: Bytes, attempt: AttemptId, step: &LockStep, impact: Impact) -> Query {
        Query::Encoded(key, step.encode(attempt), impact)
    }
}

/// What a request does to the data of clients. Retries and the outcome of the command follow from that.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Impact {
    Read,
    /// A change that no client can see, and that may be repeated.
    Unseen,
    Write,
    /// A write, unless its result is null or 0.
    Conditional,
    /// A write that takes effect once, however often it is sent.
    Idempotent,
    /// A prepare, which must not arrive twice, and has no effect without a commit.
    Prepare,
    /// It keeps a pending record from being aborted, and is no progress of the command.
    Renewal,
    /// It may commit a transaction across slots, and must not arrive twice. Its procedure judges the outcome.
    Decisive,
}

/// How a query or a whole command ends.
pub type Ending = Result<Answer, Failure>;

/// How one of several commands ends.
pub type CommandResult = Result<ChangeResult, Failure>;

/// The result of a query or of a whole command.
#[derive(Debug)]
pub enum Answer {
    /// A reply. For a plain write: whether the key existed, as 1 or 0.
    Result(ChangeResult),
    /// The replies of several commands.
    Results(Vec<CommandResult>),
    /// The reply to a request of the protocol of transactions.
    Encoded(Bytes),
    /// What a read has found.
    Record(Record),
    /// The same without its versions.
    Value(Option<Entry>),
    /// A value with all its items, and the root under which they are stored, if there is one.
    Whole(Option<Entry>, Option<Entry>),
    /// Listed keys.
    Page(KeyPage),
    /// Numbers of keys: all, and those that expire.
    Counts(Box<(DatabaseCounts, DatabaseCounts)>),
    /// The numbers of a namespace.
    Tally(Box<KeyTally>),
    /// The watches of `WATCH`, which the connection keeps even if the reply is this failure.
    Watched(Watched, Option<Failure>),
}

impl Answer {
    /// The reply of a command. A peer can answer a request with an outcome of another kind, so that is no panic.
    pub fn into_result(self) -> CommandResult {
        match self {
            Answer::Result(result) => Ok(result),
            Answer::Results(results) => {
                let reply = |result: CommandResult| {
                    result.unwrap_or_else(|failure| ChangeResult::error(failure.text()))
                };
                Ok(ChangeResult::Transaction(results.into_iter().map(reply).collect()))
            }
            _ => Err(Failure::mismatch()),
        }
    }

    /// The result of a change, whose error is a failure.
    pub(crate) fn into_success(self) -> CommandResult {
        match self.into_result()? {
            result if result.is_error() => Err(Failure::of_error(result)),
            result => Ok(result),
        }
    }

    /// The encoded reply for each transaction of a group.
    pub fn into_replies(self) -> Vec<Bytes> {
        let Answer::Results(results) = self else { return Vec::new() };
        results.into_iter().map_while(|result| Some(result.ok()?.encode())).collect()
    }

    /// The answer to a step of an attempt, whose refusal is a failure.
    pub(crate) fn into_lock_answer(self) -> Result<LockAnswer, Failure> {
        match if let Answer::Encoded(bytes) = self { LockAnswer::decode(bytes) } else { None } {
            Some(LockAnswer::Blocked(key)) => Err(Failure::Blocked(key)),
            Some(LockAnswer::Refused(error)) => Err(Failure::Refused(error)),
            answer => answer.ok_or_else(Failure::mismatch),
        }
    }

    pub(crate) fn into_record(self) -> Result<Record, Failure> {
        if let Answer::Record(record) = self { Ok(record) } else { Err(Failure::mismatch()) }
    }

    pub(crate) fn into_value(self, wall_ms: u64) -> Result<Option<Entry>, Failure> {
        match self {
            Answer::Value(value) | Answer::Whole(value, _) => Ok(value),
            other => Ok(other.into_record()?.value(wall_ms)),
        }
    }

    /// The value from which a command makes another. One sibling must not stand for all.
    pub(crate) fn into_source(self, wall_ms: u64) -> Result<Option<Entry>, Failure> {
        match self.into_value(wall_ms)? {
            Some(value) if value.has_siblings => Err(Failure::Refused(crate::reply::HAS_SIBLINGS.into())),
            value => Ok(value),
        }
    }
}

/// The memory that a command is going to need, so that its server can make it wait for others.
#[derive(Clone, Copy, Default, Debug)]
pub struct Forecast {
    /// The size of the collections that are being read as a whole.
    pub whole_bytes: usize,
    /// The command holds the values of many keys.
    pub is_fan_out: bool,
    /// The average size of the values that a read of many keys has got.
    pub value_bytes: usize,
    /// The size of the values that such a read has yet to ask for.
    pub rest_bytes: usize,
}

/// How a command has used several keys.
#[derive(Clone, Default, Debug)]
pub struct TransactionReport {
    /// Transactions across slots that have committed.
    pub commits: u32,
    /// Attempts that have failed, and were followed by another.
    pub retries: u32,
    /// Transactions across slots with `WATCH`, whether or not they have committed.
    pub watched: u32,
    /// Commands on one slot that could not be atomic, and went key by key.
    pub key_by_key: u32,
    /// The written keys whose locks other servers resolve, for `WAIT`.
    pub keys: Vec<Bytes>,
}

/// What all procedures of one command share.
#[derive(Debug)]
pub(crate) struct RunContext {
    pub(crate) env: Environment,
    pub(crate) wall_ms: u64,
    /// Inside a transaction across slots.
    pub(crate) attempt: Option<Box<OpenAttempt>>,
    pub(crate) forecast: Forecast,
    /// For a paced round: the most bytes of results that its client can take now.
    pub(crate) reply_room: Option<usize>,
    /// The size of the values that the command computes on.
    pub(crate) work_bytes: usize,
    /// Requests that meet overload are retried, even if the command could still be refused as a whole.
    pub(crate) retries_overload: bool,
    /// A write has failed after its client had gone, so no later command may start (rule R72).
    pub(crate) is_cancelled: bool,
    pub(crate) transactions: TransactionReport,
    pub(crate) flushes: Vec<FlushScope>,
}

impl RunContext {
    pub(crate) fn random(&mut self) -> u64 {
        self.env.seed = self.env.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.env.seed ^ self.env.seed >> 32
    }

    /// A number that no other command has, with the wall clock in its upper half.
    pub(crate) fn unique_id(&mut self) -> u128 {
        u128::from(self.wall_ms) << 64 | u128::from(self.random())
    }
}
