//! The proposer's fast path: a batch of one request and one key, over a simple record in memory, with three healthy owners.
//!
//! The batch is attached (rule R57), and the record stays in its stored form. Only the expected answers are handled here: both other owners
//! accept, and get the short commit (rule R122). Anything else converts (*expands*) the batch into the equivalent general round.

use super::{
    Proposer,
    attach::{SECOND_OWNER_MS, attached_number, may_attach},
    decide::accepted,
    job::{Clients, Job, JobKind},
    round::{Attachment, Round, RoundPhase},
    votes::{Votes, send},
};
use crate::{
    base::copies::narrow,
    base::ids::{Actor, MemberNumber},
    bug::Bug,
    changes::change::{Changed, Channel, Effect, Entry, KeyHistory, Target, Unavailable, View},
    changes::transaction::SEES_LOCKS,
    consensus::acceptor::alone,
    consensus::run::draft::Draft,
    limits::{PAXOS_PATIENCE_MS, SLOTS, SMALL_CHANGE_BYTES},
    local::replica::proposals::loaded::SlotVersion,
    local::replica::proposals::table::Replaced,
    local::replica::{Context, ObservedSlots, RecordUse, fast},
    operations::rmw::{RmwOp, RmwRequest, RmwResult},
    operations::{IN_FLIGHT, Operation},
    protocol::message::{Batch, BatchId, BatchRequest, Body, KeysQuestion, OpId, Watermarks},
    protocol::request::Level,
    protocol::task::Members,
    records::key::StoredKey,
    records::slot::Slot,
    records::version::{Payload, Record, RecordHeader, ValueView, Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec, vec::Vec};
use bytes::Bytes;
use core::cell::Cell;

/// A batch on the fast path.
#[derive(Debug)]
struct LoneBatch {
    /// The number in its messages.
    round: u64,
    op: OpId,
    level: Level,
    result: RmwResult,
    write: Write,
    watermarks: Watermarks,
    /// The digest of the record that the write was computed from, and what the commit needs of that record.
    digest: u128,
    replaced: Replaced,
    version: SlotVersion,
    others: [MemberNumber; 2],
    /// The owner that has accepted.
    first: Option<MemberNumber>,
    /// When the batch was sent, or when that owner accepted, in monotonic milliseconds.
    since_ms: u64,
}

/// The batches on the fast path, at most one for each slot. Further requests of the slot wait in its queue.
#[derive(Debug, Default)]
pub(super) struct LoneBatches {
    /// By slot. Empty before the first batch.
    slots: Vec<Option<Box<LoneBatch>>>,
    /// The slot and round of each batch. Those that have ended are removed at the next tick.
    watched: Vec<(Slot, u64)>,
}

impl LoneBatches {
    #[inline]
    fn get(&self, slot: Slot) -> Option<&LoneBatch> {
        self.slots.get(usize::from(slot.number()))?.as_deref()
    }

    #[inline]
    fn entry(&mut self, slot: Slot) -> &mut Option<Box<LoneBatch>> {
        self.slots.resize_with(usize::from(SLOTS), || None);
        &mut self.slots[usize::from(slot.number())]
    }

    #[inline]
    pub(super) fn has(&self, slot: Slot) -> bool {
        self.get(slot).is_some()
    }

    /// Whether a slot's batch has this round.
    #[inline]
    pub(super) fn is_round(&self, (slot, round): (Slot, u64)) -> bool {
        self.get(slot).is_some_and(|it| it.round == round)
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.watched.iter().any(|round| self.is_round(*round))
    }
}

impl Proposer<'_> {
    /// Proposes a new request of an idle slot. False: nothing has changed but a promise, and the request must join the queue.
    pub(super) fn try_alone(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let operation = self.operations.get_mut(op).expect(IN_FLIGHT);
        let slot = operation.slot;
        let is_idle = !self.paxos.has_queue(slot) && !self.paxos.lone.has(slot);
        let Some(others) =
            guard(operation, cx).filter(|others| is_idle && self.paxos.second_owner.may_await(others, cx))
        else {
            return false;
        };
        let (key, rmw) = (&operation.key, operation.kind.rmw());
        let Ok(stored) = cx.fast_record(slot, key, RecordUse::Local) else { return false };
        let (Some(header), meta) = (RecordHeader::of(&stored), cx.slot_meta(slot)) else { return false };
        // If the clock is behind, GC may collect a value that this server still sees (rule R76).
        if header.has_value(cx.now.wall_ms) && !header.has_value(meta.watermark.wall_ms()) {
            return false;
        }
        let Some((result, payload)) = apply_to_stored(rmw, key, &stored, &header, cx) else { return false };
        let ballot = self.paxos.ballots.next(header.seen.top(Actor::decider(cx.layout.epoch())), cx);
        let (Some(number), Some(clock)) = (attached_number(ballot, slot, cx), cx.clock.mint(cx.now)) else {
            return false;
        };
        let ctx = header.seen.clone();
        let draft = Draft { key: key.clone(), number, ctx, payload, retries: None, deletes_from: Hlc::ZERO };
        let earliest = clock.max(meta.fence.max(meta.time_floor).next());
        let write = draft.over((&header.seen, header.mark, header.hi), meta.watermark, earliest, cx);
        let digest = cx.layout.spec().digest_key.digest_of(slot, key, &header.seen, header.mark, None);
        // The general path sends a long value as a delta.
        let Some(replaced) = Replaced::of(&header, digest, &write).filter(|_| !write.has_long_value()) else {
            return false;
        };
        if !cx.config.bug.is(Bug::AttachedWithoutPromise)
            && !alone::promise(cx.config.me, slot, key, ballot, cx)
        {
            return false;
        }
        rmw.is_proposed = true;
        let (round, watermarks) =
            (cx.next_request_id(), Watermarks { fence: meta.fence, watermark: meta.watermark });
        let body = Body::Attached { round, watermarks, digest, write: fast::encode(&write, cx) };
        cx.send_all(Members::from(&others), Some(slot), 0, body);
        let (level, version, since_ms) = (operation.level, SlotVersion::of(slot, cx), cx.now.mono_ms);
        let batch = LoneBatch {
            round,
            op,
            level,
            result,
            write,
            watermarks,
            digest,
            replaced,
            version,
            others,
            first: None,
            since_ms,
        };
        *self.paxos.lone.entry(slot) = Some(Box::new(batch));
        self.paxos.lone.watched.push((slot, round));
        self.paxos.attached.sent += 1;
        true
    }

    /// Prefetches what [`Self::lone_accepted`] needs. Only the second vote commits.
    #[inline]
    pub(crate) fn prefetch_vote(&self, slot: Slot, cx: &mut Context<'_>) {
        if let Some(batch) = self.paxos.lone.get(slot).filter(|it| it.first.is_some()) {
            alone::prefetch_record(slot, &batch.write, cx);
        }
    }

    /// An owner has accepted the batch of a slot. False: nothing has changed, and the vote takes the general path.
    #[inline]
    pub(super) fn lone_accepted(&mut self, slot: Slot, from: MemberNumber, cx: &mut Context<'_>) -> bool {
        let entry = self.paxos.lone.entry(slot);
        let batch = entry.as_mut().expect("the caller has found the round");
        if !batch.others.contains(&from) || batch.first == Some(from) {
            return true;
        }
        let Some(first) = batch.first else {
            (batch.first, batch.since_ms) = (Some(from), cx.now.mono_ms);
            return true;
        };
        let is_entered = batch.version == SlotVersion::of(slot, cx)
            && !cx.acceptor().holds_proposal(slot, &batch.write.key)
            && cx.storage().admits().is_ok()
            && alone::try_enter(slot, &batch.write, batch.replaced, cx);
        let Some(batch) = entry.take_if(|_| is_entered) else { return false };
        let LoneBatch { op, mut result, write, others, .. } = *batch;
        let origin = BatchId { dot: write.dot, proposer: cx.config.me };
        send(&others, (slot, 0), BatchRequest::Decided { origin, is_last: true }, cx);
        self.paxos.decided += 1;
        self.paxos.wake_notes.written(&write, cx);
        self.wake_at_lock(&write.key, cx);
        ObservedSlots::invalidate_one(&write, cx);
        if let RmwResult::Written { write: answered, .. } = &mut result {
            *answered = Some(Arc::new(write));
        }
        self.answer_one(op, result, [first, from].map(|owner| accepted(owner, cx))[..].into(), cx);
        self.paxos.resume(slot, cx);
        true
    }

    /// Time passed: expands the batches whose answers are late.
    pub(super) fn lone_tick(&mut self, cx: &mut Context<'_>) {
        let (now_ms, queueing_ms) = (cx.now.mono_ms, self.operations.queueing_ms());
        self.expand_where(
            |batch| {
                batch.since_ms
                    + queueing_ms
                    + if batch.first.is_some() { SECOND_OWNER_MS } else { PAXOS_PATIENCE_MS }
                    <= now_ms
            },
            cx,
        );
    }

    /// Something has happened that concerns all batches.
    pub(super) fn expand_all(&mut self, cx: &mut Context<'_>) {
        self.expand_where(|_| true, cx);
    }

    fn expand_where(&mut self, is_due: impl Fn(&LoneBatch) -> bool, cx: &mut Context<'_>) {
        let mut watched = core::mem::take(&mut self.paxos.lone.watched);
        watched.retain(|&(slot, round)| {
            if self.paxos.lone.get(slot).is_some_and(|it| it.round == round && is_due(it)) {
                self.expand(slot, cx);
            }
            self.paxos.lone.is_round((slot, round))
        });
        self.paxos.lone.watched = watched;
    }

    /// Converts the batch of a slot, if it has one, into an attached round at the head of the slot's queue.
    #[cold]
    pub(super) fn expand(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let Some(lone) = self.paxos.lone.entry(slot).take() else { return };
        let LoneBatch {
            round: number,
            op,
            level,
            mut result,
            write,
            watermarks,
            digest,
            others,
            first,
            since_ms,
            ..
        } = *lone;
        let question = Arc::new(KeysQuestion::of_one(&write, watermarks, digest));
        let batch = Arc::new(Batch::of_one(cx.config.me, watermarks.watermark, write));
        if let RmwResult::Written { write, .. } = &mut result {
            *write = Some(Arc::clone(&batch.writes[0]));
        }
        let results = vec![(op, result)];
        let mut clients =
            Clients { results, writers: Vec::new(), owners: Vec::new(), is_unchecked: first.is_none() };
        // The layout may have changed in this step, and the batch was sent under the one before.
        clients.owners.push([(); 2].map(|()| others.into_iter().chain([cx.config.me]).collect()));
        let job = Job { level, clients: Some(clients), ..Job::without_clients(slot, JobKind::HeadOfQueue) };
        let request = BatchRequest::Offer {
            question: Some(Arc::clone(&question)),
            batch: (&batch).into(),
            reports_check: false,
        };
        let mut votes =
            Votes::expect(others.into_iter().filter(|it| first != Some(*it)).collect(), request, 0, cx);
        votes.counted.extend(first);
        if first.is_some() {
            votes.until_ms = since_ms + SECOND_OWNER_MS + self.operations.queueing_ms();
        }
        self.queue(slot).begin_expanded(&batch);
        let attachment = Attachment { question, batch, may_hold: Members::from(&others) };
        self.wait_in(Round { number, job, votes }, RoundPhase::Attached(attachment));
    }
}

/// The guard of the fast path. Returns the other owners.
#[inline]
fn guard(operation: &Operation, cx: &Context<'_>) -> Option<[MemberNumber; 2]> {
    let others = cx.layout.two_other_owners(operation.slot, cx.config.me)?;
    let is_healthy =
        |owner: &MemberNumber| !cx.liveness.is_stopping(*owner) && !cx.liveness.is_deaf(*owner, cx.now);
    let is_usual = matches!(StoredKey::parse(&operation.key), StoredKey::Client(database, _) if database.namespace().is_none())
        && others.iter().all(is_healthy)
        && cx.clocks.doubt_ms == 0
        && !cx.withholds(operation.slot)
        && !operation.is_late(cx.now.mono_ms)
        && may_attach(operation, cx);
    is_usual.then_some(others)
}

/// Applies a request to a stored record. `None`: the request writes nothing, or needs the general path for another reason.
#[inline]
fn apply_to_stored(
    rmw: &RmwOp,
    key: &Bytes,
    stored: &Bytes,
    header: &RecordHeader,
    cx: &Context<'_>,
) -> Option<(RmwResult, Payload)> {
    let exists = header.has_value(cx.now.wall_ms);
    if header.is_typed && Record::may_have_lock(stored) && !rmw.request.begins_with(SEES_LOCKS) {
        return None;
    }
    let change = match &rmw.request {
        // Only the queue of a slot bounds the memory of large changes, and only a run makes notifications.
        RmwRequest::Apply(change)
            if change.len() <= SMALL_CHANGE_BYTES && !ObservedSlots::include(key, cx) =>
        {
            change
        }
        RmwRequest::Delete if exists && rmw.client_level.strict => {
            return Some((RmwResult::written(true), Payload::Delete));
        }
        RmwRequest::Replace(token, Payload::Delete) if exists && header.seen == token.seen => {
            return Some((RmwResult::written(true), Payload::Delete));
        }
        _ => return None,
    };
    // A change of expiry must keep a causal version (rule R120).
    let ValueView { value, expires_ms, typed, .. } = Record::glance(stored).filter(|it| !it.is_causal)?;
    let old =
        value.filter(|_| exists).map(|value| Entry::new(narrow(stored.clone(), value), expires_ms, typed));
    let history = || {
        let watermark = cx.watermarks(Slot::of(key)).watermark;
        Record::decode(stored.clone()).map_or(KeyHistory::JustWritten, |it| KeyHistory::of(&it, watermark))
    };
    let unexpired = (exists == header.has_version).then_some(stored);
    let view = NoOtherKeys { key, history: &history, unexpired, needs_run: Cell::new(false) };
    let Changed { effect, reply, others, .. } =
        (cx.config.apply)(change, Target { key, old: old.as_ref(), others: &view }, cx.conditions());
    if view.needs_run.get() || !others.is_empty() || reply.len() > SMALL_CHANGE_BYTES {
        return None;
    }
    match effect {
        Effect::None => None,
        Effect::Set(entry) => Some((RmwResult::Reply(reply), entry.into())),
        Effect::Delete => Some((RmwResult::Reply(reply), Payload::Delete)),
    }
}

/// A view with only the key of the request, which notes whether it was asked for more.
struct NoOtherKeys<'a> {
    key: &'a Bytes,
    history: &'a dyn Fn() -> KeyHistory,
    /// The stored record, unless its value has expired.
    unexpired: Option<&'a Bytes>,
    needs_run: Cell<bool>,
}

impl View for NoOtherKeys<'_> {
    fn before_lock(&self, key: &Bytes) -> Result<Bytes, Unavailable> {
        self.unexpired
            .filter(|_| key == self.key)
            .cloned()
            .ok_or(Unavailable)
            .inspect_err(|_| self.needs_run.set(true))
    }

    fn restore(&self, _: &Bytes) {
        self.needs_run.set(true);
    }

    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        if key == self.key { Ok((self.history)()) } else { self.get(key).and(Err(Unavailable)) }
    }

    fn subscribers(&self, _: &Channel) -> Result<u32, Unavailable> {
        self.needs_run.set(true);
        Err(Unavailable)
    }

    fn begin_long_run(&self) -> Result<(), Unavailable> {
        self.needs_run.set(true);
        Err(Unavailable)
    }

    fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.needs_run.set(true);
        Err(Unavailable)
    }
}
