//! `OBJECT ENCODING`: how Redis 7.0 with its default settings would keep a value that is written at once.

use crate::collection::{Collection, Item, Root, ValueType};
use clockwise_core::changes::change::Entry;
use clockwise_wire::decimal;

/// The longest value that Redis stores together with its header.
const EMBEDDED_BYTES: usize = 44;
/// The most fields of a hash, and members of a sorted set, in a listpack, ...
const LISTPACK_FIELDS: usize = 512;
const LISTPACK_MEMBERS: usize = 128;
/// ... and the longest string in one.
const LISTPACK_STRING_BYTES: usize = 64;
const INTSET_MEMBERS: usize = 512;

pub(super) fn name(entry: &Entry) -> &'static str {
    if let Some(root) = Root::of(entry) {
        return large_name(root.kind());
    }
    let Some(collection) = Collection::of(entry) else {
        return match decimal::parse_i64(&entry.bytes) {
            Some(_) => "int",
            None if entry.bytes.len() <= EMBEDDED_BYTES => "embstr",
            None => "raw",
        };
    };
    let fits =
        |most: usize, test: fn(Item<'_>) -> bool| collection.len() <= most && collection.iter().all(test);
    let is_short = |item: Item<'_>| item.key.len().max(item.value.len()) <= LISTPACK_STRING_BYTES;
    match collection.kind() {
        ValueType::Hash if fits(LISTPACK_FIELDS, is_short) => "listpack",
        ValueType::Set if fits(INTSET_MEMBERS, |item| decimal::parse_i64(item.key).is_some()) => "intset",
        ValueType::SortedSet if fits(LISTPACK_MEMBERS, is_short) => "listpack",
        kind => large_name(kind),
    }
}

fn large_name(kind: ValueType) -> &'static str {
    match kind {
        ValueType::Hash | ValueType::Set => "hashtable",
        ValueType::SortedSet => "skiplist",
        ValueType::Stream => "stream",
        ValueType::List => "quicklist",
        ValueType::String => "raw",
    }
}
