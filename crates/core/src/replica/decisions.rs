//! Reads that wait for a decision (rule R36).
//!
//! A change of a hot key is answered when a majority has accepted its proposal. The write enters the records a moment later.
//! Until then an owner with the proposal must not answer a read from its record: the client of the change may have its
//! answer already.

use super::{Context, Replica};
use crate::{bug::Bug, ids::MemberNumber, message::OpId, slot::Slot, task::Task};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// A read that waits, and whether its level is strict.
type Read = (Task, bool);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    reads: BTreeMap<(Slot, Bytes), Vec<Read>>,
    count: usize,
}

impl Awaited {
    /// Whether reads wait for a key.
    pub(super) fn has(&self, at: &(Slot, Bytes)) -> bool {
        self.reads.contains_key(at)
    }
}

impl Replica {
    /// Whether reads wait for decisions.
    pub(crate) fn awaits_decisions(&self) -> bool {
        self.awaited.count > 0
    }
}

impl Context<'_> {
    /// Whether a read must wait because the key may have been decided without this server's record.
    #[inline]
    pub(crate) fn awaits_decision(&self, slot: Slot, key: &[u8], strict: bool) -> bool {
        self.may_be_decided(slot, key, strict) && !self.config.bug.is(Bug::DecisionsNotAwaited)
    }

    /// Makes a read wait. Gives it back if too many wait already.
    pub(crate) fn await_decision(
        &mut self,
        slot: Slot,
        key: &Bytes,
        task: Task,
        strict: bool,
    ) -> Result<(), Box<Task>> {
        let awaited = &mut self.replica.awaited;
        if awaited.count >= self.config.capacity.operations {
            return Err(Box::new(task));
        }
        awaited.count += 1;
        awaited.reads.entry((slot, key.clone())).or_default().push((task, strict));
        Ok(())
    }

    /// The record of a key has what was decided: its reads go on.
    pub(super) fn decision_known(&mut self, at: &(Slot, Bytes)) {
        let reads = self.replica.awaited.reads.remove(at).unwrap_or_default();
        self.replica.awaited.count -= reads.len();
        for (task, _) in reads {
            self.look_up(at.0, at.1.clone(), task);
        }
    }

    /// Time passed: lets reads go on that need not wait any more.
    pub(crate) fn reads_tick(&mut self) {
        if self.replica.awaited.reads.is_empty() {
            return;
        }
        let (all, now_ms) = (core::mem::take(&mut self.replica.awaited), self.now.mono_ms);
        for (at, reads) in all.reads {
            for (task, strict) in reads.into_iter().filter(|(task, _)| !task.is_late(now_ms)) {
                match self.may_be_decided(at.0, &at.1, strict) {
                    true => {
                        self.replica.awaited.count += 1;
                        self.replica.awaited.reads.entry(at.clone()).or_default().push((task, strict));
                    }
                    false => self.look_up(at.0, at.1.clone(), task),
                }
            }
        }
    }

    /// The layout has changed: takes the reads of other servers out, which were sent under the old one.
    pub(super) fn drop_awaited(&mut self) -> Vec<(Slot, MemberNumber, Option<OpId>)> {
        let mut refused = Vec::new();
        for (&(slot, _), reads) in &mut self.replica.awaited.reads {
            refused
                .extend(reads.iter().filter_map(|(task, _)| task.asker()).map(|(from, op)| (slot, from, op)));
            reads.retain(|(task, _)| task.asker().is_none());
        }
        self.replica.awaited.count -= refused.len();
        refused
    }
}
