//! The root of a collection in pages: the value under the client's key.

use super::{
    Collection, ValueType,
    node::{Inner, Node, Order, STREAM_LEAF_BYTES, take_number, take_size},
};
use crate::limits::UNPAGED_BYTES;
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::put_u64,
    changes::change::Entry,
    changes::pages::{ROOT_BIT, generation_of},
    knob,
};

/// A collection gets pages if it has more than this many bytes ...
const INLINE_BYTES: Knob = knob!(INLINE_BYTES, 8 * 1024, 64..=512);
/// ... and more than this many items.
const INLINE_ITEMS: Knob = knob!(INLINE_ITEMS, 128, 2..=8);

/// A collection with fewer items gets pages when it is changed and has more than this many bytes. Not a hash: a small one keeps
/// the order of its fields.
const REWRITTEN_BYTES: Knob = knob!(REWRITTEN_BYTES, 20 * 1024, 512..=1_024);

#[inline]
fn rewritten_bytes(kind: ValueType) -> usize {
    if kind == ValueType::Stream { STREAM_LEAF_BYTES.get() } else { REWRITTEN_BYTES.get() }
}

/// Whether a further change would write much more of this collection as one value than in pages.
#[inline]
pub(crate) fn is_costly_to_rewrite(collection: &Collection) -> bool {
    collection.stored_bytes() > rewritten_bytes(collection.kind())
        && collection.len() > 1
        && collection.kind() != ValueType::Hash
}

/// Whether a collection is too large to be stored as one value.
#[inline]
pub fn needs_pages(collection: &Collection) -> bool {
    is_large(collection.len(), collection.stored_bytes()) || collection.kind() == ValueType::String
}

#[inline]
fn is_large(len: usize, bytes: usize) -> bool {
    bytes > INLINE_BYTES.get() && (len > INLINE_ITEMS.get() || bytes > UNPAGED_BYTES)
}

/// Begins a [`Detached`] in a root. Neither a height nor the offset of a bulk load is 0.
const DETACHED_TAG: u8 = 0;

/// What a root declares from a large removal until the sweep has finished it (rule R93). Meanwhile its bytes are an estimate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Detached {
    /// The exact bytes of the items, with those of all detached leaves.
    pub(super) total_bytes: usize,
    /// The removed members that the second tree of a sorted set still has.
    pub(super) stale_names: usize,
}

/// What the key of a collection in pages holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Root {
    kind: ValueType,
    generation: u64,
    changes: u64,
    next_number: u64,
    pub(super) pages: usize,
    pub(super) len: usize,
    pub(super) item_bytes: usize,
    /// How many items of a stream are entries. 0 for other types.
    pub(super) stream_entries: usize,
    /// The length of a string. 0 for other types.
    pub(super) string_bytes: usize,
    pub(super) detached: Option<Detached>,
    /// The top node of each tree, encoded.
    tops: Bytes,
}

impl Root {
    /// The root in a value. `None`: the value is a plain string or an inline collection.
    #[inline]
    pub fn of(entry: &Entry) -> Option<Root> {
        let generation = generation_of(entry)?;
        let kind = Some(ValueType::of(entry)).filter(|kind| entry.bytes[0] == ROOT_BIT | *kind as u8)?;
        let input = &mut entry.bytes.get(1 + size_of::<u64>()..)?;
        let (changes, next_number) = (take_size(input)? as u64, take_size(input)? as u64);
        let (pages, len, item_bytes) = (take_size(input)?, take_size(input)?, take_size(input)?);
        let stream_entries = if kind == ValueType::Stream { take_size(input)? } else { 0 };
        let string_bytes = if kind == ValueType::String { take_size(input)? } else { 0 };
        let mut detached = None;
        if let [DETACHED_TAG, rest @ ..] = *input {
            *input = rest;
            detached = Some(Detached { total_bytes: take_size(input)?, stale_names: take_size(input)? });
        }
        let tops = entry.bytes.slice_ref(input);
        Some(Root {
            kind,
            generation,
            changes,
            next_number,
            pages,
            len,
            item_bytes,
            stream_entries,
            string_bytes,
            detached,
            tops,
        })
    }

    /// The root of a new collection, during its first change.
    pub(super) fn without_pages(kind: ValueType, generation: u64, len: usize) -> Root {
        Root {
            kind,
            generation,
            changes: 1,
            next_number: 1,
            pages: 0,
            len,
            item_bytes: 0,
            stream_entries: 0,
            string_bytes: 0,
            detached: None,
            tops: Bytes::new(),
        }
    }

    /// The type.
    pub fn kind(&self) -> ValueType {
        self.kind
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// See [`Collection::shown_len`].
    pub fn shown_len(&self) -> usize {
        match self.kind {
            ValueType::Stream => self.stream_entries,
            ValueType::String => self.string_bytes,
            _ => self.len,
        }
    }

    /// The bytes that a reader of the whole value gets. A string has more than its items if it is sparse.
    pub fn whole_bytes(&self) -> usize {
        if self.kind == ValueType::String { self.string_bytes } else { self.item_bytes }
    }

    /// Whether there is no item. A stored root has items.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The length of all items in their packed form. An estimate for a while after a large removal.
    pub fn item_bytes(&self) -> usize {
        self.item_bytes
    }

    /// About how many bytes the pages have. A sorted set has each item twice.
    pub fn stored_bytes(&self) -> usize {
        self.item_bytes * Order::all(self.kind).len() + self.pages * 32 + self.tops.len()
    }

    /// The generation in the keys of the pages.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// How often the items have been changed in this generation, from 1. No page has a higher version.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The number of pages, without the header.
    pub fn pages(&self) -> usize {
        self.pages
    }

    /// How many removed members the second tree of a sorted set still has.
    pub(crate) fn stale_names(&self) -> usize {
        self.detached.map_or(0, |detached| detached.stale_names)
    }

    /// Counts an edit of the first tree that leaves `len` items. Detached items count with the average size.
    pub(super) fn resize(&mut self, len: usize, growth: isize, detached_items: usize) {
        self.len = len;
        self.item_bytes = self.item_bytes.saturating_add_signed(growth);
        if let Some(detached) = &mut self.detached {
            detached.total_bytes = detached.total_bytes.saturating_add_signed(growth);
            let share = self.item_bytes as u128 * len as u128 / (len + detached_items).max(1) as u128;
            self.item_bytes = share as usize;
        }
    }

    /// The number for a new page.
    pub(super) fn add_page(&mut self) -> u64 {
        self.pages += 1;
        self.next_number += 1;
        self.next_number - 1
    }

    /// Whether the collection has shrunk to half the size at which it gets pages.
    pub(super) fn fits_inline(&self) -> bool {
        if self.detached.is_some() {
            return self.is_empty();
        }
        self.kind != ValueType::String
            && !is_large(self.len * 2, self.item_bytes * 2)
            && self.item_bytes * 2 <= rewritten_bytes(self.kind)
    }

    /// Whether the collection would be one value if it had been written at once.
    pub fn is_short(&self) -> bool {
        self.kind != ValueType::String && self.detached.is_none() && !is_large(self.len, self.item_bytes)
    }

    /// What follows [`Root::encode_head`] in the value.
    pub(super) fn encoded_tops(&self) -> &Bytes {
        &self.tops
    }

    /// The top nodes, in the order of [`Order::all`]. `None`: they are damaged.
    pub(super) fn tops(&self) -> Option<Vec<Inner>> {
        let input = &mut &self.tops[..];
        let top = |order: &Order| {
            let height = u8::try_from(take_number(input)?).ok()?;
            let is_second = *order != Order::all(self.kind)[0];
            let len = self.len + if is_second { self.stale_names() } else { 0 };
            Inner::decode(*order, height, input).filter(|top| top.len() == len)
        };
        Order::all(self.kind).iter().map(top).collect()
    }

    /// Ends a change. Returns the new root, and the pages that have changed below `tops`.
    pub(super) fn write(mut self, tops: &mut [Inner]) -> (Entry, Vec<(u64, Bytes)>) {
        self.changes += 1;
        let (mut pages, trees) = (Vec::new(), Order::all(self.kind));
        for (top, order) in tops.iter_mut().zip(trees) {
            self.write_below(top, *order, &mut pages);
        }
        (self.encode(tops), pages)
    }

    pub(super) fn encode_head(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.tops.len() + 64);
        out.push(ROOT_BIT | self.kind as u8);
        out.extend_from_slice(&self.generation.to_le_bytes());
        let sizes = [self.pages, self.len, self.item_bytes].map(|size| size as u64);
        for number in [self.changes, self.next_number].into_iter().chain(sizes) {
            put_u64(&mut out, number);
        }
        if matches!(self.kind, ValueType::Stream | ValueType::String) {
            put_u64(&mut out, self.shown_len() as u64);
        }
        if let Some(Detached { total_bytes, stale_names }) = self.detached {
            out.push(DETACHED_TAG);
            put_u64(&mut out, total_bytes as u64);
            put_u64(&mut out, stale_names as u64);
        }
        out
    }

    pub(super) fn encode(&self, tops: &[Inner]) -> Entry {
        let mut out = self.encode_head();
        for (top, order) in tops.iter().zip(Order::all(self.kind)) {
            out.push(top.height);
            top.encode(*order, &mut out);
        }
        Entry::new(out.into(), None, true)
    }

    /// Encodes the changed pages below a node, and gives numbers to the new ones.
    pub(super) fn write_below(&mut self, inner: &mut Inner, order: Order, pages: &mut Vec<(u64, Bytes)>) {
        for child in inner.children.iter_mut().filter(|child| child.version == 0) {
            let Some(mut node) = child.node.take() else { continue };
            if let Node::Inner(below) = &mut *node {
                self.write_below(below, order, pages);
            }
            if child.number == 0 {
                child.number = self.add_page();
            }
            child.version = self.changes;
            pages.push((child.number, node.encode(order, self.changes)));
        }
    }
}

/// The root and the pages of a collection that is not empty. The pages are in the order of their numbers, from 1; store each as its
/// [`page_entry`](super::page_entry). The header is not among them, and the root has no expiry.
pub fn build(collection: &Collection, generation: u64) -> (Entry, Vec<(u64, Bytes)>) {
    let kind = collection.kind();
    let mut tops = vec![];
    for order in Order::all(kind) {
        let all = if *order == Order::Name {
            collection.sorted_by(|item| Order::Name.major(item))
        } else {
            collection.clone()
        };
        let mut top = Inner { height: 1, children: Node::Leaf(all).cut(*order) };
        top.grow(*order);
        tops.push(top);
    }
    Root {
        changes: 0,
        item_bytes: collection.item_bytes(),
        stream_entries: if kind == ValueType::Stream { collection.shown_len() } else { 0 },
        string_bytes: if kind == ValueType::String { collection.shown_len() } else { 0 },
        ..Root::without_pages(kind, generation, collection.len())
    }
    .write(&mut tops)
}
