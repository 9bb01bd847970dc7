//! Keys whose records may soon be collected. Their slots need not be read through, so the cost of a collection depends
//! on how much was deleted, not on how much the slot holds.
//!
//! The list is in memory, bounded and inexact. A key may be in it twice, or although its record stays. A key may be
//! missing after a restart or for lack of room. Then the sums of the slot show that something is left, and the slot is
//! read through.

use crate::{hlc::Hlc, slot::Slot};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// What a listed key takes in addition to its own bytes.
const KEY_OVERHEAD_BYTES: usize = 32;

/// The listed keys of a shard.
#[derive(Debug, Default)]
pub(super) struct Listed {
    /// By slot, and by the GC watermark at which the records may go.
    keys: BTreeMap<(Slot, Hlc), Vec<Box<[u8]>>>,
    bytes: usize,
}

impl Listed {
    /// Lists a key whose record may go when the GC watermark reaches `end`, if there is room.
    pub(super) fn note(&mut self, slot: Slot, key: Box<[u8]>, end: Hlc, most_bytes: usize) {
        let bytes = key.len() + KEY_OVERHEAD_BYTES;
        if self.bytes + bytes <= most_bytes {
            self.bytes += bytes;
            self.keys.entry((slot, end)).or_default().push(key);
        }
    }

    /// Whether any key of the slot is listed.
    pub(super) fn has(&self, slot: Slot) -> bool {
        self.first(slot).is_some()
    }

    /// Whether a listed key of the slot may go at this GC watermark.
    pub(super) fn has_before(&self, slot: Slot, collect: Hlc) -> bool {
        self.first(slot).is_some_and(|end| end <= collect)
    }

    fn first(&self, slot: Slot) -> Option<Hlc> {
        self.keys
            .range((slot, Hlc::ZERO)..)
            .next()
            .filter(|((of, _), _)| *of == slot)
            .map(|((_, end), _)| *end)
    }

    /// Removes and returns the next key of the slot that may go at this GC watermark.
    pub(super) fn take(&mut self, slot: Slot, collect: Hlc) -> Option<Bytes> {
        let end = self.first(slot).filter(|end| *end <= collect)?;
        let keys = self.keys.get_mut(&(slot, end))?;
        let key = keys.pop();
        if keys.is_empty() {
            self.keys.remove(&(slot, end));
        }
        let key = key?;
        self.bytes -= key.len() + KEY_OVERHEAD_BYTES;
        Some(Bytes::from(key))
    }

    /// Forgets all keys, because a new layout may have given their slots to other owners.
    pub(super) fn clear(&mut self) {
        *self = Listed::default();
    }
}
