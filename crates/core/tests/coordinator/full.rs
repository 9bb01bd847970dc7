//! Full links, and servers that are behind with their work, delay requests but do not make them fail.

use super::cluster::{Cluster, level, plain};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    protocol::message::{Body, Message},
    protocol::request::{Level, Op, Outcome, Rejected, Ticket},
    records::{slot::Slot, storage::Refusal},
};

/// Returns all messages of server `from` to it, because its links are full.
fn all_full(cluster: &mut Cluster, from: u32) {
    for (_, to, message) in cluster.hold(|_| true) {
        cluster.with(from, |shard, now, store, out| shard.on_link_full(to, &message, now, store, out));
    }
}

#[test]
fn a_write_is_offered_again_while_links_are_full() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let ticket = cluster.begin(1, "k", plain("v"), level(3, false));
    for _ in 0..20 {
        all_full(&mut cluster, 1);
        assert!(!cluster.replies.contains_key(&ticket), "it is neither failed nor unknown");
        cluster.mono_ms += 10;
        cluster.with(1, |shard, now, store, out| shard.on_tick(now, store, out));
    }
    cluster.settle();
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)), "{:?}", cluster.replies[&ticket]);
}

#[test]
fn a_read_repair_that_finds_its_link_full_is_sent_again() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.cut = vec![(1, 2), (1, 3)];
    cluster.begin(1, "k", plain("v"), level(1, false));
    cluster.settle();
    cluster.cut.clear();
    let ticket = cluster.begin(1, "k", Op::Get, Level::MAJORITY);
    while !cluster.queue.iter().any(|(.., message)| matches!(message.body, Body::Repair { .. })) {
        assert!(!cluster.queue.is_empty(), "the read repairs nothing");
        cluster.deliver();
    }
    for (_, to, message) in cluster.hold(|body| matches!(body, Body::Repair { .. })) {
        cluster.with(1, |shard, now, store, out| shard.on_link_full(to, &message, now, store, out));
    }
    cluster.hold(|_| true);
    cluster.pass(30);
    assert!(matches!(cluster.replies.get(&ticket), Some(Outcome::Read(_))), "{:?}", cluster.replies);
}

#[test]
fn a_replica_that_is_behind_takes_the_write_a_little_later() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    for replica in [1, 2] {
        cluster.servers[replica].store.refusal = Some(Refusal::Backlog);
    }
    let ticket = cluster.begin(1, "k", plain("v"), level(3, false));
    cluster.settle();
    cluster.pass(100);
    assert!(!cluster.replies.contains_key(&ticket));
    for replica in [1, 2] {
        cluster.servers[replica].store.refusal = None;
    }
    cluster.pass(20);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
}

/// Starts a write through a server that owns no replica of the key. Returns the server and the request, which it has
/// forwarded to an owner.
fn forwarded(cluster: &mut Cluster) -> (u32, Ticket) {
    let owners = cluster.servers[0].shard.layout().owners(Slot::of(b"k")).to_vec();
    let other = (1..=4).find(|number| !owners.contains(&MemberNumber(*number))).expect("one of four");
    (other, cluster.begin(other, "k", plain("v"), Level::SLOPPY))
}

/// Refuses each forwarded request, like an owner with too many requests in flight. Returns how many there were.
fn refuse_as_overloaded(cluster: &mut Cluster) -> usize {
    let held = cluster.hold(|body| matches!(body, Body::Forward { .. }));
    let count = held.len();
    for (from, to, message) in held {
        let Body::Forward { op, .. } = message.body else { continue };
        let body = Body::ForwardAck { op, outcome: Outcome::Rejected(Rejected::Overloaded).into() };
        let answer = Message { body, ..message };
        cluster.with(from.0, |shard, now, store, out| shard.on_message(to, answer, now, store, out));
    }
    count
}

#[test]
fn an_owner_without_room_is_asked_again() {
    let mut cluster = Cluster::new(4, 3, Bug::None);
    let (other, ticket) = forwarded(&mut cluster);
    for _ in 0..10 {
        assert_eq!(refuse_as_overloaded(&mut cluster), 1);
        cluster.mono_ms += 10;
        cluster.with(other, |shard, now, store, out| shard.on_tick(now, store, out));
    }
    cluster.settle();
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
}

#[test]
fn a_write_that_no_owner_had_room_for_was_certainly_not_applied() {
    let mut cluster = Cluster::new(4, 3, Bug::None);
    let (other, ticket) = forwarded(&mut cluster);
    while !cluster.replies.contains_key(&ticket) {
        refuse_as_overloaded(&mut cluster);
        cluster.mono_ms += 10;
        assert!(cluster.mono_ms < 10_000, "it ends at its deadline");
        cluster.with(other, |shard, now, store, out| shard.on_tick(now, store, out));
    }
    assert_eq!(cluster.replies[&ticket], Outcome::Rejected(Rejected::Overloaded));
    cluster.settle();
    assert!(cluster.servers.iter().all(|server| server.store.is_empty()));
}
