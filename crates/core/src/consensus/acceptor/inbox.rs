//! The requests about batches, in order for each slot. A request that waits for the disk holds up the later ones, so a release does not
//! overtake its commit, nor the next question the release.

use super::{
    attached,
    entering::{self, Commit},
    reports::{Answered, Asked, REFUSED},
    votes,
};
use crate::{
    base::ids::{Lsn, MemberNumber},
    limits::{BATCH_INBOX_BYTES, LARGE_EXTENSION_MS, LARGE_HELD_BYTES, LOADED_MS},
    local::replica::Context,
    local::replica::proposals::loaded::{NotLoaded, is_loading},
    local::replica::proposals::pending::{Inbox, Waiting},
    local::replica::proposals::reservations::{Reservations, ReservedBy},
    local::replica::proposals::settlers::Settlers,
    protocol::message::{Batch, BatchAnswer, BatchRequest, Body, CompressedBatch},
    protocol::task::{Step, Waiter},
    records::slot::Slot,
    records::storage::Refusal,
};
use alloc::{boxed::Box, vec::Vec};

/// How often a request may wait for the disk, however long that takes. Each load can push other records of the request out of the cache.
const LOADS: u8 = 8;

impl Waiting {
    /// `None`: the request is done, and gets no answer.
    fn handle(&self, slot: Slot, cx: &mut Context<'_>) -> Option<Answered> {
        let from = self.from;
        Some(match &self.request {
            BatchRequest::Ask(question) => Asked { from, slot, question }.answer(cx),
            BatchRequest::Check(check) => check.answer(from, slot, cx),
            request if self.is_large && request.batch().is_some() && self.awaits_flush(cx) => {
                Err(NotLoaded::Pending)
            }
            BatchRequest::Offer { question: Some(question), batch, reports_check } => {
                let mut checked = None;
                let vote = attached::check_and_vote(Asked { from, slot, question }, batch, &mut checked, cx);
                if *reports_check && let Some(lsn) = checked {
                    answer(from, (slot, self.round), lsn, BatchAnswer::Checked, cx);
                }
                vote
            }
            BatchRequest::Offer { question: None, batch, .. } => self.accept_compressed(slot, batch, cx),
            BatchRequest::Accept(batch) => votes::accept(from, slot, batch, None, cx),
            &BatchRequest::Commit { origin, dot, ref batch } => {
                Commit { slot, origin, dot, sent: batch.as_ref() }.enter(&[], cx)
            }
            &BatchRequest::Decided { origin, is_last } => match entering::decided(slot, origin, cx) {
                Ok(()) => {
                    if is_last {
                        entering::drop_entered(slot, origin, cx);
                    }
                    return None;
                }
                Err(not_loaded) => Err(not_loaded),
            },
            BatchRequest::Release { origin, dot } => {
                entering::release(slot, *origin, *dot, cx);
                return None;
            }
            BatchRequest::Reserve { .. } => unreachable!("it is not queued"),
        })
    }

    /// Backpressure for a large batch: after a refusal all of it would be sent again.
    fn awaits_flush(&self, cx: &Context<'_>) -> bool {
        cx.now.mono_ms < self.until_ms && cx.storage().admits() == Err(Refusal::Backlog)
    }

    /// Only the values tell whether such a batch is large.
    fn accept_compressed(&self, slot: Slot, sent: &CompressedBatch, cx: &mut Context<'_>) -> Answered {
        let Some(batch) = votes::expand(slot, sent, cx)? else { return Ok((Lsn(0), BatchAnswer::DECLINED)) };
        if batch.is_large(cx.config.capacity.small_batch_keys) {
            Reservations::renew(slot, ReservedBy::Request, cx);
            if self.awaits_flush(cx) {
                return Err(NotLoaded::Pending);
            }
            if memory(&batch) > limit_bytes(&BatchRequest::Accept(batch.clone()), true, cx) {
                return REFUSED;
            }
        }
        votes::accept(self.from, slot, &batch, None, cx)
    }
}

/// The memory of a request. `None`: it names a key of another slot.
fn size(slot: Slot, request: &BatchRequest) -> Option<usize> {
    let mut bytes = 1_024;
    if let BatchRequest::Ask(question) | BatchRequest::Offer { question: Some(question), .. } = request {
        for (key, _) in &question.keys {
            if Slot::of(key) != slot {
                return None;
            }
            bytes += key.len() + 48;
        }
    }
    if let Some(batch) = request.batch() {
        if batch.keys().any(|key| Slot::of(key) != slot) {
            return None;
        }
        bytes += memory(batch);
    }
    Some(bytes)
}

/// About how much memory a batch takes, with its entries in the table of proposals.
fn memory(batch: &Batch) -> usize {
    batch.bytes() + 512 * batch.key_count()
}

/// The byte limit of the inbox for the size class of this request: small or large.
fn limit_bytes(request: &BatchRequest, is_large: bool, cx: &Context<'_>) -> usize {
    match request {
        _ if !is_large => BATCH_INBOX_BYTES.get(),
        BatchRequest::Accept(batch)
            if !cx.replica.acceptor.held.large().any(|it| it.origin == batch.origin) =>
        {
            // To settle a batch frees memory, so it has a higher limit.
            let most = if batch.dot() == batch.origin.dot { LARGE_HELD_BYTES } else { 2 * LARGE_HELD_BYTES };
            let others = cx.replica.acceptor.held.large().filter(|it| it.origin.proposer != cx.config.me);
            most.saturating_sub(others.map(memory).sum())
        }
        _ => LARGE_HELD_BYTES,
    }
}

/// Handles a request of a proposer, which may be this server.
pub(crate) fn receive(
    from: MemberNumber,
    slot: Slot,
    round: u64,
    request: BatchRequest,
    cx: &mut Context<'_>,
) {
    let small_keys = cx.config.capacity.small_batch_keys;
    let is_large = match &request {
        BatchRequest::Reserve { is_active: true, .. } => {
            return Reservations::renew(slot, ReservedBy::Proposer(from), cx);
        }
        BatchRequest::Reserve { .. } => return cx.replica.acceptor.reservations.end(slot, from),
        BatchRequest::Ask(question) => question.keys.len() > small_keys,
        other => other.batch().is_some_and(|batch| batch.is_large(small_keys)),
    };
    Settlers::note(from, slot, &request, cx);
    if is_large {
        Reservations::renew(slot, ReservedBy::Request, cx);
    }
    let until_ms =
        cx.now.mono_ms + if Reservations::of(cx).has_large(slot) { LARGE_EXTENSION_MS } else { LOADED_MS };
    let (limit_bytes, inbox) = (limit_bytes(&request, is_large, cx), &mut cx.replica.acceptor.inbox);
    // A repeated request that still waits for the disk gets its answer anyway.
    let is_same = |it: &Waiting| (it.from, it.round) == (from, round) && it.request == request;
    if inbox.slots.get(&slot).is_some_and(|queue| queue.iter().any(is_same)) {
        return;
    }
    let queued = &mut inbox.bytes[usize::from(is_large)];
    // One small request always fits. A held batch that never fits could not be settled, and would block its keys.
    let is_first = !is_large && *queued == 0;
    let Some(bytes) = size(slot, &request).filter(|bytes| is_first || *queued + bytes <= limit_bytes) else {
        return send_answer(from, slot, round, BatchAnswer::Refused, cx);
    };
    *queued += bytes;
    let queue = inbox.slots.entry(slot).or_default();
    queue.push_back(Waiting { from, round, request, bytes, is_large, until_ms, loads: 0 });
    if queue.len() == 1 {
        serve(slot, cx);
    }
}

/// Answers the requests of a slot, up to the first one that waits for the disk.
pub(crate) fn serve(slot: Slot, cx: &mut Context<'_>) {
    let Some(mut queue) = cx.replica.acceptor.inbox.slots.remove(&slot) else { return };
    while let Some(waiting @ &Waiting { from, round, bytes, is_large, until_ms, loads, .. }) = queue.front() {
        match waiting.handle(slot, cx) {
            Some(Err(NotLoaded::Pending)) if cx.now.mono_ms < until_ms || loads < LOADS => {
                queue[0].loads = loads.saturating_add(1);
                cx.replica.acceptor.inbox.slots.insert(slot, queue);
                return;
            }
            Some(Err(_)) => send_answer(from, slot, round, BatchAnswer::Refused, cx),
            Some(Ok((lsn, it))) => answer(from, (slot, round), lsn, it, cx),
            None => {}
        }
        cx.replica.acceptor.inbox.bytes[usize::from(is_large)] -= bytes;
        queue.pop_front();
    }
}

/// Time passed: continues the requests that wait for flushes.
pub(super) fn tick(cx: &mut Context<'_>) {
    let slots = cx.replica.acceptor.inbox.slots.keys().copied().filter(|slot| !is_loading(*slot, cx));
    slots.collect::<Vec<_>>().into_iter().for_each(|slot| serve(slot, cx));
}

/// The layout has changed: drops the requests that were sent under the old one. Their proposers ask again.
pub(crate) fn drop_requests(cx: &mut Context<'_>) {
    cx.replica.acceptor.inbox = Inbox::default();
}

/// Answers a proposer once answers may rely on `lsn`.
pub(crate) fn answer(
    to: MemberNumber,
    (slot, round): (Slot, u64),
    lsn: Lsn,
    answer: BatchAnswer,
    cx: &mut Context<'_>,
) {
    match cx.may_answer(lsn) {
        true => send_answer(to, slot, round, answer, cx),
        false => cx.wait(lsn, Waiter::Batch(to, slot, round, Box::new(answer))),
    }
}

/// Answers a proposer now.
pub(crate) fn send_answer(
    to: MemberNumber,
    slot: Slot,
    round: u64,
    answer: BatchAnswer,
    cx: &mut Context<'_>,
) {
    match to == cx.config.me {
        true => cx.queue_step(Step::BatchAnswered(slot, round, Box::new(answer))),
        false => cx.send(to, Some(slot), 0, Body::BatchAck { round, answer: Box::new(answer) }),
    }
}
