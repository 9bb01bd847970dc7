//! Checks that every transaction across slots is finished after healing. No client can see their records, so this check reads the stores.

use crate::{clock::WALL_BASE_MS, profile::faults::FaultKind, server::ProcessState, world::World};
use bytes::Bytes;
use clockwise_core::{
    records::key::{self, TransactionKey},
    records::version::Record,
};
use std::collections::{BTreeMap, BTreeSet};

/// How long the recoveries may take, in microseconds.
const RECOVERY_US: u64 = 40_000_000;
/// How often the stores are read, in microseconds.
const STEP_US: u64 = 1_000_000;

/// Waits until no record is left. Then tells the clients which keys exist, or have the lock of a late prepare.
pub fn await_transactions(world: &mut World) {
    let until_us = world.queue.now_us() + RECOVERY_US;
    let is_left = |key: &&Bytes| TransactionKey::needs_finishing(key);
    while world.broken.is_none() {
        let (copies, is_damaged) = live_copies(world);
        // One owner may have missed a delete.
        let left = copies.keys().filter(is_left).find(|key| copies[*key] > 1);
        if let Some(apps) = world.apps.as_mut().filter(|apps| left.is_none() && !is_damaged && !apps.waits())
        {
            return apps.see_keys(BTreeSet::from_iter(copies.into_keys().filter(|it| !key::is_hidden(it))));
        }
        if world.queue.now_us() >= until_us {
            world.broken = Some(format!(
                "a command is not finished long after healing; left of a transaction: {left:?}; damage: {is_damaged}"
            ));
        }
        world.idle = true;
        world.run_for(STEP_US);
        world.idle = false;
        world.drain_hints();
    }
}

/// For each key in the slots of the clients: how many owners have a value. True if the reads have met bit rot, which starts a rebuild.
fn live_copies(world: &mut World) -> (BTreeMap<Bytes, usize>, bool) {
    let mut is_damaged = false;
    let (at_us, mut copies) = (world.queue.now_us(), BTreeMap::new());
    for slot in BTreeSet::from_iter(world.slots_in_use()) {
        for at in 0..world.servers.len() {
            if world.servers[at].state != ProcessState::Running || !world.servers[at].owns(slot) {
                continue;
            }
            let records = world.servers[at].records_of(slot, at_us);
            is_damaged |= records.is_none();
            assert!(!is_damaged || world.plan.weights[FaultKind::Rot as usize] > 0, "no disk is damaged");
            for (key, record) in records.unwrap_or_default() {
                let record = Record::decode(record).expect("no disk is damaged");
                if record.plain(WALL_BASE_MS + at_us / 1_000).is_some() {
                    *copies.entry(key).or_default() += 1;
                }
            }
            world.settle(at);
        }
    }
    (copies, is_damaged)
}
