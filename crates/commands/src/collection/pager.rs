//! Reads the pages of one tree through a [`SlotDraft`], and searches them.

use super::{
    Collection, Item, Root, ValueType,
    node::{Child, Inner, Node, Order, Probe, page_version},
};
use crate::slot_draft::{Fault, SlotDraft};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{Knob, changes::pages::PageId, knob, records::slot::Slot};
use clockwise_wire::error::WireError;
use core::{cell::Cell, cmp::Ordering, ops::Range};

/// The most pages that one search asks the proposer to load or to repair at the same time.
const COLD_PAGES: Knob = knob!(COLD_PAGES, 1_024, 1..=4);

/// Places in the order of a tree, each with what is to be done there.
type Places<'p, 'k, T> = &'p [(Probe<'k>, T)];

/// Access to the pages of one tree.
#[derive(Debug)]
pub(super) struct Pager<'a> {
    pub(super) draft: &'a SlotDraft<'a>,
    slot: Slot,
    generation: u64,
    pub(super) kind: ValueType,
    pub(super) order: Order,
    cold_pages: Cell<usize>,
}

impl<'a> Pager<'a> {
    pub(super) fn new(draft: &'a SlotDraft<'a>, root: &Root, order: Order) -> Pager<'a> {
        let (generation, kind) = (root.generation(), root.kind());
        Pager { draft, slot: draft.slot(), generation, kind, order, cold_pages: Cell::new(0) }
    }

    pub(super) fn key(&self, number: u64) -> Bytes {
        PageId { generation: self.generation, number }.key(self.slot)
    }

    pub(super) fn damaged(&self) -> WireError {
        self.draft.fail(Fault::Damaged)
    }

    /// The page in this version. `None`: a majority has another version, or none.
    pub(super) fn read(&self, number: u64, version: u64) -> Result<Option<Bytes>, WireError> {
        let key = self.key(number);
        let is_wanted = |page: &Bytes| page_version(page) == Some(version);
        let read = self.draft.peek(&key).and_then(|own| match own.map(|own| own.bytes).filter(is_wanted) {
            Some(page) => Ok(Some(page)),
            None => Ok(self.draft.get(&key)?.map(|agreed| agreed.bytes).filter(is_wanted)),
        });
        if !matches!(read, Ok(Some(_))) {
            self.cold_pages.set(self.cold_pages.get() + 1);
        }
        read
    }

    /// The page of a child, as stored and decoded.
    pub(super) fn load(&self, child: &Child, parent_height: u8) -> Result<(Bytes, Node), WireError> {
        let page = self.read(child.number, child.version)?.ok_or_else(|| self.damaged())?;
        match Node::decode(self.kind, self.order, &page) {
            Some((node, _)) if node.fits(child, parent_height) => Ok((page, node)),
            _ => Err(self.damaged()),
        }
    }

    pub(super) fn node<'n>(&self, child: &'n Child, parent_height: u8) -> Result<&'n Node, WireError> {
        if let Some(node) = child.node.get() {
            return Ok(node);
        }
        let (_, node) = self.load(child, parent_height)?;
        Ok(child.node.get_or_init(|| Box::new(node)))
    }

    /// Like `try_for_each`, but goes on after a page that is not in memory, so that all such pages are loaded together.
    /// The same holds for an outdated page: one check repairs all that a run has read.
    pub(super) fn each<T>(
        &self,
        all: impl IntoIterator<Item = T>,
        mut visit: impl FnMut(T) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        let mut result = Ok(());
        for one in all {
            let cold_before = self.cold_pages.get();
            let Err(error) = visit(one) else { continue };
            let was_cold = (cold_before + 1..COLD_PAGES.get()).contains(&self.cold_pages.get());
            if !was_cold || !matches!(self.draft.fault(), Some(Fault::Unavailable | Fault::Damaged)) {
                return Err(error);
            }
            result = Err(error);
        }
        result
    }

    /// Visits the leaves that have items with these ranks, each with the rank of its first item. `base`: that rank for `inner`.
    pub(super) fn leaves<'n>(
        &self,
        inner: &'n Inner,
        base: usize,
        ranks: &Range<usize>,
        visit: &mut impl FnMut(usize, &'n Collection) -> Result<(), WireError>,
    ) -> Result<(), WireError> {
        let children = inner.ranked().map(|(first, child)| (base + first, child));
        let children = children.skip_while(|(first, child)| first + child.len <= ranks.start);
        self.each(children.take_while(|(first, _)| *first < ranks.end), |(first, child)| {
            match self.node(child, inner.height)? {
                Node::Leaf(leaf) => visit(first, leaf),
                Node::Inner(below) => self.leaves(below, first, ranks, visit),
            }
        })
    }

    /// On which side of `probe` the first item below a child is.
    fn side(&self, mut child: &Child, mut height: u8, probe: &Probe<'_>) -> Result<Ordering, WireError> {
        if let Some(side) = child.first.side(self.order, probe) {
            return Ok(side);
        }
        loop {
            match self.node(child, height)? {
                Node::Inner(below) => (child, height) = (&below.children[0], below.height),
                Node::Leaf(leaf) => {
                    let first = leaf.iter().next().ok_or_else(|| self.damaged())?;
                    return Ok(probe.side(self.order, &first));
                }
            }
        }
    }

    /// The last child whose first item is on a side of `probe` up to `most`, or else the first child.
    fn child_of(&self, inner: &Inner, probe: &Probe<'_>, most: Ordering) -> Result<usize, WireError> {
        let (mut low, mut high) = (1, inner.children.len());
        while low < high {
            let middle = low.midpoint(high);
            if self.side(&inner.children[middle], inner.height, probe)? <= most {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low - 1)
    }

    /// The number of items that are on a side of `probe` up to `most`.
    pub(super) fn seek(&self, inner: &Inner, probe: &Probe<'_>, most: Ordering) -> Result<usize, WireError> {
        let index = self.child_of(inner, probe, most)?;
        let Some((first, child)) = inner.ranked().nth(index) else { return Ok(0) };
        let within = match self.node(child, inner.height)? {
            Node::Inner(below) => self.seek(below, probe, most)?,
            Node::Leaf(leaf) => leaf.to_vec().partition_point(|item| probe.side(self.order, item) <= most),
        };
        Ok(first + within)
    }

    /// Divides sorted places among the children that they belong to.
    pub(super) fn route<'p, 'k, T>(
        &self,
        inner: &Inner,
        places: Places<'p, 'k, T>,
    ) -> Result<Vec<(usize, Places<'p, 'k, T>)>, WireError> {
        let mut indices = Vec::with_capacity(places.len());
        self.each(places, |(probe, _)| {
            self.child_of(inner, probe, Ordering::Equal).map(|at| indices.push(at))
        })?;
        let mut rest = places;
        let part = |same: &[usize]| Some((same[0], rest.split_off(..same.len())?));
        Ok(indices.chunk_by(|a, b| a == b).filter_map(part).collect())
    }

    /// Looks for sorted places. Each has the index in `found` for its item.
    pub(super) fn find<'n>(
        &self,
        inner: &'n Inner,
        places: &[(Probe<'_>, usize)],
        found: &mut [Option<Item<'n>>],
    ) -> Result<(), WireError> {
        self.each(self.route(inner, places)?, |(index, places)| {
            match (self.node(&inner.children[index], inner.height)?, places) {
                (Node::Inner(below), _) => return self.find(below, places, found),
                // One pass that compares keys is faster than hashing some of them.
                (Node::Leaf(leaf), [(probe, at)]) => {
                    found[*at] = leaf.iter().find(|item| Some(item.key) == probe.key);
                }
                (Node::Leaf(leaf), _) => {
                    let items = leaf.to_vec();
                    for (probe, at) in places {
                        let rank = items.binary_search_by(|item| probe.side(self.order, item));
                        found[*at] = rank.ok().map(|rank| items[rank]);
                    }
                }
            }
            Ok(())
        })
    }

    /// Collects the numbers of all pages below a node. Leaves are not read.
    pub(super) fn numbers(&self, inner: &Inner, numbers: &mut Vec<u64>) -> Result<(), WireError> {
        self.each(&inner.children, |child| {
            numbers.extend(Some(child.number).filter(|number| *number != 0));
            if inner.height > 1
                && let Node::Inner(below) = self.node(child, inner.height)?
            {
                self.numbers(below, numbers)?;
            }
            Ok(())
        })
    }
}
