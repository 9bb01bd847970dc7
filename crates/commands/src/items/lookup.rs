//! Removes items by key, and finds the ranks that a command names.

use crate::{Draft, collection::ValueType, reply::integer};
use clockwise_wire::{
    error::WireError,
    resp::{Args, Reply},
};
use core::ops::Range;

/// `HDEL`, `SREM` and `ZREM`: removes the items that the arguments after the key name, and answers their number.
pub(crate) fn remove_all(args: &Args, draft: &mut Draft, kind: ValueType) -> Result<Reply, WireError> {
    let mut entries = draft.entries(kind)?;
    let before = entries.len();
    match args.len() {
        _ if before == 0 => {}
        3 => entries.remove(args.get(2).unwrap_or_default())?,
        _ => entries.remove_all(args.iter().skip(2).collect())?,
    }
    let removed = before - entries.len();
    if removed > 0 {
        draft.save(entries)?;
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
