//! What the clients did with one key, and what they saw. Every value is a number, and no two writes send the same one.

use std::{fmt, time::Duration};

/// The value of a key, if it has one.
pub type Value = Option<i64>;

/// Distance between the numbers that clients write. No key is counted up that far.
pub const SPACING: i64 = 1_000;

/// How an application uses a key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Workload {
    /// `SET NX PX`, released by `DEL` or by a script.
    Lock,
    /// `INCR`, alone and in pipelines.
    Counter,
    /// One client writes a token, then all try to take it with `DEL` or `GETDEL`.
    Token,
    /// `WATCH`, `GET`, `MULTI`, `SET`, `EXEC`, while others change the value and change it back.
    Watch,
    /// `SET` and `DEL` among changes.
    Mixed,
    /// One client sends pipelines with values of all sizes.
    Pipeline,
    /// Two clients do that with the same key.
    SharedPipeline,
}

/// A command on one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Command {
    Get,
    Set(i64),
    Del,
    SetNx(i64),
    GetSet(i64),
    GetDel,
    /// `INCR` for 1, `DECR` for -1.
    Add(i64),
    /// A script that deletes the key if it has this value.
    Release(i64),
    /// `MULTI`, `SET`, `EXEC` after `WATCH` and a `GET` that returned `read`.
    Commit {
        read: Value,
        write: i64,
    },
}

impl Command {
    /// The value that the command may store, unless it computes one.
    pub fn written(self) -> Value {
        match self {
            Command::Set(value) | Command::SetNx(value) | Command::GetSet(value) => Some(value),
            Command::Commit { write, .. } => Some(write),
            _ => None,
        }
    }

    /// Whether a majority of the owners decides on the command at every level.
    pub fn is_change(self) -> bool {
        !matches!(self, Command::Get | Command::Set(_) | Command::Del)
    }
}

/// A reply that is no error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// Whether the command stored, deleted or committed.
    Did(bool),
    Value(Value),
}

/// How a command ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Done(Answer),
    /// Any error but `UNKNOWN`: certainly not applied.
    Refused,
    /// `UNKNOWN`, or no reply: it may take effect at any later time.
    Unknown,
}

/// One command of a client. Times count from the start of the run.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    pub server: usize,
    /// Unique in a run.
    pub connection: u64,
    /// Rises with each command of the connection.
    pub sequence: u64,
    pub sent: Duration,
    pub ended: Duration,
    pub command: Command,
    pub outcome: Outcome,
}

impl Operation {
    pub fn is_done(&self) -> bool {
        matches!(self.outcome, Outcome::Done(_))
    }

    /// Whether the same connection sent `other` after this.
    pub fn precedes(&self, other: &Operation) -> bool {
        self.connection == other.connection && self.sequence < other.sequence
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Operation { server, connection, command, outcome, .. } = self;
        let (sent, ended) = (self.sent.as_secs_f64(), self.ended.as_secs_f64());
        write!(
            f,
            "{sent:9.4} {ended:9.4}  server {server} connection {connection:<4} {command:?} -> {outcome:?}"
        )
    }
}

/// The history of one key.
#[derive(Clone, Debug)]
pub struct History {
    pub key: String,
    pub workload: Workload,
    pub operations: Vec<Operation>,
    /// What all owners answered after the faults, when no hint was left.
    pub last: Value,
}
