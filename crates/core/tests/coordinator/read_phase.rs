//! Where no offer can check a plain write, it asks a majority for its marks before it is minted.

use super::{
    cluster::{Cluster, Sent, layout, level, plain},
    offers::decline_all,
    paxos::settle_without,
    values,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    protocol::message::{Body, ReadVerdict},
    protocol::request::{Basis, Level, Need, Outcome, Rejected, Ticket, WriteAnswer},
    records::slot::Slot,
};
use std::collections::BTreeSet;

const STRICT: Level = Level { need: Need::Quorum, strict: true };

fn written(cluster: &Cluster, ticket: Ticket) -> WriteAnswer {
    match cluster.replies.get(&ticket) {
        Some(Outcome::Written(answer)) => answer.clone(),
        other => panic!("{other:?}"),
    }
}

fn is_question(body: &Body) -> bool {
    matches!(body, Body::Read { .. })
}

/// Five owners, and writes of one key through s1, one right behind the other. Returns the questions of the first one, which are not
/// delivered yet.
fn pipelined<const N: usize>(values: [&str; N]) -> (Cluster, [Ticket; N], Vec<Sent>) {
    let mut cluster = Cluster::new(5, 5, Bug::None);
    let tickets = values.map(|value| cluster.begin(1, "k", plain(value), STRICT));
    let held = cluster.hold(is_question);
    assert_eq!(held.len(), 4, "one question to each of the others");
    (cluster, tickets, held)
}

fn assert_in_order(cluster: &mut Cluster, first: Ticket, second: Ticket) {
    let (first, second) = (written(cluster, first), written(cluster, second));
    assert!(
        first.reply.token().hi < second.reply.token().hi && first.time <= second.time,
        "{first:?} {second:?}"
    );
    assert!(first.reply.token().seen.is_subset(&second.reply.token().seen), "{first:?} {second:?}");
}

#[test]
fn what_was_asked_before_another_write_began_does_not_answer_it() {
    let (mut cluster, [first, second], held) = pipelined(["first", "second"]);
    cluster.queue.extend(held);
    (0..4).for_each(|_| cluster.deliver());
    let later = settle_without(&mut cluster, is_question);
    assert_eq!(later.len(), 4);
    written(&cluster, first);
    assert!(!cluster.replies.contains_key(&second));
    cluster.queue.extend(later);
    cluster.settle();
    assert_in_order(&mut cluster, first, second);
    assert_eq!(values(&cluster.get(2, "k", STRICT).record), ["second"]);
}

#[test]
fn writes_that_wait_together_share_a_read_phase() {
    let (mut cluster, [first, second, third], held) = pipelined(["first", "second", "third"]);
    cluster.queue.extend(held);
    cluster.settle();
    assert_in_order(&mut cluster, first, second);
    assert_in_order(&mut cluster, second, third);
    assert_eq!(cluster.servers[0].store.last, 2, "the second write is never stored");
    assert_eq!(values(&cluster.get(2, "k", STRICT).record), ["third"]);
}

#[test]
fn a_write_asks_for_itself_when_the_read_phase_before_it_fails() {
    let (mut cluster, [first, second], held) = pipelined(["first", "second"]);
    for (requester, asked, mut message) in held {
        let Body::Read { op, .. } = message.body else { panic!("{message:?}") };
        message.body = Body::ReadAck { op, verdict: ReadVerdict::Refused };
        cluster.queue.push_back((asked, requester, message));
    }
    cluster.settle();
    assert!(matches!(cluster.replies[&first], Outcome::Rejected(Rejected::NoQuorum { .. })));
    assert!(!written(&cluster, second).existed);
}

fn assert_nothing_anywhere(cluster: &Cluster) {
    for (at, server) in cluster.servers.iter().enumerate() {
        assert!(server.store.is_empty(), "s{} has a copy", at + 1);
    }
}

#[test]
fn a_strict_write_whose_question_finds_no_majority_is_rejected() {
    let (mut cluster, [ticket], _) = pipelined(["v"]);
    cluster.stop(2);
    cluster.stop(3);
    assert!(!cluster.replies.contains_key(&ticket));
    cluster.stop(4);
    assert_eq!(cluster.replies[&ticket], Outcome::Rejected(Rejected::NoQuorum { required: 3, alive: 1 }));
    cluster.pass(6_000);
    assert_nothing_anywhere(&cluster);
}

#[test]
fn no_write_of_a_pipeline_lands_when_none_gets_its_answer() {
    let (mut cluster, tickets, _) = pipelined(["first", "second"]);
    cluster.lost = Some(|_, body| is_question(body));
    cluster.pass(6_000);
    for ticket in tickets {
        assert_eq!(cluster.replies[&ticket], Outcome::Rejected(Rejected::Overloaded));
    }
    assert_nothing_anywhere(&cluster);
    assert_eq!(cluster.servers[0].shard.stats().operations, 0);
}

/// A key that s1, s2 and s3 own while there are five servers with three replicas.
fn key_of_the_first_three() -> String {
    let layout = layout(1, &[1, 2, 3, 4, 5], 3);
    let owned = |key: &String| {
        let owners = layout.owners(Slot::of(key.as_bytes()));
        [1, 2, 3].iter().all(|number| owners.contains(&MemberNumber(*number)))
    };
    (0..).map(|number| format!("key{number}")).find(owned).expect("one key of ten is")
}

#[test]
fn a_new_layout_between_question_and_mint_makes_a_write_ask_again() {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    let key = key_of_the_first_three();
    cluster.set(1, &key, "old", Basis::Plain, level(3, true));
    cluster.servers[0].store.flush();
    // s4 and s5 use the next layout already. They complete a write under it, with a clock that is ahead.
    let next = layout(2, &[1, 4, 5], 3);
    cluster.install_with_copies(4, next.clone());
    cluster.install_with_copies(5, next.clone());
    cluster.cut = vec![(4, 1)];
    cluster.servers[3].skew_ms = 400;
    cluster.set(4, &key, "fast", Basis::Plain, STRICT);
    cluster.cut = vec![];
    // s1 does not know the next layout yet, and neither do the servers that it asks.
    let ticket = cluster.begin(1, &key, plain("after"), STRICT);
    assert!(cluster.load(1), "the record for its offer");
    decline_all(&mut cluster);
    cluster.settle();
    assert!(cluster.load(1), "its own answer");
    cluster.settle();
    // The write waits for the disk before it can be created. Then the layout arrives.
    assert!(!cluster.servers[0].store.jobs.is_empty());
    cluster.install(1, next);
    let kept = cluster.servers[0].store.last;
    assert_eq!(cluster.servers[0].shard.layout().epoch(), Epoch(2));
    while cluster.queue.is_empty() {
        assert!(cluster.load(1), "the disk has answered, and nothing was sent");
    }
    assert_eq!(cluster.servers[0].store.last, kept, "the write is not created yet");
    let questions = cluster.queue.iter().filter(|sent| matches!(sent.2.body, Body::Read { .. }));
    let asked: BTreeSet<u32> = questions.map(|sent| sent.1.0).collect();
    assert_eq!(asked, BTreeSet::from([4, 5]));
    cluster.settle_with_disk(1);
    written(&cluster, ticket);
    for at in [1, 4, 5] {
        let read = cluster.value(at, &key, STRICT);
        assert_eq!(read.as_deref(), Some("after"), "at s{at}: it began after \"fast\" had completed");
    }
}
