//! The batches that this owner has accepted and not dropped (rules R52 to R54).
//!
//! A batch is stored as one entry beside the hints of its slot. In memory it also has an entry for each of its keys in the table of
//! proposals. So reads, plain writes, lists, GC and rebuilds treat it like any proposal.

use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::Lsn,
    limits::{SETTLE_AWAITED_MS, SETTLE_MS},
    message::{Batch, BatchId, HeldProposal},
    replica::{
        Context,
        proposals::{Accepted, Proposals, StoredName},
    },
    slot::Slot,
    storage::{Mutation, Page},
    varint::Reader,
    version::{DotSet, Payload, Record, Write},
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use bytes::Bytes;

/// First byte of a stored batch. Hints and proposals of one key begin with other ones.
const FORMAT: u8 = 3;

/// An accepted batch.
#[derive(Debug)]
pub(super) struct HeldBatch {
    pub(super) batch: Arc<Batch>,
    pub(super) lsn: Lsn,
    accepted_ms: u64,
    /// When the batch was accepted, or when this server last began to settle it.
    since_ms: u64,
    /// This owner's records have all its writes.
    pub(super) is_entered: bool,
    /// A record of one of its keys may have a write that the batch did not know.
    is_disturbed: bool,
    /// It has blocked another proposal.
    is_awaited: bool,
}

/// A proposal that is to be settled.
#[derive(Clone, Debug)]
pub(crate) enum Unsettled {
    Batch(Arc<Batch>),
    /// A proposal of one key that has blocked a batch.
    One(Arc<Write>),
}

/// The accepted batches of a shard.
#[derive(Debug, Default)]
pub(in crate::replica) struct HeldBatches {
    pub(super) batches: BTreeMap<(Slot, BatchId), HeldBatch>,
    /// Keys whose proposal has blocked a batch, with the time of that, in monotonic milliseconds.
    blockers: BTreeMap<(Slot, Bytes), u64>,
}

impl HeldBatches {
    /// Whether a GC round must wait, whatever times it covers. A delete that a batch did not know must stay until the batch is
    /// dropped: nobody could seal it (rule R54).
    fn stops_gc(&self, slot: Slot, origin: BatchId, now_ms: u64) -> bool {
        self.batches.get(&(slot, origin)).is_some_and(|held| {
            !held.is_entered && (held.is_disturbed || held.accepted_ms + SETTLE_AWAITED_MS <= now_ms)
        })
    }

    pub(in crate::replica) fn check_invariants(&self, proposals: &Proposals) {
        let mut keys = 0;
        for ((slot, origin), held) in &self.batches {
            for key in held.batch.keys() {
                let holder = proposals.get(*slot, key).and_then(|accepted| accepted.batch.as_deref());
                assert_eq!(holder, Some(origin), "a batch holds each of its keys");
                keys += 1;
            }
        }
        let listed = proposals.iter().filter(|(_, accepted)| accepted.batch.is_some());
        assert_eq!(listed.count(), keys, "no key is held by a batch that was dropped");
    }
}

/// The highest proposal that this owner holds for any of these keys.
pub(super) fn highest<'k>(
    slot: Slot,
    keys: impl Iterator<Item = &'k Bytes>,
    cx: &Context<'_>,
) -> Option<HeldProposal> {
    let held = keys.filter_map(|key| cx.replica.acceptor.proposals.get(slot, key));
    held.map(|it| HeldProposal { dot: it.write.dot, origin: it.batch.as_deref().copied() }).max()
}

/// Whatever this owner holds for a key has blocked another proposal, and is to be settled soon.
pub(super) fn note_blocker(slot: Slot, key: &Bytes, cx: &mut Context<'_>) {
    let Some(accepted) = cx.replica.acceptor.proposals.get(slot, key) else { return };
    let held = &mut cx.replica.batches.held;
    match &accepted.batch {
        Some(origin) => _ = held.batches.entry((slot, **origin)).and_modify(|held| held.is_awaited = true),
        None => _ = held.blockers.entry((slot, accepted.write.key.clone())).or_insert(accepted.accepted_ms),
    }
}

/// The storage key of a batch: that of a proposal for its first key. No such proposal is held at the same time.
fn name_of(slot: Slot, batch: &Batch, cx: &Context<'_>) -> StoredName {
    cx.name_of_proposal(slot, &batch.writes[0].key)
}

/// Stores a batch, in place of an earlier proposal of the same origin. Returns the log position.
pub(super) fn hold(slot: Slot, batch: &Arc<Batch>, cx: &mut Context<'_>) -> Lsn {
    let was_unsettled =
        cx.replica.acceptor.proposals.get(slot, &batch.writes[0].key).map(|accepted| accepted.unsettled);
    let mut record = Vec::with_capacity(batch.bytes() + 64 * batch.writes.len());
    record.push(FORMAT);
    batch.encode(&mut record);
    let (name, live) = (name_of(slot, batch, cx), i8::from(was_unsettled.is_none()));
    let lsn = cx.store.apply(slot.hints(), &[Mutation::Put { key: &name, record: &record, live, sums: &[] }]);
    list(slot, batch, lsn, was_unsettled == Some(true), cx);
    lsn
}

/// Loads the stored batches from a page of a slot for hints, after a restart. False: one of them cannot be decoded.
pub(in crate::replica) fn restore(page: &Page, cx: &mut Context<'_>) -> bool {
    let (slot, mut is_whole) = (page.slot.of_keys(), true);
    for (_, record) in page.records.iter().filter(|(_, record)| record.first() == Some(&FORMAT)) {
        match Batch::decode(&mut Reader::new(record.slice(1..))) {
            Ok(batch) if batch.keys().any(|key| cx.holds_proposal(slot, key)) => {}
            Ok(batch) => list(slot, &Arc::new(batch), Lsn(0), true, cx),
            Err(_) => is_whole = false,
        }
    }
    is_whole
}

/// The batch that this owner holds for a key.
#[inline]
fn batch_of(slot: Slot, key: &[u8], cx: &Context<'_>) -> Option<BatchId> {
    cx.replica.acceptor.proposals.get(slot, key)?.batch.as_deref().copied()
}

/// Whether a batch keeps a proposer of one key from getting a promise. The proposer must not adopt a part of the batch.
#[inline]
pub(in crate::replica) fn blocks(slot: Slot, key: &Bytes, cx: &mut Context<'_>) -> bool {
    batch_of(slot, key, cx).inspect(|_| note_blocker(slot, key, cx)).is_some()
}

/// Whether a proposal of one key may be stored: no batch is held for the key.
#[inline]
pub(in crate::replica) fn makes_way(slot: Slot, key: &Bytes, cx: &mut Context<'_>) -> bool {
    if cx.config.bug.is(Bug::PartAdopted) || cx.config.bug.is(Bug::BatchReplaced) {
        batch_of(slot, key, cx).into_iter().for_each(|origin| drop_batch(slot, origin, cx));
    }
    !blocks(slot, key, cx)
}

/// The record of a key of a held batch has changed. Reads of the key go on if it has the decision, but the batch stays.
pub(in crate::replica) fn record_changed(slot: Slot, key: &[u8], record: &Record, cx: &mut Context<'_>) {
    let Some(accepted) = cx.replica.acceptor.proposals.get_mut(slot, key) else { return };
    if let Some(origin) = accepted.batch.as_deref() {
        cx.replica.batches.held.batches.entry((slot, *origin)).and_modify(|held| held.is_disturbed = true);
    }
    if record.last_decided() >= Some(accepted.write.dot) {
        accepted.known = true;
        cx.resume_reads(slot, key);
    }
}

/// A new layout has taken effect: drops the batches of slots that this server no longer keeps.
pub(in crate::replica) fn drop_lost(cx: &mut Context<'_>) {
    let held = cx.replica.batches.held.batches.keys().copied();
    for (slot, origin) in held.filter(|(slot, _)| !cx.holds(*slot)).collect::<Vec<_>>() {
        drop_batch(slot, origin, cx);
    }
}

fn list(slot: Slot, batch: &Arc<Batch>, lsn: Lsn, unsettled: bool, cx: &mut Context<'_>) {
    let (now_ms, name, origin) = (cx.now.mono_ms, name_of(slot, batch, cx), Arc::new(batch.origin));
    // An earlier proposal of the batch may have been answered, and the records may have changed since it was computed.
    let adopts = unsettled || batch.dot() != batch.origin.dot;
    let first = &batch.writes[0];
    // A key that is only read gets a write that nobody waits for, and that ranks below all plain writes.
    let read = |key: &Bytes| {
        let (key, ctx, payload) = (key.clone(), DotSet::EMPTY, Payload::Delete);
        let (dot, lo, time, kind, epoch) = (first.dot, first.lo, first.time, first.kind, first.epoch);
        (Arc::new(Write { key, dot, lo, ctx, cmark: None, time, kind, payload, epoch, retries: None }), true)
    };
    let mut entries: Vec<_> = batch
        .writes
        .iter()
        .map(|write| (Arc::clone(write), false))
        .chain(batch.reads.iter().map(read))
        .collect();
    // In this order each insertion is an append.
    entries.sort_unstable_by(|(a, _), (b, _)| a.key.cmp(&b.key));
    for (write, known) in entries {
        let new = Accepted::new(write, name, lsn, now_ms);
        let accepted = Accepted { known, unsettled, adopts, batch: Some(Arc::clone(&origin)), ..new };
        cx.replica.acceptor.proposals.insert(slot, accepted);
    }
    let held = HeldBatch {
        batch: Arc::clone(batch),
        lsn,
        accepted_ms: now_ms,
        since_ms: now_ms,
        is_entered: false,
        is_disturbed: adopts,
        is_awaited: false,
    };
    cx.replica.batches.held.batches.insert((slot, batch.origin), held);
}

/// Removes a batch from memory and storage. The reads that have waited for it go on.
pub(super) fn drop_batch(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    let Some(HeldBatch { batch, .. }) = cx.replica.batches.held.batches.remove(&(slot, origin)) else {
        return;
    };
    cx.replica.acceptor.proposals.remove_where(slot, |accepted| accepted.batch.as_deref() == Some(&origin));
    let name = name_of(slot, &batch, cx);
    // A batch that a crash brings back is settled again, so the removal needs no sync.
    let forget = [Mutation::Forget { key: &name, live: -1, sums: &[] }];
    cx.store.apply_decided(slot.hints(), &forget);
    batch.writes.iter().for_each(|write| cx.resume_reads(slot, &write.key));
}

impl Unsettled {
    /// The proposal as a report names it.
    pub(crate) fn name(&self) -> HeldProposal {
        match self {
            Unsettled::Batch(batch) => HeldProposal { dot: batch.dot(), origin: Some(batch.origin) },
            Unsettled::One(write) => HeldProposal { dot: write.dot, origin: None },
        }
    }

    pub(crate) fn keys(&self) -> Vec<Bytes> {
        match self {
            Unsettled::Batch(batch) => batch.keys().cloned().collect(),
            Unsettled::One(write) => alloc::vec![write.key.clone()],
        }
    }

    fn first_key(&self) -> &Bytes {
        match self {
            Unsettled::Batch(batch) => &batch.writes[0].key,
            Unsettled::One(write) => &write.key,
        }
    }

    /// The proposal of the same origin that this owner holds, which may have a higher number.
    pub(crate) fn as_held(&self, slot: Slot, cx: &Context<'_>) -> Option<Unsettled> {
        match self {
            Unsettled::Batch(batch) => {
                let held = cx.replica.batches.held.batches.get(&(slot, batch.origin))?;
                Some(Unsettled::Batch(Arc::clone(&held.batch)))
            }
            Unsettled::One(_) => self.is_held(slot, cx).then(|| self.clone()),
        }
    }

    /// Whether this owner holds exactly this proposal.
    pub(crate) fn is_held(&self, slot: Slot, cx: &Context<'_>) -> bool {
        highest(slot, [self.first_key()].into_iter(), cx) == Some(self.name())
    }

    /// Drops the proposal, if this owner still holds it under the same number.
    pub(crate) fn drop_held(&self, slot: Slot, cx: &mut Context<'_>) {
        match self {
            _ if !self.is_held(slot, cx) => {}
            Unsettled::Batch(batch) => drop_batch(slot, batch.origin, cx),
            Unsettled::One(write) => {
                cx.drop_proposal(slot, &write.key);
                cx.resume_reads(slot, &write.key);
            }
        }
    }
}

/// Time passed: the batches, and the proposals that block one, which this owner has held for too long.
pub(super) fn overdue(cx: &mut Context<'_>) -> Vec<(Slot, Unsettled)> {
    let (now_ms, layout, me, replica) = (cx.now.mono_ms, cx.layout, cx.config.me, &mut *cx.replica);
    // The owners try one after another, so that they do not compete.
    let is_due = |slot: Slot, since_ms: u64, patience_ms: u64| {
        let owners = layout.owners(slot);
        let turn = owners.iter().position(|owner| *owner == me).unwrap_or(owners.len());
        since_ms + patience_ms * (turn as u64 + 1) <= now_ms
    };
    let mut due = Vec::new();
    for (&(slot, _), held) in &mut replica.batches.held.batches {
        let has_readers = || held.batch.writes.iter().any(|it| replica.awaited.has(&(slot, it.key.clone())));
        if !is_due(slot, held.since_ms, SETTLE_AWAITED_MS) {
            continue;
        }
        // A proposer that is up gets the time for its accept and its commit. Sloppy reads would not wait that long.
        let proposer = held.batch.origin.proposer;
        let is_at_work = cx.liveness.is_up(proposer)
            && !cx.liveness.is_down(proposer)
            && !cx.config.bug.is(Bug::SlowRoundsAbandoned);
        let from_ms = held.since_ms + if is_at_work { 2 * held.batch.work_ms() } else { 0 };
        if is_due(slot, from_ms, if held.is_awaited { SETTLE_AWAITED_MS } else { SETTLE_MS }) || has_readers()
        {
            held.since_ms = now_ms;
            due.push((slot, Unsettled::Batch(Arc::clone(&held.batch))));
        }
    }
    replica.batches.held.blockers.retain(|(slot, key), since_ms| {
        let is_same = |it: &&Accepted| it.batch.is_none() && it.accepted_ms == *since_ms;
        let Some(accepted) = replica.acceptor.proposals.get(*slot, key).filter(is_same) else { return false };
        let is_due = is_due(*slot, accepted.since_ms, SETTLE_AWAITED_MS / 2);
        due.extend(is_due.then(|| (*slot, Unsettled::One(Arc::clone(&accepted.write)))));
        !is_due
    });
    due
}

/// The time that a GC round must stay below because of this entry in the table of proposals.
pub(in crate::replica) fn gc_limit(slot: Slot, accepted: &Accepted, cx: &Context<'_>) -> Hlc {
    match accepted.batch.as_deref() {
        Some(_) if cx.config.bug.is(Bug::CollectedUnderBatch) => Hlc(u64::MAX),
        Some(origin) if cx.replica.batches.held.stops_gc(slot, *origin, cx.now.mono_ms) => Hlc::ZERO,
        _ => accepted.write.time,
    }
}
