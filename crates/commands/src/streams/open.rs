//! A stream in either stored form while one command works on it.

use super::arguments::IdRange;
use crate::{
    Draft, Exceeded, Fault,
    collection::{Collection, Entries, Item, Probe, Tree, ValueType},
    reply::memory_bytes,
    stream_form::{StreamEntry, StreamHead, StreamId, items::ItemKey},
};
use alloc::{collections::BTreeMap, vec::Vec};
use clockwise_wire::{error::WireError, limits::REPLY_ELEMENTS, resp::Reply};
use core::ops::Range;

#[cold]
pub(super) fn damaged() -> WireError {
    WireError::answer(Fault::Damaged.text())
}

/// The items that a command writes, or with `None` removes. Reads do not see them, so an error before the end changes nothing.
#[derive(Debug, Default)]
pub(super) struct ItemWrites {
    items: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Ranks that are removed after that.
    pub(super) removed: Range<usize>,
}

impl ItemWrites {
    pub(super) fn put(&mut self, key: ItemKey<'_>, value: Vec<u8>) {
        self.items.insert(key.encode(), Some(value));
    }

    pub(super) fn remove(&mut self, key: ItemKey<'_>) {
        self.items.insert(key.encode(), None);
    }
}

/// See the module.
#[derive(Debug)]
pub(super) struct OpenStream<'a> {
    items: Entries<'a>,
    /// Where each item of an inline stream begins. After a whole read there may be millions.
    offsets: Vec<u32>,
    /// The number of entries, which have the first ranks.
    pub(super) len: usize,
    pub(super) head: StreamHead,
    next_number: u64,
    /// These two as they are stored. `None`: the key does not exist.
    stored: Option<(u64, StreamHead)>,
}

impl<'a> OpenStream<'a> {
    /// A missing key counts as a stream without entries and groups.
    pub(super) fn of(draft: &Draft<'a>) -> Result<OpenStream<'a>, WireError> {
        let items = draft.entries(ValueType::Stream)?;
        let (len, offsets) = match &items {
            Entries::Inline(all) => (all.shown_len(), all.offsets()),
            Entries::Paged(tree) => (tree.root().shown_len(), Vec::new()),
        };
        let head = items.at(len)?.filter(|item| ItemKey::decode(item.key) == Some(ItemKey::Head));
        let stored = head.and_then(|head| StreamHead::decode(head.value));
        if stored.is_none() && draft.exists() {
            return Err(damaged());
        }
        let (next_number, head) = stored.unwrap_or_default();
        Ok(OpenStream { items, offsets, len, head, next_number, stored })
    }

    /// The number for a new group or consumer.
    pub(super) fn new_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// How many items of average size have this many bytes. At least one.
    pub(super) fn items_in(&self, bytes: usize) -> usize {
        match &self.items {
            Entries::Inline(all) => (bytes / all.item_bytes().div_ceil(all.len().max(1)).max(1)).max(1),
            Entries::Paged(tree) => tree.items_in(bytes),
        }
    }

    fn seek(&self, key: &[u8], includes_equal: bool) -> Result<usize, WireError> {
        let is_before = |item: Item<'_>| item.key < key || includes_equal && item.key == key;
        match &self.items {
            Entries::Inline(all) => {
                Ok(self.offsets.partition_point(|at| all.item_at(*at).is_some_and(is_before)))
            }
            Entries::Paged(tree) => tree.seek(&Probe::member(key), includes_equal),
        }
    }

    /// The number of items before a key.
    pub(super) fn rank(&self, key: ItemKey<'_>) -> Result<usize, WireError> {
        self.seek(&key.encode(), false)
    }

    /// The ranks of the items that have the `key` of one of these ids.
    pub(super) fn ranks(
        &self,
        ids: &IdRange,
        key: impl Fn(StreamId) -> ItemKey<'static>,
    ) -> Result<Range<usize>, WireError> {
        // Both are tried first, so that the proposer loads their pages together.
        let (start, end) = (self.rank(key(*ids.start())), self.seek(&key(*ids.end()).encode(), true));
        let start = start?;
        Ok(start..end?.max(start))
    }

    /// The items with these ranks.
    pub(super) fn decode<'s, T>(
        &'s self,
        ranks: Range<usize>,
        decode: impl Fn(Item<'s>) -> Option<T>,
    ) -> Result<Vec<T>, WireError> {
        let decoded: Option<Vec<T>> = match &self.items {
            Entries::Inline(all) => {
                ranks.map(|rank| decode(all.item_at(*self.offsets.get(rank)?)?)).collect()
            }
            Entries::Paged(tree) => tree.items(ranks)?.map(decode).collect(),
        };
        decoded.ok_or_else(damaged)
    }

    /// The item for each key.
    pub(super) fn find<'s, 'k, T>(
        &'s self,
        keys: impl IntoIterator<Item = ItemKey<'k>>,
        decode: impl Fn(Item<'s>) -> Option<T>,
    ) -> Result<Vec<Option<T>>, WireError> {
        let keys: Vec<Vec<u8>> = keys.into_iter().map(ItemKey::encode).collect();
        let found = match &self.items {
            Entries::Inline(all) => {
                let at = |key: &[u8]| all.item_at(*self.offsets.get(self.seek(key, false).ok()?)?);
                keys.iter().map(|key| at(key).filter(|item| item.key == key)).collect()
            }
            Entries::Paged(tree) => tree.get_all(keys.iter().map(Vec::as_slice))?,
        };
        found.into_iter().map(|item| item.map(|item| decode(item).ok_or_else(damaged)).transpose()).collect()
    }

    pub(super) fn entries(&self, ranks: Range<usize>) -> Result<Vec<StreamEntry<'_>>, WireError> {
        self.decode(ranks, StreamEntry::of)
    }

    pub(super) fn find_entries(
        &self,
        ids: impl Iterator<Item = StreamId>,
    ) -> Result<Vec<Option<StreamEntry<'_>>>, WireError> {
        self.find(ids.map(ItemKey::Entry), StreamEntry::of)
    }

    pub(super) fn first_entry(&self) -> Result<Option<StreamEntry<'_>>, WireError> {
        Ok(self.entries(0..self.len.min(1))?.pop())
    }

    pub(super) fn last_entry(&self) -> Result<Option<StreamEntry<'_>>, WireError> {
        Ok(self.entries(self.len.saturating_sub(1)..self.len)?.pop())
    }

    /// The pages, for a command that changes too many items for [`ItemWrites`]. It must not change the entries, nor fail afterwards.
    pub(super) fn tree(&mut self) -> Option<&mut Tree<'a>> {
        if let Entries::Paged(tree) = &mut self.items { Some(tree) } else { None }
    }

    /// Stores the writes and the head, if anything has changed. A missing key is created.
    pub(super) fn save(mut self, mut writes: ItemWrites, draft: &mut Draft<'a>) -> Result<(), WireError> {
        if self.stored != Some((self.next_number, self.head)) {
            draft.has_new_reader |= self.stored.is_some_and(|(number, _)| number != self.next_number);
            writes.put(ItemKey::Head, self.head.encode(self.next_number));
        }
        let puts = writes
            .items
            .iter()
            .map(|(key, value)| (&key[..], value.as_deref().map(|value| Item { key, value })));
        match &mut self.items {
            _ if writes.items.is_empty() => return draft.remove_range(self.items, writes.removed),
            Entries::Inline(all) => *all = merged(all, puts)?,
            Entries::Paged(tree) => tree.put_keys(puts)?,
        }
        if writes.removed.is_empty() {
            draft.save(self.items)
        } else {
            draft.remove_range(self.items, writes.removed)
        }
    }
}

fn merged<'i>(
    old: &'i Collection,
    puts: impl Iterator<Item = (&'i [u8], Option<Item<'i>>)>,
) -> Result<Collection, WireError> {
    let (mut new, mut old) = (Vec::with_capacity(old.len() + 2), old.iter().peekable());
    for (key, item) in puts {
        new.extend(core::iter::from_fn(|| old.next_if(|old| old.key < key)));
        old.next_if(|old| old.key == key);
        new.extend(item);
    }
    Collection::pack(ValueType::Stream, new.into_iter().chain(old))
}

/// The ranks of at most `count` first items.
pub(super) fn leading(ranks: Range<usize>, count: usize) -> Range<usize> {
    ranks.start..ranks.start + ranks.len().min(count)
}

/// Ends the change if a reply of so much [memory](memory_bytes) may have more elements than the client's server parses.
pub(super) fn limit_reply(bytes: usize, draft: &Draft) -> Result<(), WireError> {
    let most_bytes = REPLY_ELEMENTS * memory_bytes(&Reply::Null);
    draft.place().map_or(Ok(()), |(slot, _)| slot.limit(bytes, most_bytes, Exceeded::ReplyBytes))
}

/// A reply that has passed [`limit_reply`].
pub(super) fn limited(reply: Reply, draft: &Draft) -> Result<Reply, WireError> {
    limit_reply(memory_bytes(&reply), draft).map(|()| reply)
}
