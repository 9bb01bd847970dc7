//! Reads that ask only as many owners as they need, and what happens if one of these does not answer.

use super::cluster::{Cluster, level};
use clockwise_core::{
    bug::Bug,
    limits::{ASK_ALL_MS, ASK_LAST_MS, HEDGE_READ_MS, HEDGE_READ_SILENT_MS},
    protocol::message::Body,
    protocol::request::{Basis, Level, Op, Outcome, Ticket},
    records::slot::Slot,
};

/// Three servers that serve clients, with a value that all have.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(10_000);
    cluster.set(1, "k", "v", Basis::Plain, level(3, true));
    cluster.pass(10);
    cluster
}

/// Begins a read through s1. Returns which servers it asks.
fn read(cluster: &mut Cluster) -> (Ticket, Vec<u32>) {
    let ticket = cluster.begin(1, "k", Op::Get, Level::SLOPPY);
    let asked = cluster.queue.iter().filter(|sent| matches!(sent.2.body, Body::Read { .. }));
    let mut asked: Vec<u32> = asked.map(|sent| sent.1.0).collect();
    asked.sort_unstable();
    (ticket, asked)
}

fn is_read(cluster: &Cluster, ticket: Ticket) -> bool {
    match cluster.replies.get(&ticket) {
        Some(Outcome::Read(answer)) => answer.record.versions.len() == 1,
        None => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_read_asks_one_of_two_others() {
    let mut cluster = cluster();
    for _ in 0..300 {
        let (ticket, asked) = read(&mut cluster);
        assert_eq!(asked, [2]);
        cluster.settle();
        assert!(is_read(&cluster, ticket));
        assert_eq!(cluster.servers[0].shard.stats().operations, 0);
    }
    cluster.begin(1, "k", Op::Get, level(2, true));
    assert_eq!(cluster.queue.len(), 1);
}

#[test]
fn an_owner_with_many_reads_to_answer_gets_more_time() {
    let mut cluster = cluster();
    cluster.cut = vec![(2, 1), (2, 3)];
    // Keys of their own, so that the reads are not coalesced.
    let keys = (1..80).map(|number| format!("k{number}"));
    let tickets: Vec<Ticket> = keys.map(|key| cluster.begin(1, &key, Op::Get, Level::SLOPPY)).collect();
    cluster.settle();
    cluster.pass(10);
    assert_eq!(cluster.servers[0].shard.stats().hedged, 0);
    cluster.pass(ASK_LAST_MS - 10);
    assert!(tickets.iter().all(|ticket| matches!(cluster.replies.get(ticket), Some(Outcome::Read(_)))));
}

#[test]
fn a_frozen_server_delays_reads_by_a_few_milliseconds_and_only_a_few_of_them() {
    let mut cluster = cluster();
    // Nothing comes from it, but its link stays up.
    cluster.cut = vec![(2, 1), (2, 3)];
    let (ticket, asked) = read(&mut cluster);
    assert_eq!(asked, [2]);
    cluster.settle();
    assert!(!is_read(&cluster, ticket));
    // A tick comes every 10 ms.
    cluster.pass(HEDGE_READ_SILENT_MS.next_multiple_of(10));
    assert!(is_read(&cluster, ticket));
    assert_eq!(cluster.servers[0].shard.stats().hedged, 1);
    cluster.pass(ASK_LAST_MS - 10);
    for _ in 0..100 {
        let (ticket, asked) = read(&mut cluster);
        assert_eq!(asked, [3], "the one that answers");
        cluster.settle();
        assert!(is_read(&cluster, ticket));
        cluster.pass(10);
    }
}

#[test]
fn a_server_that_waits_for_its_disk_delays_only_a_few_reads() {
    let mut cluster = cluster();
    cluster.servers[1].store.flush();
    let (ticket, asked) = read(&mut cluster);
    assert_eq!(asked, [2]);
    for _ in 0..HEDGE_READ_MS / 10 {
        assert!(!is_read(&cluster, ticket));
        // Other answers still come from it, also shortly before each tick.
        cluster.mono_ms += 9;
        cluster.set(1, "other", "v", Basis::Plain, level(3, true));
        cluster.mono_ms += 1;
        cluster.tick();
    }
    assert!(is_read(&cluster, ticket));
    for _ in 0..ASK_ALL_MS / 100 - 1 {
        let (ticket, asked) = read(&mut cluster);
        assert_eq!(asked, [2, 3]);
        cluster.settle();
        assert!(is_read(&cluster, ticket));
        cluster.pass(100);
    }
}

#[test]
fn where_ticks_are_rare_a_read_asks_all_owners() {
    let mut cluster = cluster();
    cluster.pass(1_000);
    assert_eq!(read(&mut cluster).1, [2, 3]);
}

#[test]
fn the_spared_owner_is_asked_at_once_if_the_other_one_refuses_or_is_lost() {
    let mut cluster = cluster();
    let (ticket, asked) = read(&mut cluster);
    assert_eq!(asked, [2]);
    cluster.stop(2);
    cluster.settle();
    assert!(is_read(&cluster, ticket), "its link is down");

    let mut cluster = self::cluster();
    cluster.with(2, |shard, now, store, out| {
        shard.on_slots_damaged([Slot::of(b"k")].into_iter(), now, store, out);
    });
    let (ticket, asked) = read(&mut cluster);
    assert_eq!(asked, [2]);
    cluster.settle();
    assert!(is_read(&cluster, ticket), "its copy is not complete");
}

#[test]
fn a_read_whose_answers_differ_repairs_the_spared_owner_too() {
    let mut cluster = cluster();
    cluster.cut = vec![(1, 2), (1, 3)];
    cluster.set(1, "k", "new", Basis::Plain, level(1, false));
    cluster.cut = vec![];
    cluster.pass(10);
    let (ticket, asked) = read(&mut cluster);
    assert_eq!(asked, [2]);
    cluster.settle();
    assert!(is_read(&cluster, ticket));
    for number in 1..=3 {
        assert_eq!(cluster.value(number, "k", level(1, false)).as_deref(), Some("new"), "at s{number}");
    }
}
