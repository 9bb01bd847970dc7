//! Frees the memory of a flushed memtable in slices, each of which is a job. If one thread frees hundreds of thousands of
//! allocations in one go, the next allocation of another thread has to wait for the allocator, or to sort the freed chunks.

use super::Done;
use crate::engine::{cell::Frozen, memtable::Freeing};
use clockwise_core::{Knob, knob};
use std::sync::Arc;

/// About how many entries a slice frees. That takes a fraction of a millisecond, here and at the next allocation elsewhere.
const SLICE_ENTRIES: Knob = knob!(SLICE_ENTRIES, 1_024, 4..=32);

pub(crate) enum FreeJob {
    /// Nothing is freed yet.
    Whole(Arc<Frozen>),
    /// The allocations that are left, and how many bytes are counted for them.
    Rest(Freeing, usize),
}

impl FreeJob {
    pub(super) fn run(self) -> Done {
        let (mut rest, left) = match self {
            FreeJob::Whole(frozen) => {
                let bytes = frozen.memtable.bytes();
                match Arc::into_inner(frozen) {
                    Some(frozen) => (frozen.memtable.into_freeing(), bytes),
                    // A scan still uses the memtable, and frees it at its end.
                    None => return Done::Freeing { rest: None, bytes },
                }
            }
            FreeJob::Rest(rest, left) => (rest, left),
        };
        let (mut count, mut bytes) = (0, 0);
        while count < SLICE_ENTRIES.get()
            && let Some((entries, freed)) = rest.next()
        {
            count += entries;
            bytes += freed;
        }
        match left.checked_sub(bytes) {
            Some(left) if count >= SLICE_ENTRIES.get() => {
                Done::Freeing { rest: Some(FreeJob::Rest(rest, left)), bytes }
            }
            _ => Done::Freeing { rest: None, bytes: left },
        }
    }
}
