//! An owner's votes on batches (rule R52).

use super::{
    entering::{follow, space_use},
    reports::{Answered, REFUSED, hashes, highest_decided, preempted, promise_all},
};
use crate::{
    base::ids::{Actor, Lsn, MemberNumber},
    bug::Bug,
    limits::{BATCH_BYTES, SMALL_BATCH_KEYS},
    local::replica::Arrivals,
    local::replica::proposals::Acceptor,
    local::replica::proposals::held::{self, drop_batch},
    local::replica::proposals::loaded::{BoundedLoader, NotLoaded, load, load_all},
    local::replica::proposals::table::Replaced,
    local::replica::proposals::{Leases, decision},
    local::replica::{Context, Growth},
    protocol::message::{Batch, BatchAnswer, CompressedBatch, ballot_of},
    records::key::TransactionKey,
    records::slot::Slot,
    records::version::Record,
    time::hlc::Hlc,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// A key of a batch, its record, and the digest of that record if it is known.
pub(crate) type BaseRecord<'a> = (&'a Bytes, &'a Record, Option<u128>);

/// The batch with its values. `None`: this owner lacks the base of a delta.
pub(super) fn expand(
    slot: Slot,
    sent: &CompressedBatch,
    cx: &mut Context<'_>,
) -> Result<Option<Arc<Batch>>, NotLoaded> {
    let mut batch = Arc::clone(&sent.outline);
    let compressed =
        sent.deltas.iter().filter_map(|at| Some((*at as usize, sent.outline.writes.get(*at as usize)?)));
    let bases = load_all(compressed.clone().map(|(_, write)| &write.key), |key| load(slot, key, cx))?;
    let mut bytes = 0;
    for ((at, write), base) in compressed.zip(bases) {
        let Some(write) = write.expanded(&base.record) else { return Ok(None) };
        bytes += write.value_bytes();
        if bytes > BATCH_BYTES {
            return Ok(None);
        }
        Arc::make_mut(&mut batch).writes[at] = Arc::new(write);
    }
    Ok(Some(batch))
}

/// Votes on a batch: accepts it for all keys or for none. `base`: the digests that this owner's records must have.
pub(crate) fn accept(
    from: MemberNumber,
    slot: Slot,
    batch: &Arc<Batch>,
    base: Option<&[(Bytes, u128)]>,
    cx: &mut Context<'_>,
) -> Answered {
    if let Some(answer) = repeated_vote(slot, batch, cx) {
        return Ok(answer);
    }
    if !Acceptor::may_vote(slot, cx) || !follow(slot, batch, cx)? {
        return REFUSED;
    }
    let Some(base) = base else {
        let records = BoundedLoader::load_all(slot, batch.keys(), cx)?;
        let base = batch.keys().zip(&records).map(|(key, own)| (key, &own.record, None));
        return vote(from, slot, batch, base, cx);
    };
    let (keys, digest_key) = (base.iter().map(|(key, _)| key), &cx.layout.spec().digest_key);
    let records = BoundedLoader::load_all(slot, keys, cx)?;
    let pairs = base.iter().zip(&records);
    if pairs.clone().any(|((key, digest), own)| digest_key.digest(slot, key, &own.record) != *digest) {
        return REFUSED;
    }
    vote(from, slot, batch, pairs.map(|((key, digest), own)| (key, &own.record, Some(*digest))), cx)
}

/// The answer for a proposal that this owner holds already.
pub(super) fn repeated_vote(slot: Slot, batch: &Batch, cx: &Context<'_>) -> Option<(Lsn, BatchAnswer)> {
    let held = cx.replica.acceptor.held.batches.get(&(slot, batch.origin))?;
    (held.batch.dot() == batch.dot()).then_some((held.lsn, BatchAnswer::ACCEPTED))
}

/// Votes on a batch whose records are loaded. Among the keys of `base`, those that are written are in order.
pub(super) fn vote<'k>(
    from: MemberNumber,
    slot: Slot,
    batch: &Arc<Batch>,
    base: impl Iterator<Item = BaseRecord<'k>> + Clone,
    cx: &mut Context<'_>,
) -> Answered {
    let dot = batch.dot();
    let ballot = ballot_of(dot.counter);
    if dot.actor != Actor::decider(cx.layout.epoch()) || !cx.clock.covers(Hlc(ballot)) {
        cx.clock.need(Hlc(ballot), cx.now);
        return REFUSED;
    }
    let hashes = hashes(batch.keys(), cx);
    let promised = hashes.iter().map(|hash| cx.replica.acceptor.promises.of(*hash).0).max().unwrap_or(0);
    let (held, decided) =
        (held::highest(slot, batch.keys(), cx), highest_decided(base.clone().map(|it| it.1), cx));
    if ballot_of(promised) > ballot && !cx.config.bug.is(Bug::PromiseNotKept)
        || decided >= dot.counter
        || held.is_some_and(|held| held.dot >= dot)
    {
        return preempted(promised.max(decided).max(held.map_or(0, |held| held.dot.counter)));
    }
    if held.is_some() && !has_no_conflict(slot, batch, cx) {
        return REFUSED;
    }
    let Some(lsn) = store(from, slot, batch, base, cx) else { return REFUSED };
    promise_all(&hashes, ballot, from, false, cx);
    Ok((lsn, BatchAnswer::ACCEPTED))
}

/// Accepts a batch that no promise, proposal or decision rules out, if there is room. Returns the log position.
pub(super) fn store<'k>(
    from: MemberNumber,
    slot: Slot,
    batch: &Arc<Batch>,
    base: impl Iterator<Item = BaseRecord<'k>> + Clone,
    cx: &mut Context<'_>,
) -> Option<Lsn> {
    let growth = || Growth::of_batch(batch, base.clone().map(|(key, record, _)| (key, record)));
    if !Leases::admit(from, slot, cx) || !is_admitted(slot, batch, from == cx.config.me, growth, cx) {
        return None;
    }
    let replaced = replaced_records(slot, batch, base, cx);
    Some(held::hold(slot, batch, &replaced, cx))
}

/// For each write of a batch, the record that it replaces as a whole.
pub(crate) fn replaced_records<'k>(
    slot: Slot,
    batch: &Batch,
    mut base: impl Iterator<Item = BaseRecord<'k>>,
    cx: &Context<'_>,
) -> Vec<Option<Replaced>> {
    let replaced = batch.writes.iter().map(|write| {
        let (key, record, digest) = base.find(|(key, ..)| **key == write.key)?;
        // Only the slow path of a commit notes the records of transactions.
        if TransactionKey::needs_finishing(key) {
            return None;
        }
        decision::replaced_by(slot, record, digest, write, cx)
    });
    replaced.collect()
}

/// Whether the watermarks, the table of proposals and the disk allow a batch (rule R31).
pub(super) fn is_admitted(
    slot: Slot,
    batch: &Batch,
    is_own: bool,
    growth: impl FnOnce() -> Growth,
    cx: &mut Context<'_>,
) -> bool {
    let (meta, usage) = (cx.stored_meta(slot), space_use(batch));
    let (entries, most) = (cx.replica.acceptor.proposals.counted(), cx.config.capacity.proposals);
    // A batch that is settled frees entries, so it has a higher limit. One new batch may have exceeded the lower limit by all its keys.
    let has_room = match batch.dot() == batch.origin.dot {
        true => entries < most,
        false => {
            entries < 2 * (most + SMALL_BATCH_KEYS)
                || is_own
                || cx.replica.acceptor.held.batches.contains_key(&(slot, batch.origin))
        }
    };
    cx.replica.acceptor.has_lacked_room |= is_own && !has_room;
    batch.watermark >= meta.watermark
        && batch.writes[0].time > meta.fence
        && (batch.writes[0].time > Arrivals::fence(slot, cx) || batch.dot() != batch.origin.dot)
        && has_room
        && (if is_own { cx.storage().admits_for(usage).is_ok() } else { cx.admits_from_peer(usage) }
            || growth().is_admitted(batch.dot() != batch.origin.dot, cx))
}

/// Whether no other proposal is held for the keys of a batch. Nothing replaces a held batch, and a batch replaces nothing.
/// The proposals that conflict are marked to be settled soon.
fn has_no_conflict(slot: Slot, batch: &Batch, cx: &mut Context<'_>) -> bool {
    let bug = cx.config.bug;
    // Rule R73: neither batch of a pair is proposed again before the first one is released.
    let mut is_free =
        !cx.replica.acceptor.held.is_paired(slot, batch.origin) || bug.is(Bug::SuccessorSettledFirst);
    for key in batch.keys() {
        let Some(held) = held::highest(slot, [key].into_iter(), cx) else { continue };
        match held.origin {
            origin if origin == batch.origin => {}
            origin if batch.predecessor == Some(origin) && held::is_entered(slot, origin, cx) => {}
            origin if bug.is(Bug::BatchReplaced) || bug.is(Bug::OpenProposalIgnored) => {
                drop_batch(slot, origin, cx)
            }
            _ => {
                held::note_blocker(slot, key, cx);
                is_free = false;
            }
        }
    }
    is_free
}
