//! Numbers about a shard, for metrics.

use super::{Machines, Shard};
use crate::{
    base::ids::MemberNumber,
    base::small_map::SmallMap,
    consensus::proposer::{AttachedStats, SlotCheckStats},
    local::hints::{HintStats, HintsFor},
    local::replica::SlowPathStats,
    protocol::message::Asker,
    protocol::message::Fitness,
    records::slot::Slot,
    repair::anti_entropy::AntiEntropyStats,
    repair::gc::GcStats,
    repair::rebuild::RebuildStats,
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
    /// Whether this shard finds itself slow, so that its server is avoided.
    pub is_unfit: bool,
    /// Reads from other servers that were not answered because the disk took longer than their deadline.
    pub late_reads: u64,
    /// Writes of other servers that were stored without a lookup (rule R56).
    pub writes_without_lookup: u64,
    /// Reads of other servers that a sum has answered.
    pub reads_without_lookup: u64,
    /// Why requests have left the fast path.
    pub slow_path: SlowPathStats,
    /// Paxos proposals that this shard has accepted and whose decision is not in its records yet.
    pub proposals: usize,
    /// Paxos proposals that were sent with their prepare.
    pub attached: AttachedStats,
    /// The slot checks that this shard has sent (rule R114).
    pub slot_checks: SlotCheckStats,
    /// How reads of namespaces were answered (rule R115).
    pub namespace_reads: super::NamespaceReadStats,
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
        ShardStats {
            operations: coordinator.len(),
            loading: self.env.replica.parked(),
            shared_reads,
            hedged,
            is_unfit: self.machines.judge.holds.has(Fitness::Slow),
            slow_path: SlowPathStats {
                coordinator: coordinator.slow_path,
                replica: self.env.replica.slow_path,
            },
            late_reads: self.env.replica.late_reads(),
            writes_without_lookup: self.env.replica.writes_without_lookup,
            reads_without_lookup: self.env.replica.reads_without_lookup,
            proposals: self.env.replica.acceptor.proposals(),
            attached: coordinator.paxos.attached,
            slot_checks: coordinator.paxos.checks.stats,
            namespace_reads: self.env.replica.leases.stats,
            batches: coordinator.paxos.decided,
            hints: hints.stats(),
            exchange: comparer.stats(&self.env.replica),
            rebuild: RebuildStats {
                bytes_awaited: self.env.replica.questions.awaited_bytes(Asker::Rebuild),
                ..rebuilds.stats()
            },
            collect: gc.stats(),
            slots_to_copy: rebuilds.slots_to_copy(self.env.config.me, &self.env.layout_record),
            slots_behind: self.machines.catch_up.left() as u64,
        }
    }

    /// How many hints are stored for each owner that is down.
    pub fn hints_held(&self) -> impl Iterator<Item = HintsFor> + '_ {
        self.machines.hints.held_for()
    }

    /// Slots in which an owner has missed a write for which no stand-in has a hint, as far as this shard knows.
    pub fn slots_behind(&self) -> impl Iterator<Item = (MemberNumber, Slot)> + '_ {
        self.machines.hints.slots_behind()
    }

    /// The slots whose copy here is not complete. `None` until the first tick has read the states of all slots.
    pub fn incomplete_slots(&self) -> Option<impl ExactSizeIterator<Item = Slot> + '_> {
        self.machines.rebuilds.incomplete()
    }

    /// Whether complete slots may lack the writes of a time in which this server was away.
    pub fn awaits_resync(&self) -> bool {
        let backlog = &self.env.replica.backlog;
        !backlog.is_known() || backlog.slot_count() > 0
    }

    /// For each other owner, how many incomplete slots wait for that owner.
    pub fn rebuilds_wait_for(&self) -> SmallMap<MemberNumber, u64> {
        self.machines.rebuilds.wait_for()
    }

    /// Whether this shard takes part in a GC round, as coordinator or as another owner.
    pub fn is_in_round(&self) -> bool {
        self.machines.gc.is_in_round()
    }

    /// For each member, how many slots wait for that member to take part in a GC round that this shard coordinates.
    pub fn collect_waits(&self) -> SmallMap<MemberNumber, u64> {
        self.machines.gc.waits_for()
    }
}
