//! All of a stream but its entries, in memory.

use super::{ConsumerTimes, GroupPosition, PendingEntry, StreamEntry, StreamHead, StreamId, items::ItemKey};
use crate::collection::Item;
use alloc::collections::BTreeMap;
use bytes::Bytes;

/// See the module.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct StreamState {
    /// Its ids and its count.
    pub head: StreamHead,
    /// The consumer groups by name.
    pub groups: BTreeMap<Bytes, GroupState>,
}

/// One consumer group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct GroupState {
    /// How far it has read.
    pub position: GroupPosition,
    /// Its consumers by name.
    pub consumers: BTreeMap<Bytes, ConsumerTimes>,
    /// Its pending entries by id.
    pub pending: BTreeMap<StreamId, PendingEntry>,
}

impl StreamState {
    /// Reads the items of a stream, with or without its entries. `None`: they are damaged.
    pub fn of<'a>(items: impl IntoIterator<Item = Item<'a>>) -> Option<StreamState> {
        let (mut head, mut groups) = (None, BTreeMap::<u64, (Bytes, GroupState)>::new());
        for item in items {
            match ItemKey::decode(item.key)? {
                ItemKey::Entry(_) => _ = StreamEntry::of(item)?,
                ItemKey::Head => head = Some(StreamHead::decode(item.value)?.1),
                ItemKey::Group(name) => {
                    let (number, position) = GroupPosition::decode(item.value)?;
                    let group = GroupState { position, ..GroupState::default() };
                    groups.insert(number, (Bytes::copy_from_slice(name), group));
                }
                ItemKey::Consumer(group, name) => {
                    let (_, times) = ConsumerTimes::decode(item.value)?;
                    groups.get_mut(&group)?.1.consumers.insert(Bytes::copy_from_slice(name), times);
                }
                ItemKey::Pending(group, id) => {
                    let ((_, group), (_, pending)) =
                        (groups.get_mut(&group)?, PendingEntry::decode(item.value)?);
                    let consumer = group.consumers.get_key_value(&pending.consumer)?.0.clone();
                    group.pending.insert(id, PendingEntry { consumer, ..pending });
                }
                ItemKey::Owned(..) => {}
            }
        }
        Some(StreamState { head: head?, groups: groups.into_values().collect() })
    }
}
