//! The read phase of a strict plain write: asks a majority of the owners for the highest plain write that they have seen.
//!
//! The new write is then minted above that write, so it never needs a second round: any write that still beats it is concurrent. All its
//! copies have the same dot and timestamp.
//!
//! Together with the read repair of strict reads this is the multi-writer register of Attiya, Bar-Noy and Dolev
//! ("Sharing memory robustly in message-passing systems", 1995; two rounds for writers as in Lynch and Shvartsman,
//! 1997). It makes plain reads and writes linearizable at strict levels of a majority or more.
//!
//! Writes of one key are created in the order in which they were requested.

use super::operation::{Operation, OperationKind, Operations};
use crate::{
    bug::Bug,
    local::replica::Context,
    protocol::message::OpId,
    protocol::request::{Basis, Need},
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// Writes that wait for the marks of a majority, by key, in the order in which they started.
#[derive(Debug, Default)]
pub(crate) struct WritesInReadPhase {
    keys: BTreeMap<Bytes, Vec<OpId>>,
}

impl WritesInReadPhase {
    pub(super) fn push(&mut self, key: &Bytes, op: OpId) {
        self.keys.entry(key.clone()).or_default().push(op);
    }

    /// Whether a write still waits for the marks of a majority.
    pub(super) fn contains(&self, key: &Bytes, op: OpId) -> bool {
        self.keys.get(key).is_some_and(|ops| ops.contains(&op))
    }

    /// Removes and returns the write `op` and all writes that started before it. The marks read for `op` are valid for the earlier writes
    /// too, because the read began after they had started.
    pub(super) fn up_to(&mut self, key: &Bytes, op: OpId) -> Vec<OpId> {
        let Some(waiting) = self.keys.get_mut(key) else { return Vec::new() };
        let Some(at) = waiting.iter().position(|&other| other == op) else { return Vec::new() };
        let ready = waiting.drain(..=at).collect();
        if waiting.is_empty() {
            self.keys.remove(key);
        }
        ready
    }

    pub(super) fn forget(&mut self, key: &Bytes, op: OpId) {
        let Some(waiting) = self.keys.get_mut(key) else { return };
        waiting.retain(|&other| other != op);
        if waiting.is_empty() {
            self.keys.remove(key);
        }
    }

    pub(super) fn check_invariants(&self, operations: &Operations) {
        for (key, waiting) in &self.keys {
            let is_open = |op: &OpId| operations.get(*op).is_some_and(|operation| operation.key == key);
            assert!(!waiting.is_empty() && waiting.iter().all(is_open), "a read phase ends with its write");
        }
    }
}

impl Operation {
    /// Whether a write needs a read phase before it is minted: plain writes at a strict level of a majority or more do.
    pub(super) fn needs_read_phase(&self, cx: &Context<'_>) -> bool {
        let (epoch, level, slot, required) = (cx.layout.epoch(), self.level, self.slot, self.required);
        let OperationKind::Write(write) = &self.kind else { return false };
        if !level.strict
            || write.basis != Basis::Plain
            || write.minted.is_some()
            || write.asked == Some(epoch)
        {
            return false;
        }
        let alone = cx.layout.owners(slot).len() == 1 || level.need == Need::LocalQuorum && required == 1;
        !alone && cx.overlaps(slot, level.need) && !cx.config.bug.is(Bug::MarkNotAsked)
    }
}
