//! Which reply a command with one request gets.

use bytes::Bytes;
use clockwise_commands::{Command, DumpDetail, KeyRead};
use clockwise_core::{
    protocol::request::{Detail, Op},
    records::key::Database,
};

/// The part of the outcome that a command returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ReplyKind {
    /// `GET`.
    Value,
    /// `SET`.
    Done,
    /// The number of keys in a database.
    Count(Database),
    /// `DEL` of one key.
    Number,
    /// Any other read of one key: the command makes the reply from the value.
    Read(Box<KeyRead>),
    /// The result of a read-modify-write.
    Change,
    /// `CW.GET`, or with `any_type` `CW.READ`.
    Versions { key: Bytes, any_type: bool },
    /// `CW.SET`, `CW.DEL`.
    Context(Bytes),
    /// `CW.SET` and `CW.DEL` with `IF`.
    Checked(Bytes),
    /// `CW.DUMP`.
    Dump(Bytes, DumpDetail),
    /// `CW.SNAPSHOT`.
    Snapshot,
    /// `CW.EXPLAIN`.
    Explanation(Bytes),
}

impl ReplyKind {
    /// The key, the operation and the reply of a [simple](Command::is_simple) command.
    #[inline(always)]
    pub(crate) fn request_of(command: Command, wall_ms: u64) -> (Bytes, Op, ReplyKind) {
        let kind = match command {
            Command::Read { key, read } => return (key, Op::Get, ReplyKind::Read(read)),
            Command::Get { .. } => ReplyKind::Value,
            Command::Set { .. } => ReplyKind::Done,
            Command::Delete { .. } => ReplyKind::Number,
            _ => ReplyKind::Change,
        };
        let (key, op) = command.into_request(wall_ms).expect("the command is simple");
        (key, op, kind)
    }

    /// How much of the outcome the reply needs.
    #[inline]
    pub(crate) fn detail(&self) -> Detail {
        match self {
            ReplyKind::Value | ReplyKind::Done => Detail::ValueOnly,
            ReplyKind::Read(read) if !read.reads_age() => Detail::ValueOnly,
            _ => Detail::Full,
        }
    }
}
