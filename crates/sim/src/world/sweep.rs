//! Checks that the sweep deletes the pages of values that are gone. No client can see pages, so this check reads the stores.

use crate::{
    clock::WALL_BASE_MS,
    profile::Maps,
    server::{ProcessState, SimServer},
    world::World,
};
use bytes::Bytes;
use clockwise_core::{
    changes::pages::{PageId, generation_of},
    records::{slot::Slot, version::Record},
};
use std::collections::BTreeMap;

/// How long the sweep may take after the last reads, in microseconds.
const SWEEP_US: u64 = 120_000_000;
/// How often the stores are read, in microseconds.
const STEP_US: u64 = 2_000_000;

/// Waits until every live page belongs to a live root. Only anti-entropy brings the first owner the pages that it has missed. While
/// the routing maps differ, a slot may have no server that takes itself for the proposer.
pub fn await_sweep(world: &mut World) {
    if !world.plan.anti_entropy || world.plan.maps == Maps::Different {
        return;
    }
    let until_us = world.queue.now_us() + SWEEP_US;
    world.idle = true;
    while world.broken.is_none() {
        let garbage = world.slots_in_use().into_iter().find_map(|slot| garbage_in(world, slot));
        let Some(what) = garbage else { break };
        if world.queue.now_us() >= until_us {
            world.broken = Some(format!("{what} long after healing"));
        }
        world.run_for(STEP_US);
    }
    world.idle = false;
}

/// Describes a live page that belongs to no root, in the copy of any owner.
fn garbage_in(world: &mut World, slot: Slot) -> Option<String> {
    let at_us = world.queue.now_us();
    let is_owner = |server: &SimServer| server.state == ProcessState::Running && server.owns(slot);
    let owners: Vec<usize> = (0..world.servers.len()).filter(|at| is_owner(&world.servers[*at])).collect();
    // After a leap of its clock, a server leaves the pages of expired keys alone for an hour.
    let has_leapt =
        |at: &&usize| world.servers[**at].process.as_ref().is_some_and(|it| it.timekeeper.judgement().leapt);
    let leapt: Vec<usize> = owners.iter().filter(has_leapt).map(|at| at + 1).collect();
    if !leapt.is_empty() {
        world.note(|| format!("the clocks of servers {leapt:?} have leapt"));
    }
    let wall_ms = WALL_BASE_MS + at_us / 1_000;
    owners.into_iter().find_map(|owner| {
        let records = world.servers[owner].records_of(slot, at_us);
        world.settle(owner);
        let Some(records) = records else { return Some(format!("s{} cannot list {slot:?}", owner + 1)) };
        let is_kept_expired = |key: &Bytes| {
            let record =
                records.iter().find(|it| it.0 == *key).and_then(|it| Record::decode(it.1.clone()).ok());
            !leapt.is_empty() && record.is_some_and(|it| it.versions.iter().any(|it| it.expired(wall_ms)))
        };
        let live = |(key, record): (Bytes, Bytes)| {
            Some((key, Record::decode(record).ok()?.plain(wall_ms)?.entry()?))
        };
        let live: BTreeMap<_, _> = records.iter().cloned().filter_map(live).collect();
        let has_root = |page: &PageId| {
            let header = live.get(&PageId::header(page.generation).key(slot));
            header.and_then(|header| live.get(&header.bytes)).and_then(generation_of) == Some(page.generation)
                || header.is_some_and(|header| is_kept_expired(&header.bytes))
        };
        let page = live.keys().filter_map(|key| PageId::parse(slot, key)).find(|page| !has_root(page))?;
        Some(format!("s{} has {page:?} without a root", owner + 1))
    })
}
