//! The turns of large changes (rule R58).
//!
//! A shard runs one large change at a time, which bounds their memory. While a change waits or runs, its slot is reserved, and the
//! deadlines of the slot's requests are extended.

use super::votes::send;
use crate::{
    base::ids::MemberNumber,
    base::small_map::SmallMap,
    limits::{
        ANSWER_MS, EXTENDED_TIMEOUT_MS, LARGE_EXTENSION_MS, LARGE_WAIT_MS, LOCK_INQUIRY_MS, LOCK_WAIT_MS,
        MAX_TIMEOUT_MS, RESERVATION_MS,
    },
    local::replica::Context,
    operations::roles::reserved_for,
    operations::{Operation, OperationKind, Operations, Origin},
    protocol::message::{BatchRequest, OpId},
    protocol::task::Members,
    records::slot::Slot,
    records::storage::Refusal,
};
use alloc::{collections::VecDeque, vec::Vec};

/// A large change that waits or runs.
#[derive(Debug)]
struct Turn {
    slot: Slot,
    op: OpId,
    /// Monotonic milliseconds.
    began_ms: u64,
    /// When the reservation is renewed, in monotonic milliseconds.
    renews_ms: u64,
    /// The servers that were told of the reservation, this one included.
    notified: Members,
}

/// The large changes of a shard, at most one for each slot. The first one may run.
#[derive(Debug, Default)]
pub(super) struct LargeTurns(VecDeque<Turn>);

impl LargeTurns {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each change with its slot.
    pub(super) fn all(&self) -> Vec<(Slot, OpId)> {
        self.0.iter().map(|turn| (turn.slot, turn.op)).collect()
    }

    pub(super) fn has(&self, op: OpId) -> bool {
        self.0.iter().any(|turn| turn.op == op)
    }

    pub(super) fn has_slot(&self, slot: Slot) -> bool {
        self.0.iter().any(|turn| turn.slot == slot)
    }

    fn take(&mut self, slot: Slot) -> Option<Turn> {
        self.0.remove(self.0.iter().position(|turn| turn.slot == slot)?)
    }

    /// The first request of a slot is large. It waits behind the other large changes.
    pub(super) fn push(&mut self, slot: Slot, op: OpId, cx: &Context<'_>) {
        // Other servers must not mistake the long steps of the owners for failures either.
        let owners = cx.counted_owners(slot);
        let all =
            || owners.iter().copied().chain(cx.liveness.linked().filter(|it| !owners.contains(it))).collect();
        let notified = self.take(slot).map_or_else(all, |it| it.notified);
        self.0.push_back(Turn { slot, op, began_ms: cx.now.mono_ms, renews_ms: 0, notified });
    }

    /// Whether a large change may run now. Not in the step that has reserved its slot: the messages leave only after that step.
    pub(super) fn may_run(&self, op: OpId, cx: &Context<'_>) -> bool {
        self.0.front().is_some_and(|turn| {
            turn.op == op
                && turn.began_ms < cx.now.mono_ms
                && reserved_for(turn.slot, cx).is_none_or(|holder| holder == cx.config.me)
                && cx.storage().admits() != Err(Refusal::Backlog)
        })
    }

    /// A change that waits for the large changes of another proposer lets those of other slots pass.
    pub(super) fn yield_to_rival(&mut self, slot: Slot, cx: &Context<'_>) {
        if self.0.front().is_some_and(|turn| turn.slot == slot)
            && reserved_for(slot, cx).is_some_and(|it| it != cx.config.me)
        {
            self.0.rotate_left(1);
        }
    }

    /// The change of a slot is done.
    pub(super) fn end(&mut self, slot: Slot, cx: &mut Context<'_>) {
        for member in self.take(slot).into_iter().flat_map(|turn| turn.notified) {
            notify(member, slot, BatchRequest::Reserve { is_active: false, extended: Vec::new() }, cx);
        }
    }

    /// Extends the deadlines of the requests of a slot, and renews its reservation, as far as that is due.
    pub(super) fn renew(
        &mut self,
        slot: Slot,
        requests: &[OpId],
        operations: &mut Operations,
        cx: &mut Context<'_>,
    ) {
        let Some(turn) = self.0.iter_mut().find(|turn| turn.slot == slot) else { return };
        let (now_ms, mut notices) = (cx.now.mono_ms, SmallMap::<MemberNumber, Vec<OpId>>::new());
        if turn.renews_ms <= now_ms {
            turn.renews_ms = now_ms + RESERVATION_MS / 5;
            notices.extend(turn.notified.iter().map(|member| (*member, Vec::new())));
        }
        for op in requests {
            let Some(operation) = operations.get_mut(*op).filter(|it| needs_extension(it, now_ms)) else {
                continue;
            };
            operation.deadline_ms = now_ms + LARGE_EXTENSION_MS;
            if let Origin::Peer(member, theirs, _) = operation.origin {
                notices.entry(member).or_default().push(theirs);
            }
        }
        for (member, extended) in notices {
            if !turn.notified.contains(&member) {
                turn.notified.push(member);
            }
            notify(member, slot, BatchRequest::Reserve { is_active: true, extended }, cx);
        }
    }
}

/// Gives a request that has waited for a transaction for a while the time to outlast a large one. `is_reserved`: this server has a large
/// change in the slot.
pub(super) fn extend_for_lock(operation: &mut Operation, is_reserved: bool, cx: &mut Context<'_>) {
    let has_waited = cx.now.mono_ms >= operation.began_ms + LOCK_INQUIRY_MS;
    let timeout_ms = operation.deadline_ms.saturating_sub(operation.began_ms);
    if has_waited && is_extendable(operation) && (EXTENDED_TIMEOUT_MS..LOCK_WAIT_MS).contains(&timeout_ms) {
        operation.deadline_ms = cx.now.mono_ms + LOCK_WAIT_MS;
        if let Origin::Peer(member, theirs, slot) = operation.origin {
            notify(
                member,
                slot,
                BatchRequest::Reserve { is_active: is_reserved, extended: [theirs].into() },
                cx,
            );
        }
    }
}

fn notify(member: MemberNumber, slot: Slot, request: BatchRequest, cx: &mut Context<'_>) {
    if member == cx.config.me || cx.liveness.is_up(member) {
        send(&[member], (slot, 0), request, cx);
    }
}

fn is_extendable(operation: &Operation) -> bool {
    !matches!(operation.origin, Origin::Client(ticket) if ticket.has_fixed_deadline())
}

fn needs_extension(operation: &Operation, now_ms: u64) -> bool {
    let OperationKind::Rmw(rmw) = &operation.kind else { return false };
    let most_ms = if rmw.is_proposed { MAX_TIMEOUT_MS - LARGE_EXTENSION_MS } else { LARGE_WAIT_MS };
    // A server that has forwarded the request must hear of the extension before it gives up.
    (now_ms + 1..now_ms + LARGE_EXTENSION_MS * 3 / 4).contains(&operation.deadline_ms)
        && is_extendable(operation)
        && operation.deadline_ms - operation.began_ms >= EXTENDED_TIMEOUT_MS
        && now_ms - operation.began_ms <= most_ms
}

/// A proposer has extended the deadlines of requests that this server has forwarded to it.
pub(super) fn extend_forwarded(
    proposer: MemberNumber,
    extended: &[OpId],
    operations: &mut Operations,
    cx: &Context<'_>,
) {
    for op in extended {
        if let Some(operation) =
            operations.expand_mut(*op).filter(|it| it.waits_for(proposer) && is_extendable(it))
            // A refused request is sent again, and its proposer then counts from the start.
            && cx.now.mono_ms - operation.began_ms <= MAX_TIMEOUT_MS
        {
            operation.deadline_ms =
                operation.deadline_ms.max(cx.now.mono_ms + LARGE_EXTENSION_MS + ANSWER_MS);
        }
    }
}
