//! Commands on whole string values: `GET`, `SET` and their relatives.
//!
//! `SET` without `NX`, `XX`, `GET` and `KEEPTTL` is a plain write, which is cheaper than a change and needs no majority.
//! The pairs of `MSET` are separate plain writes: unlike in Redis, they are not atomic together.

pub(crate) mod lcs;
pub(crate) mod numbers;
pub(crate) mod ranges;

use crate::{
    Change, Command, CommandSpec, Draft, Expiry, Metric, SetNew, SetReply, Steps,
    args::{LimitedArgs, NOT_AN_INTEGER, Params, is, once_or_again, syntax},
    command::Handler::{Parse, Write},
    expiry::Clause,
    reply::{error, integer, ok},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static GET: CommandSpec = CommandSpec {
    name: "get",
    metric: Metric::Get,
    arity: 2,
    flags: &["readonly", "fast"],
    categories: &["@read", "@string", "@fast"],
    key_flags: &["RO", "access"],
    summary: "Answers the value of a key, or null",
    syntax: "key",
    handler: Parse(|args| Ok(Command::Get { key: args.key(1)? })),
    ..CommandSpec::ONE_KEY
};

/// The value, or null.
pub(crate) fn get(draft: &Draft) -> Reply {
    draft.value().cloned().map_or(Reply::Null, Reply::Bulk)
}

pub(crate) static SET: CommandSpec = CommandSpec {
    name: "set",
    metric: Metric::Set,
    arity: -3,
    flags: &["write", "denyoom"],
    categories: &["@write", "@string", "@slow"],
    key_flags: &["RW", "access", "update", "variable_flags"],
    summary: "Sets a key to a value, with or without an expiry",
    syntax: "key value [NX|XX] [GET] [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|KEEPTTL]",
    handler: Parse(parse_set),
    ..CommandSpec::ONE_KEY
};

fn parse_set(args: &Args) -> Result<Command, WireError> {
    let SetOptions { expiry, keeps_expiry, only_if, returns_old } = set_options(args)?;
    let (key, value) = (args.key(1)?, args.value(2)?);
    if !keeps_expiry && only_if.is_none() && !returns_old {
        return Ok(Command::Set { key, value, expiry });
    }
    let reply = if returns_old { SetReply::Old } else { SetReply::Status };
    Ok(Command::Modify { key, change: Change::Set { value, expiry, keeps_expiry, only_if, reply } })
}

struct SetOptions {
    expiry: Option<Expiry>,
    keeps_expiry: bool,
    /// `XX`: true; `NX`: false.
    only_if: Option<bool>,
    returns_old: bool,
}

/// Parses the options in the order of Redis: first all words, then the number of the last expiry. The same kind of
/// expiry may be given twice, two kinds may not.
fn set_options(args: &Args) -> Result<SetOptions, WireError> {
    let (mut clause, mut number) = (None, None);
    let (mut only_if, mut keeps_expiry, mut returns_old) = (None, false, false);
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        if let Some(found) = Clause::of(word).filter(|_| !keeps_expiry) {
            (clause, number) = (once_or_again(clause, found)?, Some(params.value()?));
        } else if let Some((_, exists)) =
            [("nx", false), ("xx", true)].iter().find(|(name, _)| is(word, name))
        {
            only_if = once_or_again(only_if, *exists)?;
        } else if is(word, "keepttl") && clause.is_none() {
            keeps_expiry = true;
        } else if is(word, "get") {
            returns_old = true;
        } else {
            return Err(syntax());
        }
    }
    let expiry = match (clause, number) {
        (Some(clause), Some(number)) => Some(clause.read(number, "set")?),
        _ => None,
    };
    Ok(SetOptions { expiry, keeps_expiry, only_if, returns_old })
}

/// The answer to `RESTORE` of a key that exists.
pub(crate) const BUSY: &str = "BUSYKEY Target key name already exists.";

/// `only_if`: true if the key must exist, false if it must not.
pub(crate) fn set(
    value: Bytes,
    expires_ms: Option<u64>,
    only_if: Option<bool>,
    reply: SetReply,
    draft: &mut Draft,
) -> Reply {
    let sets = only_if.is_none_or(|exists| exists == draft.value().is_some());
    let reply = match reply {
        SetReply::Status | SetReply::Busy if sets => ok(),
        SetReply::Status => Reply::Null,
        SetReply::Busy => error(BUSY),
        SetReply::Old => get(draft),
        SetReply::Number => integer(sets),
    };
    if sets {
        draft.set(value, expires_ms);
    }
    reply
}

pub(crate) static SETEX: CommandSpec = CommandSpec {
    name: "setex",
    metric: Metric::Set,
    summary: "Sets a key to a value that expires after so many seconds",
    syntax: "key seconds value",
    since: "2.0.0",
    handler: Parse(|args| parse_setex(args, Clause::Ex, "setex")),
    ..SETEX_BASE
};

pub(crate) static PSETEX: CommandSpec = CommandSpec {
    name: "psetex",
    metric: Metric::Set,
    summary: "Sets a key to a value that expires after so many milliseconds",
    syntax: "key milliseconds value",
    since: "2.6.0",
    handler: Parse(|args| parse_setex(args, Clause::Px, "psetex")),
    ..SETEX_BASE
};

const SETEX_BASE: CommandSpec = CommandSpec {
    arity: 4,
    flags: &["write", "denyoom"],
    categories: &["@write", "@string", "@slow"],
    key_flags: &["OW", "update"],
    ..CommandSpec::ONE_KEY
};

fn parse_setex(args: &Args, clause: Clause, command: &str) -> Result<Command, WireError> {
    let expiry = Some(clause.read(args.get(2).ok_or_else(syntax)?, command)?);
    Ok(Command::Set { key: args.key(1)?, value: args.value(3)?, expiry })
}

pub(crate) static GETSET: CommandSpec = CommandSpec {
    name: "getset",
    metric: Metric::Set,
    arity: 3,
    flags: &["write", "denyoom", "fast"],
    key_flags: &["RW", "access", "update"],
    summary: "Sets a key to a value, and answers the old one",
    syntax: "key value",
    handler: Parse(|args| conditional_set(args, None, SetReply::Old)),
    ..FAST_WRITE
};

pub(crate) static SETNX: CommandSpec = CommandSpec {
    name: "setnx",
    metric: Metric::Set,
    arity: 3,
    flags: &["write", "denyoom", "fast"],
    key_flags: &["OW", "insert"],
    summary: "Sets a key to a value if the key does not exist; answers 1 if it did",
    syntax: "key value",
    handler: Parse(|args| conditional_set(args, Some(false), SetReply::Number)),
    ..FAST_WRITE
};

pub(crate) static GETDEL: CommandSpec = CommandSpec {
    name: "getdel",
    metric: Metric::Getdel,
    arity: 2,
    flags: &["write", "fast"],
    key_flags: &["RW", "access", "delete"],
    summary: "Answers a value, and deletes the key",
    syntax: "key",
    since: "6.2.0",
    handler: Parse(|args| Ok(Command::Modify { key: args.key(1)?, change: Change::GetDel })),
    ..FAST_WRITE
};

pub(crate) static GETEX: CommandSpec = CommandSpec {
    name: "getex",
    metric: Metric::Getex,
    arity: -2,
    flags: &["write", "fast"],
    key_flags: &["RW", "access", "update"],
    summary: "Answers a value, and changes when it expires",
    syntax: "key [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|PERSIST]",
    since: "6.2.0",
    handler: Parse(parse_getex),
    ..FAST_WRITE
};

const FAST_WRITE: CommandSpec =
    CommandSpec { categories: &["@write", "@string", "@fast"], ..CommandSpec::ONE_KEY };

fn conditional_set(args: &Args, only_if: Option<bool>, reply: SetReply) -> Result<Command, WireError> {
    let value: Bytes = args.value(2)?;
    let change = Change::Set { value, expiry: None, keeps_expiry: false, only_if, reply };
    Ok(Command::Modify { key: args.key(1)?, change })
}

pub(crate) fn get_del(draft: &mut Draft) -> Reply {
    let old = get(draft);
    draft.delete();
    old
}

fn parse_getex(args: &Args) -> Result<Command, WireError> {
    let key = args.key(1)?;
    let mut params = Params::from(args, 2);
    let (mut clause, mut number, mut persists) = (None, None, false);
    while let Some(word) = params.next() {
        if is(word, "persist") && clause.is_none() {
            persists = true;
        } else if let Some(found) = Clause::of(word).filter(|_| !persists) {
            (clause, number) = (once_or_again(clause, found)?, Some(params.value()?));
        } else {
            return Err(syntax());
        }
    }
    match clause.zip(number).map(|(clause, number)| clause.read(number, "getex")).transpose() {
        Ok(None) if !persists => Ok(Command::Get { key }),
        Ok(expiry) => Ok(Command::Modify { key, change: Change::GetEx { expiry } }),
        // Redis reports a wrong expiry, which is the last argument, only if the key exists.
        Err(_) => Command::read(args, 1, |args, draft| {
            Ok(match (draft.value(), args.get(args.len() - 1).and_then(decimal::parse_i64)) {
                (None, _) => Reply::Null,
                (Some(_), Some(_)) => error("ERR invalid expire time in 'getex' command"),
                (Some(_), None) => error(NOT_AN_INTEGER),
            })
        }),
    }
}

pub(crate) fn get_ex(expiry: Option<Expiry>, draft: &mut Draft) -> Reply {
    let (old, expires_ms) = (get(draft), expiry.map(|expiry| expiry.at_ms(draft.wall_ms())));
    if expires_ms != draft.expires_ms() {
        draft.set_expiry(expires_ms);
    }
    old
}

pub(crate) static DELIFEQ: CommandSpec = CommandSpec {
    name: "delifeq",
    metric: Metric::Del,
    arity: 3,
    flags: &["write", "fast"],
    key_flags: &["RM", "delete"],
    summary: "Deletes a key if it has this value; answers 1 if it did",
    syntax: "key value",
    since: "9.0.0",
    handler: Write(del_if_eq),
    ..FAST_WRITE
};

fn del_if_eq(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    Ok(integer(draft.value() == Some(&args.value(2)?) && draft.delete()))
}

pub(crate) static MGET: CommandSpec = CommandSpec {
    name: "mget",
    metric: Metric::Mget,
    arity: -2,
    flags: &["readonly", "fast"],
    categories: &["@read", "@string", "@fast"],
    tips: &["request_policy:multi_shard"],
    key_flags: &["RO", "access"],
    summary: "Answers the values of several keys",
    syntax: "key [key ...]",
    group: "string",
    handler: Parse(|args| Ok(Command::MultiGet { keys: args.keys()? })),
    ..CommandSpec::ALL_KEYS
};

/// What `MSET` and `MSETNX` have in common.
const MSET_BASE: CommandSpec = CommandSpec {
    arity: -3,
    flags: &["write", "denyoom"],
    step: 2,
    categories: &["@write", "@string", "@slow"],
    syntax: "key value [key value ...]",
    group: "string",
    since: "1.0.1",
    ..CommandSpec::ALL_KEYS
};

pub(crate) static MSET: CommandSpec = CommandSpec {
    name: "mset",
    metric: Metric::Mset,
    tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
    key_flags: &["OW", "update"],
    summary: "Sets several keys, each by itself",
    handler: Parse(|args| Ok(Command::MultiSet { pairs: pairs(args, &MSET)? })),
    ..MSET_BASE
};

/// The keys with their values, in order.
fn pairs(args: &Args, spec: &CommandSpec) -> Result<Vec<(Bytes, Bytes)>, WireError> {
    if args.len().is_multiple_of(2) {
        return Err(spec.wrong_arity());
    }
    (1..args.len()).step_by(2).map(|at| Ok((args.key(at)?, args.value(at + 1)?))).collect()
}

pub(crate) static MSETNX: CommandSpec = CommandSpec {
    name: "msetnx",
    metric: Metric::Set,
    key_flags: &["OW", "insert"],
    summary: "Sets several keys if none of them exists, in several steps",
    handler: Parse(|args| Ok(Command::Steps(Steps::SetNew(SetNew::new(pairs(args, &MSETNX)?))))),
    ..MSET_BASE
};
