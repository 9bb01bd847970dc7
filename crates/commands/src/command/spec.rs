//! The description of a command. Parsing, `COMMAND`, metrics and the order in pipelines all follow from it.

use super::division::Division;
use crate::{
    Category, Command, Draft, Flag, Group, KeyFlag, Metric, Tip, compound::stream_read::stream_keys,
    items::moves::MoveKind,
};
use alloc::{format, vec::Vec};
use bytes::Bytes;
use clockwise_wire::{
    decimal,
    error::{Text, WireError},
    resp::{Args, Reply},
};

/// The row of one command or subcommand in the table. `command::row` builds it.
#[derive(Debug)]
pub struct CommandSpec {
    /// In lower case; a subcommand is `parent|name`.
    pub name: &'static str,
    /// Number of arguments, including the name. Negative: at least that many.
    pub arity: i64,
    /// One bit for each [`Flag`].
    pub(crate) flag_bits: u32,
    /// Index of the first key; 0 if there is none.
    pub first: i64,
    /// Index of the last key; −1: the last argument.
    pub last: i64,
    /// Distance from one key to the next.
    pub step: i64,
    /// The index of the argument with the number of keys that follow.
    pub counted_keys: Option<usize>,
    /// The keys are the first half of the arguments after `STREAMS`.
    pub(crate) has_keys_after_streams: bool,
    /// Finds a key that an option names, as `STORE` of `SORT` does.
    pub(crate) trailing_key: Option<KeyIndexFn>,
    /// The options before that key, for clients that find keys by `COMMAND`.
    pub(crate) store_options: &'static [&'static str],
    /// The ACL categories that do not follow from the flags.
    pub(crate) own_categories: &'static [Category],
    /// Tips for clients that send a command to several servers.
    pub tips: &'static [Tip],
    /// How the command uses its keys; empty if it has none.
    pub key_flags: &'static [KeyFlag],
    /// How the command uses its first argument, if that is the key for a result. `key_flags` are then those of the sources.
    pub(crate) destination_flags: &'static [KeyFlag],
    /// For a command whose use of a key depends on the key's position or on other arguments.
    pub(crate) flags_by_key: Option<KeyFlagsFn>,
    /// One line for people.
    pub summary: &'static str,
    /// Syntax of the arguments, for people.
    pub syntax: &'static str,
    /// The group in `COMMAND DOCS`.
    pub group: Group,
    /// The first version of Redis with this command; for `CW.` commands, of Clockwise.
    pub since: &'static str,
    /// Time complexity.
    pub complexity: &'static str,
    /// Subcommands by name.
    pub subcommands: &'static [CommandSpec],
    /// The label in the metrics, which also determines whether the command counts as a read or a write.
    pub metric: Metric,
    /// The command waits for all earlier commands of its connection. Commands on several keys always do.
    pub barrier: bool,
    /// Between `MULTI` and `EXEC`, the command is queued instead of executed.
    pub queued: bool,
    /// A cluster client may get `MOVED` for its key.
    pub redirects: bool,
    /// The reply depends on when the value was written. A proposer does not know that time, so the command is never part of a change.
    pub(crate) reads_age: bool,
    /// How the command goes on if it is too large for one change. Every write of a collection must say so.
    pub(crate) division: Option<Division>,
    /// It may add to a queue, so the transactions of many clients meet at its key.
    pub(crate) enqueues: bool,
    /// Its reply contains no value.
    pub(crate) has_small_reply: bool,
    /// Its keyspace notification.
    pub(crate) event: super::event::KeyEvent,
    /// The command moves an item from its first key to its second.
    pub(crate) moves: Option<MoveKind>,
    /// The command uses its key in two databases.
    pub(crate) has_two_databases: bool,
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
    /// The part of the name after `|`, or the whole name.
    pub fn word(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }

    /// The subcommand with this name in any case.
    pub fn subcommand(&self, word: &[u8]) -> Option<&'static CommandSpec> {
        self.subcommands.iter().find(|spec| spec.word().as_bytes().eq_ignore_ascii_case(word))
    }

    /// Whether the command accepts this number of arguments, including the name.
    pub fn takes(&self, arguments: usize) -> bool {
        let arguments = arguments as i64;
        if self.arity >= 0 { arguments == self.arity } else { arguments >= -self.arity }
    }

    pub(crate) fn check_arity(&self, arguments: usize) -> Result<(), WireError> {
        if self.takes(arguments) { Ok(()) } else { Err(WireError::Refuse(wrong_count(self.name))) }
    }

    /// Whether the command has this flag.
    #[inline]
    pub fn has_flag(&self, flag: Flag) -> bool {
        self.flag_bits & (1 << flag as u32) != 0
    }

    /// Whether the command is in this ACL category. Flags imply categories as in Redis.
    pub fn is_in(&self, category: Category) -> bool {
        let implied = match category {
            Category::Read => self.has_flag(Flag::ReadOnly) && self.group != Group::Scripting,
            Category::Write => self.has_flag(Flag::Write),
            Category::Admin | Category::Dangerous => self.has_flag(Flag::Admin),
            Category::PubSub => self.has_flag(Flag::PubSub),
            Category::Blocking => self.has_flag(Flag::Blocking),
            Category::Fast => self.has_flag(Flag::Fast),
            Category::Slow => !self.has_flag(Flag::Fast),
            _ => false,
        };
        implied || self.own_categories.contains(&category)
    }

    /// Whether the command may have keys.
    pub(crate) fn has_keys(&self) -> bool {
        self.first > 0 || self.has_keys_after_streams || self.counted_keys.is_some()
    }

    /// Whether the command may use more than one key.
    #[inline]
    pub(crate) fn has_several_keys(&self) -> bool {
        self.first != self.last
            || self.counted_keys.is_some()
            || self.trailing_key.is_some()
            || self.has_keys_after_streams
            || self.has_two_databases
    }

    /// Whether the row's positions of keys are those of shard channels, by which cluster clients choose a server.
    pub fn names_channels(&self) -> bool {
        self.group == Group::PubSub
    }

    /// The keys of the command that begins with argument `at`.
    pub fn keys(&self, args: &Args, at: usize) -> Vec<Bytes> {
        self.key_indices(args, at).filter_map(|index| args.bytes(index)).collect()
    }

    /// How the command in `args` uses the key in argument `index`.
    pub fn flags_of_key(&self, args: &Args, index: usize) -> &'static [KeyFlag] {
        self.flags_by_key.map_or(self.usual_key_flags(index == 1), |flags| flags(args, index))
    }

    /// How the command uses its first key or a later one, whatever its options.
    fn usual_key_flags(&self, is_first: bool) -> &'static [KeyFlag] {
        if is_first && !self.destination_flags.is_empty() { self.destination_flags } else { self.key_flags }
    }

    /// The indices in `args` of the keys of the command that begins with argument `at`.
    pub fn key_indices(&self, args: &Args, at: usize) -> impl Iterator<Item = usize> + use<> {
        let arguments = args.len() - at;
        let counted = self.counted_keys.map(|index| {
            let count = args.get(at + index).and_then(decimal::parse_i64).unwrap_or(0);
            (index as i64 + 1, (index as i64).saturating_add(count))
        });
        let last = if self.last < 0 { arguments as i64 + self.last } else { self.last };
        // Counted keys follow the destination, if there is one.
        let has_destination = counted.is_some() && !self.destination_flags.is_empty();
        let destination = if has_destination { Some(at + 1) } else { None };
        let (first, last) = counted.unwrap_or((self.first, last));
        let has_keys = first > 0 && !self.names_channels();
        let end = if has_keys { last.min(arguments as i64 - 1) + 1 } else { first };
        let indices = (first..end).step_by(self.step.max(1) as usize);
        let trailing = self.trailing_key.and_then(|find| find(args, at));
        destination
            .into_iter()
            .chain(indices.map(move |index| at + index as usize))
            .chain(trailing)
            .chain(if self.has_keys_after_streams { stream_keys(args, at) } else { 0..0 })
    }
}

/// The error, as in Redis, for an argument count that passes [`CommandSpec::arity`] but that the command's parser rejects.
#[cold]
pub(crate) fn wrong_arity(name: &str) -> WireError {
    WireError::Answer(wrong_count(name))
}

fn wrong_count(name: &str) -> Text {
    Text::Owned(format!("ERR wrong number of arguments for '{name}' command"))
}

/// What a command does once its number of arguments is checked.
///
/// The function of a single-key command runs twice. The client's server first calls it on a missing key, to validate the
/// arguments, and replies immediately with any `Err`. So an error that a missing key causes must be `Ok(Reply::Error(…))`.
/// A function that returns an error must not have changed the draft.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Handler {
    /// The command reads one key. It runs on a value that was read at the level of the connection.
    Read(ReadFn),
    /// The command changes one key. It travels as its arguments to the proposer, which runs it in a Paxos round.
    Write(WriteFn),
    /// Any other command: it becomes a [`Command`] for the server to execute.
    Parse(ParseFn),
}

pub(crate) type ReadFn = fn(&Args, &Draft) -> Result<Reply, WireError>;
pub(crate) type WriteFn = fn(&Args, &mut Draft) -> Result<Reply, WireError>;
pub(crate) type KeyFlagsFn = fn(&Args, usize) -> &'static [KeyFlag];
pub(crate) type KeyIndexFn = fn(&Args, usize) -> Option<usize>;
pub(crate) type ParseFn = fn(&Args) -> Result<Command, WireError>;

/// A read of one key with its arguments.
#[derive(Clone, Debug)]
pub struct KeyRead {
    pub(crate) function: ReadFn,
    pub(crate) args: Args,
    pub(crate) reads_age: bool,
}

impl KeyRead {
    /// Whether the reply depends on when the value was written.
    pub fn reads_age(&self) -> bool {
        self.reads_age
    }

    /// The command as the client has sent it.
    pub fn args(&self) -> &Args {
        &self.args
    }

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
