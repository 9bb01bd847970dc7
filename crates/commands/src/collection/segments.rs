//! A long string as the items of a collection: one segment for each 4 KiB, in the order of a list.
//!
//! A segment need not hold the zeros at its end. Only the last one does, so that it gives the length of the string.

use super::{Collection, Item, Root, ValueType};
use crate::limits::{LONG_STRING_BYTES, SEGMENT_BYTES};
use alloc::{vec, vec::Vec};
use clockwise_core::{
    changes::{change::Entry, pages::ROOT_BIT},
    limits::STRING_BYTES,
    records::key,
};
use clockwise_wire::error::WireError;

// So the number of segments tells whether a string is within the limits.
const _: () =
    assert!(STRING_BYTES.is_multiple_of(SEGMENT_BYTES) && LONG_STRING_BYTES.is_multiple_of(SEGMENT_BYTES));

/// Fails unless a stored key may get a long string (rule R97).
pub(crate) fn check_allowed(key: &[u8]) -> Result<(), WireError> {
    if !key::is_namespaced(key) {
        Err(WireError::answer("ERR value is too long (at most 8 MiB outside a namespace)"))
    } else {
        Ok(())
    }
}

/// Whether a value is the root of a long string, or all its segments.
#[inline]
pub fn is_long_string(entry: &Entry) -> bool {
    entry.typed && entry.bytes.first().is_some_and(|first| first & !ROOT_BIT == ValueType::String as u8)
}

/// The length of a long string. `None`: the value is something else.
pub fn length_of(entry: &Entry) -> Option<usize> {
    let entry = Some(entry).filter(|entry| is_long_string(entry))?;
    Root::of(entry).map(|root| root.shown_len()).or_else(|| Collection::of(entry).map(|all| all.shown_len()))
}

/// The segments of a string.
pub fn split(string: &[u8]) -> Collection {
    split_padded(string, string.len())
}

/// The segments of a string that is extended with zeros to `length` bytes.
pub(crate) fn split_padded(string: &[u8], length: usize) -> Collection {
    let leading = length.saturating_sub(1) / SEGMENT_BYTES;
    let mut last = string.get(leading * SEGMENT_BYTES..).unwrap_or_default().to_vec();
    last.resize(length - leading * SEGMENT_BYTES, 0);
    let padded = string.chunks(SEGMENT_BYTES).map(trimmed).chain(core::iter::repeat(&[][..]));
    Collection::pack(ValueType::String, padded.take(leading).chain([&last[..]]).map(Item::member))
        .expect("a string is shorter than the largest collection")
}

/// The reverse of [`split`].
pub fn join(segments: &Collection) -> Vec<u8> {
    let mut string = vec![0; segments.shown_len()];
    for (place, segment) in string.chunks_mut(SEGMENT_BYTES).zip(segments) {
        fill(place, segment.key);
    }
    string
}

/// Copies a segment over the zeros of its place.
pub(crate) fn fill(place: &mut [u8], segment: &[u8]) {
    let length = place.len().min(segment.len());
    place[..length].copy_from_slice(&segment[..length]);
}

/// The bytes without the zeros at their end.
pub(crate) fn trimmed(mut bytes: &[u8]) -> &[u8] {
    static ZEROS: [u8; SEGMENT_BYTES] = [0; SEGMENT_BYTES];
    // Comparing blocks is much faster than looking at each byte.
    for block in [SEGMENT_BYTES, 256, 16, 1] {
        while let Some(rest) = bytes.strip_suffix(&ZEROS[..block]) {
            bytes = rest;
        }
    }
    bytes
}

/// Whether items from a client can be the segments from the rank `first` on, in a long string that has `count`.
pub(crate) fn are_well_formed(part: &Collection, first: usize, count: usize) -> bool {
    let fits = |(rank, item): (usize, Item<'_>)| {
        (usize::from(rank + 1 == count)..=SEGMENT_BYTES).contains(&item.key.len())
    };
    (STRING_BYTES / SEGMENT_BYTES + 1..=LONG_STRING_BYTES / SEGMENT_BYTES).contains(&count)
        && (first..).zip(part).all(fits)
}
