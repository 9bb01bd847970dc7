//! Plain writes that replace a whole record. Owners that have the same record as the coordinator store what it has computed,
//! and all others join the write. Debug builds compare each result with that of the join.

use super::cluster::{BLIND, Cluster, level, plain};
use clockwise_core::{
    base::ids::{Actor, MemberNumber},
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Detail, Level, Need, Op},
    records::slot::Slot,
    records::storage::{Mutation, Storage},
    records::version::{Record, SlotMeta, Value},
    shard::SlowReason,
};

const TWO: Level = level(2, false);

/// Three servers that have run for a while, and take writes as whole records.
fn cluster() -> Cluster {
    cluster_with(Bug::None)
}

fn cluster_with(bug: Bug) -> Cluster {
    let mut cluster = Cluster::new(3, 3, bug);
    cluster.pass(10_000);
    cluster
}

/// Begins a write, and returns how many owners were sent a whole record.
fn overwrites_sent(cluster: &mut Cluster, at: u32, op: Op) -> usize {
    cluster.begin(at, "k", op, TWO);
    let whole = cluster.hold(|body| matches!(body, Body::Overwrite { .. }));
    let count = whole.len();
    cluster.queue.extend(whole);
    cluster.settle();
    count
}

/// All owners have the same record and the same sums.
fn assert_equal(cluster: &mut Cluster, value: Option<&str>) {
    let slot = Slot::of(b"k");
    let held: Vec<_> = cluster
        .servers
        .iter_mut()
        .map(|server| {
            let sums = server.store.sums(slot).map(|sums| sums.to_vec());
            (
                server.store.get_from_memory(slot, b"k").map(|(record, _)| record),
                sums,
                server.store.live(slot),
            )
        })
        .collect();
    assert!(held.iter().all(|it| *it == held[0]), "{held:?}");
    let found = cluster.get(1, "k", TWO).record.plain(0).map(|version| version.value.clone());
    assert_eq!(found, value.map(|value| Value::Bytes(value.to_owned().into())));
}

#[test]
fn owners_in_step_get_the_whole_record() {
    let mut cluster = cluster();
    assert_eq!(overwrites_sent(&mut cluster, 1, plain("first")), 2, "also for a new key");
    for (at, value) in [(1, "a"), (2, "b"), (2, "c"), (3, "d"), (1, "")] {
        assert_eq!(overwrites_sent(&mut cluster, at, plain(value)), 2, "{value}");
        assert_equal(&mut cluster, Some(value));
    }
}

fn expiring(value: &'static str, in_s: u64) -> Op {
    Op::Set { basis: Basis::Plain, value: value.into(), expires_ms: Some(2_000_000 + in_s * 1_000) }
}

fn slow_replicas(cluster: &Cluster) -> u64 {
    cluster.servers.iter().map(|server| server.shard.stats().slow_path.replica.of(SlowReason::Record)).sum()
}

#[test]
fn new_deleted_and_expiring_keys_get_the_whole_record() {
    let mut cluster = cluster_with(Bug::None);
    let write = |cluster: &mut Cluster, at, op, value| {
        let slow = slow_replicas(cluster);
        assert_eq!((overwrites_sent(cluster, at, op), slow_replicas(cluster)), (2, slow), "{value}");
        assert_equal(cluster, Some(value));
    };
    write(&mut cluster, 1, plain("new"), "new");
    write(&mut cluster, 2, expiring("leaf to bucket", 0), "leaf to bucket");
    write(&mut cluster, 3, expiring("same bucket", 0), "same bucket");
    write(&mut cluster, 1, expiring("other bucket", 9_000), "other bucket");
    write(&mut cluster, 2, plain("bucket to leaf"), "bucket to leaf");
    for (op, value) in [(plain("deleted"), "deleted"), (expiring("deleted again", 0), "deleted again")] {
        cluster.run(1, "k", Op::Delete { basis: Basis::Plain }, TWO);
        assert_equal(&mut cluster, None);
        write(&mut cluster, 3, op, value);
    }
}

#[test]
fn a_write_of_a_new_key_does_not_replace_a_record_that_its_coordinator_lacks() {
    let mut cluster = cluster_with(Bug::None);
    cluster.begin(1, "k", expiring("late", 0), TWO);
    let late = cluster.hold(|body| matches!(body, Body::Overwrite { .. }));
    cluster.pass(10);
    overwrites_sent(&mut cluster, 2, plain("later"));
    cluster.lost = Some(|_, body| matches!(body, Body::WriteAck { .. }));
    cluster.queue.extend(late);
    cluster.settle();
    cluster.lost = None;
    assert_equal(&mut cluster, Some("later"));
}

#[test]
fn a_write_that_claims_unused_counters_is_stored_whole_or_joined() {
    for gone in [0, 3, 7] {
        let mut cluster = cluster_with(Bug::None);
        let actor = Some(Actor { member: MemberNumber(1), incarnation: 1 });
        let mut meta = Vec::new();
        SlotMeta { actor, used: 7, gone, ..SlotMeta::default() }.encode(&mut meta);
        cluster.servers[0].store.apply(Slot::of(b"k"), &[Mutation::SlotMeta(&meta)]);
        cluster.lost = Some(|to, body| to == MemberNumber(3) && matches!(body, Body::Overwrite { .. }));
        overwrites_sent(&mut cluster, 2, plain("missed"));
        cluster.lost = None;
        assert_eq!(overwrites_sent(&mut cluster, 1, plain("a")), 2);
        assert_eq!(slow_replicas(&cluster), 1, "only the owner that has missed a write");
        assert_equal(&mut cluster, Some("a"));
        let (stored, _) = cluster.servers[2].store.get_from_memory(Slot::of(b"k"), b"k").unwrap();
        let claimed = Record::decode(stored).unwrap().seen.ranges()[0];
        assert_eq!((claimed.lo, claimed.hi), (gone + 1, 8));
    }
}

#[test]
fn a_write_over_siblings_is_sent_as_a_write() {
    let mut cluster = cluster_with(Bug::None);
    overwrites_sent(&mut cluster, 3, plain("d"));
    cluster.run(1, "k", Op::Set { basis: BLIND, value: "e".into(), expires_ms: None }, TWO);
    assert_eq!(overwrites_sent(&mut cluster, 1, plain("f")), 0, "there are two values to replace");
    assert_eq!(overwrites_sent(&mut cluster, 1, plain("g")), 2);
    assert_equal(&mut cluster, Some("g"));
}

#[test]
fn an_owner_that_has_missed_a_write_joins_the_next_one() {
    let mut cluster = cluster();
    overwrites_sent(&mut cluster, 1, plain("a"));
    cluster.lost = Some(|to, body| to == MemberNumber(3) && matches!(body, Body::Overwrite { .. }));
    overwrites_sent(&mut cluster, 1, plain("missed"));
    cluster.lost = None;
    assert_eq!(overwrites_sent(&mut cluster, 2, plain("b")), 2);
    assert_equal(&mut cluster, Some("b"));
}

#[test]
fn concurrent_writes_end_with_the_same_record_everywhere() {
    let mut cluster = cluster();
    overwrites_sent(&mut cluster, 1, plain("a"));
    for at in 1..=3 {
        cluster.begin(at, "k", plain(["x", "y", "z"][at as usize - 1]), TWO);
    }
    cluster.settle();
    let value = cluster.value(2, "k", level(3, true));
    assert_equal(&mut cluster, value.as_deref());
}

#[test]
fn each_request_on_the_slow_path_counts_once_with_its_reason() {
    let mut cluster = cluster();
    let mut counted = |op: Op, level: Level| {
        let before = cluster.servers[0].shard.stats().slow_path;
        cluster.begin_for(Detail::ValueOnly, 1, "k", op, level);
        cluster.settle();
        let after = cluster.servers[0].shard.stats().slow_path;
        let changed = after.iter().zip(before.iter()).map(|(new, old)| (new.0, new.1, new.2 - old.2));
        changed.filter(|(.., count)| *count > 0).collect::<Vec<_>>()
    };
    assert_eq!(counted(plain("new"), TWO), []);
    assert_eq!(counted(plain("fast"), TWO), []);
    assert_eq!(counted(plain("all"), level(3, false)), [("coordinator", "level", 1)]);
    assert_eq!(
        counted(Op::Get, Level { need: Need::LocalQuorum, strict: true }),
        [("coordinator", "level", 1)]
    );
    let causal = Op::Set { basis: BLIND, value: "v".into(), expires_ms: None };
    assert_eq!(counted(causal, TWO), [("coordinator", "command", 1)]);
    assert_eq!(counted(plain("over siblings"), TWO), [("coordinator", "record", 1)]);
    assert_eq!(
        cluster.servers[1].shard.stats().slow_path.replica.of(SlowReason::Record),
        2,
        "the causal write, and the write over its siblings"
    );
}

#[test]
fn a_late_overwrite_does_not_replace_a_later_write() {
    for (bug, expected) in [(Bug::None, "later"), (Bug::OverwriteNotCompared, "late")] {
        let mut cluster = cluster_with(bug);
        overwrites_sent(&mut cluster, 1, plain("a"));
        cluster.begin(1, "k", plain("late"), TWO);
        let late = cluster.hold(|body| matches!(body, Body::Overwrite { .. }));
        cluster.pass(10);
        overwrites_sent(&mut cluster, 2, plain("later"));
        // After their refusals the late write would be minted again.
        cluster.lost = Some(|_, body| matches!(body, Body::WriteAck { .. }));
        cluster.queue.extend(late);
        cluster.settle();
        assert_eq!(cluster.value(3, "k", level(1, false)).as_deref(), Some(expected), "{bug:?}");
    }
}

/// Writes through server 1 while all records are only on the disks. Returns which servers have read from their disk.
fn disks_read(cluster: &mut Cluster, op: Op) -> [bool; 3] {
    cluster.servers.iter_mut().for_each(|server| server.store.flush());
    cluster.begin(1, "k", op, TWO);
    [1, 2, 3].map(|number| {
        let has_read = cluster.load(number);
        cluster.settle_with_disk(number);
        has_read
    })
}

#[test]
fn only_the_coordinator_reads_from_its_disk() {
    let mut cluster = cluster();
    overwrites_sent(&mut cluster, 2, plain("first"));
    for op in [plain("v"), expiring("v", 0), expiring("v", 0), expiring("v", 9_000), plain("v")] {
        assert_eq!(disks_read(&mut cluster, op), [true, false, false]);
        assert_equal(&mut cluster, Some("v"));
    }
    cluster.run(1, "k", Op::Delete { basis: Basis::Plain }, TWO);
    assert_eq!(disks_read(&mut cluster, plain("again")), [true, false, false]);
    assert_equal(&mut cluster, Some("again"));
    assert_eq!(cluster.servers[2].shard.stats().writes_without_lookup, 6);
}

const DELETE: Op = Op::Delete { basis: Basis::Plain };

#[test]
fn an_owner_that_has_missed_a_value_joins_its_tombstone() {
    let mut cluster = cluster();
    overwrites_sent(&mut cluster, 3, plain("a"));
    cluster.lost = Some(|to, body| to == MemberNumber(1) && matches!(body, Body::Overwrite { .. }));
    overwrites_sent(&mut cluster, 2, plain("missed"));
    cluster.lost = None;
    cluster.run(3, "k", DELETE, TWO);
    assert_equal(&mut cluster, None);
}

#[test]
fn an_owner_reads_if_its_sum_differs_or_is_unknown() {
    let mut cluster = cluster();
    overwrites_sent(&mut cluster, 1, plain("a"));
    cluster.lost = Some(|to, body| to == MemberNumber(3) && matches!(body, Body::Overwrite { .. }));
    overwrites_sent(&mut cluster, 1, plain("missed"));
    cluster.lost = None;
    assert_eq!(disks_read(&mut cluster, plain("b")), [true, false, true]);
    assert_equal(&mut cluster, Some("b"));
    cluster.servers[1].store.unknown.insert(Slot::of(b"k"));
    assert_eq!(disks_read(&mut cluster, plain("c")), [true, true, false]);
}

#[test]
fn proofs_are_sent_only_after_a_disk_read() {
    let mut cluster = cluster_with(Bug::None);
    overwrites_sent(&mut cluster, 1, plain("a"));
    disks_read(&mut cluster, plain("from the disk"));
    overwrites_sent(&mut cluster, 1, plain("from memory, soon after"));
    cluster.pass(1_000);
    overwrites_sent(&mut cluster, 1, plain("later"));
    assert_eq!(cluster.servers[1].shard.stats().writes_without_lookup, 2);
}
