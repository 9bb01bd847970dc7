//! Changes end with the right answer, whatever comes between their rounds.

use super::*;
use crate::cluster::layout;
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::RoutingMap,
    records::{slot::Slot, storage::Refusal},
    shard::Capacity,
};
use std::sync::Arc;

/// The promises for the first change report a write that its proposer lacks, so the change runs again.
#[test]
fn a_change_sees_a_write_that_was_complete_when_it_arrived() {
    let scene = |bug| {
        let (mut cluster, [first, second, third], _) = start(3, bug);
        cluster.cut = vec![(second, first), (third, first)];
        run(&mut cluster, second, plain("10"));
        cluster.cut.clear();
        cluster.begin(first, "k", change("+1"), crate::paxos::UNATTACHED);
        let votes = settle_without(&mut cluster, is_vote);
        cluster.cut = vec![(second, first), (third, first)];
        cluster.mono_ms += 1;
        run(&mut cluster, second, plain("20"));
        cluster.cut.clear();
        let late = cluster.begin(first, "k", change("+1"), crate::paxos::UNATTACHED);
        cluster.queue.extend(votes);
        end(&mut cluster, late)
    };
    assert_eq!([Bug::None, Bug::LateChangesAnswered].map(scene), ["21", "12"]);
}

/// The first owner has missed an increment, and the promises of the others report it.
#[test]
fn a_change_is_not_computed_from_an_earlier_decision() {
    let (mut cluster, [first, second, third], _) = start(3, Bug::None);
    link(&mut cluster, &[first], &[second, third], LinkState::Down);
    assert_eq!(run(&mut cluster, second, change("+1")), "1");
    link(&mut cluster, &[first], &[second, third], LinkState::Up);
    assert_eq!(run(&mut cluster, first, change("+1")), "2");
}

#[test]
fn full_tables_slow_changes_down_and_fail_none() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.shrink(Capacity { promises: 16, proposals: 4, ..Capacity::default() }, Bug::None);
    cluster.pass(100);
    let count = |key: u32| cluster.begin(key % 3 + 1, &format!("key-{key}"), change("+1"), Level::SLOPPY);
    let tickets: Vec<Ticket> = (0..60).map(count).collect();
    assert_eq!(Vec::from_iter(tickets.into_iter().map(|ticket| end(&mut cluster, ticket))), ["1"; 60]);
}

#[test]
fn a_proposal_that_was_never_sent_leaves_no_doubt() {
    let (mut cluster, [first, ..], _) = start(3, Bug::None);
    let ticket = begin(&mut cluster, first, change("+1"));
    for (_, to, message) in settle_without(&mut cluster, is_proposal) {
        cluster.with(first, |shard, now, store, out| shard.on_send_failed(to, &message, now, store, out));
    }
    assert_eq!(end(&mut cluster, ticket), "1");
}

#[test]
fn a_change_that_another_proposer_has_settled_counts_once_and_gets_its_answer() {
    let (mut cluster, [first, second, _], _) = start(3, Bug::None);
    let ticket = begin(&mut cluster, first, change("+1"));
    let votes = settle_without(&mut cluster, is_acceptance);
    cluster.with(second, |shard, _, _, _| {
        shard.on_verdict(MemberNumber(first), clockwise_core::membership::gossip::Verdict::Down)
    });
    let counts = [(); 3].map(|()| run(&mut cluster, second, change("+10")));
    assert_eq!(counts, ["11", "21", "31"]);
    cluster.queue.extend(votes);
    assert_eq!([end(&mut cluster, ticket), value(&mut cluster, first).unwrap()], ["1", "31"]);
}

#[test]
fn a_change_outlasts_a_new_layout() {
    let (mut cluster, [first, ..], _) = start(3, Bug::None);
    let ticket = begin(&mut cluster, first, change("+1"));
    assert_eq!(
        settle_without(&mut cluster, is_acceptance).len(),
        4,
        "all have checked and accepted it, and the votes get lost"
    );
    (1..=3).for_each(|server| cluster.install(server, layout(2, &[1, 2, 3], 3)));
    assert_eq!(end(&mut cluster, ticket), "1");
    assert_eq!(value(&mut cluster, first).as_deref(), Some("1"));
}

#[test]
fn plain_writes_that_keep_coming_do_not_starve_a_change() {
    let (mut cluster, [first, second, _], _) = start(3, Bug::None);
    // At this level the proposal follows its promises.
    let ticket = cluster.begin(first, "k", change("+1"), level(3, false));
    let mut rounds = 0;
    loop {
        let proposals = settle_without(&mut cluster, is_proposal);
        if proposals.is_empty() {
            break;
        }
        rounds += 1;
        cluster.mono_ms += 1;
        run(&mut cluster, second, plain(&format!("{rounds}00")));
        cluster.queue.extend(proposals);
        (0..2).for_each(|_| cluster.deliver());
    }
    // The change comes before the write that it has not seen.
    assert_eq!((end(&mut cluster, ticket), rounds), ("1".to_owned(), 1));
    assert_eq!(value(&mut cluster, first).as_deref(), Some("100"));
}

#[test]
fn an_owner_that_is_cut_off_from_the_others_passes_changes_on() {
    let scene = |bug| {
        let (mut cluster, [first, second, third], others) = start(5, bug);
        link(&mut cluster, &[first], &[second, third], LinkState::Down);
        cluster.pass(4_000);
        run(&mut cluster, others[0], change("+1"))
    };
    assert_eq!([Bug::None, Bug::OnlyFirstOwnerAsked].map(scene), ["1", "NoQuorum"]);
}

#[test]
fn an_owner_that_hears_the_others_but_is_not_heard_passes_changes_on() {
    let (mut cluster, [first, second, third], others) = start(5, Bug::None);
    cluster.cut = vec![(first, second), (first, third)];
    cluster.pass(2_000);
    assert_eq!(run(&mut cluster, others[0], change("+1")), "1");
}

#[test]
fn the_master_in_the_routing_map_needs_no_other_particular_server() {
    let failures = |bug| {
        let (mut cluster, ..) = start(3, bug);
        let map = Arc::new(RoutingMap::new(cluster.servers[0].shard.layout(), "dc", &|_| true));
        cluster.servers.iter_mut().for_each(|server| server.shard.set_routing_map(Arc::clone(&map)));
        // Frozen: its links stay up.
        cluster.servers[1].up = false;
        let keys = (0..30).map(|key| format!("key-{key}"));
        let masters =
            keys.map(|key| (map.row(Slot::of(key.as_bytes())).master.0, key)).filter(|(at, _)| *at != 2);
        let tickets: Vec<_> =
            masters.map(|(at, key)| cluster.begin(at, &key, change("+1"), Level::SLOPPY)).collect();
        tickets.into_iter().filter(|ticket| end(&mut cluster, *ticket) != "1").count()
    };
    assert_eq!(failures(Bug::None), 0);
    assert!(failures(Bug::MasterDoesNotPropose) > 0);
}

#[test]
fn a_server_that_stops_answers_or_hands_back_all_that_it_has_got() {
    let (mut cluster, [first, second, _], _) = start(3, Bug::None);
    let begun = begin(&mut cluster, second, change("+1"));
    let proposals = settle_without(&mut cluster, is_proposal);
    let on_its_way = begin(&mut cluster, second, change("+1"));
    cluster.with(first, |shard, now, store, out| shard.begin_stop(now, store, out));
    cluster.pass(20);
    assert!(!cluster.servers[first as usize - 1].shard.is_drained());
    cluster.queue.extend(proposals);
    while !cluster.servers[first as usize - 1].shard.is_drained() {
        cluster.pass(10);
    }
    cluster.stop(first);
    let mut counts = [begun, on_its_way].map(|ticket| end(&mut cluster, ticket));
    counts.sort();
    assert_eq!(counts, ["1", "2"]);
}

#[test]
fn full_disks_refuse_clearly() {
    let (mut cluster, [first, second, third], _) = start(3, Bug::None);
    for full in [second, third] {
        cluster.servers[full as usize - 1].store.refusal = Some(Refusal::DiskFull);
    }
    let before_it_knows = [plain("1"), change("+1")].map(|op| run(&mut cluster, first, op));
    assert_eq!(before_it_knows, ["new", "2"]);
    cluster.pass(600);
    assert_eq!([plain("5"), change("+1"), DELETE].map(|op| run(&mut cluster, first, op)), ["DiskFull"; 3]);
    cluster.servers[second as usize - 1].store.refusal = None;
    cluster.pass(600);
    assert_eq!(run(&mut cluster, first, change("+1")), "3");
    // No other server knows yet that the proposer is full. It proposes nothing that it could not withdraw.
    cluster.servers[first as usize - 1].store.refusal = Some(Refusal::DiskFull);
    cluster.servers[second as usize - 1].store.refusal = Some(Refusal::DiskFull);
    assert_eq!([change("+1"), DELETE].map(|op| run(&mut cluster, second, op)), ["DiskFull"; 2]);
    assert_eq!(run(&mut cluster, second, change("=")), "3", "what changes nothing needs no room");
}

#[test]
fn a_read_waits_for_an_answered_change_also_while_its_owner_has_the_key_decided_again() {
    let (mut cluster, [first, second, third], _) = start(3, Bug::None);
    run(&mut cluster, first, change("+1"));
    cluster.lost = Some(|_, body| is_write(body));
    assert_eq!(run(&mut cluster, first, change("+1")), "2");
    cluster.stop(first);
    // Each of the others adopts the proposal, and its own proposal gets nowhere.
    cluster.lost = Some(|_, body| is_proposal(body));
    let read = cluster.begin(second, "k", Op::Get, Level::MAJORITY);
    cluster.pass(2_000);
    cluster.lost = None;
    cluster.pass(2_500);
    let Outcome::Read(answer) = &cluster.replies[&read] else { panic!("{:?}", cluster.replies[&read]) };
    assert_eq!(crate::values(&answer.record), ["2"], "s{third} and s{second} have answered");
}

#[test]
fn a_refusal_that_comes_after_its_round_has_failed_leaves_no_doubt() {
    let (mut cluster, [first, ..], _) = start(3, Bug::None);
    cluster.servers.iter_mut().for_each(|server| server.store.refusal = Some(Refusal::Backlog));
    assert_eq!(run(&mut cluster, first, change("+1")), "Overloaded");
}

#[test]
fn deletes_use_the_reserve_of_full_disks() {
    for (value, answer) in [(plain("1"), "new"), (change("+1"), "1")] {
        let (mut cluster, [first, _, third], others) = start(4, Bug::None);
        assert_eq!(run(&mut cluster, first, value), answer);
        cluster.servers.iter_mut().for_each(|server| server.store.is_in_reserve = true);
        cluster.pass(1_200);
        assert_eq!([plain("5"), change("+1")].map(|op| run(&mut cluster, third, op)), ["DiskFull"; 2]);
        assert_eq!(run(&mut cluster, others[0], DELETE), "replaced");
        assert_eq!(super::value(&mut cluster, first), None);
    }
}
