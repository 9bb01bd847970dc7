//! Statistics of anti-entropy.

use super::AntiEntropy;
use crate::{ids::MemberNumber, replica::Replica};
use alloc::collections::BTreeMap;

/// Counters of a shard's exchanges, and the differences that they have found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AntiEntropyStats {
    /// Comparisons with another owner that were finished.
    pub sessions: u64,
    /// Comparisons that were aborted.
    pub given_up: u64,
    /// Slots found to differ.
    pub slots_differed: u64,
    /// Keys that other owners have listed.
    pub keys_listed: u64,
    /// Records that were fetched and joined.
    pub records_fetched: u64,
    /// Bytes sent in requests and replies, values included.
    pub sent_bytes: u64,
    /// Bytes received in replies, values included.
    pub bytes: u64,
    /// The part of `bytes` that was records.
    pub record_bytes: u64,
    /// Slots that are currently known to differ from another owner's.
    pub slots_in_doubt: u64,
    /// How long the oldest of these differences has been known, in milliseconds.
    pub oldest_doubt_ms: u64,
    /// Each cell was last compared with each other owner at most this long ago, in milliseconds. `u64::MAX` if one of
    /// these comparisons was never finished.
    pub round_age_ms: u64,
    /// The longest time for which this server may have lacked something that another owner has, in milliseconds. Until
    /// all cells were compared, this is the time since the start.
    pub oldest_lack_ms: u64,
    /// Slots whose sums were recomputed.
    pub slots_counted: u64,
    /// Slots whose sums turned out to be wrong.
    pub trees_repaired: u64,
    /// Transfers of slots that have failed their audit lately, and have not succeeded since.
    pub mismatches: u64,
    /// Slots that wait for an urgent comparison, or for their sums to be recomputed.
    pub slots_waiting: u64,
}

impl AntiEntropy {
    /// The current figures.
    pub(crate) fn stats(&self, replica: &Replica) -> AntiEntropyStats {
        let initiator = &self.initiator;
        let now_ms = initiator.now_ms;
        let (slots_counted, trees_repaired, to_count) = replica.counts();
        let oldest = initiator.known_diffs.values().min();
        AntiEntropyStats {
            slots_in_doubt: initiator.known_diffs.len() as u64,
            oldest_doubt_ms: oldest.map_or(0, |since| now_ms.saturating_sub(*since)),
            round_age_ms: self.rounds().values().copied().max().unwrap_or(0),
            oldest_lack_ms: self.oldest_lack_ms(),
            slots_counted,
            trees_repaired,
            mismatches: replica.audits.mismatches() as u64,
            slots_waiting: initiator.urgent.len() as u64 + to_count,
            ..initiator.stats
        }
    }

    fn oldest_lack_ms(&self) -> u64 {
        let initiator = &self.initiator;
        let compared =
            initiator.shared_slots.keys().map(|pair| initiator.compared.get(pair).copied().unwrap_or(0));
        let oldest = compared.chain(initiator.lacking.values().copied()).min();
        oldest.map_or(0, |since_ms| initiator.now_ms.saturating_sub(since_ms))
    }

    /// For each other owner: all cells were last compared with it at most this long ago, in milliseconds. `u64::MAX` if
    /// one of these comparisons was never finished.
    pub(crate) fn rounds(&self) -> BTreeMap<MemberNumber, u64> {
        let mut ages = BTreeMap::new();
        for &(peer, cell) in self.initiator.shared_slots.keys() {
            let ended = self.initiator.ended.get(&(peer, cell));
            let age_ms = ended.map_or(u64::MAX, |ended| self.initiator.now_ms.saturating_sub(*ended));
            let oldest = ages.entry(peer).or_default();
            *oldest = age_ms.max(*oldest);
        }
        ages
    }
}
