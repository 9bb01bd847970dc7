//! The receiver's audit. It sees the requests, the answers and the stored keys of a transfer, and none of the state that drives them.

use crate::{
    protocol::message::Exchange,
    records::list_end::ListEnd,
    records::tree::{self, POINT_HASH_BITS, RangeSums, Sum},
    time::hlc::Hlc,
};
use alloc::collections::VecDeque;
use bytes::Bytes;

/// Keys in order, each once. They are mostly added and removed in that order, which costs much less here than in a tree.
#[derive(Debug, Default)]
struct SortedKeys(VecDeque<Bytes>);

impl SortedKeys {
    fn insert(&mut self, key: &Bytes) {
        if self.0.back().is_none_or(|last| last < key) {
            self.0.push_back(key.clone());
        } else if let Err(at) = self.0.binary_search(key) {
            self.0.insert(at, key.clone());
        }
    }

    fn remove(&mut self, key: &[u8]) {
        if self.0.front().is_some_and(|first| first == key) {
            self.0.pop_front();
        } else if let Ok(at) = self.0.binary_search_by(|it| it[..].cmp(key)) {
            self.0.remove(at);
        }
    }
}

/// Confirms that pages in key order had no gap, that the last one said "complete", and that all their records are stored.
#[derive(Debug, Default)]
pub(crate) struct PageReceipt {
    /// The cursor of the last request. `None`, the start of the slot, is below all keys.
    requested: Option<Bytes>,
    /// The highest cursor that the sender has named.
    furthest: Option<Bytes>,
    /// Keys of the last page that are not stored yet.
    unstored: SortedKeys,
    has_gap: bool,
    has_ended: bool,
}

impl PageReceipt {
    pub(crate) fn note_request(&mut self, after: Option<&Bytes>) {
        let skips_keys = self.unstored.0.front().is_some_and(|key| Some(key) <= after);
        self.has_gap |= skips_keys || after > self.furthest.as_ref();
        // The other keys will come again.
        self.unstored.0.clear();
        (self.requested, self.has_ended) = (after.cloned(), false);
    }

    pub(crate) fn note_page<'a>(&mut self, keys: impl Iterator<Item = &'a Bytes>, end: &ListEnd<Bytes>) {
        // A sender that has lost its audit starts again, with keys that are stored already.
        keys.filter(|key| Some(*key) > self.requested.as_ref()).for_each(|key| self.unstored.insert(key));
        match end {
            ListEnd::More(last) => self.furthest = self.furthest.take().max(Some(last.clone())),
            ListEnd::Complete => self.has_ended = true,
        }
    }

    /// The record of a key is stored here, or one that includes it.
    pub(crate) fn note_stored(&mut self, key: &[u8]) {
        self.unstored.remove(key);
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended && !self.has_gap && self.unstored.0.is_empty()
    }
}

/// Confirms that a fetch has covered all that differed, whether by sums or by ranges.
#[derive(Debug, Default)]
pub(crate) struct FetchReceipt {
    pages: PageReceipt,
    /// The request that has no answer yet.
    request: Option<Exchange>,
    /// How many hashes are in ranges that were equal or are listed.
    covered_hashes: u64,
}

impl FetchReceipt {
    /// The fetch will skip all sums but `names`. The skipped ones must have the same total at both owners.
    pub(crate) fn note_sums(&mut self, both: [&[Sum]; 2], watermark: Hlc, names: &[u64]) {
        let skipped = |sums| Some(tree::total(sums, watermark).wrapping_sub(tree::total_of(sums, names)?));
        let [own, theirs] = both.map(skipped);
        self.pages.has_gap |= own != theirs;
        self.pages.has_ended = names.is_empty();
    }

    pub(crate) fn note_request(&mut self, request: &Exchange) {
        match request {
            Exchange::Keys { after, .. } => self.pages.note_request(after.as_ref()),
            Exchange::RangeKeys { .. } => {
                self.pages.has_gap |= !core::mem::take(&mut self.pages.unstored).0.is_empty()
            }
            _ => {}
        }
        self.request = Some(request.clone());
    }

    /// `own`: this server's range sums. An answer to an earlier request is ignored.
    pub(crate) fn note_answer(&mut self, answer: &Exchange, own: Option<&RangeSums>) {
        match (&self.request, answer) {
            (Some(Exchange::Keys { .. }), Exchange::KeyList { keys, end, .. }) => {
                self.pages.note_page(keys.iter().map(|(key, _)| key), end);
            }
            (Some(Exchange::Ranges { step: asked, names, .. }), Exchange::RangeSums { step, sums, .. })
                if asked == step =>
            {
                for (&name, &sum) in names.iter().zip(sums) {
                    if own.and_then(|own| own.sum(name)) == Some(sum) {
                        self.covered_hashes += 1 << (POINT_HASH_BITS - name.ilog2());
                    }
                }
            }
            (
                Some(Exchange::RangeKeys { step: asked, spans, .. }),
                Exchange::RangeList { step, keys, end, .. },
            ) if asked == step => {
                keys.iter().for_each(|(key, _)| self.pages.unstored.insert(key));
                let next = if let ListEnd::More(next) = end { *next } else { u32::MAX };
                self.covered_hashes += spans
                    .iter()
                    .map(|span| u64::from(span.to.min(next).saturating_sub(span.from)))
                    .sum::<u64>();
            }
            _ => return,
        }
        self.pages.has_ended |= self.covered_hashes == 1 << POINT_HASH_BITS;
        self.request = None;
    }

    pub(crate) fn note_stored(&mut self, key: &[u8]) {
        self.pages.note_stored(key);
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.pages.is_complete()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeSet;

    #[test]
    fn sorted_keys_are_a_set() {
        let (mut keys, mut known, mut rng) =
            (SortedKeys::default(), BTreeSet::new(), fastrand::Rng::with_seed(1));
        for _ in 0..2_000 {
            let key = Bytes::copy_from_slice(&[rng.u8(..12)]);
            if rng.bool() {
                keys.insert(&key);
                known.insert(key);
            } else {
                keys.remove(&key);
                known.remove(&key);
            }
            assert!(keys.0.iter().eq(&known));
        }
    }
}
