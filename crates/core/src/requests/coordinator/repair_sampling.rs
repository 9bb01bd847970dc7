//! Samples reads for read repair: one in [`REPAIR_SAMPLE_READS`] reads asks all owners although its level needs fewer.
//!
//! Each sampled read wakes the other owners, which costs as much as dozens of reads from memory. So at a high read rate the samples are
//! taken in bursts of consecutive reads, whose messages are sent together.

use crate::limits::{REPAIR_SAMPLE_BURST, REPAIR_SAMPLE_BURST_MS, REPAIR_SAMPLE_READS};

const PERIOD: u32 = REPAIR_SAMPLE_BURST * REPAIR_SAMPLE_READS;

/// Counts reads, and chooses the samples.
#[derive(Debug, Default)]
pub(super) struct RepairSampler {
    /// Reads since the period began.
    reads: u32,
    began_ms: u64,
    /// Samples come in a burst: the last period was short, and this period is short so far.
    is_bursting: bool,
    /// The shard was busy at the first read of the burst.
    was_busy: bool,
}

impl RepairSampler {
    /// Whether the next read is sampled.
    #[inline]
    pub(super) fn is_due(&self) -> bool {
        if self.is_bursting {
            self.reads < REPAIR_SAMPLE_BURST
        } else {
            (self.reads + 1).is_multiple_of(REPAIR_SAMPLE_READS)
        }
    }

    /// Counts a read. Returns whether it is sampled.
    #[inline]
    pub(super) fn count(&mut self, now_ms: u64) -> bool {
        let is_due = self.is_due();
        self.reads += 1;
        let is_fast = now_ms < self.began_ms + REPAIR_SAMPLE_BURST_MS;
        self.is_bursting &= is_fast;
        if self.reads == PERIOD {
            (self.is_bursting, self.reads, self.began_ms) = (is_fast, 0, now_ms);
        }
        is_due
    }

    /// Like `count`, but a busy shard samples no reads. Load that a burst causes itself is ignored.
    pub(super) fn count_unless(&mut self, is_busy: bool, now_ms: u64) -> bool {
        if !self.is_bursting || self.reads == 0 {
            self.was_busy = is_busy;
        }
        self.count(now_ms) && !self.was_busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn only_other_work_keeps_reads_from_being_chosen() {
        for (busy_from, expected) in [(0, 0), (5, REPAIR_SAMPLE_BURST)] {
            let mut sampler = RepairSampler { is_bursting: true, ..RepairSampler::default() };
            assert_eq!(
                (0..PERIOD).filter(|read| sampler.count_unless(*read >= busy_from, 0)).count() as u32,
                expected
            );
        }
    }

    #[test]
    fn after_a_burst_the_chosen_reads_are_spread_again() {
        let mut sampler = RepairSampler::default();
        (0..PERIOD + REPAIR_SAMPLE_BURST).for_each(|_| _ = sampler.count(0));
        assert_eq!((0..2 * REPAIR_SAMPLE_READS).filter(|_| sampler.count(REPAIR_SAMPLE_BURST_MS)).count(), 2);
    }

    #[test]
    fn the_share_is_the_same_at_every_rate() {
        for (reads_a_ms, distance) in [(1, REPAIR_SAMPLE_READS), (100, 1)] {
            let mut sampler = RepairSampler::default();
            let chosen: Vec<_> =
                (0..5 * PERIOD).filter(|read| sampler.count(u64::from(read / reads_a_ms))).collect();
            assert_eq!(chosen.len() as u32, 5 * PERIOD / REPAIR_SAMPLE_READS);
            assert_eq!(chosen[chosen.len() - 1] - chosen[chosen.len() - 2], distance);
        }
    }
}
