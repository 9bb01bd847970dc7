//! Changes one tree in memory. Nothing is encoded or stored here.

use super::{
    Collection, Item,
    free_list::MemberSpan,
    node::{Child, Inner, Node, Probe},
    pager::Pager,
};
use crate::limits::PAGE_BYTES_PER_WORK;
use alloc::{vec, vec::Vec};
use clockwise_wire::error::WireError;
use core::ops::Range;

/// A place in a tree, and the item to have there. `None` removes the item.
pub(super) type Put<'a> = (Probe<'a>, Option<Item<'a>>);

/// A change of the items below a node.
#[derive(Clone, Debug)]
pub(super) enum Edit<'a> {
    /// Replaces the items with these ranks.
    Splice(Range<usize>, &'a [Item<'a>]),
    /// Removes the items with these ranks. A subtree that loses all its items is not read, and is left to the sweep.
    Detach(Range<usize>),
    /// Removes the items with these ascending ranks. The first item below the node has the rank `base`.
    Remove { ranks: &'a [usize], base: usize },
    /// Sorted and distinct.
    Puts(&'a [Put<'a>]),
}

/// What the edits have done since the pages were written.
#[derive(Clone, Default, Debug)]
pub(super) struct Tally {
    pub(super) edits: u64,
    /// The pages to delete.
    pub(super) freed: Vec<u64>,
    /// The top pages of the detached subtrees, ...
    pub(super) detached: Vec<u64>,
    /// ... and the items below them that the root has not counted yet.
    pub(super) detached_items: usize,
    /// The members that only the first tree of a sorted set has lost.
    pub(super) stale: Vec<MemberSpan>,
    /// The stored pages that are changed or deleted.
    touched: usize,
    /// How much the items have grown, in bytes.
    pub(super) growth: isize,
}

impl Tally {
    pub(super) fn needs_sweep(&self) -> bool {
        !self.detached.is_empty() || !self.stale.is_empty()
    }
}

/// Applies an edit to a whole tree. After an error the tree must be dropped.
pub(super) fn apply(
    pager: &Pager<'_>,
    top: &mut Inner,
    edit: Edit<'_>,
    tally: &mut Tally,
) -> Result<(), WireError> {
    if top.children.is_empty() {
        let leaf = Child::new(pager.order, Node::Leaf(Collection::empty(pager.kind)));
        *top = Inner { height: 1, children: vec![leaf] };
    }
    edit_inner(pager, top, edit, tally)?;
    top.grow(pager.order);
    while top.height > 1
        && let [only] = &mut top.children[..]
    {
        let number = only.number;
        let Node::Inner(below) = take_node(pager, only, top.height)? else { return Err(pager.damaged()) };
        tally.freed.extend(Some(number).filter(|number| *number != 0));
        *top = below;
    }
    Ok(())
}

fn take_node(pager: &Pager<'_>, child: &mut Child, parent_height: u8) -> Result<Node, WireError> {
    match child.node.take() {
        Some(node) => Ok(*node),
        None => pager.load(child, parent_height).map(|(_, node)| node),
    }
}

fn edit_inner(
    pager: &Pager<'_>,
    inner: &mut Inner,
    edit: Edit<'_>,
    tally: &mut Tally,
) -> Result<(), WireError> {
    // From the back, so that new and deleted children do not move those that are still to come.
    pager.each(divide(pager, inner, edit)?.into_iter().rev(), |(index, edit)| {
        let child = &mut inner.children[index];
        if matches!(&edit, Edit::Detach(ranks) if ranks.len() == child.len) && child.node.get().is_none() {
            tally.detached.push(child.number);
            tally.detached_items += child.len;
            inner.children.remove(index);
            return Ok(());
        }
        tally.touched += usize::from(child.version != 0);
        pager.draft.limit_keys(tally.touched)?;
        let (number, mut node) = (child.number, take_node(pager, child, inner.height)?);
        match &mut node {
            Node::Inner(below) => edit_inner(pager, below, edit, tally)?,
            Node::Leaf(leaf) => {
                pager.draft.charge(leaf.item_bytes() / PAGE_BYTES_PER_WORK)?;
                let new = edit_leaf(pager, leaf, edit)?;
                tally.growth += new.item_bytes() as isize - leaf.item_bytes() as isize;
                *leaf = new;
            }
        }
        let mut pieces = node.cut(pager.order);
        match pieces.first_mut() {
            Some(first) => first.number = number,
            None => tally.freed.extend(Some(number).filter(|number| *number != 0)),
        }
        inner.children.splice(index..=index, pieces);
        Ok(())
    })
}

/// The part of an edit for each child that it concerns, with the index of the child.
fn divide<'a>(pager: &Pager<'_>, inner: &Inner, edit: Edit<'a>) -> Result<Vec<(usize, Edit<'a>)>, WireError> {
    let spans = inner.ranked().map(|(first, child)| first..first + child.len).enumerate();
    Ok(match edit {
        Edit::Puts(puts) => {
            pager.route(inner, puts)?.into_iter().map(|(index, puts)| (index, Edit::Puts(puts))).collect()
        }
        Edit::Remove { mut ranks, base } => {
            let part = |(index, span): (usize, Range<usize>)| {
                let own = ranks.split_off(..ranks.partition_point(|rank| *rank < base + span.end))?;
                (!own.is_empty()).then_some((index, Edit::Remove { ranks: own, base: base + span.start }))
            };
            spans.filter_map(part).collect()
        }
        Edit::Detach(ranks) => {
            let part = |(index, span): (usize, Range<usize>)| {
                let (start, end) = (ranks.start.max(span.start), ranks.end.min(span.end));
                (start < end).then(|| (index, Edit::Detach(start - span.start..end - span.start)))
            };
            spans.filter_map(part).collect()
        }
        Edit::Splice(ranks, mut items) => {
            // An insertion between two children goes to the end of the first.
            let reach = ranks.start + usize::from(!ranks.is_empty());
            let spans = spans.skip_while(|(_, span)| span.end < reach).enumerate();
            let spans = spans.take_while(|(nth, (_, span))| *nth == 0 || span.start < ranks.end);
            let part = |(_, (index, span)): (usize, (usize, Range<usize>))| {
                let own = ranks.start.max(span.start) - span.start..ranks.end.min(span.end) - span.start;
                (index, Edit::Splice(own, core::mem::take(&mut items)))
            };
            spans.map(part).collect()
        }
    })
}

fn edit_leaf(pager: &Pager<'_>, leaf: &Collection, edit: Edit<'_>) -> Result<Collection, WireError> {
    let puts = match edit {
        Edit::Splice(ranks, items) => return leaf.splice(ranks, items.iter().copied()),
        Edit::Remove { ranks, base } => return leaf.without(ranks.iter().map(|rank| rank - base)),
        Edit::Detach(ranks) => return leaf.splice(ranks, []),
        Edit::Puts(puts) => puts,
    };
    let old = leaf.to_vec();
    let ranks_of = |items: &[Item<'_>], probe: &Probe<'_>| {
        let found = items.binary_search_by(|item| probe.side(pager.order, item));
        found.map_or_else(|rank| rank..rank, |rank| rank..rank + 1)
    };
    if let [(probe, item)] = puts {
        return leaf.splice(ranks_of(&old, probe), *item);
    }
    let (mut new, mut rest) = (Vec::with_capacity(old.len() + puts.len()), &old[..]);
    for (probe, item) in puts {
        let ranks = ranks_of(rest, probe);
        new.extend_from_slice(&rest[..ranks.start]);
        new.extend(*item);
        rest = &rest[ranks.end..];
    }
    Collection::pack(pager.kind, new.into_iter().chain(rest.iter().copied()))
}
