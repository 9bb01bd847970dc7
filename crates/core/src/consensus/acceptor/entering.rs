//! The writes of decided batches enter the records, and the batches are dropped (rules R52 and R73).

use super::reports::{Answered, REFUSED};
use crate::{
    base::ids::{Dot, Lsn, MemberNumber},
    bug::Bug,
    limits::LATE_COMMIT_MS,
    local::replica::proposals::Acceptor,
    local::replica::proposals::commits::Decision,
    local::replica::proposals::decision,
    local::replica::proposals::held::{self, drop_batch},
    local::replica::proposals::loaded::{BoundedLoader, NotLoaded, load_all, load_to_change, prefetch},
    local::replica::proposals::placeholders::{Placeholders, ValueNeed},
    local::replica::proposals::table::Replaced,
    local::replica::{Context, Current, Growth},
    protocol::message::{Batch, BatchAnswer, BatchId, Body, StampedRecord, WriteVerdict},
    protocol::task::Step,
    records::slot::Slot,
    records::storage::SpaceUse,
    time::hlc::Hlc,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// What the disk space for a batch is used for.
pub(crate) fn space_use(batch: &Batch) -> SpaceUse {
    let is_data = |write: &Arc<crate::records::version::Write>| {
        let repeated = write.retries.as_ref().and_then(|retries| retries.repeated);
        // A batch that is proposed again repeats its own values, which the disk may lack.
        write.has_value()
            && !crate::records::key::is_flush_marker(&write.key)
            && repeated.is_none_or(|it| it.origin.is_some_and(|it| it.dot >= batch.origin.dot))
    };
    match batch.writes.iter().any(is_data) {
        _ if batch.key_count() == 1 && crate::records::key::is_of_cluster(&batch.writes[0].key) => {
            SpaceUse::Policy
        }
        // GC waits until the batch is settled.
        true if batch.dot() != batch.origin.dot => SpaceUse::CatchUp,
        has_data => SpaceUse::of_write(has_data),
    }
}

/// The commit of a decided batch.
pub(super) struct Commit<'a> {
    pub(super) slot: Slot,
    pub(super) origin: BatchId,
    pub(super) dot: Dot,
    /// The batch, unless the proposer has only named it.
    pub(super) sent: Option<&'a Arc<Batch>>,
}

impl Commit<'_> {
    /// Joins the writes into the records. `own`: what each write replaces, if the caller knows that.
    pub(super) fn enter(self, own: &[Option<Replaced>], cx: &mut Context<'_>) -> Answered {
        let Commit { slot, origin, dot, sent } = self;
        // The next process must know that it may have forgotten this commit.
        if !cx.holds(slot) || cx.withholds(slot) || !cx.clock.covers(Hlc(origin.dot.counter)) {
            cx.clock.need(Hlc(origin.dot.counter), cx.now);
            return REFUSED;
        }
        let held = cx.replica.acceptor.held.batches.get(&(slot, origin)).map(|held| &held.batch);
        let (is_held, predecessor) = (held.is_some(), held.or(sent).and_then(|batch| batch.predecessor));
        let batch = held.into_iter().chain(sent).find(|batch| batch.dot() == dot).cloned();
        let time = batch.as_ref().map(|batch| batch.writes[0].time);
        cx.replica.acceptor.commits.note(slot, origin, Decision { released: None, time });
        if let Some(predecessor) = predecessor {
            // Each voter has entered it.
            release(slot, predecessor, predecessor.dot, cx);
        }
        let Some(batch) = batch else { return Ok((Lsn(0), BatchAnswer::BATCH_MISSING)) };
        let meta = cx.stored_meta(slot);
        // Rule R4.
        let is_above_fence = time > Some(meta.fence.max(meta.watermark));
        let (mut lsn, mut joined, mut next) = (Lsn(0), Vec::new(), 0);
        prefetch(slot, batch.writes.iter().map(|write| &write.key), cx);
        for (at, write) in batch.writes.iter().enumerate() {
            let own = own.get(at).copied().flatten();
            let replaced = cx.replica.acceptor.proposals.take_replaced(slot, write, own, &mut next);
            if is_above_fence
                && let Some(replaced) = replaced
                && let Some(entered) = decision::enter_write(slot, write, replaced, cx)
            {
                lsn = entered;
            } else {
                joined.push(write);
            }
        }
        let mut loader = BoundedLoader::default();
        let records = load_all(joined.iter(), |write| {
            let current = loader.load(&write.key, |need| load_to_change(need, slot, &write.key, cx))?;
            let is_replaced = current.record.versions.iter().all(|it| write.ctx.contains(it.dot));
            match is_replaced || !Placeholders::of(cx).is_in(&current.record) {
                true => Ok(current),
                false => load_to_change(ValueNeed::Required, slot, &write.key, cx),
            }
        })?;
        // Space was reserved with the proposal.
        let has_space = is_held
            || !own.is_empty()
            || cx.admits_from_peer(space_use(&batch))
// A predecessor is never proposed again, and its successor waits for this commit.
|| batch.writes[0].time.wall_ms() + LATE_COMMIT_MS < cx.now.wall_ms && cx.admits_from_peer(SpaceUse::CatchUp)
            || Growth::of_batch(&batch, batch.keys().zip(records.iter().map(|it| &it.record)))
                .is_admitted(false, cx);
        for (write, current) in joined.into_iter().zip(records) {
            match cx.take(slot, write, current, has_space) {
                Ok((taken, _)) => lsn = lsn.max(taken),
                // The record was rebuilt without the write, so no commit can ever release the predecessor.
                Err(WriteVerdict::TooOld) if held::predecessor_at(slot, &write.key, cx) == Some(origin) => {
                    drop_batch(slot, origin, cx);
                    return REFUSED;
                }
                Err(_) => return REFUSED,
            }
        }
        let acceptor = &mut cx.replica.acceptor;
        acceptor.entered_lsn = acceptor.entered_lsn.max(lsn);
        acceptor.last_entered = Some((origin, dot));
        if acceptor.held.batches.get(&(slot, origin)).is_some_and(|it| it.batch.dot() <= dot) {
            held::note_entered(slot, origin, cx);
            batch.writes.iter().for_each(|write| Acceptor::resume_reads(slot, &write.key, cx));
            drop_if_done(slot, origin, cx);
        }
        Ok((lsn, BatchAnswer::COMMITTED))
    }
}

/// The first proposal of a batch is decided: enters it, if this owner holds it. Nothing waits for the log.
pub(super) fn decided(slot: Slot, origin: BatchId, cx: &mut Context<'_>) -> Result<(), NotLoaded> {
    if !held::is_entered(slot, origin, cx) {
        Commit { slot, origin, dot: origin.dot, sent: None }.enter(&[], cx)?;
    }
    Ok(())
}

/// Enters the predecessor of a proposal. False: this owner must not vote, because it could not keep the predecessor until its release.
pub(super) fn follow(slot: Slot, batch: &Batch, cx: &mut Context<'_>) -> Result<bool, NotLoaded> {
    let Some(predecessor) = batch.predecessor else { return Ok(true) };
    let had_readers = cx.replica.awaits_decisions() && !held::is_entered(slot, predecessor, cx);
    decided(slot, predecessor, cx)?;
    let is_entered = held::is_entered(slot, predecessor, cx);
    if is_entered && had_readers {
        // The reads go first. Otherwise those of a busy key would wait for one batch after another.
        cx.queue_step(Step::SlotLoaded(slot));
        return Err(NotLoaded::Pending);
    }
    if is_entered && cx.config.bug.is(Bug::PredecessorDropped) {
        release(slot, predecessor, predecessor.dot, cx);
    }
    Ok(is_entered || cx.replica.acceptor.commits.of(slot, predecessor).released.is_some())
}

/// Enters a batch that this server has decided. `replaced`: for each write, or empty. False: the batch needs an ordinary commit.
pub(crate) fn enter_own(
    slot: Slot,
    batch: &Arc<Batch>,
    replaced: &[Option<Replaced>],
    cx: &mut Context<'_>,
) -> bool {
    let commit = Commit { slot, origin: batch.origin, dot: batch.dot(), sent: Some(batch) };
    cx.replica.acceptor.inbox.is_idle(slot)
        && cx.storage().admits().is_ok()
        && matches!(commit.enter(replaced, cx), Ok((_, BatchAnswer::COMMITTED)))
}

/// A majority has all writes of a batch.
pub(super) fn release(slot: Slot, origin: BatchId, dot: Dot, cx: &mut Context<'_>) {
    let acceptor = &mut cx.replica.acceptor;
    acceptor.commits.note(slot, origin, Decision { released: Some(dot), time: None });
    if let Some(held) = acceptor.held.batches.get_mut(&(slot, origin)) {
        held.released = held.released.max(Some(dot));
    }
    drop_if_done(slot, origin, cx);
}

/// Drops a batch if a majority has its writes, and this owner has them too. Either alone is not enough (rule R52).
fn drop_if_done(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    let (acceptor, bug) = (&cx.replica.acceptor, cx.config.bug);
    let Some(held) = acceptor.held.batches.get(&(slot, origin)) else { return };
    let is_released = acceptor.commits.of(slot, origin).released.max(held.released) >= Some(held.batch.dot());
    if (is_released || bug.is(Bug::DroppedWhenEntered))
        && (held.is_entered || bug.is(Bug::ReleasedWhileBehind))
    {
        crate::slow_assert!(
            bug.is(Bug::ReleasedWhileBehind)
                || held.successor.is_some()
                || held.batch.keys().all(|key| cx.replica.acceptor.open_proposal(key).is_none()),
            "R52: no read waits for a write of a batch that is dropped"
        );
        drop_batch(slot, origin, cx);
    }
}

/// Joins the records that other owners have reported. False: one of them could not be joined.
pub(crate) fn join_all(
    slot: Slot,
    records: &[(Bytes, StampedRecord)],
    cx: &mut Context<'_>,
) -> Result<bool, NotLoaded> {
    if !cx.holds(slot) || cx.withholds(slot) {
        return Ok(false);
    }
    load_all(records.iter().map(|(key, _)| key), |key| load_to_change(ValueNeed::Required, slot, key, cx))?;
    for (key, record) in records {
        // Several owners report the same key, so each join reads the result of the one before.
        let current = load_to_change(ValueNeed::Required, slot, key, cx)?;
        if cx.join_records(slot, key, core::slice::from_ref(record), current, SpaceUse::Shrink).is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Sends this server's record to an owner that has reported another one, `theirs`. No answer is awaited.
pub(crate) fn send_own_record(
    to: MemberNumber,
    (slot, key): (Slot, Bytes),
    theirs: &[u8],
    own: Current,
    cx: &mut Context<'_>,
) {
    if !own.record.is_empty() && own.encoded != theirs {
        let records = alloc::vec![StampedRecord { stamp: cx.stamp(slot), record: own.encoded }];
        cx.send(to, Some(slot), 0, Body::Repair { op: None, key, records });
    }
}

/// Drops a batch of one key, if this owner has entered it. No release is needed: an owner has all of such a batch, or nothing.
pub(crate) fn drop_entered(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    if held::is_entered(slot, origin, cx) {
        drop_batch(slot, origin, cx);
    }
}
