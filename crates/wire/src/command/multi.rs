//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.

use super::{Command, Row, Steps, Watched};

const BASE: Row = Row {
    flags: &["noscript", "loading", "stale", "fast", "allow_busy"],
    categories: &["@fast", "@transaction"],
    group: "transactions",
    since: "1.2.0",
    ..Row::BASE
};

pub(super) static ROW: Row = Row {
    name: "multi",
    summary: "Begins a transaction: the next commands are queued until EXEC or DISCARD",
    parse: |_| Ok(Command::Multi),
    ..BASE
};

pub(super) static EXEC: Row = Row {
    name: "exec",
    flags: &["noscript", "loading", "stale", "skip_slowlog"],
    categories: &["@slow", "@transaction"],
    summary: "Executes the commands of a transaction; at once if they all have the same key",
    parse: |_| Ok(Command::Exec),
    ..BASE
};

pub(super) static DISCARD: Row = Row {
    name: "discard",
    summary: "Ends a transaction without executing it",
    since: "2.0.0",
    parse: |_| Ok(Command::Discard),
    ..BASE
};

pub(super) static WATCH: Row = Row {
    name: "watch",
    arity: -2,
    first: 1,
    last: -1,
    step: 1,
    key_flags: &["RO"],
    summary: "Executes the next transaction only if these keys have not changed until then",
    syntax: "key [key ...]",
    since: "2.2.0",
    parse: |args| Ok(Command::Steps(Steps::Watch { keys: args.keys()?, read: 0, watched: Watched::new() })),
    ..BASE
};

pub(super) static UNWATCH: Row = Row {
    name: "unwatch",
    summary: "Forgets the watched keys",
    since: "2.2.0",
    parse: |_| Ok(Command::Unwatch),
    ..BASE
};
