//! Writes that an owner has asked to be sent again. A later write of the same key may complete before their answers come (rule R40).

use super::operation::{OperationKind, Operations};
use crate::protocol::message::OpId;
use alloc::collections::{BTreeMap, BTreeSet};
use bytes::Bytes;

/// Such writes by key. Those that have ended are removed at the next tick.
#[derive(Debug, Default)]
pub(super) struct ResentWrites {
    keys: BTreeMap<Bytes, BTreeSet<OpId>>,
}

impl ResentWrites {
    #[cold]
    pub(super) fn note(&mut self, op: OpId, operations: &mut Operations) {
        if let Some(operation) = operations.expand_mut(op)
            && matches!(operation.kind, OperationKind::Write(_))
        {
            self.keys.entry(operation.key.clone()).or_default().insert(op);
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(super) fn has_key(&self, key: &Bytes) -> bool {
        self.keys.contains_key(key)
    }

    /// Keeps only those writes of a key for which `stays` holds.
    pub(super) fn retain(&mut self, key: &Bytes, stays: impl FnMut(&OpId) -> bool) {
        if let Some(ops) = self.keys.get_mut(key) {
            ops.retain(stays);
        }
    }

    pub(super) fn tick(&mut self, operations: &Operations) {
        self.keys.retain(|_, ops| {
            ops.retain(|op| operations.get(*op).is_some());
            !ops.is_empty()
        });
    }
}
