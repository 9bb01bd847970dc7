//! The items of a key in either stored form, as the commands use them.

use super::{Collection, Item, SearchStep, Sought, tree::Tree};
use alloc::{boxed::Box, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{Knob, knob};
use clockwise_wire::{error::WireError, resp::Reply};
use core::ops::{ControlFlow, Range};

/// A search of pages first reads this many items, and then twice as many each time, ...
const FIRST_SEARCHED: Knob = knob!(FIRST_SEARCHED, 16, 1..=2);
/// ... up to about this many bytes of them.
const SEARCHED_BYTES: Knob = knob!(SEARCHED_BYTES, 1024 * 1024, 64..=512);

/// A collection that a command works on. Changes count once [`Draft::save`](crate::Draft::save) has taken it.
#[derive(Debug)]
pub(crate) enum Entries<'a> {
    /// One value.
    Inline(Collection),
    /// Pages. In a hash or set, ranks follow the hashes of the keys.
    Paged(Box<Tree<'a>>),
}

/// Neighbouring items of a collection, in memory.
#[derive(Debug)]
pub(crate) struct Slice {
    items: Collection,
    ranks: Range<usize>,
}

impl Slice {
    #[inline]
    pub(crate) fn iter(&self) -> impl Iterator<Item = Item<'_>> {
        self.items.iter().take(self.ranks.end).skip(self.ranks.start)
    }

    /// See [`Collection::bulk`].
    #[inline]
    pub(crate) fn bulk(&self, part: &[u8]) -> Reply {
        self.items.bulk(part)
    }
}

impl Entries<'_> {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Entries::Inline(items) => items.len(),
            Entries::Paged(tree) => tree.root().len(),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A reply with a part of an item.
    #[inline]
    pub(crate) fn bulk(&self, part: &[u8]) -> Reply {
        match self {
            Entries::Inline(items) => items.bulk(part),
            Entries::Paged(_) => Reply::Bulk(Bytes::copy_from_slice(part)),
        }
    }

    /// The item with this key, and for an inline collection its rank.
    #[inline]
    pub(crate) fn find(&self, key: &[u8]) -> Result<Option<(Option<usize>, Item<'_>)>, WireError> {
        Ok(match self {
            Entries::Inline(items) => items.find(key).map(|(rank, item)| (Some(rank), item)),
            Entries::Paged(tree) => tree.get_all([key].into_iter())?[0].map(|item| (None, item)),
        })
    }

    /// The item with this key.
    #[inline]
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Item<'_>>, WireError> {
        Ok(self.find(key)?.map(|(_, item)| item))
    }

    /// The item for each key. An inline collection is passed once.
    pub(crate) fn get_all<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<Vec<Option<Item<'_>>>, WireError> {
        let items = match self {
            Entries::Inline(items) if items.is_empty() => return Ok(vec![None; keys.count()]),
            Entries::Inline(items) => items,
            Entries::Paged(tree) => return tree.get_all(keys),
        };
        let mut wanted: Vec<(&[u8], usize)> = keys.zip(0..).collect();
        wanted.sort_unstable();
        let (mut found, mut missing) = (vec![None; wanted.len()], wanted.len());
        for item in items {
            let from = wanted.partition_point(|(key, _)| *key < item.key);
            for (_, position) in wanted[from..].iter().take_while(|(key, _)| *key == item.key) {
                found[*position] = Some(item);
                missing -= 1;
            }
            if missing == 0 {
                break;
            }
        }
        Ok(found)
    }

    /// The item with this rank.
    #[inline]
    pub(crate) fn at(&self, rank: usize) -> Result<Option<Item<'_>>, WireError> {
        match self {
            Entries::Inline(items) => Ok(items.iter().nth(rank)),
            Entries::Paged(tree) => Ok(tree.pick(&[rank])?.pop()),
        }
    }

    /// The items with these ranks.
    #[inline]
    pub(crate) fn slice(&self, ranks: Range<usize>) -> Result<Slice, WireError> {
        match self {
            Entries::Inline(items) => Ok(Slice { items: items.clone(), ranks }),
            Entries::Paged(tree) => Ok(Slice { ranks: 0..ranks.len(), items: tree.slice(ranks)? }),
        }
    }

    /// Visits the ranks at which a list has an element, until `visit` ends the search. Without a `step`, it must fit into this change.
    pub(crate) fn search(
        &self,
        sought: Sought<'_>,
        step: Option<&mut SearchStep>,
        mut visit: impl FnMut(usize) -> ControlFlow<()>,
    ) -> Result<(), WireError> {
        let (len, searched, from_back) = (self.len(), sought.most_items.min(self.len()), sought.from_back);
        let mut ranks = if from_back { len - searched..len } else { 0..searched };
        let mut search_in = |first: usize, items: &Collection, ranks: &Range<usize>| {
            let items = (first..ranks.end).zip(items).skip(ranks.start.saturating_sub(first));
            let mut found = items.filter(|(_, item)| sought.is(item.key)).map(|(rank, _)| rank);
            match from_back {
                true => found.collect::<Vec<_>>().into_iter().rev().try_for_each(&mut visit),
                false => found.try_for_each(&mut visit),
            }
        };
        let tree = match self {
            Entries::Inline(items) => {
                let _ = search_in(0, items, &ranks);
                return Ok(());
            }
            Entries::Paged(tree) => tree,
        };
        if let Some(step) = step {
            let mut leaves = tree.matching_leaves(sought, step)?.into_iter();
            let _ = leaves.try_for_each(|(first, leaf)| search_in(first, leaf, &ranks));
            return Ok(());
        }
        let mut step = FIRST_SEARCHED.get();
        while !ranks.is_empty() {
            let count = step.min(tree.items_in(SEARCHED_BYTES.get())).min(ranks.len());
            let split = if from_back { ranks.end - count } else { ranks.start + count };
            let (front, back) = (ranks.start..split, split..ranks.end);
            let (part, rest) = if from_back { (back, front) } else { (front, back) };
            let mut leaves = tree.leaves(part.clone())?;
            if from_back {
                leaves.reverse();
            }
            if leaves.into_iter().try_for_each(|(first, leaf)| search_in(first, leaf, &part)).is_break() {
                break;
            }
            (ranks, step) = (rest, count * 2);
        }
        Ok(())
    }

    /// Fails if a command has found more items in pages than a slice may hold.
    pub(crate) fn check_found(&self, count: usize) -> Result<(), WireError> {
        match self {
            Entries::Inline(_) => Ok(()),
            Entries::Paged(tree) => tree.limit_slice(count),
        }
    }

    /// Removes the elements with these ascending ranks from a list.
    pub(crate) fn remove_ranks(&mut self, ranks: &[usize]) -> Result<(), WireError> {
        match self {
            Entries::Inline(items) => items.without(ranks.iter().copied()).map(|new| *items = new),
            Entries::Paged(tree) => tree.remove_ranks(ranks),
        }
    }

    /// Replaces the items with these ranks. Only a list takes new items in this way.
    #[inline]
    pub(crate) fn splice<'i>(
        &mut self,
        ranks: Range<usize>,
        new: impl IntoIterator<Item = Item<'i>>,
    ) -> Result<(), WireError> {
        match self {
            Entries::Inline(items) => items.splice(ranks, new).map(|new| *items = new),
            Entries::Paged(tree) => tree.splice(ranks, &new.into_iter().collect::<Vec<_>>()),
        }
    }

    /// Removes the item with this key, if there is one.
    #[inline]
    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<(), WireError> {
        match self {
            Entries::Inline(items) => match items.find(key) {
                Some((rank, _)) => self.splice(rank..rank + 1, []),
                None => Ok(()),
            },
            Entries::Paged(tree) => tree.remove_all(&[key]),
        }
    }

    /// Removes the items with these keys, if they exist.
    pub(crate) fn remove_all(&mut self, mut keys: Vec<&[u8]>) -> Result<(), WireError> {
        match self {
            Entries::Inline(items) => {
                keys.sort_unstable();
                let kept = items.iter().filter(|item| keys.binary_search(&item.key).is_err());
                Collection::pack(items.kind(), kept).map(|new| *items = new)
            }
            Entries::Paged(tree) => tree.remove_all(&keys),
        }
    }
}
