//! The names under which commands are counted in metrics.

use crate::shared::metrics::COUNTED;
use clockwise_wire::command::{Command, Question, Steps};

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::metrics::{counted_request, is_write};
    use clockwise_core::request::{Basis, Op};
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
