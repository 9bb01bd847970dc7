//! The pops that try several keys or wait for elements, and the list of the clients that wait.

mod finding;
mod probe;
mod wait_list;

#[cfg(test)]
mod tests;

pub use finding::PopFinding;
pub use probe::KeyProbe;
pub use wait_list::{Notice, WaitList, WaiterId};

use crate::{
    Command, Draft, Flag, Pop, PopTimeout, Steps,
    args::{LimitedArgs, answer, is, syntax},
    collection::Score,
    command::row::*,
    compound::pop::{Side, Take},
    limits::POP_KEYS,
    lists::{self, End},
    sorted_sets,
};
use alloc::{boxed::Box, format, vec, vec::Vec};
use clockwise_wire::{
    decimal,
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

const fn list_row(name: &'static str, flags: &[Flag]) -> CommandSpec {
    write(name, Group::List, flags, Metric::ListWrite).key_flags(&[Rw, Access, Delete]).complexity(COST)
}

const fn sorted_row(name: &'static str, flags: &[Flag]) -> CommandSpec {
    write(name, Group::SortedSet, flags, Metric::SortedSetWrite)
        .key_flags(&[Rw, Access, Delete])
        .complexity(COST)
}

const fn move_row(name: &'static str) -> CommandSpec {
    list_row(name, &[DenyOom, Blocking])
        .key_range(1, 2, 1)
        .flags_by_key(|_, index| if index == 1 { &[Rw, Access, Delete] } else { &[Rw, Insert] })
}

const COST: &str = "O(K+N) for K keys, and N bytes in the key that has elements";

pub(crate) static BLPOP: CommandSpec = list_row("blpop", &[Blocking])
    .args(-3, "key [key ...] timeout")
    .docs("2.0.0", "Removes the first element of the first list that has one, or waits for one")
    .key_range(1, -2, 1)
    .parse(|args| parse_one(args, Side::Left))
    .event(KeyEvent::OnChange("lpop"));

pub(crate) static BRPOP: CommandSpec = list_row("brpop", &[Blocking])
    .args(-3, "key [key ...] timeout")
    .docs("2.0.0", "Removes the last element of the first list that has one, or waits for one")
    .key_range(1, -2, 1)
    .parse(|args| parse_one(args, Side::Right))
    .event(KeyEvent::OnChange("rpop"));

pub(crate) static BZPOPMIN: CommandSpec = sorted_row("bzpopmin", &[Blocking, Fast])
    .args(-3, "key [key ...] timeout")
    .docs("5.0.0", "Removes the lowest member of the first sorted set that has one, or waits for one")
    .key_range(1, -2, 1)
    .parse(|args| parse_one(args, Side::Lowest))
    .event(KeyEvent::OnChange("zpopmin"));

pub(crate) static BZPOPMAX: CommandSpec = sorted_row("bzpopmax", &[Blocking, Fast])
    .args(-3, "key [key ...] timeout")
    .docs("5.0.0", "Removes the highest member of the first sorted set that has one, or waits for one")
    .key_range(1, -2, 1)
    .parse(|args| parse_one(args, Side::Highest))
    .event(KeyEvent::OnChange("zpopmax"));

pub(crate) static LMPOP: CommandSpec = list_row("lmpop", &[MovableKeys])
    .args(-4, "numkeys key [key ...] LEFT|RIGHT [COUNT count]")
    .docs("7.0.0", "Removes elements from the first list that has some")
    .key_range(0, 0, 0)
    .counted_keys(1)
    .parse(|args| parse_many(args, 1, LIST_SIDES))
    .event(KeyEvent::Pop);

pub(crate) static BLMPOP: CommandSpec = list_row("blmpop", &[Blocking, MovableKeys])
    .args(-5, "timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]")
    .docs("7.0.0", "Removes elements from the first list that has some, or waits for some")
    .key_range(0, 0, 0)
    .counted_keys(2)
    .parse(|args| parse_many(args, 2, LIST_SIDES))
    .event(KeyEvent::Pop);

pub(crate) static ZMPOP: CommandSpec = sorted_row("zmpop", &[MovableKeys])
    .args(-4, "numkeys key [key ...] MIN|MAX [COUNT count]")
    .docs("7.0.0", "Removes members from the first sorted set that has some")
    .key_range(0, 0, 0)
    .counted_keys(1)
    .parse(|args| parse_many(args, 1, SORTED_SIDES))
    .event(KeyEvent::Pop);

pub(crate) static BZMPOP: CommandSpec = sorted_row("bzmpop", &[Blocking, MovableKeys])
    .args(-5, "timeout numkeys key [key ...] MIN|MAX [COUNT count]")
    .docs("7.0.0", "Removes members from the first sorted set that has some, or waits for some")
    .key_range(0, 0, 0)
    .counted_keys(2)
    .parse(|args| parse_many(args, 2, SORTED_SIDES))
    .event(KeyEvent::Pop);

pub(crate) static BLMOVE: CommandSpec = move_row("blmove")
    .enqueues()
    .moves(MoveKind::NamedEnds)
    .args(6, "source destination LEFT|RIGHT LEFT|RIGHT timeout")
    .docs("6.2.0", "Like LMOVE, but waits for an element")
    .parse(|args| parse_move(args, side_at(args, 3, LIST_SIDES)?, side_at(args, 4, LIST_SIDES)?))
    .event(KeyEvent::Move);

pub(crate) static BRPOPLPUSH: CommandSpec = move_row("brpoplpush")
    .enqueues()
    .moves(MoveKind::TailToHead)
    .args(4, "source destination timeout")
    .docs("2.2.0", "Like RPOPLPUSH, but waits for an element")
    .parse(|args| parse_move(args, Side::Right, Side::Left))
    .event(KeyEvent::Move);

/// The words for the sides of a type.
type Sides = [(&'static str, Side); 2];

const LIST_SIDES: Sides = [("left", Side::Left), ("right", Side::Right)];
const SORTED_SIDES: Sides = [("min", Side::Lowest), ("max", Side::Highest)];

fn side_at(args: &Args, index: usize, sides: Sides) -> Result<Side, WireError> {
    let word = args.get(index).ok_or_else(syntax)?;
    sides.into_iter().find(|(name, _)| is(word, name)).map(|(_, side)| side).ok_or_else(syntax)
}

/// Reads seconds, and rounds them up to milliseconds: a short timeout must not become 0, which waits forever.
fn timeout_at(args: &Args, index: usize) -> Result<PopTimeout, WireError> {
    let seconds = args.get(index).and_then(Score::parse);
    match seconds.ok_or(WireError::answer("ERR timeout is not a float or out of range"))? * 1_000.0 {
        ms if ms < 0.0 => Err(WireError::answer("ERR timeout is negative")),
        ms if ms >= i64::MAX as f64 => Err(WireError::answer("ERR timeout is out of range")),
        ms if ms > 0.0 => Ok(PopTimeout::AfterMs(ms as u64 + u64::from((ms as u64 as f64) < ms))),
        _ => Ok(PopTimeout::Never),
    }
}

fn positive_at(args: &Args, index: usize, error: &'static str) -> Result<usize, WireError> {
    let number = args.get(index).and_then(decimal::parse_i64).filter(|number| *number > 0);
    number.map(|number| usize::try_from(number).unwrap_or(usize::MAX)).ok_or(WireError::answer(error))
}

fn parse_one(args: &Args, side: Side) -> Result<Command, WireError> {
    let last = args.len() - 1;
    pop_command(args, 1..last, side, Take::One, timeout_at(args, last)?)
}

fn parse_move(args: &Args, from: Side, to: Side) -> Result<Command, WireError> {
    let timeout = timeout_at(args, args.len() - 1)?;
    pop_command(args, 1..2, from, Take::Rotate(to), timeout)
}

/// `count_at`: the index of the number of keys. A timeout may precede that number.
fn parse_many(args: &Args, count_at: usize, sides: Sides) -> Result<Command, WireError> {
    let first = count_at + 1;
    let end = first.saturating_add(positive_at(args, count_at, "ERR numkeys should be greater than 0")?);
    let side = side_at(args, end, sides)?;
    let has_count = args.get(end + 1).is_some_and(|word| is(word, "count")) && end + 2 < args.len();
    let count = if has_count { positive_at(args, end + 2, "ERR count should be greater than 0")? } else { 1 };
    if args.len() != end + if has_count { 3 } else { 1 } {
        return Err(syntax());
    }
    let timeout = if count_at > 1 { timeout_at(args, 1)? } else { PopTimeout::NoWait };
    pop_command(args, first..end, side, Take::Many(count), timeout)
}

fn pop_command(
    args: &Args,
    keys: Range<usize>,
    side: Side,
    take: Take,
    timeout: PopTimeout,
) -> Result<Command, WireError> {
    if keys.len() > POP_KEYS {
        return Err(answer(format!("ERR a pop may name at most {POP_KEYS} keys")));
    }
    keys.clone().try_for_each(|index| args.key(index).map(drop))?;
    Ok(Command::Steps(Steps::Pop(Box::new(Pop::new(args, keys, side, take, timeout)))))
}

/// Applies a pop to the value of its first key, without waiting.
pub(crate) fn apply(pop: &Pop, draft: &mut Draft) -> Result<Reply, WireError> {
    let end = |side| if side == Side::Left { End::Left } else { End::Right };
    let count = match pop.take {
        Take::Rotate(to) => return lists::rotate(draft, end(pop.side), end(to)),
        Take::One => 1,
        Take::Many(count) => count,
    };
    let elements: Vec<Reply> = match pop.side {
        Side::Left | Side::Right => lists::pop(draft, end(pop.side), count)?,
        Side::Lowest | Side::Highest => {
            let members = sorted_sets::pop(draft, pop.side == Side::Highest, count)?.into_iter();
            match pop.take {
                Take::One => members.flat_map(<[Reply; 2]>::from).collect(),
                _ => members.map(|(member, score)| Reply::Array(vec![member, score])).collect(),
            }
        }
    };
    let key = Reply::Bulk(pop.names[0].clone());
    Ok(match pop.take {
        _ if elements.is_empty() => Reply::NullArray,
        Take::One => Reply::Array([key].into_iter().chain(elements).collect()),
        _ => Reply::Array(vec![key, Reply::Array(elements)]),
    })
}
