//! Commands on lists, and the operations on the ends of a list, which the blocking commands share.

pub(crate) mod reads;
pub(crate) mod writes;

use crate::{
    Draft,
    args::{is, syntax},
    collection::{Collection, ValueType},
};
use alloc::vec::Vec;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};

/// An end of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum End {
    /// The head.
    Left,
    /// The tail.
    Right,
}

impl End {
    /// Reads `LEFT` or `RIGHT`.
    pub(crate) fn at(args: &Args, index: usize) -> Result<End, WireError> {
        match args.get(index) {
            Some(word) if is(word, "left") => Ok(End::Left),
            Some(word) if is(word, "right") => Ok(End::Right),
            _ => Err(syntax()),
        }
    }
}

/// Removes up to `count` elements, and returns them with the outermost first.
pub(crate) fn pop(draft: &mut Draft, end: End, count: usize) -> Result<Vec<Reply>, WireError> {
    let list = draft.whole(ValueType::List)?;
    let count = count.min(list.len());
    if count == 0 {
        return Ok(Vec::new());
    }
    let first = if end == End::Left { 0 } else { list.len() - count };
    let mut elements: Vec<Reply> =
        list.iter().skip(first).take(count).map(|item| list.bulk(item.key)).collect();
    if end == End::Right {
        elements.reverse();
    }
    draft.store(list.splice(first..first + count, [])?)?;
    Ok(elements)
}

/// Moves an element from one end of a list to an end of the same list, and answers the element.
pub(crate) fn rotate(draft: &mut Draft, from: End, to: End) -> Result<Reply, WireError> {
    let list = draft.whole(ValueType::List)?;
    let last = list.len().saturating_sub(1);
    let Some(item) = list.iter().nth(if from == End::Left { 0 } else { last }) else {
        return Ok(Reply::Null);
    };
    draft.store(match (from, to) {
        (End::Left, End::Right) => Collection::pack(ValueType::List, list.iter().skip(1).chain([item]))?,
        (End::Right, End::Left) => {
            Collection::pack(ValueType::List, [item].into_iter().chain(list.iter().take(last)))?
        }
        _ => list.clone(),
    })?;
    Ok(list.bulk(item.key))
}

/// The rank of an index, which counts from the end if it is negative. `None`: outside the list.
fn rank_of(index: i64, list: &Collection) -> Option<usize> {
    let rank = if index < 0 { index + list.len() as i64 } else { index };
    usize::try_from(rank).ok().filter(|rank| *rank < list.len())
}
