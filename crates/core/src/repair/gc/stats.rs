//! Counters of garbage collection, and the members that block it.

use super::GarbageCollector;
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    time::{hlc::Hlc, timekeeper::Judgement},
};

/// GC counters of a shard, and its backlog.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GcStats {
    /// Rounds begun as the coordinator.
    pub rounds_begun: u64,
    /// Begun rounds that raised the GC watermark.
    pub rounds_done: u64,
    /// Begun rounds that were void.
    pub rounds_void: u64,
    /// Messages sent for rounds, each with steps for many slots. Fetches are not included.
    pub frames: u64,
    /// Fetches that this server began, as the coordinator or as another owner.
    pub fetches: u64,
    /// Fetches that failed.
    pub fetches_failed: u64,
    /// Bytes received by fetches.
    pub fetched_bytes: u64,
    /// Records collected since the start.
    pub collected: u64,
    /// Collected records that had expired. The rest were deleted.
    pub expired: u64,
    /// Expired values that were freed while their records had to stay.
    pub freed: u64,
    /// Deleted and expired records that are still kept, as of the last complete pass over this server's slots.
    pub uncollected: u64,
    /// Slots that were swept.
    pub slots_swept: u64,
    /// Slots with something to collect that wait for a higher GC watermark, as of the last complete pass.
    pub slots_waiting: u64,
    /// The longest wait of such a slot, in milliseconds.
    pub oldest_wait_ms: u64,
    /// Deleted and expiring records that wait for the clocks to reach their times, as of the last complete pass.
    pub ahead: u64,
    /// The longest such wait that remains, in milliseconds.
    pub ahead_ms: u64,
    /// GC rests because the time has leapt ahead by so many milliseconds. 0 if it does not.
    pub leap_ms: u64,
}

/// What a pass over the slots has counted so far.
#[derive(Debug, Default)]
pub(super) struct GcBacklog {
    pub(super) uncollected: u64,
    slots_waiting: u64,
    oldest_wait_ms: u64,
    ahead: u64,
    ahead_ms: u64,
}

impl GcBacklog {
    /// Counts the records of a bucket that were written by clocks that were ahead.
    pub(super) fn add_ahead(&mut self, (end, records): (Hlc, u64), now: Hlc) {
        self.ahead += records;
        self.ahead_ms = self.ahead_ms.max(end.wall_ms().saturating_sub(now.wall_ms()));
    }

    /// Counts a slot whose GC watermark is too low. `since`: when its first record became due.
    pub(super) fn add_waiting_slot(&mut self, since: Hlc, now: Hlc) {
        self.slots_waiting += 1;
        self.oldest_wait_ms = self.oldest_wait_ms.max(now.wall_ms().saturating_sub(since.wall_ms()));
    }

    /// Publishes the counts, and starts again.
    pub(super) fn end_pass(&mut self, stats: &mut GcStats, clocks: &Judgement) {
        let GcBacklog { uncollected, slots_waiting, oldest_wait_ms, ahead, ahead_ms } = core::mem::take(self);
        let leap_ms = clocks.leap_ms;
        *stats = GcStats { uncollected, slots_waiting, oldest_wait_ms, ahead, ahead_ms, leap_ms, ..*stats };
    }
}

impl GarbageCollector {
    /// Numbers of rounds and collections.
    pub(crate) fn stats(&self) -> GcStats {
        self.counters
    }

    /// Whether this shard is in the middle of a round, as the coordinator or as another owner.
    pub(crate) fn is_in_round(&self) -> bool {
        !self.rounds.is_empty() || !self.participations.is_empty()
    }

    /// The members that block the rounds that this shard coordinates, each with the number of blocked slots.
    pub(crate) fn waits_for(&self) -> SmallMap<MemberNumber, u64> {
        let mut members = SmallMap::new();
        for member in self.blockers.values().flatten() {
            *members.entry(*member).or_default() += 1;
        }
        members
    }
}
