//! The open attempt of a transaction across slots, as its coordinator knows it.

use super::failure::Failure;
use crate::change::lock_step::{Locking, SlotLoad, UsedKey};
use alloc::collections::BTreeMap;
use bytes::Bytes;
use clockwise_core::{changes::transaction::AttemptId, records::slot::Slot};

/// What the prepares of an attempt have done in one slot.
#[derive(Debug, Default)]
pub(crate) struct PreparedSlot {
    pub(crate) used: BTreeMap<Bytes, UsedKey>,
    pub(super) load: SlotLoad,
}

#[derive(Debug)]
pub(crate) struct OpenAttempt {
    /// The primary slot is that of the first prepare.
    pub(crate) id: AttemptId,
    pub(super) locking: Locking,
    /// The value of the pending record, until the first prepare has taken it.
    pub(super) record: Bytes,
    pub(crate) may_have_record: bool,
    /// When the record was last written, in wall-clock milliseconds.
    pub(super) renewed_ms: u64,
    /// A prepare without an answer may have locked keys.
    pub(crate) has_unknown_locks: bool,
    pub(crate) slots: BTreeMap<Slot, PreparedSlot>,
    /// How many keys the prepares without the record have used, with repetitions.
    pub(crate) later_keys: usize,
    /// How many prepares have written.
    pub(crate) writes: usize,
    /// Why the attempt cannot commit, even if a procedure has gone on.
    pub(crate) failure: Option<Failure>,
}

impl OpenAttempt {
    pub(crate) fn new(id: u128, locking: Locking, record: Bytes, wall_ms: u64) -> OpenAttempt {
        OpenAttempt {
            id: AttemptId { id, primary: Slot::FIRST },
            locking,
            record: if locking == Locking::Nothing { Bytes::new() } else { record },
            may_have_record: false,
            renewed_ms: wall_ms,
            has_unknown_locks: false,
            slots: BTreeMap::new(),
            later_keys: 0,
            writes: 0,
            failure: None,
        }
    }
}
