//! Commands on one sorted set. This file has those that name members, and those that pop, pick or scan.

pub(crate) mod add;
pub(crate) mod ranges;
pub(crate) mod span;

#[cfg(test)]
pub(crate) mod tests;

use crate::{
    Draft, Flag,
    args::{count_at, is, syntax},
    collection::{Entries, Item, Score, ValueType},
    command::{row::*, wrong_arity},
    items::{lookup::remove_all, random::random_items, scan::scan},
    reply::{integer, score},
};
use alloc::{vec, vec::Vec};
use clockwise_wire::{
    error::{Text, WireError},
    resp::{Args, Reply},
};

const COMPLEXITY: &str =
    "O(log N) for each member that is named, removed or answered, with N members in the sorted set";

const fn reads(name: &'static str, flags: &[Flag]) -> CommandSpec {
    readonly(name, Group::SortedSet, flags, Metric::SortedSetRead).complexity(COMPLEXITY)
}

const fn writes(name: &'static str, flags: &[Flag]) -> CommandSpec {
    write(name, Group::SortedSet, flags, Metric::SortedSetWrite).complexity(COMPLEXITY)
}

fn sorted_set<'a>(draft: &Draft<'a>) -> Result<Entries<'a>, WireError> {
    draft.entries(ValueType::SortedSet)
}

pub(crate) static ZCARD: CommandSpec = reads("zcard", &[Fast])
    .args(2, "key")
    .docs("1.2.0", "Answers the number of members")
    .complexity("O(1)")
    .key_flags(&[Ro])
    .read(|_, draft| Ok(integer(draft.len_of(ValueType::SortedSet)?)));

pub(crate) static ZSCORE: CommandSpec = reads("zscore", &[Fast])
    .args(3, "key member")
    .docs("1.2.0", "Answers the score of a member")
    .read(one_score);

fn one_score(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let set = sorted_set(draft)?;
    Ok(set.get(args.get(2).unwrap_or_default())?.map_or(Reply::Null, |item| score(item.score())))
}

pub(crate) static ZMSCORE: CommandSpec = reads("zmscore", &[Fast])
    .split(Division::Lookup)
    .args(-3, "key member [member ...]")
    .docs("6.2.0", "Answers the scores of members")
    .read(scores);

fn scores(args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let set = sorted_set(draft)?;
    let reply = |found: Option<Item<'_>>| found.map_or(Reply::Null, |item| score(item.score()));
    Ok(Reply::Array(set.get_all(args.iter().skip(2))?.into_iter().map(reply).collect()))
}

pub(crate) static ZRANK: CommandSpec = reads("zrank", &[Fast])
    .args(-3, "key member [WITHSCORE]")
    .docs("2.0.0", "Answers the rank of a member; the lowest score has rank 0")
    .read(|args, draft| rank(&ZRANK, args, draft));

pub(crate) static ZREVRANK: CommandSpec = reads("zrevrank", &[Fast])
    .args(-3, "key member [WITHSCORE]")
    .docs("2.0.0", "Answers the rank of a member; the highest score has rank 0")
    .read(|args, draft| rank(&ZREVRANK, args, draft));

fn rank(spec: &CommandSpec, args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let with_score = args.len() == 4 && args.get(3).is_some_and(|word| is(word, "withscore"));
    if args.len() > 3 && !with_score {
        // As in Redis 7.0, which has no `WITHSCORE`, this error also aborts a transaction.
        return Err(WireError::Refuse(Text::Owned(wrong_arity(spec.name).text().into())));
    }
    let set = sorted_set(draft)?;
    let Some((rank, item)) = set.find(args.get(2).unwrap_or_default())? else {
        return Ok(if with_score { Reply::NullArray } else { Reply::Null });
    };
    let rank = match &set {
        Entries::Inline(_) => rank.unwrap_or_default(),
        Entries::Paged(tree) => tree.rank_of(&item)?,
    };
    let rank = integer(if *spec == ZREVRANK { set.len().saturating_sub(rank + 1) } else { rank });
    Ok(if with_score { Reply::Array(vec![rank, score(item.score())]) } else { rank })
}

pub(crate) static ZREM: CommandSpec = writes("zrem", &[Fast])
    .small_reply()
    .args(-3, "key member [member ...]")
    .docs("1.2.0", "Removes members, and answers how many existed")
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove_all(args, draft, ValueType::SortedSet))
    .event(KeyEvent::OnChange("zrem"));

pub(crate) static ZRANDMEMBER: CommandSpec = reads("zrandmember", &[])
    .split(Division::Picks)
    .args(-2, "key [count [WITHSCORES]]")
    .docs("6.2.0", "Answers random members; a negative count allows repetitions")
    .tips(&[Nondeterministic])
    .read(|args, draft| {
        random_items(args, draft, ValueType::SortedSet, Some("withscores"), |_, item| score(item.score()))
    });

pub(crate) static ZSCAN: CommandSpec = reads("zscan", &[])
    .args(-3, "key cursor [MATCH pattern] [COUNT count]")
    .docs("2.8.0", "Answers some members with their scores, and the cursor for the next call")
    .tips(&[Nondeterministic])
    .read(|args, draft| {
        scan(args, draft, ValueType::SortedSet, |_, item| Some(Reply::Bulk(Score::text(item.score()).into())))
    });

pub(crate) static ZPOPMIN: CommandSpec = writes("zpopmin", &[Fast])
    .args(-2, "key [count]")
    .docs("5.0.0", "Removes and answers the members with the lowest scores")
    .key_flags(&[Rw, Access, Delete])
    .modify(|args, draft| pop_command(args, draft, false))
    .event(KeyEvent::OnChange("zpopmin"));

pub(crate) static ZPOPMAX: CommandSpec = writes("zpopmax", &[Fast])
    .args(-2, "key [count]")
    .docs("5.0.0", "Removes and answers the members with the highest scores")
    .key_flags(&[Rw, Access, Delete])
    .modify(|args, draft| pop_command(args, draft, true))
    .event(KeyEvent::OnChange("zpopmax"));

fn pop_command(args: &Args, draft: &mut Draft, highest: bool) -> Result<Reply, WireError> {
    match args.len() {
        2 => Ok(Reply::Array(pop(draft, highest, 1)?.into_iter().flat_map(<[Reply; 2]>::from).collect())),
        3 => pop(draft, highest, count_at(args, 2)?).map(Reply::Pairs),
        _ => Err(syntax()),
    }
}

/// Removes up to `count` members from one end, and returns them with their scores, the outermost first.
pub(crate) fn pop(draft: &mut Draft, highest: bool, count: usize) -> Result<Vec<(Reply, Reply)>, WireError> {
    let set = sorted_set(draft)?;
    let count = count.min(set.len());
    let start = if highest { set.len() - count } else { 0 };
    // Copies: a slice would keep this version of the set in memory until a transaction or script ends.
    let copied = |item: Item<'_>| (Reply::Bulk(item.key.to_vec().into()), score(item.score()));
    let mut popped: Vec<_> = set.slice(start..start + count)?.iter().map(copied).collect();
    if highest {
        popped.reverse();
    }
    draft.remove_range(set, start..start + count)?;
    Ok(popped)
}
