//! The description of a command. Parsing, `COMMAND`, `COMMAND INFO` and `COMMAND DOCS` all use it.

use super::{Command, cw_once, registry};
use crate::{
    decimal,
    error::{Text, WireError},
    resp::Args,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;

/// Parses the arguments of one command after the check of their number.
pub(super) type Parse = fn(&Args) -> Result<Command, WireError>;

/// One command or subcommand.
#[derive(Debug)]
pub struct Row {
    /// In lower case; a subcommand is `parent|name`.
    pub name: &'static str,
    /// Number of arguments, including the name. Negative: at least that many.
    pub arity: i64,
    /// As in `COMMAND INFO`.
    pub flags: &'static [&'static str],
    /// Index of the first key; 0 if there is none.
    pub first: i64,
    /// Index of the last key; −1: the last argument.
    pub last: i64,
    /// Distance from one key to the next.
    pub step: i64,
    /// The index of the argument that says how many keys follow.
    pub counted_keys: Option<usize>,
    /// ACL categories, with their `@`.
    pub categories: &'static [&'static str],
    /// Tips for clients that send a command to several servers.
    pub tips: &'static [&'static str],
    /// How the command uses its keys; empty if it has none.
    pub key_flags: &'static [&'static str],
    /// One line for people.
    pub summary: &'static str,
    /// Syntax of the arguments, for people.
    pub syntax: &'static str,
    /// `string`, `generic`, `connection`, `server` or `cluster`.
    pub group: &'static str,
    /// The first version of Redis with this command; for `CW.` commands, of Clockwise.
    pub since: &'static str,
    /// Time complexity.
    pub complexity: &'static str,
    /// Subcommands by name.
    pub subcommands: &'static [&'static Row],
    pub(super) parse: Parse,
}

impl PartialEq for Row {
    /// Names are unique.
    fn eq(&self, other: &Row) -> bool {
        self.name == other.name
    }
}

impl Eq for Row {}

impl Row {
    /// A command without keys.
    pub(super) const BASE: Row = Row {
        name: "",
        arity: 1,
        flags: &[],
        first: 0,
        last: 0,
        step: 0,
        counted_keys: None,
        categories: &[],
        tips: &[],
        key_flags: &[],
        summary: "",
        syntax: "",
        group: "connection",
        since: "1.0.0",
        complexity: "O(1)",
        subcommands: &[],
        parse: unreachable_parse,
    };

    /// A command with one key as its first argument.
    pub(super) const ONE_KEY: Row = Row { first: 1, last: 1, step: 1, group: "string", ..Row::BASE };

    /// A command whose arguments are all keys.
    pub(super) const ALL_KEYS: Row =
        Row { first: 1, last: -1, step: 1, group: "generic", complexity: "O(N) for N keys", ..Row::BASE };

    /// The part of the name after `|`, or the whole name.
    pub fn word(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }

    /// The subcommand with this name in any case.
    pub fn subcommand(&self, word: &[u8]) -> Option<&'static Row> {
        self.subcommands.iter().find(|row| row.word().as_bytes().eq_ignore_ascii_case(word)).copied()
    }

    /// Whether the command accepts this number of arguments, including the name.
    pub fn takes(&self, arguments: usize) -> bool {
        let arguments = arguments as i64;
        if self.arity >= 0 { arguments == self.arity } else { arguments >= -self.arity }
    }

    pub(super) fn check_arity(&self, arguments: usize) -> Result<(), WireError> {
        if self.takes(arguments) { Ok(()) } else { Err(WireError::Refuse(self.wrong_count())) }
    }

    /// The error for a number of arguments that [`Row::arity`] allows, but not the command, as in Redis.
    #[cold]
    pub(super) fn wrong_arity(&self) -> WireError {
        WireError::Answer(self.wrong_count())
    }

    fn wrong_count(&self) -> Text {
        Text::Owned(format!("ERR wrong number of arguments for '{}' command", self.name))
    }

    /// Whether the command may have keys.
    pub(super) fn has_keys(&self) -> bool {
        self.first > 0 || self.counted_keys.is_some()
    }

    /// The keys of the command that begins with argument `at`.
    pub fn keys(&self, args: &Args, at: usize) -> Vec<Bytes> {
        // The keys of `CW.ONCE` are those of the command in it.
        if *self == cw_once::ROW
            && let Some(inner) = args.get(at + 2).and_then(registry::find).filter(|inner| *inner != self)
        {
            return inner.keys(args, at + 2);
        }
        let arguments = args.len() - at;
        let counted = self.counted_keys.map(|index| {
            let count = args.get(at + index).and_then(decimal::parse_i64).unwrap_or(0);
            (index as i64 + 1, (index as i64).saturating_add(count))
        });
        let last = if self.last < 0 { arguments as i64 + self.last } else { self.last };
        let (first, last) = counted.unwrap_or((self.first, last));
        let indices = (first..=last.min(arguments as i64 - 1)).step_by(self.step.max(1) as usize);
        indices.filter(|_| first > 0).filter_map(|index| args.bytes(at + index as usize)).collect()
    }
}

/// The parser of commands that only have subcommands. It is never called, because the check of their arity fails first.
fn unreachable_parse(_: &Args) -> Result<Command, WireError> {
    Err(WireError::answer("ERR syntax error"))
}
