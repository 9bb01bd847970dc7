//! Commands about all keys: `DBSIZE`, `SCAN`, `KEYS`, `RANDOMKEY`, `FLUSHALL`, `FLUSHDB`.

use crate::{
    Command, Cursor, KeyspaceCommand, Scan,
    args::{LimitedArgs, Params, flush_mode, is, syntax},
    collection::ValueType,
    command::row::*,
};
use clockwise_wire::{error::WireError, resp::Args};

pub(crate) static DBSIZE: CommandSpec = command("dbsize", Group::Server, &[ReadOnly, Fast])
    .docs("1.0.0", "Answers the number of keys in the database")
    .categories(&[Category::Keyspace])
    .tips(&[AllShards, AggSum])
    .metric(Metric::Dbsize)
    .barrier()
    .parse(|_| Ok(Command::Keyspace(KeyspaceCommand::CountKeys)));

const DEFAULT_COUNT: u64 = 10;

pub(crate) static SCAN: CommandSpec = command("scan", Group::Generic, &[ReadOnly])
    .args(-2, "cursor [MATCH pattern] [COUNT count] [TYPE type]")
    .docs("2.8.0", "Answers some keys, and the cursor for the next ones; 0 at the end")
    .complexity("O(N) for N keys")
    .tips(&[Nondeterministic, SpecialRequest])
    .metric(Metric::Scan)
    .barrier()
    .parse(parse_scan);

fn parse_scan(args: &Args) -> Result<Command, WireError> {
    let cursor = Cursor::parse(args.get(1).unwrap_or_default());
    let from = cursor.ok_or(WireError::answer("ERR invalid cursor"))?;
    let mut scan = Scan { from, pattern: None, count: DEFAULT_COUNT, value_type: None };
    let mut params = Params::from(args, 2);
    while let Some(word) = params.next() {
        match word {
            word if is(word, "match") => scan.pattern = Some(params.pattern()?),
            word if is(word, "count") => scan.count = params.count()?,
            word if is(word, "type") => {
                scan.value_type = ValueType::from_name(params.value()?);
                scan.from = if scan.value_type.is_some() { from } else { None };
            }
            _ => return Err(syntax()),
        }
    }
    Ok(Command::Keyspace(KeyspaceCommand::Scan(scan)))
}

pub(crate) static KEYS: CommandSpec = command("keys", Group::Generic, &[ReadOnly])
    .args(2, "pattern")
    .docs("1.0.0", "Answers all keys that match a pattern; SCAN does so in parts")
    .complexity("O(N) for N keys")
    .categories(&[Category::Keyspace, Category::Dangerous])
    .tips(&[AllShards, Unordered])
    .metric(Metric::Keys)
    .barrier()
    .parse(|args| Ok(Command::Keyspace(KeyspaceCommand::Keys { pattern: args.pattern(1)? })));

pub(crate) static RANDOMKEY: CommandSpec = command("randomkey", Group::Generic, &[ReadOnly])
    .docs("1.0.0", "Answers any key")
    .tips(&[AllShards, Nondeterministic])
    .metric(Metric::Randomkey)
    .barrier()
    .parse(|_| Ok(Command::Keyspace(KeyspaceCommand::RandomKey)));

pub(crate) static FLUSHALL: CommandSpec = command("flushall", Group::Server, &[Write])
    .args(-1, "[ASYNC|SYNC]")
    .docs("1.0.0", "Deletes the keys of all databases")
    .complexity("O(N) for N keys")
    .categories(&[Category::Keyspace, Category::Dangerous])
    .tips(&[AllShards, AllSucceeded])
    .metric(Metric::Flushall)
    .barrier()
    .parse(|args| parse_flush(args, KeyspaceCommand::DeleteAll));

pub(crate) static FLUSHDB: CommandSpec = CommandSpec { name: "flushdb", ..FLUSHALL }
    .docs("1.0.0", "Deletes the keys of the database")
    .parse(|args| parse_flush(args, KeyspaceCommand::Delete));

fn parse_flush(args: &Args, command: KeyspaceCommand) -> Result<Command, WireError> {
    flush_mode(args, 1, syntax())?;
    Ok(Command::Keyspace(command))
}
