//! Queues for the writes of one key from one source that are forwarded or waiting (rule R41). This module only keeps their order; `order`
//! sends them.
//!
//! Several writes may be in flight to the same server, because a link keeps their order. If that server *hands back* (refuses) a write,
//! nothing more is sent until it has answered all writes. Then the refused writes are resent in order. A refused write that a later write
//! has overtaken must be rejected.

use crate::{
    base::ids::MemberNumber,
    base::key_map::KeyMap,
    limits::LARGE_MESSAGE_BYTES,
    operations::{Again, OperationKind, Operations, Origin, QueueId},
    protocol::message::OpId,
    records::slot::Slot,
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// A write that was sent.
#[derive(Debug)]
struct Sent {
    op: OpId,
    /// The message may be so large that smaller messages overtake it.
    is_large: bool,
    /// The server has handed the write back without applying it.
    is_handed_back: bool,
    /// A later write may have taken effect.
    is_overtaken: bool,
}

/// The forwarded and the waiting writes of one key from one source, in order.
#[derive(Debug, Default)]
pub(super) struct Queue {
    sent: VecDeque<Sent>,
    /// The server that has the sent writes.
    to: Option<MemberNumber>,
    /// How many of the sent writes are large.
    large: usize,
    /// How many of the sent writes are handed back.
    handed_back: usize,
    /// Unsent writes. They are later than all sent ones.
    waiting: VecDeque<OpId>,
    /// Nothing is sent before the next tick.
    is_paused: bool,
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.sent.is_empty() && self.waiting.is_empty()
    }

    /// Whether no write is in flight to another server.
    pub(super) fn is_idle(&self) -> bool {
        self.sent.is_empty()
    }

    /// The write that goes next, unless the queue is paused.
    pub(super) fn next(&self) -> Option<OpId> {
        if self.is_paused { None } else { self.waiting.front().copied() }
    }

    pub(super) fn push(&mut self, op: OpId) {
        self.waiting.push_back(op);
    }

    /// Adds a write that arrived before all waiting writes.
    pub(super) fn push_front(&mut self, op: OpId) {
        self.waiting.push_front(op);
    }

    /// Notes that the next write is sent, with this many bytes of key and value. False: it could overtake an earlier
    /// one, and must wait.
    pub(super) fn send(&mut self, to: MemberNumber, bytes: usize) -> bool {
        let follows = self.to == Some(to)
            && self.handed_back == 0
            && (self.large == 0 || bytes >= LARGE_MESSAGE_BYTES.get());
        if !self.sent.is_empty() && !follows {
            return false;
        }
        let op = self.waiting.pop_front().expect("the caller has found the next write");
        // Half the limit leaves a margin for the rest of the message, which is much smaller than that.
        let is_large = bytes >= LARGE_MESSAGE_BYTES.get() / 2;
        self.large += usize::from(is_large);
        self.to = Some(to);
        self.sent.push_back(Sent { op, is_large, is_handed_back: false, is_overtaken: false });
        true
    }

    /// The server has not applied a write, whose id changes to `renamed`. Returns false if a later write has overtaken it.
    fn hand_back(&mut self, op: OpId, renamed: OpId) -> bool {
        let Some(sent) = self.sent.iter_mut().find(|sent| sent.op == op) else { return true };
        sent.op = renamed;
        if sent.is_overtaken {
            return false;
        }
        sent.is_handed_back = true;
        self.handed_back += 1;
        self.requeue_handed_back();
        true
    }

    /// Removes a write. If it may have taken effect, returns the earlier writes that were handed back: these must be rejected.
    pub(super) fn remove(&mut self, op: OpId, may_be_applied: bool) -> Vec<OpId> {
        let Some(at) = self.sent.iter().position(|sent| sent.op == op) else {
            if let Some(at) = self.waiting.iter().position(|other| *other == op) {
                self.waiting.remove(at);
            }
            return Vec::new();
        };
        let mut overtaken = Vec::new();
        for earlier in self.sent.iter_mut().take(at).filter(|earlier| may_be_applied && !earlier.is_overtaken)
        {
            earlier.is_overtaken = true;
            if earlier.is_handed_back {
                overtaken.push(earlier.op);
            }
        }
        if let Some(sent) = self.sent.remove(at) {
            self.large -= usize::from(sent.is_large);
            self.handed_back -= usize::from(sent.is_handed_back);
        }
        self.requeue_handed_back();
        overtaken
    }

    /// Once all sent writes are handed back, moves them to the front of the waiting writes.
    fn requeue_handed_back(&mut self) {
        if self.handed_back == self.sent.len() {
            self.sent.drain(..).rev().for_each(|sent| self.waiting.push_front(sent.op));
            (self.handed_back, self.large) = (0, 0);
        }
    }
}

/// The queues of a shard. Each queued write is an operation, so the limit on operations bounds the queues.
#[derive(Debug, Default)]
pub(super) struct Queues {
    queues: BTreeMap<QueueId, Queue>,
    /// Most queues consist of one small write of a client that has been sent. They have this short form, with the receiver, until anything but its acknowledgement happens.
    sole: KeyMap<(OpId, MemberNumber)>,
}

impl Queues {
    /// Whether earlier writes of this key from this origin are queued.
    #[inline]
    pub(super) fn has(&self, origin: &Origin, slot: Slot, key: &Bytes) -> bool {
        !self.queues.is_empty() && self.queues.contains_key(&(slot, key.clone(), origin.peer()))
            || self.sole.len() > 0 && origin.peer().is_none() && self.sole.get(key).is_some()
    }

    /// Notes that a small write of a client is sent, whose key has no queue.
    pub(super) fn begin_sole(&mut self, key: Bytes, op: OpId, to: MemberNumber) {
        self.sole.insert_new(key, (op, to));
    }

    /// Removes a queue that still has its short form. False: nothing has changed.
    pub(super) fn end_sole(&mut self, key: &[u8], op: OpId) -> bool {
        self.sole.get(key).is_some_and(|(sole, _)| *sole == op) && self.sole.remove(key).is_some()
    }

    /// Converts this queue from its short form, if it has that. Returns all general queues.
    fn expanded(&mut self, id: &QueueId) -> &mut BTreeMap<QueueId, Queue> {
        if id.2.is_none()
            && let Some((op, to)) = self.sole.remove(&id.1)
        {
            let queue = self.queues.entry(id.clone()).or_default();
            queue.push(op);
            queue.send(to, 0);
        }
        &mut self.queues
    }

    /// A queue, which is created if it does not exist.
    pub(super) fn entry(&mut self, id: &QueueId) -> &mut Queue {
        self.expanded(id).entry(id.clone()).or_default()
    }

    /// Removes a queue until [`Queues::put_back`].
    pub(super) fn take(&mut self, id: &QueueId) -> Option<Queue> {
        self.expanded(id).remove(id)
    }

    /// Keeps a queue unless it is empty.
    pub(super) fn put_back(&mut self, id: &QueueId, queue: Queue) {
        if !queue.is_empty() {
            self.queues.insert(id.clone(), queue);
        }
    }

    /// The server that had a write has not applied it. False: a later write has overtaken it.
    pub(super) fn hand_back(&mut self, id: &QueueId, op: OpId, renamed: OpId, again: Again) -> bool {
        let Some(queue) = self.expanded(id).get_mut(id) else { return true };
        queue.is_paused |= again == Again::Soon;
        queue.hand_back(op, renamed)
    }

    /// Removes a write that has ended. Also removes and returns the writes that it may have overtaken.
    pub(super) fn remove(&mut self, id: &QueueId, op: OpId, may_be_applied: bool) -> Vec<OpId> {
        let Some(queue) = self.expanded(id).get_mut(id) else { return Vec::new() };
        let overtaken = queue.remove(op, may_be_applied);
        overtaken.iter().for_each(|op| _ = queue.remove(*op, false));
        overtaken
    }

    /// Ends all pauses. Returns the queues in which writes wait.
    pub(super) fn resume(&mut self) -> Vec<QueueId> {
        self.queues.values_mut().for_each(|queue| queue.is_paused = false);
        self.queues.iter().filter(|(_, queue)| queue.next().is_some()).map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn check_invariants(&self, operations: &Operations) {
        for (_, (op, _)) in self.sole.iter() {
            let id = operations.get(*op).expect("a write leaves its queue when it ends").queue();
            assert!(!self.queues.contains_key(&id), "a queue has one form");
        }
        for (id, queue) in &self.queues {
            let sent = || queue.sent.iter();
            assert_eq!(queue.large, sent().filter(|it| it.is_large).count(), "large writes are counted");
            assert_eq!(
                queue.handed_back,
                sent().filter(|it| it.is_handed_back).count(),
                "refusals are counted"
            );
            assert!(queue.is_idle() || queue.handed_back < queue.sent.len(), "refused writes are sent again");
            for op in sent().map(|it| it.op).chain(queue.waiting.iter().copied()) {
                let operation = operations.get(op).expect("a write leaves its queue when it ends");
                assert!(matches!(operation.kind, OperationKind::Forward(_)), "a queued write is not minted");
                assert_eq!(operation.queue(), *id, "a write is in the queue of its key and source");
            }
        }
    }
}
