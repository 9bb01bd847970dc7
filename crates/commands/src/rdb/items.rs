//! Gathers the items of a collection that comes from outside, in any order and without a trusted count.

use crate::collection::{Collection, Item, Score, ValueType};
use alloc::vec::Vec;
use clockwise_core::limits::VALUE_BYTES;
use clockwise_wire::decimal;

/// Why items form no collection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ItemsError {
    /// The collection would have more than [`VALUE_BYTES`].
    TooLarge,
    /// There is no item.
    Empty,
    /// The last field has no value, or the last member no score.
    Incomplete,
    /// A field or a member is there twice.
    Duplicate,
    /// A score is NaN.
    NotANumber,
}

/// The strings and scores of one collection. Refuses more as soon as they cannot fit into a value.
#[derive(Debug)]
pub struct ItemBuffer {
    kind: ValueType,
    /// All strings, one after another.
    bytes: Vec<u8>,
    /// Where each string ends.
    ends: Vec<u32>,
    scores: Vec<Score>,
}

impl ItemBuffer {
    /// An empty buffer for a collection of this type.
    pub fn new(kind: ValueType) -> ItemBuffer {
        ItemBuffer { kind, bytes: Vec::new(), ends: Vec::new(), scores: Vec::new() }
    }

    /// The type of the collection.
    pub fn kind(&self) -> ValueType {
        self.kind
    }

    /// Adds an element or a member. A hash takes a field and its value in turn.
    pub fn push(&mut self, string: &[u8]) -> Result<(), ItemsError> {
        if string.len() > VALUE_BYTES {
            return Err(ItemsError::TooLarge);
        }
        self.bytes.extend_from_slice(string);
        self.end_string()
    }

    /// Adds the digits of a number as a string.
    pub(super) fn push_integer(&mut self, number: i64) -> Result<(), ItemsError> {
        decimal::push_i64(&mut self.bytes, number);
        self.end_string()
    }

    fn end_string(&mut self) -> Result<(), ItemsError> {
        self.ends.push(self.bytes.len() as u32);
        // A stored string has a length of at least one byte.
        let least_bytes = self.bytes.len() + self.ends.len() + size_of_val(&self.scores[..]);
        if least_bytes > VALUE_BYTES { Err(ItemsError::TooLarge) } else { Ok(()) }
    }

    /// Whether the last member of a sorted set has no score yet.
    pub(super) fn awaits_score(&self) -> bool {
        self.kind == ValueType::SortedSet && self.scores.len() < self.ends.len()
    }

    /// Adds the score of the last member of a sorted set.
    pub fn push_score(&mut self, score: f64) -> Result<(), ItemsError> {
        self.scores.push(Score::new(score));
        if score.is_nan() { Err(ItemsError::NotANumber) } else { Ok(()) }
    }

    /// The collection, in the order of its type.
    pub fn finish(self) -> Result<Collection, ItemsError> {
        if self.ends.is_empty() {
            return Err(ItemsError::Empty);
        }
        if self.awaits_score() || self.kind == ValueType::Hash && self.ends.len() % 2 == 1 {
            return Err(ItemsError::Incomplete);
        }
        let in_given_order = Collection::pack(self.kind, self.items()).map_err(|_| ItemsError::TooLarge)?;
        if self.kind == ValueType::List {
            return Ok(in_given_order);
        }
        Collection::from_unordered(self.kind, self.items().collect()).map_err(|_| ItemsError::Duplicate)
    }

    fn items(&self) -> impl Iterator<Item = Item<'_>> {
        let (mut start, mut scores) = (0, self.scores.iter());
        let mut strings = self.ends.iter().map(move |end| {
            let end = *end as usize;
            &self.bytes[core::mem::replace(&mut start, end)..end]
        });
        core::iter::from_fn(move || {
            let key = strings.next()?;
            Some(match self.kind {
                ValueType::Hash => Item { key, value: strings.next()? },
                ValueType::SortedSet => Item::scored(key, scores.next()?),
                ValueType::Set | ValueType::List | ValueType::String => Item::member(key),
            })
        })
    }
}
