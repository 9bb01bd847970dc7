//! The value of one key while commands read and change it, one after another. Nothing is stored here.

use crate::{
    SlotDraft,
    collection::{segments, wrong_type},
    reply::error,
};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    changes::change::{Effect, Entry},
    limits::STRING_BYTES,
};
use clockwise_wire::{error::WireError, resp::Reply};
use core::cell::Cell;

/// The value of one key as a command sees and changes it. Nothing is stored before [`Draft::effect`].
#[derive(Clone, Debug, Default)]
pub struct Draft<'a> {
    /// The other keys of the slot, and the stored name of this key. `None`: the commands see this value alone.
    place: Option<(&'a SlotDraft<'a>, &'a Bytes)>,
    entry: Option<Entry>,
    existed: bool,
    changed: bool,
    /// A command has added a group or a consumer to the stream.
    pub(crate) has_new_reader: bool,
    /// Bytes that the commands have written or copied. Limits the time that one change takes.
    work: usize,
    /// Items of collections that the commands may have passed. Counts as work.
    scanned: Cell<usize>,
    random: Cell<u64>,
    wall_ms: u64,
    age_ms: u64,
    /// Whether the draft began with a stored value or its absence. The default draft only checks arguments.
    is_real: bool,
}

impl<'a> Draft<'a> {
    /// Begins with the stored value. `wall_ms`: the time at which all commands take effect, in wall-clock milliseconds.
    #[inline]
    pub fn new(stored: Option<Entry>, wall_ms: u64) -> Draft<'a> {
        Draft { existed: stored.is_some(), entry: stored, wall_ms, is_real: true, ..Draft::default() }
    }

    /// Lets commands use pages and other keys. `key`: the stored key of this value.
    #[inline]
    pub fn in_slot(self, slot: &'a SlotDraft<'a>, key: &'a Bytes) -> Draft<'a> {
        Draft { place: Some((slot, key)), ..self }
    }

    /// What [`Draft::in_slot`] has set.
    pub(crate) fn place(&self) -> Option<(&'a SlotDraft<'a>, &'a Bytes)> {
        self.place
    }

    /// Whether the result is dropped, because the command runs only to check its arguments.
    pub(crate) fn is_trial(&self) -> bool {
        !self.is_real
    }

    /// Makes random picks differ from those of other reads in the same millisecond.
    pub fn with_seed(self, seed: u64) -> Draft<'a> {
        Draft { random: Cell::new(seed), ..self }
    }

    /// The next random number. In a change the numbers depend only on the time and the value.
    pub(crate) fn random(&self) -> u64 {
        let length = self.entry().map_or(0, |entry| entry.bytes.len() as u64);
        self.random_with(self.wall_ms.rotate_left(21) ^ length)
    }

    /// The next random number, which depends only on the seed and on `salt`.
    pub(crate) fn random_with(&self, salt: u64) -> u64 {
        // SplitMix64.
        self.random.set(self.random.get().wrapping_add(0x9e37_79b9_7f4a_7c15));
        let mut bits = self.random.get() ^ salt;
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ bits >> 31
    }

    /// Sets how long ago the value was written. Only a standalone read knows the age: scripts see 0.
    pub fn with_age_ms(self, age_ms: u64) -> Draft<'a> {
        Draft { age_ms, ..self }
    }

    /// The value with its expiry. `None`: the key does not exist.
    pub(crate) fn entry(&self) -> Option<&Entry> {
        self.entry.as_ref()
    }

    /// Whether the commands so far have created the key.
    pub(crate) fn is_created(&self) -> bool {
        self.exists() && !self.existed
    }

    /// Whether the key has a value of any type.
    pub(crate) fn exists(&self) -> bool {
        self.entry.is_some()
    }

    /// See [`Entry::has_siblings`].
    #[inline]
    pub(crate) fn has_siblings(&self) -> bool {
        self.entry().is_some_and(|entry| entry.has_siblings)
    }

    /// Replaces the note that the value has changed, to see whether one command changes it.
    pub(crate) fn swap_changed(&mut self, changed: bool) -> bool {
        core::mem::replace(&mut self.changed, changed)
    }

    /// The string. `None`: the key does not exist, or holds a collection or a long string.
    pub(crate) fn value(&self) -> Option<&Bytes> {
        self.string().ok()?
    }

    /// The string if it is one value, or `WRONGTYPE`. `None`: the key does not exist.
    #[inline]
    pub(crate) fn string(&self) -> Result<Option<&Bytes>, WireError> {
        match self.entry() {
            Some(entry) if entry.typed => Err(wrong_type()),
            entry => Ok(entry.map(|entry| &entry.bytes)),
        }
    }

    /// Whether the value is a string that is too long for [`Draft::string`].
    #[inline]
    pub(crate) fn has_long_string(&self) -> bool {
        self.entry().is_some_and(segments::is_long_string)
    }

    /// Whether the key has a long string, or may get one.
    pub(crate) fn takes_long_string(&self) -> bool {
        self.has_long_string() || self.place.is_some_and(|(_, key)| segments::check_allowed(key).is_ok())
    }

    /// Counts items that a command passes as work.
    #[inline]
    pub(crate) fn count_scanned(&self, items: usize) {
        self.scanned.set(self.scanned.get() + items);
    }

    /// `None`: the key does not exist, or does not expire.
    pub(crate) fn expires_ms(&self) -> Option<u64> {
        self.entry()?.expires_ms
    }

    pub(crate) fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    pub(crate) fn age_ms(&self) -> u64 {
        self.age_ms
    }

    /// Counts work that no other method of the draft sees.
    pub(crate) fn charge(&mut self, work: usize) {
        self.work += work;
    }

    /// All work so far.
    pub(crate) fn work(&self) -> usize {
        self.work + self.scanned.get()
    }

    /// Gives up the borrowed slot.
    pub(crate) fn park(self) -> ParkedDraft {
        let (work, random) = (self.work(), self.random.get());
        ParkedDraft { entry: self.entry, existed: self.existed, changed: self.changed, work, random }
    }

    /// Replaces the value and its expiry.
    pub(crate) fn set(&mut self, bytes: Bytes, expires_ms: Option<u64>) {
        self.put(Entry::string(bytes, expires_ms));
    }

    /// Like [`Draft::set`], for a value of any type.
    pub(crate) fn put(&mut self, entry: Entry) {
        self.work += entry.bytes.len();
        self.replace(entry);
    }

    /// Changes the expiry of a key that exists.
    pub(crate) fn set_expiry(&mut self, expires_ms: Option<u64>) {
        if let Some(entry) = self.entry.take() {
            self.replace(Entry { expires_ms, ..entry });
        }
    }

    /// Replaces the value without counting its bytes as work. An expiry in the past deletes the key.
    pub(crate) fn replace(&mut self, entry: Entry) {
        self.changed = true;
        self.entry = entry.expires_ms.is_none_or(|at_ms| at_ms > self.wall_ms).then_some(entry);
    }

    /// Deletes the key. Returns whether it existed.
    pub(crate) fn delete(&mut self) -> bool {
        let existed = self.entry.take().is_some();
        self.changed |= existed;
        existed
    }

    /// Deletes the key. That counts as a write even if the key is absent.
    pub(crate) fn erase(&mut self) {
        (self.entry, self.changed) = (None, true);
    }

    /// Edits the value in place, so that many edits of a long value copy it only once. The value is first padded with zeros
    /// to `least_bytes`. `edit` writes about `written_bytes`, and returns the reply and whether it changed anything.
    pub(crate) fn edit(
        &mut self,
        least_bytes: usize,
        written_bytes: usize,
        edit: impl FnOnce(&mut [u8]) -> (Reply, bool),
    ) -> Reply {
        if least_bytes > STRING_BYTES {
            return error(TOO_LONG);
        }
        let (existed, expires_ms) = (self.entry.is_some(), self.expires_ms());
        let bytes = self.entry.take().map(|entry| entry.bytes).unwrap_or_default();
        // The store or an earlier reply may share the value.
        let mut bytes = bytes.try_into_mut().unwrap_or_else(|shared| {
            self.work += shared.len();
            BytesMut::from(&shared[..])
        });
        let growth = least_bytes.saturating_sub(bytes.len());
        bytes.resize(bytes.len() + growth, 0);
        let (reply, differs) = edit(&mut bytes);
        let changed = differs || growth > 0;
        self.work += growth.max(written_bytes);
        self.changed |= changed;
        self.entry = (existed || changed).then(|| Entry::string(bytes.freeze(), expires_ms));
        reply
    }

    /// What all commands together do to the stored value.
    #[inline]
    pub fn effect(self) -> Effect {
        match self.entry {
            _ if !self.changed => Effect::None,
            Some(entry) => Effect::Set(entry),
            // Also if the commands have created the key: clients that watch it must notice.
            None => Effect::Delete,
        }
    }
}

/// A [`Draft`] between two commands of a script.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParkedDraft {
    entry: Option<Entry>,
    existed: bool,
    changed: bool,
    work: usize,
    random: u64,
}

impl ParkedDraft {
    pub(crate) fn new(stored: Option<Entry>) -> ParkedDraft {
        Draft::new(stored, 0).park()
    }

    pub(crate) fn resume<'a>(self, wall_ms: u64) -> Draft<'a> {
        let ParkedDraft { entry, existed, changed, work, random } = self;
        Draft { existed, changed, work, ..Draft::new(entry, wall_ms).with_seed(random) }
    }
}

pub(crate) const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
