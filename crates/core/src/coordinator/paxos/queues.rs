//! The proposer's tables by key, and the queues in which the requests of a key wait for each other.

use crate::message::OpId;
use alloc::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    vec::Vec,
};
use bytes::Bytes;

/// The number of buckets of a [`KeyMap`], as a power of two.
const BUCKET_BITS: u32 = 8;

/// A hash table whose buckets are trees. So keys that collide cost no more than in one tree, and the hash needs no secret.
#[derive(Debug)]
pub(super) struct KeyMap<V> {
    buckets: Vec<BTreeMap<Bytes, V>>,
    len: usize,
}

impl<V> Default for KeyMap<V> {
    fn default() -> KeyMap<V> {
        KeyMap { buckets: (0..1 << BUCKET_BITS).map(|_| BTreeMap::new()).collect(), len: 0 }
    }
}

/// The bucket of a key.
#[inline]
fn bucket(key: &[u8]) -> usize {
    let mix = |hash: u64, word: u64| (hash.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let (words, rest) = key.as_chunks::<8>();
    let hash = words.iter().map(|word| u64::from_le_bytes(*word)).fold(0, mix);
    let last = rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte));
    (mix(hash, last) >> (u64::BITS - BUCKET_BITS)) as usize
}

impl<V> KeyMap<V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        if self.len == 0 { None } else { self.buckets[bucket(key)].get(key) }
    }

    pub(super) fn insert(&mut self, key: Bytes, value: V) {
        self.len += usize::from(self.buckets[bucket(&key)].insert(key, value).is_none());
    }

    #[inline]
    pub(super) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let value = if self.len == 0 { None } else { self.buckets[bucket(key)].remove(key) }?;
        self.len -= 1;
        Some(value)
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&V) -> bool) {
        self.buckets.iter_mut().for_each(|bucket| bucket.retain(|_, value| stays(value)));
        self.len = self.buckets.iter().map(BTreeMap::len).sum();
    }
}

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
        match self.0.buckets[bucket(&key)].entry(key) {
            Entry::Occupied(queue) => {
                queue.into_mut().rest.push_back(op);
                false
            }
            Entry::Vacant(place) => {
                place.insert(Queue { first: op, rest: VecDeque::new() });
                self.0.len += 1;
                true
            }
        }
    }

    /// Removes a request. Returns how many requests of the key are left.
    pub(super) fn remove(&mut self, key: &Bytes, op: OpId) -> usize {
        let Entry::Occupied(mut entry) = self.0.buckets[bucket(key)].entry(key.clone()) else { return 0 };
        let queue = entry.get_mut();
        if queue.first == op {
            let Some(next) = queue.rest.pop_front() else {
                entry.remove();
                self.0.len -= 1;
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    #[test]
    fn requests_keep_their_order_when_others_leave() {
        let (mut queues, key) = (RmwQueues::default(), Bytes::from_static(b"k"));
        assert_eq!([1, 2, 3, 4].map(|op| queues.push(key.clone(), OpId(op))), [true, false, false, false]);
        assert_eq!([3, 1, 9].map(|op| queues.remove(&key, OpId(op))), [3, 2, 2]);
        assert!(queues.iter(&key).eq([OpId(2), OpId(4)]));
        assert_eq!([4, 2, 2].map(|op| queues.remove(&key, OpId(op))), [1, 0, 0]);
        assert_eq!((queues.first(&key), queues.0.len()), (None, 0));
    }

    #[test]
    fn numbered_keys_spread_over_the_buckets() {
        for width in [4, 12, 20] {
            let mut map = KeyMap::default();
            (0..1_024).for_each(|number| map.insert(format!("key:{number:0width$}").into(), number));
            assert!(map.buckets.iter().all(|bucket| bucket.len() <= 16), "{width}");
            map.retain(|number| number % 2 == 0);
            assert_eq!(map.len(), 512);
        }
    }
}
