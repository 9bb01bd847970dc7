//! Copies of the servers' data that were made one after another and are restored together. Nothing that was deleted
//! comes back, and everything that a majority of the copies holds is kept.

use crate::{
    cluster::{Cluster, Memory},
    gc::{ALL, COLLECTED_MS, away, delete, set},
    rebuild::heal,
};
use clockwise_core::{
    bug::Bug,
    records::version::{SlotMeta, SlotState},
    records::{slot::Slot, storage::Storage},
};

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.collect(Bug::None);
    cluster.pass_with_disks(20);
    cluster
}

fn copy(cluster: &Cluster, number: u32) -> Memory {
    cluster.servers[number as usize - 1].store.clone()
}

fn restore(cluster: &mut Cluster, copies: [Memory; 3]) {
    for (server, copy) in cluster.servers.iter_mut().zip(copies) {
        server.store = copy;
    }
    cluster.collect_as(9);
}

fn set_back(cluster: &Cluster) -> Vec<u64> {
    cluster.servers.iter().map(|server| server.shard.stats().rebuild.slots_set_back).collect()
}

fn slot_meta(store: &Memory, key: &str) -> SlotMeta {
    store
        .slot_meta(Slot::of(key.as_bytes()))
        .map_or(SlotMeta::default(), |it| SlotMeta::decode(it).expect("sound"))
}

#[test]
fn what_was_deleted_and_collected_after_the_first_copy_stays_deleted() {
    let mut cluster = cluster();
    for key in ["{tag}a", "{tag}b", "{tag}c"] {
        set(&mut cluster, 1, key, "old");
    }
    let first = copy(&cluster, 1);
    delete(&mut cluster, 2, "{tag}a");
    set(&mut cluster, 2, "{tag}b", "new");
    cluster.pass_with_disks(COLLECTED_MS);
    let [second, third] = [copy(&cluster, 2), copy(&cluster, 3)];
    assert_eq!(second.records().len(), 2, "the delete is collected");
    restore(&mut cluster, [first, second, third]);
    cluster.pass_with_disks(8_000);
    assert_eq!(set_back(&cluster), [1, 0, 0]);
    for at in 1..=3 {
        assert_eq!(cluster.value(at, "{tag}a", ALL), None);
        assert_eq!(cluster.value(at, "{tag}b", ALL).as_deref(), Some("new"));
        assert_eq!(cluster.value(at, "{tag}c", ALL).as_deref(), Some("old"));
    }
    let records = |number: usize| cluster.servers[number].store.records();
    assert!(records(0) == records(1) && records(1) == records(2));
}

#[test]
fn writes_and_deletes_that_the_older_copies_alone_hold_are_kept() {
    let mut cluster = cluster();
    for key in ["{tag}gone", "{tag}a", "{tag}b", "{tag}c"] {
        set(&mut cluster, 1, key, "old");
    }
    cluster.pass_with_disks(100);
    let behind = copy(&cluster, 3);
    // These writes do not reach s3.
    away(&mut cluster, 3);
    delete(&mut cluster, 1, "{tag}a");
    set(&mut cluster, 2, "{tag}b", "new");
    set(&mut cluster, 2, "{tag}d", "new");
    cluster.pass_with_disks(100);
    let [first, second] = [copy(&cluster, 1), copy(&cluster, 2)];
    heal(&mut cluster);
    // The copy of s3 has a higher GC watermark than the others: before the copies were made, s3 was the last to finish
    // a GC round.
    let mut third = behind;
    let mut ahead = slot_meta(&third, "{tag}a");
    let closed = cluster.get(1, "{tag}c", ALL).record.hi;
    (ahead.fence, ahead.watermark) = (closed, closed);
    let mut encoded = Vec::new();
    ahead.encode(&mut encoded);
    third.apply(Slot::of(b"tag"), &[clockwise_core::records::storage::Mutation::SlotMeta(&encoded)]);
    restore(&mut cluster, [first, second, third]);
    cluster.pass_with_disks(8_000);
    assert_eq!(set_back(&cluster), [1, 1, 0]);
    for at in 1..=3 {
        assert_eq!(cluster.value(at, "{tag}a", ALL), None, "the delete was acknowledged by two");
        assert_eq!(cluster.value(at, "{tag}b", ALL).as_deref(), Some("new"));
        assert_eq!(cluster.value(at, "{tag}c", ALL).as_deref(), Some("old"));
        assert_eq!(cluster.value(at, "{tag}d", ALL).as_deref(), Some("new"));
        assert_eq!(slot_meta(&cluster.servers[at as usize - 1].store, "{tag}a").state, SlotState::Complete);
    }
}
