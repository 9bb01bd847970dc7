//! Why a request has left the fast path, and counters of these reasons. The guards in `requests::fast` and
//! `replica::fast` decide.

use core::ops::AddAssign;

/// Why a request takes the slow path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SlowReason {
    /// The request is not a read or a plain write within the size limits, or its client needs the full outcome.
    Command,
    /// The level is by data centre, or needs another number of answers.
    Level,
    /// This server does not own the slot.
    NotOwner,
    /// This server's copy of the slot is incomplete.
    IncompleteSlot,
    /// A layout change is under way.
    LayoutChange,
    /// This process is unconfirmed, distrusts its clock, cannot mint, or expects a missing peer back.
    NotReady,
    /// The table of operations is full, storage refuses writes, or a peer's disk is full.
    Backpressure,
    /// The slot does not have exactly three owners, or one of them is down or slow.
    Owners,
    /// The read may be coalesced with others.
    HotKey,
    /// Earlier work on the key is queued.
    Queued,
    /// An accepted Paxos proposal may concern the key.
    Proposal,
    /// A strict read has found a record that is not synced yet.
    Unsynced,
    /// The record must be read from disk.
    NotInMemory,
    /// The record needs a join: it has siblings, retry tokens or a freed value, or differs from the coordinator's.
    Record,
}

/// The metric label of each reason, in the order of [`SlowReason`].
const LABELS: [&str; SlowReason::Record as usize + 1] = [
    "command",
    "level",
    "not_owner",
    "incomplete_slot",
    "layout_change",
    "not_ready",
    "backpressure",
    "owners",
    "hot_key",
    "queued",
    "proposal",
    "unsynced",
    "not_in_memory",
    "record",
];

impl SlowReason {
    /// Fails with this reason unless the condition holds.
    #[inline]
    pub(crate) fn unless(self, condition: bool) -> Result<(), SlowReason> {
        if condition { Ok(()) } else { Err(self) }
    }
}

/// How often each reason has occurred in one layer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlowCounts([u64; LABELS.len()]);

impl SlowCounts {
    /// The count of one reason.
    pub fn of(&self, reason: SlowReason) -> u64 {
        self.0[reason as usize]
    }

    pub(crate) fn count(&mut self, reason: SlowReason) {
        self.0[reason as usize] += 1;
    }
}

/// Requests that have taken the slow path since the start, by layer and reason.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlowPathStats {
    /// Requests of this server's clients.
    pub coordinator: SlowCounts,
    /// Writes and digest reads of other coordinators.
    pub replica: SlowCounts,
}

impl SlowPathStats {
    /// Layer, reason and count, for a metric.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> + use<> {
        [("coordinator", self.coordinator), ("replica", self.replica)].into_iter().flat_map(
            |(layer, counts)| {
                LABELS.into_iter().zip(counts.0).map(move |(reason, count)| (layer, reason, count))
            },
        )
    }
}

impl AddAssign for SlowPathStats {
    fn add_assign(&mut self, other: SlowPathStats) {
        for (sums, counts) in [(&mut self.coordinator, other.coordinator), (&mut self.replica, other.replica)]
        {
            sums.0.iter_mut().zip(counts.0).for_each(|(sum, count)| *sum += count);
        }
    }
}
