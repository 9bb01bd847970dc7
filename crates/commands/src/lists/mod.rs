//! Commands on lists, and the operations on the ends of a list, which the blocking commands share.

pub(crate) mod reads;
pub(crate) mod writes;

use crate::{
    Draft,
    args::{is, syntax},
    collection::{Entries, Item, SearchStep, Sought, ValueType},
    command::division::ListSearch,
};
use alloc::vec::Vec;
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::ControlFlow;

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
    let list = draft.entries(ValueType::List)?;
    let count = count.min(list.len());
    if count == 0 {
        return Ok(Vec::new());
    }
    let first = if end == End::Left { 0 } else { list.len() - count };
    let slice = list.slice(first..first + count)?;
    let mut elements: Vec<Reply> = slice.iter().map(|item| slice.bulk(item.key)).collect();
    if end == End::Right {
        elements.reverse();
    }
    draft.remove_range(list, first..first + count)?;
    Ok(elements)
}

/// Moves an element from one end of a list to an end of the same list, and answers the element.
pub(crate) fn rotate(draft: &mut Draft, from: End, to: End) -> Result<Reply, WireError> {
    let mut list = draft.entries(ValueType::List)?;
    let len = list.len();
    let ranks = if from == End::Left { 0..len.min(1) } else { len.saturating_sub(1)..len };
    let slice = list.slice(ranks.clone())?;
    let Some(Item { key: element, .. }) = slice.iter().next() else { return Ok(Reply::Null) };
    if from != to {
        let rank = if to == End::Left { 0 } else { len - 1 };
        list.splice(ranks, [])?;
        list.splice(rank..rank, [Item::member(element)])?;
    }
    draft.save(list)?;
    Ok(slice.bulk(element))
}

impl ListSearch {
    pub(crate) fn writes(self) -> bool {
        self != ListSearch::Positions
    }

    /// Runs the command, if its search ends in this step.
    pub(crate) fn run(
        self,
        args: &Args,
        draft: &mut Draft,
        step: &mut SearchStep,
    ) -> Result<Reply, WireError> {
        match self {
            ListSearch::Positions => reads::positions(args, draft, Some(step)),
            ListSearch::Insert => writes::insert(args, draft, Some(step)),
            ListSearch::Remove => writes::remove(args, draft, Some(step)),
        }
    }
}

/// The ranks of an element in the order of the search, without the first `skipped` ones.
fn occurrences(
    list: &Entries,
    sought: Sought<'_>,
    skipped: usize,
    step: Option<&mut SearchStep>,
) -> Result<Vec<usize>, WireError> {
    let (mut found, mut seen, mut checked) = (Vec::new(), 0, Ok(()));
    list.search(sought, step, |rank| {
        if seen >= skipped {
            found.push(rank);
        }
        seen += 1;
        checked = list.check_found(found.len());
        if seen < sought.most_matches && checked.is_ok() {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    checked.map(|()| found)
}

/// The rank of an index, which counts from the end if it is negative. `None`: outside a list of this length.
fn rank_of(index: i64, len: usize) -> Option<usize> {
    let rank = if index < 0 { index + len as i64 } else { index };
    usize::try_from(rank).ok().filter(|rank| *rank < len)
}
