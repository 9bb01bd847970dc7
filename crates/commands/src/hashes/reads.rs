//! Commands that read a hash.

use crate::{
    Draft,
    collection::{Entries, Item, ValueType},
    command::row::*,
    items::{random::random_items, replies::ReplyBudget, scan::scan},
    reply::integer,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const fn row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    readonly(name, Group::Hash, flags, Metric::HashRead)
        .complexity("O(log N) for each field that is named or answered, with N fields in the hash")
}

pub(crate) static HGET: CommandSpec = row("hget", &[Fast])
    .args(3, "key field")
    .docs("2.0.0", "Answers the value of a field")
    .read(|args, draft| {
        let hash = draft.entries(ValueType::Hash)?;
        Ok(value_of(&hash, args)?.map_or(Reply::Null, |value| hash.bulk(value)))
    });

pub(crate) static HEXISTS: CommandSpec = row("hexists", &[Fast])
    .args(3, "key field")
    .docs("2.0.0", "Answers 1 if a hash has a field")
    .key_flags(&[Ro])
    .read(|args, draft| Ok(integer(value_of(&draft.entries(ValueType::Hash)?, args)?.is_some())));

pub(crate) static HSTRLEN: CommandSpec = row("hstrlen", &[Fast])
    .args(3, "key field")
    .docs("3.2.0", "Answers the length of the value of a field")
    .key_flags(&[Ro])
    .read(|args, draft| {
        Ok(integer(value_of(&draft.entries(ValueType::Hash)?, args)?.map_or(0, <[u8]>::len)))
    });

/// The value of the field in the second argument.
fn value_of<'a>(hash: &'a Entries, args: &Args) -> Result<Option<&'a [u8]>, WireError> {
    Ok(hash.get(args.get(2).unwrap_or_default())?.map(|item| item.value))
}

pub(crate) static HMGET: CommandSpec = row("hmget", &[Fast])
    .split(Division::Lookup)
    .args(-3, "key field [field ...]")
    .docs("2.0.0", "Answers the values of several fields")
    .read(get_many);

fn get_many(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let hash = draft.entries(ValueType::Hash)?;
    let mut budget = ReplyBudget::default();
    let value = |item: Option<Item<'_>>| match item {
        Some(item) => budget.add(item.value.len()).map(|()| hash.bulk(item.value)),
        None => Ok(Reply::Null),
    };
    hash.get_all(args.iter().skip(2))?.into_iter().map(value).collect::<Result<_, _>>().map(Reply::Array)
}

pub(crate) static HLEN: CommandSpec = row("hlen", &[Fast])
    .args(2, "key")
    .docs("2.0.0", "Answers the number of fields in a hash")
    .complexity("O(1)")
    .key_flags(&[Ro])
    .read(|_, draft| Ok(integer(draft.len_of(ValueType::Hash)?)));

pub(crate) static HGETALL: CommandSpec = row("hgetall", &[])
    .args(2, "key")
    .docs("2.0.0", "Answers all fields of a hash with their values")
    .tips(&[Unordered])
    .read(|_, draft| {
        let hash = draft.whole(ValueType::Hash)?;
        Ok(Reply::Map(hash.iter().map(|item| (hash.bulk(item.key), hash.bulk(item.value))).collect()))
    });

pub(crate) static HKEYS: CommandSpec =
    row("hkeys", &[]).args(2, "key").docs("2.0.0", "Answers all fields of a hash").tips(&[Unordered]).read(
        |_, draft| {
            let hash = draft.whole(ValueType::Hash)?;
            Ok(Reply::Array(hash.iter().map(|item| hash.bulk(item.key)).collect()))
        },
    );

pub(crate) static HVALS: CommandSpec =
    row("hvals", &[]).args(2, "key").docs("2.0.0", "Answers all values of a hash").tips(&[Unordered]).read(
        |_, draft| {
            let hash = draft.whole(ValueType::Hash)?;
            Ok(Reply::Array(hash.iter().map(|item| hash.bulk(item.value)).collect()))
        },
    );

pub(crate) static HRANDFIELD: CommandSpec = row("hrandfield", &[])
    .split(Division::Picks)
    .args(-2, "key [count [WITHVALUES]]")
    .docs("6.2.0", "Answers random fields of a hash; a negative count allows repetitions")
    .tips(&[Nondeterministic])
    .read(|args, draft| {
        random_items(args, draft, ValueType::Hash, Some("withvalues"), |hash, item| hash.bulk(item.value))
    });

pub(crate) static HSCAN: CommandSpec = row("hscan", &[])
    .args(-3, "key cursor [MATCH pattern] [COUNT count] [NOVALUES]")
    .docs("2.8.0", "Answers some fields with their values, and the cursor for the next call")
    .tips(&[Nondeterministic])
    .read(|args, draft| scan(args, draft, ValueType::Hash, |hash, item| Some(hash.bulk(item.value))));
