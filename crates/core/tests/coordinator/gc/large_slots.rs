//! How many records are read to list, repair and collect in a large slot. Here a slot is large from 129 keys on.

use super::{COLLECTED_MS, MAJORITY, away, back, delete, held, set};
use crate::exchanges::asks_roots;
use crate::{cluster::Cluster, lists::scan};
use clockwise_core::{
    bug::Bug,
    limits::{GC_CANDIDATE_MS, ROUND_TIMEOUT_MS, SCRUB_WAITING},
    protocol::request::{Basis, Op, Outcome},
    records::{slot::Slot, storage::Storage},
};
use std::collections::BTreeSet;

const KEYS: usize = 1_200;

fn key(number: usize) -> String {
    format!("{{app}}{number}")
}

fn empty(anti_entropy: bool) -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.collect_large(128, Bug::None);
    if !anti_entropy {
        cluster.lost = Some(|_, body| asks_roots(body));
    }
    // This delays the regular scrub for a minute.
    cluster.servers.iter_mut().for_each(|server| server.store.pages_are_costly = true);
    cluster
}

fn filled(anti_entropy: bool) -> Cluster {
    let mut cluster = empty(anti_entropy);
    (0..KEYS).for_each(|number| set(&mut cluster, 1, &key(number), "old"));
    cluster.pass_with_disks(1_100);
    take_read(&mut cluster);
    cluster
}

fn set_expiring(cluster: &mut Cluster, number: usize, after_ms: u64) {
    let op = Op::Set {
        value: "v".into(),
        expires_ms: Some(1_000_000 + cluster.mono_ms + after_ms),
        basis: Basis::Plain,
    };
    assert!(matches!(cluster.run(1, &key(number), op, MAJORITY), Outcome::Written(_)));
}

/// The records in the pages of all servers since the last call.
fn take_read(cluster: &mut Cluster) -> usize {
    cluster.servers.iter_mut().map(|server| std::mem::take(&mut server.store.paged_records)).sum()
}

fn has_ranges(cluster: &Cluster) -> bool {
    cluster.servers[0].store.range_sums(Slot::of(b"app")).is_some()
}

#[test]
fn a_slot_that_a_load_fills_gets_finer_ranges_only_afterwards() {
    let (mut cluster, slot) = (filled(false), Slot::of(b"app"));
    let depths = |cluster: &Cluster| {
        let store = &cluster.servers[0].store;
        (store.tree_depth(slot).unwrap(), store.range_sums(slot).unwrap().depth())
    };
    let seen = [1, 2, 3, 4].map(|second| {
        (0..KEYS).for_each(|number| set(&mut cluster, 1, &key(second * KEYS + number), "v"));
        cluster.pass_with_disks(1_000);
        depths(&cluster)
    });
    assert_eq!(seen, [seen[0]; 4]);
    cluster.pass_with_disks(2_100);
    assert!(depths(&cluster).1 > seen[0].1);
}

#[test]
fn a_scan_reads_each_record_once_at_each_asked_owner() {
    let mut cluster = filled(false);
    let mut all = 0;
    let keys = scan(&mut cluster, 1, 100, |cluster| {
        let read = take_read(cluster);
        assert!(read <= 200, "{read}");
        all += read;
    });
    assert_eq!((keys.len(), BTreeSet::from_iter(&keys).len(), all), (KEYS, KEYS, 2 * KEYS));
}

#[test]
fn a_scan_is_exact_at_an_owner_that_is_behind() {
    let mut cluster = filled(false);
    away(&mut cluster, 3);
    (0..150).for_each(|number| delete(&mut cluster, 1, &key(number)));
    (KEYS..KEYS + 150).for_each(|number| set(&mut cluster, 1, &key(number), "new"));
    back(&mut cluster, 3);
    let keys = BTreeSet::from_iter(scan(&mut cluster, 3, 100, |_| {}));
    assert_eq!(keys, (150..KEYS + 150).map(|number| key(number).into()).collect());
}

#[test]
fn anti_entropy_reads_the_ranges_that_differ_or_else_the_slot() {
    let mut cluster = filled(true);
    for (missed, most_read) in [(1, 60), (90, 1_000), (600, 5 * KEYS)] {
        away(&mut cluster, 3);
        (0..missed).for_each(|number| set(&mut cluster, 1, &key(number), "new"));
        delete(&mut cluster, 1, &key(KEYS - missed));
        set_expiring(&mut cluster, KEYS + missed, 3_600_000);
        back(&mut cluster, 3);
        cluster.pass_with_disks(5_000);
        assert!(cluster.servers[0].store.records() == cluster.servers[2].store.records(), "{missed}");
        let read = take_read(&mut cluster);
        assert!(read <= most_read, "{read} records for {missed} writes");
    }
}

#[test]
fn a_round_fetches_a_missed_delete_from_its_range() {
    let mut cluster = filled(false);
    for absent in 1..=3 {
        away(&mut cluster, absent);
        delete(&mut cluster, absent % 3 + 1, &key(absent as usize));
        back(&mut cluster, absent);
    }
    cluster.pass_with_disks(COLLECTED_MS);
    assert_eq!(held(&cluster), [KEYS - 3; 3]);
    assert!(take_read(&mut cluster) < 60);
}

#[test]
fn a_round_lasts_as_long_as_its_fetches_make_progress() {
    let mut cluster = filled(false);
    let owners = cluster.servers[0].shard.layout().owners(Slot::of(b"app")).to_vec();
    for (at, absent) in owners.iter().take(2).enumerate() {
        away(&mut cluster, absent.0);
        (0..300).for_each(|number| delete(&mut cluster, owners[2].0, &key(300 * at + number)));
        back(&mut cluster, absent.0);
    }
    cluster.mono_ms += COLLECTED_MS;
    let began_ms = cluster.mono_ms;
    while cluster.servers.iter().all(|server| server.shard.stats().collect.collected == 0) {
        assert!(cluster.mono_ms < began_ms + 5 * ROUND_TIMEOUT_MS, "the round ends");
        // Each disk reads one page in this time.
        cluster.pass(ROUND_TIMEOUT_MS * 2 / 5);
        (1..=3).for_each(|number| _ = cluster.load(number));
    }
    assert!(cluster.mono_ms > began_ms + 2 * ROUND_TIMEOUT_MS);
    assert!(cluster.servers.iter().all(|server| server.shard.stats().collect.rounds_void == 0));
}

#[test]
fn a_sweep_reads_only_what_is_due() {
    const LONG_MS: u64 = 2 * GC_CANDIDATE_MS;
    let mut cluster = filled(false);
    set_expiring(&mut cluster, 0, 3 * LONG_MS);
    for (round, left, most_read) in [(1, KEYS - 1, 3), (2, KEYS - 3, 6), (3, KEYS - 4, 3)] {
        set_expiring(&mut cluster, round, LONG_MS);
        cluster.mono_ms += 2 * LONG_MS;
        cluster.pass_with_disks(3_000);
        assert_eq!(held(&cluster), [left; 3]);
        assert!(take_read(&mut cluster) <= most_read, "round {round}");
    }
}

#[test]
fn range_sums_come_and_go_with_the_keys() {
    let mut cluster = empty(false);
    assert!(!has_ranges(&cluster));
    (0..200).for_each(|number| set(&mut cluster, 1, &key(number), "v"));
    cluster.pass_with_disks(1_100);
    assert!(has_ranges(&cluster));
    (0..200).for_each(|number| delete(&mut cluster, 1, &key(number)));
    cluster.pass_with_disks(COLLECTED_MS);
    assert!(!has_ranges(&cluster));
}

#[test]
fn a_new_key_among_expiring_keys_causes_no_count() {
    let mut cluster = empty(false);
    (0..600).for_each(|number| set_expiring(&mut cluster, number, 3_600_000));
    cluster.pass_with_disks(1_100);
    take_read(&mut cluster);
    set_expiring(&mut cluster, 600, 3_600_000);
    cluster.pass_with_disks(1_100);
    assert_eq!(take_read(&mut cluster), 0);
}

#[test]
fn a_burst_of_writes_repeats_only_one_page_of_a_count() {
    let mut cluster = empty(false);
    (0..KEYS).for_each(|number| set(&mut cluster, 1, &key(number), "old"));
    cluster.pass(10);
    assert!((1..=3).all(|number| cluster.load(number)));
    take_read(&mut cluster);
    (0..=SCRUB_WAITING.real).for_each(|_| set(&mut cluster, 1, &key(999), "new"));
    cluster.pass_with_disks(100);
    assert!(has_ranges(&cluster));
    assert_eq!(take_read(&mut cluster), 3 * (KEYS - 1_000));
    assert_eq!(cluster.servers[0].shard.stats().exchange.trees_repaired, 0);
}
