//! One consumer group of an open stream: its position, its consumers and its pending entries.

use super::{
    arguments::{ALL_IDS, IdRange, word},
    open::{ItemWrites, OpenStream, damaged},
    replies::no_key_or_group,
};
use crate::{
    collection::Item,
    stream_form::{ConsumerTimes, GroupPosition, PendingEntry, StreamHead, StreamId, items::ItemKey},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_wire::{error::WireError, resp::Args};
use core::ops::Range;

#[derive(Debug)]
pub(super) struct OpenGroup<'n> {
    pub(super) name: &'n [u8],
    pub(super) number: u64,
    pub(super) position: GroupPosition,
}

#[derive(Debug)]
pub(super) struct OpenConsumer {
    pub(super) name: Bytes,
    pub(super) number: u64,
    pub(super) times: ConsumerTimes,
}

impl OpenConsumer {
    fn of(item: Item<'_>) -> Option<OpenConsumer> {
        let ItemKey::Consumer(_, name) = ItemKey::decode(item.key)? else { return None };
        let (number, times) = ConsumerTimes::decode(item.value)?;
        Some(OpenConsumer { name: Bytes::copy_from_slice(name), number, times })
    }

    /// An entry that this consumer has got.
    pub(super) fn pending(&self, id: StreamId, delivered_ms: u64, deliveries: u64) -> PendingItem {
        PendingItem {
            id,
            owner: self.number,
            entry: PendingEntry { consumer: self.name.clone(), delivered_ms, deliveries },
        }
    }
}

#[derive(Debug)]
pub(super) struct PendingItem {
    pub(super) id: StreamId,
    /// The number of its consumer.
    owner: u64,
    pub(super) entry: PendingEntry,
}

impl PendingItem {
    fn of(item: Item<'_>) -> Option<PendingItem> {
        let ItemKey::Pending(_, id) = ItemKey::decode(item.key)? else { return None };
        PendingEntry::decode(item.value).map(|(owner, entry)| PendingItem { id, owner, entry })
    }

    /// 0 if the clock has gone back since the delivery.
    pub(super) fn idle_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.saturating_sub(self.entry.delivered_ms)
    }
}

impl<'n> OpenGroup<'n> {
    pub(super) fn find(name: &'n [u8], stream: &OpenStream<'_>) -> Result<Option<OpenGroup<'n>>, WireError> {
        let found = stream.find([ItemKey::Group(name)], |item| GroupPosition::decode(item.value))?;
        Ok(found[0].map(|(number, position)| OpenGroup { name, number, position }))
    }

    /// The group of a command that begins with key and group.
    pub(super) fn named(args: &'n Args, stream: &OpenStream<'_>) -> Result<OpenGroup<'n>, WireError> {
        OpenGroup::find(word(args, 2), stream)?
            .ok_or_else(|| no_key_or_group(word(args, 1), word(args, 2), ""))
    }

    pub(super) fn ranks_of_all(stream: &OpenStream<'_>) -> Result<Range<usize>, WireError> {
        Ok(stream.len + 1..stream.rank(ItemKey::Consumer(0, &[]))?)
    }

    pub(super) fn all(stream: &'n OpenStream<'_>) -> Result<Vec<OpenGroup<'n>>, WireError> {
        stream.decode(OpenGroup::ranks_of_all(stream)?, |item| {
            let ItemKey::Group(name) = ItemKey::decode(item.key)? else { return None };
            GroupPosition::decode(item.value).map(|(number, position)| OpenGroup { name, number, position })
        })
    }

    pub(super) fn write(&self, writes: &mut ItemWrites) {
        writes.put(ItemKey::Group(self.name), self.position.encode(self.number));
    }

    pub(super) fn consumer(
        &self,
        name: &[u8],
        stream: &OpenStream<'_>,
    ) -> Result<Option<OpenConsumer>, WireError> {
        Ok(stream.find([ItemKey::Consumer(self.number, name)], OpenConsumer::of)?.swap_remove(0))
    }

    /// The consumer that sends a command at this time. It may be new.
    pub(super) fn caller(
        &self,
        name: &[u8],
        seen_ms: u64,
        stream: &mut OpenStream<'_>,
    ) -> Result<OpenConsumer, WireError> {
        let known = self.consumer(name, stream)?.map(|known| (known.number, known.times.active_ms));
        let (number, active_ms) = known.unwrap_or_else(|| (stream.new_number(), None));
        Ok(OpenConsumer {
            name: Bytes::copy_from_slice(name),
            number,
            times: ConsumerTimes { seen_ms, active_ms },
        })
    }

    pub(super) fn write_consumer(&self, consumer: &OpenConsumer, writes: &mut ItemWrites) {
        writes.put(ItemKey::Consumer(self.number, &consumer.name), consumer.times.encode(consumer.number));
    }

    pub(super) fn consumer_ranks(&self, stream: &OpenStream<'_>) -> Result<Range<usize>, WireError> {
        let start = stream.rank(ItemKey::Consumer(self.number, &[]))?;
        Ok(start..stream.rank(ItemKey::Pending(self.number, StreamId::ZERO))?)
    }

    /// All consumers, each with its [`OpenGroup::pending_ranks`].
    pub(super) fn consumers(
        &self,
        stream: &OpenStream<'_>,
    ) -> Result<Vec<(OpenConsumer, Range<usize>)>, WireError> {
        let consumers = stream.decode(self.consumer_ranks(stream)?, OpenConsumer::of)?;
        // All are tried first, so that the proposer loads their pages together.
        let ranks: Vec<_> =
            consumers.iter().map(|it| self.pending_ranks(Some(it), &ALL_IDS, stream)).collect();
        consumers.into_iter().zip(ranks).map(|(consumer, ranks)| Ok((consumer, ranks?))).collect()
    }

    /// Where the pending entries with these ids are, of one consumer or of all.
    pub(super) fn pending_ranks(
        &self,
        owner: Option<&OpenConsumer>,
        ids: &IdRange,
        stream: &OpenStream<'_>,
    ) -> Result<Range<usize>, WireError> {
        stream.ranks(ids, |id| match owner {
            Some(owner) => ItemKey::Owned(self.number, owner.number, id),
            None => ItemKey::Pending(self.number, id),
        })
    }

    /// The pending entries for some of the ranks that [`OpenGroup::pending_ranks`] gives for this owner.
    pub(super) fn pending(
        &self,
        owner: Option<&OpenConsumer>,
        ranks: Range<usize>,
        stream: &OpenStream<'_>,
    ) -> Result<Vec<PendingItem>, WireError> {
        if owner.is_none() {
            return stream.decode(ranks, PendingItem::of);
        }
        let ids = owned_ids(ranks, stream)?;
        self.find_pending(ids.into_iter(), stream)?.into_iter().map(|it| it.ok_or_else(damaged)).collect()
    }

    pub(super) fn find_pending(
        &self,
        ids: impl Iterator<Item = StreamId>,
        stream: &OpenStream<'_>,
    ) -> Result<Vec<Option<PendingItem>>, WireError> {
        stream.find(ids.map(|id| ItemKey::Pending(self.number, id)), PendingItem::of)
    }

    /// Writes a pending entry in place of the `old` one with its id.
    pub(super) fn assign(&self, old: Option<&PendingItem>, new: &PendingItem, writes: &mut ItemWrites) {
        if old.is_none_or(|old| old.owner != new.owner) {
            old.into_iter().for_each(|old| self.release(old, writes));
            writes.put(ItemKey::Owned(self.number, new.owner, new.id), Vec::new());
        }
        writes.put(ItemKey::Pending(self.number, new.id), new.entry.encode(new.owner));
    }

    pub(super) fn release(&self, pending: &PendingItem, writes: &mut ItemWrites) {
        writes.remove(ItemKey::Pending(self.number, pending.id));
        writes.remove(ItemKey::Owned(self.number, pending.owner, pending.id));
    }
}

/// The ids at these ranks of the index by consumer.
pub(super) fn owned_ids(ranks: Range<usize>, stream: &OpenStream<'_>) -> Result<Vec<StreamId>, WireError> {
    stream.decode(ranks, |item| match ItemKey::decode(item.key)? {
        ItemKey::Owned(.., id) => Some(id),
        _ => None,
    })
}

/// What tells how many entries a group has read, by the rules of Redis 7.2.
#[derive(Debug)]
pub(super) struct ReadCounter {
    head: StreamHead,
    first: Option<StreamId>,
    len: usize,
}

impl ReadCounter {
    pub(super) fn of(stream: &OpenStream<'_>) -> Result<ReadCounter, WireError> {
        Ok(ReadCounter { head: stream.head, first: stream.first_entry()?.map(|it| it.id), len: stream.len })
    }

    /// The group's own count, unless an entry from its position on may have been deleted.
    fn counted(&self, position: GroupPosition) -> Option<u64> {
        let has_gaps =
            self.first.is_some_and(|first| first.max(position.last_id) <= self.head.max_deleted_id);
        if has_gaps { None } else { position.entries_read }
    }

    /// The position after the next entry.
    pub(super) fn advance(&self, position: GroupPosition, id: StreamId) -> GroupPosition {
        // A trim may have removed entries that the group has not counted.
        let counted = match self.counted(position) {
            Some(read) if Some(position.last_id) >= self.first => Some(read.saturating_add(1)),
            _ => None,
        };
        GroupPosition {
            last_id: id,
            entries_read: counted.or_else(|| self.head.added_up_to(id, self.first, self.len)),
        }
    }

    /// How many entries the group has yet to read, if that is known.
    pub(super) fn lag(&self, position: GroupPosition) -> Option<i64> {
        if self.first.is_none_or(|first| position.last_id.max(self.head.max_deleted_id) < first) {
            return Some(self.len as i64);
        }
        let read = self
            .counted(position)
            .or_else(|| self.head.added_up_to(position.last_id, self.first, self.len))?;
        Some(self.head.entries_added.wrapping_sub(read).cast_signed())
    }
}
