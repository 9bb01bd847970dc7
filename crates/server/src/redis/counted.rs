//! The names under which commands are counted in metrics.

use clockwise_core::request::{Basis, Op};
use clockwise_wire::command::{Command, Question, Steps};

/// The names, by the number that [`counted_as`] returns.
pub(crate) const COUNTED: [&str; 52] = [
    "get",
    "set",
    "del",
    "exists",
    "mget",
    "mset",
    "ttl",
    "dbsize",
    "wait",
    "cw.get",
    "cw.set",
    "cw.del",
    "cw.explain",
    "cw.session",
    "cw.status",
    "cw.identify",
    "cw.install",
    "ping",
    "cluster",
    "info",
    "strlen",
    "getrange",
    "type",
    "getbit",
    "bitcount",
    "bitpos",
    "dump",
    "object",
    "memory",
    "lcs",
    "scan",
    "keys",
    "randomkey",
    "incr",
    "append",
    "setrange",
    "setbit",
    "getdel",
    "getex",
    "expire",
    "persist",
    "exec",
    "eval",
    "copy",
    "rename",
    "bitop",
    "bitfield",
    "flushall",
    "watch",
    "script",
    "connection",
    "unparsable",
];

/// The index of `GET`.
pub(super) const GET: usize = 0;
/// The index for commands that could not be parsed.
pub(crate) const UNPARSABLE: usize = COUNTED.len() - 1;

/// The index in [`COUNTED`] for a command.
pub(crate) fn counted_as(command: &Command) -> usize {
    match command {
        Command::Get { .. } => GET,
        Command::Set { .. } => 1,
        Command::Delete { .. } => 2,
        Command::Exists { .. } => 3,
        Command::MultiGet { .. } => 4,
        Command::MultiSet { .. } => 5,
        Command::TimeToLive { .. } => 6,
        Command::CountKeys => 7,
        Command::Wait { .. } => 8,
        Command::CausalGet { .. } => 9,
        Command::CausalSet { .. } => 10,
        Command::CausalDelete { .. } => 11,
        Command::Explain { .. } => 12,
        Command::Session(_) => 13,
        Command::Status => 14,
        Command::Identify => 15,
        Command::Install { .. } => 16,
        Command::Ping { .. } | Command::Echo { .. } => 17,
        Command::Cluster(_) => 18,
        Command::Info { .. } | Command::ConfigGet { .. } | Command::Command(_) => 19,
        Command::Length { .. } => 20,
        Command::Slice { .. } => 21,
        Command::Type { .. } => 22,
        Command::Ask { question, .. } => match question {
            Question::Bit(_) => 23,
            Question::CountBits(_) => 24,
            Question::FindBit(..) => 25,
            Question::Dump => 26,
            Question::Usage(_) => 28,
            Question::Refused { .. } => UNPARSABLE,
            _ => 27,
        },
        Command::Common { .. } => 29,
        Command::Scan(_) => 30,
        Command::Keys { .. } => 31,
        Command::RandomKey => 32,
        Command::Modify { change, .. } => match change.name() {
            "set" => 1,
            name => COUNTED.iter().position(|counted| *counted == name).unwrap_or(1),
        },
        Command::DeleteAll => 47,
        Command::Script(_) => 49,
        Command::Steps(steps) => match steps {
            Steps::Copy { .. } => 43,
            Steps::Rename { .. } => 44,
            Steps::Combine { .. } => 45,
            Steps::SetNew(_) => 1,
            Steps::Watch { .. } => 48,
            Steps::Compare { .. } => 41,
        },
        _ => 50,
    }
}

/// The index in [`COUNTED`] for a request that came without a command: it counts as the command that does the same.
pub(crate) fn counted_request(op: &Op) -> usize {
    match op {
        Op::Get => 9,
        Op::Set { basis: Basis::Plain, .. } | Op::Rmw { .. } | Op::Once { .. } => 1,
        Op::Set { .. } => 10,
        Op::Delete { basis: Basis::Plain } => 2,
        Op::Delete { .. } => 11,
        Op::Explain => 12,
    }
}

/// Whether a command's latency counts as that of a read, of a write, or not at all.
pub(crate) fn is_write(counted: usize) -> Option<bool> {
    match counted {
        0 | 3 | 4 | 6 | 9 | 20..=29 => Some(false),
        1 | 2 | 5 | 10 | 11 | 33..=47 => Some(true),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_wire::change::Change;

    #[test]
    fn names_and_numbers_agree() {
        assert_eq!(COUNTED[counted_as(&Command::CountKeys)], "dbsize");
        assert_eq!(COUNTED[counted_as(&Command::Status)], "cw.status");
        assert_eq!(COUNTED[counted_as(&Command::Quit)], "connection");
        assert_eq!(COUNTED[counted_as(&Command::RandomKey)], "randomkey");
        let usage = Command::Ask { key: "k".into(), question: Question::Usage(1) };
        assert_eq!(COUNTED[counted_as(&usage)], "memory");
        let incr = Command::Modify { key: "k".into(), change: Change::Add { by: 1 } };
        assert_eq!((COUNTED[counted_as(&incr)], is_write(counted_as(&incr))), ("incr", Some(true)));
        let persist = Command::Modify { key: "k".into(), change: Change::Persist };
        assert_eq!(is_write(counted_as(&persist)), Some(true));
        assert_eq!(COUNTED[UNPARSABLE], "unparsable");
        assert_eq!(is_write(1), Some(true));
        assert_eq!(COUNTED[counted_request(&Op::Get)], "cw.get");
        assert_eq!(COUNTED[counted_request(&Op::Delete { basis: Basis::Plain })], "del");
    }
}
