//! The proposer's fast path: one request, attached to its prepare (rule R43), over a simple record in memory, with three healthy owners.
//!
//! The record stays in its stored form. Only the expected answers are handled here: both other owners accept. Anything else that touches
//! the request converts (*expands*) it into the equivalent accept phase.

use super::{IN_FLIGHT, Proposer, accept::Draft, attach::attached_number, commit::accepted};
use crate::{
    base::ids::{Actor, MemberNumber},
    base::prefetch::prefetch,
    bug::Bug,
    changes::change::{Changed, Effect, Entry, KeyHistory},
    local::replica::{Context, ObservedSlots, RecordUse, Replaced, decision},
    protocol::message::{Body, OpId, Watermarks},
    protocol::request::{Reply, WriteAnswer, narrow},
    protocol::task::{Members, Proposal},
    records::slot::Slot,
    records::version::{Payload, Record, RecordHeader, ValueView},
    requests::coordinator::{
        operation::OperationKind,
        remaining_ms,
        rmw::{
            Accept, Attachment, Base, FastAccept, Phase, RmwOp, RmwResult,
            request::{RmwRequest, apply_alone},
        },
    },
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec, vec::Vec};
use bytes::Bytes;

impl RmwOp {
    /// Converts a proposal on the fast path into the equivalent accept phase.
    #[cold]
    pub(super) fn expand(&mut self) {
        let Phase::Fast(fast) = core::mem::replace(&mut self.phase, Phase::Backoff) else {
            unreachable!("the caller has checked the phase")
        };
        let FastAccept { op, write, result, stored, digest, watermarks, outstanding, first, .. } = fast;
        // A record that cannot be decoded must not count as this server's promise.
        let record = Record::decode(stored).ok();
        let needs_prepare = record.is_none();
        let record = record.unwrap_or_default();
        self.phase = Phase::Accept(Box::new(Accept {
            proposal: Proposal {
                watermark: watermarks.watermark,
                repeats: false,
                current: false,
                is_compressed: false,
                write,
            },
            base: Base { record, watermarks, is_current: false, tries: 0 },
            results: vec![(op, result)],
            applies: true,
            accepted: first.into_iter().collect(),
            holders: outstanding.iter().copied().chain(first).collect(),
            outstanding,
            uncovered: Members::new(),
            needs_prepare,
            is_missed: false,
            is_hot: false,
            attachment: Some(Attachment::new(digest)),
        }));
    }
}

impl Proposer<'_> {
    /// Begins the first round of a request that may be attached. False: nothing has changed, and the request takes the slow path.
    pub(super) fn try_fast(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let Some(others) = self.fast_guard(op, cx) else { return false };
        let operation = self.operations.get_mut(op).expect(IN_FLIGHT);
        let (slot, key, rmw) = (operation.slot, &operation.key, operation.kind.rmw());
        let Ok(stored) = cx.fast_record(slot, key, RecordUse::Local) else { return false };
        let Some(header) = RecordHeader::of(&stored) else { return false };
        let (existed, meta) = (header.has_value(cx.now.wall_ms), cx.slot_meta(slot));
        // The clock is behind, and GC may collect the value (rule R76).
        if existed && !header.has_value(meta.watermark.wall_ms()) {
            return false;
        }
        let (result, payload, deletes_from) = match apply_to_stored(&rmw.request, key, &stored, &header, cx) {
            FastEffect::Write { result, payload, deletes_from } => (result, payload, deletes_from),
            FastEffect::Unchanged => {
                self.send_prepare(op, cx);
                return true;
            }
            FastEffect::NeedsBatch => {
                self.move_to_slot(op, cx);
                return true;
            }
            FastEffect::NeedsSlowPath => return false,
        };
        let watermarks = Watermarks { fence: meta.fence, watermark: meta.watermark };
        let ballot = self.paxos.next_ballot(header.seen.top(Actor::decider(cx.layout.epoch())), cx);
        let Some(number) = attached_number(ballot, slot, cx) else { return false };
        let Some(clock) = cx.clock.mint(cx.now) else { return false };
        let draft = Draft {
            key: key.clone(),
            number,
            ctx: header.seen.clone(),
            payload,
            retries: None,
            deletes_from,
        };
        let floor = meta.fence.max(meta.time_floor);
        let write =
            draft.over((&header.seen, header.mark, header.hi), meta.watermark, clock.max(floor.next()), cx);
        let digest = cx.layout.spec().digest_key.digest_of(slot, key, &header.seen, header.mark, None);
        let Some(replaced) = Replaced::of(&header, digest, &write) else { return false };
        if !cx.promise_to_attach(slot, key, ballot) {
            return false;
        }
        let base = if write.has_long_value() { Record::decode(stored.clone()).ok() } else { None };
        let body =
            Body::Attached { op, watermarks, digest, write: cx.encode_attached(&write, base.as_ref()) };
        cx.send_all(others.clone(), Some(slot), remaining_ms(operation.deadline_ms, cx.now.mono_ms), body);
        let (write, outstanding) = (Arc::new(write), others);
        let fast = FastAccept {
            op,
            write,
            result,
            stored,
            digest,
            replaced,
            existed,
            watermarks,
            outstanding,
            first: None,
        };
        rmw.phase = Phase::Fast(fast);
        rmw.followers = Some(Vec::new());
        self.proposal_attached(op, cx);
        true
    }

    /// The guard of the fast path. Returns the other owners.
    fn fast_guard(&self, op: OpId, cx: &Context<'_>) -> Option<Members> {
        let (operation, _) = self.get(op);
        let (slot, key) = (operation.slot, &operation.key);
        let others = cx.layout.two_other_owners(slot, cx.config.me)?;
        let is_healthy = |owner: &MemberNumber| {
            cx.liveness.is_live(*owner)
                && !cx.liveness.is_stopping(*owner)
                && !cx.liveness.is_deaf(*owner, cx.now)
        };
        let is_usual = others.iter().all(is_healthy)
            && !cx.liveness.has_full_peer(cx.now)
            && cx.clocks.doubt_ms == 0
            && cx.admits().is_ok()
            && !cx.withholds(slot)
            && !cx.acceptor().holds_proposal(slot, key)
            && !operation.is_late(cx.now.mono_ms)
            && self.paxos.queues.iter(key).nth(1).is_none();
        is_usual.then(|| Members::from(&others))
    }

    /// Prefetches what [`Self::fast_accepted`] needs. Only the second vote commits.
    #[inline]
    pub(crate) fn prefetch_vote(&self, op: OpId, cx: &mut Context<'_>) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Rmw(rmw) = &operation.kind else { return };
        let Phase::Fast(fast) = &rmw.phase else { return };
        prefetch(Some(&fast.write.dot));
        if fast.first.is_some() {
            prefetch(fast.stored.first());
            cx.prefetch_own_commit(operation.slot, &fast.write);
        }
    }

    /// An owner has accepted the proposal with this number. False: nothing has changed, and the vote takes the slow path.
    pub(super) fn fast_accepted(
        &mut self,
        op: OpId,
        from: MemberNumber,
        number: u64,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(operation) = self.operations.get_mut(op) else { return false };
        let OperationKind::Rmw(rmw) = &mut operation.kind else { return false };
        let Phase::Fast(fast) = &mut rmw.phase else { return false };
        let Some(at) = fast.outstanding.iter().position(|owner| *owner == from) else { return false };
        if number != fast.write.dot.counter {
            return false;
        }
        let Some(first) = fast.first else {
            if !self.paxos.deferred_votes.defer(op, fast.outstanding[1 - at], cx) {
                return false;
            }
            fast.first = Some(fast.outstanding.swap_remove(at));
            return true;
        };
        let (slot, key) = (operation.slot, &operation.key);
        let is_unchanged =
            cx.fast_record(slot, key, RecordUse::Local).is_ok_and(|stored| stored == fast.stored);
        if !is_unchanged
            || !decision::commit_early(slot, &fast.write, operation.level, Some(fast.replaced), cx)
        {
            return false;
        }
        self.paxos.wake_notes.written(&fast.write, cx);
        ObservedSlots::invalidate_one(&fast.write, cx);
        let (result, existed) = (core::mem::replace(&mut fast.result, RmwResult::Done), fast.existed);
        let (dot, time, reply) = (fast.write.dot, fast.write.time, Reply::To(Arc::clone(&fast.write)));
        let receipt = operation.receipt([first, from].map(|owner| accepted(owner, cx)).into_iter().collect());
        let outcome = result.into_outcome(WriteAnswer { reply, time, existed, receipt });
        operation.origin.reply(outcome.expect("only a checked write is outdated"), cx);
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        let queued = self.paxos.queues.remove(&operation.key, op);
        self.committed(&operation.key, dot, false, queued, cx);
        true
    }
}

/// What a request does to a stored record.
enum FastEffect {
    /// Plain writes before `deletes_from` lose to the write.
    Write {
        result: RmwResult,
        payload: Payload,
        deletes_from: Hlc,
    },
    /// There is nothing to propose, so a prepare must confirm the record.
    Unchanged,
    /// The request uses other keys.
    NeedsBatch,
    NeedsSlowPath,
}

/// Applies a request to a stored record.
fn apply_to_stored(
    request: &RmwRequest,
    key: &Bytes,
    stored: &Bytes,
    header: &RecordHeader,
    cx: &Context<'_>,
) -> FastEffect {
    let exists = header.has_value(cx.now.wall_ms);
    match request {
        RmwRequest::Apply(change) if !change.is_empty() => {
            // A change of expiry must keep a causal version (rule R120).
            let Some(ValueView { value, expires_ms, typed, is_causal: false }) = Record::glance(stored)
            else {
                return FastEffect::NeedsSlowPath;
            };
            let old = match value {
                Some(value) if exists => Some(Entry::new(narrow(stored.clone(), value), expires_ms, typed)),
                _ => None,
            };
            let history = || {
                let watermark = cx.watermarks(Slot::of(key)).watermark;
                Record::decode(stored.clone())
                    .map_or(KeyHistory::JustWritten, |it| KeyHistory::of(&it, watermark))
            };
            let Some(Changed { effect, reply, .. }) = apply_alone(change, key, old.as_ref(), &history, cx)
            else {
                return FastEffect::NeedsBatch;
            };
            let payload = match effect {
                Effect::None => return FastEffect::Unchanged,
                Effect::Set(entry) => entry.into(),
                Effect::Delete => Payload::Delete,
            };
            FastEffect::Write { result: RmwResult::Reply(reply), payload, deletes_from: Hlc::ZERO }
        }
        // Rule R38: a sloppy delete of a plain value is a plain write.
        RmwRequest::Delete { at, strict } => {
            let is_decided = header.mark.is_some_and(|(_, dot)| dot.actor.decides());
            let may_be_plain = exists && !is_decided || cx.config.bug.is(Bug::DecidedValueDeletedPlainly);
            if !strict && may_be_plain {
                return FastEffect::NeedsSlowPath;
            }
            if *strict && !exists {
                return FastEffect::Unchanged;
            }
            FastEffect::Write {
                result: RmwResult::Deleted(exists),
                payload: Payload::Delete,
                deletes_from: if *strict { Hlc::ZERO } else { *at },
            }
        }
        RmwRequest::Replace(token, Payload::Delete) if exists && header.seen == token.seen => {
            let result = RmwResult::Written(None);
            FastEffect::Write { result, payload: Payload::Delete, deletes_from: Hlc::ZERO }
        }
        _ => FastEffect::NeedsSlowPath,
    }
}
