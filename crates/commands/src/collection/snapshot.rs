//! Reads a whole collection in several steps while it changes. A page belongs to a root if its parent names its version, so the reader
//! keeps the pages that it has, and asks only for those that have changed.

use super::{
    Collection, Item, Root, ValueType,
    node::{Inner, Node, Order},
    pager::Pager,
};
use crate::slot_draft::{Fault, SlotDraft};
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::pages::name_hash;
use clockwise_wire::error::WireError;
use core::{cell::Cell, ops::ControlFlow};

/// What a page takes in a [`Snapshot`] beside its bytes.
const PAGE_OVERHEAD_BYTES: usize = 128;

/// One of the trees of a collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WhichTree {
    /// It gives the items in order.
    First,
    /// It finds the members of a sorted set.
    Second,
}

impl WhichTree {
    /// The index in [`Order::all`], and the order.
    fn of(self, kind: ValueType) -> (usize, Order) {
        let index = (self as usize).min(Order::all(kind).len() - 1);
        (index, Order::all(kind)[index])
    }
}

/// The pages that a reader has collected of one tree.
#[derive(Clone, Debug)]
pub struct Snapshot {
    root: Root,
    /// The sorted hashes of the only fields or members that the reader needs. `None`: it needs all items.
    names: Option<Vec<u64>>,
    pages: BTreeMap<u64, HeldPage>,
    memory_bytes: usize,
}

#[derive(Clone, Debug)]
struct HeldPage {
    version: u64,
    node: Node,
    memory_bytes: usize,
    /// All pages below are held. A change below also changes this page's version, so the search for missing pages need not come back.
    is_complete: Cell<bool>,
}

/// The subtrees that a walk enters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Walk {
    All,
    Incomplete,
}

/// What a walk finds at an entry.
enum Visit<'a> {
    Leaf(&'a Collection),
    /// The number and the version of a page.
    Missing(u64, u64),
    Damaged,
}

impl Snapshot {
    /// Begins without pages.
    pub fn new(root: Root) -> Snapshot {
        Snapshot { root, names: None, pages: BTreeMap::new(), memory_bytes: 0 }
    }

    /// Begins a snapshot that has only the leaves where these fields or members would be. While a sorted set has stale names, only its
    /// first tree tells the members, so all items are collected.
    pub(crate) fn of_names<'a>(root: Root, names: impl Iterator<Item = &'a [u8]>) -> Snapshot {
        let mut hashes: Vec<u64> = names.map(name_hash).collect();
        hashes.sort_unstable();
        Snapshot { names: (root.stale_names() == 0).then_some(hashes), ..Snapshot::new(root) }
    }

    pub(crate) fn tree(&self) -> WhichTree {
        if self.names.is_some() && self.root.kind() == ValueType::SortedSet {
            WhichTree::Second
        } else {
            WhichTree::First
        }
    }

    /// About how many bytes the items of the complete snapshot have.
    pub(crate) fn expected_bytes(&self) -> usize {
        let (all, page_bytes) =
            (self.root.whole_bytes(), self.root.stored_bytes() / self.root.pages().max(1));
        self.names.as_ref().map_or(all, |names| all.min(names.len().saturating_mul(page_bytes)))
    }

    /// The root whose pages are being collected.
    pub fn root(&self) -> &Root {
        &self.root
    }

    /// Goes on with another root. The pages are kept if it has the same generation.
    pub fn set_root(&mut self, root: Root) {
        if root.stale_names() > 0 && self.names.is_some() {
            *self = Snapshot::new(root);
        } else if (root.generation(), root.kind()) == (self.root.generation(), self.root.kind()) {
            self.root = root;
        } else {
            *self = Snapshot { names: self.names.take(), ..Snapshot::new(root) };
        }
    }

    /// Takes a page in any version, in place of the one with this number. Bytes that are no such page are ignored, so it stays missing.
    pub fn add(&mut self, number: u64, page: Bytes) {
        let kind = self.root.kind();
        let Some((node, version)) = Node::decode(kind, self.tree().of(kind).1, &page) else { return };
        let memory_bytes = PAGE_OVERHEAD_BYTES
            + match &node {
                Node::Leaf(_) => page.len(),
                Node::Inner(inner) => size_of_val(&inner.children[..]),
            };
        self.memory_bytes += memory_bytes;
        let old =
            self.pages.insert(number, HeldPage { version, node, memory_bytes, is_complete: false.into() });
        if old.as_ref().is_some_and(|old| old.version > version || version > self.root.changes()) {
            self.pages.values().for_each(|held| held.is_complete.set(false));
        }
        self.memory_bytes -= old.map_or(0, |old| old.memory_bytes);
    }

    /// The numbers and versions of up to `most` pages that are needed next. None: the snapshot is complete.
    pub fn missing(&self, most: usize) -> Vec<(u64, u64)> {
        let mut missing = Vec::new();
        let _ = self.walk(Walk::Incomplete, &mut |visit| {
            if let Visit::Missing(number, version) = visit {
                if missing.len() == most {
                    return ControlFlow::Break(());
                }
                missing.push((number, version));
            }
            ControlFlow::Continue(())
        });
        missing
    }

    /// The memory of the pages, also of those that the root has given up.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// The items of a complete snapshot in parts of some KiB, without a copy. Hashes and sets are in the order of their hashes.
    pub fn leaves(&self) -> Result<Vec<Collection>, WireError> {
        let mut leaves = Vec::new();
        let walked = self.walk(Walk::All, &mut |visit| match visit {
            Visit::Leaf(leaf) => {
                leaves.push(leaf.clone());
                ControlFlow::Continue(())
            }
            Visit::Missing(..) | Visit::Damaged => ControlFlow::Break(()),
        });
        if walked.is_continue() { Ok(leaves) } else { Err(WireError::answer(Fault::Damaged.text())) }
    }

    /// The items of a complete snapshot. A set is sorted into [`member_order`](super::member_order). With only some names,
    /// the result has no order, and is only good for looking them up.
    pub fn into_collection(self, most_bytes: usize) -> Result<Collection, WireError> {
        let (kind, leaves) = (self.root.kind(), self.leaves()?);
        if let Some(names) = &self.names {
            return Collection::pack(kind, leaves.iter().flat_map(|leaf| named_items(leaf, names)));
        }
        drop(self);
        if leaves.iter().map(Collection::item_bytes).sum::<usize>() > most_bytes {
            return Err(super::packed::beyond_memory(kind));
        }
        let joined = Collection::join(kind, leaves.iter().map(|leaf| (leaf, 0..leaf.len())));
        drop(leaves);
        Ok(joined.in_member_order())
    }

    /// Continues with whether all pages are held.
    fn walk<'a>(
        &'a self,
        walk: Walk,
        visit: &mut impl FnMut(Visit<'a>) -> ControlFlow<()>,
    ) -> ControlFlow<(), bool> {
        match self.root.tops() {
            Some(tops) => {
                self.walk_below(&tops[self.tree().of(self.root.kind()).0], self.names.as_deref(), walk, visit)
            }
            None => visit(Visit::Damaged).map_continue(|()| false),
        }
    }

    fn walk_below<'a>(
        &'a self,
        inner: &Inner,
        names: Option<&[u64]>,
        walk: Walk,
        visit: &mut impl FnMut(Visit<'a>) -> ControlFlow<()>,
    ) -> ControlFlow<(), bool> {
        let mut is_complete = true;
        for (index, child) in inner.children.iter().enumerate() {
            let names = names.map(|names| names_below(inner, index, names));
            let held = self.pages.get(&child.number).filter(|held| held.version == child.version);
            is_complete &= match held {
                _ if names.is_some_and(<[u64]>::is_empty) => false,
                None => visit(Visit::Missing(child.number, child.version)).map_continue(|()| false)?,
                Some(held) if walk == Walk::Incomplete && held.is_complete.get() => true,
                Some(held) if !held.node.fits(child, inner.height) => {
                    visit(Visit::Damaged).map_continue(|()| false)?
                }
                Some(HeldPage { node: Node::Leaf(leaf), .. }) => {
                    visit(Visit::Leaf(leaf)).map_continue(|()| true)?
                }
                Some(HeldPage { node: Node::Inner(below), is_complete, .. }) => {
                    is_complete.set(self.walk_below(below, names, walk, visit)?);
                    is_complete.get()
                }
            };
        }
        ControlFlow::Continue(is_complete)
    }
}

/// The items of a leaf whose hashes are among the sorted `names`.
fn named_items<'a>(leaf: &'a Collection, names: &[u64]) -> Vec<Item<'a>> {
    let (items, mut found) = (leaf.to_vec(), Vec::new());
    let mut rest = &items[..];
    while let Some(first) = rest.first() {
        let hash = name_hash(first.key);
        let Some(&name) = names.get(names.partition_point(|name| *name < hash)) else { break };
        if name == hash {
            found.push(*first);
        }
        let passed = if name == hash { 1 } else { rest.partition_point(|item| name_hash(item.key) < name) };
        // The items of a damaged leaf may be in any order.
        rest = &rest[passed.max(1)..];
    }
    found
}

/// Those of the sorted hashes that may be below a child. Items with the same hash may be in two neighbours.
fn names_below<'a>(inner: &Inner, index: usize, names: &'a [u64]) -> &'a [u64] {
    let low = if index == 0 { 0 } else { inner.children[index].first.major };
    let high = inner.children.get(index + 1).map_or(u64::MAX, |next| next.first.major);
    let names = &names[names.partition_point(|hash| *hash < low)..];
    &names[..names.partition_point(|hash| *hash <= high)]
}

/// The pages for a [`Snapshot`] that have been written since a root with this count of [changes](Root::changes), parents first. The list
/// ends with the page that reaches `budget_bytes`.
pub fn changed_pages(
    root: &Root,
    tree: WhichTree,
    since_changes: u64,
    draft: &SlotDraft<'_>,
    budget_bytes: usize,
) -> Result<Vec<(u64, Bytes)>, WireError> {
    let (index, order) = tree.of(root.kind());
    let pager = Pager::new(draft, root, order);
    let mut level = vec![root.tops().ok_or_else(|| pager.damaged())?.swap_remove(index)];
    let (mut pages, mut bytes) = (Vec::new(), 0);
    while !level.is_empty() {
        let parents = core::mem::take(&mut level);
        let children =
            parents.iter().flat_map(|inner| inner.children.iter().map(|child| (child, inner.height)));
        pager.each(children.filter(|(child, _)| child.version > since_changes), |(child, height)| {
            if bytes >= budget_bytes {
                return Ok(());
            }
            // A page that is not in memory counts with a usual size, so that not many more are loaded than fit.
            let (page, node) = pager.load(child, height).inspect_err(|_| bytes += 2_048)?;
            bytes += page.len();
            pages.push((child.number, page));
            if let Node::Inner(inner) = node {
                level.push(inner);
            }
            Ok(())
        })?;
    }
    Ok(pages)
}

/// One page that a [`Snapshot`] lacks. `None`: it has changed or is deleted, so the reader needs a newer root.
pub fn read_page(
    root: &Root,
    number: u64,
    version: u64,
    draft: &SlotDraft<'_>,
) -> Result<Option<Bytes>, WireError> {
    Pager::new(draft, root, Order::all(root.kind())[0]).read(number, version)
}
