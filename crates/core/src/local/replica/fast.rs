//! The replica's fast path: serves a record from memory in its stored form, without a task and without decoding it.
//!
//! - A read compares digests.
//! - A plain write that has seen the whole record overwrites it, with the same result as a join.
//! - A replica that has the record which the coordinator has overwritten stores the coordinator's new record as it is.
//!   With a [`SumProof`] from the coordinator, it knows that without a lookup (rule R56).
//!
//! [`Context::fast_record`] is the guard. After a [`SlowReason`] nothing has changed, and the caller takes the slow path.

use super::{Arrivals, Context, KnownFlushes, Offers, SlowReason, record::SCRATCH_BYTES};
use crate::{
    base::copies::Copies,
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::{CLOCK_AHEAD_MS, RECORD_BYTES, TREE_DEPTH},
    local::replica::DecisionWaiters,
    local::replica::Trees,
    protocol::message::{Body, OpId, ReadVerdict, Terms},
    records::key::is_namespaced,
    records::tree::{self, Fingerprint, Item, SumProof},
    records::version::{Record, RecordHeader, Write},
    records::{slot::Slot, storage::Mutation},
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The first byte of an `over` that has an [`Effect`] before its prefix. No record begins with this byte. An owner needs
/// that unless both records count in the key's leaf, that is unless both have a value that does not expire.
const WITH_EFFECT: u8 = 0;
/// The first byte of an `over` that has a [`SumProof`] before one of its other forms. No record begins with this byte either.
const WITH_PROOF: u8 = 0xff;

/// What the fast path needs a record for.
#[derive(Clone, Copy)]
pub(crate) enum RecordUse {
    /// This server's coordinator writes, or reads with one answer. Its guard has checked the slot.
    Local,
    /// This server's coordinator begins a quorum read, which must see every read-modify-write that was acknowledged (rule R36).
    LocalQuorumRead { is_strict: bool },
    /// Any other read.
    Read { is_strict: bool },
    /// A write that was minted earlier or elsewhere, with its time.
    Write(Hlc),
}

/// A plain write that replaces a whole record, in the form in which owners with that record store it: see [`Body::Overwrite`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Overwrite {
    pub(crate) over: Bytes,
    pub(crate) change: u128,
    pub(crate) record: Bytes,
}

/// What an overwrite does to the count of live keys and to the sums of its slot.
#[derive(Clone, Copy)]
struct Effect {
    live: i8,
    old: Item,
    new: Item,
}

impl Effect {
    fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[WITH_EFFECT, self.live as u8]);
        out.extend_from_slice(&self.old.digest.to_le_bytes());
        [self.old, self.new].iter().for_each(|item| out.extend_from_slice(&item.bucket().to_le_bytes()));
    }

    /// The effect in an `over` without a proof, and the prefix of the old record.
    #[inline(always)]
    fn decode(over: &[u8], change: u128) -> Option<(Effect, &[u8])> {
        let (live, rest) = match over {
            [WITH_EFFECT, live @ (0 | 1 | 0xff), rest @ ..] => (*live as i8, rest),
            [] | [WITH_EFFECT | WITH_PROOF, ..] => return None,
            _ => return Some((Effect { live: 0, old: Item::default(), new: Item::of_leaf(change) }, over)),
        };
        let (digest, rest) = rest.split_first_chunk()?;
        let (old, rest) = rest.split_first_chunk()?;
        let (new, head) = rest.split_first_chunk()?;
        let old = Item::in_bucket(u128::from_le_bytes(*digest), u64::from_le_bytes(*old))?;
        let new = Item::in_bucket(old.digest.wrapping_add(change), u64::from_le_bytes(*new))?;
        Some((Effect { live, old, new }, head))
    }

    #[inline(always)]
    fn store(self, (slot, key): (Slot, &[u8]), record: &[u8], cx: &mut Context<'_>) -> Lsn {
        let sums = Trees::changed(slot, key, self.live, self.old, self.new, cx);
        let lsn = cx.store.apply(slot, &[Mutation::Put { key, record, live: self.live, sums: &sums }]);
        Arrivals::note(slot, key, record, lsn, cx);
        lsn
    }
}

impl Overwrite {
    pub(crate) fn parts(&self) -> (&[u8], u128, &[u8]) {
        (&self.over, self.change, &self.record)
    }

    /// Stores an overwrite that this server has computed. `is_unchanged`: no record of the slot has changed since then.
    #[inline]
    pub(crate) fn store_own(
        (slot, key): (Slot, &[u8]),
        (over, change, record): (&[u8], u128, &[u8]),
        is_unchanged: bool,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, SlowReason> {
        let Some((effect, head)) = Effect::decode(over, change).filter(|_| is_unchanged) else {
            return store_overwrite((slot, key), (over, change, record), cx);
        };
        // This server still owns the slot: a new layout ends all fast operations.
        let meta = cx.stored_meta(slot);
        SlowReason::Record.unless(Record::time_of(record) > Some(meta.fence.max(meta.watermark)))?;
        SlowReason::IncompleteSlot.unless(!cx.withholds(slot))?;
        SlowReason::Proposal.unless(!cx.replica.acceptor.holds_proposal(slot, key))?;
        SlowReason::Backpressure.unless(cx.storage().admits().is_ok())?;
        cx.allows_fast(slot, key, RecordUse::Local)?;
        crate::slow_assert!(cx.store.get_from_memory(slot, key).is_none_or(|it| it.0.starts_with(head)));
        Ok(effect.store((slot, key), record, cx))
    }

    #[inline]
    pub(crate) fn into_body(self, op: OpId, terms: Terms, key: Bytes) -> Body {
        Body::Overwrite { op, terms, key, over: self.over, change: self.change, record: self.record }
    }
}

/// The encoded form of a write, for a message.
pub(crate) fn encode(write: &Write, cx: &mut Context<'_>) -> Bytes {
    cx.replica.scratch.clear();
    write.encode(&mut cx.replica.scratch);
    cx.replica.copies.of(&cx.replica.scratch)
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
        let (record, lsn) = self.store.get_from_memory(slot, key).ok_or(SlowReason::NotInMemory)?;
        if let RecordUse::LocalQuorumRead { is_strict: true } | RecordUse::Read { is_strict: true } = usage {
            SlowReason::Unsynced
                .unless(self.may_answer(lsn) || self.config.bug.is(Bug::UnsyncedCopyCounts))?;
        }
        Ok(record)
    }

    /// The part of the guard that needs no record.
    #[inline(always)]
    fn allows_fast(&mut self, slot: Slot, key: &[u8], usage: RecordUse) -> Result<(), SlowReason> {
        if let RecordUse::Read { .. } | RecordUse::Write(_) = usage {
            SlowReason::NotOwner.unless(self.holds(slot))?;
            SlowReason::IncompleteSlot.unless(!self.withholds(slot))?;
        }
        match usage {
            RecordUse::Local => {}
            RecordUse::LocalQuorumRead { is_strict } | RecordUse::Read { is_strict } => {
                SlowReason::Proposal.unless(!DecisionWaiters::must_wait(slot, key, is_strict, self))?;
                // Without its record, the key counts as older than any flush.
                let may_be_flushed =
                    is_namespaced(key) && KnownFlushes::may_cover(slot, key, &Record::default(), self);
                SlowReason::Record.unless(!may_be_flushed)?;
            }
            RecordUse::Write(time) => {
                SlowReason::Proposal.unless(!self.replica.acceptor.holds_proposal(slot, key))?;
                SlowReason::Proposal.unless(Offers::may_check(slot, self))?;
                SlowReason::Backpressure.unless(self.store.admits().is_ok())?;
                let meta = self.stored_meta(slot);
                SlowReason::Record
                    .unless(time > meta.fence.max(meta.watermark).max(Arrivals::fence(slot, self)))?;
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
}

/// The digest of a stored record that has at most one version.
pub(crate) fn stored_digest(
    slot: Slot,
    key: &[u8],
    stored: &Bytes,
    cx: &Context<'_>,
) -> Result<u128, SlowReason> {
    let RecordHeader { seen, mark, .. } = &RecordHeader::of(stored).ok_or(SlowReason::Record)?;
    Ok(cx.layout.spec().digest_key.digest_of(slot, key, seen, *mark, None))
}

/// Answers another server's read if this replica has the same record. With a proof that holds here, that takes no lookup.
pub(crate) fn try_read(
    from: MemberNumber,
    op: OpId,
    (slot, key): (Slot, &[u8]),
    digest: Fingerprint,
    is_strict: bool,
    cx: &mut Context<'_>,
) -> Result<(), SlowReason> {
    if !matches!(digest, Fingerprint::Proof(proof) if proof.confirms(slot, key, is_strict, cx)) {
        let stored = cx.fast_record(slot, key, RecordUse::Read { is_strict })?;
        let is_same = Fingerprint::Digest(stored_digest(slot, key, &stored, cx)?) == digest;
        SlowReason::Record.unless(is_same || cx.config.bug.is(Bug::DigestNotCompared))?;
    }
    let verdict = ReadVerdict::Same { stamp: cx.stamp(slot) };
    cx.send(from, Some(slot), 0, Body::ReadAck { op, verdict });
    Ok(())
}

/// Answers a [`Body::DirectRead`].
#[inline]
pub(crate) fn try_direct_read(
    from: MemberNumber,
    op: OpId,
    (slot, key): (Slot, &[u8]),
    is_whole: bool,
    is_strict: bool,
    cx: &mut Context<'_>,
) -> Result<(), SlowReason> {
    let stored = cx.fast_record(slot, key, RecordUse::Read { is_strict })?;
    let (record, watermark) =
        (if is_whole { stored } else { Record::head_of(stored) }, cx.stamp(slot).watermark);
    cx.send(from, Some(slot), 0, Body::DirectReadAck { op, watermark, is_whole, record });
    Ok(())
}

/// Stores and acknowledges another server's write if it replaces the whole record.
pub(crate) fn try_write(
    sender: (MemberNumber, OpId, Terms),
    slot: Slot,
    write: &Write,
    cx: &mut Context<'_>,
) -> Result<(), SlowReason> {
    // A write with this server's dot may reveal that this server has forgotten the write. Only the slow path checks that.
    SlowReason::Record.unless(write.dot.actor != cx.actor())?;
    let stored = cx.fast_record(slot, &write.key, RecordUse::Write(write.time))?;
    let before = RecordHeader::of(&stored).ok_or(SlowReason::Record)?;
    let overwrite = prepare_overwrite(slot, write, &stored, &before, cx).ok_or(SlowReason::Record)?;
    try_overwrite(sender, (slot, &write.key), overwrite.parts(), cx)
}

/// Stores and acknowledges another server's overwrite. Equal records imply that an offer is acceptable.
#[inline(always)]
pub(crate) fn try_overwrite(
    sender: (MemberNumber, OpId, Terms),
    (slot, key): (Slot, &[u8]),
    parts: (&[u8], u128, &[u8]),
    cx: &mut Context<'_>,
) -> Result<(), SlowReason> {
    let lsn = store_overwrite((slot, key), parts, cx)?;
    cx.acknowledge(sender, slot, lsn, false);
    Ok(())
}

/// Stores the record that a coordinator has computed, if this replica's record is the one that it was computed from.
pub(crate) fn store_overwrite(
    (slot, key): (Slot, &[u8]),
    (over, change, record): (&[u8], u128, &[u8]),
    cx: &mut Context<'_>,
) -> Result<Lsn, SlowReason> {
    let time = Record::time_of(record).ok_or(SlowReason::Record)?;
    let (is_proven, over) = match over {
        [WITH_PROOF, over @ ..] => check_proof(slot, over, cx).ok_or(SlowReason::Record)?,
        _ => (false, over),
    };
    let (effect, head) = Effect::decode(over, change).ok_or(SlowReason::Record)?;
    if is_proven {
        cx.allows_fast(slot, key, RecordUse::Write(time))?;
        cx.replica.writes_without_lookup += 1;
    } else {
        let stored = cx.fast_record(slot, key, RecordUse::Write(time))?;
        let is_blind = cx.config.bug.is(Bug::OverwriteNotCompared) && !stored.is_empty();
        SlowReason::Record
            .unless(stored.starts_with(head) && head.is_empty() == stored.is_empty() || is_blind)?;
        crate::slow_assert!(
            is_blind || is_overwritten((slot, key), &stored, record, (effect.old, effect.new), cx)
        );
    }
    Ok(effect.store((slot, key), record, cx))
}

/// Whether the proof at the start of these bytes holds here, and the bytes after it.
#[inline(never)]
fn check_proof<'a>(slot: Slot, bytes: &'a [u8], cx: &Context<'_>) -> Option<(bool, &'a [u8])> {
    let (proof, rest) = SumProof::decode(bytes)?;
    // A freed value has the same digest, but does not count as a key (rule R140).
    let freed_until_ms = cx.clock.read(cx.now).wall_ms() + cx.clock.lead_ms(cx.now).min(CLOCK_AHEAD_MS);
    let holds = proof.bucket_end().is_none_or(|end| end.wall_ms() > freed_until_ms)
        && cx.store.sums(slot).is_some_and(|sums| proof.holds_for(&sums));
    Some((holds || cx.config.bug.is(Bug::SumNotCompared), rest))
}

/// Puts the proof for a record before `over`. The buffer is overwritten.
#[cold]
fn add_proof(
    (slot, key): (Slot, &[u8]),
    old: Item,
    over: &mut Bytes,
    buffer: &mut Vec<u8>,
    cx: &mut Context<'_>,
) {
    let hash = tree::key_hash(&cx.layout.spec().digest_key, key);
    let Some(proof) = cx.storage().sums(slot).and_then(|sums| SumProof::new(old, hash, &sums)) else {
        return;
    };
    buffer.clear();
    buffer.push(WITH_PROOF);
    proof.encode(buffer);
    buffer.extend_from_slice(over);
    *over = cx.replica.copies.of(buffer);
}

/// Whether the slow path would store the same record, and change the sums as these items do.
fn is_overwritten(
    (slot, key): (Slot, &[u8]),
    old: &Bytes,
    new: &[u8],
    items: (Item, Item),
    cx: &Context<'_>,
) -> bool {
    let new = Bytes::copy_from_slice(new);
    let write = Write::from_record(Bytes::copy_from_slice(key), new.clone(), cx.layout.epoch());
    let item = |stored: &Bytes| cx.item(slot, key, &Record::decode(stored.clone()).unwrap_or_default());
    let sums = |(old, new)| tree::delta(old, new, 0, TREE_DEPTH);
    write.is_some_and(|write| is_joined(old, &write, &new))
        && (cx.config.bug.is(Bug::SumsNotKept) || sums(items) == sums((item(old), item(&new))))
}

/// The overwrite of a stored record by a write, if the write replaces everything that the record holds. Nothing is stored.
pub(crate) fn prepare_overwrite(
    slot: Slot,
    write: &Write,
    stored: &Bytes,
    before: &RecordHeader,
    cx: &mut Context<'_>,
) -> Option<Overwrite> {
    let after = before.after(write)?;
    let mut encoded = core::mem::take(&mut cx.replica.scratch);
    encoded.clear();
    write.encode_alone(&after.seen, &mut encoded);
    crate::slow_assert!(is_joined(stored, write, &encoded), "the fast path gives the same record");
    let overwrite = (encoded.len() <= RECORD_BYTES).then(|| {
        let digest_key = &cx.layout.spec().digest_key;
        let item = |header| Item::of_header(digest_key, slot, &write.key, header);
        let (old, new) = (item(before), item(&after));
        let (mut over, record) = if before.is_lasting() && after.is_lasting() && write.lo == write.dot.counter
        {
            (stored.slice(..before.head), cx.replica.copies.of(&encoded))
        } else {
            let length = encoded.len();
            Effect { live: i8::from(after.has_version) - i8::from(before.has_version), old, new }
                .encode(&mut encoded);
            encoded.extend_from_slice(&stored[..before.head]);
            let mut over = cx.replica.copies.of(&encoded);
            let record = over.split_to(length);
            (over, record)
        };
        // A proof costs bytes and time, which pays only if lookups may need the disk.
        if cx.now.mono_ms < cx.replica.parked.cold_until_ms {
            add_proof((slot, &write.key), old, &mut over, &mut encoded, cx);
        }
        Overwrite { over, change: new.digest.wrapping_sub(old.digest), record }
    });
    // As on the slow path: a large buffer may still contain the deleted value.
    if after.has_version || encoded.capacity() <= SCRATCH_BYTES {
        cx.replica.scratch = encoded;
    }
    overwrite
}

/// Whether the stored record `after` is the join of `before` and `write`.
fn is_joined(before: &Bytes, write: &Write, after: &[u8]) -> bool {
    let Ok(mut record) = Record::decode(before.clone()) else { return false };
    record.join_write(write);
    let mut encoded = Vec::new();
    record.encode(&mut encoded);
    encoded == after && record.check().is_ok()
}
