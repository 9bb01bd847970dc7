//! What the caller of a reader has already.

use crate::{Digest, Entry, Key, Result};

/// An entry with its digest. It has no siblings if the [`Baseline`] has it.
pub(crate) type ReadEntry = (Entry, Digest);

/// The entries whose values need not be read. The default has none.
pub(crate) trait Baseline {
    /// Whether there is none at all.
    fn is_empty(&self) -> bool {
        true
    }

    /// Whether the caller has this state of a key. Keys are asked for some way ahead of those that were returned, and perhaps twice.
    fn has(&mut self, _key: &Key, _digest: Digest) -> bool {
        false
    }

    /// Called again and again while a large collection is read.
    fn keep_alive(&mut self) {}
}

impl Baseline for () {}

/// Entries in the order of their keys.
pub(crate) trait EntrySource: Send {
    /// `None` at the end.
    fn next_entry(&mut self, baseline: &mut dyn Baseline) -> Result<Option<ReadEntry>>;
}
