//! The comparisons of `WATCH`. They go with every change in the watched slot, each until the transaction has written its key.
//!
//! The runner attaches them, so a transaction stays guarded however it is divided.

use crate::Change;
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::slot::Slot;

/// Whether a change of the first key may write the second one.
type WritesKey = fn(&Bytes, &Change, &Bytes) -> bool;

#[derive(Clone, Debug)]
pub(crate) struct Guard {
    pub(crate) key: Bytes,
    pub(crate) digest: Option<u128>,
    /// If the transaction may write the key: tells whether a change does. Other keys are compared only up to the first write.
    pub(crate) written_by: Option<WritesKey>,
}

/// Guards of keys in one slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guards(pub(crate) Vec<Guard>);

impl Guards {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a change of this key can carry the guards.
    pub(super) fn cover(&self, key: &Bytes, allows_batches: bool) -> bool {
        self.0
            .first()
            .is_some_and(|guard| guard.key == key || allows_batches && Slot::of(&guard.key) == Slot::of(key))
    }

    /// The change of `key` behind the comparisons, as one transaction.
    pub(super) fn attach(&self, key: &Bytes, change: Change) -> Change {
        let changes = if let Change::Transaction(changes) = change { changes } else { vec![change] };
        let compare = |guard: &Guard| Change::IfUnchanged { digest: guard.digest }.on(&guard.key, key);
        Change::Transaction(self.0.iter().map(compare).chain(changes).collect())
    }

    /// The guards that are left once this write of `key` has taken effect.
    pub(super) fn after(&self, key: &Bytes, change: &Change) -> Guards {
        let is_left =
            |guard: &&Guard| guard.written_by.is_some_and(|writes| !writes(key, change, &guard.key));
        Guards(self.0.iter().filter(is_left).cloned().collect())
    }
}
