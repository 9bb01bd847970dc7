//! Numbers about a shard, for metrics.

use super::{Machines, Shard};
use crate::{
    anti_entropy::AntiEntropyStats, coordinator::AttachedStats, gc::GcStats, hints::HintStats,
    rebuild::RebuildStats, replica::SlowPathStats,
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
    /// Hedged requests: sent or moved to another server because the first server was slow.
    pub hedged: u64,
    /// Whether this shard has asked the other servers to avoid it.
    pub is_straggler: bool,
    /// Reads from other servers that were not answered because the disk took longer than their deadline.
    pub late_reads: u64,
    /// Writes of other servers that were stored without a lookup (rule R56).
    pub writes_without_lookup: u64,
    /// Why requests have left the fast path.
    pub slow_path: SlowPathStats,
    /// Paxos proposals that this shard has accepted and whose decision is not in its records yet.
    pub proposals: usize,
    /// Paxos proposals that were sent with their prepare.
    pub attached: AttachedStats,
    /// Batches that this shard has decided as their proposer.
    pub batches: u64,
    /// Hints for owners that are down.
    pub hints: HintStats,
    /// Anti-entropy.
    pub exchange: AntiEntropyStats,
    /// Slots whose copy on this server is incomplete.
    pub rebuild: RebuildStats,
    /// Garbage collection of tombstones and expired records.
    pub collect: GcStats,
    /// Slots that a change of the layout gives to this server and that are not copied yet.
    pub slots_to_copy: u64,
    /// Slots that have not caught up with their old owners.
    pub slots_behind: u64,
}

impl Shard {
    /// Numbers for metrics.
    pub fn stats(&self) -> ShardStats {
        let Machines { coordinator, hints, rebuilds, comparer, gc, .. } = &self.machines;
        let (shared_reads, hedged) = coordinator.coalesced_and_hedged();
        let mut exchange = comparer.stats(&self.env.replica);
        exchange.sent_bytes += gc.sent_bytes();
        ShardStats {
            operations: coordinator.len(),
            loading: self.env.replica.parked(),
            shared_reads,
            hedged,
            is_straggler: self.env.liveness.stragglers.contains(self.env.config.me),
            slow_path: SlowPathStats {
                coordinator: coordinator.slow_path,
                replica: self.env.replica.slow_path,
            },
            late_reads: self.env.replica.late_reads(),
            writes_without_lookup: self.env.replica.writes_without_lookup,
            proposals: self.env.replica.acceptor.proposals(),
            attached: coordinator.attached(),
            batches: coordinator.decided_batches(),
            hints: hints.stats(),
            exchange,
            rebuild: rebuilds.stats(),
            collect: gc.stats(),
            slots_to_copy: rebuilds.slots_to_copy(self.env.config.me, &self.env.layout_record),
            slots_behind: self.machines.catch_up.left() as u64,
        }
    }
}
