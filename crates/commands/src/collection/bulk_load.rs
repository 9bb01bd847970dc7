//! Bulk loading: builds the trees of a collection bottom-up from sorted items that arrive in parts. Each page is written once.
//!
//! The items come from a client, so everything that commands rely on is checked here. See `docs/internals/pages.md`.

use super::{
    Collection, Root, ValueType,
    node::{CHILDREN, Child, Inner, Node, Order, Probe, page_entry, take_number, take_size},
    pager::Pager,
};
use crate::{limits::SEGMENT_BYTES, slot_draft::SlotDraft};
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::varint::put_u64,
    changes::{change::Entry, pages::name_hash},
};
use clockwise_wire::error::WireError;

/// An inner node is written when it has this many children, so that it has room for later inserts.
fn filled_children() -> usize {
    CHILDREN.get() / 4 * 3
}

/// A collection whose items are not complete yet.
#[derive(Debug)]
pub(crate) struct BulkLoad {
    /// Its `len` is that of the complete collection.
    root: Root,
    /// The items so far. A sorted set gets all members for its first tree, and then again for the second.
    offset: usize,
    /// The key of the hashes in `balance`.
    salt: u64,
    /// The hashes of the first tree's items, minus those of the second tree's.
    balance: u64,
    /// The top nodes of the complete trees.
    tops: Vec<Inner>,
    /// The last node of each level of the present tree, the lowest first. They are not pages yet, and none is empty.
    levels: Vec<Inner>,
}

impl BulkLoad {
    /// The items of a collection as [`BulkLoad::append`] takes them, in parts of at most `part_bytes` or one item.
    pub(crate) fn parts(collection: &Collection, part_bytes: usize) -> Vec<Collection> {
        let parts = |order: &Order| match order {
            Order::Rank => collection.pieces(part_bytes, part_bytes),
            _ => collection.sorted_by(|item| order.major(item)).pieces(part_bytes, part_bytes),
        };
        Order::all(collection.kind()).iter().flat_map(parts).collect()
    }

    /// Checks that bytes from a client are a packed collection.
    pub(crate) fn check_part(bytes: Bytes) -> Result<Collection, WireError> {
        let has_scores = |part: &Collection| {
            part.kind() != ValueType::SortedSet || part.iter().all(|item| !item.score().is_nan())
        };
        Collection::of(&page_entry(bytes))
            .filter(|part| !part.is_empty() && has_scores(part))
            .filter(|part| Collection::pack(part.kind(), part).is_ok_and(|packed| packed == *part))
            .ok_or(WireError::answer("ERR the items are not a packed collection"))
    }

    pub(crate) fn new(kind: ValueType, len: usize, generation: u64, salt: u64) -> BulkLoad {
        let root = Root::without_pages(kind, generation, len);
        BulkLoad { root, offset: 0, salt, balance: 0, tops: Vec::new(), levels: Vec::new() }
    }

    /// The reverse of [`BulkLoad::encode`].
    pub(crate) fn decode(entry: &Entry) -> Option<BulkLoad> {
        let root = Root::of(entry)?;
        let (input, orders) = (&mut &root.encoded_tops()[..], Order::all(root.kind()));
        let (offset, salt, balance) = (take_size(input)?, take_number(input)?, take_number(input)?);
        let (complete, mut tops) = (offset.checked_div(root.len)?, Vec::new());
        orders.get(complete)?;
        while let Some(height) = input.split_off_first() {
            tops.push(Inner::decode(orders[tops.len().min(complete)], *height, input)?);
        }
        let levels = (complete <= tops.len()).then(|| tops.split_off(complete))?;
        Some(BulkLoad { root, offset, salt, balance, tops, levels })
    }

    /// The value for the temporary key. It begins like a root, so that the sweep keeps the pages.
    pub(crate) fn encode(&self) -> Entry {
        let (mut out, orders) = (self.root.encode_head(), Order::all(self.root.kind()));
        for number in [self.offset as u64, self.salt, self.balance] {
            put_u64(&mut out, number);
        }
        for (index, node) in self.tops.iter().chain(&self.levels).enumerate() {
            out.push(node.height);
            node.encode(orders[index.min(self.tops.len())], &mut out);
        }
        page_entry(out.into())
    }

    pub(crate) fn offset(&self) -> usize {
        self.offset
    }

    /// Stores the next items of a collection with `len` items. Returns the root after the last ones. Refused items store nothing.
    pub(crate) fn append(
        &mut self,
        part: Collection,
        len: usize,
        slot: &SlotDraft<'_>,
    ) -> Result<Option<Entry>, WireError> {
        if (part.kind(), len) != (self.root.kind(), self.root.len) || self.offset % len + part.len() > len {
            return Err(WireError::answer(
                "ERR the items do not fit the type and the length of the collection",
            ));
        }
        let orders = Order::all(part.kind());
        let (pager, mut pages) = (Pager::new(slot, &self.root, orders[self.tops.len()]), Vec::new());
        self.check_order(&part, &pager)?;
        self.count(&part);
        for leaf in Node::Leaf(part).cut(pager.order) {
            self.push(0, leaf, pager.order);
        }
        if self.offset.is_multiple_of(len) {
            self.close_tree(pager.order);
        }
        // An earlier tree has no unwritten page, so its order does not matter.
        for node in self.levels.iter_mut().chain(&mut self.tops) {
            self.root.write_below(node, pager.order, &mut pages);
        }
        let root = (self.tops.len() == orders.len()).then(|| self.finish()).transpose()?;
        for (number, page) in pages {
            slot.put(&pager.key(number), Some(page_entry(page)))?;
        }
        Ok(root)
    }

    /// A strict order also shows that no field or member is there twice.
    fn check_order(&self, part: &Collection, pager: &Pager<'_>) -> Result<(), WireError> {
        if pager.order == Order::Rank {
            return Ok(());
        }
        let last_leaf = self.levels.first().and_then(|lowest| lowest.children.last());
        let last_item = match last_leaf.map(|child| pager.node(child, 1)).transpose()? {
            Some(Node::Leaf(leaf)) => leaf.iter().last(),
            _ => None,
        };
        let places = last_item.into_iter().chain(part).map(|item| Probe::of(pager.order, &item));
        match places.is_sorted_by(|before, after| before < after) {
            true => Ok(()),
            false => Err(WireError::answer("ERR a field or member is out of order, or is there twice")),
        }
    }

    fn count(&mut self, part: &Collection) {
        if part.kind() == ValueType::String {
            self.root.string_bytes = self.offset * SEGMENT_BYTES + part.shown_len();
        }
        self.offset += part.len();
        if self.tops.is_empty() {
            self.root.item_bytes += part.item_bytes();
        }
        if part.kind() == ValueType::Stream {
            self.root.stream_entries += part.shown_len();
        }
        if part.kind() == ValueType::SortedSet {
            let mut salted = Vec::from(self.salt.to_le_bytes());
            for item in part {
                salted.truncate(size_of_val(&self.salt));
                salted.extend_from_slice(item.value);
                salted.extend_from_slice(item.key);
                let hash = name_hash(&salted);
                let signed = if self.tops.is_empty() { hash } else { hash.wrapping_neg() };
                self.balance = self.balance.wrapping_add(signed);
            }
        }
    }

    fn push(&mut self, level: usize, child: Child, order: Order) {
        let begun = |child| Inner { height: level as u8 + 1, children: vec![child] };
        match self.levels.get_mut(level) {
            None => self.levels.push(begun(child)),
            Some(last) if last.children.len() < filled_children() => last.children.push(child),
            Some(last) => {
                let filled = core::mem::replace(last, begun(child));
                self.push(level + 1, Child::new(order, Node::Inner(filled)), order);
            }
        }
    }

    fn close_tree(&mut self, order: Order) {
        self.tops.extend(self.levels.drain(..).reduce(|lower, mut upper| {
            upper.children.push(Child::new(order, Node::Inner(lower)));
            upper
        }));
    }

    fn finish(&self) -> Result<Entry, WireError> {
        if self.balance != 0 {
            Err(WireError::answer("ERR the two passes of the sorted set have different members or scores"))
        } else if self.root.fits_inline() {
            Err(WireError::answer("ERR the collection is too small for pages: use RESTORE"))
        } else {
            Ok(self.root.encode(&self.tops))
        }
    }
}
