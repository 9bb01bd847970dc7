//! What applications did and which replies they got, in the terms of Redis. The checkers use only this history.

use bytes::Bytes;
use std::fmt;

/// What applications use a key for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Use {
    /// Taken by `SET NX`, released by `DEL` or by compare-and-delete.
    Lock,
    /// `INCR`, also with `CW.ONCE`.
    Counter,
    /// One `SET`, then `DEL`s and `GETDEL`s that race.
    Token,
    /// `GET`, then a write on the condition that the key is unchanged.
    Watch,
    /// One client sends writes and read-modify-writes without waiting for replies.
    Pipeline,
    /// All clients send `SET`, `DEL` and read-modify-writes.
    Mixed,
}

impl Use {
    /// Whether the keys are written by `SET`, and not only by read-modify-writes and `DEL`.
    pub fn has_sets(self) -> bool {
        matches!(self, Use::Token | Use::Pipeline | Use::Mixed)
    }
}

/// A key of an application.
#[derive(Clone, Debug)]
pub struct AppKey {
    /// Its name.
    pub name: Bytes,
    /// What it is used for.
    pub used_as: Use,
}

/// The value of a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Value {
    /// The key does not exist.
    #[default]
    Absent,
    /// A counter.
    Number(i64),
    /// The call that set the value, then the calls that appended to it.
    List(Vec<u64>),
}

/// A command. A command that has a value writes the number of its call, so that a reader knows which call it sees.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// `GET`.
    Get,
    /// `SET`.
    Set,
    /// `DEL`.
    Del,
    /// `SETNX`.
    SetNx,
    /// `GETSET`.
    GetSet,
    /// `GETDEL`.
    GetDel,
    /// `APPEND` and `GET` in one transaction.
    Append,
    /// `EXPIRE`, with a time that is longer than any run.
    Expire,
    /// `SET` with `PX` and so many milliseconds.
    SetPx(u64),
    /// `PEXPIRE` with so many milliseconds.
    Pexpire(u64),
    /// `GET` in a transaction: a read-modify-write that changes nothing.
    Look,
    /// `INCR`.
    Incr,
    /// `SET` if the key has this value: in a script that compares it, or in a transaction after `WATCH`.
    SetIf(Value),
    /// The same with `DEL`.
    DelIf(Value),
}

impl Command {
    /// After how many milliseconds it lets the key expire, if that may be during the run.
    pub fn ttl_ms(&self) -> Option<u64> {
        if let Command::SetPx(ttl_ms) | Command::Pexpire(ttl_ms) = self { Some(*ttl_ms) } else { None }
    }
}

/// How a call ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// The value that the command returns.
    Value(Value),
    /// Whether the condition of the command held. For `DEL`: whether it counted the key.
    Flag(bool),
    /// Done, without a return value.
    Done,
    /// `EXEC` has answered null. Unlike a failed comparison, this does not prove that the value differs.
    Aborted,
    /// Certainly not applied.
    Rejected,
    /// The server replied that the write may have been applied.
    Unknown,
    /// No reply came: the connection broke, or the client gave up or still waits.
    Missing,
}

impl Reply {
    /// Whether the command is known to be done.
    pub fn is_done(&self) -> bool {
        matches!(self, Reply::Value(_) | Reply::Flag(_) | Reply::Done | Reply::Aborted)
    }

    /// Whether the command may take effect at any later time, or never.
    pub fn is_unclear(&self) -> bool {
        matches!(self, Reply::Unknown | Reply::Missing)
    }
}

/// Where and when a shard got a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Handed {
    /// The index of the server, and the number of its process.
    pub process: (usize, u64),
    /// Rises with each call that any shard gets.
    pub order: u64,
}

/// One command of one client, with all its tries.
#[derive(Clone, Debug)]
pub struct Call {
    /// The client that sent it.
    pub client: usize,
    /// Index into [`History::keys`].
    pub key: usize,
    /// What the client asked for.
    pub command: Command,
    /// Whether its level is strict.
    pub strict: bool,
    /// When the client sent it first, in microseconds of the run.
    pub invoked_us: u64,
    /// When it ended; `u64::MAX` until then.
    pub ended_us: u64,
    /// Of its last request. `None` if no shard got one, or if it has several keys.
    pub handed: Option<Handed>,
    /// How it ended.
    pub reply: Reply,
    /// Whether a stand-in is in its receipt.
    pub by_stand_in: bool,
}

impl fmt::Display for Call {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Call { client, command, reply, invoked_us, ended_us, .. } = self;
        write!(out, "{command:?} -> {reply:?} (client {client}, {invoked_us} to {ended_us} us")?;
        if let Some(handed) = self.handed {
            write!(out, ", through s{}", handed.process.0 + 1)?;
        }
        out.write_str(if self.by_stand_in { ", by a stand-in)" } else { ")" })
    }
}

/// Which faults a cluster has. With fewer faults, the checkers demand more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Health {
    /// No faults.
    Healthy,
    /// A rolling restart: one server after the other is stopped gracefully and started again.
    Restarts,
    /// Any fault.
    #[default]
    Faults,
}

/// Everything that the checkers look at.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// All keys.
    pub keys: Vec<AppKey>,
    /// All calls, in the order in which they began. The index is the number of the call.
    pub calls: Vec<Call>,
    /// What went wrong in the cluster.
    pub health: Health,
    /// How far any two clocks were apart at most, in microseconds.
    pub skew_us: u64,
}
