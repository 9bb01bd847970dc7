//! The page that lists what large removals have left to the sweep (rule R93); see `docs/internals/formats/collections.md`.

use super::{
    Item, Root,
    node::{CHILDREN, Child, Inner, Node, Order, page_entry, take_number, take_size},
    pager::Pager,
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{Knob, base::varint::put_u64, changes::pages::PageId, knob};
use clockwise_wire::error::WireError;

/// The first byte. It is that of no type, root or node.
const FREE_LIST_TAG: u8 = 0x3f;
/// With more subtrees than this, a removal puts them below a common top page.
const SUBTREES: Knob = knob!(SUBTREES, 512, 2..=4);
/// Further spans are merged into the last one.
const SPANS: Knob = knob!(SPANS, 8, 1..=2);
/// A score and the start of a member.
const PLACE_BYTES: usize = 48;

/// Includes a range of members of a sorted set. It has only the start of each end, so it may include their neighbours too.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberSpan([u8; PLACE_BYTES], [u8; PLACE_BYTES]);

impl MemberSpan {
    pub(super) fn new(first: &Item<'_>, last: &Item<'_>) -> MemberSpan {
        MemberSpan(place(first), place(last))
    }
}

fn place(item: &Item<'_>) -> [u8; PLACE_BYTES] {
    let mut place = [0; PLACE_BYTES];
    let (score, member) = place.split_at_mut(size_of::<u64>());
    let length = item.key.len().min(member.len());
    score.copy_from_slice(&Order::Score.major(item).to_be_bytes());
    member[..length].copy_from_slice(&item.key[..length]);
    place
}

/// It is apart from the root, so that the sweep rarely writes a key that clients may watch.
#[derive(Default, Debug)]
pub(super) struct FreeList {
    /// The pages that the sweep has deleted, and the bytes of their items. The root still counts both.
    pub(super) deleted_pages: usize,
    pub(super) deleted_bytes: usize,
    /// How many pages the next step reads.
    pub(super) step_pages: usize,
    /// The hash at which the search for stale names goes on, ...
    pub(super) next_hash: u64,
    /// ... and how often it has reached the end since the last removal.
    pub(super) laps: usize,
    /// The top pages of the subtrees to delete. The next one is the last.
    pub(super) subtrees: Vec<u64>,
    spans: Vec<MemberSpan>,
}

impl FreeList {
    pub(super) fn key(pager: &Pager<'_>) -> Bytes {
        pager.key(PageId::free_list(0).number)
    }

    /// A missing list is empty.
    pub(super) fn read(pager: &Pager<'_>) -> Result<FreeList, WireError> {
        match pager.draft.get(&FreeList::key(pager))? {
            Some(page) => FreeList::decode(&page.bytes).ok_or_else(|| pager.damaged()),
            None => Ok(FreeList::default()),
        }
    }

    pub(super) fn write(&self, pager: &Pager<'_>) -> Result<(), WireError> {
        pager.draft.put(&FreeList::key(pager), Some(page_entry(self.encode().into())))
    }

    /// False for a member that is certainly not stale.
    pub(super) fn covers(&self, item: &Item<'_>) -> bool {
        let place = place(item);
        self.spans.iter().any(|span| (span.0..=span.1).contains(&place))
    }

    pub(super) fn add_span(&mut self, span: MemberSpan) {
        self.laps = 0;
        match self.spans.get_mut(SPANS.get() - 1) {
            Some(last) => *last = MemberSpan(last.0.min(span.0), last.1.max(span.1)),
            None => self.spans.push(span),
        }
    }

    pub(super) fn add_subtrees(
        &mut self,
        numbers: &[u64],
        root: &mut Root,
        pager: &Pager<'_>,
    ) -> Result<(), WireError> {
        self.subtrees.extend(numbers);
        let is_long = self.subtrees.len() > SUBTREES.get();
        while is_long && self.subtrees.len() > 1 {
            for numbers in core::mem::take(&mut self.subtrees).chunks(CHILDREN.get()) {
                // The sweep uses only the numbers.
                let child = |&number| Child { number, version: 1, len: 1, ..Child::default() };
                let parent = Node::Inner(Inner { height: 1, children: numbers.iter().map(child).collect() });
                let number = root.add_page();
                pager.draft.put(&pager.key(number), Some(page_entry(parent.encode(pager.order, 1))))?;
                self.subtrees.push(number);
            }
        }
        Ok(())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = vec![FREE_LIST_TAG];
        put_u64(&mut out, self.next_hash);
        for size in [self.laps, self.deleted_pages, self.deleted_bytes, self.step_pages, self.spans.len()] {
            put_u64(&mut out, size as u64);
        }
        out.extend(self.spans.iter().flat_map(|span| [span.0, span.1]).flatten());
        self.subtrees.iter().for_each(|number| put_u64(&mut out, *number));
        out
    }

    fn decode(page: &[u8]) -> Option<FreeList> {
        let input = &mut page.strip_prefix(&[FREE_LIST_TAG])?;
        let mut list = FreeList {
            next_hash: take_number(input)?,
            laps: take_size(input)?,
            deleted_pages: take_size(input)?,
            deleted_bytes: take_size(input)?,
            step_pages: take_size(input)?,
            ..FreeList::default()
        };
        for _ in 0..take_size(input)? {
            let mut end = || input.split_off(..PLACE_BYTES)?.try_into().ok();
            list.spans.push(MemberSpan(end()?, end()?));
        }
        while !input.is_empty() {
            list.subtrees.push(take_number(input).filter(|number| *number != 0)?);
        }
        Some(list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_free_list_are_golden() {
        let bytes = [&b"\x3f\x09\x01\x02\x03\x04\x01"[..], &[5; 48], &[6; 48], b"\x07\x08"].concat();
        let list = FreeList::decode(&bytes).unwrap();
        assert_eq!([list.laps, list.deleted_pages, list.deleted_bytes, list.step_pages], [1, 2, 3, 4]);
        assert_eq!((list.next_hash, &list.subtrees[..], &list.encode()), (9, &[7, 8][..], &bytes));
        assert!((0..bytes.len() - 2).all(|length| FreeList::decode(&bytes[..length]).is_none()));
    }
}
