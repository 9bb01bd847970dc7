//! Settings of a shard, fixed when it starts.

use crate::{
    base::ids::MemberNumber, bug::Bug, changes::change::Apply, limits, records::slot::Slot, time::hlc::Hlc,
};

/// When a write counts as acknowledged by a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// When the commit log is synced to disk.
    Sync,
    /// When the operating system has the write, so that it survives the end of the process. The log is synced from time
    /// to time.
    Periodic,
}

/// Settings of a shard, fixed when it starts.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// This server's number in the layout.
    pub me: MemberNumber,
    /// This server's incarnation, which is already on disk.
    pub incarnation: u32,
    /// How many processes have started on this server's data folder, this one included. No two processes have the same
    /// number.
    pub starts: u32,
    /// Which shard of the server this is, from 0.
    pub shard: u16,
    /// How many shards the server has.
    pub shards: u16,
    /// When writes are acknowledged.
    pub durability: Durability,
    /// Writes get only timestamps above this.
    pub clock_floor: Hlc,
    /// Writes may get timestamps up to this. The shard asks for more with `Action::ReserveHlc`.
    pub clock_reserved: Hlc,
    /// Whether it is proven that no later process of this server exists. If not, the shard creates no write until
    /// `on_confirmed`.
    pub confirmed: bool,
    /// The sizes of the shard's tables.
    pub capacity: Capacity,
    /// Limits for the hints that the shard holds.
    pub hints: HintBudget,
    /// Most bytes that the shard fetches per second from other data centres, to repair its data and for layout changes.
    pub far_bytes_per_s: Option<u64>,
    /// Whether anti-entropy runs.
    pub anti_entropy: bool,
    /// Whether the shard collects deleted and expired records and coordinates GC rounds.
    pub gc: bool,
    /// Whether the shard grants read leases, and waits for those that earlier processes and owners may have granted (rule R115).
    /// The same on all servers.
    pub allows_leases: bool,
    /// Computes a read-modify-write. All servers must get the same results.
    pub apply: Apply,
    /// The injected bug, for tests.
    pub bug: Bug,
}

impl ShardConfig {
    /// Whether the slot is in one of this shard's cells.
    pub(crate) fn is_in_shard(&self, slot: Slot) -> bool {
        slot.cell() % self.shards == self.shard
    }
}

/// The sizes of a shard's tables. Servers use the default; the simulator shrinks them, so that every table fills.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// At least 2 and at most [`limits::OPERATIONS`].
    pub operations: usize,
    /// At least 1; see [`limits::PROMISES`].
    pub promises: usize,
    /// At least 1; see [`limits::PROPOSALS`].
    pub proposals: usize,
    /// At least 1; see [`limits::RMW_BATCH`].
    pub rmw_batch: usize,
    /// At least 1; see [`limits::SMALL_BATCH_KEYS`].
    pub small_batch_keys: usize,
    /// Most keys of a batch that is attached to its prepare.
    pub attached_keys: usize,
    /// See [`limits::LARGE_SLOT_KEYS`].
    pub large_slot_keys: u64,
}

impl Default for Capacity {
    fn default() -> Capacity {
        Capacity {
            operations: limits::OPERATIONS,
            promises: limits::PROMISES,
            proposals: limits::PROPOSALS,
            rmw_batch: limits::RMW_BATCH,
            small_batch_keys: limits::SMALL_BATCH_KEYS,
            attached_keys: limits::SMALL_BATCH_KEYS,
            large_slot_keys: limits::LARGE_SLOT_KEYS.get(),
        }
    }
}

/// Most bytes that one shard holds as hints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HintBudget {
    /// For one owner.
    pub target_bytes: u64,
    /// For all owners together.
    pub total_bytes: u64,
}

impl Default for HintBudget {
    fn default() -> HintBudget {
        HintBudget { target_bytes: 1 << 30, total_bytes: 4 << 30 }
    }
}
