//! Commands on keys, whatever their values are: `DEL`, `EXISTS`, `TYPE`, `COPY`, `RENAME`, `MOVE`, `OBJECT`.
//!
//! `UNLINK` is `DEL`, because space is always freed in the background. `TOUCH` is `EXISTS`, because every read counts
//! as a use. `OBJECT` answers how Redis would keep a value: Clockwise keeps all values in the same way.

pub(crate) mod dump;
mod encoding;
pub(crate) mod expire;
pub(crate) mod keyspace;
pub(crate) mod sort;

use crate::{
    Command, Rename, Steps,
    args::{LimitedArgs, Params, is, syntax},
    collection::ValueType,
    command::row::*,
    compound::SAME_KEY,
    reply::{bulk, error, integer, simple},
};
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static DEL: CommandSpec = write("del", Group::Generic, &[], Metric::Del)
    .args(-2, "key [key ...]")
    .docs("1.0.0", "Deletes keys and answers how many of them existed")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 1)
    .key_flags(&[Rm, Delete])
    .tips(&[MultiShard, AggSum])
    .parse(parse_del)
    .event(KeyEvent::Delete);

pub(crate) static UNLINK: CommandSpec = write("unlink", Group::Generic, &[Fast], Metric::Del)
    .args(-2, "key [key ...]")
    .docs("4.0.0", "Another name of DEL")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 1)
    .key_flags(&[Rm, Delete])
    .tips(&[MultiShard, AggSum])
    .parse(parse_del)
    .event(KeyEvent::Delete);

fn parse_del(args: &Args) -> Result<Command, WireError> {
    Ok(Command::Delete { keys: args.keys()? })
}

pub(crate) static EXISTS: CommandSpec = readonly("exists", Group::Generic, &[Fast], Metric::Exists)
    .args(-2, "key [key ...]")
    .docs("1.0.0", "Answers how many of the keys exist; a key named twice counts twice")
    .complexity("O(N) for N keys")
    .key_range(1, -1, 1)
    .key_flags(&[Ro])
    .tips(&[MultiShard, AggSum])
    .parse(parse_exists);

pub(crate) static TOUCH: CommandSpec = readonly("touch", Group::Generic, &[Fast], Metric::Exists)
    .args(-2, "key [key ...]")
    .docs(
        "3.2.1",
        "Answers how many of the keys exist, as EXISTS does; there is no eviction that would look at the \
         access",
    )
    .complexity("O(N) for N keys")
    .key_range(1, -1, 1)
    .key_flags(&[Ro])
    .tips(&[MultiShard, AggSum])
    .parse(parse_exists);

fn parse_exists(args: &Args) -> Result<Command, WireError> {
    match args.len() {
        2 => Command::read(args, 1, |_, draft| Ok(integer(draft.exists()))),
        _ => Ok(Command::Exists { keys: args.keys()? }),
    }
}

pub(crate) static TYPE: CommandSpec = readonly("type", Group::Generic, &[Fast], Metric::Type)
    .args(2, "key")
    .docs("1.0.0", "Answers string, or none without the key")
    .key_flags(&[Ro])
    .read(|_, draft| Ok(simple(draft.entry().map_or("none", |entry| ValueType::of(entry).name()))));

pub(crate) static COPY: CommandSpec = write("copy", Group::Generic, &[DenyOom], Metric::Copy)
    .args(-3, "source destination [DB destination-db] [REPLACE]")
    .docs("6.2.0", "Copies a value with its expiry to another key")
    .complexity("O(N) for N bytes")
    .key_range(1, 2, 1)
    .key_flags(&[Ro, Access])
    .flags_by_key(|_, index| if index == 1 { &[Ro, Access] } else { &[Ow, Update] })
    .parse(parse_copy)
    .event(KeyEvent::Store("copy_to"));

pub(crate) static RENAME: CommandSpec = write("rename", Group::Generic, &[], Metric::Rename)
    .args(3, "key newkey")
    .docs("1.0.0", "Moves a value with its expiry to another key, in several steps")
    .key_range(1, 2, 1)
    .key_flags(&[Rw, Access, Update, Delete])
    .flags_by_key(|_, index| if index == 1 { &[Rw, Access, Delete] } else { &[Ow, Update] })
    .parse(|args| parse_rename(args, false))
    .event(KeyEvent::Rename("rename_from", "rename_to"));

pub(crate) static RENAMENX: CommandSpec = write("renamenx", Group::Generic, &[Fast], Metric::Rename)
    .args(3, "key newkey")
    .docs("1.0.0", "Moves a value to another key if that one does not exist, in several steps")
    .key_range(1, 2, 1)
    .key_flags(&[Rw, Access, Update, Delete])
    .flags_by_key(|_, index| if index == 1 { &[Rw, Access, Delete] } else { &[Ow, Insert] })
    .parse(|args| parse_rename(args, true))
    .event(KeyEvent::Rename("rename_from", "rename_to"));

pub(crate) static MOVE: CommandSpec = write("move", Group::Generic, &[Fast], Metric::Rename)
    .two_databases()
    .args(3, "key db")
    .docs("1.0.0", "Moves a value with its expiry to another database that lacks the key, in several steps")
    .key_flags(&[Rw, Access, Update])
    .parse(parse_move)
    .event(KeyEvent::Rename("move_from", "move_to"));

fn parse_move(args: &Args) -> Result<Command, WireError> {
    let rename = Rename::to_database(args.key(1)?, Params::from(args, 2).database()?);
    Ok(Command::Steps(Steps::Rename(rename)))
}

fn parse_rename(args: &Args, only_new: bool) -> Result<Command, WireError> {
    Ok(Command::Steps(Steps::Rename(Rename::new(args.key(1)?, args.key(2)?, only_new))))
}

fn parse_copy(args: &Args) -> Result<Command, WireError> {
    let (from, to, mut database, mut replaces) = (args.key(1)?, args.key(2)?, None, false);
    let mut params = Params::from(args, 3);
    while let Some(word) = params.next() {
        if is(word, "replace") {
            replaces = true;
        } else if is(word, "db") {
            database = Some(params.database()?);
        } else {
            return Err(syntax());
        }
    }
    if from == to && database.is_none() {
        return Err(WireError::answer(SAME_KEY));
    }
    Ok(Command::Steps(Steps::Copy { from, to, database, replaces }))
}

/// Redis shares one object for each integer from 0 to below this limit.
const SHARED_INTEGERS: i64 = 10_000;

/// The answer to `OBJECT FREQ` if accesses are not counted, as in a Redis that does not evict by frequency.
const NO_FREQUENCY: &str = "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please \
    note that when switching between policies at runtime LRU and LFU data will take some time to adjust.";

pub(crate) static OBJECT: CommandSpec =
    container("object", Group::Generic).docs("2.2.3", "How a value is kept").subcommands(&[
        readonly("object|encoding", Group::Generic, &[], Metric::Object)
            .args(3, "key")
            .docs("2.2.3", "Answers how Redis would encode the value, such as embstr or listpack")
            .key_range(2, 2, 1)
            .key_flags(&[Ro])
            .tips(&[Nondeterministic])
            .read(|_, draft| Ok(draft.entry().map_or(Reply::Null, |entry| bulk(encoding::name(entry))))),
        readonly("object|freq", Group::Generic, &[], Metric::Object)
            .args(3, "key")
            .docs("4.0.0", "Answers an error: accesses are not counted")
            .key_range(2, 2, 1)
            .key_flags(&[Ro])
            .tips(&[Nondeterministic])
            .read(|_, draft| Ok(draft.entry().map_or(Reply::Null, |_| error(NO_FREQUENCY)))),
        readonly("object|idletime", Group::Generic, &[], Metric::Object)
            .args(3, "key")
            .docs("2.2.3", "Answers the seconds since the key was written")
            .key_range(2, 2, 1)
            .key_flags(&[Ro])
            .tips(&[Nondeterministic])
            .reads_age()
            .read(|_, draft| Ok(draft.entry().map_or(Reply::Null, |_| integer(draft.age_ms() / 1000)))),
        readonly("object|refcount", Group::Generic, &[], Metric::Object)
            .args(3, "key")
            .docs("2.2.3", "Answers how many keys would share the value in Redis")
            .key_range(2, 2, 1)
            .key_flags(&[Ro])
            .tips(&[Nondeterministic])
            .read(|_, draft| {
                Ok(draft
                    .entry()
                    .map_or(Reply::Null, |_| Reply::Integer(draft.value().map_or(1, |it| references(it)))))
            }),
    ]);

fn references(value: &[u8]) -> i64 {
    let is_shared = decimal::parse_i64(value).is_some_and(|it| (0..SHARED_INTEGERS).contains(&it));
    if is_shared { i64::from(i32::MAX) } else { 1 }
}
