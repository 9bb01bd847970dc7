//! Turns each read and change into a prepare of the open attempt, so procedures need not know that they run in a transaction.

use super::{
    attempt::OpenAttempt,
    failure::Failure,
    procedure::{Answer, Ending, Impact, Query},
};
use crate::{
    ChangeResult,
    change::lock_step::{LockAnswer, LockStep, Prepare},
    limits::ATTEMPT_PATIENCE_MS,
};
use alloc::collections::btree_map::Entry;
use bytes::Bytes;
use clockwise_core::{base::varint::Reader, bug::Bug, changes::change::Effect, records::slot::Slot};

/// A prepare in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentPrepare {
    slot: Slot,
    creates_record: bool,
    /// It answers a value instead of a result.
    is_read: bool,
}

impl OpenAttempt {
    /// If it is due: the query that tells the owners of the record that its coordinator is at work.
    pub(crate) fn renewal(&mut self, wall_ms: u64) -> Option<Query> {
        let is_due =
            self.may_have_record && wall_ms.abs_diff(self.renewed_ms) > u64::from(ATTEMPT_PATIENCE_MS / 3);
        is_due.then(|| {
            self.renewed_ms = wall_ms;
            Query::step(self.id.record_key(), self.id, &LockStep::Renew, Impact::Renewal)
        })
    }

    /// The prepare for an encoded change of `key`, or with an empty one for a read.
    pub(super) fn prepare(&mut self, key: &Bytes, change: Bytes) -> (Bytes, SentPrepare) {
        let (slot, record) = (Slot::of(key), core::mem::take(&mut self.record));
        let sent = SentPrepare { slot, creates_record: !record.is_empty(), is_read: change.is_empty() };
        if sent.creates_record {
            self.id.primary = slot;
        }
        let load = self.slots.get(&slot).map(|it| it.load).unwrap_or_default();
        (LockStep::Prepare(Prepare { record, locking: self.locking, load, change }).encode(self.id), sent)
    }

    /// Takes the ending of a prepare, and returns what the read or change would have had.
    pub(super) fn prepared(&mut self, sent: SentPrepare, ending: Ending, bug: Bug) -> Ending {
        let answer = ending.and_then(Answer::into_lock_answer);
        let is_unknown = answer.as_ref().is_err_and(Failure::may_be_applied);
        self.has_unknown_locks |= is_unknown;
        self.may_have_record |= is_unknown && sent.creates_record;
        answer.and_then(|answer| self.take(sent, answer, bug)).inspect_err(|failure| {
            self.failure.get_or_insert_with(|| failure.clone());
        })
    }

    fn take(&mut self, sent: SentPrepare, answer: LockAnswer, bug: Bug) -> Ending {
        let LockAnswer::Prepared { used, load, writes, reply } = answer else {
            return Err(Failure::mismatch());
        };
        let answer = match sent.is_read {
            true => Effect::decode(&mut Reader::new(reply)).map(|value| Answer::Value(value.on(|| None))),
            false => ChangeResult::decode(&reply).map(Answer::Result),
        };
        if let Some(Answer::Result(ChangeResult::Conflict)) = answer {
            return Err(Failure::Conflict);
        }
        self.may_have_record |= sent.creates_record;
        self.later_keys += if sent.creates_record { 0 } else { used.len() };
        self.writes += usize::from(writes);
        let (slot, mut overtaken) = (self.slots.entry(sent.slot).or_default(), None);
        slot.load = load;
        for new in used {
            match slot.used.entry(new.key.clone()) {
                Entry::Vacant(vacant) => _ = vacant.insert(new),
                Entry::Occupied(known) => {
                    let first = known.into_mut();
                    // A revision returns when a tombstone is collected, so a lock must be found again.
                    let holds = if first.is_locked {
                        new.was_locked
                    } else {
                        first.state.revision == new.state.revision
                    };
                    first.is_locked |= new.is_locked;
                    overtaken = overtaken.or((!holds && !bug.is(Bug::ChangedKeyLocked)).then_some(new.key));
                }
            }
        }
        overtaken.map_or_else(|| answer.ok_or_else(Failure::mismatch), |key| Err(Failure::Blocked(key)))
    }
}
