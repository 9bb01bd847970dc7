//! The keys and values of the items of a stream. Every decoder returns `None` for damaged bytes.

use super::StreamId;
use crate::collection::{Item, STREAM_HEAD_KEY};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::base::varint::{front_u64, put_bytes, put_u64};

/// What an item is. The stored keys sort as these values do. Groups and consumers have numbers, which keep the keys short.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ItemKey<'a> {
    Entry(StreamId),
    Head,
    Group(&'a [u8]),
    /// With the number of its group.
    Consumer(u64, &'a [u8]),
    /// With the number of its group.
    Pending(u64, StreamId),
    /// The index of pending entries by the numbers of group and consumer. It has no value.
    Owned(u64, u64, StreamId),
}

impl<'a> ItemKey<'a> {
    pub(crate) fn encode(self) -> Vec<u8> {
        let (tag, numbers, name): (u8, &[u64], &[u8]) = match self {
            ItemKey::Entry(id) => (0, &[id.ms, id.sequence], &[]),
            ItemKey::Head => return STREAM_HEAD_KEY.to_vec(),
            ItemKey::Group(name) => (2, &[], name),
            ItemKey::Consumer(group, name) => (3, &[group, 0], name),
            ItemKey::Pending(group, id) => (3, &[group, 1, id.ms, id.sequence], &[]),
            ItemKey::Owned(group, consumer, id) => (3, &[group, 2, consumer, id.ms, id.sequence], &[]),
        };
        let mut out = Vec::with_capacity(24 + name.len());
        out.push(tag);
        numbers.iter().for_each(|number| put_sortable(&mut out, *number));
        out.extend_from_slice(name);
        out
    }

    pub(crate) fn decode(mut key: &'a [u8]) -> Option<ItemKey<'a>> {
        let input = &mut key;
        let id =
            |input: &mut &[u8]| Some(StreamId { ms: take_sortable(input)?, sequence: take_sortable(input)? });
        let decoded = match input.split_off_first()? {
            0 => ItemKey::Entry(id(input)?),
            1 => ItemKey::Head,
            2 => return Some(ItemKey::Group(key)),
            3 => match (take_sortable(input)?, take_sortable(input)?) {
                (group, 0) => return Some(ItemKey::Consumer(group, key)),
                (group, 1) => ItemKey::Pending(group, id(input)?),
                (group, 2) => ItemKey::Owned(group, take_sortable(input)?, id(input)?),
                _ => return None,
            },
            _ => return None,
        };
        key.is_empty().then_some(decoded)
    }
}

/// A number in a key is one byte if it is below this. Otherwise the first byte gives its length.
const LONG_NUMBER: u8 = 0xf8;

fn put_sortable(out: &mut Vec<u8>, number: u64) {
    if number < u64::from(LONG_NUMBER) {
        return out.push(number as u8);
    }
    let zeros = number.leading_zeros() as usize / 8;
    out.push(u8::MAX - zeros as u8);
    out.extend_from_slice(&number.to_be_bytes()[zeros..]);
}

fn take_sortable(input: &mut &[u8]) -> Option<u64> {
    let first = *input.split_off_first()?;
    let Some(last) = first.checked_sub(LONG_NUMBER) else { return Some(first.into()) };
    let bytes = input.split_off(..=usize::from(last))?;
    let number = bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
    // A longer form of the same number would sort elsewhere.
    (bytes[0] != 0 && number >= u64::from(LONG_NUMBER)).then_some(number)
}

fn encode_numbers(numbers: &[u64]) -> Vec<u8> {
    let mut out = Vec::with_capacity(32);
    numbers.iter().for_each(|number| put_u64(&mut out, *number));
    out
}

fn take_numbers<const N: usize>(input: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        let (value, length) = front_u64(input)?;
        (*number, *input) = (value, input.get(length..)?);
    }
    Some(numbers)
}

fn take_string<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let [length] = take_numbers(input)?;
    input.split_off(..usize::try_from(length).ok()?)
}

/// The stored form of a number that may be unknown.
fn optional(number: Option<u64>) -> u64 {
    number.map_or(0, |number| number.saturating_add(1))
}

/// The number of a group or consumer. It leaves room for the numbers that follow.
fn checked_number(number: u64) -> Option<u64> {
    (number >> 63 == 0).then_some(number)
}

/// One entry.
#[derive(Clone, Copy, Debug)]
pub struct StreamEntry<'a> {
    /// Its id.
    pub id: StreamId,
    /// The number of its fields and values together.
    pub(crate) string_count: usize,
    pub(crate) value: &'a [u8],
}

impl<'a> StreamEntry<'a> {
    /// `None`: the item is no entry. The entries are the first items of a stream.
    pub fn of(item: Item<'a>) -> Option<StreamEntry<'a>> {
        let ItemKey::Entry(id) = ItemKey::decode(item.key)? else { return None };
        let (mut rest, mut string_count) = (item.value, 0);
        while string_count == 0 || !rest.is_empty() {
            take_string(&mut rest).and(take_string(&mut rest))?;
            string_count += 2;
        }
        Some(StreamEntry { id, string_count, value: item.value })
    }

    /// Each field, followed by its value. A field may be there twice.
    pub fn strings(self) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone {
        let mut rest = self.value;
        (0..self.string_count).map(move |_| take_string(&mut rest).expect("`of` has counted the strings"))
    }

    pub(crate) fn encode<'s>(strings: impl Iterator<Item = &'s [u8]>) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        strings.for_each(|string| put_bytes(&mut out, string));
        out
    }
}

/// What a stream remembers of entries that may be gone.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct StreamHead {
    /// A new entry must have a higher id.
    pub last_id: StreamId,
    /// The highest id that `XDEL` has removed.
    pub max_deleted_id: StreamId,
    /// How many entries were ever added.
    pub entries_added: u64,
}

impl StreamHead {
    /// `next_number`: that of the next new group or consumer.
    pub(crate) fn encode(self, next_number: u64) -> Vec<u8> {
        let (last, deleted) = (self.last_id, self.max_deleted_id);
        encode_numbers(&[
            next_number,
            last.ms,
            last.sequence,
            deleted.ms,
            deleted.sequence,
            self.entries_added,
        ])
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<(u64, StreamHead)> {
        let [next_number, ms, sequence] = take_numbers(&mut value)?;
        let last_id = StreamId { ms, sequence };
        let [ms, sequence, entries_added] = take_numbers(&mut value)?;
        let head = StreamHead { last_id, max_deleted_id: StreamId { ms, sequence }, entries_added };
        Some((checked_number(next_number)?, head))
    }

    /// How many entries were added up to an id, if the ends of the stream tell that. `first`: the id of the first of its `len` entries.
    pub fn added_up_to(self, id: StreamId, first: Option<StreamId>, len: usize) -> Option<u64> {
        if self.entries_added == 0 || id == self.last_id || len == 0 && id < self.last_id {
            return Some(self.entries_added);
        }
        let first = first.filter(|first| self.max_deleted_id < *first && id <= *first)?;
        Some(self.entries_added.saturating_sub(len as u64) + u64::from(id == first))
    }
}

/// How far a group has read.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct GroupPosition {
    /// The group gets the entries with higher ids.
    pub last_id: StreamId,
    /// How many entries were added up to that id, if that is known.
    pub entries_read: Option<u64>,
}

impl GroupPosition {
    pub(crate) fn encode(self, number: u64) -> Vec<u8> {
        encode_numbers(&[number, self.last_id.ms, self.last_id.sequence, optional(self.entries_read)])
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<(u64, GroupPosition)> {
        let [number, ms, sequence, read] = take_numbers(&mut value)?;
        let position =
            GroupPosition { last_id: StreamId { ms, sequence }, entries_read: read.checked_sub(1) };
        Some((checked_number(number)?, position))
    }
}

/// The times of a consumer, in wall-clock milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ConsumerTimes {
    /// When it last asked for entries.
    pub seen_ms: u64,
    /// When it last got one.
    pub active_ms: Option<u64>,
}

impl ConsumerTimes {
    pub(crate) fn encode(self, number: u64) -> Vec<u8> {
        encode_numbers(&[number, self.seen_ms, optional(self.active_ms)])
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<(u64, ConsumerTimes)> {
        let [number, seen_ms, active] = take_numbers(&mut value)?;
        Some((checked_number(number)?, ConsumerTimes { seen_ms, active_ms: active.checked_sub(1) }))
    }
}

/// An entry that a group has delivered, and that is not acknowledged.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct PendingEntry {
    /// The name of the consumer that has it.
    pub consumer: Bytes,
    /// The time of the last delivery, in wall-clock milliseconds.
    pub delivered_ms: u64,
    /// How often it was delivered.
    pub deliveries: u64,
}

impl PendingEntry {
    /// `owner`: the number of the consumer.
    pub(crate) fn encode(&self, owner: u64) -> Vec<u8> {
        let mut out = encode_numbers(&[owner, self.delivered_ms, self.deliveries]);
        out.extend_from_slice(&self.consumer);
        out
    }

    pub(crate) fn decode(mut value: &[u8]) -> Option<(u64, PendingEntry)> {
        let [owner, delivered_ms, deliveries] = take_numbers(&mut value)?;
        Some((owner, PendingEntry { consumer: Bytes::copy_from_slice(value), delivered_ms, deliveries }))
    }
}

/// Whether an item from outside can be decoded.
pub(crate) fn is_well_formed(item: Item<'_>) -> bool {
    ItemKey::decode(item.key).is_some_and(|key| match key {
        ItemKey::Entry(_) => StreamEntry::of(item).is_some(),
        ItemKey::Head => StreamHead::decode(item.value).is_some(),
        ItemKey::Group(_) => GroupPosition::decode(item.value).is_some(),
        ItemKey::Consumer(..) => ConsumerTimes::decode(item.value).is_some(),
        ItemKey::Pending(..) => PendingEntry::decode(item.value).is_some(),
        ItemKey::Owned(..) => item.value.is_empty(),
    })
}
