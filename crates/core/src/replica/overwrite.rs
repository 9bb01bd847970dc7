//! The short ways of a plain write that replaces all that this replica holds of the key. Nearly all plain writes do, because
//! their coordinator has seen the same. Every other write is judged and joined in `take`; the result is the same.
//!
//! If the replica has the same record as the coordinator had, it stores the record that the coordinator has computed.

use super::{Context, Current};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::{Lsn, MemberNumber},
    limits::RECORD_BYTES,
    message::{Body, OpId, WriteVerdict},
    slot::Slot,
    storage::{Mutation, Probe},
    tree::Item,
    version::{Record, RecordHeader, Write},
};
use bytes::Bytes;

/// A record has been replaced.
pub(crate) struct Replacement {
    pub(crate) lsn: Lsn,
    /// What other owners need to do the same: `over`, `change` and `record` of [`Body::Overwrite`].
    pub(crate) parts: Option<(Bytes, u128, Bytes)>,
}

/// A record in memory that a write is about to change.
pub(crate) struct EncodedRecord {
    stored: Bytes,
}

impl EncodedRecord {
    /// What the record says, if a write may replace it.
    pub(crate) fn summary(&self) -> Option<RecordHeader> {
        RecordHeader::of(&self.stored)
    }

    /// The record, for every other write.
    pub(crate) fn decode(self) -> Option<Current> {
        let record = Record::decode(self.stored.clone()).ok()?;
        Some(Current { record, encoded: self.stored, lsn: Lsn(0), probe: Probe::default() })
    }
}

impl Context<'_> {
    /// The record that a write is about to change, if it is in memory and nothing waits for it.
    pub(crate) fn whole_at_once(&mut self, slot: Slot, key: &[u8]) -> Option<EncodedRecord> {
        // Steps that were queued before may change the record.
        if !self.steps.is_empty() {
            return None;
        }
        Some(EncodedRecord { stored: self.find_at_once(slot, key)? })
    }

    /// Time passed: no copy of a record stays that could be deleted later.
    pub(crate) fn release_copies(&mut self) {
        self.replica.copies.release();
    }

    /// Whether records may be replaced without looking at what they hold. Proposals compare it.
    pub(crate) fn may_overwrite(&self) -> bool {
        self.has_no_votes()
    }

    /// Takes a write of another server that replaces the whole record, and answers it. False: nothing has changed, and the
    /// write must be judged like any other.
    pub(crate) fn overwrite_at_once(
        &mut self,
        from: MemberNumber,
        op: OpId,
        slot: Slot,
        write: &Write,
    ) -> bool {
        // Writes of this server come back only if it has forgotten them.
        if write.dot.actor == self.actor() {
            return false;
        }
        let Some(whole) = self.whole_to_replace(slot, &write.key, write.time) else { return false };
        let Some(before) = whole.summary() else { return false };
        let Some(Replacement { lsn, .. }) = self.overwrite(slot, write, &whole, &before, false) else {
            return false;
        };
        self.accept(from, op, slot, lsn);
        true
    }

    /// The record that a write of another server with this time may replace.
    fn whole_to_replace(&mut self, slot: Slot, key: &[u8], time: Hlc) -> Option<EncodedRecord> {
        let is_usual =
            self.may_overwrite() && self.holds(slot) && !self.withholds(slot) && self.admits().is_ok();
        let lines = self.stored_lines(slot);
        let is_late = time <= lines.fence.max(lines.watermark);
        if is_usual && !is_late { self.whole_at_once(slot, key) } else { None }
    }

    fn accept(&mut self, from: MemberNumber, op: OpId, slot: Slot, lsn: Lsn) {
        let verdict = WriteVerdict::Taken { durable: self.answers_are_durable(), beaten_by: None };
        self.answer(from, slot, lsn, Body::WriteAck { op, verdict });
    }

    /// Stores a record that another server has computed, if this replica has the same record as that one had, and answers.
    /// False: nothing has changed, and the write must be judged like any other.
    pub(crate) fn replace_at_once(
        &mut self,
        from: MemberNumber,
        op: OpId,
        (slot, key): (Slot, &[u8]),
        (over, change, record): (&[u8], u128, &[u8]),
    ) -> bool {
        let Some(time) = Record::time_of(record) else { return false };
        let Some(whole) = self.whole_to_replace(slot, key, time) else { return false };
        let is_same = !over.is_empty() && whole.stored.starts_with(over);
        // It has a value that does not expire.
        let is_sound = Record::glance(record).is_some_and(|it| it.value.is_some() && it.expires_ms.is_none());
        if !is_same || !is_sound {
            return false;
        }
        debug_assert!(
            Write::from_record(
                Bytes::copy_from_slice(key),
                Bytes::copy_from_slice(record),
                self.layout.epoch()
            )
            .is_some_and(|write| is_joined(&whole.stored, &write, record)),
            "the coordinator has computed the same record"
        );
        debug_assert!(
            self.change_of_sum(slot, key, &whole.stored, record) == Some(change)
                || self.config.bug.is(Bug::SumsNotKept)
        );
        let sums = self.tree_changed(slot, key, 0, Item::default(), Item::of_leaf(change));
        let lsn = self.store.apply(slot, &[Mutation::Put { key, record, live: 0, sums: &sums }]);
        self.accept(from, op, slot, lsn);
        true
    }

    /// What a change adds to the sum of the key's leaf.
    fn change_of_sum(&self, slot: Slot, key: &[u8], old: &[u8], new: &[u8]) -> Option<u128> {
        let item =
            |stored| Some(self.item(slot, key, &Record::decode(Bytes::copy_from_slice(stored)).ok()?).digest);
        Some(item(new)?.wrapping_sub(item(old)?))
    }

    /// Stores a write in place of a record, if it replaces everything that the record holds. Otherwise nothing has changed.
    /// `tells`: other owners are to be told what they need to do the same.
    pub(crate) fn overwrite(
        &mut self,
        slot: Slot,
        write: &Write,
        whole: &EncodedRecord,
        before: &RecordHeader,
        tells: bool,
    ) -> Option<Replacement> {
        let after = before.after(write)?;
        let mut encoded = core::mem::take(&mut self.replica.scratch);
        encoded.clear();
        write.encode_alone(&after.seen, &mut encoded);
        debug_assert!(is_joined(&whole.stored, write, &encoded), "the short way gives the same record");
        let replacement = (encoded.len() <= RECORD_BYTES).then(|| {
            let digest_key = &self.layout.spec().digest_key;
            let item = |summary| Item::of_summary(digest_key, slot, &write.key, summary);
            let (old, new) = (item(before), item(&after));
            let live = 1 - i8::from(before.has_version);
            let sums = self.tree_changed(slot, &write.key, live, old, new);
            let put = Mutation::Put { key: &write.key, record: &encoded, live, sums: &sums };
            let lsn = self.store.apply(slot, &[put]);
            let parts = (tells && before.head > 0 && after.expires_ms.is_none()).then(|| {
                let over = whole.stored.slice(..before.head);
                (over, new.digest.wrapping_sub(old.digest), self.replica.copies.of(&encoded))
            });
            Replacement { lsn, parts }
        });
        self.replica.scratch = encoded;
        replacement
    }
}

/// Whether a stored record is the join of another one and a write.
fn is_joined(before: &Bytes, write: &Write, after: &[u8]) -> bool {
    let Ok(mut record) = Record::decode(before.clone()) else { return false };
    record.join_write(write);
    let mut encoded = alloc::vec::Vec::new();
    record.encode(&mut encoded);
    encoded == after && record.check().is_ok()
}
