//! Candidates: keys whose records become collectable soon. They spare a sweep, so the cost of GC
//! depends on how much was deleted, not on how much the slot holds.
//!
//! The list is in memory, bounded and inexact. It may have a key twice, or a key whose record stays. It may lack a key
//! after a restart or when it is full. Then the slot's sums show remaining garbage, and the slot is swept.

use crate::{Knob, knob, records::slot::Slot, time::hlc::Hlc};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// The memory that a candidate needs in addition to its key.
const KEY_OVERHEAD_BYTES: usize = 32;

/// While clients are served, a tick collects one key for so many bytes of the list. That halves the list in about eight seconds.
const PACED_BYTES: Knob = knob!(PACED_BYTES, 64 * 1024, 64..=256);
const LEAST_PACED_KEYS: Knob = knob!(LEAST_PACED_KEYS, 32, 1..=2);

/// The GC candidates of a shard.
#[derive(Debug, Default)]
pub(super) struct Candidates {
    /// By slot, and by the GC watermark at which the records become collectable.
    keys: BTreeMap<(Slot, Hlc), Vec<Box<[u8]>>>,
    bytes: usize,
}

impl Candidates {
    pub(super) fn has_room(&self, key: &[u8], max_bytes: usize) -> bool {
        self.bytes + key.len() + KEY_OVERHEAD_BYTES <= max_bytes
    }

    /// Adds a key that becomes collectable at the GC watermark `end`.
    pub(super) fn add(&mut self, slot: Slot, key: Box<[u8]>, end: Hlc) {
        self.bytes += key.len() + KEY_OVERHEAD_BYTES;
        self.keys.entry((slot, end)).or_default().push(key);
    }

    /// How many keys a tick must collect to keep up. Many become due at once, and to collect them at once would hold up clients.
    pub(super) fn paced_keys(&self, max_bytes: usize) -> usize {
        let is_nearly_full = self.bytes > max_bytes / 8 * 7;
        if is_nearly_full { usize::MAX } else { (self.bytes / PACED_BYTES.get()).max(LEAST_PACED_KEYS.get()) }
    }

    /// Whether the slot has a candidate.
    pub(super) fn has(&self, slot: Slot) -> bool {
        self.first(slot).is_some()
    }

    /// Whether a candidate of the slot is collectable at this GC watermark.
    pub(super) fn has_due(&self, slot: Slot, watermark: Hlc) -> bool {
        self.first(slot).is_some_and(|end| end <= watermark)
    }

    fn first(&self, slot: Slot) -> Option<Hlc> {
        self.keys
            .range((slot, Hlc::ZERO)..)
            .next()
            .filter(|((of, _), _)| *of == slot)
            .map(|((_, end), _)| *end)
    }

    /// Removes and returns a candidate of the slot that is collectable at this GC watermark.
    pub(super) fn take(&mut self, slot: Slot, watermark: Hlc) -> Option<Bytes> {
        let end = self.first(slot).filter(|end| *end <= watermark)?;
        let keys = self.keys.get_mut(&(slot, end)).expect("`first` has found it");
        let key = keys.pop().expect("empty lists are removed");
        if keys.is_empty() {
            self.keys.remove(&(slot, end));
        }
        self.bytes -= key.len() + KEY_OVERHEAD_BYTES;
        Some(Bytes::from(key))
    }

    /// Keeps only the keys of some slots.
    pub(super) fn retain(&mut self, keeps: impl Fn(Slot) -> bool) {
        for (_, keys) in self.keys.extract_if(.., |(slot, _), _| !keeps(*slot)) {
            self.bytes -= keys.iter().map(|key| key.len() + KEY_OVERHEAD_BYTES).sum::<usize>();
        }
    }

    /// Forgets all keys, because a new layout may have given their slots to other owners.
    pub(super) fn clear(&mut self) {
        *self = Candidates::default();
    }
}
