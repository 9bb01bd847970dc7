//! The value of one key while commands read and change it, one after another. Nothing is stored here.

use crate::{limits::DRAFT_BYTES, reply::error};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    change::{Effect, Entry},
    limits::VALUE_BYTES,
};
use clockwise_wire::resp::Reply;

/// The value of one key as a command sees and changes it. Nothing is stored before [`Draft::effect`].
#[derive(Clone, Debug, Default)]
pub struct Draft {
    entry: Option<Entry>,
    existed: bool,
    changed: bool,
    /// Bytes that the commands have written or copied. Limits the time that one change takes.
    work: usize,
    wall_ms: u64,
    age_ms: u64,
}

impl Draft {
    /// Begins with the stored value. `wall_ms`: the time at which all commands take effect, in wall-clock milliseconds.
    #[inline]
    pub fn new(stored: Option<Entry>, wall_ms: u64) -> Draft {
        Draft { existed: stored.is_some(), entry: stored, changed: false, work: 0, wall_ms, age_ms: 0 }
    }

    /// Sets how long ago the value was written. Only a standalone read knows the age: scripts see 0.
    pub fn with_age_ms(self, age_ms: u64) -> Draft {
        Draft { age_ms, ..self }
    }

    /// The value with its expiry. `None`: the key does not exist.
    pub(crate) fn entry(&self) -> Option<&Entry> {
        self.entry.as_ref()
    }

    /// The value. `None`: the key does not exist.
    pub(crate) fn value(&self) -> Option<&Bytes> {
        self.entry().map(|entry| &entry.bytes)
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

    /// Whether the commands together have written too much. If so, none of their writes may be stored.
    pub(crate) fn is_too_large(&self) -> bool {
        self.work > DRAFT_BYTES
    }

    /// Replaces the value and its expiry.
    pub(crate) fn set(&mut self, bytes: Bytes, expires_ms: Option<u64>) {
        self.work += bytes.len();
        self.replace(Entry { bytes, expires_ms });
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

    /// Edits the value in place, so that many edits of a long value copy it only once. The value is first padded with zeros
    /// to `least_bytes`. `edit` writes about `written_bytes`, and returns the reply and whether it changed anything.
    pub(crate) fn edit(
        &mut self,
        least_bytes: usize,
        written_bytes: usize,
        edit: impl FnOnce(&mut [u8]) -> (Reply, bool),
    ) -> Reply {
        if least_bytes > VALUE_BYTES {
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
        self.entry = (existed || changed).then(|| Entry { bytes: bytes.freeze(), expires_ms });
        reply
    }

    /// What all commands together do to the stored value.
    #[inline]
    pub fn effect(self) -> Effect {
        match self.entry {
            _ if !self.changed => Effect::None,
            Some(entry) => Effect::Set(entry),
            None if self.existed => Effect::Delete,
            None => Effect::None,
        }
    }
}

pub(crate) const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
