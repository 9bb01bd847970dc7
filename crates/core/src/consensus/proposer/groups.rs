//! The whole transactions that wait at the proposer of their primary key (rule R129). Those that arrive while a group runs form the next one.

use super::{
    delay::CommitDelay,
    large_turns::{LargeTurns, extend_for_lock},
};
use crate::{
    changes::transaction::Duty,
    limits::GROUP_TRANSACTIONS,
    local::replica::Context,
    operations::Operations,
    operations::rmw::{RmwRequest, RmwResult},
    protocol::message::OpId,
    protocol::outbox::Action,
    protocol::request::Acks,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// The transactions of one primary key.
#[derive(Debug, Default)]
struct GroupQueue {
    running: Vec<OpId>,
    waiting: VecDeque<OpId>,
    /// Without it, the clients would form two groups that take turns.
    delay: CommitDelay,
    /// When the running group began, in monotonic milliseconds.
    began_ms: u64,
}

impl GroupQueue {
    /// Begins the next group if that is due. False: the queue is empty.
    fn advance(&mut self, key: &Bytes, operations: &mut Operations, cx: &mut Context<'_>) -> bool {
        if !self.running.is_empty() || self.delay.is_active() {
            return true;
        }
        let mut transactions = Vec::new();
        while transactions.len() < GROUP_TRANSACTIONS.get()
            && let Some(op) = self.waiting.pop_front()
        {
            if let Some(operation) = operations.get_mut(op).filter(|it| !it.is_late(cx.now.mono_ms))
                && let rmw = operation.kind.rmw()
                && let RmwRequest::Apply(transaction) = &rmw.request
            {
                transactions.push(transaction.clone());
                rmw.is_proposed = true;
                self.running.push(op);
            }
        }
        self.began_ms = cx.now.mono_ms;
        if !transactions.is_empty() {
            cx.out.actions.push(Action::Run(Duty::Group(key.clone(), transactions)));
        }
        !self.running.is_empty()
    }
}

/// The queues of a shard, by their stored keys. The limit on operations bounds them.
#[derive(Debug, Default)]
pub(crate) struct Groups(BTreeMap<Bytes, GroupQueue>);

impl Groups {
    /// A transaction has arrived.
    pub(super) fn join(&mut self, op: OpId, operations: &mut Operations, cx: &mut Context<'_>) {
        let key = operations.in_flight(op).key.clone();
        let queue = self.0.entry(key.clone()).or_default();
        queue.waiting.push_back(op);
        queue.delay.note_request();
        queue.advance(&key, operations, cx);
    }

    /// A group has ended, with a reply for each transaction. Without one, its outcome is unknown.
    pub(crate) fn end(
        &mut self,
        key: &Bytes,
        replies: Vec<Bytes>,
        operations: &mut Operations,
        cx: &mut Context<'_>,
    ) {
        let Some(queue) = self.0.get_mut(key) else { return };
        queue.delay.begin(queue.running.len(), cx.now.mono_ms - queue.began_ms);
        let mut replies = replies.into_iter();
        for op in core::mem::take(&mut queue.running) {
            let result = replies.next().map_or(RmwResult::Unclear, RmwResult::Reply);
            if let Some(operation) = operations.remove(op)
                && let Some(outcome) = result.into_outcome(operation.receipt(Acks::new()))
            {
                operation.origin.reply(outcome, cx);
            }
        }
        if !queue.advance(key, operations, cx) {
            self.0.remove(key);
        }
    }

    /// Time passed: ends the delays, and lets the transactions outlast a group that waits at a lock.
    pub(super) fn tick(&mut self, large: &LargeTurns, operations: &mut Operations, cx: &mut Context<'_>) {
        self.0.retain(|key, queue| {
            for op in queue.running.iter().chain(&queue.waiting) {
                if let Some(operation) = operations.get_mut(*op) {
                    extend_for_lock(operation, large.has_slot(operation.slot), cx);
                }
            }
            queue.delay.time_out();
            queue.advance(key, operations, cx)
        });
    }
}
