//! The requests about batches, in order for each slot. A request that waits for the disk holds up the later ones, so a release does not
//! overtake its commit, nor the next question the release.

use super::{loaded::NotLoaded, votes};
use crate::{
    ids::{Lsn, MemberNumber},
    limits::{BATCH_INBOX_BYTES, LOADED_MS},
    message::{BatchAnswer, BatchRequest, Body},
    replica::Context,
    slot::Slot,
    task::{Step, Waiter},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
};

/// How often a request may wait for the disk, however long that takes. Each load can push other records of the request out of the cache.
const LOADS: u8 = 8;

#[derive(Debug)]
struct Waiting {
    from: MemberNumber,
    round: u64,
    request: BatchRequest,
    bytes: usize,
    /// It is refused if its records are not in memory by then, nor after [`LOADS`] loads. In monotonic milliseconds.
    until_ms: u64,
    loads: u8,
}

/// The requests that wait for records.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    slots: BTreeMap<Slot, VecDeque<Waiting>>,
    bytes: usize,
}

/// The memory of a request. `None`: it names a key of another slot.
fn size(slot: Slot, request: &BatchRequest) -> Option<usize> {
    let bytes = match request {
        BatchRequest::Ask(question) => {
            let sizes =
                question.keys.iter().map(|(key, _)| (Slot::of(key) == slot).then_some(key.len() + 48));
            sizes.sum::<Option<usize>>()?
        }
        BatchRequest::Accept(batch) | BatchRequest::Commit { batch: Some(batch), .. } => {
            batch.keys().all(|key| Slot::of(key) == slot).then(|| batch.bytes())?
        }
        BatchRequest::Commit { batch: None, .. } | BatchRequest::Release { .. } => 0,
    };
    Some(bytes + 1_024)
}

/// Handles a request of a proposer, which may be this server.
pub(crate) fn receive(
    from: MemberNumber,
    slot: Slot,
    round: u64,
    request: BatchRequest,
    cx: &mut Context<'_>,
) {
    let inbox = &mut cx.replica.batches.inbox;
    // A repeated request that still waits for the disk gets its answer anyway.
    let is_same = |it: &Waiting| (it.from, it.round) == (from, round) && it.request == request;
    if inbox.slots.get(&slot).is_some_and(|queue| queue.iter().any(is_same)) {
        return;
    }
    let Some(bytes) = size(slot, &request).filter(|bytes| inbox.bytes + bytes <= BATCH_INBOX_BYTES) else {
        return send_answer(from, slot, round, BatchAnswer::Refused, cx);
    };
    inbox.bytes += bytes;
    let queue = inbox.slots.entry(slot).or_default();
    queue.push_back(Waiting { from, round, request, bytes, until_ms: cx.now.mono_ms + LOADED_MS, loads: 0 });
    if queue.len() == 1 {
        serve(slot, cx);
    }
}

/// Answers the requests of a slot, up to the first one that waits for the disk.
pub(crate) fn serve(slot: Slot, cx: &mut Context<'_>) {
    let Some(mut queue) = cx.replica.batches.inbox.slots.remove(&slot) else { return };
    while let Some(&Waiting { from, round, ref request, bytes, until_ms, loads }) = queue.front() {
        let answered = match request {
            BatchRequest::Ask(question) => Some(votes::report(from, slot, question, cx)),
            BatchRequest::Accept(batch) => Some(votes::accept(from, slot, batch, None, cx)),
            BatchRequest::Commit { origin, dot, batch } => {
                Some(votes::commit(slot, (*origin, *dot), batch.as_ref(), cx))
            }
            BatchRequest::Release { origin, dot } => {
                votes::release(slot, *origin, *dot, cx);
                None
            }
        };
        match answered {
            Some(Err(NotLoaded::Pending)) if cx.now.mono_ms < until_ms || loads < LOADS => {
                queue[0].loads = loads.saturating_add(1);
                cx.replica.batches.inbox.slots.insert(slot, queue);
                return;
            }
            Some(Err(_)) => send_answer(from, slot, round, BatchAnswer::Refused, cx),
            Some(Ok((lsn, it))) => answer(from, (slot, round), lsn, it, cx),
            None => {}
        }
        cx.replica.batches.inbox.bytes -= bytes;
        queue.pop_front();
    }
}

/// The layout has changed: drops the requests that were sent under the old one. Their proposers ask again.
pub(crate) fn drop_requests(cx: &mut Context<'_>) {
    cx.replica.batches.inbox = Inbox::default();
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
        true => cx.queue_step(Step::BatchAnswered(round, Box::new(answer))),
        false => cx.send(to, Some(slot), 0, Body::BatchAck { round, answer: Box::new(answer) }),
    }
}
