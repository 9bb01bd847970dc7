//! Commands about all keys: `DBSIZE`, `SCAN`, `KEYS`, `RANDOMKEY`, `FLUSHALL`, `FLUSHDB`. There is one database.

use crate::{
    Command, CommandSpec, Cursor, KeyspaceCommand, Metric, Scan,
    args::{LimitedArgs, Params, is, syntax},
    command::Handler::Parse,
};
use clockwise_wire::{error::WireError, resp::Args};

pub(crate) static DBSIZE: CommandSpec = CommandSpec {
    name: "dbsize",
    metric: Metric::Dbsize,
    barrier: true,
    flags: &["readonly", "fast"],
    categories: &["@keyspace", "@read", "@fast"],
    tips: &["request_policy:all_shards", "response_policy:agg_sum"],
    summary: "Answers the number of keys",
    group: "server",
    handler: Parse(|_| Ok(Command::Keyspace(KeyspaceCommand::CountKeys))),
    ..CommandSpec::BASE
};

const DEFAULT_COUNT: u64 = 10;

pub(crate) static SCAN: CommandSpec = CommandSpec {
    name: "scan",
    metric: Metric::Scan,
    barrier: true,
    arity: -2,
    flags: &["readonly"],
    categories: &["@keyspace", "@read", "@slow"],
    tips: &["nondeterministic_output", "request_policy:special"],
    summary: "Answers some keys, and the cursor for the next ones; 0 at the end",
    syntax: "cursor [MATCH pattern] [COUNT count] [TYPE type]",
    group: "generic",
    since: "2.8.0",
    complexity: "O(N) for N keys",
    handler: Parse(parse_scan),
    ..CommandSpec::BASE
};

fn parse_scan(args: &Args) -> Result<Command, WireError> {
    let cursor = Cursor::parse(args.get(1).unwrap_or_default());
    let from = cursor.ok_or(WireError::answer("ERR invalid cursor"))?;
    let mut scan = Scan { from, pattern: None, count: DEFAULT_COUNT, strings: true };
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "match") => {
                scan.pattern = Some(args.pattern(params.position())?);
                params.next();
            }
            word if is(word, "count") => {
                scan.count =
                    u64::try_from(params.integer()?).ok().filter(|count| *count > 0).ok_or_else(syntax)?;
            }
            word if is(word, "type") => scan.strings = is(params.value()?, "string"),
            _ => return Err(syntax()),
        }
    }
    Ok(Command::Keyspace(KeyspaceCommand::Scan(scan)))
}

pub(crate) static KEYS: CommandSpec = CommandSpec {
    name: "keys",
    metric: Metric::Keys,
    barrier: true,
    arity: 2,
    flags: &["readonly"],
    categories: &["@keyspace", "@read", "@slow", "@dangerous"],
    tips: &["request_policy:all_shards", "nondeterministic_output_order"],
    summary: "Answers all keys that match a pattern; SCAN does so in parts",
    syntax: "pattern",
    group: "generic",
    complexity: "O(N) for N keys",
    handler: Parse(|args| Ok(Command::Keyspace(KeyspaceCommand::Keys { pattern: args.pattern(1)? }))),
    ..CommandSpec::BASE
};

pub(crate) static RANDOMKEY: CommandSpec = CommandSpec {
    name: "randomkey",
    metric: Metric::Randomkey,
    barrier: true,
    flags: &["readonly"],
    categories: &["@keyspace", "@read", "@slow"],
    tips: &["request_policy:all_shards", "nondeterministic_output"],
    summary: "Answers any key",
    group: "generic",
    handler: Parse(|_| Ok(Command::Keyspace(KeyspaceCommand::RandomKey))),
    ..CommandSpec::BASE
};

const FLUSH_BASE: CommandSpec = CommandSpec {
    arity: -1,
    flags: &["write"],
    categories: &["@keyspace", "@write", "@slow", "@dangerous"],
    tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    summary: "Deletes all keys, one after another",
    syntax: "[ASYNC|SYNC]",
    group: "server",
    complexity: "O(N) for N keys",
    handler: Parse(parse_flush),
    ..CommandSpec::BASE
};

pub(crate) static FLUSHALL: CommandSpec =
    CommandSpec { name: "flushall", metric: Metric::Flushall, barrier: true, ..FLUSH_BASE };

pub(crate) static FLUSHDB: CommandSpec =
    CommandSpec { name: "flushdb", metric: Metric::Flushall, barrier: true, ..FLUSH_BASE };

fn parse_flush(args: &Args) -> Result<Command, WireError> {
    match args.get(1) {
        None => Ok(Command::Keyspace(KeyspaceCommand::DeleteAll)),
        Some(word) if args.len() == 2 && (is(word, "sync") || is(word, "async")) => {
            Ok(Command::Keyspace(KeyspaceCommand::DeleteAll))
        }
        Some(_) => Err(syntax()),
    }
}
