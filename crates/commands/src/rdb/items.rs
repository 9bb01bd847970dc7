//! Gathers the items of a collection that comes from outside, in any order and without a trusted count.

use crate::{
    collection::{Collection, Item, Score, ValueType, member_order, score_order},
    limits::{ITEM_BYTES, WHOLE_BYTES},
};
use alloc::vec::Vec;
use clockwise_core::{
    base::varint::{front_u64, put_bytes},
    limits::VALUE_BYTES,
};
use clockwise_wire::decimal;

/// Only 65,793 names are shorter than 3 bytes. So this many distinct names take more than 3 bytes on average with their lengths.
const MANY_NAMES: usize = 1 << 18;

/// Why items form no collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ItemsError {
    /// The collection would have more bytes than the buffer takes.
    TooLarge,
    /// A field, value, member or element has more than [`VALUE_BYTES`], or an item more than [`ITEM_BYTES`].
    StringTooLong,
    /// There is no item.
    Empty,
    /// The last field has no value, or the last member no score.
    Incomplete,
    /// A field or a member is there twice.
    Duplicate,
    /// A score is NaN.
    NotANumber,
}

/// The strings and scores of one collection. Refuses more as soon as they exceed its limit.
#[derive(Debug)]
pub struct ItemBuffer {
    kind: ValueType,
    most_bytes: usize,
    /// All strings, each after its length, and the scores between them.
    bytes: Vec<u8>,
    strings: usize,
    scores: usize,
}

impl ItemBuffer {
    /// An empty buffer for a collection of this type, of up to [`WHOLE_BYTES`]. A stream needs a
    /// [`StreamBuilder`](crate::stream_form::StreamBuilder) instead.
    pub fn new(kind: ValueType) -> ItemBuffer {
        ItemBuffer::up_to(kind, WHOLE_BYTES)
    }

    pub(super) fn up_to(kind: ValueType, most_bytes: usize) -> ItemBuffer {
        ItemBuffer { kind, most_bytes, bytes: Vec::new(), strings: 0, scores: 0 }
    }

    /// The type of the collection.
    pub fn kind(&self) -> ValueType {
        self.kind
    }

    pub(super) fn is_empty(&self) -> bool {
        self.strings == 0
    }

    pub(super) fn most_bytes(&self) -> usize {
        self.most_bytes
    }

    /// Adds an element or a member. A hash takes a field and its value in turn.
    pub fn push(&mut self, string: &[u8]) -> Result<(), ItemsError> {
        if string.len() > VALUE_BYTES {
            return Err(ItemsError::StringTooLong);
        }
        if self.bytes.len() + string.len() >= self.most_bytes {
            return Err(ItemsError::TooLarge);
        }
        put_bytes(&mut self.bytes, string);
        self.strings += 1;
        Ok(())
    }

    /// Adds the digits of a number as a string.
    pub(super) fn push_integer(&mut self, number: i64) -> Result<(), ItemsError> {
        let start = self.bytes.len();
        self.bytes.push(0);
        decimal::push_i64(&mut self.bytes, number);
        self.bytes[start] = (self.bytes.len() - start - 1) as u8;
        self.strings += 1;
        if self.bytes.len() > self.most_bytes { Err(ItemsError::TooLarge) } else { Ok(()) }
    }

    /// Whether the last member of a sorted set has no score yet.
    pub(super) fn awaits_score(&self) -> bool {
        self.kind == ValueType::SortedSet && self.scores < self.strings
    }

    /// Adds the score of the last member of a sorted set.
    pub fn push_score(&mut self, score: f64) -> Result<(), ItemsError> {
        self.bytes.extend_from_slice(Item::scored(&[], &Score::new(score)).value);
        self.scores += 1;
        if score.is_nan() { Err(ItemsError::NotANumber) } else { Ok(()) }
    }

    /// The collection, in the order of its type.
    pub fn finish(self) -> Result<Collection, ItemsError> {
        if self.strings == 0 {
            return Err(ItemsError::Empty);
        }
        if self.awaits_score() || self.kind == ValueType::Hash && self.strings % 2 == 1 {
            return Err(ItemsError::Incomplete);
        }
        let item = |start: u32| self.item_at(start).0;
        let is_long = |item: Item<'_>| item.key.len() + item.value.len() > ITEM_BYTES;
        if self.bytes.len() > ITEM_BYTES && self.starts().map(item).any(is_long) {
            return Err(ItemsError::StringTooLong);
        }
        let packed = match self.kind {
            ValueType::List | ValueType::String => Collection::pack(self.kind, self.starts().map(item)),
            ValueType::Stream => return Err(ItemsError::Incomplete),
            ValueType::Hash => {
                self.distinct_starts()?;
                Collection::pack(self.kind, self.starts().map(item))
            }
            ValueType::Set => Collection::pack(self.kind, self.distinct_starts()?.into_iter().map(item)),
            ValueType::SortedSet => {
                let mut starts = self.distinct_starts()?;
                starts.sort_unstable_by(|a, b| score_order(&item(*a), &item(*b)));
                Collection::pack(self.kind, starts.into_iter().map(item))
            }
        };
        packed.ok().filter(|it| it.stored_bytes() <= self.most_bytes).ok_or(ItemsError::TooLarge)
    }

    /// Where the items begin, ordered by name. Positions are sorted, because items would take eight times the memory.
    fn distinct_starts(&self) -> Result<Vec<u32>, ItemsError> {
        // A few compressed bytes could otherwise ask for gigabytes of positions.
        if self.kind == ValueType::Set && self.strings > MANY_NAMES && self.bytes.len() < 3 * self.strings {
            return Err(ItemsError::Duplicate);
        }
        let (mut starts, name) =
            (Vec::from_iter(self.starts()), |start: &u32| self.string_at(*start as usize).0);
        match self.kind {
            ValueType::Set => starts.sort_unstable_by(|a, b| member_order(name(a), name(b))),
            _ => starts.sort_unstable_by_key(name),
        }
        let has_duplicate = starts.windows(2).any(|pair| name(&pair[0]) == name(&pair[1]));
        if has_duplicate { Err(ItemsError::Duplicate) } else { Ok(starts) }
    }

    /// Where the items begin, in the given order.
    fn starts(&self) -> impl Iterator<Item = u32> {
        let next = |start: &u32| Some(self.item_at(*start).1).filter(|end| *end < self.bytes.len());
        core::iter::successors(Some(0), move |start| next(start).map(|end| end as u32))
    }

    /// The item that begins here, and its end.
    #[inline]
    fn item_at(&self, start: u32) -> (Item<'_>, usize) {
        let (key, end) = self.string_at(start as usize);
        let (value, end) = match self.kind {
            ValueType::Hash => self.string_at(end),
            ValueType::SortedSet => (&self.bytes[end..][..size_of::<Score>()], end + size_of::<Score>()),
            ValueType::Set | ValueType::List | ValueType::Stream | ValueType::String => (&[][..], end),
        };
        (Item { key, value }, end)
    }

    #[inline]
    fn string_at(&self, start: usize) -> (&[u8], usize) {
        let (length, head) = match self.bytes[start] {
            short @ ..0x80 => (u64::from(short), 1),
            _ => front_u64(&self.bytes[start..]).expect("`push` has written the length"),
        };
        let end = start + head + length as usize;
        (&self.bytes[start + head..end], end)
    }
}
