//! The nodes of a tree of pages, their stored form, and how they are cut; see `docs/internals/formats/collections.md`.

use super::{Collection, Item, ValueType};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{front_u64, put_bytes, put_u64},
    changes::{change::Entry, pages::name_hash},
    knob,
};
use core::{cell::OnceCell, cmp::Ordering};

/// A leaf with several items is cut above this size, ...
const LEAF_BYTES: Knob = knob!(LEAF_BYTES, 4096, 256..=1_024);
/// ... and an inner node above this number of children. The pieces are at most three quarters full.
pub(super) const CHILDREN: Knob = knob!(CHILDREN, 128, 8..=16);
/// The size above which the leaf of a stream is cut. Each new entry writes the last leaf again.
pub(super) const STREAM_LEAF_BYTES: Knob = knob!(STREAM_LEAF_BYTES, 2048, 128..=512);
/// How much of its first key the entry of a child holds, in the orders of scores and of keys.
const PREFIX_BYTES: usize = 16;
/// The first byte of a page is this plus its height. It is neither a type nor a root.
const PAGE_TAG: u8 = 0x40;
/// Limits the recursion on damaged pages. Each level needs 64 times the writes of the level below.
const HEIGHT: u8 = 12;

/// The order of the items in a tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Order {
    /// As in a list.
    Rank,
    /// By the hash of the key, then by the key.
    Name,
    /// By the score, then by the member.
    Score,
    /// By the bytes of the key.
    Key,
}

impl Order {
    /// The trees of a type. The first gives the ranks, and the last finds keys.
    pub(super) fn all(kind: ValueType) -> &'static [Order] {
        match kind {
            ValueType::Hash | ValueType::Set => &[Order::Name],
            ValueType::SortedSet => &[Order::Score, Order::Name],
            ValueType::List | ValueType::String => &[Order::Rank],
            ValueType::Stream => &[Order::Key],
        }
    }

    /// Whether a separator has the [major](Order::major) number of its item, ...
    fn has_major(self) -> bool {
        matches!(self, Order::Name | Order::Score)
    }

    /// ... and the start of its key.
    fn has_prefix(self) -> bool {
        matches!(self, Order::Score | Order::Key)
    }

    /// The number by which an item is ordered before its key.
    pub(super) fn major(self, item: &Item<'_>) -> u64 {
        match self {
            Order::Rank | Order::Key => 0,
            Order::Name => name_hash(item.key),
            Order::Score => score_major(item.score()),
        }
    }
}

/// A number that sorts as the score does. 0 and −0 are the same score.
fn score_major(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

/// A place in the order of a tree. A part that is `None` equals that of every item.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Probe<'a> {
    pub(super) major: Option<u64>,
    pub(super) key: Option<&'a [u8]>,
}

impl<'a> Probe<'a> {
    /// The members with this score.
    pub(crate) fn score(score: f64) -> Probe<'a> {
        Probe { major: Some(score_major(score)), key: None }
    }

    /// A member of a sorted set whose scores are all equal, or the key of an item of a stream.
    pub(crate) fn member(member: &'a [u8]) -> Probe<'a> {
        Probe { major: None, key: Some(member) }
    }

    pub(super) fn of(order: Order, item: &Item<'a>) -> Probe<'a> {
        Probe { major: Some(order.major(item)), key: Some(item.key) }
    }

    /// On which side of this place an item is.
    pub(super) fn side(&self, order: Order, item: &Item<'_>) -> Ordering {
        let by_major = self.major.map_or(Ordering::Equal, |major| order.major(item).cmp(&major));
        by_major.then_with(|| self.key.map_or(Ordering::Equal, |key| item.key.cmp(key)))
    }
}

/// What an inner node knows of the first item below a child.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Separator {
    pub(super) major: u64,
    prefix: [u8; PREFIX_BYTES],
    prefix_bytes: u8,
}

impl Separator {
    fn new(major: u64, key: &[u8]) -> Separator {
        let (mut prefix, length) = ([0; PREFIX_BYTES], key.len().min(PREFIX_BYTES));
        prefix[..length].copy_from_slice(&key[..length]);
        Separator { major, prefix, prefix_bytes: length as u8 }
    }

    fn prefix(&self) -> &[u8] {
        &self.prefix[..usize::from(self.prefix_bytes)]
    }

    /// Like [`Probe::side`]. `None`: only the whole key can tell.
    pub(super) fn side(&self, order: Order, probe: &Probe<'_>) -> Option<Ordering> {
        let by_major = probe.major.map_or(Ordering::Equal, |major| self.major.cmp(&major));
        let (Some(key), Ordering::Equal) = (probe.key, by_major) else { return Some(by_major) };
        let is_whole = order.has_prefix() && self.prefix().len() < PREFIX_BYTES;
        (is_whole || !key.starts_with(self.prefix())).then(|| self.prefix().cmp(key))
    }
}

/// The entry of an inner node for one page.
#[derive(Clone, Default, Debug)]
pub(super) struct Child {
    /// 0: the page is new, and gets its number when it is written.
    pub(super) number: u64,
    /// The root's count of changes at the last write of the page. 0: the page has changed since.
    pub(super) version: u64,
    /// The number of items below.
    pub(super) len: usize,
    pub(super) first: Separator,
    /// The page, once it has been read.
    pub(super) node: OnceCell<Box<Node>>,
}

impl Child {
    /// The entry of a node that must be written.
    pub(super) fn new(order: Order, node: Node) -> Child {
        let first = match &node {
            Node::Inner(inner) => inner.children.first().map(|child| child.first),
            Node::Leaf(leaf) => leaf.iter().next().map(|item| {
                Separator::new(order.major(&item), if order.has_prefix() { item.key } else { &[] })
            }),
        };
        let (len, first) = (node.len(), first.unwrap_or_default());
        Child { number: 0, version: 0, len, first, node: Box::new(node).into() }
    }
}

/// A node whose children are pages.
#[derive(Clone, Default, Debug)]
pub(super) struct Inner {
    /// 1 if the children are leaves.
    pub(super) height: u8,
    pub(super) children: Vec<Child>,
}

impl Inner {
    /// Adds levels above a top node until it is small enough.
    pub(super) fn grow(&mut self, order: Order) {
        while self.children.len() > CHILDREN.get() {
            let height = self.height + 1;
            *self = Inner { height, children: Node::Inner(core::mem::take(self)).cut(order) };
        }
    }

    pub(super) fn len(&self) -> usize {
        self.children.iter().fold(0, |sum, child| sum.saturating_add(child.len))
    }

    /// The children, each with the rank of its first item.
    pub(super) fn ranked(&self) -> impl Iterator<Item = (usize, &Child)> {
        self.children.iter().scan(0, |next, child| Some((core::mem::replace(next, *next + child.len), child)))
    }

    pub(super) fn encode(&self, order: Order, out: &mut Vec<u8>) {
        out.reserve(self.children.len() * [8, 16, 32, 24][order as usize]);
        put_u64(out, self.children.len() as u64);
        for child in &self.children {
            put_u64(out, child.number);
            put_u64(out, child.version);
            put_u64(out, child.len as u64);
            if order.has_major() {
                out.extend_from_slice(&child.first.major.to_le_bytes());
            }
            if order.has_prefix() {
                put_bytes(out, child.first.prefix());
            }
        }
    }

    pub(super) fn decode(order: Order, height: u8, input: &mut &[u8]) -> Option<Inner> {
        let count = take_size(input).filter(|count| (1..=CHILDREN.real).contains(count))?;
        let mut children = Vec::with_capacity(count + 1);
        for _ in 0..count {
            let (number, version, len) = (take_number(input)?, take_number(input)?, take_size(input)?);
            let mut first = Separator::default();
            if order.has_major() {
                first.major = u64::from_le_bytes(input.split_off(..8)?.try_into().ok()?);
            }
            if order.has_prefix() {
                let length = take_size(input)?;
                first = Separator::new(first.major, input.split_off(..length)?);
            }
            if number == 0 || version == 0 || len == 0 {
                return None;
            }
            children.push(Child { number, version, len, first, node: OnceCell::new() });
        }
        (1..=HEIGHT).contains(&height).then_some(Inner { height, children })
    }
}

/// The content of a page.
#[derive(Clone, Debug)]
pub(super) enum Node {
    Leaf(Collection),
    Inner(Inner),
}

impl Node {
    pub(super) fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.len(),
            Node::Inner(inner) => inner.len(),
        }
    }

    pub(super) fn height(&self) -> u8 {
        match self {
            Node::Leaf(_) => 0,
            Node::Inner(inner) => inner.height,
        }
    }

    /// The pages that this node becomes: none if it is empty, and several of about equal size if it is too large.
    pub(super) fn cut(self, order: Order) -> Vec<Child> {
        let child = |node| Child::new(order, node);
        match self {
            _ if self.len() == 0 => Vec::new(),
            // A stream grows at its end, so the last piece is the small one.
            Node::Leaf(leaf) if order == Order::Key && leaf.item_bytes() > STREAM_LEAF_BYTES.get() => {
                let pieces = leaf.pieces(STREAM_LEAF_BYTES.get() / 8 * 7, STREAM_LEAF_BYTES.get());
                pieces.into_iter().map(Node::Leaf).map(child).collect()
            }
            Node::Leaf(leaf) if leaf.item_bytes() > LEAF_BYTES.get() && leaf.len() > 1 => {
                let even = leaf.item_bytes().div_ceil(leaf.item_bytes().div_ceil(LEAF_BYTES.get() / 4 * 3));
                leaf.pieces(even, LEAF_BYTES.get()).into_iter().map(Node::Leaf).map(child).collect()
            }
            Node::Inner(Inner { height, children }) if children.len() > CHILDREN.get() => {
                let (pieces, mut rest) =
                    (children.len().div_ceil(CHILDREN.get() / 4 * 3), children.into_iter());
                let piece = |left: usize| {
                    let count = rest.len().div_ceil(left);
                    Node::Inner(Inner { height, children: rest.by_ref().take(count).collect() })
                };
                (1..=pieces).rev().map(piece).map(child).collect()
            }
            node => alloc::vec![child(node)],
        }
    }

    pub(super) fn encode(&self, order: Order, version: u64) -> Bytes {
        let leaf_bytes = if let Node::Leaf(leaf) = self { leaf.stored_bytes() } else { 0 };
        let mut out = Vec::with_capacity(leaf_bytes + 12);
        out.push(PAGE_TAG + self.height());
        put_u64(&mut out, version);
        match self {
            Node::Leaf(leaf) => out.extend_from_slice(leaf.stored()),
            Node::Inner(inner) => inner.encode(order, &mut out),
        }
        out.into()
    }

    /// A page, and its version.
    pub(super) fn decode(kind: ValueType, order: Order, page: &Bytes) -> Option<(Node, u64)> {
        let (tag, mut rest) = page.split_first()?;
        let version = take_number(&mut rest)?;
        let node = match tag.checked_sub(PAGE_TAG)? {
            0 => Node::Leaf(
                Collection::of(&page_entry(page.slice_ref(rest))).filter(|leaf| leaf.kind() == kind)?,
            ),
            height => Node::Inner(Inner::decode(order, height, &mut rest)?),
        };
        Some((node, version))
    }

    /// Whether this is what the entry of a parent with this height describes.
    pub(super) fn fits(&self, child: &Child, parent_height: u8) -> bool {
        self.len() == child.len && self.height() + 1 == parent_height
    }
}

/// The value under which a page is stored.
pub fn page_entry(page: Bytes) -> Entry {
    Entry::new(page, None, true)
}

/// The version that a page carries. `None`: the bytes are no page.
pub fn page_version(page: &[u8]) -> Option<u64> {
    take_number(&mut page.get(1..)?)
}

#[inline(always)]
pub(super) fn take_number(input: &mut &[u8]) -> Option<u64> {
    let (number, length) = match **input {
        [short @ ..0x80, ..] => (u64::from(short), 1),
        [low, high @ ..0x80, ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, 2),
        [low, middle, high @ ..0x80, ..] => {
            (u64::from(low & 0x7f) | u64::from(middle & 0x7f) << 7 | u64::from(high) << 14, 3)
        }
        _ => front_u64(input)?,
    };
    *input = input.get(length..)?;
    Some(number)
}

/// A count or a size. It is small enough that sums and signed ranks cannot overflow.
#[inline(always)]
pub(super) fn take_size(input: &mut &[u8]) -> Option<usize> {
    usize::try_from(take_number(input).filter(|size| size >> 52 == 0)?).ok()
}
