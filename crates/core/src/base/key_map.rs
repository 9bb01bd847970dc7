//! A hash table by key, whose entries come and go with each request.
//!
//! A bucket names at most one entry, and the entries lie close together, so that a lookup visits little memory. Keys whose bucket is taken
//! overflow into one tree. So keys that collide cost no more than in a tree, and the hash needs no secret.

use crate::limits::{ALL_OPERATIONS, OPERATIONS};
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;

/// The number of buckets, as a power of two.
const BUCKET_BITS: u32 = 12;

const _: () = assert!(
    ALL_OPERATIONS + OPERATIONS <= u16::MAX as usize,
    "each key in a table has an operation, or is one of few hot keys"
);

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    /// The position of the entry plus one, or 0.
    entry: u16,
    /// How many keys of the bucket are in the tree.
    overflowed: u16,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct KeyMap<V> {
    buckets: Vec<Bucket>,
    entries: Vec<Option<(Bytes, V)>>,
    /// The positions of the empty entries.
    free: Vec<u16>,
    overflow: BTreeMap<Bytes, V>,
}

impl<V> Default for KeyMap<V> {
    fn default() -> KeyMap<V> {
        let buckets = vec![Bucket::default(); 1 << BUCKET_BITS];
        KeyMap { buckets, entries: Vec::new(), free: Vec::new(), overflow: BTreeMap::new() }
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
    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.free.len() + self.overflow.len()
    }

    /// The position of a bucket's entry, if that has this key.
    #[inline]
    fn position(&self, bucket: Bucket, key: &[u8]) -> Option<usize> {
        let at = usize::from(bucket.entry).checked_sub(1)?;
        self.entries[at].as_ref().is_some_and(|(own, _)| own == key).then_some(at)
    }

    #[inline(always)]
    pub(crate) fn get(&self, key: &[u8]) -> Option<&V> {
        if self.len() == 0 { None } else { self.find(key) }
    }

    #[inline]
    fn find(&self, key: &[u8]) -> Option<&V> {
        let bucket = self.buckets[bucket(key)];
        match self.position(bucket, key) {
            Some(at) => self.entries[at].as_ref().map(|(_, value)| value),
            None if bucket.overflowed > 0 => self.overflow.get(key),
            None => None,
        }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, key: &[u8]) -> Option<&mut V> {
        let bucket = self.buckets[bucket(key)];
        match self.position(bucket, key) {
            Some(at) => self.entries[at].as_mut().map(|(_, value)| value),
            None if bucket.overflowed > 0 => self.overflow.get_mut(key),
            None => None,
        }
    }

    /// Adds the entry of a key that has none.
    #[inline]
    pub(crate) fn insert_new(&mut self, key: Bytes, value: V) {
        let bucket = &mut self.buckets[bucket(&key)];
        if bucket.entry != 0 {
            bucket.overflowed += 1;
            self.overflow.insert(key, value);
            return;
        }
        let at = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            (self.entries.len() - 1) as u16
        });
        self.entries[usize::from(at)] = Some((key, value));
        bucket.entry = at + 1;
    }

    #[inline]
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let number = bucket(key);
        let (position, bucket) = (self.position(self.buckets[number], key), &mut self.buckets[number]);
        match position {
            Some(at) => {
                bucket.entry = 0;
                self.free.push(at as u16);
                self.entries[at].take().map(|(_, value)| value)
            }
            None if bucket.overflowed > 0 => self.overflow.remove(key).inspect(|_| bucket.overflowed -= 1),
            None => None,
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Bytes, &V)> {
        self.entries.iter().flatten().map(|(key, value)| (key, value)).chain(&self.overflow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    #[test]
    fn the_table_agrees_with_a_tree_also_for_keys_that_collide() {
        let keys = (0u32..).map(|number| Bytes::from(format!("{number}"))).filter(|key| bucket(key) < 4);
        let (keys, mut rng) = (Vec::from_iter(keys.take(16)), fastrand::Rng::with_seed(1));
        let (mut table, mut tree) = (KeyMap::default(), BTreeMap::new());
        for step in 0..5_000 {
            let key = &keys[rng.usize(..keys.len())];
            assert_eq!(table.remove(key), tree.remove(key));
            if rng.bool() {
                table.insert_new(key.clone(), step);
                tree.insert(key.clone(), step);
            }
            assert!(keys.iter().all(|key| table.get(key) == tree.get(key)) && table.len() == tree.len());
        }
    }

    #[test]
    fn numbered_keys_spread_over_the_buckets() {
        for width in [4, 12, 20] {
            let mut map = KeyMap::default();
            (0..512).for_each(|number| map.insert_new(format!("key:{number:0width$}").into(), number));
            assert!(map.overflow.len() <= 64, "{width}: {}", map.overflow.len());
        }
    }
}
