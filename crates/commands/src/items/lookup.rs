//! Finds and removes items by key or by rank. Many keys take one pass over the collection.

use crate::{
    Draft,
    collection::{Collection, Item, ValueType},
    reply::integer,
};
use alloc::{vec, vec::Vec};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

/// The item for each argument from `first` on.
pub(crate) fn find_all<'a>(collection: &'a Collection, args: &Args, first: usize) -> Vec<Option<Item<'a>>> {
    let mut found = vec![None; args.len() - first];
    if collection.is_empty() {
        return found;
    }
    let mut wanted: Vec<(&[u8], usize)> = args.iter().skip(first).zip(0..).collect();
    wanted.sort_unstable();
    let mut missing = wanted.len();
    for item in collection.iter() {
        let from = wanted.partition_point(|(key, _)| *key < item.key);
        for (_, position) in wanted[from..].iter().take_while(|(key, _)| *key == item.key) {
            found[*position] = Some(item);
            missing -= 1;
        }
        if missing == 0 {
            break;
        }
    }
    found
}

/// `HDEL`, `SREM` and `ZREM`: removes the items that the arguments after the key name, and answers their number.
pub(crate) fn remove_all(args: &Args, draft: &mut Draft, kind: ValueType) -> Result<Reply, WireError> {
    let old = draft.whole(kind)?;
    if old.is_empty() {
        return Ok(integer(0));
    }
    let new = if args.len() == 3 {
        let Some((rank, _)) = old.find(args.get(2).unwrap_or_default()) else { return Ok(integer(0)) };
        old.splice(rank..rank + 1, [])?
    } else {
        let mut keys: Vec<&[u8]> = args.iter().skip(2).collect();
        keys.sort_unstable();
        Collection::pack(kind, old.iter().filter(|item| keys.binary_search(&item.key).is_err()))?
    };
    let removed = old.len() - new.len();
    if removed > 0 {
        draft.store(new)?;
    }
    Ok(integer(removed))
}

/// The ranks from `start` to `stop`, both included, among `length` items. Negative numbers count from the end.
pub(crate) fn rank_range(start: i64, stop: i64, length: usize) -> Range<usize> {
    let length = length as i64;
    let from_front = |rank: i64| if rank < 0 { rank + length } else { rank };
    let (start, stop) = (from_front(start).max(0), from_front(stop).min(length - 1));
    if start <= stop { start as usize..stop as usize + 1 } else { 0..0 }
}
