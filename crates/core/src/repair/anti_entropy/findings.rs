//! What the sessions have found under the current layout. Times are in monotonic milliseconds.

use super::{
    shared_slots::{SharedSlotTable, group},
    stats::AntiEntropyStats,
};
use crate::{base::ids::MemberNumber, records::slot::Slot};
use alloc::collections::BTreeMap;
use core::ops::Range;

/// The known differences from each peer, and the initiator's counters.
#[derive(Debug, Default)]
pub(super) struct SessionFindings {
    /// Slots that are known to differ from a peer's copy, and since when.
    pub(super) differing: BTreeMap<(MemberNumber, Slot), u64>,
    /// Slots in which a peer may have records that this server lacks, and when the copies were last known to be in sync.
    pub(super) lacking: BTreeMap<(MemberNumber, Slot), u64>,
    /// When the last finished comparison of a cell with a peer began and ended.
    pub(super) compared: BTreeMap<(MemberNumber, u16), Range<u64>>,
    pub(super) counts: AntiEntropyStats,
}

impl SessionFindings {
    /// Forgets everything but the counters.
    pub(super) fn clear(&mut self) {
        *self = SessionFindings { counts: self.counts, ..SessionFindings::default() };
    }

    pub(super) fn note_equal(&mut self, peer: MemberNumber, slot: Slot) {
        self.differing.remove(&(peer, slot));
        self.lacking.remove(&(peer, slot));
    }

    /// All slots of a cell are equal, except in these groups.
    pub(super) fn note_equal_except(&mut self, peer: MemberNumber, cell: u16, groups: &[u8]) {
        let may_differ = |&(owner, slot): &(MemberNumber, Slot), _: &mut u64| {
            owner != peer || slot.cell() != cell || groups.contains(&group(slot))
        };
        self.differing.retain(may_differ);
        self.lacking.retain(may_differ);
    }

    pub(super) fn note_lacking(&mut self, peer: MemberNumber, slot: Slot) {
        let since_ms = self.compared_ms((peer, slot.cell()));
        self.lacking.entry((peer, slot)).or_insert(since_ms);
    }

    /// All differences in a cell that are older than this time were found.
    fn compared_ms(&self, pair: (MemberNumber, u16)) -> u64 {
        self.compared.get(&pair).map_or(0, |times| times.start)
    }

    pub(super) fn stats(&self, shared: &SharedSlotTable, now_ms: u64) -> AntiEntropyStats {
        let age_ms = |since_ms: u64| now_ms.saturating_sub(since_ms);
        let round_ages =
            shared.pairs().map(|pair| self.compared.get(&pair).map_or(u64::MAX, |times| age_ms(times.end)));
        let compared = shared.pairs().map(|pair| self.compared_ms(pair));
        AntiEntropyStats {
            slots_in_doubt: self.differing.len() as u64,
            oldest_doubt_ms: self.differing.values().copied().min().map_or(0, age_ms),
            round_age_ms: round_ages.max().unwrap_or(0),
            oldest_lack_ms: compared.chain(self.lacking.values().copied()).min().map_or(0, age_ms),
            ..self.counts
        }
    }
}
