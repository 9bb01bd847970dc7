//! A shard's part in namespaces: it passes their limits to `core`, publishes their use, and starts the purge of removed ones.

use super::{Driver, fence::RemovalFence, store::Store};
use crate::{
    background::purge::purge,
    state::Shared,
    state::clients::server_call::ServerCall,
    telemetry::{cpu_time, namespace_clients::Total},
};
use clockwise_commands::{Change, ChangeResult, Topic};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::CELLS,
    local::eviction::{Eviction, Quota, UseScope, UseTracking},
    protocol::outbox::Outbox,
    records::key::{Databases, Namespace},
    records::{slot::Slot, storage::Storage},
    shard::{LeaseObstacle, Shard},
    time::hlc::Now,
};
use clockwise_policy::{NamespaceEntry, Namespaces};
use clockwise_wire::namespace::ReadMode;
use std::{mem::replace, sync::Arc};
use tokio::task::{JoinHandle, spawn_local};

/// All sketches of uses together take at most this part of `memory`.
const SKETCH_PART: usize = 32;

/// The namespaces whose slots belong to this shard.
#[derive(Default)]
pub(super) struct ShardNamespaces {
    live: Vec<Namespace>,
    /// The same by the number of their slot, up to the last of them.
    by_slot: Vec<Option<Namespace>>,
    removed: Vec<Namespace>,
    pub(super) fence: RemovalFence,
    /// The engine's count of changes when the sizes were last published.
    applies: Option<u64>,
    /// When the rates were last published, in monotonic milliseconds.
    rates_ms: u64,
    purge: Option<JoinHandle<()>>,
}

impl ShardNamespaces {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    #[inline]
    pub(super) fn in_slot(&self, slot: Slot) -> Option<Namespace> {
        *self.by_slot.get(usize::from(slot.number()))?
    }

    fn publish_proposers(
        &self,
        shared: &Shared,
        core: &mut Shard,
        now: Now,
        store: &mut Store,
        out: &mut Outbox,
    ) {
        let board = &shared.admin.namespace_usage;
        for &namespace in &self.live {
            board.set_proposer(namespace, core.proposer_of(namespace, now, store, out));
            let is_local = core.has_local_reads(namespace.into());
            let obstacle =
                if is_local { core.lease_obstacle(namespace.into(), now, store, out) } else { None };
            board.update(namespace, |it| it.not_local = obstacle.map(|it| describe(it).to_owned()));
        }
    }

    /// Computes the rates of all namespaces, notes those that fill up, and returns what their clients have done, for the other servers.
    fn review(
        &mut self,
        shared: &Shared,
        me: Option<MemberNumber>,
        now: Now,
    ) -> Vec<(Namespace, ServerCall)> {
        let mut reports = Vec::new();
        let (board, clients) = (&shared.admin.namespace_usage, &shared.admin.namespace_clients);
        let before_ms = replace(&mut self.rates_ms, now.mono_ms);
        for entry in shared.policy.current().namespaces.iter() {
            let (namespace, totals) = (entry.namespace, clients.totals(entry.namespace));
            // The copy of a former owner shrinks although the namespace does not.
            if let Some(is_full) = board.review(entry, totals.unwrap_or_default(), before_ms, now.mono_ms)
                && shared.layout().zip(me).is_some_and(|(it, me)| it.owners(namespace.into()).contains(&me))
            {
                shared.history.space.lock().note_namespace(&entry.name, is_full, now.wall_ms);
            }
            if totals.is_none() {
                continue;
            }
            let names = [Topic::Channel, Topic::Pattern, Topic::ShardChannel]
                .map(|topic| shared.pubsub.count_names(Some(namespace), topic) as u64);
            if let Some(report) = clients.take_report(namespace, board.of(namespace).commands_per_s, names) {
                reports.push((namespace, ServerCall::Statistics(report)));
            }
        }
        reports
    }

    /// The first live owner of a slot purges it. Two at a time would do no harm.
    fn begin_purge(&mut self, shared: &Arc<Shared>, shard: u16, me: Option<MemberNumber>) {
        if self.removed.is_empty() || self.purge.as_ref().is_some_and(|it| !it.is_finished()) {
            return;
        }
        let (Some(topology), Some(me)) = (shared.topology(), me) else { return };
        let is_first = |namespace: &Namespace| {
            topology.layout.owners((*namespace).into()).iter().find(|it| **it == me || topology.is_live(**it))
                == Some(&me)
        };
        // Before that, the clients of other servers could see some keys go.
        let versions = shared.policy.peer_versions.get();
        let is_fenced = |namespace: &Namespace| {
            let (slot, fence) = ((*namespace).into(), &self.fence);
            let owners = topology.layout.owners(slot);
            2 * owners.iter().filter(|it| **it == me || fence.is_known_to(**it, slot, &versions)).count()
                > owners.len()
        };
        let due: Vec<_> = self.removed.iter().copied().filter(is_first).filter(is_fenced).collect();
        if !due.is_empty() {
            self.purge = Some(spawn_local(purge(Arc::clone(shared), shard, due)));
        }
    }
}

fn quota(namespace: Namespace, max_bytes: u64, eviction: Eviction, refusal: String) -> Quota {
    let refusal = ChangeResult::error(refusal).encode();
    Quota { namespace, max_bytes, eviction, refusal, is_exempt: Change::is_exempt_from_oom }
}

fn quota_of(entry: &NamespaceEntry) -> Option<Quota> {
    let (name, max_bytes) = (&entry.name, entry.max_bytes?);
    let why = match entry.eviction {
        Eviction::None => "",
        Eviction::Volatile | Eviction::VolatileBy(_) => ", and too few keys have an expiry",
        Eviction::All | Eviction::AllBy(_) => ", and eviction cannot make room",
    };
    // Some clients compare the first words with those of Redis.
    let refusal = format!(
        "OOM command not allowed when used memory > 'maxmemory'. The namespace '{name}' would exceed its {max_bytes} bytes{why}; \
         nothing was applied. Delete keys, or run: clockwise namespace set {name} --max-size SIZE"
    );
    Some(quota(entry.namespace, max_bytes, entry.eviction, refusal))
}

/// The sketches of all shards. The cluster and each namespace with LRU or LFU get equal shares, so that none displaces another's uses.
fn sketches(namespaces: &Namespaces, cluster: Eviction, memory_bytes: usize) -> Vec<UseTracking> {
    let own: Vec<_> =
        namespaces.iter().filter_map(|it| Some((it.namespace, it.eviction.use_order()?))).collect();
    let bytes = memory_bytes / SKETCH_PART / (own.len() + usize::from(cluster.use_order().is_some())).max(1);
    let cells = (0..CELLS).filter_map(|cell| {
        Some(UseTracking {
            scope: UseScope::Cell(cell),
            order: cluster.use_order()?,
            bytes: bytes / usize::from(CELLS),
        })
    });
    own.into_iter()
        .map(|(it, order)| UseTracking { scope: UseScope::Namespace(it), order, bytes })
        .chain(cells)
        .collect()
}

fn describe(obstacle: LeaseObstacle) -> &'static str {
    match obstacle {
        LeaseObstacle::Owners => "it does not have three owners",
        LeaseObstacle::LayoutChange => "the layout is changing",
        LeaseObstacle::Distance => "no other owner answers its proposer within 60 ms",
    }
}

impl Driver {
    /// The policy has changed, or `core` has started. `eviction` is the cluster's setting.
    pub(super) fn follow_namespaces(&mut self, eviction: Eviction) {
        let (policy, now) = (self.shared.policy.current(), self.reading.now);
        let namespaces = &policy.namespaces;
        let is_own = |namespace: &Namespace| self.owner_of((*namespace).into()) == self.id;
        let live: Vec<_> = namespaces.iter().filter(|it| is_own(&it.namespace)).collect();
        let removed: Vec<_> = namespaces.removed().iter().map(|it| it.namespace).filter(is_own).collect();
        // A command that was under way must not add keys behind the purge.
        let closed = removed.iter().map(|it| {
            quota(*it, 0, Eviction::None, "ERR the namespace was removed; nothing was applied".to_owned())
        });
        let mut sketches = sketches(namespaces, eviction, self.shared.settings.memory_bytes);
        sketches.retain(|it| match it.scope {
            UseScope::Namespace(namespace) => is_own(&namespace),
            UseScope::Cell(cell) => cell % self.shared.shards == self.id,
        });
        if let Some(core) = &mut self.core {
            core.track_uses(&sketches);
            core.set_quotas(closed.chain(live.iter().filter_map(|it| quota_of(it))).collect());
        }
        self.buses.set_events(
            live.iter().filter(|it| it.events.is_on()).map(|it| (it.namespace, it.events)).collect(),
        );
        self.poll_buses();
        self.flush_if_needed();
        self.shared.admin.namespace_usage.keep_only(namespaces);
        let own = &mut self.namespaces;
        own.fence.follow(&removed, policy.version);
        (own.live, own.removed, own.applies) = (live.iter().map(|it| it.namespace).collect(), removed, None);
        own.by_slot = vec![None; own.live.iter().max().map_or(0, |last| usize::from(last.slot_number()) + 1)];
        own.live.iter().for_each(|it| own.by_slot[usize::from(it.slot_number())] = Some(*it));
        self.follow_read_modes();
        if let Some(core) = &mut self.core {
            self.namespaces.publish_proposers(&self.shared, core, now, &mut self.store, &mut self.outbox);
        }
    }

    /// Tells `core` which namespaces have local reads. A server that is about to stop lets its leases run out, so that no grant holds up
    /// the next proposer.
    pub(crate) fn follow_read_modes(&mut self) {
        let policy = self.shared.policy.current();
        let is_local = |it: &&Namespace| {
            policy.namespaces.find(**it).is_some_and(|it| it.reads == ReadMode::Local)
                && !self.shared.lifecycle.stopping()
        };
        let slots: Vec<Slot> = self.namespaces.live.iter().filter(is_local).map(|it| (*it).into()).collect();
        self.core.iter_mut().for_each(|core| core.set_local_reads(&slots));
    }

    /// Called once a second, with the engine's count of changes.
    pub(super) fn tend_namespaces(&mut self, applies: u64) {
        let (board, now) = (&self.shared.admin.namespace_usage, self.reading.now);
        if let Some(core) = &mut self.core {
            self.namespaces.publish_proposers(&self.shared, core, now, &mut self.store, &mut self.outbox);
        }
        cpu_time::take().into_iter().for_each(|(namespace, cpu_ns)| board.add_cpu(namespace, cpu_ns));
        if self.namespaces.applies.replace(applies) != Some(applies) {
            for &namespace in &self.namespaces.live {
                let counts = self.store.hidden(namespace.into());
                let size = (counts.keys_in(0, Databases::All(Some(namespace))), counts.bytes_of(namespace));
                board.update(namespace, |usage| (usage.keys, usage.bytes) = size);
            }
        }
        for (namespace, keys) in self.core.iter_mut().flat_map(|core| core.take_evicted()) {
            board.update(namespace, |usage| usage.evicted_keys += keys);
            if keys > 0
                && let Some(entry) = self.shared.policy.current().namespaces.find(namespace)
            {
                self.shared.admin.namespace_clients.count_keys(namespace, Total::EvictedKeys, keys);
                self.shared.history.space.lock().note_eviction(Some(&entry.name), now.wall_ms);
            }
        }
        for (namespace, keys) in self.core.iter_mut().flat_map(|core| core.take_expired()) {
            self.shared.admin.namespace_clients.count_keys(namespace, Total::ExpiredKeys, keys);
        }
        let me = self.me();
        if self.id == 0 {
            for (namespace, report) in self.namespaces.review(&self.shared, me, now) {
                self.messenger().send_call(Some(namespace), 0, &report);
            }
            self.messenger().repeat_script_flushes();
        }
        if !self.stopping {
            self.namespaces.begin_purge(&self.shared, self.id, me);
        }
    }
}
