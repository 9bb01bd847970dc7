//! Sets up the cluster with which a run begins.

use crate::{
    apps::{Applications, CallDriver, Users},
    batches::BatchClients,
    clock::Clock,
    commands::{self, CommandClients},
    eviction::Cache,
    history::append,
    profile::{Maps, RunPlan},
    random::stream,
    server::{ServerConfig, SimServer, storage::Disk},
    world::layout_log::WEIGHT,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    local::eviction::Eviction,
    membership::layout_log::LayoutRecord,
    placement::layout::{Addresses, Layout, LayoutSpec, MapRow, Member, RoutingMap},
    records::slot::Slot,
    records::version::{DigestKey, TokenKey},
    shard::Capacity,
};
use fastrand::Rng;
use std::sync::Arc;

/// How many slots a row of a routing map has.
const ROW_SLOTS: usize = 1_024;

/// The most that leases allow a monotonic clock to be off.
const MONO_DRIFT_PPM: i64 = 100_000;

/// The first layout, as `clockwise init` creates it.
pub fn first_layout(servers: usize, plan: &RunPlan, rng: &mut Rng) -> Layout {
    let members = (1..=servers as u32)
        .map(|number| Member {
            number: MemberNumber(number),
            node: NodeId(std::array::from_fn(|_| rng.u8(..))),
            token_seed: rng.u64(..),
            positions: Vec::new(),
            weight: WEIGHT,
            dc: format!("dc{}", 1 + (number as usize - 1) % plan.places),
            rack: format!("r{number}"),
            addresses: Addresses::default(),
        })
        .collect();
    let spec = LayoutSpec {
        cluster: std::array::from_fn(|_| rng.u8(..)),
        epoch: Epoch(1),
        replicas: plan.replicas,
        replicas_by_dc: Default::default(),
        token_key: TokenKey(std::array::from_fn(|_| rng.u8(..))),
        digest_key: DigestKey(std::array::from_fn(|_| rng.u8(..))),
        members,
    };
    spec.placed(plan.placement).and_then(Layout::new).expect("numbers and ids are distinct and N is small")
}

/// The clients of a plan for applications, batches or commands.
pub fn users(plan: &RunPlan) -> Option<Box<dyn Users>> {
    let (seed, clients, servers) = (plan.seed, plan.clients, plan.shards.len());
    if plan.eviction != Eviction::None {
        return Some(Box::new(Cache::new(plan)));
    }
    if plan.profile.has_commands() {
        return Some(Box::new(CommandClients::new(plan)));
    }
    if let Some(work) = &plan.batches {
        let source = BatchClients::new(work.clone(), plan.level.strict, seed, plan.turn_us);
        return Some(Box::new(CallDriver::new(source, work.health, seed, clients, servers, plan.think_us)));
    }
    let work = plan.apps?;
    let source = Applications::new(work, plan.level.strict, clients);
    Some(Box::new(CallDriver::new(source, work.health, seed, clients, servers, plan.think_us)))
}

/// One of the servers: a member with that layout, or one that waits to be added.
pub fn new_server(plan: &RunPlan, index: usize, record: &LayoutRecord, rng: &mut Rng) -> SimServer {
    let member = record.layout().spec().members.get(index);
    let config = ServerConfig {
        number: MemberNumber(index as u32 + 1),
        node: member.map_or_else(|| NodeId(std::array::from_fn(|_| rng.u8(..))), |member| member.node),
        shards: plan.shards[index],
        anti_entropy: plan.anti_entropy,
        gc: plan.gc,
        hints: plan.hints,
        capacity: capacity(plan),
        apply: if plan.apps.is_some() || plan.batches.is_some() || plan.eviction != Eviction::None {
            commands::with_lua
        } else if plan.profile.has_commands() {
            |change, target, at| commands::unless_probed(commands::apply, change, target, at)
        } else {
            |change, target, at| commands::unless_probed(append, change, target, at)
        },
        map: match plan.maps {
            Maps::None => None,
            Maps::Same => Some(routing_map(plan, 0)),
            Maps::Different => Some(routing_map(plan, index)),
        },
        bug: plan.bug,
    };
    let mut clock = Clock::default();
    let bound = plan.skew_us as i64;
    clock.jump(rng.i64(-bound..=bound), 0);
    if plan.local_reads {
        clock.mono_ppm = [-MONO_DRIFT_PPM, 0, MONO_DRIFT_PPM][rng.usize(..3)];
    }
    let disk = Disk::new(plan.cold, stream(plan.seed, "disk", index as u64));
    let mut server = SimServer::new(config, disk, clock);
    server.allows_leases = plan.local_reads || plan.freezes_clocks;
    server.disk.has_fast_paths |= plan.local_reads;
    server.quotas.extend(plan.quota.clone());
    if member.is_some() {
        server.init(record).expect("an empty disk takes an identity and a layout");
    }
    server
}

/// A routing map with random masters. To compute a real one takes longer than a whole run.
fn routing_map(plan: &RunPlan, index: usize) -> Arc<RoutingMap> {
    let mut rng = stream(plan.seed, "map", index as u64);
    let slots: Vec<Slot> = Slot::all().collect();
    let row = |slots: &[Slot]| {
        let master = MemberNumber(rng.u32(1..=plan.shards.len() as u32));
        MapRow { first: slots[0], last: slots[slots.len() - 1], master }
    };
    Arc::new(RoutingMap { rows: slots.chunks(ROW_SLOTS).map(row).collect(), owned_slots: 0 })
}

/// In a fifth of the seeds every slot with a key counts as large, so that it is listed, compared and swept by hash.
fn capacity(plan: &RunPlan) -> Capacity {
    if plan.seed % 5 == 4 { Capacity { large_slot_keys: 0, ..plan.capacity } } else { plan.capacity }
}
