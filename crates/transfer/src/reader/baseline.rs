//! What the caller of a reader has already.

use super::{ReadMark, ReadMoment};
use crate::{Digest, Entry, Key, Result};
use clockwise_commands::collection::Root;

/// An entry with its digest. It has no siblings if the [`Baseline`] has it, or if it is deleted in a slot that is not read whole.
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

    /// `Some`: the caller wants a large value as a [list of pages](crate::pages::PageList), and has those up to this version.
    /// `is_settled`: no later root has the same version.
    fn has_pages(&mut self, _key: &Key, _root: &Root, _is_settled: bool) -> Option<u64> {
        None
    }

    /// Called again and again while a large collection is read.
    fn keep_alive(&mut self) {}
}

impl Baseline for () {}

/// Entries in the order of their keys.
pub(crate) trait EntrySource: Send {
    /// Takes the snapshots, if that is still due. `None`: they have no common moment, and all keys are read.
    fn begin(&mut self) -> Result<Option<ReadMoment>> {
        Ok(None)
    }

    /// After the last entry. `None`: the next backup must compare all keys.
    fn take_mark(&mut self) -> Option<ReadMark> {
        None
    }

    /// `None` at the end.
    fn next_entry(&mut self, baseline: &mut dyn Baseline) -> Result<Option<ReadEntry>>;
}
