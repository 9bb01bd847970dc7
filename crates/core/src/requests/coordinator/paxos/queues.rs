//! The queues in which the requests of a key wait for each other.

use crate::base::key_map::KeyMap;
use crate::{protocol::message::OpId, requests::coordinator::operation::Operations};
use alloc::collections::VecDeque;
use bytes::Bytes;

/// The requests of one key. A single request needs no allocation.
#[derive(Debug)]
struct Queue {
    first: OpId,
    rest: VecDeque<OpId>,
}

/// The requests of each key, in order of arrival. The first is in progress. The limit on operations bounds the queues.
#[derive(Debug, Default)]
pub(super) struct RmwQueues(KeyMap<Queue>);

impl RmwQueues {
    /// Appends a request. Returns whether it is the first of its key.
    pub(super) fn push(&mut self, key: Bytes, op: OpId) -> bool {
        if let Some(queue) = self.0.get_mut(&key) {
            queue.rest.push_back(op);
            return false;
        }
        self.0.insert_new(key, Queue { first: op, rest: VecDeque::new() });
        true
    }

    /// Puts a request before the others of its key, none of which has begun.
    pub(super) fn push_front(&mut self, key: Bytes, op: OpId) {
        match self.0.get_mut(&key) {
            Some(queue) => queue.rest.push_front(core::mem::replace(&mut queue.first, op)),
            None => _ = self.push(key, op),
        }
    }

    /// Removes a request. Returns how many requests of the key are left.
    pub(super) fn remove(&mut self, key: &Bytes, op: OpId) -> usize {
        let Some(queue) = self.0.get_mut(key) else { return 0 };
        if queue.first == op {
            let Some(next) = queue.rest.pop_front() else {
                self.0.remove(key);
                return 0;
            };
            queue.first = next;
        } else if let Some(at) = queue.rest.iter().position(|other| *other == op) {
            queue.rest.remove(at);
        }
        1 + queue.rest.len()
    }

    /// The request of a key that is in progress.
    #[inline]
    pub(super) fn first(&self, key: &[u8]) -> Option<OpId> {
        self.0.get(key).map(|queue| queue.first)
    }

    /// The requests of a key, in order.
    pub(super) fn iter(&self, key: &[u8]) -> impl Iterator<Item = OpId> {
        self.0
            .get(key)
            .into_iter()
            .flat_map(|queue| core::iter::once(queue.first).chain(queue.rest.iter().copied()))
    }

    /// A request that stayed in its queue after its end would block the key for ever.
    pub(super) fn check_invariants(&self, operations: &Operations) {
        for key in self.0.keys() {
            let is_open = |op| operations.get(op).is_some_and(|operation| operation.key == key);
            assert!(self.iter(key).all(is_open), "a read-modify-write leaves its queue when it ends");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_keep_their_order_when_others_leave() {
        let (mut queues, key) = (RmwQueues::default(), Bytes::from_static(b"k"));
        assert_eq!([1, 2, 3, 4].map(|op| queues.push(key.clone(), OpId(op))), [true, false, false, false]);
        assert_eq!([3, 1, 9].map(|op| queues.remove(&key, OpId(op))), [3, 2, 2]);
        assert!(queues.iter(&key).eq([OpId(2), OpId(4)]));
        assert_eq!([4, 2, 2].map(|op| queues.remove(&key, OpId(op))), [1, 0, 0]);
        assert_eq!((queues.first(&key), queues.0.len()), (None, 0));
    }
}
