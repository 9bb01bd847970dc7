//! Commands on keys, whatever their values are: `DEL`, `EXISTS`, `TYPE`, `COPY`, `RENAME`, `OBJECT`.
//!
//! `UNLINK` is `DEL`, because space is always freed in the background. `TOUCH` is `EXISTS`, because reads do not change
//! keys. `OBJECT` answers how Redis would keep a value: Clockwise keeps all values in the same way.

pub(crate) mod dump;
pub(crate) mod expire;
pub(crate) mod keyspace;

use crate::{
    Command, CommandSpec, Metric, Rename, Steps,
    args::{LimitedArgs, Params, is, syntax},
    command::Handler::{Parse, Read},
    reply::{bulk, error, integer, simple},
};
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static DEL: CommandSpec = CommandSpec {
    name: "del",
    metric: Metric::Del,
    arity: -2,
    flags: &["write"],
    categories: &["@keyspace", "@write", "@slow"],
    tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    key_flags: &["RM", "delete"],
    summary: "Deletes keys and answers how many of them existed",
    syntax: "key [key ...]",
    handler: Parse(parse_del),
    ..CommandSpec::ALL_KEYS
};

pub(crate) static UNLINK: CommandSpec = CommandSpec {
    name: "unlink",
    metric: Metric::Del,
    arity: -2,
    flags: &["write", "fast"],
    categories: &["@keyspace", "@write", "@fast"],
    tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    key_flags: &["RM", "delete"],
    summary: "Another name of DEL",
    syntax: "key [key ...]",
    since: "4.0.0",
    handler: Parse(parse_del),
    ..CommandSpec::ALL_KEYS
};

fn parse_del(args: &Args) -> Result<Command, WireError> {
    Ok(Command::Delete { keys: args.keys()? })
}

pub(crate) static EXISTS: CommandSpec = CommandSpec {
    name: "exists",
    metric: Metric::Exists,
    arity: -2,
    flags: &["readonly", "fast"],
    categories: &["@keyspace", "@read", "@fast"],
    tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    key_flags: &["RO"],
    summary: "Answers how many of the keys exist; a key named twice counts twice",
    syntax: "key [key ...]",
    handler: Parse(parse_exists),
    ..CommandSpec::ALL_KEYS
};

pub(crate) static TOUCH: CommandSpec = CommandSpec {
    name: "touch",
    metric: Metric::Exists,
    arity: -2,
    flags: &["readonly", "fast"],
    categories: &["@keyspace", "@read", "@fast"],
    tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    key_flags: &["RO"],
    summary: "Answers how many of the keys exist, as EXISTS does; there is no eviction that would look at the access",
    syntax: "key [key ...]",
    since: "3.2.1",
    handler: Parse(parse_exists),
    ..CommandSpec::ALL_KEYS
};

fn parse_exists(args: &Args) -> Result<Command, WireError> {
    match args.len() {
        2 => Command::read(args, 1, |_, draft| Ok(integer(draft.value().is_some()))),
        _ => Ok(Command::Exists { keys: args.keys()? }),
    }
}

pub(crate) static TYPE: CommandSpec = CommandSpec {
    name: "type",
    metric: Metric::Type,
    arity: 2,
    flags: &["readonly", "fast"],
    categories: &["@keyspace", "@read", "@fast"],
    key_flags: &["RO"],
    summary: "Answers string, or none without the key",
    syntax: "key",
    group: "generic",
    handler: Read(|_, draft| Ok(simple(if draft.value().is_some() { "string" } else { "none" }))),
    ..CommandSpec::ONE_KEY
};

const TWO_KEYS: CommandSpec = CommandSpec {
    arity: 3,
    flags: &["write"],
    first: 1,
    last: 2,
    step: 1,
    key_flags: &["RW", "access", "update", "delete"],
    categories: &["@keyspace", "@write", "@slow"],
    group: "generic",
    ..CommandSpec::BASE
};

pub(crate) static COPY: CommandSpec = CommandSpec {
    name: "copy",
    metric: Metric::Copy,
    arity: -3,
    flags: &["write", "denyoom"],
    key_flags: &["RO", "access"],
    summary: "Copies a value with its expiry to another key",
    syntax: "source destination [DB destination-db] [REPLACE]",
    since: "6.2.0",
    complexity: "O(N) for N bytes",
    handler: Parse(parse_copy),
    ..TWO_KEYS
};

pub(crate) static RENAME: CommandSpec = CommandSpec {
    name: "rename",
    metric: Metric::Rename,
    summary: "Moves a value with its expiry to another key, in several steps",
    syntax: "key newkey",
    handler: Parse(|args| parse_rename(args, false)),
    ..TWO_KEYS
};

pub(crate) static RENAMENX: CommandSpec = CommandSpec {
    name: "renamenx",
    metric: Metric::Rename,
    flags: &["write", "fast"],
    categories: &["@keyspace", "@write", "@fast"],
    summary: "Moves a value to another key if that one does not exist, in several steps",
    syntax: "key newkey",
    handler: Parse(|args| parse_rename(args, true)),
    ..TWO_KEYS
};

fn parse_rename(args: &Args, only_new: bool) -> Result<Command, WireError> {
    Ok(Command::Steps(Steps::Rename(Rename::new(args.key(1)?, args.key(2)?, only_new))))
}

fn parse_copy(args: &Args) -> Result<Command, WireError> {
    let (from, to, mut replaces) = (args.key(1)?, args.key(2)?, false);
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        if is(word, "replace") {
            replaces = true;
        } else if is(word, "db") {
            params.database()?;
        } else {
            return Err(syntax());
        }
    }
    if from == to {
        return Err(WireError::answer("ERR source and destination objects are the same"));
    }
    Ok(Command::Steps(Steps::Copy { from, to, replaces }))
}

/// The longest value that Redis stores together with its header.
const EMBEDDED_BYTES: usize = 44;
/// Redis keeps one copy of the integers below this.
const SHARED_INTEGERS: i64 = 10_000;

/// The answer to `OBJECT FREQ` if accesses are not counted, as in a Redis that does not evict by frequency.
const NO_FREQUENCY: &str = "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please \
    note that when switching between policies at runtime LRU and LFU data will take some time to adjust.";

pub(crate) static OBJECT: CommandSpec = CommandSpec {
    name: "object",
    summary: "How a value is kept",
    group: "generic",
    since: "2.2.3",
    subcommands: &[&OBJECT_ENCODING, &OBJECT_FREQ, &OBJECT_IDLETIME, &OBJECT_REFCOUNT],
    ..CommandSpec::PARENT
};

const OBJECT_BASE: CommandSpec = CommandSpec {
    arity: 3,
    flags: &["readonly"],
    first: 2,
    last: 2,
    step: 1,
    categories: &["@keyspace", "@read", "@slow"],
    tips: &["nondeterministic_output"],
    key_flags: &["RO"],
    syntax: "key",
    group: "generic",
    since: "2.2.3",
    ..CommandSpec::BASE
};

static OBJECT_ENCODING: CommandSpec = CommandSpec {
    name: "object|encoding",
    metric: Metric::Object,
    summary: "Answers how Redis would encode the value: int, embstr or raw",
    handler: Read(|_, draft| Ok(draft.value().map_or(Reply::Null, |value| bulk(encoding(value))))),
    ..OBJECT_BASE
};

static OBJECT_FREQ: CommandSpec = CommandSpec {
    name: "object|freq",
    metric: Metric::Object,
    summary: "Answers an error: accesses are not counted",
    since: "4.0.0",
    handler: Read(|_, draft| Ok(draft.value().map_or(Reply::Null, |_| error(NO_FREQUENCY)))),
    ..OBJECT_BASE
};

static OBJECT_IDLETIME: CommandSpec = CommandSpec {
    name: "object|idletime",
    metric: Metric::Object,
    reads_age: true,
    summary: "Answers the seconds since the key was written",
    handler: Read(|_, draft| Ok(draft.value().map_or(Reply::Null, |_| integer(draft.age_ms() / 1000)))),
    ..OBJECT_BASE
};

static OBJECT_REFCOUNT: CommandSpec = CommandSpec {
    name: "object|refcount",
    metric: Metric::Object,
    summary: "Answers how many keys would share the value in Redis",
    handler: Read(|_, draft| {
        Ok(draft.value().map_or(Reply::Null, |value| Reply::Integer(references(value))))
    }),
    ..OBJECT_BASE
};

fn encoding(value: &[u8]) -> &'static str {
    match decimal::parse_i64(value) {
        Some(_) => "int",
        None if value.len() <= EMBEDDED_BYTES => "embstr",
        None => "raw",
    }
}

fn references(value: &[u8]) -> i64 {
    let is_shared = decimal::parse_i64(value).is_some_and(|it| (0..SHARED_INTEGERS).contains(&it));
    if is_shared { i64::from(i32::MAX) } else { 1 }
}
