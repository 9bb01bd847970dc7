//! The receiver's audit. It sees the questions, the answers and the stored keys of a transfer, and none of the state that drives them.

use crate::{
    protocol::message::{Answer, Filter, Question},
    records::list_end::ListEnd,
    records::tree::{self, POINT_HASH_BITS, RangeSums, Sum},
    time::hlc::Hlc,
};
use alloc::{collections::VecDeque, vec::Vec};
use bytes::Bytes;

const ALL_HASHES: u64 = 1 << POINT_HASH_BITS;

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

/// Confirms that a fetch has covered all that differed, that its pages had no gap, and that all their records are stored.
#[derive(Debug, Default)]
pub(crate) struct Receipt {
    /// The names in the last question for range sums.
    ranges: Vec<u32>,
    /// The filter and the cursor of the last question for a page, unless that was for single keys.
    pull: Option<(Filter, Option<Bytes>)>,
    awaits_page: bool,
    /// The end of its page.
    end: Option<ListEnd<Bytes>>,
    /// Keys of that page that are not stored yet.
    unstored: SortedKeys,
    /// How many hashes are in ranges that were equal, or in filters before the last one.
    covered_hashes: u64,
    /// The skipped sums do not have the same total at both owners.
    skips_difference: bool,
    has_gap: bool,
}

impl Receipt {
    /// The fetch may skip all sums but `names`.
    pub(crate) fn note_sums(&mut self, both: [&[Sum]; 2], watermark: Hlc, names: &[u64]) {
        let skipped = |sums| Some(tree::total(sums, watermark).wrapping_sub(tree::total_of(sums, names)?));
        let [own, theirs] = both.map(skipped);
        self.skips_difference = own != theirs;
        self.covered_hashes = if names.is_empty() { ALL_HASHES } else { 0 };
    }

    pub(crate) fn note_question(&mut self, question: &Question) {
        self.awaits_page = false;
        match question {
            Question::Ranges(names) => self.ranges.clone_from(names),
            Question::Pull(pull) if !matches!(pull.filter, Filter::Keys(_)) => {
                let next = Some((pull.filter.clone(), pull.after.clone()));
                if next != self.pull {
                    let is_continued = self.pull.as_ref().is_some_and(|(filter, _)| *filter == pull.filter);
                    let follows = match &self.end {
                        Some(ListEnd::More(last)) => is_continued && pull.after.as_ref() == Some(last),
                        Some(ListEnd::Complete) => pull.after.is_none(),
                        None => self.pull.is_none() && pull.after.is_none(),
                    };
                    self.has_gap |= !follows || !self.unstored.0.is_empty();
                    self.covered_hashes += self.completed_hashes();
                }
                // The keys of a repeated page come again.
                self.unstored.0.clear();
                (self.pull, self.end, self.awaits_page) = (next, None, true);
            }
            _ => {}
        }
    }

    /// `own`: this server's range sums.
    pub(crate) fn note_answer(&mut self, answer: &Answer, own: Option<&RangeSums>) {
        match answer {
            Answer::Ranges { sums, .. } => {
                for (&name, &sum) in self.ranges.iter().zip(sums) {
                    if own.and_then(|own| own.sum(name)) == Some(sum) {
                        self.covered_hashes += ALL_HASHES >> name.ilog2();
                    }
                }
            }
            Answer::Page(page) if self.awaits_page => {
                page.records.iter().for_each(|(key, _)| self.unstored.insert(key));
                page.digests.iter().for_each(|listed| self.unstored.insert(&listed.key));
                self.end = Some(page.end.clone());
            }
            _ => {}
        }
    }

    /// The record of a key is stored here, or one that includes it.
    pub(crate) fn note_stored(&mut self, key: &[u8]) {
        self.unstored.remove(key);
    }

    /// How many hashes the last filter has covered. What a filter by time leaves out, its user judges.
    fn completed_hashes(&self) -> u64 {
        match &self.pull {
            _ if self.end != Some(ListEnd::Complete) => 0,
            Some((Filter::Spans(spans), _)) => spans.iter().map(|span| u64::from(span.to - span.from)).sum(),
            _ => ALL_HASHES,
        }
    }

    pub(crate) fn is_complete(&self) -> bool {
        let is_covered = self.covered_hashes + self.completed_hashes() >= ALL_HASHES;
        is_covered && !self.skips_difference && !self.has_gap && self.unstored.0.is_empty()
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
