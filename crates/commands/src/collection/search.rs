//! Searches a list in pages in several changes, while other clients change it; see `docs/internals/pages.md`.
//!
//! Positions count from the end at which the search begins. A page is *old* if the root of the last step had it in the same version.

use super::{
    Collection, Root,
    node::{Child, Inner, Node},
    pager::Pager,
};
use crate::{
    Exceeded,
    limits::{ChangeLimits, MATCHED_PAGES, SEARCH_BYTES, UNSEARCHED_RANGES, WHOLE_BYTES},
    slot_draft::Fault,
};
use alloc::{collections::BTreeMap, vec::Vec};
use clockwise_wire::error::WireError;
use core::ops::Range;

/// A leaf counts with at least this many bytes, for its lookup.
const LEAST_LEAF_BYTES: usize = 2 * 1024;
/// A leaf that is not in memory counts with this many bytes, ...
const COLD_LEAF_BYTES: usize = 3 * 1024;
/// ... and with this many if it has one item, which may be long.
const COLD_ITEM_BYTES: usize = 32 * 1024;

/// What a search has learned about the list of one root. The default knows nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SearchCursor {
    pub(crate) generation: u64,
    pub(crate) changes: u64,
    pub(crate) len: usize,
    /// Ascending positions.
    pub(crate) unsearched: Vec<Range<usize>>,
    /// By page number: the matches of each leaf that has some, and 0 for the pages above such leaves.
    pub(crate) matches: BTreeMap<u64, usize>,
}

impl SearchCursor {
    pub(crate) fn unsearched_items(&self) -> usize {
        self.unsearched.iter().map(Range::len).sum()
    }
}

/// One step of a search.
#[derive(Debug)]
pub(crate) struct SearchStep {
    pub(crate) cursor: SearchCursor,
    /// The step ends with the leaf that reaches this many bytes.
    pub(crate) budget_bytes: usize,
    /// The command changes the leaves that match.
    pub(crate) writes: bool,
    /// The budget was too small. `cursor` is then that for the next step.
    pub(crate) is_unfinished: bool,
}

/// What a command looks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sought<'a> {
    pub(crate) element: &'a [u8],
    pub(crate) from_back: bool,
    /// The search ends after this many elements, ...
    pub(crate) most_items: usize,
    /// ... or matches.
    pub(crate) most_matches: usize,
}

impl Sought<'_> {
    /// Elements often have the same length and prefix, so the last byte saves most calls of `memcmp`.
    #[inline]
    pub(super) fn is(&self, element: &[u8]) -> bool {
        element.last() == self.element.last() && element == self.element
    }
}

/// The leaves with the sought matches in the order of the search, each with the rank of its first item. Fails without a fault if
/// the step is [unfinished](SearchStep::is_unfinished).
pub(super) fn matching_leaves<'n>(
    pager: &Pager<'_>,
    (root, top): (&Root, &'n Inner),
    sought: Sought<'_>,
    step: &mut SearchStep,
) -> Result<Vec<(usize, &'n Collection)>, WireError> {
    let (generation, changes, len) = (root.generation(), root.changes(), root.len());
    let next = SearchCursor { generation, changes, len, ..SearchCursor::default() };
    let is_first = step.cursor.generation != generation || !(1..=changes).contains(&step.cursor.changes);
    if is_first {
        step.cursor = next.clone();
        step.cursor.unsearched.push(0..len);
    }
    let most_leaves = match step.writes {
        true => pager.draft.limits().batch_keys.min(MATCHED_PAGES.get()),
        // A whole read is atomic too, and holds up nobody.
        false if root.item_bytes() <= WHOLE_BYTES => ChangeLimits::SMALL.batch_keys,
        false => MATCHED_PAGES.get(),
    };
    let mut walk = Walk {
        pager,
        sought,
        last: &step.cursor,
        lost_items: step.cursor.len.saturating_sub(old_items(pager, top, step.cursor.changes)?),
        next,
        position: 0,
        old_position: 0,
        found: 0,
        leaves: Vec::new(),
        most_leaves,
        spent_bytes: 0,
        budget_bytes: step.budget_bytes.max(1),
        is_first,
    };
    walk.children(top)?;
    let Walk { next, leaves, .. } = walk;
    if !next.unsearched.is_empty() {
        (step.cursor, step.is_unfinished) = (next, true);
        return Err(WireError::answer(Fault::TooLarge.text()));
    }
    let mut loaded = Vec::with_capacity(leaves.len());
    pager.each(leaves, |(position, child)| {
        let first = if sought.from_back { len - position - child.len } else { position };
        leaf(pager, child).map(|leaf| loaded.push((first, leaf)))
    })?;
    Ok(loaded)
}

fn leaf<'n>(pager: &Pager<'_>, child: &'n Child) -> Result<&'n Collection, WireError> {
    if let Node::Leaf(leaf) = pager.node(child, 1)? { Ok(leaf) } else { Err(pager.damaged()) }
}

/// The number of items in the leaves below a node whose version is at most `changes`.
fn old_items(pager: &Pager<'_>, inner: &Inner, changes: u64) -> Result<usize, WireError> {
    let mut items = 0;
    pager.each(&inner.children, |child| {
        if child.version <= changes {
            items += child.len;
        } else if inner.height > 1
            && let Node::Inner(below) = pager.node(child, inner.height)?
        {
            items += old_items(pager, below, changes)?;
        }
        Ok(())
    })?;
    Ok(items)
}

/// One pass over the tree, in the order of the search.
struct Walk<'a, 'n> {
    pager: &'a Pager<'a>,
    sought: Sought<'a>,
    last: &'a SearchCursor,
    /// The items of the last step whose leaves have been changed or deleted since.
    lost_items: usize,
    next: SearchCursor,
    /// The items that were passed.
    position: usize,
    /// Those of them in old pages. In the last step the next old item was at this position, or up to `lost_items` further.
    old_position: usize,
    /// The matches so far.
    found: usize,
    /// The leaves with these matches, each with its position.
    leaves: Vec<(usize, &'n Child)>,
    most_leaves: usize,
    spent_bytes: usize,
    budget_bytes: usize,
    is_first: bool,
}

impl<'n> Walk<'_, 'n> {
    fn children(&mut self, inner: &'n Inner) -> Result<(), WireError> {
        let (pager, count) = (self.pager, inner.children.len());
        pager.each(0..count, |nth| {
            let has_all = self.found >= self.sought.most_matches || self.position >= self.sought.most_items;
            if has_all && self.next.unsearched.is_empty() {
                return Ok(());
            }
            let child = &inner.children[if self.sought.from_back { count - 1 - nth } else { nth }];
            let (end, old_end) = (self.position + child.len, self.old_position + child.len);
            let visited = self.visit(child, inner.height);
            self.position = end;
            if child.version <= self.last.changes {
                self.old_position = old_end;
            }
            visited
        })
    }

    fn visit(&mut self, child: &'n Child, parent_height: u8) -> Result<(), WireError> {
        let is_old = child.version <= self.last.changes;
        let known = if is_old { self.last.matches.get(&child.number).copied() } else { None };
        let (ranges, old) = (&self.last.unsearched, self.old_position..self.old_position + child.len);
        // The first items from here on that may be unsearched, by their positions among the old items.
        let unsearched = ranges.get(ranges.partition_point(|range| range.end <= old.start));
        let unsearched = unsearched.map(|range| range.start.saturating_sub(self.lost_items)..range.end);
        let (is_touched, is_covered) = unsearched
            .map_or((false, false), |it| (it.start < old.end, it.start <= old.start && old.end <= it.end));
        let (is_leaf, is_spent) = (parent_height == 1, self.spent_bytes >= self.budget_bytes);
        match known {
            None if is_old && !is_touched => {}
            None if is_spent && (is_leaf || is_old && is_covered) => self.leave_unsearched(child),
            Some(matches) if is_leaf => self.add_matches(child, matches)?,
            None if is_leaf => self.search(child)?,
            _ => {
                let (node, before) = (self.pager.node(child, parent_height), self.leaves.len());
                if let Node::Inner(below) = node.inspect_err(|_| self.count_cold(SEARCH_BYTES.get() / 4))? {
                    self.children(below)?;
                }
                if self.leaves.len() > before {
                    self.next.matches.insert(child.number, 0);
                }
            }
        }
        Ok(())
    }

    fn search(&mut self, child: &'n Child) -> Result<(), WireError> {
        let cold_bytes = if child.len == 1 { COLD_ITEM_BYTES } else { COLD_LEAF_BYTES };
        let leaf = leaf(self.pager, child).inspect_err(|_| self.count_cold(cold_bytes))?;
        self.spent_bytes += leaf.item_bytes().max(LEAST_LEAF_BYTES);
        self.add_matches(child, leaf.iter().filter(|item| self.sought.is(item.key)).count())
    }

    /// This run will be repeated, and goes on only to ask for more pages. A first step asks for few, because the match may be near.
    fn count_cold(&mut self, bytes: usize) {
        let ahead_bytes = if self.is_first { self.spent_bytes } else { SEARCH_BYTES.get() };
        self.budget_bytes = self.budget_bytes.min(self.spent_bytes + ahead_bytes);
        self.spent_bytes += bytes;
    }

    fn add_matches(&mut self, child: &'n Child, matches: usize) -> Result<(), WireError> {
        if matches == 0 {
            return Ok(());
        }
        if self.leaves.len() < self.most_leaves {
            self.found = self.found.saturating_add(matches);
            self.leaves.push((self.position, child));
            self.next.matches.insert(child.number, matches);
        } else if self.next.unsearched.is_empty() {
            return Err(self.pager.draft.exceed(Exceeded::Keys(self.most_leaves)));
        } else {
            self.leave_unsearched(child);
        }
        Ok(())
    }

    fn leave_unsearched(&mut self, child: &Child) {
        let (end, is_full) =
            (self.position + child.len, self.next.unsearched.len() == UNSEARCHED_RANGES.get());
        match self.next.unsearched.last_mut() {
            Some(last) if last.end == self.position || is_full => last.end = end,
            _ => self.next.unsearched.push(self.position..end),
        }
    }
}
