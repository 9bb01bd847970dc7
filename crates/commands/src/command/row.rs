//! The vocabulary for rows of the table; a module with rows imports all of it.
//!
//! A row begins with [`readonly`], [`write`](fn@write), [`command`], [`subcommand`] or [`container`]. Its methods state
//! only what differs from the defaults: no arguments, O(1), and ACL categories that follow from group and flags.

pub(crate) use super::attributes::{Category, Flag::*, Group, KeyFlag::*, Tip::*};
pub(crate) use super::division::{Division, ListSearch};
pub(crate) use super::event::KeyEvent;
pub(crate) use crate::{CommandSpec, Metric, items::moves::MoveKind};

use super::{
    Handler, ParseFn, ReadFn, WriteFn,
    spec::{KeyFlagsFn, KeyIndexFn},
};
use crate::{Flag, KeyFlag, Tip, args::syntax};

/// The flags of most commands for operators.
pub(crate) const ADMIN: &[Flag] = &[Admin, NoScript, Loading, Stale];

/// A command without keys.
pub(crate) const fn command(name: &'static str, group: Group, flags: &[Flag]) -> CommandSpec {
    let spec = CommandSpec {
        name,
        arity: 1,
        flag_bits: 0,
        first: 0,
        last: 0,
        step: 0,
        counted_keys: None,
        has_keys_after_streams: false,
        trailing_key: None,
        store_options: &[],
        own_categories: match group {
            Group::String => &[Category::String],
            Group::Bitmap => &[Category::Bitmap],
            Group::Generic => &[Category::Keyspace],
            Group::Connection => &[Category::Connection],
            Group::Transactions => &[Category::Transaction],
            Group::Scripting => &[Category::Scripting],
            Group::Hash => &[Category::Hash],
            Group::Set => &[Category::Set],
            Group::SortedSet => &[Category::SortedSet],
            Group::List => &[Category::List],
            Group::HyperLogLog => &[Category::HyperLogLog],
            Group::Geo => &[Category::Geo],
            Group::Stream => &[Category::Stream],
            Group::Server | Group::Cluster | Group::PubSub => &[],
        },
        tips: &[],
        key_flags: &[],
        destination_flags: &[],
        flags_by_key: None,
        summary: "",
        syntax: "",
        group,
        since: "",
        complexity: "O(1)",
        subcommands: &[],
        metric: Metric::Connection,
        barrier: false,
        queued: true,
        redirects: true,
        reads_age: false,
        division: None,
        enqueues: false,
        has_small_reply: false,
        moves: None,
        event: KeyEvent::None,
        has_two_databases: false,
        // A container keeps this handler but never runs it: without a subcommand, the arity check fails first.
        handler: Handler::Parse(|_| Err(syntax())),
    };
    spec.add_flags(flags)
}

/// A subcommand without keys, named `container|word`.
pub(crate) const fn subcommand(name: &'static str, group: Group, flags: &[Flag]) -> CommandSpec {
    command(name, group, flags).args(2, "")
}

/// A command that only has subcommands.
pub(crate) const fn container(name: &'static str, group: Group) -> CommandSpec {
    command(name, group, &[]).args(-2, "").categories(&[]).complexity("Depends on subcommand.")
}

/// A command that reads the key in its first argument.
pub(crate) const fn readonly(
    name: &'static str,
    group: Group,
    flags: &[Flag],
    metric: Metric,
) -> CommandSpec {
    command(name, group, flags)
        .add_flags(&[ReadOnly])
        .key_range(1, 1, 1)
        .key_flags(&[Ro, Access])
        .metric(metric)
}

/// A command that changes the key in its first argument.
pub(crate) const fn write(name: &'static str, group: Group, flags: &[Flag], metric: Metric) -> CommandSpec {
    let spec = command(name, group, flags).add_flags(&[Write]).metric(metric);
    spec.key_range(1, 1, 1).key_flags(&[Rw, Access, Update])
}

/// Declares methods that set fields of a row.
macro_rules! setters {
    ($($(#[$doc:meta])* $method:ident($($arg:ident: $type:ty),*) { $($fields:tt)* })*) => {
        $($(#[$doc])* pub(crate) const fn $method(self, $($arg: $type),*) -> CommandSpec {
            CommandSpec { $($fields)*, ..self }
        })*
    };
}

impl CommandSpec {
    setters! {
        args(arity: i64, syntax: &'static str) { arity, syntax }
        docs(since: &'static str, summary: &'static str) { since, summary }
        complexity(complexity: &'static str) { complexity }
        key_range(first: i64, last: i64, step: i64) { first, last, step }
        counted_keys(index: usize) { counted_keys: Some(index) }
        trailing_key(function: KeyIndexFn) { trailing_key: Some(function) }
        store_options(store_options: &'static [&'static str]) { store_options }
        keys_after_streams() { has_keys_after_streams: true, first: 0, last: 0, step: 0 }
        key_flags(key_flags: &'static [KeyFlag]) { key_flags }
        /// The first argument is the key for the result, with these flags. The sources follow.
        destination(destination_flags: &'static [KeyFlag]) { destination_flags }
        /// The flags of the key in one argument, if they are not always `key_flags`. Access rules follow them.
        flags_by_key(function: KeyFlagsFn) { flags_by_key: Some(function) }
        /// Replaces the category of the group. Categories that follow from flags stay.
        categories(own_categories: &'static [Category]) { own_categories }
        tips(tips: &'static [Tip]) { tips }
        metric(metric: Metric) { metric }
        barrier() { barrier: true }
        not_queued() { queued: false }
        not_redirected() { redirects: false }
        reads_age() { reads_age: true }
        split(division: Division) { division: Some(division) }
        enqueues() { enqueues: true }
        small_reply() { has_small_reply: true }
        event(event: KeyEvent) { event }
        moves(kind: MoveKind) { moves: Some(kind) }
        two_databases() { has_two_databases: true }
        subcommands(subcommands: &'static [CommandSpec]) { subcommands }
        parse(function: ParseFn) { handler: Handler::Parse(function) }
        read(function: ReadFn) { handler: Handler::Read(function) }
        modify(function: WriteFn) { handler: Handler::Write(function) }
    }

    pub(crate) const fn add_flags(mut self, mut flags: &[Flag]) -> CommandSpec {
        while let [flag, rest @ ..] = flags {
            self.flag_bits |= 1 << *flag as u32;
            flags = rest;
        }
        self
    }
}
