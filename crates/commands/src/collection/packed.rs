//! The stored form of a collection: `type · count · item …`; see `docs/internals/formats/collections.md`. Items are searched from the front.

use super::{STREAM_HEAD_KEY, Score, ValueType, member_order, member_sort_key};
use crate::limits::{ITEM_BYTES, SEGMENT_BYTES, WHOLE_BYTES};
use alloc::{format, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::varint::{front_u64, put_bytes, put_u64},
    changes::change::Entry,
    limits::VALUE_BYTES,
};
use clockwise_wire::{error::WireError, resp::Reply};
use core::{cmp::Ordering, ops::Range};

/// The type byte, and a count of up to five bytes.
const HEAD_BYTES: usize = 6;

/// One field of a hash, one member of a set or sorted set, or one element of a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Item<'a> {
    /// The field, member or element.
    pub key: &'a [u8],
    /// The value of a field, or the [`Score`] of a member. Otherwise empty.
    pub value: &'a [u8],
}

impl<'a> Item<'a> {
    /// A member of a set, or an element of a list.
    pub fn member(key: &'a [u8]) -> Item<'a> {
        Item { key, value: &[] }
    }

    /// A member of a sorted set.
    pub fn scored(key: &'a [u8], score: &'a Score) -> Item<'a> {
        Item { key, value: &score.0 }
    }

    /// The score of a member of a sorted set. A member of a set counts as 1, as in `ZUNION`.
    #[inline]
    pub fn score(&self) -> f64 {
        self.value.try_into().map_or(1.0, f64::from_le_bytes)
    }

    fn put(&self, kind: ValueType, out: &mut Vec<u8>) {
        put_bytes(out, self.key);
        match kind {
            ValueType::Hash | ValueType::Stream => put_bytes(out, self.value),
            ValueType::SortedSet => out.extend_from_slice(&self.score().to_le_bytes()),
            ValueType::Set | ValueType::List | ValueType::String => {}
        }
    }
}

/// The order of a sorted set: by score, then by the bytes of the member. 0 and −0 are the same score.
pub fn score_order(a: &Item<'_>, b: &Item<'_>) -> Ordering {
    (a.score() + 0.0).total_cmp(&(b.score() + 0.0)).then_with(|| a.key.cmp(b.key))
}

/// The items of a collection, in its order. Malformed bytes end the iteration.
#[derive(Clone, Debug)]
pub struct Items<'a> {
    kind: ValueType,
    rest: &'a [u8],
}

impl<'a> Items<'a> {
    #[inline(always)]
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let (length, head) = match *self.rest {
            [short @ ..0x80, ..] => (u64::from(short), 1),
            _ => front_u64(self.rest)?,
        };
        self.rest = self.rest.get(head..)?;
        self.rest.split_off(..usize::try_from(length).ok()?)
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        let key = self.bytes()?;
        let value = match self.kind {
            ValueType::Hash | ValueType::Stream => self.bytes()?,
            ValueType::SortedSet => self.rest.split_off(..size_of::<Score>())?,
            ValueType::Set | ValueType::List | ValueType::String => &[],
        };
        Some(Item { key, value })
    }
}

/// A hash, set, sorted set, list or stream. Clones share the bytes; a change makes a new collection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Collection {
    kind: ValueType,
    len: usize,
    /// The whole stored value.
    bytes: Bytes,
    /// Where the first item begins.
    start: usize,
}

impl Collection {
    /// What a missing key counts as. An empty collection is never stored.
    pub fn empty(kind: ValueType) -> Collection {
        Collection { kind, len: 0, bytes: Bytes::new(), start: 0 }
    }

    /// The collection in a value. `None`: the value is a plain string, or a [`Root`](super::Root).
    #[inline]
    pub fn of(entry: &Entry) -> Option<Collection> {
        let kind = Some(ValueType::of(entry))
            .filter(|kind| entry.typed && entry.bytes.first() == Some(&(*kind as u8)))?;
        let (len, head) = front_u64(entry.bytes.get(1..)?)?;
        // Callers reserve memory by the count, and each item takes at least one byte.
        let len = usize::try_from(len).ok()?.min(entry.bytes.len());
        Some(Collection { kind, len, bytes: entry.bytes.clone(), start: 1 + head })
    }

    /// A collection of items that are in the order of its type, and distinct unless they form a list.
    pub fn pack<'a>(
        kind: ValueType,
        items: impl IntoIterator<Item = Item<'a>>,
    ) -> Result<Collection, WireError> {
        Collection::empty(kind).splice(0..0, items)
    }

    /// A collection of items from outside. Sorts them, and refuses duplicates and NaN.
    pub fn from_unordered(kind: ValueType, mut items: Vec<Item<'_>>) -> Result<Collection, WireError> {
        if kind == ValueType::SortedSet && items.iter().any(|item| item.score().is_nan()) {
            return Err(WireError::answer("ERR a score is not a number (NaN)"));
        }
        if kind != ValueType::List {
            let mut keys: Vec<&[u8]> = items.iter().map(|item| item.key).collect();
            keys.sort_unstable();
            if keys.windows(2).any(|pair| pair[0] == pair[1]) {
                return Err(answer(format!("ERR the {} has a field or member twice", kind.name())));
            }
        }
        match kind {
            ValueType::Set => items.sort_unstable_by(|a, b| member_order(a.key, b.key)),
            ValueType::SortedSet => items.sort_unstable_by(score_order),
            ValueType::Stream => items.sort_unstable_by_key(|item| item.key),
            ValueType::Hash | ValueType::List | ValueType::String => {}
        }
        Collection::pack(kind, items)
    }

    /// The type.
    pub fn kind(&self) -> ValueType {
        self.kind
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.len
    }

    /// The length that clients see. Of a stream, only the entries count, and of a string the bytes.
    pub fn shown_len(&self) -> usize {
        match self.kind {
            ValueType::Stream => self.iter().take_while(|item| item.key < STREAM_HEAD_KEY).count(),
            ValueType::String => {
                self.iter().enumerate().last().map_or(0, |(rank, last)| rank * SEGMENT_BYTES + last.key.len())
            }
            _ => self.len,
        }
    }

    /// Whether there is no item.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The length of the stored value.
    pub fn stored_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The items in order.
    #[inline]
    pub fn iter(&self) -> Items<'_> {
        Items { kind: self.kind, rest: &self.bytes[self.start..] }
    }

    /// Where each item begins, for [`Collection::item_at`].
    pub(crate) fn offsets(&self) -> Vec<u32> {
        let (mut items, mut offsets) = (self.iter(), Vec::with_capacity(self.len));
        while let (left, Some(_)) = (items.rest.len(), items.next()) {
            offsets.push((self.bytes.len() - left) as u32);
        }
        offsets
    }

    pub(crate) fn item_at(&self, offset: u32) -> Option<Item<'_>> {
        Items { kind: self.kind, rest: self.bytes.get(offset as usize..)? }.next()
    }

    /// The first item with this key, and its rank.
    #[inline]
    pub fn find(&self, key: &[u8]) -> Option<(usize, Item<'_>)> {
        self.iter().enumerate().find(|(_, item)| item.key == key)
    }

    /// A reply with these bytes. A part of this collection is not copied.
    #[inline]
    pub fn bulk(&self, part: &[u8]) -> Reply {
        let is_own = self.bytes.as_ptr_range().contains(&part.as_ptr());
        Reply::Bulk(if is_own { self.bytes.slice_ref(part) } else { Bytes::copy_from_slice(part) })
    }

    /// The collection with `items` in place of the items with these ranks. The caller keeps the order of the type.
    pub fn splice<'a>(
        &self,
        ranks: Range<usize>,
        items: impl IntoIterator<Item = Item<'a>>,
    ) -> Result<Collection, WireError> {
        let ranks = ranks.start.min(self.len)..ranks.end.max(ranks.start).min(self.len);
        let (before, after) = self.around(&ranks);
        // The head is written last, directly before the items, because its length depends on the count.
        let mut out = Vec::with_capacity(HEAD_BYTES + before.len() + after.len() + 128);
        out.extend_from_slice(&[0; HEAD_BYTES]);
        out.extend_from_slice(before);
        let mut len = self.len - ranks.len();
        for item in items {
            if item.key.len() + item.value.len() > ITEM_BYTES {
                return Err(item_too_large());
            }
            item.put(self.kind, &mut out);
            len += 1;
            if out.len() + after.len() > HEAD_BYTES + WHOLE_BYTES {
                return Err(beyond_memory(self.kind));
            }
        }
        out.extend_from_slice(after);
        Ok(Collection::finish(self.kind, len, out))
    }

    /// `out`: room for the head, and the items.
    #[inline]
    fn finish(kind: ValueType, len: usize, mut out: Vec<u8>) -> Collection {
        let end = out.len();
        out.push(kind as u8);
        put_u64(&mut out, len as u64);
        let start = out.len() - end;
        out.copy_within(end.., HEAD_BYTES - start);
        Collection { kind, len, bytes: Bytes::from(out).slice(HEAD_BYTES - start..end), start }
    }

    /// A collection of `len` items that are in their packed form.
    pub(crate) fn of_packed(kind: ValueType, len: usize, items: &[u8]) -> Collection {
        let mut out = Collection::buffer(items.len());
        out.extend_from_slice(items);
        Collection::finish(kind, len, out)
    }

    fn buffer(item_bytes: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(2 * HEAD_BYTES + item_bytes);
        out.extend_from_slice(&[0; HEAD_BYTES]);
        out
    }

    /// The items with the given ranks of each collection, one after another.
    pub(crate) fn join<'a>(
        kind: ValueType,
        parts: impl Iterator<Item = (&'a Collection, Range<usize>)>,
    ) -> Collection {
        let (mut len, mut pieces) = (0, Vec::new());
        for (part, ranks) in parts {
            let ranks = ranks.start..ranks.end.min(part.len);
            if !ranks.is_empty() {
                let (before, after) = part.around(&ranks);
                pieces.push(&part.bytes[part.start + before.len()..part.bytes.len() - after.len()]);
                len += ranks.len();
            }
        }
        let mut out = Collection::buffer(pieces.iter().map(|piece| piece.len()).sum());
        pieces.into_iter().for_each(|piece| out.extend_from_slice(piece));
        Collection::finish(kind, len, out)
    }

    /// The reverse of [`Collection::pieces`]. `None`: there is no piece, or their types differ.
    pub fn concat(pieces: &[Collection]) -> Option<Collection> {
        let kind =
            Some(pieces.first()?.kind).filter(|kind| pieces.iter().all(|piece| piece.kind == *kind))?;
        Some(Collection::join(kind, pieces.iter().map(|piece| (piece, 0..piece.len))))
    }

    /// The collection without the items with these ascending ranks.
    pub(crate) fn without(&self, ranks: impl Iterator<Item = usize>) -> Result<Collection, WireError> {
        if let (1, Some(1)) = ranks.size_hint() {
            let rank = ranks.last().unwrap_or_default();
            return self.splice(rank..rank + 1, []);
        }
        let mut ranks = ranks.peekable();
        let kept = self.iter().enumerate().filter(|(rank, _)| ranks.next_if_eq(rank).is_none());
        Collection::pack(self.kind, kept.map(|(_, item)| item))
    }

    /// The items in parts of about `even_bytes`. Only a part with one item has more than `most_bytes`.
    pub fn pieces(&self, even_bytes: usize, most_bytes: usize) -> Vec<Collection> {
        let (mut pieces, mut items) = (Vec::new(), self.iter());
        loop {
            let (all, mut len, mut bytes) = (items.rest, 0, 0);
            while bytes < even_bytes && items.next().is_some() {
                let with_next = all.len() - items.rest.len();
                if len > 0 && with_next > most_bytes {
                    break;
                }
                (len, bytes) = (len + 1, with_next);
            }
            if len == 0 {
                return pieces;
            }
            pieces.push(Collection::of_packed(self.kind, len, &all[..bytes]));
            items.rest = &all[bytes..];
        }
    }

    /// The same items in the order of a sort key, and then of their own keys.
    pub(super) fn sorted_by<'a, K: Ord>(&'a self, key: impl Fn(&Item<'a>) -> K) -> Collection {
        if self.iter().is_sorted_by_key(|item| (key(&item), item.key)) {
            return self.clone();
        }
        // The sort moves ranges of bytes, which have a quarter of the size of an item.
        let (mut items, mut places) = (self.iter(), Vec::with_capacity(self.len));
        let offset = |items: &Items<'_>| (self.bytes.len() - items.rest.len()) as u32;
        while let (start, Some(item)) = (offset(&items), items.next()) {
            places.push((key(&item), start..offset(&items)));
        }
        let own_key = |range: &Range<u32>| self.item_at(range.start).map(|item| item.key);
        places.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| own_key(&a.1).cmp(&own_key(&b.1))));
        let mut out = Collection::buffer(self.item_bytes());
        for (_, range) in &places {
            out.extend_from_slice(&self.bytes[range.start as usize..range.end as usize]);
        }
        Collection::finish(self.kind, places.len(), out)
    }

    /// Sorts the members of a set that come from pages. Other types stay as they are.
    pub(crate) fn in_member_order(self) -> Collection {
        if self.kind == ValueType::Set { self.sorted_by(|item| member_sort_key(item.key)) } else { self }
    }

    pub(crate) fn to_vec(&self) -> Vec<Item<'_>> {
        let mut items = Vec::with_capacity(self.len);
        items.extend(self.iter());
        items
    }

    /// The length of the items without the head.
    pub fn item_bytes(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub(super) fn stored(&self) -> &[u8] {
        &self.bytes
    }

    /// The bytes of the items before and after these ranks.
    fn around(&self, ranks: &Range<usize>) -> (&[u8], &[u8]) {
        let mut items = self.iter();
        let all = items.rest;
        if ranks.start == self.len {
            return (all, &[]);
        }
        items.by_ref().take(ranks.start).for_each(drop);
        let before = &all[..all.len() - items.rest.len()];
        if ranks.end == self.len {
            return (before, &[]);
        }
        items.by_ref().take(ranks.len()).for_each(drop);
        (before, items.rest)
    }

    /// The value to store. The collection must not be empty, nor longer than [`VALUE_BYTES`].
    pub fn into_entry(self, expires_ms: Option<u64>) -> Entry {
        Entry::new(self.bytes, expires_ms, true)
    }
}

impl<'a> IntoIterator for &'a Collection {
    type Item = Item<'a>;
    type IntoIter = Items<'a>;

    fn into_iter(self) -> Items<'a> {
        self.iter()
    }
}

#[cold]
pub(super) fn beyond_memory(kind: ValueType) -> WireError {
    let (name, most) = (kind.name(), WHOLE_BYTES >> 20);
    answer(format!("ERR the {name} exceeds the limit of {most} MiB for a command on a whole collection"))
}

/// Fails for an item that [`Collection::splice`] would refuse.
pub(super) fn check_items(items: &[Item<'_>]) -> Result<(), WireError> {
    let fit = items.iter().all(|item| item.key.len() + item.value.len() <= ITEM_BYTES);
    if fit { Ok(()) } else { Err(item_too_large()) }
}

#[cold]
fn item_too_large() -> WireError {
    let most = VALUE_BYTES >> 20;
    answer(format!(
        "ERR an element, a member, or a field with its value would exceed the limit of {most} MiB ({ITEM_BYTES} bytes); \
         nothing was applied"
    ))
}

#[cold]
fn answer(text: String) -> WireError {
    WireError::Answer(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn the_bytes_of_collections_are_golden() {
        let (low, high) = (Score::new(-2.0), Score::new(1.5));
        let members = || vec![Item::member(b"b"), Item::member(b"10"), Item::member(b"9")];
        let cases: [(_, _, &[u8]); 4] = [
            (ValueType::Hash, vec![Item { key: b"f", value: b"vw" }], b"\x01\x01\x01f\x02vw"),
            (ValueType::Set, members(), b"\x02\x03\x019\x0210\x01b"),
            (
                ValueType::SortedSet,
                vec![Item::scored(b"a", &high), Item::scored(b"b", &low)],
                b"\x03\x02\x01b\0\0\0\0\0\0\0\xc0\x01a\0\0\0\0\0\0\xf8\x3f",
            ),
            (ValueType::List, members(), b"\x04\x03\x01b\x0210\x019"),
        ];
        for (kind, items, bytes) in cases {
            let collection = Collection::from_unordered(kind, items).unwrap();
            let entry = collection.clone().into_entry(None);
            assert_eq!(entry.bytes, bytes);
            assert_eq!(Collection::of(&entry), Some(collection));
        }
    }

    #[test]
    fn splices_agree_with_a_vector() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut model, mut list) = (Vec::<Vec<u8>>::new(), Collection::empty(ValueType::List));
        for _ in 0..500 {
            let start = random.usize(..=model.len());
            let ranks = start..random.usize(start..=model.len().min(start + 2));
            let new: Vec<_> =
                (0..random.usize(..4)).map(|_| vec![random.u8(..); random.usize(..200)]).collect();
            list = list.splice(ranks.clone(), new.iter().map(|key| Item::member(key))).unwrap();
            model.splice(ranks, new);
            list = Collection::of(&list.into_entry(None)).unwrap();
            assert_eq!(list.len(), model.len());
            assert!(list.iter().map(|item| item.key).eq(model.iter().map(Vec::as_slice)));
        }
    }

    #[test]
    fn items_with_the_same_sort_key_are_ordered_by_their_own_keys() {
        let (mut random, value) = (fastrand::Rng::with_seed(1), [7; 200]);
        let keys = Vec::from_iter((0..300u16).map(u16::to_le_bytes));
        let mut items =
            Vec::from_iter(keys.iter().map(|key| Item { key, value: &value[random.usize(..200)..] }));
        let sort_key = |item: &Item<'_>| item.value.len() % 3;
        let sorted = Collection::pack(ValueType::Hash, items.clone()).unwrap().sorted_by(sort_key);
        items.sort_by_key(|item| (sort_key(item), item.key));
        assert_eq!(sorted, Collection::pack(ValueType::Hash, items).unwrap());
        assert_eq!(sorted.sorted_by(sort_key), sorted);
    }

    #[test]
    fn the_limit_of_an_item_is_exact() {
        let value = vec![0; ITEM_BYTES];
        let pack = |key| Collection::pack(ValueType::Hash, [Item { key, value: &value }]);
        assert!(pack(b"").unwrap().stored_bytes() <= VALUE_BYTES);
        assert!(pack(b"f").unwrap_err().text().contains("8 MiB"));
    }
}
