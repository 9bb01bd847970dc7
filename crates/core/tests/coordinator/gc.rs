//! GC rounds and collection, on a cluster without delay or loss.

mod large_slots;
mod rules;

use crate::cluster::{Cluster, level};
use clockwise_core::{
    bug::Bug,
    limits::ROUND_SILENCE_MS,
    protocol::message::{Body, RoundStep},
    protocol::request::{Basis, Level, Op, Outcome},
    records::{slot::Slot, storage::Storage},
    shard::LinkState,
};

pub const MAJORITY: Level = level(2, true);
pub const ALL: Level = level(3, true);
/// Longer than a bucket, the safety margin, a pass over all slots and the GC rounds take together.
pub const COLLECTED_MS: u64 = 16_000 + 2_000 + 2 * 2_600 + 2_000;

fn cluster(servers: u32, bug: Bug) -> Cluster {
    let mut cluster = Cluster::new(servers, 3, bug);
    cluster.collect(bug);
    cluster
}

pub fn set(cluster: &mut Cluster, at: u32, key: &str, value: &str) {
    cluster.set(at, key, value, Basis::Plain, MAJORITY);
}

pub fn delete(cluster: &mut Cluster, at: u32, key: &str) {
    let end = cluster.run(at, key, Op::Delete { basis: Basis::Plain }, MAJORITY);
    assert!(matches!(end, Outcome::Written(_)), "{end:?}");
}

pub fn held(cluster: &Cluster) -> Vec<usize> {
    cluster.servers.iter().map(|server| server.store.records().len()).collect()
}

fn collected(cluster: &Cluster) -> u64 {
    cluster.servers.iter().map(|server| server.shard.stats().collect.collected).sum()
}

pub fn away(cluster: &mut Cluster, number: u32) {
    for other in (1..=cluster.servers.len() as u32).filter(|&other| other != number) {
        cluster.link(other, number, LinkState::Down);
        cluster.link(number, other, LinkState::Down);
        cluster.cut.extend([(number, other), (other, number)]);
    }
}

pub fn back(cluster: &mut Cluster, number: u32) {
    cluster.cut.clear();
    for other in (1..=cluster.servers.len() as u32).filter(|&other| other != number) {
        cluster.link(other, number, LinkState::Up);
        cluster.link(number, other, LinkState::Up);
    }
}

#[test]
fn the_fetch_of_a_round_counts_as_a_transfer() {
    let mut cluster = cluster(3, Bug::None);
    away(&mut cluster, 3);
    set(&mut cluster, 1, "{tag}kept", &"v".repeat(100_000));
    set(&mut cluster, 1, "{tag}deleted", "1");
    delete(&mut cluster, 1, "{tag}deleted");
    back(&mut cluster, 3);
    let mut top_rate = 0;
    for _ in 0..2 * COLLECTED_MS / 50 {
        cluster.pass_with_disks(50);
        top_rate = top_rate.max(cluster.servers[2].shard.transfer_bytes_per_s());
    }
    assert!(held(&cluster) == [1; 3] && top_rate > 100_000, "{top_rate}");
}

#[test]
fn an_owner_takes_part_in_a_rival_round_once_the_first_is_void() {
    let mut cluster = cluster(3, Bug::None);
    let owners = cluster.servers[0].shard.layout().owners(Slot::of(b"a")).to_vec();
    set(&mut cluster, 1, "a", "1");
    delete(&mut cluster, 1, "a");
    let tick = |cluster: &mut Cluster, at: usize| {
        cluster.with(owners[at].0, |shard, now, store, out| shard.on_tick(now, store, out))
    };
    let pull = loop {
        cluster.mono_ms += 10;
        tick(&mut cluster, 0);
        let pulls = cluster
            .hold(|body| matches!(body, Body::Rounds(it) if matches!(it[0].1, RoundStep::Pull { .. })));
        if let Some((.., pull)) = pulls.into_iter().next() {
            break pull;
        }
        (1..3).for_each(|at| tick(&mut cluster, at));
        cluster.settle_with_disks();
    };
    let takes_pull_of = |cluster: &mut Cluster, from: usize| {
        cluster.queue.push_back((owners[from], owners[1], pull.clone()));
        cluster.settle();
        tick(cluster, 1);
        !cluster
            .hold(|body| matches!(body, Body::Rounds(it) if matches!(it[0].1, RoundStep::Pulled { .. })))
            .is_empty()
    };
    assert!(takes_pull_of(&mut cluster, 0) && !takes_pull_of(&mut cluster, 2));
    cluster.link(owners[0].0, owners[2].0, LinkState::Down);
    cluster.pass_with_disks(20);
    assert!(takes_pull_of(&mut cluster, 2));
}

#[test]
fn what_is_deleted_everywhere_leaves_the_disk() {
    let mut cluster = cluster(3, Bug::None);
    for key in ["a", "b", "c"] {
        set(&mut cluster, 1, key, "1");
    }
    for key in ["a", "b"] {
        delete(&mut cluster, 2, key);
    }
    cluster.pass_with_disks(1_000);
    assert_eq!(held(&cluster), [3, 3, 3]);
    cluster.pass_with_disks(COLLECTED_MS);
    assert_eq!(held(&cluster), [1, 1, 1], "{:?}", cluster.servers[0].shard.stats().collect);
    assert_eq!(collected(&cluster), 6);
    for server in &cluster.servers {
        assert_eq!(server.store.sums(Slot::of(b"a")).as_deref(), Some(&[][..]));
        assert_eq!(server.shard.stats().collect.slots_waiting, 0);
    }
    // A collected key continues above the counters and times that it had.
    let after = cluster.set(1, "a", "2", Basis::Plain, ALL);
    assert!(after.time > clockwise_core::time::hlc::Hlc::ZERO);
    assert_eq!(cluster.value(3, "a", ALL).as_deref(), Some("2"));
    assert_eq!(cluster.value(3, "b", ALL), None);
}

#[test]
fn deleted_and_expired_records_are_counted_until_they_are_collected() {
    let mut cluster = cluster(3, Bug::None);
    let uncollected = |cluster: &Cluster| -> Vec<u64> {
        cluster.servers.iter().map(|server| server.shard.stats().collect.uncollected).collect()
    };
    // Owners vote on deletes once they have read their stored proposals.
    cluster.pass_with_disks(100);
    for number in 0..40 {
        set(&mut cluster, 1, &format!("{{tag}}{number}"), "1");
        set(&mut cluster, 1, &format!("key-{number}"), "1");
    }
    for (key, rest_ms) in [("soon", 1_000), ("late", 100_000)] {
        let expires_ms = Some(1_000_000 + cluster.mono_ms + rest_ms);
        let value = bytes::Bytes::from_static(b"1");
        cluster.run(1, key, Op::Set { basis: Basis::Plain, value, expires_ms }, MAJORITY);
    }
    for number in 0..30 {
        delete(&mut cluster, 1, &format!("{{tag}}{number}"));
        delete(&mut cluster, 2, &format!("key-{number}"));
    }
    cluster.pass_with_disks(6_000);
    assert_eq!(uncollected(&cluster), [61, 61, 61]);
    cluster.pass_with_disks(COLLECTED_MS + 3_000);
    assert_eq!((held(&cluster), uncollected(&cluster)), (vec![21, 21, 21], vec![0, 0, 0]));
    cluster.pass_with_disks(100_000 + COLLECTED_MS);
    assert_eq!((held(&cluster), uncollected(&cluster)), (vec![20, 20, 20], vec![0, 0, 0]));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_deletes_in_many_slots_take_no_longer_than_one() {
    let mut cluster = cluster(3, Bug::None);
    for number in 0..3_000 {
        set(&mut cluster, 1, &format!("key-{number}"), "1");
        delete(&mut cluster, 1, &format!("key-{number}"));
    }
    cluster.pass_with_disks(COLLECTED_MS);
    assert_eq!(held(&cluster), [0, 0, 0]);
    let stats = cluster.servers[0].shard.stats().collect;
    assert_eq!(stats.slots_swept, 0, "no slot is read through for it");
}

#[test]
fn what_was_deleted_before_a_restart_is_found_by_reading_its_slot() {
    let mut cluster = cluster(3, Bug::None);
    for number in 0..200 {
        let key = format!("{}-{number}", ["{tag}", "key"][number % 2]);
        set(&mut cluster, 1, &key, "1");
        delete(&mut cluster, 1, &key);
    }
    set(&mut cluster, 1, "{tag}", "1");
    cluster.collect(Bug::None);
    cluster.pass_with_disks(COLLECTED_MS + 3_000);
    assert_eq!(held(&cluster), [1, 1, 1]);
    assert!(cluster.servers[0].shard.stats().collect.slots_swept >= 90);
}

#[test]
fn a_server_that_missed_the_delete_is_waited_for() {
    let mut cluster = cluster(3, Bug::None);
    set(&mut cluster, 1, "a", "1");
    away(&mut cluster, 3);
    delete(&mut cluster, 1, "a");
    cluster.pass_with_disks(2 * COLLECTED_MS);
    assert_eq!(collected(&cluster), 0);
    let coordinator = cluster.servers[0].shard.layout().owners(Slot::of(b"a"))[0].0;
    let waits: Vec<u32> =
        cluster.servers.iter().flat_map(|it| it.shard.collect_waits()).map(|it| it.0.0).collect();
    assert!(waits.contains(&3) || coordinator == 3, "{waits:?}");
    // The key stays in use meanwhile.
    set(&mut cluster, 2, "a", "2");
    delete(&mut cluster, 1, "a");
    back(&mut cluster, 3);
    cluster.pass_with_disks(2 * COLLECTED_MS);
    assert_eq!(held(&cluster), [0, 0, 0]);
    assert_eq!(cluster.value(3, "a", ALL), None);
}

/// After a minute every owner considers the slot neglected and starts a GC round of its own. These rounds must not void
/// each other for ever.
#[test]
fn owners_that_find_a_slot_neglected_do_not_void_each_others_rounds() {
    let mut cluster = cluster(3, Bug::None);
    set(&mut cluster, 1, "a", "1");
    away(&mut cluster, 3);
    delete(&mut cluster, 1, "a");
    cluster.pass_with_disks(ROUND_SILENCE_MS + COLLECTED_MS);
    back(&mut cluster, 3);
    cluster.pass_with_disks(COLLECTED_MS);
    assert_eq!(held(&cluster), [0, 0, 0]);
}

#[test]
fn a_quiet_cluster_says_nothing_about_rounds() {
    let mut cluster = cluster(5, Bug::None);
    for key in 0..20 {
        set(&mut cluster, 1, &format!("k{key}"), "1");
    }
    cluster.pass_with_disks(2 * COLLECTED_MS);
    let frames: u64 = cluster.servers.iter().map(|server| server.shard.stats().collect.frames).sum();
    assert_eq!(frames, 0);
}

#[test]
fn full_disks_collect_what_is_deleted_or_has_expired() {
    let mut cluster = cluster(3, Bug::None);
    set(&mut cluster, 1, "{a}deleted", "v");
    // The third owner is full first, and misses writes of the slot.
    cluster.servers[2].store.is_in_reserve = true;
    cluster.pass(1_200);
    set(&mut cluster, 1, "{a}stays", "v");
    let expires = Op::Set { basis: Basis::Plain, value: "v".into(), expires_ms: Some(1) };
    assert!(matches!(cluster.run(1, "{a}expired", expires, MAJORITY), Outcome::Written(_)));
    cluster.servers.iter_mut().for_each(|server| server.store.is_in_reserve = true);
    cluster.pass(1_200);
    delete(&mut cluster, 2, "{a}deleted");
    cluster.pass_with_disks(COLLECTED_MS);
    assert_eq!(held(&cluster), [1, 1, 1]);
}
