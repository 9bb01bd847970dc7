//! The batches that this owner has accepted and not dropped (rules R52 to R54).
//!
//! A batch is stored beside the hints of its slot. In memory it also has an entry for each of its keys in the table of
//! proposals. So reads, plain writes, lists, GC and rebuilds treat it like any proposal.

use super::{
    Acceptor,
    stored::{Placed, StoredBatch},
    table::{Accepted, Proposals, Replaced},
};
use crate::{
    base::ids::{Actor, Dot, Lsn, MemberNumber},
    bug::Bug,
    limits::{ORPHAN_TURN_MS, SETTLE_AWAITED_MS, SETTLE_MS},
    local::replica::Context,
    membership::liveness::Liveness,
    protocol::message::{Batch, BatchId, HeldProposal},
    records::slot::Slot,
    records::storage::Page,
    records::version::{DotSet, Payload, Record, Write},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use bytes::Bytes;

/// An accepted batch.
#[derive(Debug)]
pub(crate) struct HeldBatch {
    pub(crate) batch: Arc<Batch>,
    pub(crate) lsn: Lsn,
    stored: StoredBatch,
    /// See [`Batch::work_ms`].
    work_ms: u64,
    accepted_ms: u64,
    /// When the batch was accepted, or when this server last began to settle it.
    since_ms: u64,
    /// This owner's records have all its writes.
    pub(crate) is_entered: bool,
    /// The highest dot under which it was released. A full table of commits forgets that at once for an old batch.
    pub(crate) released: Option<Dot>,
    /// The held batch whose predecessor it is. The keys that both use have the entries of the successor.
    pub(crate) successor: Option<BatchId>,
    /// A record of one of its keys may have a write that the batch did not know.
    may_have_concurrent_write: bool,
    /// It has blocked another proposal.
    is_awaited: bool,
    /// When this owner settles the batch because its proposer has fallen silent, in monotonic milliseconds.
    orphan_turn_ms: Option<u64>,
}

impl HeldBatch {
    #[inline]
    fn remove(self, slot: Slot, cx: &mut Context<'_>) {
        self.stored.remove(slot, self.is_entered, cx);
        self.batch.writes.iter().for_each(|write| Acceptor::resume_reads(slot, &write.key, cx));
    }

    /// Whether it is this owner's turn to settle a small batch whose proposer some server cannot reach (rule R70). A batch that was proposed
    /// again has a new proposer, who gets the usual time.
    fn takes_orphan_turn(
        &mut self,
        owners: &[MemberNumber],
        me: MemberNumber,
        liveness: &Liveness,
        now_ms: u64,
    ) -> bool {
        let BatchId { proposer, dot } = self.batch.origin;
        let responds = |it| it == me || liveness.is_live(it) && !liveness.is_unresponsive(it);
        if now_ms < self.accepted_ms + ORPHAN_TURN_MS
            || proposer == me
            || self.stored.is_large()
            || self.batch.dot() != dot
            || responds(proposer) && !liveness.connectivity.is_missed(proposer)
        {
            return false;
        }
        let settlers = owners.iter().copied().filter(|it| *it != proposer && responds(*it));
        let trip_ms = settlers.clone().map(|it| liveness.fastest_ms(it)).max().unwrap_or(0);
        let turn_ms = ORPHAN_TURN_MS + 3 * trip_ms + self.work_ms;
        let earlier = settlers.clone().take_while(|it| *it != me).count() as u64;
        let is_due = *self.orphan_turn_ms.get_or_insert(now_ms + earlier * turn_ms) <= now_ms;
        if is_due {
            // The pauses grow, so that slow owners do not preempt each other for ever.
            self.orphan_turn_ms =
                Some(now_ms + (settlers.count() as u64 * turn_ms).max((now_ms - self.accepted_ms) / 2));
        }
        is_due
    }
}

/// A proposal that is to be settled.
#[derive(Clone, Debug)]
pub(crate) struct Unsettled(pub(crate) Arc<Batch>);

/// The accepted batches of a shard.
#[derive(Debug, Default)]
pub(crate) struct HeldBatches {
    pub(crate) batches: BTreeMap<(Slot, BatchId), HeldBatch>,
}

impl HeldBatches {
    /// A batch whose writes are not all in the records yet.
    pub(crate) fn unentered(&self, slot: Slot, origin: BatchId) -> Option<&Batch> {
        self.batches.get(&(slot, origin)).filter(|held| !held.is_entered).map(|held| &*held.batch)
    }

    pub(crate) fn of_slot(&self, slot: Slot) -> impl Iterator<Item = &HeldBatch> {
        let actor = Actor { member: MemberNumber(0), incarnation: 0 };
        let first = BatchId { dot: Dot { actor, counter: 0 }, proposer: actor.member };
        self.batches.range((slot, first)..).map_while(move |((of, _), held)| (*of == slot).then_some(held))
    }

    /// The batches that are kept beside their successors.
    pub(crate) fn predecessors(&self) -> impl Iterator<Item = (Slot, &Arc<Batch>)> {
        self.batches
            .iter()
            .filter(|(_, held)| held.successor.is_some())
            .map(|((slot, _), held)| (*slot, &held.batch))
    }

    /// The predecessor that is kept for a held batch, or that batch if it is a predecessor itself.
    fn first_of_pair(&self, slot: Slot, origin: BatchId) -> Option<&Arc<Batch>> {
        let held = self.batches.get(&(slot, origin))?;
        if held.successor.is_some() {
            return Some(&held.batch);
        }
        let first = self.batches.get(&(slot, held.batch.predecessor?))?;
        (first.successor == Some(origin)).then_some(&first.batch)
    }

    pub(crate) fn is_paired(&self, slot: Slot, origin: BatchId) -> bool {
        self.first_of_pair(slot, origin).is_some()
    }

    /// The large batches.
    pub(crate) fn large(&self) -> impl Iterator<Item = &Batch> {
        self.batches.values().filter(|held| held.stored.is_large()).map(|held| &*held.batch)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (Slot, Unsettled)> {
        self.batches.iter().map(|((slot, _), held)| (*slot, Unsettled(Arc::clone(&held.batch))))
    }

    /// Whether a GC round must wait, whatever times it covers. A delete that a batch did not know must stay until the batch is
    /// dropped: nobody could seal it (rule R54).
    fn stops_gc(&self, slot: Slot, origin: BatchId, now_ms: u64) -> bool {
        self.batches.get(&(slot, origin)).is_some_and(|held| {
            !held.is_entered
                && (held.may_have_concurrent_write || held.accepted_ms + SETTLE_AWAITED_MS <= now_ms)
        })
    }

    pub(crate) fn check_invariants(&self, proposals: &Proposals) {
        let mut keys = 0;
        for ((slot, origin), held) in &self.batches {
            for key in held.batch.keys() {
                let holder = proposals.get(*slot, key).map(|accepted| &accepted.origin);
                assert!(
                    holder.is_some_and(|it| it == origin || Some(*it) == held.successor),
                    "a batch holds each of its keys"
                );
                keys += usize::from(holder == Some(origin));
            }
            let is_kept = |successor| held.is_entered && self.batches.contains_key(&(*slot, successor));
            assert!(
                held.successor.is_none_or(is_kept),
                "R73: a predecessor is entered, and does not outlive its successor"
            );
        }
        assert_eq!(proposals.iter().count(), keys, "no key is held by a batch that was dropped");
        assert_eq!(
            self.large().map(Batch::key_count).sum::<usize>(),
            proposals.of_large,
            "large batches are counted"
        );
    }
}

/// The highest proposal that this owner holds for any of these keys.
pub(crate) fn highest<'k>(
    slot: Slot,
    keys: impl Iterator<Item = &'k Bytes>,
    cx: &Context<'_>,
) -> Option<HeldProposal> {
    let held = keys.filter_map(|key| cx.replica.acceptor.proposals.get(slot, key));
    held.map(Accepted::proposal).max()
}

/// Whether this owner holds the first proposal of a batch, has entered it, and holds no successor yet.
pub(crate) fn is_entered(slot: Slot, origin: BatchId, cx: &Context<'_>) -> bool {
    let held = cx.replica.acceptor.held.batches.get(&(slot, origin));
    held.is_some_and(|held| held.is_entered && held.batch.dot() == origin.dot && held.successor.is_none())
}

/// The records have all writes of a held batch. They may have had some of them before.
pub(crate) fn note_entered(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    let acceptor = &mut cx.replica.acceptor;
    acceptor.held.batches.entry((slot, origin)).and_modify(|held| held.is_entered = true);
    let entries = acceptor.proposals.of_slot_mut(slot).iter_mut();
    entries.filter(|it| it.origin == origin).for_each(|it| it.is_learned = true);
}

/// The predecessor of the pair that holds a key.
pub(crate) fn predecessor_at(slot: Slot, key: &[u8], cx: &Context<'_>) -> Option<BatchId> {
    Some(cx.replica.acceptor.held.first_of_pair(slot, batch_of(slot, key, cx)?)?.origin)
}

/// Pairs a held batch with its predecessor, if that is held too.
fn pair(slot: Slot, batch: &Batch, cx: &mut Context<'_>) -> Option<BatchId> {
    let origin = batch.predecessor?;
    let first = cx.replica.acceptor.held.batches.get_mut(&(slot, origin))?;
    if first.batch.dot() != origin.dot || first.successor.is_some() {
        return None;
    }
    first.successor = Some(batch.origin);
    Some(origin)
}

/// The proposal that this owner holds for a key has blocked another proposal, and is to be settled soon.
pub(crate) fn note_blocker(slot: Slot, key: &Bytes, cx: &mut Context<'_>) {
    let Some(accepted) = cx.replica.acceptor.proposals.get(slot, key) else { return };
    let held = &mut cx.replica.acceptor.held;
    let last =
        held.batches.get(&(slot, accepted.origin)).and_then(|held| held.successor).unwrap_or(accepted.origin);
    held.batches.entry((slot, last)).and_modify(|held| held.is_awaited = true);
}

/// Stores a batch, in place of an earlier proposal of the same origin. `replaced` has an entry for each write. Returns the log position.
pub(crate) fn hold(
    slot: Slot,
    batch: &Arc<Batch>,
    replaced: &[Option<Replaced>],
    cx: &mut Context<'_>,
) -> Lsn {
    let earlier =
        cx.replica.acceptor.proposals.get(slot, &batch.writes[0].key).map(|it| it.may_predate_layout);
    let may_predate_layout = earlier == Some(true);
    let old = earlier.and_then(|_| unregister(slot, batch.origin, cx)).map(|held| held.stored);
    crate::slow_assert!(
        highest(slot, batch.keys(), cx).is_none_or(|it| Some(it.origin) == batch.predecessor),
        "R52: a batch replaces no other proposal"
    );
    let placed = StoredBatch::put(slot, batch, old, cx);
    let lsn = placed.lsn;
    register(slot, batch, placed, may_predate_layout, replaced, cx);
    if batch.predecessor.is_some_and(|it| is_entered(slot, it, cx)) {
        pair(slot, batch, cx);
    }
    lsn
}

/// Loads the stored batches from a page of a slot for hints, after a restart. False: one of them cannot be decoded.
pub(crate) fn restore(page: &Page, cx: &mut Context<'_>) -> bool {
    let (slot, mut is_whole) = (page.slot.of_keys(), true);
    for entry in &page.records {
        match StoredBatch::read(slot, entry, cx) {
            Ok(Some((stored, batch))) => restore_batch(slot, stored, Arc::new(batch), cx),
            Ok(None) => {}
            Err(_) => is_whole = false,
        }
    }
    is_whole
}

/// The two batches of a pair come in any order.
fn restore_batch(slot: Slot, stored: StoredBatch, batch: Arc<Batch>, cx: &mut Context<'_>) {
    let acceptor @ Acceptor { proposals, .. } = &cx.replica.acceptor;
    let precedes = |first: &Batch, next: &Batch| {
        next.predecessor == Some(first.origin) && first.dot() == first.origin.dot
    };
    let unpaired = acceptor
        .held
        .batches
        .iter()
        .filter(|((of, origin), _)| *of == slot && !acceptor.held.is_paired(slot, *origin));
    let partner = unpaired
        .map(|(_, held)| &held.batch)
        .find(|it| precedes(it, &batch) || precedes(&batch, it))
        .cloned();
    let is_of_partner = |entry: &Accepted| partner.as_ref().is_some_and(|it| entry.origin == it.origin);
    if !batch.keys().filter_map(|key| proposals.get(slot, key)).all(is_of_partner) {
        return;
    }
    register(slot, &batch, Placed { stored, lsn: Lsn(0), value_offsets: Vec::new() }, true, &[], cx);
    let successor = partner.map(|it| if precedes(&batch, &it) { it } else { batch });
    if let Some(first) = successor.and_then(|it| pair(slot, &it, cx)) {
        // The log has its writes before the successor.
        note_entered(slot, first, cx);
    }
}

/// The batch that this owner holds for a key.
#[inline]
fn batch_of(slot: Slot, key: &[u8], cx: &Context<'_>) -> Option<BatchId> {
    Some(cx.replica.acceptor.proposals.get(slot, key)?.origin)
}

/// The record of a key of a held batch has changed. Reads of the key go on if it has the decision, but the batch stays.
pub(crate) fn record_changed(slot: Slot, key: &[u8], record: &Record, cx: &mut Context<'_>) {
    let Some(accepted) = cx.replica.acceptor.proposals.get_mut(slot, key) else { return };
    let held = cx.replica.acceptor.held.batches.entry((slot, accepted.origin));
    held.and_modify(|held| held.may_have_concurrent_write = true);
    if record.last_decided() >= Some(accepted.write.dot) {
        accepted.is_learned = true;
        Acceptor::resume_reads(slot, key, cx);
    }
}

/// Drops the batches of slots that this server no longer keeps.
pub(super) fn drop_lost(cx: &mut Context<'_>) {
    let held = cx.replica.acceptor.held.batches.keys().copied();
    for (slot, origin) in held.filter(|(slot, _)| !cx.holds(*slot)).collect::<Vec<_>>() {
        drop_batch(slot, origin, cx);
    }
}

/// Adds a stored batch to the tables in memory.
fn register(
    slot: Slot,
    batch: &Arc<Batch>,
    Placed { stored, lsn, value_offsets }: Placed,
    may_predate_layout: bool,
    replaced: &[Option<Replaced>],
    cx: &mut Context<'_>,
) {
    let (now_ms, name) = (cx.now.mono_ms, stored.name);
    // An earlier proposal of the batch may have been answered, and the records may have changed since it was computed.
    let adopts = may_predate_layout || batch.dot() != batch.origin.dot;
    let first = &batch.writes[0];
    // A key that is only read gets a write that nobody waits for, and that ranks below all plain writes.
    let read = |key: &Bytes| {
        let (key, ctx, payload) = (key.clone(), DotSet::EMPTY, Payload::Delete);
        let (dot, lo, time, kind, epoch) = (first.dot, first.lo, first.time, first.kind, first.epoch);
        (Arc::new(Write { key, dot, lo, ctx, cmark: None, time, kind, payload, epoch, retries: None }), true)
    };
    let writes = batch.writes.iter().map(|write| (Arc::clone(write), false));
    let entries = writes.chain(batch.reads.iter().map(read)).enumerate().map(|(at, (write, is_learned))| {
        let new = Accepted::new(write, batch.origin, name, lsn, now_ms);
        let replaces = replaced.get(at).copied().flatten();
        let value_offset = value_offsets.get(at).copied();
        Accepted { value_offset, is_learned, may_predate_layout, adopts, replaces, ..new }
    });
    let proposals = &mut cx.replica.acceptor.proposals;
    proposals.extend(slot, entries);
    proposals.of_large += if stored.is_large() { batch.key_count() } else { 0 };
    let held = HeldBatch {
        batch: Arc::clone(batch),
        lsn,
        stored,
        work_ms: batch.work_ms(),
        accepted_ms: now_ms,
        since_ms: now_ms,
        is_entered: false,
        released: None,
        successor: None,
        may_have_concurrent_write: adopts || replaced.iter().any(Option::is_none),
        orphan_turn_ms: None,
        is_awaited: false,
    };
    cx.replica.acceptor.held.batches.insert((slot, batch.origin), held);
}

/// Removes a batch from the tables in memory. It stays in storage.
fn unregister(slot: Slot, origin: BatchId, cx: &mut Context<'_>) -> Option<HeldBatch> {
    let held = cx.replica.acceptor.held.batches.remove(&(slot, origin))?;
    // Nothing ends a successor before a majority has entered its predecessor.
    if let Some(first) = held.batch.predecessor.filter(|_| held.successor.is_none())
        && cx.replica.acceptor.held.batches.get(&(slot, first)).is_some_and(|it| it.successor == Some(origin))
    {
        drop_batch(slot, first, cx);
    }
    let proposals = &mut cx.replica.acceptor.proposals;
    proposals.remove_where(slot, |accepted| accepted.origin == origin);
    proposals.of_large -= if held.stored.is_large() { held.batch.key_count() } else { 0 };
    Some(held)
}

/// Removes a batch from memory and storage. The reads that have waited for it go on.
pub(crate) fn drop_batch(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    if let Some(held) = unregister(slot, origin, cx) {
        held.remove(slot, cx);
    }
}

/// Like [`drop_batch`], for a batch whose writes have entered the records in this step.
pub(crate) fn drop_decided(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    if let Some(held) = unregister(slot, origin, cx) {
        HeldBatch { is_entered: true, ..held }.remove(slot, cx);
    }
}

impl Unsettled {
    /// The proposal as a report names it.
    pub(crate) fn name(&self) -> HeldProposal {
        HeldProposal { dot: self.0.dot(), origin: self.0.origin, time: self.0.writes[0].time }
    }

    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.0.keys().cloned().collect()
    }

    /// The proposal of the same origin that this owner holds, which may have a higher number.
    pub(crate) fn as_held(&self, slot: Slot, cx: &Context<'_>) -> Option<Unsettled> {
        let held = cx.replica.acceptor.held.batches.get(&(slot, self.0.origin))?;
        Some(Unsettled(Arc::clone(&held.batch)))
    }

    /// The proposal that this owner holds for a key.
    pub(crate) fn of_key(slot: Slot, key: &[u8], cx: &Context<'_>) -> Option<Unsettled> {
        let held = cx.replica.acceptor.held.batches.get(&(slot, batch_of(slot, key, cx)?))?;
        Some(Unsettled(Arc::clone(&held.batch)))
    }

    /// The batch that a majority must enter before this owner settles the proposal (rule R73). It may be the proposal itself.
    pub(crate) fn unreleased_predecessor(&self, slot: Slot, cx: &mut Context<'_>) -> Option<Arc<Batch>> {
        let first = Arc::clone(cx.replica.acceptor.held.first_of_pair(slot, self.0.origin)?);
        // Only in a restored folder can GC have passed a held batch. All owners had it then, and now refuse its commit.
        if first.writes[0].time <= cx.watermarks(slot).watermark {
            drop_batch(slot, first.origin, cx);
            return None;
        }
        Some(first)
    }

    /// The held batch whose predecessor this was, if that is dropped.
    pub(crate) fn freed_by(slot: Slot, predecessor: BatchId, cx: &Context<'_>) -> Option<Unsettled> {
        let held = &cx.replica.acceptor.held;
        let mut later = held.batches.range((slot, predecessor)..).take_while(|((of, _), _)| *of == slot);
        let (_, next) = later.find(|(_, it)| it.batch.predecessor == Some(predecessor))?;
        (!held.is_paired(slot, next.batch.origin)).then(|| Unsettled(Arc::clone(&next.batch)))
    }

    /// Whether this owner holds the batch together with its predecessor or successor.
    pub(crate) fn is_paired(slot: Slot, origin: BatchId, cx: &Context<'_>) -> bool {
        cx.replica.acceptor.held.is_paired(slot, origin)
    }

    /// Whether this owner holds exactly this proposal.
    pub(crate) fn is_held(&self, slot: Slot, cx: &Context<'_>) -> bool {
        highest(slot, [&self.0.writes[0].key].into_iter(), cx) == Some(self.name())
    }

    /// Drops the proposal, if this owner still holds it under the same number.
    pub(crate) fn drop_held(&self, slot: Slot, cx: &mut Context<'_>) {
        if self.is_held(slot, cx) {
            drop_batch(slot, self.0.origin, cx);
        }
    }
}

/// Time passed: the batches that this owner has held for too long.
pub(crate) fn overdue(cx: &mut Context<'_>) -> Vec<(Slot, Unsettled)> {
    let (now_ms, layout, me, replica) = (cx.now.mono_ms, cx.layout, cx.config.me, &mut *cx.replica);
    // The owners try one after another, so that they do not compete.
    let is_due = |slot: Slot, since_ms: u64, patience_ms: u64| {
        let owners = layout.owners(slot);
        let turn = owners.iter().position(|owner| *owner == me).unwrap_or(owners.len());
        since_ms + patience_ms * (turn as u64 + 1) <= now_ms
    };
    let mut due = Vec::new();
    for (&(slot, _), held) in
        replica.acceptor.held.batches.iter_mut().filter(|(_, it)| it.successor.is_none())
    {
        if held.takes_orphan_turn(layout.owners(slot), me, cx.liveness, now_ms) {
            held.since_ms = now_ms;
            due.push((slot, Unsettled(Arc::clone(&held.batch))));
        }
        let has_readers = || held.batch.writes.iter().any(|it| replica.awaited.has(&(slot, it.key.clone())));
        if !is_due(slot, held.since_ms, SETTLE_AWAITED_MS) {
            continue;
        }
        // A proposer that is up gets the time for its accept and its commit. Sloppy reads would not wait that long.
        let proposer = held.batch.origin.proposer;
        let is_proposer_up = cx.liveness.is_up(proposer)
            && !cx.liveness.is_down(proposer)
            && !cx.config.bug.is(Bug::SlowRoundsAbandoned);
        let (work_ms, patience_ms) =
            (held.work_ms, if held.is_awaited { SETTLE_AWAITED_MS } else { SETTLE_MS });
        let is_overdue = match held.stored.is_large() {
            true if replica.acceptor.reservations.is_held_by(slot, proposer) => {
                is_due(slot, held.since_ms + 2 * work_ms, SETTLE_MS)
            }
            // The owner before this one gets the time to finish.
            true => is_due(slot, held.since_ms, SETTLE_AWAITED_MS + work_ms / 4),
            false => {
                is_due(slot, held.since_ms + if is_proposer_up { 2 * work_ms } else { 0 }, patience_ms)
                    || has_readers()
            }
        };
        if is_overdue {
            held.since_ms = now_ms;
            due.push((slot, Unsettled(Arc::clone(&held.batch))));
        }
    }
    due
}

/// The time that a GC round must stay below because of this entry in the table of proposals.
pub(super) fn gc_limit(slot: Slot, accepted: &Accepted, cx: &Context<'_>) -> Hlc {
    let held = &cx.replica.acceptor.held;
    if cx.config.bug.is(Bug::CollectedUnderBatch) {
        return Hlc(u64::MAX);
    }
    if held.stops_gc(slot, accepted.origin, cx.now.mono_ms) {
        return Hlc::ZERO;
    }
    let first = held.first_of_pair(slot, accepted.origin);
    first.map_or(accepted.write.time, |it| it.writes[0].time.min(accepted.write.time))
}
