//! The description of a command. Parsing, `COMMAND`, metrics and the order in pipelines all follow from it.

use crate::{Command, Draft, Metric, args::syntax};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    decimal,
    error::{Text, WireError},
    resp::{Args, Reply},
};

/// The row of one command or subcommand in the table.
#[derive(Debug)]
pub struct CommandSpec {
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
    /// The index of the argument with the number of keys that follow.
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
    pub subcommands: &'static [&'static CommandSpec],
    /// The label in the metrics, which also determines whether the command counts as a read or a write.
    pub metric: Metric,
    /// It waits for all earlier commands of its connection. Commands on several keys always do.
    pub barrier: bool,
    /// Between `MULTI` and `EXEC` it is queued, and not executed.
    pub queued: bool,
    /// A cluster client may get `MOVED` for its key.
    pub redirects: bool,
    /// Its reply depends on when the value was written. A proposer does not know that, so it is never part of a change.
    pub(crate) reads_age: bool,
    pub(crate) handler: Handler,
}

impl PartialEq for CommandSpec {
    /// Names are unique.
    fn eq(&self, other: &CommandSpec) -> bool {
        self.name == other.name
    }
}

impl Eq for CommandSpec {}

impl CommandSpec {
    /// A command without keys.
    pub(crate) const BASE: CommandSpec = CommandSpec {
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
        metric: Metric::Connection,
        barrier: false,
        queued: true,
        redirects: true,
        reads_age: false,
        // For commands that only have subcommands: the check of their arity fails first.
        handler: Handler::Parse(|_| Err(syntax())),
    };

    /// A command with one key as its first argument.
    pub(crate) const ONE_KEY: CommandSpec =
        CommandSpec { first: 1, last: 1, step: 1, group: "string", ..CommandSpec::BASE };

    /// A command whose arguments are all keys.
    pub(crate) const ALL_KEYS: CommandSpec = CommandSpec {
        first: 1,
        last: -1,
        step: 1,
        group: "generic",
        complexity: "O(N) for N keys",
        ..CommandSpec::BASE
    };

    /// A command for operators.
    pub(crate) const ADMIN: CommandSpec = CommandSpec {
        flags: &["admin", "noscript", "loading", "stale"],
        categories: &["@admin", "@slow", "@dangerous"],
        group: "server",
        ..CommandSpec::BASE
    };

    /// A command that only has subcommands.
    pub(crate) const PARENT: CommandSpec = CommandSpec {
        arity: -2,
        categories: &["@slow"],
        complexity: "Depends on subcommand.",
        ..CommandSpec::BASE
    };

    /// The part of the name after `|`, or the whole name.
    pub fn word(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }

    /// The subcommand with this name in any case.
    pub fn subcommand(&self, word: &[u8]) -> Option<&'static CommandSpec> {
        self.subcommands.iter().find(|spec| spec.word().as_bytes().eq_ignore_ascii_case(word)).copied()
    }

    /// Whether the command accepts this number of arguments, including the name.
    pub fn takes(&self, arguments: usize) -> bool {
        let arguments = arguments as i64;
        if self.arity >= 0 { arguments == self.arity } else { arguments >= -self.arity }
    }

    pub(crate) fn check_arity(&self, arguments: usize) -> Result<(), WireError> {
        if self.takes(arguments) { Ok(()) } else { Err(WireError::Refuse(self.wrong_count())) }
    }

    /// The error for a number of arguments that [`CommandSpec::arity`] allows, but not the command, as in Redis.
    #[cold]
    pub(crate) fn wrong_arity(&self) -> WireError {
        WireError::Answer(self.wrong_count())
    }

    fn wrong_count(&self) -> Text {
        Text::Owned(format!("ERR wrong number of arguments for '{}' command", self.name))
    }

    /// Whether `COMMAND INFO` lists this flag.
    #[inline]
    pub fn has_flag(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether the command may have keys.
    pub(crate) fn has_keys(&self) -> bool {
        self.first > 0 || self.counted_keys.is_some()
    }

    /// The keys of the command that begins with argument `at`.
    pub fn keys(&self, args: &Args, at: usize) -> Vec<Bytes> {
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

/// What a command does once its number of arguments is checked.
///
/// The function of a command on one key runs twice. The server of the client first calls it for a key that does not
/// exist, and answers an `Err` immediately, as an error in the arguments. So an error that a missing key causes is
/// `Ok(Reply::Error(…))`. A function that returns an error must not have changed the draft.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handler {
    /// The command reads one key. It runs on a value that was read at the level of the connection.
    Read(ReadFn),
    /// The command changes one key. It travels as its arguments to the proposer, which runs it in a Paxos round.
    Write(fn(&Args, &mut Draft) -> Result<Reply, WireError>),
    /// Any other command: it becomes a [`Command`] for the server to execute.
    Parse(fn(&Args) -> Result<Command, WireError>),
}

pub(crate) type ReadFn = fn(&Args, &Draft) -> Result<Reply, WireError>;

/// A read of one key with its arguments.
#[derive(Clone, Debug)]
pub struct KeyRead {
    pub(crate) function: ReadFn,
    pub(crate) args: Args,
}

impl KeyRead {
    /// The reply for this value of the key.
    pub fn reply(&self, draft: &Draft) -> Reply {
        (self.function)(&self.args, draft).unwrap_or_else(|error| Reply::from(&error))
    }
}

impl PartialEq for KeyRead {
    /// The arguments begin with the name, which determines the function.
    fn eq(&self, other: &KeyRead) -> bool {
        self.args == other.args
    }
}

impl Eq for KeyRead {}
