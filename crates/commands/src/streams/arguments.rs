//! Ids, ranges and numbers in the arguments of commands on streams.

use crate::{
    compound::stream_read::{INVALID_ID, id_at},
    stream_form::StreamId,
};
use alloc::vec::Vec;
use clockwise_wire::{decimal, error::WireError, resp::Args};
use core::ops::RangeInclusive;

pub(super) type IdRange = RangeInclusive<StreamId>;

pub(super) const ALL_IDS: IdRange = StreamId::ZERO..=StreamId::MAX;

/// The ids above this one.
pub(super) fn ids_after(id: StreamId) -> IdRange {
    id.successor().map_or(StreamId::MAX..=StreamId::ZERO, |next| next..=StreamId::MAX)
}

/// The ids from this argument on, sorted and distinct.
pub(super) fn distinct_ids(args: &Args, first: usize) -> Result<Vec<StreamId>, WireError> {
    let mut ids = (first..args.len()).map(|index| id_at(args, index)).collect::<Result<Vec<_>, _>>()?;
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

/// An id, `-` or `+`. `sequence`: that of an id without one.
pub(super) fn id_or_end(text: &[u8], sequence: u64) -> Result<StreamId, WireError> {
    match text {
        b"-" => Ok(StreamId::ZERO),
        b"+" => Ok(StreamId::MAX),
        _ => StreamId::parse_or(text, sequence).ok_or(WireError::answer(INVALID_ID)),
    }
}

/// `inwards`: the step from an id that `(` excludes to the first one that counts.
fn bound(text: &[u8], sequence: u64, inwards: i128, error: &'static str) -> Result<StreamId, WireError> {
    let Some(excluded) = text.strip_prefix(b"(") else { return id_or_end(text, sequence) };
    let excluded = StreamId::parse_or(excluded, sequence).ok_or(WireError::answer(INVALID_ID))?;
    excluded.bits().checked_add_signed(inwards).map(StreamId::from_bits).ok_or(WireError::answer(error))
}

pub(super) fn start_at(args: &Args, index: usize) -> Result<StreamId, WireError> {
    bound(word(args, index), 0, 1, "ERR invalid start ID for the interval")
}

pub(super) fn range_at(args: &Args, start: usize, end: usize) -> Result<IdRange, WireError> {
    Ok(start_at(args, start)?..=bound(word(args, end), u64::MAX, -1, "ERR invalid end ID for the interval")?)
}

/// An argument, or no bytes behind the last one.
pub(super) fn word(args: &Args, index: usize) -> &[u8] {
    args.get(index).unwrap_or_default()
}

pub(super) fn integer_or(args: &Args, index: usize, error: &'static str) -> Result<i64, WireError> {
    decimal::parse_i64(word(args, index)).ok_or(WireError::answer(error))
}
