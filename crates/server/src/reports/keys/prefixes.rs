//! Adds up keys by the next part of their names, in bounded memory.

use super::ranking::NAME_BYTES;
use base64::{Engine, engine::general_purpose::STANDARD};
use clockwise_admin::view::FoundKeysView;
use clockwise_core::limits::KEY_BYTES;
use serde::{Deserialize, Serialize};
use std::{cmp::Reverse, collections::BTreeMap};

/// The most prefixes in a tally, and so in an answer.
const PREFIXES: usize = 1_000;

/// Which keys count, and where their names are divided.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub(crate) struct Grouping {
    pub(crate) prefix: Vec<u8>,
    pub(crate) delimiter: u8,
}

impl Grouping {
    pub(crate) fn is_valid(&self) -> bool {
        self.prefix.len() <= KEY_BYTES
    }

    /// The name up to and including the first delimiter after the prefix.
    pub(super) fn group_of<'a>(&self, name: &'a [u8]) -> Option<&'a [u8]> {
        let at = name.strip_prefix(&self.prefix[..])?.iter().position(|byte| *byte == self.delimiter)?;
        Some(&name[..=self.prefix.len() + at])
    }
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct KeySum {
    pub(super) keys: u64,
    pub(super) bytes: u64,
    pub(super) expiring: u64,
}

impl KeySum {
    fn add(&mut self, more: KeySum) {
        self.keys = self.keys.saturating_add(more.keys);
        self.bytes = self.bytes.saturating_add(more.bytes);
        self.expiring = self.expiring.saturating_add(more.expiring);
    }
}

#[derive(Serialize, Deserialize)]
struct PrefixView {
    prefix: Option<String>,
    base64: String,
    #[serde(flatten)]
    sum: KeySum,
}

/// A tally as members and clients get it.
#[derive(Serialize, Deserialize)]
pub(super) struct PrefixSums {
    prefixes: Vec<PrefixView>,
    total: KeySum,
    exact: bool,
}

/// The answer of a scan. It has sums if the question has a grouping.
#[derive(Serialize)]
pub(super) struct GroupedKeys {
    #[serde(flatten)]
    pub(super) found: FoundKeysView,
    #[serde(flatten)]
    pub(super) sums: Option<PrefixSums>,
}

/// A full tally drops its smaller half. Refusing new prefixes instead would lose a large one that comes late.
#[derive(Default)]
pub(super) struct PrefixTally {
    sums: BTreeMap<Vec<u8>, KeySum>,
    name_bytes: usize,
    total: KeySum,
    has_dropped: bool,
}

impl PrefixTally {
    /// Counts a key. One without a prefix is only in the total.
    pub(super) fn count(&mut self, prefix: Option<&[u8]>, key: KeySum) {
        self.total.add(key);
        if let Some(prefix) = prefix {
            self.add(prefix, key);
        }
    }

    pub(super) fn merge(&mut self, part: PrefixSums) {
        self.total.add(part.total);
        self.has_dropped |= !part.exact;
        for prefix in part.prefixes {
            self.add(&STANDARD.decode(prefix.base64).unwrap_or_default(), prefix.sum);
        }
    }

    fn add(&mut self, prefix: &[u8], more: KeySum) {
        if let Some(sum) = self.sums.get_mut(prefix) {
            return sum.add(more);
        }
        if self.sums.len() >= PREFIXES || self.name_bytes + prefix.len() > NAME_BYTES {
            self.has_dropped = true;
            for (name, sum) in self.take_largest_first().into_iter().take(PREFIXES / 2) {
                if self.name_bytes < NAME_BYTES / 2 {
                    self.insert(name, sum);
                }
            }
        }
        self.insert(prefix.to_vec(), more);
    }

    fn insert(&mut self, prefix: Vec<u8>, sum: KeySum) {
        self.name_bytes += prefix.len();
        self.sums.insert(prefix, sum);
    }

    fn take_largest_first(&mut self) -> Vec<(Vec<u8>, KeySum)> {
        self.name_bytes = 0;
        let mut all = Vec::from_iter(std::mem::take(&mut self.sums));
        all.sort_by_key(|(_, sum)| Reverse((sum.bytes, sum.keys)));
        all
    }

    pub(super) fn into_sums(mut self) -> PrefixSums {
        let view = |(name, sum): (Vec<u8>, KeySum)| PrefixView {
            base64: STANDARD.encode(&name),
            prefix: String::from_utf8(name).ok(),
            sum,
        };
        let prefixes = self.take_largest_first().into_iter().map(view).collect();
        PrefixSums { prefixes, total: self.total, exact: !self.has_dropped }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: KeySum = KeySum { keys: 1, bytes: 2, expiring: 0 };

    #[test]
    fn a_full_tally_keeps_a_late_large_prefix_and_says_that_it_is_not_exact() {
        for width in [5, KEY_BYTES] {
            let (mut tally, mut merged) = (PrefixTally::default(), PrefixTally::default());
            for at in 0..3_000 {
                let name =
                    if (1_500..1_600).contains(&at) { "z:".to_owned() } else { format!("{at:width$}") };
                tally.count(Some(name.as_bytes()), KEY);
                assert!(tally.sums.len() <= PREFIXES && tally.name_bytes <= NAME_BYTES);
            }
            merged.merge(tally.into_sums());
            let PrefixSums { prefixes, total, exact } = merged.into_sums();
            assert_eq!((prefixes[0].prefix.as_deref(), prefixes[0].sum.keys), (Some("z:"), 100));
            assert_eq!((total.keys, exact), (3_000, false));
        }
    }

    #[test]
    fn grouping_and_sums_keep_their_format() {
        let grouping: Grouping = serde_json::from_str(r#"{"prefix":[97,58],"delimiter":58}"#).unwrap();
        let mut tally = PrefixTally::default();
        tally.count(grouping.group_of(b"a:b:c:d"), KEY);
        tally.count(grouping.group_of(b"a:b"), KEY);
        assert_eq!(
            serde_json::to_string(&tally.into_sums()).unwrap(),
            r#"{"prefixes":[{"prefix":"a:b:","base64":"YTpiOg==","keys":1,"bytes":2,"expiring":0}],"total":{"keys":2,"bytes":4,"expiring":0},"exact":true}"#
        );
    }
}
