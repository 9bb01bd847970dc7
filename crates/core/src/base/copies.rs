//! Short-lived copies of records, without an allocation for each.
//!
//! Copies are slices of a buffer. A full buffer is reused if all its copies have been dropped, and stays in memory as long as one copy
//! exists. So this is not for long-lived data.

use crate::limits::COPIES_BYTES;
use bytes::{Buf, Bytes, BytesMut};
use core::ops::Range;

/// A small arena for short-lived copies.
#[derive(Debug, Default)]
pub struct Copies {
    rest: BytesMut,
}

impl Copies {
    /// Copies bytes.
    #[inline]
    pub fn of(&mut self, bytes: &[u8]) -> Bytes {
        if !self.reserve(bytes.len()) {
            return Bytes::copy_from_slice(bytes);
        }
        self.rest.extend_from_slice(bytes);
        self.rest.split().freeze()
    }

    /// Copies two parts into one.
    pub(crate) fn joined(&mut self, first: &[u8], second: &[u8]) -> Bytes {
        if !self.reserve(first.len() + second.len()) {
            return [first, second].concat().into();
        }
        self.rest.extend_from_slice(first);
        self.rest.extend_from_slice(second);
        self.rest.split().freeze()
    }

    /// Makes room in the buffer. False: so many bytes get an allocation of their own.
    #[inline(always)]
    fn reserve(&mut self, length: usize) -> bool {
        if length > self.rest.capacity() {
            if length > COPIES_BYTES.get() / 4 {
                return false;
            }
            if !self.rest.try_reclaim(COPIES_BYTES.get()) {
                self.rest = BytesMut::with_capacity(COPIES_BYTES.get());
            }
        }
        true
    }

    /// Gives up the buffer, so that values that are deleted later do not stay in it.
    pub fn release(&mut self) {
        self.rest = BytesMut::new();
    }
}

/// For bytes that may point into the arena and are kept for long: a copy that does not pin the buffer.
pub fn detached(bytes: &Bytes) -> Bytes {
    if bytes.len() > COPIES_BYTES.get() / 4 { bytes.clone() } else { Bytes::copy_from_slice(bytes) }
}

/// A part of bytes. Unlike `Bytes::slice`, this does not change a reference count.
#[inline]
pub(crate) fn narrow(mut bytes: Bytes, part: Range<usize>) -> Bytes {
    bytes.truncate(part.end);
    bytes.advance(part.start);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{vec, vec::Vec};

    #[test]
    fn copies_stay_as_they_are_while_others_come_and_go() {
        let (mut copies, mut kept) = (Copies::default(), Vec::new());
        for length in (0..2 * COPIES_BYTES.real).step_by(7) {
            let copy = copies.of(&vec![length as u8; length]);
            if length % 10 == 0 {
                kept.push((length, copy));
            }
        }
        copies.release();
        assert!(kept.iter().all(|(length, copy)| *copy == vec![*length as u8; *length]));
    }
}
