//! What a client needs to move a collection without holding it: a walk through pages that do not change, and the orders of items.

use super::{
    Collection, Item, Root, ValueType, member_sort_key,
    node::{Child, Inner, Node, Order},
    score_order,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// An order of items: by a number, and then by the field or member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ItemOrder {
    /// That of a set in replies and exports.
    Member,
    /// That of the tree which finds fields and members.
    Name,
    /// That of a sorted set.
    Score,
}

impl ItemOrder {
    /// The passes in which `CW.LOAD` takes the items of a type. `None`: as they are.
    pub fn of_load(kind: ValueType) -> impl Iterator<Item = Option<ItemOrder>> {
        Order::all(kind).iter().map(|order| match order {
            Order::Rank | Order::Key => None,
            Order::Name => Some(ItemOrder::Name),
            Order::Score => Some(ItemOrder::Score),
        })
    }

    /// The number of an item.
    pub fn number(self, item: &Item<'_>) -> i128 {
        match self {
            ItemOrder::Member => member_sort_key(item.key).map_or(i128::MAX, i128::from),
            ItemOrder::Name => Order::Name.major(item).into(),
            ItemOrder::Score => Order::Score.major(item).into(),
        }
    }
}

/// Visits the leaves of a collection in order. It holds the entries of one path.
#[derive(Debug)]
pub struct LeafWalk {
    kind: ValueType,
    /// The pages to come, each with the height of its parent. The next one is the last.
    pending: Vec<(Child, u8)>,
    /// Pages up to this version are left out, with all below them.
    known: u64,
}

impl LeafWalk {
    /// `None`: the root is damaged.
    pub fn new(root: &Root) -> Option<LeafWalk> {
        LeafWalk::since(root, 0)
    }

    /// Visits only the pages that were written after the root had so many [changes](Root::changes).
    pub fn since(root: &Root, changes: u64) -> Option<LeafWalk> {
        let mut walk = LeafWalk { kind: root.kind(), pending: Vec::new(), known: changes };
        walk.enter(root.tops()?.swap_remove(0));
        Some(walk)
    }

    /// The numbers of the next pages, up to the first that is no leaf. Empty at the end.
    pub fn wanted(&self) -> impl Iterator<Item = u64> {
        self.wanted_versions().map(|(number, _)| number)
    }

    /// The same, each with its version.
    pub fn wanted_versions(&self) -> impl Iterator<Item = (u64, u64)> {
        let leaves = self.pending.iter().rev().take_while(|(_, height)| *height == 1).count();
        self.pending.iter().rev().take(leaves + 1).map(|(child, _)| (child.number, child.version))
    }

    /// Takes the next page, and returns its items. `None`: it is not the page that its parent names.
    pub fn take(&mut self, page: &Bytes) -> Option<Collection> {
        let (child, height) = self.pending.pop()?;
        let (node, version) = Node::decode(self.kind, Order::all(self.kind)[0], page)?;
        match Some(node).filter(|node| version == child.version && node.fits(&child, height))? {
            Node::Leaf(items) => Some(items),
            Node::Inner(inner) => {
                self.enter(inner);
                Some(Collection::empty(self.kind))
            }
        }
    }

    fn enter(&mut self, inner: Inner) {
        self.pending.extend(
            inner
                .children
                .into_iter()
                .rev()
                .filter(|child| child.version > self.known)
                .map(|child| (child, inner.height)),
        );
    }
}

/// What a page of a collection's first tree holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PageContent {
    /// A leaf.
    Items(Collection),
    /// The numbers of the pages below it, in order.
    Pages(Vec<u64>),
}

impl PageContent {
    /// `None`: it is no such page. A page of a sorted set's second tree may pass for one, but the first tree does not lead to it.
    pub fn of(kind: ValueType, page: &Bytes) -> Option<PageContent> {
        let order = Order::all(kind)[0];
        match Node::decode(kind, order, page)?.0 {
            Node::Inner(inner) => {
                Some(PageContent::Pages(inner.children.iter().map(|it| it.number).collect()))
            }
            Node::Leaf(items)
                if order == Order::Score && !items.iter().is_sorted_by(|a, b| score_order(a, b).is_le()) =>
            {
                None
            }
            Node::Leaf(items) => Some(PageContent::Items(items)),
        }
    }

    /// The numbers of the pages directly below a root. `None`: the root is damaged.
    pub fn below(root: &Root) -> Option<Vec<u64>> {
        Some(root.tops()?.first()?.children.iter().map(|it| it.number).collect())
    }
}
