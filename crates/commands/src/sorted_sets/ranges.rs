//! Commands on a span of a sorted set: `ZRANGE` and its older forms, `ZCOUNT`, `ZLEXCOUNT`, `ZREMRANGEBY…`.

use super::{
    reads, sorted_set,
    span::{By, Page, Span},
    writes,
};
use crate::{
    Draft,
    args::{Params, is, syntax},
    collection::{Collection, Item, Slice, ValueType},
    command::row::*,
    reply::{integer, score},
};
use alloc::vec::Vec;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static ZRANGE: CommandSpec = reads("zrange", &[])
    .args(-4, "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]")
    .docs("1.2.0", "Answers the members between two ranks, scores or members")
    .read(|args, draft| range(Query::parse(args, 1, None)?, draft));

pub(crate) static ZREVRANGE: CommandSpec = reads("zrevrange", &[])
    .args(-4, "key start stop [WITHSCORES]")
    .docs("1.2.0", "Answers the members between two ranks, counted from the highest score")
    .read(|args, draft| range(Query::parse(args, 1, Some((By::Rank, true)))?, draft));

pub(crate) static ZRANGEBYSCORE: CommandSpec = reads("zrangebyscore", &[])
    .args(-4, "key min max [WITHSCORES] [LIMIT offset count]")
    .docs("1.0.5", "Answers the members between two scores")
    .read(|args, draft| range(Query::parse(args, 1, Some((By::Score, false)))?, draft));

pub(crate) static ZREVRANGEBYSCORE: CommandSpec = reads("zrevrangebyscore", &[])
    .args(-4, "key max min [WITHSCORES] [LIMIT offset count]")
    .docs("2.2.0", "Answers the members between two scores, the highest first")
    .read(|args, draft| range(Query::parse(args, 1, Some((By::Score, true)))?, draft));

pub(crate) static ZRANGEBYLEX: CommandSpec = reads("zrangebylex", &[])
    .args(-4, "key min max [LIMIT offset count]")
    .docs("2.8.9", "Answers the members between two members, if all have the same score")
    .read(|args, draft| range(Query::parse(args, 1, Some((By::Lex, false)))?, draft));

pub(crate) static ZREVRANGEBYLEX: CommandSpec = reads("zrevrangebylex", &[])
    .args(-4, "key max min [LIMIT offset count]")
    .docs("2.8.9", "Answers the members between two members, the last first, if all have the same score")
    .read(|args, draft| range(Query::parse(args, 1, Some((By::Lex, true)))?, draft));

/// The arguments of `ZRANGE` or a relative.
struct Query<'a> {
    span: Span<'a>,
    is_reversed: bool,
    page: Page,
    with_scores: bool,
}

impl<'a> Query<'a> {
    /// `key`: the index of the sorted set's key; 2 in `ZRANGESTORE`, which has no `WITHSCORES`. `form`: the kind of span
    /// and whether the order is reversed, if the name of the command says so.
    fn parse(args: &'a Args, key: usize, form: Option<(By, bool)>) -> Result<Query<'a>, WireError> {
        let (mut by, mut is_reversed) = form.unzip();
        let (mut page, mut with_scores) = (Page::ALL, false);
        let mut params = Params::from(args, key + 3);
        while let Some(word) = params.next() {
            match word {
                word if is(word, "withscores") && key == 1 => with_scores = true,
                word if is(word, "limit") && params.position() + 2 <= args.len() => {
                    page = Page { offset: params.integer()?, count: params.integer()? };
                }
                word if is(word, "rev") && is_reversed.is_none() => is_reversed = Some(true),
                word if is(word, "byscore") && by.is_none() => by = Some(By::Score),
                word if is(word, "bylex") && by.is_none() => by = Some(By::Lex),
                _ => return Err(syntax()),
            }
        }
        let (by, is_reversed) = (by.unwrap_or(By::Rank), is_reversed.unwrap_or(false));
        if by == By::Rank && page.count != Page::ALL.count {
            return Err(WireError::answer(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if by == By::Lex && with_scores {
            return Err(WireError::answer(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        let (min, max) = if is_reversed && by != By::Rank { (key + 2, key + 1) } else { (key + 1, key + 2) };
        Ok(Query { span: Span::parse(by, args, min, max)?, is_reversed, page, with_scores })
    }

    /// The selected members, in ascending order.
    fn slice(&self, draft: &Draft) -> Result<Slice, WireError> {
        let set = sorted_set(draft)?;
        set.slice(self.span.ranks(&set, self.is_reversed, self.page)?)
    }
}

fn range(query: Query<'_>, draft: &Draft) -> Result<Reply, WireError> {
    let set = query.slice(draft)?;
    let mut items: Vec<Item<'_>> = set.iter().collect();
    if query.is_reversed {
        items.reverse();
    }
    Ok(match query.with_scores {
        true => Reply::Pairs(items.iter().map(|item| (set.bulk(item.key), score(item.score()))).collect()),
        false => Reply::Array(items.iter().map(|item| set.bulk(item.key)).collect()),
    })
}

/// What `ZRANGESTORE` stores, from the value of its source.
pub(crate) fn stored_range(args: &Args, source: &Draft) -> Result<Collection, WireError> {
    let query = Query::parse(args, 2, None)?;
    Collection::pack(ValueType::SortedSet, query.slice(source)?.iter())
}

pub(crate) static ZCOUNT: CommandSpec = reads("zcount", &[Fast])
    .args(4, "key min max")
    .docs("2.0.0", "Answers the number of members between two scores")
    .read(|args, draft| count(By::Score, args, draft));

pub(crate) static ZLEXCOUNT: CommandSpec = reads("zlexcount", &[Fast])
    .args(4, "key min max")
    .docs("2.8.9", "Answers the number of members between two members, if all have the same score")
    .read(|args, draft| count(By::Lex, args, draft));

fn count(by: By, args: &Args, draft: &Draft) -> Result<Reply, WireError> {
    let span = Span::parse(by, args, 2, 3)?;
    Ok(integer(span.ranks(&sorted_set(draft)?, false, Page::ALL)?.len()))
}

pub(crate) static ZREMRANGEBYRANK: CommandSpec = writes("zremrangebyrank", &[])
    .args(4, "key start stop")
    .docs("2.0.0", "Removes the members between two ranks, and answers their number")
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove(By::Rank, args, draft))
    .event(KeyEvent::OnChange("zremrangebyrank"));

pub(crate) static ZREMRANGEBYSCORE: CommandSpec = writes("zremrangebyscore", &[])
    .args(4, "key min max")
    .docs("1.2.0", "Removes the members between two scores, and answers their number")
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove(By::Score, args, draft))
    .event(KeyEvent::OnChange("zremrangebyscore"));

pub(crate) static ZREMRANGEBYLEX: CommandSpec = writes("zremrangebylex", &[])
    .args(4, "key min max")
    .docs(
        "2.8.9",
        "Removes the members between two members, if all have the same score; answers their number",
    )
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove(By::Lex, args, draft))
    .event(KeyEvent::OnChange("zremrangebylex"));

fn remove(by: By, args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let span = Span::parse(by, args, 2, 3)?;
    let set = sorted_set(draft)?;
    let ranks = span.ranks(&set, false, Page::ALL)?;
    let removed = ranks.len();
    draft.remove_range(set, ranks)?;
    Ok(integer(removed))
}
