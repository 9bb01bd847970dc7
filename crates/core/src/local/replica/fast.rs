//! The replica's fast path: serves a record from memory in its stored form, without a task and without decoding it.
//!
//! - A read compares digests.
//! - A plain write that has seen the whole record overwrites it, with the same result as a join.
//! - A replica that has the record which the coordinator has overwritten stores the coordinator's new record as it is.
//!   With a [`SumProof`] from the coordinator, it knows that without a lookup (rule R56).
//!
//! [`Context::fast_record`] is the guard. After a [`SlowReason`] nothing has changed, and the caller takes the slow path.

use super::{Context, NotedIntents, SlowReason, record::SCRATCH_BYTES};
use crate::{
    base::copies::Copies,
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::{RECORD_BYTES, TREE_DEPTH},
    protocol::message::{Body, OpId, ReadVerdict, WriteVerdict},
    records::tree::{self, Fingerprint, Item, Sum, SumProof},
    records::version::{Record, RecordHeader, Write},
    records::{slot::Slot, storage::Mutation},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The first byte of an `over` that has the old record's digest before its prefix. No record begins with this byte. An owner needs
/// the digest unless both records count in the key's leaf, that is unless both have a value that does not expire.
const WITH_DIGEST: u8 = 0;
/// The first byte of an `over` that has a [`SumProof`] before one of its other forms. No record begins with this byte either.
const WITH_PROOF: u8 = 0xff;

/// What the fast path needs a record for.
#[derive(Clone, Copy)]
pub(crate) enum RecordUse {
    /// This server's coordinator writes, or reads with one answer. Its guard has checked the slot.
    Local,
    /// This server's coordinator begins a sloppy quorum read, which must see every read-modify-write that was acknowledged (rule R36).
    LocalQuorumRead,
    /// Any other sloppy read.
    Read,
    /// A write of another server, with its time.
    Write(Hlc),
}

/// The result of overwriting a record.
pub(crate) struct Replacement {
    pub(crate) lsn: Lsn,
    /// What other owners need to store the same record: `over`, `change` and `record` of [`Body::Overwrite`].
    pub(crate) parts: Option<(Bytes, u128, Bytes)>,
}

impl Context<'_> {
    /// The guard of the replica's fast path. Returns the stored form of a record, which is empty if there is none.
    #[inline(always)]
    pub(crate) fn fast_record(
        &mut self,
        slot: Slot,
        key: &[u8],
        usage: RecordUse,
    ) -> Result<Bytes, SlowReason> {
        self.allows_fast(slot, key, usage)?;
        self.store.get_from_memory(slot, key).ok_or(SlowReason::NotInMemory)
    }

    /// The part of the guard that needs no record.
    #[inline(always)]
    fn allows_fast(&mut self, slot: Slot, key: &[u8], usage: RecordUse) -> Result<(), SlowReason> {
        if let RecordUse::Read | RecordUse::Write(_) = usage {
            SlowReason::NotOwner.unless(self.holds(slot))?;
            SlowReason::IncompleteSlot.unless(!self.withholds(slot))?;
        }
        match usage {
            RecordUse::Local => {}
            RecordUse::LocalQuorumRead | RecordUse::Read => {
                SlowReason::Proposal.unless(!self.awaits_decision(slot, key, false))?;
                SlowReason::Proposal.unless(!NotedIntents::may_delay_read(slot, key, self))?;
            }
            RecordUse::Write(time) => {
                SlowReason::Proposal.unless(!self.replica.acceptor.holds_proposal(slot, key))?;
                SlowReason::Backpressure.unless(self.admits().is_ok())?;
                let meta = self.stored_meta(slot);
                SlowReason::Record.unless(time > meta.fence.max(meta.watermark))?;
            }
        }
        // Queued steps and parked tasks came first, and may change the record.
        SlowReason::Queued.unless(self.steps.is_empty() && !self.is_parked(slot, key))
    }

    /// Whether tasks wait for the disk to return the record of a key.
    #[inline(always)]
    pub(super) fn is_parked(&mut self, slot: Slot, key: &[u8]) -> bool {
        let parked = &self.replica.parked.keys;
        !parked.is_empty() && parked.contains_key(&(slot, self.replica.copies.of(key)))
    }

    /// Counts a request of another server that takes the slow path.
    pub(crate) fn count_slow(&mut self, reason: SlowReason) {
        self.replica.slow_path.count(reason);
    }

    /// The buffer for short-lived copies.
    pub(crate) fn copies(&mut self) -> &mut Copies {
        &mut self.replica.copies
    }

    /// Frees the buffer of record copies, so that no deleted value stays in it.
    pub(crate) fn release_copies(&mut self) {
        self.replica.copies.release();
    }

    /// The digest of a stored record that has at most one version.
    pub(crate) fn fast_digest(&self, slot: Slot, key: &[u8], stored: &Bytes) -> Result<u128, SlowReason> {
        let RecordHeader { seen, mark, .. } = &RecordHeader::of(stored).ok_or(SlowReason::Record)?;
        Ok(self.layout.spec().digest_key.digest_of(slot, key, seen, *mark, None))
    }

    /// Answers another server's read if this replica has the same record.
    pub(crate) fn try_fast_read(
        &mut self,
        from: MemberNumber,
        op: OpId,
        (slot, key): (Slot, &[u8]),
        digest: Fingerprint,
    ) -> Result<(), SlowReason> {
        if self.try_proven_read(from, op, (slot, key), digest, false) {
            return Ok(());
        }
        let stored = self.fast_record(slot, key, RecordUse::Read)?;
        let is_same = Fingerprint::Digest(self.fast_digest(slot, key, &stored)?) == digest;
        SlowReason::Record.unless(is_same || self.config.bug.is(Bug::DigestNotCompared))?;
        let verdict = ReadVerdict::Same { stamp: self.stamp(slot) };
        self.send(from, Some(slot), 0, Body::ReadAck { op, verdict });
        Ok(())
    }

    /// Answers a [`Body::DirectRead`].
    #[inline]
    pub(crate) fn try_direct_read(
        &mut self,
        from: MemberNumber,
        op: OpId,
        (slot, key): (Slot, &[u8]),
        is_whole: bool,
    ) -> Result<(), SlowReason> {
        let stored = self.fast_record(slot, key, RecordUse::Read)?;
        let (record, watermark) =
            (if is_whole { stored } else { Record::head_of(stored) }, self.stamp(slot).watermark);
        self.send(from, Some(slot), 0, Body::DirectReadAck { op, watermark, is_whole, record });
        Ok(())
    }

    /// Answers another server's read without a lookup, if it has a proof that holds here.
    #[inline]
    pub(crate) fn try_proven_read(
        &mut self,
        from: MemberNumber,
        op: OpId,
        (slot, key): (Slot, &[u8]),
        digest: Fingerprint,
        is_strict: bool,
    ) -> bool {
        let is_proven =
            matches!(digest, Fingerprint::Proof(proof) if proof.confirms(slot, key, is_strict, self));
        if is_proven {
            let verdict = ReadVerdict::Same { stamp: self.stamp(slot) };
            self.send(from, Some(slot), 0, Body::ReadAck { op, verdict });
        }
        is_proven
    }

    /// Stores and acknowledges another server's write if it replaces the whole record.
    pub(crate) fn try_fast_write(
        &mut self,
        from: MemberNumber,
        op: OpId,
        slot: Slot,
        write: &Write,
    ) -> Result<(), SlowReason> {
        // A write with this server's dot may reveal that this server has forgotten the write. Only the slow path checks that.
        SlowReason::Record.unless(write.dot.actor != self.actor())?;
        let stored = self.fast_record(slot, &write.key, RecordUse::Write(write.time))?;
        let before = RecordHeader::of(&stored).ok_or(SlowReason::Record)?;
        let replacement = self.overwrite(slot, write, &stored, &before, false).ok_or(SlowReason::Record)?;
        self.acknowledge(from, op, slot, replacement.lsn);
        Ok(())
    }

    /// Stores and acknowledges the record that a coordinator has computed, if this replica's old record equals the coordinator's.
    pub(crate) fn try_fast_overwrite(
        &mut self,
        from: MemberNumber,
        op: OpId,
        (slot, key): (Slot, &[u8]),
        (over, change, record): (&[u8], u128, &[u8]),
    ) -> Result<(), SlowReason> {
        if let [WITH_PROOF, over @ ..] = over {
            return self.try_proven_overwrite(from, op, (slot, key), (over, change, record));
        }
        let time = Record::time_of(record).ok_or(SlowReason::Record)?;
        let stored = self.fast_record(slot, key, RecordUse::Write(time))?;
        let new = Record::glance(record).ok_or(SlowReason::Record)?;
        let has_version = new.value.is_some();
        let is_blind = self.config.bug.is(Bug::OverwriteNotCompared) && !stored.is_empty();
        let is_same =
            |head: &[u8]| stored.starts_with(head) && head.is_empty() == stored.is_empty() || is_blind;
        let (live, old, new) = match over.split_first() {
            Some((&WITH_DIGEST, rest)) => {
                let (digest, head) = rest.split_first_chunk().ok_or(SlowReason::Record)?;
                SlowReason::Record.unless(is_same(head))?;
                let old = Record::glance(&stored).ok_or(SlowReason::Record)?;
                let (digest, had_version) = (u128::from_le_bytes(*digest), old.value.is_some());
                let item = |hi| Item::of_parts(digest, had_version, old.expires_ms, hi);
                let new = Item::of_parts(digest.wrapping_add(change), has_version, new.expires_ms, time);
                let live = i8::from(has_version) - i8::from(had_version);
                (live, Record::time_of(&stored).map_or(Item::default(), item), new)
            }
            Some(_) if is_same(over) && has_version && new.expires_ms.is_none() => {
                (0, Item::default(), Item::of_leaf(change))
            }
            _ => return Err(SlowReason::Record),
        };
        crate::slow_assert!(is_blind || self.is_overwritten((slot, key), &stored, record, (old, new)));
        let sums = self.tree_changed(slot, key, live, old, new);
        let lsn = self.store.apply(slot, &[Mutation::Put { key, record, live, sums: &sums }]);
        self.acknowledge(from, op, slot, lsn);
        Ok(())
    }

    /// Stores and acknowledges a coordinator's record without a lookup, if its proof holds here. Otherwise compares the records.
    #[inline(never)]
    fn try_proven_overwrite(
        &mut self,
        from: MemberNumber,
        op: OpId,
        (slot, key): (Slot, &[u8]),
        (over, change, record): (&[u8], u128, &[u8]),
    ) -> Result<(), SlowReason> {
        let (proof, over) = SumProof::decode(over).ok_or(SlowReason::Record)?;
        SlowReason::Record.unless(over.first() != Some(&WITH_PROOF))?;
        let holds = self.sums(slot).is_some_and(|sums| proof.holds_for(&sums));
        if !(holds || self.config.bug.is(Bug::SumNotCompared)) {
            return self.try_fast_overwrite(from, op, (slot, key), (over, change, record));
        }
        let time = Record::time_of(record).ok_or(SlowReason::Record)?;
        self.allows_fast(slot, key, RecordUse::Write(time))?;
        let new = Record::glance(record).ok_or(SlowReason::Record)?;
        let has_version = new.value.is_some();
        let (old, live) = (proof.item(), i8::from(has_version) - i8::from(proof.had_version));
        let new = Item::of_parts(old.digest.wrapping_add(change), has_version, new.expires_ms, time);
        let sums = self.tree_changed(slot, key, live, old, new);
        let lsn = self.store.apply(slot, &[Mutation::Put { key, record, live, sums: &sums }]);
        self.replica.writes_without_lookup += 1;
        self.acknowledge(from, op, slot, lsn);
        Ok(())
    }

    /// Whether overwrites get a proof. It costs bytes and time, which pays only if lookups may need the disk.
    #[inline(always)]
    fn sends_proofs(&self) -> bool {
        self.now.mono_ms < self.replica.parked.cold_until_ms
    }

    /// Puts the proof for a record before `over`, directly after `deltas` have replaced the record. The buffer is overwritten.
    #[cold]
    fn add_proof(
        &mut self,
        slot: Slot,
        (old, had_version): (Item, bool),
        deltas: &[Sum],
        over: &mut Bytes,
        buffer: &mut Vec<u8>,
    ) {
        let Some(proof) = self.sums(slot).and_then(|sums| SumProof::new(old, had_version, &sums, deltas))
        else {
            return;
        };
        buffer.clear();
        buffer.push(WITH_PROOF);
        proof.encode(buffer);
        buffer.extend_from_slice(over);
        *over = self.replica.copies.of(buffer);
    }

    /// [`Context::overwrite`] for a write that the slow path has created, if a proof can save the other owners a disk read.
    pub(crate) fn overwrite_with_proof(
        &mut self,
        slot: Slot,
        write: &Write,
        stored: &Bytes,
    ) -> Option<Replacement> {
        if !self.sends_proofs()
            || stored.is_empty()
            || !self.has_one_dc()
            || self.replica.acceptor.holds_proposal(slot, &write.key)
        {
            return None;
        }
        self.overwrite(slot, write, stored, &RecordHeader::of(stored)?, true)
    }

    fn acknowledge(&mut self, from: MemberNumber, op: OpId, slot: Slot, lsn: Lsn) {
        let verdict = WriteVerdict::Taken { durable: self.answers_are_durable(), beaten_by: None };
        self.answer(from, slot, lsn, Body::WriteAck { op, verdict });
    }

    /// Whether the slow path would store the same record, and change the sums as these items do.
    fn is_overwritten(
        &self,
        (slot, key): (Slot, &[u8]),
        old: &Bytes,
        new: &[u8],
        items: (Item, Item),
    ) -> bool {
        let new = Bytes::copy_from_slice(new);
        let write = Write::from_record(Bytes::copy_from_slice(key), new.clone(), self.layout.epoch());
        let item = |stored: &Bytes| self.item(slot, key, &Record::decode(stored.clone()).unwrap_or_default());
        let sums = |(old, new)| tree::delta(old, new, 0, TREE_DEPTH);
        write.is_some_and(|write| is_joined(old, &write, &new))
            && (self.config.bug.is(Bug::SumsNotKept) || sums(items) == sums((item(old), item(&new))))
    }

    /// Stores a write in place of a record, if it replaces everything that the record holds. Otherwise nothing has changed.
    /// `shares`: also return what other owners need to store the same record.
    pub(crate) fn overwrite(
        &mut self,
        slot: Slot,
        write: &Write,
        stored: &Bytes,
        before: &RecordHeader,
        shares: bool,
    ) -> Option<Replacement> {
        let after = before.after(write)?;
        let mut encoded = core::mem::take(&mut self.replica.scratch);
        encoded.clear();
        write.encode_alone(&after.seen, &mut encoded);
        crate::slow_assert!(is_joined(stored, write, &encoded), "the fast path gives the same record");
        let replacement = (encoded.len() <= RECORD_BYTES).then(|| {
            let digest_key = &self.layout.spec().digest_key;
            let item = |header| Item::of_header(digest_key, slot, &write.key, header);
            let (old, new) = (item(before), item(&after));
            let live = i8::from(after.has_version) - i8::from(before.has_version);
            let sums = self.tree_changed(slot, &write.key, live, old, new);
            let put = Mutation::Put { key: &write.key, record: &encoded, live, sums: &sums };
            let lsn = self.store.apply(slot, &[put]);
            let change = new.digest.wrapping_sub(old.digest);
            let mut parts = if !shares {
                None
            } else if before.is_lasting() && after.is_lasting() && write.lo == write.dot.counter {
                Some((stored.slice(..before.head), change, self.replica.copies.of(&encoded)))
            } else {
                let length = encoded.len();
                encoded.push(WITH_DIGEST);
                encoded.extend_from_slice(&old.digest.to_le_bytes());
                encoded.extend_from_slice(&stored[..before.head]);
                let mut over = self.replica.copies.of(&encoded);
                let record = over.split_to(length);
                Some((over, change, record))
            };
            if self.sends_proofs()
                && let Some((over, ..)) = &mut parts
            {
                self.add_proof(slot, (old, before.has_version), &sums, over, &mut encoded);
            }
            Replacement { lsn, parts }
        });
        // As on the slow path: a large buffer may still contain the deleted value.
        if after.has_version || encoded.capacity() <= SCRATCH_BYTES {
            self.replica.scratch = encoded;
        }
        replacement
    }
}

/// Whether the stored record `after` is the join of `before` and `write`.
fn is_joined(before: &Bytes, write: &Write, after: &[u8]) -> bool {
    let Ok(mut record) = Record::decode(before.clone()) else { return false };
    record.join_write(write);
    let mut encoded = Vec::new();
    record.encode(&mut encoded);
    encoded == after && record.check().is_ok()
}
