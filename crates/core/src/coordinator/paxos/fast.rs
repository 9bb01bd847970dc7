//! The proposer's fast path: one request, attached to its prepare (rule R43), over a simple record in memory, with three healthy owners.
//!
//! The record stays in its stored form. Only the expected answers are handled here: both other owners accept. Anything else that touches
//! the request converts (*expands*) it into the equivalent accept phase.

use super::{IN_FLIGHT, Proposer, accept::Draft, attach::attached_number, commit::accepted};
use crate::{
    bug::Bug,
    change::{Changed, Effect, Entry, KeyHistory},
    coordinator::{
        operation::OperationKind,
        remaining_ms,
        rmw::{
            Accept, Attachment, Base, FastAccept, Phase, RmwOp, RmwResult,
            request::{RmwRequest, apply_alone},
        },
    },
    hlc::Hlc,
    ids::{Actor, MemberNumber},
    message::{Body, OpId, Watermarks},
    prefetch::prefetch,
    replica::{Context, ObservedSlots, RecordUse, Replaced, decision},
    request::{Reply, WriteAnswer, narrow},
    slot::Slot,
    task::{Members, Proposal},
    version::{Payload, Record, RecordHeader, ValueView},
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
    /// Begins the first round of a request that may be attached. `None`: nothing has changed, and the request takes the slow path.
    pub(super) fn try_fast(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<()> {
        let others = self.fast_guard(op, cx)?;
        let operation = self.operations.get_mut(op).expect(IN_FLIGHT);
        let (slot, key, rmw) = (operation.slot, &operation.key, operation.kind.rmw());
        let stored = cx.fast_record(slot, key, RecordUse::Local).ok()?;
        let header = RecordHeader::of(&stored)?;
        let existed = header.has_value(cx.now.wall_ms);
        let Ok((result, payload, deletes_from)) = apply_to_stored(&rmw.request, key, &stored, &header, cx)?
        else {
            self.move_to_slot(op, cx);
            return Some(());
        };
        let Some(payload) = payload else {
            self.send_prepare(op, cx);
            return Some(());
        };
        let meta = cx.slot_meta(slot);
        let watermarks = Watermarks { fence: meta.fence, watermark: meta.watermark };
        let ballot = self.paxos.next_ballot(header.seen.top(Actor::decider(cx.layout.epoch())), cx);
        let (number, clock) = (attached_number(ballot, slot, cx)?, cx.clock.mint(cx.now)?);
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
        let replaced = Replaced::of(&header, digest, &write)?;
        cx.promise_to_attach(slot, key, ballot).then_some(())?;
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
        Some(())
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
            && cx.admits().is_ok()
            && !cx.withholds(slot)
            && !cx.acceptor().holds_proposal(slot, key)
            && !operation.is_late(cx.now.mono_ms)
            && self.paxos.queues.iter(key).nth(1).is_none();
        is_usual.then(|| Members::from_slice(&others))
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

    /// An owner has accepted the proposal with this number. `None`: nothing has changed, and the vote takes the slow path.
    pub(super) fn fast_accepted(
        &mut self,
        op: OpId,
        from: MemberNumber,
        number: u64,
        cx: &mut Context<'_>,
    ) -> Option<()> {
        let operation = self.operations.get_mut(op)?;
        let OperationKind::Rmw(rmw) = &mut operation.kind else { return None };
        let Phase::Fast(fast) = &mut rmw.phase else { return None };
        let at = fast
            .outstanding
            .iter()
            .position(|owner| *owner == from)
            .filter(|_| number == fast.write.dot.counter)?;
        let Some(first) = fast.first else {
            self.paxos.deferred_votes.defer(op, fast.outstanding[1 - at], cx).then_some(())?;
            fast.first = Some(fast.outstanding.swap_remove(at));
            return Some(());
        };
        let (slot, key) = (operation.slot, &operation.key);
        let is_unchanged =
            cx.fast_record(slot, key, RecordUse::Local).is_ok_and(|stored| stored == fast.stored);
        (is_unchanged && decision::commit_early(slot, &fast.write, operation.level, Some(fast.replaced), cx))
            .then_some(())?;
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
        Some(())
    }
}

/// The request uses other keys.
struct NeedsBatch;

/// The result of a request, what it writes, and the time before which plain writes lose to it.
type FastResult = (RmwResult, Option<Payload>, Hlc);

/// Applies a request to a stored record. `None`: the request needs the slow path.
fn apply_to_stored(
    request: &RmwRequest,
    key: &Bytes,
    stored: &Bytes,
    header: &RecordHeader,
    cx: &Context<'_>,
) -> Option<Result<FastResult, NeedsBatch>> {
    let exists = header.has_value(cx.now.wall_ms);
    match request {
        RmwRequest::Apply(change) if !change.is_empty() => {
            let ValueView { value, expires_ms, typed } = Record::glance(stored)?;
            let old = value.filter(|_| exists).map(|value| Entry {
                bytes: narrow(stored.clone(), value),
                expires_ms,
                typed,
            });
            let history = || {
                let watermark = cx.watermarks(Slot::of(key)).watermark;
                Record::decode(stored.clone())
                    .map_or(KeyHistory::JustWritten, |it| KeyHistory::of(&it, watermark))
            };
            let Some(Changed { effect, reply, .. }) = apply_alone(change, key, old.as_ref(), &history, cx)
            else {
                return Some(Err(NeedsBatch));
            };
            let payload = match effect {
                Effect::None => None,
                Effect::Set(entry) => Some(entry.into()),
                Effect::Delete => Some(Payload::Delete),
            };
            Some(Ok((RmwResult::Reply(reply), payload, Hlc::ZERO)))
        }
        // Rule R38: a sloppy delete of a plain value is a plain write.
        RmwRequest::Delete { at, strict } => {
            let is_decided = header.mark.is_some_and(|(_, dot)| dot.actor.decides());
            let may_be_plain = exists && !is_decided || cx.config.bug.is(Bug::DecidedValueDeletedPlainly);
            let payload = (exists || !strict).then_some(Payload::Delete);
            (*strict || !may_be_plain).then_some(Ok((RmwResult::Deleted(exists), payload, *at)))
        }
        RmwRequest::Replace(token, Payload::Delete) if exists && header.seen == token.seen => {
            Some(Ok((RmwResult::Written(None), Some(Payload::Delete), Hlc::ZERO)))
        }
        _ => None,
    }
}
