//! An owner's answers to the requests about batches (rules R50 and R52).

use super::{
    super::{PROPOSALS_PER_PROMISE, decision},
    held::{self, drop_batch},
    loaded::{NotLoaded, load, load_all, load_to_change},
};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::{Actor, Dot, Lsn, MemberNumber},
    key::RenameKey,
    limits::{REPORTED_RECORDS, SMALL_BATCH_KEYS},
    message::{
        Batch, BatchAnswer, BatchFate, BatchId, Body, KeysQuestion, KeysReport, Purpose, StampedRecord,
    },
    replica::{Context, Current, Fate, Growth, key_hash},
    sizes::Sizes,
    slot::Slot,
    storage::SpaceUse,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// An answer with the log position that it relies on.
pub(crate) type Answered = Result<(Lsn, BatchAnswer), NotLoaded>;

pub(super) const REFUSED: Answered = Ok((Lsn(0), BatchAnswer::Refused));

fn preempted(number: u64) -> Answered {
    Ok((Lsn(0), BatchAnswer::Preempted { number }))
}

/// The highest number that was decided for any of these records under the present layout.
fn highest_decided(records: &[Current], cx: &Context<'_>) -> u64 {
    let actor = Actor::decider(cx.layout.epoch());
    records.iter().map(|current| current.record.seen.top(actor)).max().unwrap_or(0)
}

/// Promises a ballot for all keys.
fn promise_all<'k>(
    keys: impl Iterator<Item = &'k Bytes>,
    ballot: u64,
    to: MemberNumber,
    cx: &mut Context<'_>,
) {
    for key in keys {
        let hash = key_hash(&cx.layout.spec().digest_key, key);
        // A refusal means that this ballot is promised already, or that the table has just forgotten keys with it.
        let _promised = cx.replica.acceptor.promises.give(hash, ballot, to, cx.config.capacity.promises);
    }
}

/// Answers a question. A promise is given for all keys or for none.
pub(super) fn report(
    from: MemberNumber,
    slot: Slot,
    question: &KeysQuestion,
    cx: &mut Context<'_>,
) -> Answered {
    let keys = || question.keys.iter().map(|(key, _)| key);
    // An owner that is barred from voting still settles what it holds, and needs its own records for that.
    let settles =
        from == cx.config.me && matches!(question.purpose, Purpose::Settle { .. } | Purpose::Fetch { .. });
    if !(cx.may_vote(slot)
        || settles && cx.replica.acceptor.is_barred(slot) && cx.holds(slot) && !cx.withholds(slot))
    {
        return REFUSED;
    }
    // Rule R5: raise the watermarks first, then read.
    cx.raise_watermarks(slot, question.watermarks);
    let records = load_all(keys(), |key| load(slot, key, cx))?;
    report_on(from, slot, question, &records, cx)
}

/// Answers a question whose records are loaded.
pub(super) fn report_on(
    from: MemberNumber,
    slot: Slot,
    question: &KeysQuestion,
    records: &[Current],
    cx: &mut Context<'_>,
) -> Answered {
    let keys = || question.keys.iter().map(|(key, _)| key);
    let held = held::highest(slot, keys(), cx);
    if let Purpose::Prepare { ballot } | Purpose::Settle { ballot } = question.purpose {
        if !cx.clock.covers(Hlc(ballot)) {
            cx.clock.need(Hlc(ballot), cx.now);
            return REFUSED;
        }
        let promised = keys().map(|key| cx.promised_to(key));
        let rivals = promised.filter(|promise| *promise != (ballot, Some(from))).map(|(number, _)| number);
        let accepted = held.map(|it| it.dot).filter(|dot| dot.actor == Actor::decider(cx.layout.epoch()));
        let highest =
            rivals.chain(accepted.map(|dot| dot.counter)).fold(highest_decided(records, cx), u64::max);
        if highest >= ballot {
            return preempted(highest);
        }
        promise_all(keys(), ballot, from, cx);
    }
    let is_new = matches!(question.purpose, Purpose::Read | Purpose::Prepare { .. });
    if is_new && held.is_some() {
        keys().for_each(|key| held::note_blocker(slot, key, cx));
    }
    let has_records = match question.purpose {
        Purpose::Read | Purpose::Prepare { .. } => {
            held.is_none() || cx.config.bug.is(Bug::OpenProposalIgnored)
        }
        Purpose::Settle { .. } => cx.config.bug.is(Bug::FetchFromPromises),
        Purpose::Fetch { .. } => from != cx.config.me,
    };
    let fate = match question.purpose {
        Purpose::Fetch { origin: Some(origin) } => cx.replica.acceptor.batches.commits.fate(slot, origin),
        _ => BatchFate::Forgotten,
    };
    let decided = records.iter().filter_map(|current| current.record.last_decided()).max();
    let (covered, stamp) = (records.len() as u32, cx.stamp(slot));
    let mut report = KeysReport { stamp, held, decided, records: Vec::new(), covered, fate };
    if has_records {
        add_differing(&mut report, slot, &question.keys, records, cx);
    }
    let proposals = keys().filter_map(|key| cx.replica.acceptor.proposals.get(slot, key)).map(|it| it.lsn);
    let lsn = records.iter().map(|current| current.lsn).chain(proposals).max().unwrap_or_default();
    Ok((lsn, BatchAnswer::Report(report)))
}

fn add_differing(
    report: &mut KeysReport,
    slot: Slot,
    keys: &[(Bytes, u128)],
    own: &[Current],
    cx: &Context<'_>,
) {
    let mut bytes = 0;
    for (at, ((key, digest), current)) in keys.iter().zip(own).enumerate() {
        if cx.layout.spec().digest_key.digest(slot, key, &current.record) == *digest {
            continue;
        }
        bytes += key.len() + current.encoded.len();
        if (bytes > Sizes::SMALL.record_bytes || report.records.len() >= REPORTED_RECORDS)
            && !report.records.is_empty()
        {
            report.covered = at as u32;
            return;
        }
        report.records.push((key.clone(), current.encoded.clone()));
    }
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
    if !cx.may_vote(slot) {
        return REFUSED;
    }
    let Some(base) = base else {
        let records = load_all(batch.keys(), |key| load(slot, key, cx))?;
        return vote(from, slot, batch, (batch.keys(), &records), cx);
    };
    let (keys, digest_key) = (base.iter().map(|(key, _)| key), &cx.layout.spec().digest_key);
    let records = load_all(keys.clone(), |key| load(slot, key, cx))?;
    match base
        .iter()
        .zip(&records)
        .all(|((key, digest), own)| digest_key.digest(slot, key, &own.record) == *digest)
    {
        true => vote(from, slot, batch, (keys, &records), cx),
        false => REFUSED,
    }
}

/// The answer for a proposal that this owner holds already.
pub(super) fn repeated_vote(slot: Slot, batch: &Batch, cx: &Context<'_>) -> Option<(Lsn, BatchAnswer)> {
    let held = cx.replica.acceptor.batches.held.batches.get(&(slot, batch.origin))?;
    (held.batch.dot() == batch.dot()).then_some((held.lsn, BatchAnswer::Stored))
}

/// Votes on a batch whose records are loaded. Among `keys`, those that are written are in order.
pub(super) fn vote<'k>(
    from: MemberNumber,
    slot: Slot,
    batch: &Arc<Batch>,
    (keys, records): (impl Iterator<Item = &'k Bytes> + Clone, &'k [Current]),
    cx: &mut Context<'_>,
) -> Answered {
    let dot = batch.dot();
    let ballot = dot.counter - dot.counter % PROPOSALS_PER_PROMISE;
    if dot.actor != Actor::decider(cx.layout.epoch()) || !cx.clock.covers(Hlc(ballot)) {
        cx.clock.need(Hlc(ballot), cx.now);
        return REFUSED;
    }
    let promised = batch.keys().map(|key| cx.promised_to(key).0).max().unwrap_or(0);
    let (held, decided) = (held::highest(slot, batch.keys(), cx), highest_decided(records, cx));
    if promised / PROPOSALS_PER_PROMISE > ballot / PROPOSALS_PER_PROMISE
        || decided >= dot.counter
        || held.is_some_and(|held| held.dot >= dot)
    {
        return preempted(promised.max(decided).max(held.map_or(0, |held| held.dot.counter)));
    }
    let mut own = keys.zip(records.iter().map(|current| &current.record));
    let growth = || Growth::of_batch(batch, own.clone());
    if !is_admitted(slot, batch, from == cx.config.me, growth, cx)
        || held.is_some() && !make_room(slot, batch, cx)
    {
        return REFUSED;
    }
    promise_all(batch.keys(), ballot, from, cx);
    batch.writes.iter().for_each(|write| cx.observe(&write.key, write.cmark, &write.ctx, Fate::Proposed));
    let replaced = batch.writes.iter().map(|write| {
        // Only the slow path of a commit notes intents.
        let (_, record) =
            own.find(|(key, _)| **key == write.key).filter(|(key, _)| RenameKey::Intent.id(key).is_none())?;
        decision::replaced_by(slot, record, write, cx)
    });
    let replaced: Vec<_> = replaced.collect();
    Ok((held::hold(slot, batch, &replaced, cx), BatchAnswer::Stored))
}

/// What the disk space for a batch is used for.
pub(crate) fn space_use(batch: &Batch) -> SpaceUse {
    let is_data = |write: &Arc<crate::version::Write>| {
        let repeated = write.retries.as_ref().and_then(|retries| retries.repeated);
        // A batch that is proposed again repeats its own values, which the disk may lack.
        write.has_value() && repeated.is_none_or(|it| it.origin.is_some_and(|it| it.dot >= batch.origin.dot))
    };
    match batch.writes.iter().any(is_data) {
        // GC waits until the batch is settled.
        true if batch.dot() != batch.origin.dot => SpaceUse::CatchUp,
        has_data => SpaceUse::of_write(has_data),
    }
}

/// Whether the watermarks, the table of proposals and the disk allow a batch (rule R31).
fn is_admitted(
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
                || cx.replica.acceptor.batches.held.batches.contains_key(&(slot, batch.origin))
        }
    };
    batch.watermark >= meta.watermark
        && batch.writes[0].time > meta.fence
        && has_room
        && (if is_own { cx.admits_for(usage).is_ok() } else { cx.admits_begun(usage) }
            || growth().is_admitted(batch.dot() != batch.origin.dot, cx))
}

/// Whether no other proposal is held for the keys of a batch. Nothing replaces a held batch, and a batch replaces nothing.
fn make_room(slot: Slot, batch: &Batch, cx: &mut Context<'_>) -> bool {
    let bug = cx.config.bug;
    let mut is_free = true;
    for key in batch.keys() {
        let held = held::highest(slot, [key].into_iter(), cx);
        match held.map(|held| held.origin).filter(|origin| *origin != Some(batch.origin)) {
            None => {}
            Some(origin) if bug.is(Bug::BatchReplaced) || bug.is(Bug::OpenProposalIgnored) => match origin {
                Some(origin) => drop_batch(slot, origin, cx),
                None => _ = cx.drop_proposal(slot, key),
            },
            Some(_) => {
                held::note_blocker(slot, key, cx);
                is_free = false;
            }
        }
    }
    is_free
}

/// Joins the writes of a decided batch into the records. `sent`: the batch, unless the proposer has only named it.
pub(super) fn commit(
    slot: Slot,
    (origin, dot): (BatchId, Dot),
    sent: Option<&Arc<Batch>>,
    cx: &mut Context<'_>,
) -> Answered {
    // The next process must know that it may have forgotten this commit.
    if !cx.holds(slot) || cx.withholds(slot) || !cx.clock.covers(Hlc(origin.dot.counter)) {
        cx.clock.need(Hlc(origin.dot.counter), cx.now);
        return REFUSED;
    }
    cx.replica.acceptor.batches.commits.note(slot, origin, None);
    let held = cx.replica.acceptor.batches.held.batches.get(&(slot, origin)).map(|held| &held.batch);
    let (is_held, is_same) = (held.is_some(), held.is_some_and(|held| held.dot() == dot));
    let Some(batch) = sent.or(held).filter(|batch| batch.dot() == dot).cloned() else {
        return Ok((Lsn(0), BatchAnswer::NotHeld));
    };
    let (mut lsn, mut joined) = (Lsn(0), Vec::new());
    for write in &batch.writes {
        match is_same.then(|| decision::enter_held(slot, write, cx)).flatten() {
            Some(entered) => lsn = entered,
            None => joined.push(write),
        }
    }
    let records = load_all(joined.iter().map(|write| &write.key), |key| load_to_change(slot, key, cx))?;
    // Space was reserved with the proposal.
    let has_space = is_held
        || cx.admits_begun(space_use(&batch))
        || Growth::of_batch(&batch, batch.keys().zip(records.iter().map(|it| &it.record)))
            .is_admitted(false, cx);
    for (write, current) in joined.into_iter().zip(records) {
        let Ok((taken, _)) = cx.take(slot, write, current, has_space) else { return REFUSED };
        lsn = lsn.max(taken);
    }
    if let Some(held) =
        cx.replica.acceptor.batches.held.batches.get_mut(&(slot, origin)).filter(|it| it.batch.dot() <= dot)
    {
        held.is_entered = true;
        // The records may have had the writes before.
        let entries = cx.replica.acceptor.proposals.of_slot_mut(slot).iter_mut();
        entries.filter(|it| it.batch.as_deref() == Some(&origin)).for_each(|it| it.known = true);
        batch.writes.iter().for_each(|write| cx.resume_reads(slot, &write.key));
        drop_if_done(slot, origin, cx);
    }
    Ok((lsn, BatchAnswer::Stored))
}

/// A majority has all writes of a batch.
pub(super) fn release(slot: Slot, origin: BatchId, dot: Dot, cx: &mut Context<'_>) {
    cx.replica.acceptor.batches.commits.note(slot, origin, Some(dot));
    drop_if_done(slot, origin, cx);
}

/// Drops a batch if a majority has its writes, and this owner has them too. Either alone is not enough (rule R52).
fn drop_if_done(slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
    let (batches, bug) = (&cx.replica.acceptor.batches, cx.config.bug);
    let Some(held) = batches.held.batches.get(&(slot, origin)) else { return };
    let is_released = batches.commits.released(slot, origin) >= Some(held.batch.dot());
    if (is_released || bug.is(Bug::DroppedWhenEntered))
        && (held.is_entered || bug.is(Bug::ReleasedWhileBehind))
    {
        debug_assert!(
            bug.is(Bug::ReleasedWhileBehind)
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
    load_all(records.iter().map(|(key, _)| key), |key| load_to_change(slot, key, cx))?;
    for (key, record) in records {
        // Several owners report the same key, so each join reads the result of the one before.
        let current = load_to_change(slot, key, cx)?;
        if cx.join_records(slot, key, core::slice::from_ref(record), current, SpaceUse::Shrink).is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Sends this server's record to an owner that has reported another one, `theirs`. No answer is awaited.
pub(crate) fn give_record(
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
