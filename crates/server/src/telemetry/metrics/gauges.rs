//! The gauges of the shards, about a second old, and the totals that the server derives from them.

use super::{Metrics, ShardMetrics};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::small_map::SmallMap,
    local::hints::HintsFor,
    shard::ShardStats,
};
use clockwise_store::EngineStats;
use std::sync::MutexGuard;

/// What a shard reports once a second.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gauges {
    /// The epoch under which the shard worked.
    pub(crate) epoch: Epoch,
    pub(crate) shard: ShardStats,
    pub(crate) engine: EngineStats,
    pub(crate) live_keys: u64,
    pub(crate) hints_for: Vec<HintsFor>,
    pub(crate) collect_waits: SmallMap<MemberNumber, u64>,
    pub(crate) fill_waits: SmallMap<MemberNumber, u64>,
}

/// This server's data size and request count, which gossip reports to the other servers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ServerLoad {
    /// Bytes of tables.
    pub(crate) kept_bytes: u64,
    /// Free bytes of the disk.
    pub(crate) disk_free_bytes: u64,
    /// Keys with a live version.
    pub(crate) live_keys: u64,
    /// Hints for other servers.
    pub(crate) hints: u64,
    /// The disk reserve: bytes that must stay free.
    pub(crate) disk_reserve_bytes: u64,
    /// Memory of indexes and filters, which grows with the data.
    pub(crate) index_bytes: u64,
    /// Reads and writes of clients since the start.
    pub(crate) operations: u64,
}

impl ShardMetrics {
    pub(crate) fn gauges(&self) -> MutexGuard<'_, Gauges> {
        self.gauges.lock()
    }
}

impl Metrics {
    pub(crate) fn load(&self) -> ServerLoad {
        let mut load = ServerLoad::default();
        for shard in &self.shards {
            let gauges = shard.gauges();
            load.kept_bytes += gauges.engine.table_bytes;
            load.live_keys += gauges.live_keys;
            // Each slot that is not counted yet has at least one.
            load.hints += gauges.shard.hints.held + gauges.shard.hints.uncounted;
            load.index_bytes += gauges.engine.index_bytes;
            load.operations += shard.reads.count() + shard.writes.count();
            // All shards share one disk.
            load.disk_free_bytes = load.disk_free_bytes.max(gauges.engine.disk_free_bytes);
            load.disk_reserve_bytes = load.disk_reserve_bytes.max(gauges.engine.disk_reserve_bytes);
        }
        load
    }

    /// For the change of the layout under the record of this epoch: slots that are not copied yet, and slots that have
    /// not caught up. `None` until all shards have counted them.
    pub(crate) fn slots_to_move(&self, epoch: Epoch) -> Option<(u64, u64)> {
        self.shards.iter().try_fold((0, 0), |(copy, behind), shard| {
            let Gauges { epoch: counted, shard, .. } = &*shard.gauges();
            (*counted == epoch).then_some((copy + shard.slots_to_copy, behind + shard.slots_behind))
        })
    }

    /// Records that other owners have sent for copies and rebuilds.
    pub(crate) fn fetched_records(&self) -> u64 {
        self.shards.iter().map(|shard| shard.gauges().shard.rebuild.records_fetched).sum()
    }

    /// Bytes of all data, on the disk and in memory.
    pub(crate) fn data_bytes(&self) -> u64 {
        let engines = self.shards.iter().map(|shard| shard.gauges().engine);
        engines.map(|it| it.table_bytes + it.active_bytes + it.frozen_bytes).sum()
    }

    /// The memory of all memtables and caches.
    pub(crate) fn engine_memory_bytes(&self) -> u64 {
        let engines = self.shards.iter().map(|shard| shard.gauges().engine);
        engines.map(|it| it.active_bytes + it.frozen_bytes + it.retained_bytes + it.cache_bytes).sum()
    }

    /// Bytes of all hints.
    pub(crate) fn hint_bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.gauges().shard.hints.bytes).sum()
    }

    /// Whether the server has hints from before its start that [`Self::hints_by_target`] lacks.
    pub(crate) fn has_uncounted_hints(&self) -> bool {
        self.shards.iter().any(|shard| shard.gauges().shard.hints.uncounted > 0)
    }

    /// The hints for each server that is down, over all shards.
    pub(crate) fn hints_by_target(&self) -> SmallMap<MemberNumber, HintsFor> {
        let mut totals: SmallMap<MemberNumber, HintsFor> = SmallMap::new();
        for shard in &self.shards {
            for &more in &shard.gauges().hints_for {
                let entry = HintsFor { target: more.target, hints: 0, bytes: 0, oldest: more.oldest };
                let all = totals.entry(more.target).or_insert(entry);
                all.hints += more.hints;
                all.bytes += more.bytes;
                all.oldest = all.oldest.min(more.oldest).or(all.oldest).or(more.oldest);
            }
        }
        totals
    }

    /// Upper bound for the age of the oldest write that an owner lacks, in milliseconds. That owner is this server, or
    /// one for which this server stores a hint.
    pub(crate) fn oldest_unreplicated_ms(&self, wall_ms: u64) -> u64 {
        let ages = self.shards.iter().map(|shard| {
            let stats = shard.gauges().shard;
            let hint_age_ms = stats.hints.oldest.map_or(0, |oldest| wall_ms.saturating_sub(oldest.wall_ms()));
            hint_age_ms.max(stats.exchange.oldest_lack_ms)
        });
        ages.max().unwrap_or(0)
    }

    /// Whether writes are refused because of the disk.
    pub(crate) fn disk_full(&self) -> bool {
        self.shards.iter().any(|shard| shard.gauges().engine.disk_full)
    }

    /// Damaged slots whose readable data the other owners do not have yet.
    pub(crate) fn slots_salvaging(&self) -> u64 {
        self.shards.iter().map(|shard| shard.gauges().shard.rebuild.slots_salvaging).sum()
    }

    /// Slots whose garbage collection waits for a member, for each such member. Only slots that this server
    /// coordinates.
    pub(crate) fn collect_waits(&self) -> SmallMap<MemberNumber, u64> {
        let mut waits = SmallMap::new();
        for shard in &self.shards {
            for (&member, &slots) in &shard.gauges().collect_waits {
                *waits.entry(member).or_default() += slots;
            }
        }
        waits
    }
}
