//! Numbers about a shard, for metrics.

use crate::{
    anti_entropy::AntiEntropyStats, gc::GcStats, hints::HintStats, rebuild::RebuildStats,
    replica::SlowPathStats,
};

/// Numbers about a shard, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShardStats {
    /// Operations in flight.
    pub operations: usize,
    /// Requests that wait for the disk.
    pub loading: usize,
    /// Reads of hot keys that were coalesced with another read.
    pub shared_reads: u64,
    /// Requests that were also sent to another server, or moved to it, because the first one was slow.
    pub hedged: u64,
    /// Reads from other servers that were not answered because the disk took longer than their deadline.
    pub late_reads: u64,
    /// Why requests have left the fast path.
    pub slow_path: SlowPathStats,
    /// Proposals for keys that this shard has accepted and whose decision its records do not know yet.
    pub proposals: usize,
    /// Hints for owners that are down.
    pub hints: HintStats,
    /// Anti-entropy.
    pub exchange: AntiEntropyStats,
    /// Slots whose copy on this server is incomplete.
    pub rebuild: RebuildStats,
    /// Garbage collection of deletes.
    pub collect: GcStats,
    /// Slots that a change of the layout gives to this server and that are not copied yet.
    pub slots_to_copy: u64,
    /// Slots that have not caught up with their old owners.
    pub slots_behind: u64,
}
