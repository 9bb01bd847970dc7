//! The fast path of a server that does not own the slot: direct reads, and `SET`s with the short answer.

use super::{
    cluster::{BLIND, Cluster, layout, level, plain},
    paxos::{change, owners},
    values,
};
use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Detail, Level, Op, Outcome, Rejected, Ticket},
    records::slot::Slot,
    shard::Capacity,
};

/// Five servers with a value of `k`, the owners of the key, and another server.
fn start(bug: Bug) -> (Cluster, Vec<u32>, u32) {
    let mut cluster = Cluster::new(5, 3, bug);
    cluster.pass(4_000);
    let owners = Vec::from_iter(cluster.record(1).layout().owners(Slot::of(b"k")).iter().map(|it| it.0));
    let other = (1..=5).find(|number| !owners.contains(number)).expect("five servers, three owners");
    cluster.set(owners[0], "k", "old", Basis::Plain, level(3, false));
    (cluster, owners, other)
}

/// Delivers all messages, and returns them.
fn exchange(cluster: &mut Cluster) -> Vec<Body> {
    let mut bodies = Vec::new();
    while let Some((.., message)) = cluster.queue.front() {
        bodies.push(message.body.clone());
        cluster.deliver();
    }
    bodies
}

fn found(cluster: &Cluster, ticket: Ticket) -> Vec<String> {
    let Outcome::Read(read) = &cluster.replies[&ticket] else { panic!("{:?}", cluster.replies) };
    values(&read.record)
}

/// Writes a value that one owner misses.
fn write_without(cluster: &mut Cluster, owners: &[u32], stale: u32, op: Op) {
    let at = *owners.iter().find(|owner| **owner != stale).expect("three owners");
    cluster.begin(at, "k", op, Level::SLOPPY);
    cluster.queue.retain(|(_, to, _)| to.0 != stale);
    cluster.settle();
}

#[test]
fn a_read_takes_one_round_trip_and_moves_the_value_once() {
    let (mut cluster, _, other) = start(Bug::None);
    let ticket = cluster.begin_for(Detail::ValueOnly, other, "k", Op::Get, Level::SLOPPY);
    assert_eq!(cluster.queue.len(), 2);
    let bodies = exchange(&mut cluster);
    let has_value =
        |body: &&Body| matches!(body, Body::DirectReadAck { record, .. } if record.ends_with(b"old"));
    assert_eq!((bodies.len(), bodies.iter().filter(has_value).count()), (4, 1));
    assert_eq!(cluster.fast_replies[&ticket].clone().into_value(), Some("old".into()));

    let ticket = cluster.begin(other, "k", Op::Get, level(1, false));
    assert_eq!(exchange(&mut cluster).len(), 2);
    assert_eq!(found(&cluster, ticket), ["old"]);
}

#[test]
fn a_read_finds_a_write_that_any_one_owner_has_missed() {
    let reads = |bug, op: &Op| {
        [0, 1, 2].map(|stale| {
            let (mut cluster, owners, other) = start(bug);
            write_without(&mut cluster, &owners, owners[stale], op.clone());
            values(&cluster.get(other, "k", Level::SLOPPY).record).join(" ")
        })
    };
    assert_eq!(reads(Bug::None, &plain("new")), ["new"; 3]);
    let sibling = Op::Set { basis: BLIND, value: "new".into(), expires_ms: None };
    assert_eq!(reads(Bug::None, &sibling), ["new old"; 3]);
    assert!(reads(Bug::HeadsNotCompared, &plain("new")).contains(&"old".to_owned()));
}

#[test]
fn an_owner_counts_once_and_the_third_replaces_a_silent_one() {
    for silent in 0..2 {
        let (mut cluster, _, other) = start(Bug::None);
        let ticket = cluster.begin(other, "k", Op::Get, Level::SLOPPY);
        cluster.queue.remove(silent);
        cluster.queue.push_back(cluster.queue[0].clone());
        cluster.settle();
        assert!(!cluster.replies.contains_key(&ticket));
        cluster.pass(50);
        assert_eq!(found(&cluster, ticket), ["old"]);
    }
}

#[test]
fn a_read_goes_on_after_a_lost_link_or_under_a_new_layout() {
    for stops in [true, false] {
        let (mut cluster, _, other) = start(Bug::None);
        let ticket = cluster.begin(other, "k", Op::Get, Level::SLOPPY);
        let (_, asked, _) = cluster.queue.pop_front().expect("a read");
        match stops {
            true => cluster.stop(asked.0),
            false => (1..=5).for_each(|at| cluster.install(at, layout(2, &[1, 2, 3, 4, 5], 3))),
        }
        cluster.settle();
        assert_eq!(found(&cluster, ticket), ["old"]);
    }
}

#[test]
fn a_server_that_is_no_owner_gets_short_answers() {
    let (mut cluster, _, other) = start(Bug::None);
    let ticket = cluster.begin(other, "k", plain("new"), Level::SLOPPY);
    cluster.begin(other, "{k}2", Op::Get, Level::SLOPPY);
    let is_short = |body: &&Body| matches!(body, Body::Written { .. } | Body::DirectReadAck { .. });
    assert_eq!(exchange(&mut cluster).iter().filter(is_short).count(), 3);
    let record = cluster.get(other, "k", Level::SLOPPY).record;
    let Outcome::Written(written) = &cluster.replies[&ticket] else { panic!("{:?}", cluster.replies) };
    assert_eq!((written.existed, written.time, written.reply.token()), (true, record.hi, record.token()));
}

#[test]
fn a_refused_set_does_not_overtake_the_next_one() {
    let (mut cluster, _, other) = start(Bug::None);
    let [first, _] =
        ["a", "b"].map(|value| cluster.begin_for(Detail::ValueOnly, other, "k", plain(value), Level::SLOPPY));
    let (from, to, mut message) = cluster.queue.pop_front().expect("a write");
    let Body::Forward { op, .. } = message.body else { panic!("{message:?}") };
    message.body = Body::ForwardAck { op, outcome: Outcome::Rejected(Rejected::NotReady).into() };
    cluster.queue.push_front((to, from, message));
    cluster.pass(50);
    assert_eq!(cluster.replies[&first], Outcome::Rejected(Rejected::Overloaded));
    assert_eq!(cluster.value(other, "k", Level::SLOPPY).as_deref(), Some("b"));
}

#[test]
fn servers_that_forward_to_each_other_do_not_deadlock() {
    let mut cluster = Cluster::new(2, 1, Bug::None);
    cluster.shrink(Capacity { operations: 8, ..Capacity::default() }, Bug::None);
    cluster.pass(4_000);
    let mut tickets = Vec::new();
    for at in [1, 2] {
        let keys = (0..).map(|number| format!("key{number}"));
        for key in Vec::from_iter(keys.filter(|key| owners(&cluster, key) != [at]).take(8)) {
            tickets.push(cluster.begin(at, &key, change("+1"), Level::SLOPPY));
        }
    }
    cluster.pass(200);
    for ticket in tickets {
        assert!(matches!(cluster.replies.get(&ticket), Some(Outcome::Changed(_))));
    }
}
