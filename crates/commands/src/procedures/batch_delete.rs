//! Deletes keys of one slot in as few batches as their values allow.

use crate::{
    Change,
    reply::ok,
    runner::{Event, Failure, Impact, Next, Procedure, RunContext},
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{Knob, knob, limits::SMALL_BATCH_KEYS};

/// The most keys in one batch. With the last reply of the connection it must stay a small change, or it would hold up its shard.
pub(super) const DELETED_KEYS: Knob = knob!(DELETED_KEYS, 1_000, 1..=4);
const _: () = assert!(DELETED_KEYS.real < SMALL_BATCH_KEYS);

#[derive(Debug)]
pub(super) struct BatchDelete {
    keys: Vec<Bytes>,
    /// How many of the last keys the next batch has.
    count: usize,
}

impl BatchDelete {
    pub(super) fn new(keys: Vec<Bytes>) -> BatchDelete {
        BatchDelete { keys, count: DELETED_KEYS.get() }
    }
}

impl Procedure for BatchDelete {
    fn next(&mut self, event: Event, _: &mut RunContext) -> Result<Next, Failure> {
        if let Event::Ended(_, ending) = event {
            match ending?.into_success() {
                Ok(_) => self.keys.truncate(self.keys.len() - self.count),
                // A batch reads the values that it deletes, and these were too large together.
                Err(_) if self.count > 1 => self.count /= 2,
                Err(failure) => return Err(failure),
            }
        }
        let Some(anchor) = self.keys.last() else { return Ok(Next::reply(ok())) };
        self.count = self.count.min(self.keys.len());
        // Unlike `Delete`, this also removes an expired value.
        let delete = |key| Change::Overwrite { value: None, expiry: None }.on(key, anchor);
        let deletes = self.keys.iter().rev().take(self.count).map(delete).collect();
        Ok(Next::change(anchor, Change::Transaction(deletes), Impact::Write))
    }

    fn memory_bytes(&self) -> usize {
        self.keys.iter().map(Bytes::len).sum()
    }
}
