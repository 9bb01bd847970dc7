//! Reads that a server answers from memory: each answer is that of the same read as a request.

use super::cluster::{BLIND, Cluster, level, plain};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    protocol::request::{Basis, Level, Need, Op, ReadAnswer},
    records::slot::Slot,
    time::timekeeper::{Judgement, Standing},
};

const ONE: Level = level(1, false);

fn from_memory(cluster: &mut Cluster, at: u32, key: &'static str, level: Level) -> Option<ReadAnswer> {
    cluster.with(at, |shard, now, store, out| shard.read_from_memory(&key.into(), level, now, store, out))
}

/// Three servers that have run for a while, so that no request waits for others.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(10_000);
    cluster
}

#[test]
fn it_has_the_same_answer_as_a_request() {
    let mut cluster = cluster();
    cluster.set(1, "plain", "v", Basis::Plain, ONE);
    cluster.set(1, "siblings", "a", BLIND, ONE);
    cluster.set(2, "siblings", "b", BLIND, ONE);
    cluster.set(1, "deleted", "v", Basis::Plain, ONE);
    cluster.run(1, "deleted", Op::Delete { basis: Basis::Plain }, ONE);
    for (key, expires_ms) in [("expiring", 2_000_000), ("expired", 1_000_001)] {
        let value = "v".into();
        cluster.run(1, key, Op::Set { basis: Basis::Plain, value, expires_ms: Some(expires_ms) }, ONE);
    }
    for key in ["plain", "siblings", "deleted", "expiring", "expired", "absent"] {
        let answer = from_memory(&mut cluster, 1, key, ONE);
        assert_eq!(answer, Some(cluster.get(1, key, ONE)), "{key}");
    }
    assert_eq!(from_memory(&mut cluster, 1, "siblings", ONE).unwrap().record.versions.len(), 2);
    let mut value = |key: &'static str| {
        cluster.with(1, |shard, now, store, out| {
            shard.value_from_memory(Slot::of(key.as_bytes()), key.as_bytes(), ONE, now, store, out)
        })
    };
    for key in ["plain", "expiring"] {
        assert_eq!(value(key), Some(Some("v".into())), "{key}");
    }
    for key in ["deleted", "absent"] {
        assert_eq!(value(key), Some(None), "{key}");
    }
    assert_eq!(value("expired"), None, "the expiry may have to be decided");
    assert_eq!(value("siblings"), None, "all versions have to be considered");
}

#[test]
fn only_a_read_that_needs_one_answer_and_no_disk_has_it() {
    let mut cluster = cluster();
    cluster.set(1, "k", "v", Basis::Plain, level(3, true));
    for level in [level(1, true), Level::SLOPPY, level(2, false), Level { need: Need::All, strict: false }] {
        assert_eq!(from_memory(&mut cluster, 1, "k", level), None, "{level:?}");
    }
    cluster.servers[0].store.flush();
    assert_eq!(from_memory(&mut cluster, 1, "k", ONE), None, "the record is on disk");
    assert!(cluster.servers[0].store.jobs.is_empty(), "and was not asked for");
    // A write waits for the record, so later reads of the key must wait for the write.
    cluster.begin(1, "k", plain("w"), ONE);
    assert_eq!(from_memory(&mut cluster, 1, "k", ONE), None);
    cluster.settle_with_disk(1);
    assert_eq!(cluster.value(1, "k", ONE).as_deref(), Some("w"));
    assert!(from_memory(&mut cluster, 1, "k", ONE).is_some());
}

#[test]
fn a_server_that_should_not_answer_does_not() {
    let mut cluster = cluster();
    cluster.set(1, "k", "v", Basis::Plain, level(3, true));
    let unknown = Judgement { standing: Standing::Unknown, ..Judgement::default() };
    cluster.with(1, |shard, _, _, _| shard.on_clocks(unknown));
    assert_eq!(from_memory(&mut cluster, 1, "k", ONE), None, "its clock was not compared yet");
    cluster.with(2, |shard, now, store, out| {
        shard.on_slots_damaged([Slot::of(b"k")].into_iter(), now, store, out);
    });
    assert_eq!(from_memory(&mut cluster, 2, "k", ONE), None, "its copy is not complete");
    cluster.restart(3);
    assert_eq!(from_memory(&mut cluster, 3, "k", ONE), None, "it has just started");

    let mut cluster = Cluster::new(5, 3, Bug::None);
    cluster.pass(10_000);
    let owners = cluster.servers[0].shard.layout().owners(Slot::of(b"k")).to_vec();
    for number in 1..=5 {
        let answers = from_memory(&mut cluster, number, "k", ONE).is_some();
        assert_eq!(answers, owners.contains(&MemberNumber(number)), "only owners answer");
    }
}
