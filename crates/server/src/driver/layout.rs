//! Starts `core` with the first layout, and passes later changes of the cluster to `core`.

use super::{Driver, settings::shard_limits};
use crate::{state::Shared, telemetry::cpu_time};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    changes::change::{Changed, Conditions, Target},
    membership::layout_log::LayoutRecord,
    records::slot::Slot,
    shard::{LinkState, Shard, ShardConfig},
};
use std::sync::Arc;
use std::time::Instant;

/// Applies a change. Those of namespaces report their time, so that a busy namespace shares its shard.
fn apply(change: &Bytes, target: Target<'_>, conditions: Conditions) -> Changed {
    // A step of the shard reads the clock once, so `wall_ms` identifies the step.
    clockwise_script::begin_in(conditions.wall_ms);
    // A queued change may run on an input of another keyspace.
    cpu_time::work_for_key(target.key);
    let began = clockwise_core::records::key::is_namespaced(target.key).then(Instant::now);
    let changed = clockwise_commands::apply(change, target, conditions, clockwise_script::run);
    began.into_iter().for_each(|began| target.others.note_time(began.elapsed().as_micros() as u64));
    changed
}

/// The number of the routing map that `core` has.
#[derive(Default)]
pub(super) struct ProposerMap(Option<u64>);

impl ProposerMap {
    /// Passes a new routing map to `core`. The map's masters are the Paxos proposers of their slots, except where the
    /// layout pins a slot, or the Sentinels have led the clients of a namespace to another owner.
    pub(super) fn follow(&mut self, shared: &Shared, core: &mut Shard) {
        let number = shared.map_number() + shared.sentinel.proposer_changes();
        if self.0.replace(number) != Some(number) {
            let topology = shared.topology();
            let masters = shared.sentinel.proposers();
            core.set_routing_map(
                topology.map(|it| Arc::new(it.layout.proposers(&it.map).with_masters(&masters))),
            );
        }
    }
}

impl Driver {
    /// Adopts a durable layout record. With the first record the shard begins to serve. `joins`: this server is a new
    /// member, and has no data of its slots yet. `links_up`: the peers that are connected already.
    pub(crate) fn on_record(&mut self, record: Arc<LayoutRecord>, joins: bool, links_up: &[MemberNumber]) {
        let now = self.reading.now;
        let me = record.by_node(self.shared.node).map(|member| member.number);

        match &mut self.core {
            Some(core) => core.on_record(record, now, &mut self.store, &mut self.outbox),
            None => {
                let Some(me) = me else { return };
                let start = self.shared.identity.start_state();
                let (hints, far_bytes_per_s) = shard_limits(
                    &self.shared.run_time.current().values,
                    self.shared.shards,
                    self.store.engine.stats().disk_total_bytes,
                );
                let config = ShardConfig {
                    me,
                    incarnation: start.incarnation,
                    starts: start.starts,
                    shard: self.id,
                    shards: self.shared.shards,
                    durability: self.shared.settings.durability,
                    clock_floor: start.clock_floor,
                    clock_reserved: start.clock_reserved,
                    confirmed: self.shared.identity.is_confirmed(),
                    hints,
                    far_bytes_per_s,
                    capacity: Default::default(),
                    anti_entropy: true,
                    gc: true,
                    allows_leases: true,
                    apply,
                    bug: bug(),
                };
                let mut core = Shard::new(config, record);
                core.set_subscriptions(self.buses.table.clone());
                self.buses.started_ms = now.mono_ms;
                core.on_clocks(self.shared.clock.judgement());
                if start.fresh {
                    core.begin_as_new_actor();
                }
                if joins {
                    core.begin_empty(now, &mut self.store, &mut self.outbox);
                }
                self.core = Some(core);
                self.limit_copies();
                self.shared.transfer_limit.set(self.shared.run_time.current().values.transfer_limit);
                // Damage that recovery has found must be reported before any request is handled.
                self.repair_damage();
                // Peers may have connected before this message arrived.
                for &peer in links_up {
                    self.on_link(peer, LinkState::Up);
                }
            }
        }
        self.report_entered();
        self.flush.schedule();
    }

    /// The shard may create writes. So the folder will not go back to an older release.
    pub(crate) fn on_confirmed(&mut self) {
        self.store.engine.allow_key_ranges();
        if let Some(core) = &mut self.core {
            core.on_confirmed();
        }
        self.flush.schedule();
    }

    /// Reports the layout's epoch once this shard has applied it durably.
    pub(crate) fn report_entered(&mut self) {
        let Some(core) = &self.core else { return };
        let epoch = core.record().epoch();
        if self.entered != epoch && core.has_entered(&self.store) {
            self.entered = epoch;
            self.shared.layouts.shard_is_at(self.id, epoch);
        }
    }

    /// Declares slots complete by order of an operator, or all slots if none are named.
    pub(crate) fn on_force_complete(&mut self, named: Option<&[Slot]>) {
        let Some(core) = &mut self.core else { return };
        let (now, store, out) = (self.reading.now, &mut self.store, &mut self.outbox);
        let forced = match named {
            Some(slots) => core.force_complete(slots.iter().copied(), now, store, out),
            None => core.force_complete(Slot::all(), now, store, out),
        };
        if forced > 0 {
            tracing::warn!(
                forced,
                "slots are taken for complete by order: acknowledged writes may lack in them, and deleted keys be back"
            );
            // When everything is in tables, the damaged part of the log can be removed too.
            self.store.engine.freeze_all();
            self.store.touch();
        }
        self.flush.schedule();
    }

    pub(crate) fn limit_copies(&mut self) {
        let limit = self.shared.copy_limit.of_shard(self.shared.shards);
        if let Some(core) = &mut self.core {
            core.limit_copies(limit);
        }
    }
}

/// The injected bug of this process. Always `None` except in builds with the feature `bugs`.
fn bug() -> Bug {
    if !cfg!(feature = "bugs") {
        return Bug::None;
    }
    let Some(name) = std::env::var_os("CLOCKWISE_CANARY") else { return Bug::None };
    name.to_str().and_then(Bug::named).unwrap_or_default()
}
