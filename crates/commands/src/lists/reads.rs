//! Commands that read a list.

use super::{occurrences, rank_of};
use crate::{
    Draft,
    args::{integer_at, is, negatable_at, not_negative_at, syntax},
    collection::{SearchStep, Sought, ValueType},
    command::row::*,
    items::lookup::rank_range,
    reply::integer,
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const fn row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    readonly(name, Group::List, flags, Metric::ListRead)
        .complexity("O(log N + M) for N elements in the list, of which M are passed, changed or answered")
}

pub(crate) static LLEN: CommandSpec = row("llen", &[Fast])
    .args(2, "key")
    .docs("1.0.0", "Answers the number of elements in a list")
    .complexity("O(1)")
    .key_flags(&[Ro])
    .read(|_, draft| Ok(integer(draft.len_of(ValueType::List)?)));

pub(crate) static LINDEX: CommandSpec = row("lindex", &[])
    .args(3, "key index")
    .docs("1.0.0", "Answers the element at an index; a negative index counts from the end")
    .read(|args, draft| {
        let list = draft.entries(ValueType::List)?;
        // Redis reads the index only if the key exists.
        if list.is_empty() {
            return Ok(Reply::Null);
        }
        let Some(rank) = rank_of(integer_at(args, 2)?, list.len()) else { return Ok(Reply::Null) };
        Ok(list.at(rank)?.map_or(Reply::Null, |item| list.bulk(item.key)))
    });

pub(crate) static LRANGE: CommandSpec = row("lrange", &[])
    .args(4, "key start stop")
    .docs("1.0.0", "Answers the elements between two indices, both included")
    .read(|args, draft| {
        let (start, stop) = (integer_at(args, 2)?, integer_at(args, 3)?);
        let list = draft.entries(ValueType::List)?;
        let slice = list.slice(rank_range(start, stop, list.len()))?;
        Ok(Reply::Array(slice.iter().map(|item| slice.bulk(item.key)).collect()))
    });

pub(crate) static LPOS: CommandSpec = row("lpos", &[])
    .split(Division::Search(ListSearch::Positions))
    .args(-3, "key element [RANK rank] [COUNT num-matches] [MAXLEN len]")
    .docs("6.0.6", "Answers the indices at which a list has an element")
    .read(|args, draft| positions(args, draft, None));

const ZERO_RANK: &str = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
                         negative to start from the end of the list";

pub(super) fn positions(
    args: &Args,
    draft: &Draft,
    step: Option<&mut SearchStep>,
) -> Result<Reply, WireError> {
    let (mut rank, mut count, mut max_length) = (1, None, 0);
    for index in (4..=args.len()).step_by(2) {
        if index == args.len() {
            return Err(syntax());
        }
        match args.get(index - 1).ok_or_else(syntax)? {
            word if is(word, "rank") => rank = negatable_at(args, index)?,
            word if is(word, "count") => {
                count = Some(not_negative_at(args, index, "ERR COUNT can't be negative")?)
            }
            word if is(word, "maxlen") => {
                max_length = not_negative_at(args, index, "ERR MAXLEN can't be negative")?
            }
            _ => return Err(syntax()),
        }
        if rank == 0 {
            return Err(WireError::answer(ZERO_RANK));
        }
    }
    let (list, element) = (draft.entries(ValueType::List)?, args.get(2).unwrap_or_default());
    let most_items = if max_length == 0 { usize::MAX } else { max_length };
    let skipped = usize::try_from(rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
    let most = count.map_or(1, |count| if count == 0 { usize::MAX } else { count });
    let sought =
        Sought { element, from_back: rank < 0, most_items, most_matches: skipped.saturating_add(most) };
    let mut found = occurrences(&list, sought, skipped, step)?.into_iter().map(integer);
    Ok(if count.is_some() { Reply::Array(found.collect()) } else { found.next().unwrap_or(Reply::Null) })
}
