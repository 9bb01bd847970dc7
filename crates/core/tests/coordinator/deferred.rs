//! Requests that reach a new process before enough other servers have answered it.

use super::cluster::{Cluster, level, plain};
use clockwise_core::{
    bug::Bug,
    protocol::message::Fitness,
    protocol::request::{Level, Op, Outcome, Rejected},
    shard::LinkState,
    time::hlc::Hlc,
};

/// Server 1 has just started, and no other server runs yet.
fn first_of_three() -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(10_000);
    (1..=3).for_each(|number| cluster.stop(number));
    cluster.servers[0].up = true;
    cluster.restart(1);
    cluster
}

fn comes(cluster: &mut Cluster, number: u32) {
    cluster.servers[number as usize - 1].up = true;
    cluster.restart(number);
    for other in 1..=3 {
        if other != number && cluster.servers[other as usize - 1].up {
            cluster.link(other, number, LinkState::Up);
        }
    }
}

#[test]
fn requests_wait_for_the_others_and_keep_their_order() {
    let mut cluster = first_of_three();
    let first = cluster.begin(1, "k", plain("first"), Level::SLOPPY);
    let second = cluster.begin(1, "k", plain("second"), level(1, false));
    let read = cluster.begin(1, "other", Op::Get, Level::SLOPPY);
    cluster.pass(900);
    assert!(cluster.replies.is_empty(), "{:?}", cluster.replies);
    comes(&mut cluster, 2);
    cluster.pass(20);
    for ticket in [first, second] {
        assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)), "{:?}", cluster.replies[&ticket]);
    }
    assert!(matches!(cluster.replies[&read], Outcome::Read(_)));
    assert_eq!(cluster.value(2, "k", Level::SLOPPY).as_deref(), Some("second"));
}

#[test]
fn a_request_that_waits_in_vain_is_rejected_at_its_deadline() {
    let mut cluster = first_of_three();
    let ticket = cluster.begin(1, "k", plain("v"), Level::SLOPPY);
    cluster.pass(4_900);
    assert!(cluster.replies.is_empty());
    cluster.pass(200);
    let no_quorum = Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
    assert_eq!(cluster.replies[&ticket], no_quorum);
    assert!(cluster.servers[0].store.is_empty());
    // By now no other server is expected soon.
    let late = cluster.begin(1, "k", plain("v"), Level::SLOPPY);
    assert_eq!(cluster.replies[&late], no_quorum);
}

#[test]
fn a_quorum_that_was_lost_a_moment_ago_may_be_back_in_time() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(10_000);
    cluster.stop(2);
    cluster.stop(3);
    let ticket = cluster.begin(1, "k", plain("v"), Level::SLOPPY);
    cluster.pass(500);
    assert!(cluster.replies.is_empty());
    comes(&mut cluster, 3);
    cluster.pass(20);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
}

#[test]
fn a_process_that_is_not_confirmed_forwards_writes_to_another_owner() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass(10_000);
    cluster.stop(3);
    cluster.restart_unconfirmed(1);
    let ticket = cluster.begin(1, "k", plain("v"), Level::SLOPPY);
    cluster.settle();
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)), "{:?}", cluster.replies.get(&ticket));
    // Alone it waits to be confirmed, and says so.
    cluster.stop(2);
    let ticket = cluster.begin(1, "k", plain("w"), level(1, false));
    cluster.pass(20);
    assert!(!cluster.replies.contains_key(&ticket) && cluster.servers[0].shard.wants_confirmation());
    cluster.with(1, |shard, _, _, _| shard.on_confirmed());
    cluster.pass(20);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
    assert!(!cluster.servers[0].shard.wants_confirmation());
}

#[test]
fn a_forwarded_write_waits_for_owners_before_the_first_tick() {
    let mut cluster = Cluster::new(4, 3, Bug::None);
    cluster.pass(10_000);
    let owners = super::paxos::owners(&cluster, "k");
    let stand_in = (1..=4).find(|number| !owners.contains(number)).unwrap();
    owners.iter().for_each(|owner| cluster.stop(*owner));
    let start = |cluster: &mut Cluster, number: u32, peer: u32| {
        cluster.servers[number as usize - 1].up = true;
        cluster.restart(number);
        cluster.link(peer, number, LinkState::Up);
    };
    start(&mut cluster, owners[0], stand_in);
    let ticket = cluster.begin(stand_in, "k", plain("v"), Level::SLOPPY);
    cluster.settle();
    assert!(cluster.replies.is_empty(), "{:?}", cluster.replies);
    start(&mut cluster, owners[1], owners[0]);
    cluster.pass(20);
    let Outcome::Written(answer) = &cluster.replies[&ticket] else { panic!("{:?}", cluster.replies) };
    assert!(answer.receipt.acks.iter().all(|ack| ack.owner), "{:?}", answer.receipt);
}

#[test]
fn a_new_process_proposes_as_soon_as_it_has_met_a_majority() {
    let mut cluster = first_of_three();
    comes(&mut cluster, 2);
    let ticket = cluster.begin(1, "k", super::paxos::change("+1"), Level::SLOPPY);
    cluster.pass(100);
    assert_eq!(super::paxos::rmw_reply(&cluster, ticket), "1");
}

/// An idle shard ticks rarely, so its next tick may come long after the reservation is on disk.
#[test]
fn a_server_is_blocked_only_while_it_waits_for_its_clock_reservation() {
    for is_disk_hanging in [false, true] {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.reconfigure(|config| config.clock_reserved = Hlc::ZERO);
        cluster.with(1, |shard, now, store, out| {
            // The first tick asks for the reservation, and the second one finds it missing.
            (0..2).for_each(|_| shard.on_tick(now, store, out));
            out.actions.retain(|_| !is_disk_hanging);
        });
        cluster.settle();
        cluster.mono_ms += 290;
        cluster.with(1, |shard, now, store, out| shard.on_tick(now, store, out));
        assert_eq!(cluster.servers[0].shard.shard_fitness().fitness == Fitness::Blocked, is_disk_hanging);
    }
}
