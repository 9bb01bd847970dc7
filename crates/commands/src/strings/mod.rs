//! Commands on whole string values: `GET`, `SET` and their relatives.
//!
//! `SET` without `NX`, `XX`, `GET` and `KEEPTTL` is a plain write: cheaper than a read-modify-write, and it needs no majority.
//! Outside a transaction, the pairs of an `MSET` across slots are separate plain writes.

pub(crate) mod lcs;
pub(crate) mod numbers;
pub(crate) mod ranges;

use crate::{
    Change, Command, Draft, Expiry, KeyRead, SetNew, SetReply, Steps,
    args::{LimitedArgs, NOT_AN_INTEGER, Params, exclusive_option, has_word, is, syntax},
    collection::segments,
    command::{row::*, wrong_arity},
    expiry::Clause,
    reply::{BUSY, error, integer, ok},
    string_value::StringReader,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static GET: CommandSpec = readonly("get", Group::String, &[Fast], Metric::Get)
    .args(2, "key")
    .docs("1.0.0", "Answers the value of a key, or null")
    .parse(|args| Ok(Command::Get { key: args.key(1)? }));

/// The value, or null.
pub(crate) fn get(draft: &Draft) -> Reply {
    StringReader::of(draft)
        .and_then(StringReader::whole)
        .map_or_else(|error| (&error).into(), |value| value.map_or(Reply::Null, Reply::Bulk))
}

impl KeyRead {
    /// `GET` in the form that can go on with the pages of a long string.
    pub fn of_get() -> KeyRead {
        KeyRead {
            function: |_, draft| Ok(get(draft)),
            args: Args::from_slices(&[b"get", b""]),
            reads_age: false,
        }
    }
}

/// Whether the key has this string.
fn equals(draft: &Draft, expected: &[u8]) -> Result<bool, WireError> {
    let string = StringReader::of(draft)?;
    Ok(draft.exists() && string.length() == expected.len() && string.bytes(0..expected.len())? == expected)
}

pub(crate) static SET: CommandSpec = write("set", Group::String, &[DenyOom], Metric::Set)
    .args(
        -3,
        "key value [NX|XX|IFEQ comparison-value] [GET] [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT \
         unix-milliseconds|KEEPTTL]",
    )
    .docs("1.0.0", "Sets a key to a value, with or without an expiry")
    .key_flags(&[Rw, Access, Update, Variable])
    .flags_by_key(|args, _| {
        if has_word(args, 3, "get") || has_word(args, 3, "ifeq") {
            &[Rw, Access, Update]
        } else {
            &[Ow, Update]
        }
    })
    .parse(parse_set)
    .event(KeyEvent::Set);

fn parse_set(args: &Args) -> Result<Command, WireError> {
    let SetOptions { expiry, keeps_expiry, only_if, returns_old, expected } = set_options(args)?;
    let (key, value) = (args.key(1)?, args.value(2)?);
    if !keeps_expiry && only_if.is_none() && !returns_old {
        return Ok(Command::Set { key, value, expiry });
    }
    if expected.is_some() {
        return Ok(Command::Modify { key, change: Change::Command(args.clone()) });
    }
    let reply = if returns_old { SetReply::Old } else { SetReply::Status };
    Ok(Command::Modify { key, change: Change::Set { value, expiry, keeps_expiry, only_if, reply } })
}

/// `SET … IFEQ`.
pub(crate) fn set_if_equal(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let SetOptions { expiry, keeps_expiry, returns_old, expected, .. } = set_options(args)?;
    if !equals(draft, expected.unwrap_or_default())? {
        return Ok(if returns_old { get(draft) } else { Reply::Null });
    }
    let kept_ms = if keeps_expiry { draft.expires_ms() } else { None };
    let entry = Entry::string(args.value(2)?, expiry.map(|expiry| expiry.at_ms(draft.wall_ms())).or(kept_ms));
    Ok(set(entry, None, if returns_old { SetReply::Old } else { SetReply::Status }, draft))
}

struct SetOptions<'a> {
    /// The value after `IFEQ`.
    expected: Option<&'a [u8]>,
    expiry: Option<Expiry>,
    keeps_expiry: bool,
    /// `XX` and `IFEQ`: true; `NX`: false.
    only_if: Option<bool>,
    returns_old: bool,
}

/// Parses the options in the order of Redis: first all words, then the number of the last expiry. The same kind of
/// expiry may be given twice, two kinds may not.
fn set_options(args: &Args) -> Result<SetOptions<'_>, WireError> {
    let (mut clause, mut number, mut expected) = (None, None, None);
    let (mut only_if, mut keeps_expiry, mut returns_old) = (None, false, false);
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        if !keeps_expiry && let Some(found) = Clause::of(word) {
            (clause, number) = (exclusive_option(clause, found)?, Some(params.value()?));
        } else if let Some((_, exists)) =
            [("nx", false), ("xx", true)].iter().find(|(name, _)| is(word, name) && expected.is_none())
        {
            only_if = exclusive_option(only_if, *exists)?;
        } else if is(word, "keepttl") && clause.is_none() {
            keeps_expiry = true;
        } else if is(word, "get") {
            returns_old = true;
        } else if is(word, "ifeq") && only_if.is_none() {
            (only_if, expected) = (Some(true), Some(params.value()?));
        } else {
            return Err(syntax());
        }
    }
    let expiry = match (clause, number) {
        (Some(clause), Some(number)) => Some(clause.read(number, "set")?),
        _ => None,
    };
    Ok(SetOptions { expected, expiry, keeps_expiry, only_if, returns_old })
}

/// `only_if`: true if the key must exist, false if it must not.
pub(crate) fn set(entry: Entry, only_if: Option<bool>, reply: SetReply, draft: &mut Draft) -> Reply {
    let sets = only_if.is_none_or(|exists| exists == draft.exists());
    let reply = match reply {
        SetReply::Status | SetReply::Busy if sets => ok(),
        SetReply::Status => Reply::Null,
        SetReply::Busy => error(BUSY),
        SetReply::Old => get(draft),
        SetReply::Number => integer(sets),
    };
    if sets {
        draft.put(entry);
    }
    reply
}

pub(crate) static SETEX: CommandSpec = write("setex", Group::String, &[DenyOom], Metric::Set)
    .args(4, "key seconds value")
    .docs("2.0.0", "Sets a key to a value that expires after so many seconds")
    .key_flags(&[Ow, Update])
    .parse(|args| parse_setex(args, Clause::Ex, "setex"))
    .event(KeyEvent::Set);

pub(crate) static PSETEX: CommandSpec = write("psetex", Group::String, &[DenyOom], Metric::Set)
    .args(4, "key milliseconds value")
    .docs("2.6.0", "Sets a key to a value that expires after so many milliseconds")
    .key_flags(&[Ow, Update])
    .parse(|args| parse_setex(args, Clause::Px, "psetex"))
    .event(KeyEvent::Set);

fn parse_setex(args: &Args, clause: Clause, command: &str) -> Result<Command, WireError> {
    let expiry = Some(clause.read(args.get(2).ok_or_else(syntax)?, command)?);
    Ok(Command::Set { key: args.key(1)?, value: args.value(3)?, expiry })
}

pub(crate) static GETSET: CommandSpec = write("getset", Group::String, &[DenyOom, Fast], Metric::Set)
    .args(3, "key value")
    .docs("1.0.0", "Sets a key to a value, and answers the old one")
    .parse(|args| conditional_set(args, None, SetReply::Old))
    .event(KeyEvent::Set);

pub(crate) static SETNX: CommandSpec = write("setnx", Group::String, &[DenyOom, Fast], Metric::Set)
    .args(3, "key value")
    .docs("1.0.0", "Sets a key to a value if the key does not exist; answers 1 if it did")
    .key_flags(&[Ow, Insert])
    .parse(|args| conditional_set(args, Some(false), SetReply::Number))
    .event(KeyEvent::Set);

pub(crate) static GETDEL: CommandSpec = write("getdel", Group::String, &[Fast], Metric::Getdel)
    .args(2, "key")
    .docs("6.2.0", "Answers a value, and deletes the key")
    .key_flags(&[Rw, Access, Delete])
    .parse(|args| Ok(Command::Modify { key: args.key(1)?, change: Change::GetDel }))
    .event(KeyEvent::Delete);

pub(crate) static GETEX: CommandSpec = write("getex", Group::String, &[Fast], Metric::Getex)
    .args(-2, "key [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|PERSIST]")
    .docs("6.2.0", "Answers a value, and changes when it expires")
    .parse(parse_getex)
    .event(KeyEvent::Expiry);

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
        } else if !persists && let Some(found) = Clause::of(word) {
            (clause, number) = (exclusive_option(clause, found)?, Some(params.value()?));
        } else {
            return Err(syntax());
        }
    }
    match clause.zip(number).map(|(clause, number)| clause.read(number, "getex")).transpose() {
        Ok(None) if !persists => Ok(Command::Get { key }),
        Ok(expiry) => Ok(Command::Modify { key, change: Change::GetEx { expiry } }),
        // Redis reports a wrong expiry, which is the last argument, only if the key exists.
        Err(_) => Command::read(args, 1, |args, draft| {
            StringReader::of(draft)?;
            Ok(match (draft.entry(), args.get(args.len() - 1).and_then(decimal::parse_i64)) {
                (None, _) => Reply::Null,
                (Some(_), Some(_)) => error("ERR invalid expire time in 'getex' command"),
                (Some(_), None) => error(NOT_AN_INTEGER),
            })
        }),
    }
}

pub(crate) fn get_ex(expiry: Option<Expiry>, draft: &mut Draft) -> Reply {
    let (old, expires_ms) = (get(draft), expiry.map(|expiry| expiry.at_ms(draft.wall_ms())));
    // This would delete the values that the client does not get, like `GETDEL`.
    if draft.has_siblings() && expires_ms.is_some_and(|at_ms| at_ms <= draft.wall_ms()) {
        return error(crate::reply::HAS_SIBLINGS);
    }
    if expires_ms != draft.expires_ms() || draft.has_siblings() {
        draft.set_expiry(expires_ms);
    }
    old
}

pub(crate) static DELIFEQ: CommandSpec = write("delifeq", Group::String, &[Fast], Metric::Del)
    .args(3, "key value")
    .docs("9.0.0", "Deletes a key if it has this value; answers 1 if it did")
    .key_flags(&[Rm, Delete])
    // The reply confirms a guess of the value.
    .flags_by_key(|_, _| &[Rw, Access, Delete])
    .modify(del_if_eq)
    .event(KeyEvent::Delete);

fn del_if_eq(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    Ok(integer(equals(draft, &args.value(2)?)? && draft.delete()))
}

pub(crate) static MGET: CommandSpec = readonly("mget", Group::String, &[Fast], Metric::Mget)
    .args(-2, "key [key ...]")
    .docs("1.0.0", "Answers the values of several keys")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 1)
    .tips(&[MultiShard])
    .parse(|args| Ok(Command::MultiGet { keys: args.keys()? }));

/// One value of an `MGET` inside a change. `long_bytes`: the length of the long strings in the reply so far.
pub(crate) fn get_one_of_many(draft: &Draft, long_bytes: &mut usize) -> Reply {
    *long_bytes += draft.entry().and_then(segments::length_of).unwrap_or(0);
    // A collection gives null, and any other error has ended the change.
    let value = StringReader::of(draft).and_then(|it| it.limit_reply(*long_bytes).and_then(|()| it.whole()));
    value.ok().flatten().map_or(Reply::Null, Reply::Bulk)
}

pub(crate) static MSET: CommandSpec = write("mset", Group::String, &[DenyOom], Metric::Mset)
    .args(-3, "key value [key value ...]")
    .docs("1.0.1", "Sets several keys, each by itself")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 2)
    .key_flags(&[Ow, Update])
    .tips(&[MultiShard, AllSucceeded])
    .parse(|args| Ok(Command::MultiSet { pairs: pairs(args, "mset")? }))
    .event(KeyEvent::Set);

/// The keys with their values, in order.
fn pairs(args: &Args, name: &str) -> Result<Vec<(Bytes, Bytes)>, WireError> {
    if args.len().is_multiple_of(2) {
        return Err(wrong_arity(name));
    }
    (1..args.len()).step_by(2).map(|at| Ok((args.key(at)?, args.value(at + 1)?))).collect()
}

pub(crate) static MSETNX: CommandSpec = write("msetnx", Group::String, &[DenyOom], Metric::Set)
    .args(-3, "key value [key value ...]")
    .docs("1.0.1", "Sets several keys if none of them exists, in several steps")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 2)
    .key_flags(&[Ow, Insert])
    .parse(|args| Ok(Command::Steps(Steps::SetNew(SetNew::new(pairs(args, "msetnx")?)))))
    .event(KeyEvent::Set);
