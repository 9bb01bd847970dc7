//! `ZADD` and `ZINCRBY`.

use super::{sorted_set, writes};
use crate::{
    Draft,
    args::{is, score_at, syntax},
    collection::{Collection, Entries, Item, Score, ValueType, score_order},
    command::row::*,
    reply::{self, integer},
};
use alloc::vec::Vec;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

pub(crate) static ZADD: CommandSpec = writes("zadd", &[DenyOom, Fast])
    .small_reply()
    .enqueues()
    .args(-4, "key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]")
    .docs("1.2.0", "Adds members or changes their scores; answers how many are new")
    .key_flags(&[Rw, Update])
    // With `INCR` the reply shows the stored score, so the user needs the right to read.
    .flags_by_key(
        |args, _| if Options::read(args).increments { &[Rw, Access, Update] } else { &[Rw, Update] },
    )
    .modify(zadd)
    .event(KeyEvent::OnChange("zadd"));

pub(crate) fn zadd(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    add(Options::read(args), args, draft)
}

pub(crate) static ZINCRBY: CommandSpec = writes("zincrby", &[DenyOom, Fast])
    .args(4, "key increment member")
    .docs("1.2.0", "Adds a number to the score of a member, and answers the sum")
    .modify(|args, draft| add(Options { increments: true, ..Options::read(args) }, args, draft))
    .event(KeyEvent::OnChange("zincr"));

#[derive(Clone, Copy, Default)]
struct Options {
    only_new: bool,
    only_existing: bool,
    only_greater: bool,
    only_less: bool,
    counts_changed: bool,
    increments: bool,
    /// The index of the first score.
    first: usize,
}

impl Options {
    fn read(args: &Args) -> Options {
        let mut options = Options { first: 2, ..Options::default() };
        for word in args.iter().skip(2) {
            let flag = match word {
                word if is(word, "nx") => &mut options.only_new,
                word if is(word, "xx") => &mut options.only_existing,
                word if is(word, "gt") => &mut options.only_greater,
                word if is(word, "lt") => &mut options.only_less,
                word if is(word, "ch") => &mut options.counts_changed,
                word if is(word, "incr") => &mut options.increments,
                _ => break,
            };
            *flag = true;
            options.first += 1;
        }
        options
    }

    /// Checks the options, and returns the members with their numbers.
    fn pairs<'a>(&self, args: &'a Args) -> Result<Vec<(&'a [u8], f64)>, WireError> {
        let words = args.len() - self.first;
        if words == 0 || !words.is_multiple_of(2) {
            return Err(syntax());
        }
        if self.only_new && self.only_existing {
            return Err(WireError::answer("ERR XX and NX options at the same time are not compatible"));
        }
        if u8::from(self.only_new) + u8::from(self.only_greater) + u8::from(self.only_less) > 1 {
            return Err(WireError::answer(
                "ERR GT, LT, and/or NX options at the same time are not compatible",
            ));
        }
        if self.increments && words > 2 {
            return Err(WireError::answer("ERR INCR option supports a single increment-element pair"));
        }
        let pair = |index| Ok((args.get(index + 1).unwrap_or_default(), score_at(args, index)?));
        (self.first..args.len()).step_by(2).map(pair).collect()
    }

    /// The new score of a member. `None`: an option forbids the write.
    fn score(&self, old: Option<f64>, number: f64) -> Result<Option<f64>, WireError> {
        let Some(old) = old else { return Ok((!self.only_existing).then_some(number)) };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increments { old + number } else { number };
        if new.is_nan() {
            return Err(WireError::answer("ERR resulting score is not a number (NaN)"));
        }
        let is_excluded = self.only_greater && new <= old || self.only_less && new >= old;
        Ok(if is_excluded { None } else { Some(new) })
    }
}

fn add(options: Options, args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let pairs = options.pairs(args)?;
    let mut set = sorted_set(draft)?;
    let any = Score::new(0.0);
    if !draft.admits(ValueType::SortedSet, pairs.iter().map(|(member, _)| Item::scored(member, &any)))? {
        return Ok(integer(0));
    }
    let named = look_up(&set, pairs.iter().map(|(member, _)| *member))?;
    let mut scores: Vec<Option<f64>> =
        named.iter().map(|member| member.found.map(|(_, score)| score)).collect();
    let (mut count, mut last) = (0_usize, None);
    for (member, number) in pairs {
        let place = named.partition_point(|other| other.member < member);
        let old = scores[place];
        last = options.score(old, number)?;
        if last.is_some() && last != old {
            count += usize::from(old.is_none() || options.counts_changed);
            scores[place] = last;
        }
    }
    let (mut moved, mut new) = (Vec::new(), Vec::new());
    for (named, score) in named.iter().zip(scores) {
        let (rank, old) = named.found.unzip();
        if score != old
            && let Some(score) = score
        {
            moved.extend(rank.flatten());
            // Redis stores −0 as 0 in all but large sets.
            new.push((named.member, Score::new(score + 0.0)));
        }
    }
    if !new.is_empty() {
        let items: Vec<_> = new.iter().map(|(member, score)| Item::scored(member, score)).collect();
        match &mut set {
            Entries::Inline(old) => *old = replace(old, moved, items)?,
            Entries::Paged(tree) => tree.put_all(&items)?,
        }
        draft.save(set)?;
    }
    Ok(if options.increments { last.map_or(Reply::Null, reply::score) } else { integer(count) })
}

/// A member that a command names.
struct Named<'a> {
    member: &'a [u8],
    /// If the set has the member: its rank in an inline set, and its score.
    found: Option<(Option<usize>, f64)>,
}

/// Finds any number of members in one pass. The result has each member once, sorted by bytes.
fn look_up<'a>(set: &Entries, members: impl Iterator<Item = &'a [u8]>) -> Result<Vec<Named<'a>>, WireError> {
    let mut named: Vec<Named<'a>> = members.map(|member| Named { member, found: None }).collect();
    if let [only] = &mut named[..] {
        only.found = set.find(only.member)?.map(|(rank, item)| (rank, item.score()));
        return Ok(named);
    }
    named.sort_unstable_by_key(|named| named.member);
    named.dedup_by_key(|named| named.member);
    match set {
        Entries::Inline(set) => {
            for (rank, item) in set.iter().enumerate() {
                if let Ok(place) = named.binary_search_by(|named| named.member.cmp(item.key)) {
                    named[place].found = Some((Some(rank), item.score()));
                }
            }
        }
        Entries::Paged(tree) => {
            let items = tree.get_all(named.iter().map(|named| named.member))?;
            for (named, item) in named.iter_mut().zip(items) {
                named.found = item.map(|item| (None, item.score()));
            }
        }
    }
    Ok(named)
}

/// The set without the members at the `removed` ranks, and with the `added` members.
fn replace(
    set: &Collection,
    mut removed: Vec<usize>,
    mut added: Vec<Item<'_>>,
) -> Result<Collection, WireError> {
    // For a single member, copying the bytes around it is faster than packing every item again.
    let insert = |set: &Collection, new: Item<'_>| {
        let rank = set.iter().take_while(|item| score_order(item, &new).is_lt()).count();
        set.splice(rank..rank, [new])
    };
    match (&removed[..], &added[..]) {
        (&[], &[new]) => return insert(set, new),
        (&[rank], &[new]) => return insert(&set.splice(rank..rank + 1, [])?, new),
        _ => {}
    }
    removed.sort_unstable();
    added.sort_unstable_by(score_order);
    let (mut removed, mut added) = (removed.into_iter().peekable(), added.into_iter().peekable());
    let kept = set.iter().enumerate().filter(|(rank, _)| removed.next_if_eq(rank).is_none());
    let mut kept = kept.map(|(_, item)| item).peekable();
    let merged = core::iter::from_fn(|| {
        let is_before = |new: &Item<'_>| kept.peek().is_none_or(|old| score_order(new, old).is_lt());
        added.next_if(is_before).or_else(|| kept.next())
    });
    Collection::pack(ValueType::SortedSet, merged)
}
