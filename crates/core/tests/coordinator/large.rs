//! Records that a replica cannot keep: because joined writes exceed the limit although each write was small enough, or
//! because the disk is full.

use super::{
    cluster::{BLIND, Cluster, level},
    values,
};
use clockwise_core::{
    bug::Bug,
    limits::{RECORD_BYTES, SMALL_VALUE_BYTES, STRING_BYTES, VALUE_BYTES},
    protocol::request::{Basis, Op, Outcome, Rejected},
    records::storage::Refusal,
};

fn large(byte: u8) -> String {
    String::from_utf8(vec![byte; STRING_BYTES]).expect("text")
}

/// Siblings on both sides of a partition that together are larger than a record may be.
fn two_halves() -> Cluster {
    let mut cluster = Cluster::new(2, 2, Bug::None);
    cluster.cut = vec![(1, 2), (2, 1)];
    for byte in b'a'..b'c' {
        cluster.set(1, "k", &large(byte), BLIND, level(1, false));
        cluster.set(2, "k", &large(byte + 10), BLIND, level(1, false));
    }
    cluster.settle();
    cluster.cut.clear();
    cluster
}

#[test]
fn a_join_that_is_too_large_is_returned_but_not_stored() {
    let mut cluster = two_halves();
    let read = cluster.get(1, "k", level(2, false));
    assert_eq!(values(&read.record).len(), 4, "the reader gets all of them");
    cluster.settle();
    for server in &cluster.servers {
        assert_eq!(server.store.last, 2, "no repair was kept");
    }
    let strict = cluster.run(2, "k", Op::Get, level(2, true));
    assert_eq!(strict, Outcome::Rejected(Rejected::RecordTooLarge));
}

#[test]
fn a_write_with_the_context_ends_it() {
    let mut cluster = two_halves();
    let read = cluster.get(1, "k", level(2, false));
    cluster.set(1, "k", "one", Basis::Causal(read.record.token()), level(2, true));
    assert_eq!(values(&cluster.get(2, "k", level(2, true)).record), ["one"]);
}

#[test]
fn a_repair_that_finds_the_own_disk_full_is_no_damage() {
    let mut cluster = Cluster::new(2, 2, Bug::None);
    cluster.cut = vec![(1, 2), (2, 1)];
    cluster.set(2, "k", "missed", BLIND, level(1, false));
    cluster.settle();
    cluster.cut.clear();
    cluster.servers[0].store.refusal = Some(Refusal::DiskFull);
    let strict = cluster.run(1, "k", Op::Get, level(2, true));
    assert_eq!(strict, Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 }));
    cluster.servers[0].store.refusal = None;
    assert_eq!(values(&cluster.get(1, "k", level(2, true)).record), ["missed"]);
}

#[test]
fn values_and_siblings_have_limits() {
    let mut cluster = Cluster::new(2, 2, Bug::None);
    let mut set = |basis, bytes| {
        cluster.run(
            1,
            "k",
            Op::Set { basis, value: vec![0; bytes].into(), expires_ms: None },
            level(2, false),
        )
    };
    assert_eq!(set(Basis::Plain, VALUE_BYTES + 1), Outcome::Rejected(Rejected::BadRequest));
    let refused =
        (0..9).position(|_| set(BLIND, STRING_BYTES) == Outcome::Rejected(Rejected::RecordTooLarge));
    assert_eq!(refused, Some((RECORD_BYTES - 1) / STRING_BYTES));
}

#[test]
fn a_long_value_has_a_longer_deadline() {
    let mut cluster = Cluster::new(2, 2, Bug::None);
    cluster.cut = vec![(1, 2), (2, 1)];
    let tickets = [("short", 1), ("long", SMALL_VALUE_BYTES + 1)].map(|(key, bytes)| {
        let set = Op::Set { basis: Basis::Plain, value: vec![0; bytes].into(), expires_ms: None };
        cluster.begin(1, key, set, level(2, true))
    });
    for has_ended in [[true, false], [true, true]] {
        cluster.pass(6_000);
        assert_eq!(tickets.map(|ticket| cluster.replies.contains_key(&ticket)), has_ended);
    }
}
