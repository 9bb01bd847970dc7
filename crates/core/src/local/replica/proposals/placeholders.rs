//! Placeholders for the values that a batch deletes or replaces without reading them (rule R89).
//!
//! A placeholder has the length of its value, so sizes stay right, and digests do not cover values. All placeholders share one buffer.

use crate::{
    Knob,
    changes::pages::generation_of,
    knob,
    limits::VALUE_BYTES,
    local::replica::Current,
    records::version::{Record, Value},
};
use bytes::Bytes;

/// A shorter record stays whole. At this size, a batch with the maximum number of keys still fits into its budget.
const WHOLE_BYTES: Knob = knob!(WHOLE_BYTES, 256, 64..=128);

/// How much a reader of a record needs its value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ValueNeed {
    /// It has no memory left for the value.
    Unwanted,
    /// A placeholder is enough.
    Optional,
    Required,
}

/// The shared buffer of zeros, which is never written. Empty before the first placeholder.
#[derive(Debug, Default)]
pub(crate) struct Placeholders(Bytes);

impl Placeholders {
    #[inline]
    pub(crate) fn is(&self, value: &[u8]) -> bool {
        !self.0.is_empty() && value.as_ptr() == self.0.as_ptr()
    }

    #[inline]
    pub(crate) fn is_in(&self, record: &Record) -> bool {
        !self.0.is_empty()
            && record.versions.iter().any(|it| matches!(&it.value, Value::Bytes(bytes) if self.is(bytes)))
    }

    /// Replaces a long value, and drops the encoded record. Returns whether it did. A root stays, because it declares the size of its
    /// collection, and so does a value that a batch would have to seal.
    pub(crate) fn replace(&mut self, current: &mut Current) -> bool {
        let Record { versions, retries, .. } = &mut current.record;
        let [version] = &mut versions[..] else { return false };
        let Some(entry) = version.entry().filter(|it| (1..=VALUE_BYTES).contains(&it.bytes.len())) else {
            return false;
        };
        // The answer of a retry token would keep the whole record in memory.
        let has_tokens = retries.as_ref().is_some_and(|(_, retries)| !retries.list.is_empty());
        if current.encoded.len() <= WHOLE_BYTES.get()
            || !version.dot.actor.decides()
            || has_tokens
            || generation_of(&entry).is_some()
        {
            return false;
        }
        if self.0.is_empty() {
            self.0 = alloc::vec![0; VALUE_BYTES].into();
        }
        (version.value, current.encoded) = (Value::Bytes(self.0.slice(..entry.bytes.len())), Bytes::new());
        true
    }
}
