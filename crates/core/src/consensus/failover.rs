//! Ends the requests of namespaces whose proposer has fallen silent, so that their callers repeat them elsewhere (rule R70).
//!
//! The proposer may only have stalled. So its late answer is kept: a repeat cannot return a result that was too long to be stored.

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{
        DEFAULT_TIMEOUT_MS, EARLY_PING_MS, LATE_ANSWER_BYTES, LOG_STALL_MS, ORDERED_BROKEN_LINK_MS,
        SILENT_BEFORE_MS, UNRESPONSIVE_MS,
    },
    local::replica::{Context, key_hash},
    operations::roles::{is_ordered, link_ends, proposer},
    operations::{Operation, OperationKind, Operations, Origin},
    protocol::message::{Fitness, OpId},
    protocol::request::{AttemptKind, Op, Outcome, Rejected, Request, RmwAnswer},
    protocol::task::Members,
    records::slot::Slot,
};
use alloc::collections::{BTreeMap, BTreeSet};

/// A forwarded request that has ended before its deadline.
#[derive(Debug)]
struct Abandoned {
    change_hash: u64,
    /// Monotonic milliseconds.
    until_ms: u64,
    answer: Option<RmwAnswer>,
}

/// Watches the requests of namespaces in one shard.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    /// Such requests may be in flight.
    is_watching: bool,
    /// The owners of the slots whose requests are late.
    awaited: BTreeSet<MemberNumber>,
    /// By proposer and operation.
    abandoned: BTreeMap<(MemberNumber, u64), Abandoned>,
    answer_bytes: usize,
}

impl Failover {
    /// A request of a namespace begins.
    pub(crate) fn watch(&mut self) {
        self.is_watching = true;
    }

    /// The peers that are worth an early ping.
    pub(crate) fn take_awaited(&mut self) -> BTreeSet<MemberNumber> {
        core::mem::take(&mut self.awaited)
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, operations: &mut Operations, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.abandoned.retain(|_, it| now_ms < it.until_ms);
        self.answer_bytes = self.abandoned.values().flat_map(|it| &it.answer).map(|it| it.reply.len()).sum();
        if !core::mem::take(&mut self.is_watching) {
            return;
        }
        for op in operations.ids() {
            let Some(operation) = operations.get(op).filter(|it| is_ordered(&it.key, cx)) else { continue };
            self.is_watching = true;
            if now_ms < operation.began_ms + EARLY_PING_MS {
                continue;
            }
            self.awaited.extend(cx.counted_owners(operation.slot));
            if let Some((proposer, request)) = with_failed_proposer(operation, cx)
                && self.abandoned.len() < cx.config.capacity.operations
            {
                let until_ms = operation.deadline_ms + DEFAULT_TIMEOUT_MS;
                let abandoned = Abandoned { change_hash: change_hash(request, cx), until_ms, answer: None };
                self.abandoned.insert((proposer, op.0), abandoned);
                operation.origin.reply(operation.unknown(0), cx);
                operations.remove(op);
            }
        }
    }

    /// A proposer has answered an operation that has ended.
    #[cold]
    pub(crate) fn answered_late(&mut self, op: OpId, from: MemberNumber, outcome: Outcome) {
        let Some(mut abandoned) = self.abandoned.remove(&(from, op.0)) else { return };
        if let Outcome::Changed(answer) = outcome
            && self.answer_bytes < LATE_ANSWER_BYTES.get()
        {
            self.answer_bytes += answer.reply.len();
            abandoned.answer = Some(answer);
            self.abandoned.insert((from, op.0), abandoned);
        }
    }

    /// The outcome of an [`AttemptKind::LateAnswer`].
    #[cold]
    pub(crate) fn late_answer(&self, request: &Request, cx: &Context<'_>) -> Outcome {
        let hash = change_hash(request, cx);
        match self.abandoned.values().find(|it| it.change_hash == hash) {
            Some(Abandoned { answer: Some(answer), .. }) => Outcome::Changed(answer.clone()),
            Some(Abandoned { answer: None, .. }) => Outcome::Rejected(Rejected::Overloaded),
            None => Outcome::Rejected(Rejected::BadRequest),
        }
    }
}

fn change_hash(request: &Request, cx: &Context<'_>) -> u64 {
    let (Op::Rmw { change } | Op::Await { change }) = &request.op else { return 0 };
    key_hash(&cx.layout.spec().digest_key, change)
}

/// The proposer and the request of a first attempt that another owner can decide sooner. A repeat keeps its whole time, unless its
/// proposer was silent already: otherwise a change that stalls each proposer would never end.
fn with_failed_proposer<'a>(
    operation: &'a Operation,
    cx: &Context<'_>,
) -> Option<(MemberNumber, &'a Request)> {
    let (Origin::Client(ticket), OperationKind::Forward(forward)) = (operation.origin, &operation.kind)
    else {
        return None;
    };
    let to = *forward.to.first()?;
    let is_blocked =
        operation.began_ms + LOG_STALL_MS <= cx.now.mono_ms && cx.fitness(to) >= Fitness::Blocked;
    // A read sends an empty change to have an expiry decided, and repeats it (rule R76).
    let is_empty = matches!(&forward.request.op, Op::Rmw { change } if change.is_empty());
    // Beside a large change, the first attempt may reach its deadline before the silence counts.
    let was_silent_before = ticket.attempt() == AttemptKind::Repeat
        && cx.liveness.is_unanswered(to, cx.now.mono_ms - operation.began_ms + SILENT_BEFORE_MS, cx.now);
    let has_failed = (is_empty || was_silent_before || ticket.attempt() == AttemptKind::First)
        && (is_blocked || cx.liveness.is_unresponsive(to))
        && responsive_proposer(&forward.request, operation.slot, cx).is_ok_and(|next| next != to)
        && !cx.config.bug.is(Bug::FailoverAtDeadline);
    has_failed.then_some((to, &forward.request))
}

/// The proposer of a request, unless unresponsive owners would make the request wait.
pub(crate) fn responsive_proposer(
    request: &Request,
    slot: Slot,
    cx: &Context<'_>,
) -> Result<MemberNumber, Rejected> {
    let responds = |owner: &MemberNumber| cx.is_live(*owner) && !cx.liveness.is_unresponsive(*owner);
    let alive = cx.tally(slot, request.level, cx.counted_owners(slot).iter().copied().filter(responds));
    let required = cx.needed(slot, request.level.need);
    match proposer(request, slot, &Members::new(), cx) {
        // Another owner may reach a majority although this server does not.
        Some(other) if other != cx.config.me && responds(&other) => Ok(other),
        chosen if alive >= required => Ok(chosen.unwrap_or(cx.config.me)),
        _ => Err(Rejected::NoQuorum { required: required.min(255) as u8, alive: alive as u8 }),
    }
}

/// Whether a request of a namespace that waits here has got another proposer, and its sender would send it there after a refusal.
#[cold]
pub(super) fn has_other_proposer(operation: &Operation, cx: &Context<'_>) -> bool {
    let me = cx.config.me;
    let sender_agrees = match operation.origin {
        Origin::Client(ticket) => ticket.attempt() != AttemptKind::Only,
        Origin::Peer(..) if cx.liveness.connectivity.has_broken_link() => {
            link_ends(ORDERED_BROKEN_LINK_MS, cx).any(|end| end == me)
        }
        // Servers notice a failure one after the other, so a link may have seemed broken when the request was sent. The wait gives a
        // sender that still prefers this server some attempts here.
        Origin::Peer(..) => operation.began_ms + UNRESPONSIVE_MS.0 <= cx.now.mono_ms,
        _ => false,
    };
    let (key, op) = (operation.key.clone(), Op::Rmw { change: Default::default() });
    let request = Request { key, op, level: operation.level, timeout_ms: 0 };
    sender_agrees
        && is_ordered(&request.key, cx)
        && proposer(&request, operation.slot, &Members::new(), cx).is_some_and(|it| it != me)
}
