//! Commands that change a list.

use super::{End, pop, rank_of, rotate};
use crate::{
    Draft,
    args::{count_at, integer_at, is, syntax},
    collection::{Collection, Item, ValueType},
    command::{row::*, wrong_arity},
    items::{lookup::rank_range, moves::require_same_key},
    reply::{error, integer, ok},
};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

const fn row(name: &'static str, flags: &[crate::Flag]) -> CommandSpec {
    write(name, Group::List, flags, Metric::ListWrite).complexity("O(N) for N elements in the list")
}

const fn push_row(name: &'static str) -> CommandSpec {
    row(name, &[DenyOom, Fast]).args(-3, "key element [element ...]").key_flags(&[Rw, Insert])
}

pub(crate) static LPUSH: CommandSpec = push_row("lpush")
    .docs("1.0.0", "Adds elements at the head of a list, and answers the new length")
    .modify(|args, draft| push(args, draft, End::Left));

pub(crate) static RPUSH: CommandSpec = push_row("rpush")
    .docs("1.0.0", "Adds elements at the tail of a list, and answers the new length")
    .modify(|args, draft| push(args, draft, End::Right));

pub(crate) static LPUSHX: CommandSpec = push_row("lpushx")
    .docs("2.2.0", "Adds elements at the head of a list that exists, and answers the new length")
    .modify(|args, draft| push_if_exists(args, draft, End::Left));

pub(crate) static RPUSHX: CommandSpec = push_row("rpushx")
    .docs("2.2.0", "Adds elements at the tail of a list that exists, and answers the new length")
    .modify(|args, draft| push_if_exists(args, draft, End::Right));

fn push(args: &Args, draft: &mut Draft, end: End) -> Result<Reply, WireError> {
    let old = draft.whole(ValueType::List)?;
    let elements = (2..args.len()).map(|index| element_at(args, index));
    let new = match end {
        End::Left => old.splice(0..0, elements.rev())?,
        End::Right => old.splice(old.len()..old.len(), elements)?,
    };
    let length = new.len();
    draft.store(new)?;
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
    .modify(|args, draft| pop_command("lpop", args, draft, End::Left));

pub(crate) static RPOP: CommandSpec = row("rpop", &[Fast])
    .args(-2, "key [count]")
    .docs("1.0.0", "Removes and answers the last elements of a list")
    .key_flags(&[Rw, Access, Delete])
    .modify(|args, draft| pop_command("rpop", args, draft, End::Right));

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
    .args(5, "source destination LEFT|RIGHT LEFT|RIGHT")
    .docs("6.2.0", "Moves an element between the ends of a list, and answers it; both keys must be the same")
    .modify(|args, draft| {
        let (from, to) = (End::at(args, 3)?, End::at(args, 4)?);
        require_same_key(args)?;
        rotate(draft, from, to)
    });

pub(crate) static RPOPLPUSH: CommandSpec = move_row("rpoplpush")
    .args(3, "source destination")
    .docs("1.2.0", "Moves the last element of a list to its head, and answers it; both keys must be the same")
    .modify(|args, draft| require_same_key(args).and_then(|()| rotate(draft, End::Right, End::Left)));

pub(crate) static LSET: CommandSpec = row("lset", &[DenyOom])
    .args(4, "key index element")
    .docs("1.0.0", "Replaces the element at an index")
    .key_flags(&[Rw, Update])
    .modify(|args, draft| {
        let list = draft.whole(ValueType::List)?;
        if list.is_empty() {
            return Ok(error("ERR no such key"));
        }
        let Some(rank) = rank_of(integer_at(args, 2)?, &list) else {
            return Ok(error("ERR index out of range"));
        };
        draft.store(list.splice(rank..rank + 1, [element_at(args, 3)])?)?;
        Ok(ok())
    });

pub(crate) static LINSERT: CommandSpec = row("linsert", &[DenyOom])
    .args(5, "key BEFORE|AFTER pivot element")
    .docs("2.2.0", "Adds an element beside another, and answers the new length, or -1 without the other")
    .key_flags(&[Rw, Insert])
    .modify(insert);

fn insert(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let offset = match args.get(2).unwrap_or_default() {
        word if is(word, "before") => 0,
        word if is(word, "after") => 1,
        _ => return Err(syntax()),
    };
    let (list, pivot) = (draft.whole(ValueType::List)?, element_at(args, 3).key);
    let Some(rank) = list.iter().position(|item| item.key == pivot) else {
        return Ok(integer(if list.is_empty() { 0 } else { -1 }));
    };
    draft.store(list.splice(rank + offset..rank + offset, [element_at(args, 4)])?)?;
    Ok(integer(list.len() + 1))
}

pub(crate) static LREM: CommandSpec = row("lrem", &[])
    .args(4, "key count element")
    .docs(
        "1.0.0",
        "Removes occurrences of an element: the first ones, the last ones if count is negative, or all",
    )
    .key_flags(&[Rw, Delete])
    .modify(remove);

fn remove(args: &Args, draft: &mut Draft) -> Result<Reply, WireError> {
    let count = integer_at(args, 2)?;
    let (list, element) = (draft.whole(ValueType::List)?, element_at(args, 3).key);
    let matches = list.iter().filter(|item| item.key == element).count();
    let removed = if count == 0 { matches } else { count.unsigned_abs().min(matches as u64) as usize };
    if removed > 0 {
        // The numbers of the matches to remove, counted from the head.
        let numbers = if count < 0 { matches - removed..matches } else { 0..removed };
        let mut next_number = 0..;
        let stays = |item: &Item<'_>| {
            item.key != element || next_number.next().is_some_and(|number| !numbers.contains(&number))
        };
        draft.store(Collection::pack(ValueType::List, list.iter().filter(stays))?)?;
    }
    Ok(integer(removed))
}

pub(crate) static LTRIM: CommandSpec = row("ltrim", &[])
    .args(4, "key start stop")
    .docs("1.0.0", "Keeps only the elements between two indices, both included")
    .key_flags(&[Rw, Delete])
    .modify(|args, draft| {
        let (start, stop) = (integer_at(args, 2)?, integer_at(args, 3)?);
        let list = draft.whole(ValueType::List)?;
        let kept = rank_range(start, stop, list.len());
        if kept.len() < list.len() {
            draft.store(Collection::pack(ValueType::List, list.iter().take(kept.end).skip(kept.start))?)?;
        }
        Ok(ok())
    });
