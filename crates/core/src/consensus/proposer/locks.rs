//! The requests that wait at the locks of transactions across slots (rule R127).
//!
//! Requests wait at a lock in their order of arrival, and return to the front of their slot's queue when the key is written. Polling
//! would starve them behind a stream of transactions.

use super::{Paxos, Proposer, large_turns::extend_for_lock};
use crate::{
    changes::transaction::{AttemptId, SEES_LOCKS},
    limits::LOCK_INQUIRY_MS,
    local::replica::{Context, NotedTransactions},
    operations::roles::reaches_majority,
    operations::{OperationKind, Operations, Origin},
    protocol::message::OpId,
    protocol::outbox::Event,
    protocol::request::{Basis, Level, Outcome, Rejected},
    protocol::task::Step,
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// The requests that wait for one key.
#[derive(Debug)]
struct LockQueue {
    holder: AttemptId,
    /// Some may have ended.
    requests: Vec<OpId>,
    /// Monotonic milliseconds.
    since_ms: u64,
}

/// The waiting requests of a shard, by their stored keys. The table of operations limits them.
#[derive(Debug, Default)]
pub(super) struct LockWaiters(BTreeMap<Bytes, LockQueue>);

impl Paxos {
    /// Whether a write waits at a lock. It is safe at any time, but a `SET` aborts the transaction, and an abort restores the value that a
    /// causal write has replaced.
    #[cold]
    pub(crate) fn holds_back(
        &self,
        op: OpId,
        holder: AttemptId,
        operations: &mut Operations,
        cx: &mut Context<'_>,
    ) -> bool {
        // The writes in the line behind this one must not keep out the requests of the transaction.
        let has_room = operations.admits_forwarded();
        let Some(write) = operations.get_mut(op) else { return false };
        let OperationKind::Write(state) = &write.kind else { return false };
        let waits = match &state.basis {
            Basis::Causal(token) => {
                let is_decidable = |slot| reaches_majority(slot, Level::MAJORITY, cx).is_ok();
                !token.seen.is_empty() && is_decidable(write.slot) && is_decidable(holder.primary)
            }
            _ => write.level.strict && has_room,
        };
        if !waits {
            return false;
        }
        extend_for_lock(write, self.large.has_slot(write.slot), cx);
        if cx.now.mono_ms >= write.began_ms + LOCK_INQUIRY_MS {
            NotedTransactions::inquire(holder, [write.key.clone()].into(), cx);
        }
        // The write needs the rest of its time for itself.
        2 * cx.now.mono_ms < write.began_ms + write.deadline_ms
    }
}

impl Proposer<'_> {
    /// A request has left the queue of its slot, because a key is locked.
    #[cold]
    pub(super) fn wait_at_lock(&mut self, op: OpId, key: Bytes, holder: AttemptId, cx: &mut Context<'_>) {
        if !self.operations.set_aside(op) {
            return self.end_request(op, Outcome::Rejected(Rejected::Overloaded), cx);
        }
        let operation = self.operations.in_flight(op);
        // Each prepare of a dead coordinator would lock the key in its turn, until an owner aborts it.
        if let Origin::Peer(coordinator, ..) = operation.origin
            && operation.kind.request().begins_with(SEES_LOCKS)
            && !cx.liveness.is_live_since(coordinator, operation.began_ms)
        {
            return self.end_request(op, Outcome::Rejected(Rejected::NotReady), cx);
        }
        if !core::mem::replace(&mut operation.kind.rmw().has_met_lock, true) {
            cx.out.events.push(Event::LockWait);
        }
        extend_for_lock(operation, self.paxos.large.has_slot(operation.slot), cx);
        let new = || LockQueue { holder, requests: Vec::new(), since_ms: cx.now.mono_ms };
        self.paxos.waiters.0.entry(key).or_insert_with(new).requests.push(op);
    }

    /// This server has decided a write of the key.
    #[inline]
    pub(super) fn wake_at_lock(&mut self, key: &Bytes, cx: &mut Context<'_>) {
        if !self.paxos.waiters.0.is_empty()
            && let Some(queue) = self.paxos.waiters.0.remove(key)
        {
            self.queue(Slot::of(key)).woken.extend(queue.requests);
            cx.queue_step(Step::NextBatch(Slot::of(key)));
        }
    }

    /// Time passed. A lock may have ended at another proposer, or its transaction may have left it behind.
    pub(super) fn tick_waiters(&mut self, cx: &mut Context<'_>) {
        let mut overdue = BTreeMap::<AttemptId, Vec<Bytes>>::new();
        for (key, queue) in &self.paxos.waiters.0 {
            if queue.since_ms + LOCK_INQUIRY_MS <= cx.now.mono_ms {
                overdue.entry(queue.holder).or_default().push(key.clone());
            }
        }
        for (holder, keys) in overdue {
            keys.iter().for_each(|key| self.wake_at_lock(key, cx));
            NotedTransactions::inquire(holder, keys, cx);
        }
    }
}
