//! Commands that change a list.

use super::{End, occurrences, pop, rank_of, rotate};
use crate::{
    Draft,
    args::{count_at, integer_at, is, syntax},
    collection::{Item, SearchStep, Sought, ValueType},
    command::{row::*, wrong_arity},
    items::lookup::rank_range,
    reply::{error, integer, ok},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const fn row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    write(name, Group::List, flags, Metric::ListWrite)
        .complexity("O(log N + M) for N elements in the list, of which M are passed, changed or answered")
}

const fn push_row(name: &'static str) -> CommandSpec {
    row(name, &[DenyOom, Fast]).args(-3, "key element [element ...]").key_flags(&[Rw, Insert])
}

pub(crate) static LPUSH: CommandSpec = push_row("lpush")
    .small_reply()
    .enqueues()
    .docs("1.0.0", "Adds elements at the head of a list, and answers the new length")
    .modify(|args, draft| push(args, draft, End::Left))
    .event(KeyEvent::OnChange("lpush"));

pub(crate) static RPUSH: CommandSpec = push_row("rpush")
    .small_reply()
    .enqueues()
    .docs("1.0.0", "Adds elements at the tail of a list, and answers the new length")
    .modify(|args, draft| push(args, draft, End::Right))
    .event(KeyEvent::OnChange("rpush"));

pub(crate) static LPUSHX: CommandSpec = push_row("lpushx")
    .small_reply()
    .enqueues()
    .docs("2.2.0", "Adds elements at the head of a list that exists, and answers the new length")
    .modify(|args, draft| push_if_exists(args, draft, End::Left))
    .event(KeyEvent::OnChange("lpush"));

pub(crate) static RPUSHX: CommandSpec = push_row("rpushx")
    .small_reply()
    .enqueues()
    .docs("2.2.0", "Adds elements at the tail of a list that exists, and answers the new length")
    .modify(|args, draft| push_if_exists(args, draft, End::Right))
    .event(KeyEvent::OnChange("rpush"));

fn push(args: &Args, draft: &mut Draft, end: End) -> Result<Reply, WireError> {
    let mut list = draft.entries(ValueType::List)?;
    let elements = (2..args.len()).map(|index| element_at(args, index));
    match end {
        End::Left => list.splice(0..0, elements.rev())?,
        End::Right => list.splice(list.len()..list.len(), elements)?,
    }
    let length = list.len();
    draft.save(list)?;
    Ok(integer(length))
}

fn push_if_exists(args: &Args, draft: &mut Draft, end: End) -> Result<Reply, WireError> {
    if draft.exists() { push(args, draft, end) } else { Ok(integer(0)) }
}

fn element_at(args: &Args, index: usize) -> Item<'_> {
    Item::member(args.get(index).unwrap_or_default())
}

pub(crate) static LPOP: CommandSpec = row("lpop", &[Fast])
    .args(-2, "key [count]")
    .docs("1.0.0", "Removes and answers the first elements of a list")
    .key_flags(&[Rw, Access, Delete])
    .modify(|args, draft| pop_command("lpop", args, draft, End::Left))
    .event(KeyEvent::OnChange("lpop"));

pub(crate) static RPOP: CommandSpec = row("rpop", &[Fast])
    .args(-2, "key [count]")
    .docs("1.0.0", "Removes and answers the last elements of a list")
    .key_flags(&[Rw, Access, Delete])
    .modify(|args, draft| pop_command("rpop", args, draft, End::Right))
    .event(KeyEvent::OnChange("rpop"));

fn pop_command(name: &str, args: &Args, draft: &mut Draft, end: End) -> Result<Reply, WireError> {
    let count = match args.len() {
        2 => return Ok(pop(draft, end, 1)?.pop().unwrap_or(Reply::Null)),
        3 => count_at(args, 2)?,
        _ => return Err(wrong_arity(name)),
    };
    if draft.exists() { pop(draft, end, count).map(Reply::Array) } else { Ok(Reply::NullArray) }
}

const fn move_row(name: &'static str) -> CommandSpec {
    row(name, &[DenyOom])
        .key_range(1, 2, 1)
        .key_flags(&[Rw, Access, Delete])
        .flags_by_key(|_, index| if index == 1 { &[Rw, Access, Delete] } else { &[Rw, Insert] })
}

pub(crate) static LMOVE: CommandSpec = move_row("lmove")
    .enqueues()
    .moves(MoveKind::NamedEnds)
    .args(5, "source destination LEFT|RIGHT LEFT|RIGHT")
    .docs("6.2.0", "Moves an element from a list to a list, and answers it")
    .modify(|args, draft| {
        let (from, to) = (End::at(args, 3)?, End::at(args, 4)?);
        rotate(draft, from, to)
    })
    .event(KeyEvent::Move);

pub(crate) static RPOPLPUSH: CommandSpec = move_row("rpoplpush")
    .enqueues()
    .moves(MoveKind::TailToHead)
    .args(3, "source destination")
    .docs("1.2.0", "Moves the last element of a list to the head of a list, and answers it")
    .modify(|_, draft| rotate(draft, End::Right, End::Left))
    .event(KeyEvent::Move);

pub(crate) static LSET: CommandSpec = row("lset", &[DenyOom])
    .args(4, "key index element")
    .docs("1.0.0", "Replaces the element at an index")
    .key_flags(&[Rw, Update])
    .modify(|args, draft| {
        let mut list = draft.entries(ValueType::List)?;
        if list.is_empty() {
            return Ok(error("ERR no such key"));
        }
        let Some(rank) = rank_of(integer_at(args, 2)?, list.len()) else {
            return Ok(error("ERR index out of range"));
        };
        list.splice(rank..rank + 1, [element_at(args, 3)])?;
        draft.save(list)?;
        Ok(ok())
    })
    .event(KeyEvent::OnSuccess("lset"));

pub(crate) static LINSERT: CommandSpec = row("linsert", &[DenyOom])
    .split(Division::Search(ListSearch::Insert))
    .enqueues()
    .args(5, "key BEFORE|AFTER pivot element")
    .docs("2.2.0", "Adds an element beside another, and answers the new length, or -1 without the other")
    .key_flags(&[Rw, Insert])
    .modify(|args, draft| insert(args, draft, None))
    .event(KeyEvent::OnChange("linsert"));

pub(super) fn insert(
    args: &Args,
    draft: &mut Draft,
    step: Option<&mut SearchStep>,
) -> Result<Reply, WireError> {
    let offset = match args.get(2).unwrap_or_default() {
        word if is(word, "before") => 0,
        word if is(word, "after") => 1,
        _ => return Err(syntax()),
    };
    let (mut list, element) = (draft.entries(ValueType::List)?, element_at(args, 3).key);
    let sought = Sought { element, from_back: false, most_items: usize::MAX, most_matches: 1 };
    let found = occurrences(&list, sought, 0, step)?.pop().map(|rank| rank + offset);
    let Some(rank) = found else { return Ok(integer(if list.is_empty() { 0 } else { -1 })) };
    list.splice(rank..rank, [element_at(args, 4)])?;
    let length = list.len();
    draft.save(list)?;
    Ok(integer(length))
}

pub(crate) static LREM: CommandSpec = row("lrem", &[])
    .split(Division::Search(ListSearch::Remove))
    .args(4, "key count element")
    .docs(
        "1.0.0",
        "Removes occurrences of an element: the first ones, the last ones if count is negative, or all",
    )
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| remove(args, draft, None))
    .event(KeyEvent::OnChange("lrem"));

pub(super) fn remove(
    args: &Args,
    draft: &mut Draft,
    step: Option<&mut SearchStep>,
) -> Result<Reply, WireError> {
    let count = integer_at(args, 2)?;
    let (mut list, element) = (draft.entries(ValueType::List)?, element_at(args, 3).key);
    let most = usize::try_from(count.unsigned_abs()).ok().filter(|most| *most > 0).unwrap_or(usize::MAX);
    let sought = Sought { element, from_back: count < 0, most_items: usize::MAX, most_matches: most };
    let mut ranks = occurrences(&list, sought, 0, step)?;
    if count < 0 {
        ranks.reverse();
    }
    if !ranks.is_empty() {
        list.remove_ranks(&ranks)?;
        draft.save(list)?;
    }
    Ok(integer(ranks.len()))
}

pub(crate) static LTRIM: CommandSpec = row("ltrim", &[])
    .args(4, "key start stop")
    .docs("1.0.0", "Keeps only the elements between two indices, both included")
    .key_flags(&[Rw, Delete])
    .modify(trim)
    .event(KeyEvent::OnSuccess("ltrim"));

fn trim(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let (start, stop) = (integer_at(args, 2)?, integer_at(args, 3)?);
    let list = draft.entries(ValueType::List)?;
    let len = list.len();
    let kept = rank_range(start, stop, len);
    draft.remove_ranges(list, [0..kept.start, kept.end..len])?;
    Ok(ok())
}
