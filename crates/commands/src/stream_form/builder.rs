//! Makes the items of a stream that comes from outside, and checks all that commands rely on.

use super::{StreamEntry, StreamId, StreamState, items::ItemKey};
use crate::{
    collection::{Collection, ValueType},
    limits::ITEM_BYTES,
};
use alloc::{collections::BTreeMap, vec::Vec};
use clockwise_core::base::varint::put_bytes;
use core::{fmt, mem::take};

/// Why entries and a state form no stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamError {
    /// The items have more bytes than the builder takes.
    TooLarge,
    /// An entry or a name has more than [`ITEM_BYTES`].
    ItemTooLong,
    /// They break this rule.
    Invalid(&'static str),
}

impl fmt::Display for StreamError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StreamError::TooLarge => f.write_str("the stream is too large"),
            StreamError::ItemTooLong => write!(f, "an entry is too long (at most {ITEM_BYTES} bytes)"),
            StreamError::Invalid(rule) => f.write_str(rule),
        }
    }
}

/// Takes the entries in order, and then the state.
#[derive(Debug)]
pub struct StreamBuilder {
    most_bytes: usize,
    /// The packed items of the present part, and their number.
    packed: Vec<u8>,
    items: usize,
    /// The id of the first entry.
    pub(crate) first_id: Option<StreamId>,
    last_id: StreamId,
    /// The entries of all parts.
    pub(crate) entries: usize,
}

impl StreamBuilder {
    /// `most_bytes` limits each part.
    pub fn new(most_bytes: usize) -> StreamBuilder {
        StreamBuilder {
            most_bytes,
            packed: Vec::new(),
            items: 0,
            first_id: None,
            last_id: StreamId::ZERO,
            entries: 0,
        }
    }

    /// Adds an entry. `strings`: each field, followed by its value.
    pub fn push<'s>(
        &mut self,
        id: StreamId,
        strings: impl IntoIterator<Item = &'s [u8]>,
    ) -> Result<(), StreamError> {
        let mut count = 0_usize;
        let value = StreamEntry::encode(strings.into_iter().inspect(|_| count += 1));
        if id <= self.last_id {
            return Err(StreamError::Invalid("the ids of the entries must rise, and be above 0-0"));
        }
        if count == 0 || count % 2 == 1 {
            return Err(StreamError::Invalid("an entry needs at least one field, and a value for each"));
        }
        self.first_id.get_or_insert(id);
        (self.last_id, self.entries) = (id, self.entries + 1);
        self.put(ItemKey::Entry(id), &value)
    }

    /// Takes the items so far. The stream is then all parts, one after another.
    pub fn take_part(&mut self) -> Collection {
        Collection::of_packed(ValueType::Stream, take(&mut self.items), &take(&mut self.packed))
    }

    /// The stream, or its last part.
    pub fn finish(mut self, state: &StreamState) -> Result<Collection, StreamError> {
        if state.head.last_id < self.last_id || state.head.entries_added < self.entries as u64 {
            return Err(StreamError::Invalid(
                "the last id and the count of added entries must cover all entries",
            ));
        }
        let most_consumers = state.groups.values().map(|group| group.consumers.len()).max().unwrap_or(0);
        self.put(ItemKey::Head, &state.head.encode(most_consumers.max(state.groups.len()) as u64))?;
        for ((name, group), number) in state.groups.iter().zip(0..) {
            self.put(ItemKey::Group(name), &group.position.encode(number))?;
        }
        for (group, number) in state.groups.values().zip(0..) {
            let (mut owners, mut owned) = (BTreeMap::new(), Vec::new());
            for ((name, times), owner) in group.consumers.iter().zip(0..) {
                owners.insert(name, owner);
                self.put(ItemKey::Consumer(number, name), &times.encode(owner))?;
            }
            for (id, pending) in &group.pending {
                let unknown = StreamError::Invalid("a pending entry must name a consumer of its group");
                let owner = *owners.get(&pending.consumer).ok_or(unknown)?;
                owned.push((owner, *id));
                self.put(ItemKey::Pending(number, *id), &pending.encode(owner))?;
            }
            owned.sort_unstable();
            owned.into_iter().try_for_each(|(owner, id)| self.put(ItemKey::Owned(number, owner, id), &[]))?;
        }
        Ok(self.take_part())
    }

    fn put(&mut self, key: ItemKey<'_>, value: &[u8]) -> Result<(), StreamError> {
        let key = key.encode();
        if key.len() + value.len() > ITEM_BYTES {
            return Err(StreamError::ItemTooLong);
        }
        put_bytes(&mut self.packed, &key);
        put_bytes(&mut self.packed, value);
        self.items += 1;
        if self.packed.len() > self.most_bytes { Err(StreamError::TooLarge) } else { Ok(()) }
    }
}
