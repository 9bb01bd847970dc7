//! Tells lasting differences from writes under way, by looking at a key again and again. Does no I/O.
//!
//! A hot key may never be equal at the instants at which its owners are asked. So it is enough that the difference that was first seen
//! has gone, and that no owner has stayed behind.

use super::protocol::{HashedRecord, HashedValue, RawKey};
use clockwise_core::base::ids::MemberNumber;
use std::collections::BTreeMap;

/// No page is read while so many keys are watched.
const SUSPECTS: usize = 16_384;
/// The pause between two looks grows with the age of the difference, within these bounds.
const LEAST_PAUSE_MS: u64 = 100;
const MOST_PAUSE_MS: u64 = 4_000;

/// A key whose hashes have differed.
pub(super) struct Suspect {
    pub(super) key: RawKey,
    first: Option<FirstLook>,
}

struct FirstLook {
    at_ms: u64,
    /// The latest write or delete at any owner.
    time: Option<u64>,
    /// The values that some owners have had and others have lacked, at every look since.
    disputed: Vec<HashedValue>,
}

/// The keys that are watched, by the time of their next look.
pub(super) struct Suspects {
    settle_ms: u64,
    due: BTreeMap<(u64, RawKey), Option<FirstLook>>,
    settled: u64,
}

impl Suspects {
    pub(super) fn new(settle_ms: u64) -> Suspects {
        Suspects { settle_ms, due: BTreeMap::new(), settled: 0 }
    }

    pub(super) fn add(&mut self, key: RawKey) {
        self.due.insert((0, key), None);
    }

    pub(super) fn len(&self) -> usize {
        self.due.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.due.len() >= SUSPECTS
    }

    /// How many differences have gone.
    pub(super) fn settled(&self) -> u64 {
        self.settled
    }

    pub(super) fn next_due_ms(&self) -> Option<u64> {
        self.due.first_key_value().map(|((at_ms, _), _)| *at_ms)
    }

    /// Keys to look up now. Each must be passed to [`Self::judge`].
    pub(super) fn take_due(&mut self, most: usize, now_ms: u64) -> Vec<Suspect> {
        let mut taken = Vec::new();
        while taken.len() < most
            && self.next_due_ms().is_some_and(|at_ms| at_ms <= now_ms)
            && let Some(((_, key), first)) = self.due.pop_first()
        {
            taken.push(Suspect { key, first });
        }
        taken
    }

    /// Returns the key if its difference has lasted. The time that the owners took to answer does not count towards that.
    pub(super) fn judge(
        &mut self,
        Suspect { key, first }: Suspect,
        copies: &[(MemberNumber, HashedRecord)],
        (asked_ms, answered_ms): (u64, u64),
    ) -> Option<RawKey> {
        let records = || copies.iter().map(|(_, record)| record);
        let mut first = first.unwrap_or_else(|| FirstLook {
            at_ms: answered_ms,
            time: records().filter_map(|record| record.time).max(),
            disputed: records().flat_map(|record| &record.values).copied().collect(),
        });
        let holders = |value: &HashedValue| records().filter(|record| record.values.contains(value)).count();
        first.disputed.retain(|value| (1..copies.len()).contains(&holders(value)));
        let is_overwritten = first.disputed.is_empty() && records().all(|record| record.time >= first.time);
        if is_overwritten || copies.windows(2).all(|pair| pair[0].1.agrees_with(&pair[1].1)) {
            self.settled += 1;
            return None;
        }
        if asked_ms.saturating_sub(first.at_ms) >= self.settle_ms {
            return Some(key);
        }
        let until_ms = first.at_ms.saturating_add(self.settle_ms);
        let pause_ms = (answered_ms - first.at_ms).clamp(LEAST_PAUSE_MS, MOST_PAUSE_MS);
        self.due.insert((until_ms.min(answered_ms + pause_ms), key), Some(first));
        None
    }
}
