//! Counters of garbage collection, and the members that block it.

use super::GarbageCollector;
use crate::{hlc::Hlc, ids::MemberNumber, task::Members};
use alloc::collections::BTreeMap;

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
    /// Deleted and expired records that are still kept, as of the last complete pass over this server's slots.
    pub uncollected: u64,
    /// Slots that were swept.
    pub slots_swept: u64,
    /// Slots with something to collect that wait for a higher GC watermark, as of the last complete pass.
    pub slots_waiting: u64,
    /// The longest wait of such a slot, in milliseconds.
    pub oldest_wait_ms: u64,
}

/// Why the rounds of a slot fail.
#[derive(Clone, Debug)]
pub(super) struct Wait {
    /// The members that do not answer, refuse, or hold older writes.
    pub(super) on: Members,
}

/// Counters since the start.
#[derive(Debug, Default)]
pub(super) struct Counters {
    pub(super) begun: u64,
    pub(super) done: u64,
    pub(super) void: u64,
    pub(super) frames: u64,
    pub(super) fetches: u64,
    pub(super) failed_fetches: u64,
    pub(super) bytes: u64,
    pub(super) sent_bytes: u64,
    pub(super) collected: u64,
    pub(super) expired: u64,
    pub(super) sweeps: u64,
    /// The pass over the slots that is under way, and the last complete one.
    pass: Pass,
    last_pass: Pass,
}

#[derive(Clone, Copy, Debug, Default)]
struct Pass {
    gone: u64,
    slots: u64,
    oldest_ms: u64,
}

impl Counters {
    /// Counts a slot whose GC watermark is too low. `since`: when its first record became due; `None` if none is due.
    pub(super) fn look(&mut self, since: Option<Hlc>, now: Hlc) {
        let Some(since) = since else { return };
        self.pass.slots += 1;
        self.pass.oldest_ms = self.pass.oldest_ms.max(now.wall_ms().saturating_sub(since.wall_ms()));
    }

    /// Counts the deleted and expired records of a slot.
    pub(super) fn gone(&mut self, records: u64) {
        self.pass.gone += records;
    }

    /// The pass over the slots is complete.
    pub(super) fn end_pass(&mut self) {
        self.last_pass = core::mem::take(&mut self.pass);
    }
}

impl GarbageCollector {
    /// Numbers of rounds and collections.
    pub(crate) fn stats(&self) -> GcStats {
        let counters = &self.counters;
        GcStats {
            rounds_begun: counters.begun,
            rounds_done: counters.done,
            rounds_void: counters.void,
            frames: counters.frames,
            fetches: counters.fetches,
            fetches_failed: counters.failed_fetches,
            fetched_bytes: counters.bytes,
            collected: counters.collected,
            expired: counters.expired,
            uncollected: counters.last_pass.gone,
            slots_swept: counters.sweeps,
            slots_waiting: counters.last_pass.slots,
            oldest_wait_ms: counters.last_pass.oldest_ms,
        }
    }

    /// Whether this shard is in the middle of a round, as the coordinator or as another owner.
    pub(crate) fn is_in_round(&self) -> bool {
        !self.rounds.is_empty() || !self.participations.is_empty()
    }

    /// The members that block the rounds that this shard coordinates, each with the number of blocked slots.
    pub(crate) fn waits_for(&self) -> BTreeMap<MemberNumber, u64> {
        let mut members = BTreeMap::new();
        for member in self.waits.values().flat_map(|wait| &wait.on) {
            *members.entry(*member).or_default() += 1;
        }
        members
    }
}
