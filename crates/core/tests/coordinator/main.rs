//! Tests single rules of the coordinator and the replica, on a cluster without delay or loss.

#[path = "../cluster/mod.rs"]
mod cluster;

mod anti_entropy;
mod attached;
mod audits;
mod batches;
mod commits;
mod dcs;
mod defaults;
mod deferred;
mod doubts;
mod epochs;
mod exchanges;
mod far;
mod fast_operations;
mod fast_reads;
mod fast_writes;
mod fitness;
mod full;
mod gc;
mod hints;
mod hot;
mod large;
mod layout_changes;
mod layouts;
mod listed_deletes;
mod lists;
mod not_owner;
mod offers;
mod open_proposals;
mod origins;
mod overtaken;
mod paxos;
mod pubsub;
mod read_phase;
mod rebuild;
mod released;
mod retries;
mod set_back;
mod single_faults;
mod slow;
mod snapshots;
mod speculative_reads;
mod strict;
mod transfer_limits;

use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    protocol::message::Body,
    protocol::outbox::Event,
    protocol::request::{Basis, Level, Need, Op, Outcome, Rejected},
    records::version::{Record, Value, Version, print_clock},
};
use cluster::{BLIND, Cluster, layout, level, plain};

/// The values of all versions, sorted.
fn values(record: &Record) -> Vec<String> {
    let text = |version: &Version| match &version.value {
        Value::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Value::Freed => String::new(),
    };
    let mut values: Vec<String> = record.versions.iter().map(text).collect();
    values.sort();
    values
}

fn clocks(record: &Record) -> Vec<String> {
    let print = |version| print_clock(version, 10, &|_| false).text();
    record.versions.iter().map(print).collect()
}

#[test]
fn the_clocks_of_the_dynamo_paper_come_out_exactly() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let all = Level { need: Need::All, strict: false };
    cluster.set(1, "k", "D1", BLIND, all);
    let d1 = cluster.get(1, "k", all).record;
    assert_eq!(clocks(&d1), ["([s1,1])"]);
    cluster.set(1, "k", "D2", Basis::Causal(d1.token()), all);
    let d2 = cluster.get(2, "k", all).record;
    assert_eq!(clocks(&d2), ["([s1,2])"]);
    cluster.set(2, "k", "D3", Basis::Causal(d2.token()), all);
    cluster.set(3, "k", "D4", Basis::Causal(d2.token()), all);
    let both = cluster.get(1, "k", all).record;
    assert_eq!(clocks(&both), ["([s1,2],[s2,1])", "([s1,2],[s3,1])"]);
    cluster.set(1, "k", "D5", Basis::Causal(both.token()), all);
    assert_eq!(clocks(&cluster.get(3, "k", all).record), ["([s1,3],[s2,1],[s3,1])"]);
}

#[test]
fn a_receipt_names_who_acknowledged_and_one_is_enough_at_w_1() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let answer = cluster.set(2, "k", "v", Basis::Plain, level(1, false));
    assert_eq!(answer.receipt.acks.len(), 1);
    assert!(answer.receipt.acks.iter().all(|ack| ack.member == MemberNumber(2) && ack.owner && ack.durable));
    let answer = cluster.set(2, "k", "v", Basis::Plain, level(3, true));
    assert_eq!(answer.receipt.acks.len(), 3);
    assert!(answer.existed);
}

#[test]
fn too_few_owners_reject_before_anything_is_applied() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.stop(2);
    cluster.set(1, "k", "v", Basis::Plain, Level::SLOPPY);
    cluster.stop(3);
    let outcome = cluster.run(1, "k", plain("w"), Level::SLOPPY);
    assert_eq!(outcome, Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 }));
    assert_eq!(cluster.value(1, "k", level(1, false)).as_deref(), Some("v"));
}

#[test]
fn more_answers_than_replicas_are_refused_before_anything_is_applied() {
    // There is a fourth server that could stand in, so four answers would be possible.
    let mut cluster = Cluster::new(4, 3, Bug::None);
    let refused = Outcome::Rejected(Rejected::AboveReplicas { required: 4, replicas: 3 });
    for server in 1..=4 {
        assert_eq!(cluster.run(server, "k", plain("v"), level(4, false)), refused);
        assert_eq!(cluster.run(server, "k", Op::Get, level(4, true)), refused);
    }
    assert!(cluster.servers.iter().all(|server| server.store.is_empty()));
}

#[test]
fn a_peer_that_falls_silent_makes_a_write_unknown_never_failed() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.cut = vec![(2, 1), (3, 1)];
    assert_eq!(cluster.run(1, "k", plain("v"), Level::SLOPPY), Outcome::Unknown { required: 2, acked: 0 });
}

#[test]
fn a_link_that_breaks_ends_what_waits_for_it() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let ticket = cluster.begin(1, "k", plain("v"), level(3, true));
    cluster.stop(3);
    cluster.settle();
    assert_eq!(cluster.replies[&ticket], Outcome::Unknown { required: 3, acked: 1 });
}

#[test]
fn a_plain_write_after_another_completed_never_loses_to_its_faster_clock() {
    for (bug, winner) in [(Bug::None, "second"), (Bug::MarkNotAsked, "first")] {
        let mut cluster = Cluster::new(3, 3, bug);
        cluster.servers[0].skew_ms = 400;
        // Nothing of the first write reaches s3, which creates the second one with its own slow clock.
        cluster.cut = vec![(1, 3)];
        cluster.set(1, "k", "first", Basis::Plain, Level::SLOPPY);
        cluster.cut = vec![];
        cluster.set(3, "k", "second", Basis::Plain, Level::SLOPPY);
        for at in 1..=3 {
            let read = cluster.value(at, "k", level(3, true));
            assert_eq!(read.as_deref(), Some(winner), "{bug:?} at s{at}");
        }
        let rounds = cluster.events.iter().filter(|(_, event)| *event == Event::OfferDeclined).count();
        assert_eq!(rounds, usize::from(bug == Bug::None));
    }
}

#[test]
fn a_strict_read_repairs_before_it_answers() {
    for bug in [Bug::None, Bug::ReadRepairNotAwaited] {
        let mut cluster = Cluster::new(3, 3, bug);
        cluster.cut = vec![(1, 2), (1, 3)];
        cluster.run(1, "k", plain("v"), level(1, false));
        cluster.cut = vec![];
        // The answer of s2 has arrived. Its repair is not delivered yet.
        let ticket = cluster.begin(1, "k", Op::Get, level(2, true));
        let mut answered_before_repair = false;
        while let Some((from, to, message)) = cluster.queue.pop_front() {
            let repair = matches!(message.body, Body::Repair { .. });
            if repair && cluster.replies.contains_key(&ticket) {
                answered_before_repair = true;
            }
            cluster.with(to.0, |shard, now, store, out| shard.on_message(from, message, now, store, out));
        }
        assert!(matches!(cluster.replies[&ticket], Outcome::Read(_)));
        assert_eq!(answered_before_repair, bug == Bug::ReadRepairNotAwaited);
        assert_eq!(cluster.value(2, "k", level(1, false)).as_deref(), Some("v"));
    }
}

#[test]
fn a_lagging_replica_is_repaired_in_the_background_too() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.cut = vec![(1, 3)];
    cluster.set(1, "k", "v", Basis::Plain, Level::SLOPPY);
    cluster.cut = vec![];
    assert_eq!(cluster.value(3, "k", level(1, false)), None, "R + W <= N may read stale");
    cluster.get(1, "k", Level::SLOPPY);
    assert_eq!(cluster.value(3, "k", level(1, false)).as_deref(), Some("v"));
}

#[test]
fn a_server_without_a_replica_forwards_the_request() {
    let mut cluster = Cluster::new(5, 3, Bug::None);
    for key in 0..20 {
        let key = format!("key{key}");
        for at in 1..=5 {
            cluster.set(at, &key, &format!("{key} by {at}"), Basis::Plain, Level::SLOPPY);
            let other = at % 5 + 1;
            let read = cluster.value(other, &key, Level::SLOPPY);
            assert_eq!(read, Some(format!("{key} by {at}")));
        }
    }
}

#[test]
fn acknowledgements_wait_for_the_log() {
    for bug in [Bug::None, Bug::AckBeforeSync] {
        let mut cluster = Cluster::new(1, 1, bug);
        cluster.servers[0].store.instant = false;
        let ticket = cluster.begin(1, "k", plain("v"), Level::SLOPPY);
        assert_eq!(cluster.replies.contains_key(&ticket), bug == Bug::AckBeforeSync);
        cluster.servers[0].store.durable = 1;
        cluster.with(1, |shard, now, store, out| shard.on_durable(now, store, out));
        assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
    }
}

#[test]
fn an_older_layout_is_refused_and_learns_the_newer_one() {
    let mut cluster = Cluster::new(4, 3, Bug::None);
    let newer = layout(2, &[1, 2, 3, 4], 2);
    for at in [2, 3, 4] {
        cluster.install(at, newer.clone());
    }
    for key in 0..40 {
        let key = format!("key{key}");
        cluster.set(1, &key, "v", Basis::Plain, Level::SLOPPY);
        assert_eq!(cluster.servers[0].shard.layout().epoch().0, 2);
        assert_eq!(cluster.value(2, &key, Level::SLOPPY).as_deref(), Some("v"));
    }
}

#[test]
fn siblings_have_a_limit_with_a_clear_error() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let blind = || Op::Set { basis: BLIND, value: "v".into(), expires_ms: None };
    for _ in 0..clockwise_core::limits::SIBLINGS {
        assert!(matches!(cluster.run(1, "k", blind(), Level::SLOPPY), Outcome::Written(_)));
    }
    let outcome = cluster.run(1, "k", blind(), Level::SLOPPY);
    assert_eq!(outcome, Outcome::Rejected(Rejected::TooManySiblings));
    cluster.set(1, "k", "one", Basis::Plain, Level::SLOPPY);
    assert_eq!(cluster.get(2, "k", Level::SLOPPY).record.versions.len(), 1);
}

#[test]
fn a_sloppy_read_that_repairs_its_own_replica_at_once_is_answered_once() {
    // The cluster checks that there is only one answer. s3 has missed the write. One more answer is enough, and another
    // one is still under way.
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.cut = vec![(1, 3)];
    cluster.set(1, "k", "v", Basis::Plain, Level::SLOPPY);
    cluster.cut = vec![];
    let read = cluster.begin(3, "k", Op::Get, Level::SLOPPY);
    cluster.settle();
    assert!(cluster.events.contains(&(MemberNumber(3), Event::ReadRepair)));
    assert!(matches!(&cluster.replies[&read], Outcome::Read(answer) if answer.record.versions.len() == 1));
}

#[test]
fn nothing_overtakes_a_lookup_whose_questions_a_new_layout_refused() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.set(1, "k", "old", Basis::Plain, level(3, false));
    cluster.servers[0].store.flush();
    // A write of s2 waits for the disk of s1 when a new layout arrives there. So s2 must offer the write again.
    let write = cluster.begin(2, "k", plain("new"), level(3, false));
    cluster.settle();
    cluster.install(1, layout(2, &[1, 2, 3], 3));
    cluster.settle();
    cluster.pass(20);
    assert_eq!(cluster.servers[1].shard.layout().epoch().0, 2, "it was refused and told why");
    assert!(!cluster.replies.contains_key(&write));
    assert!(cluster.load(1), "the first lookup is under way the whole time");
    cluster.settle();
    assert!(matches!(cluster.replies[&write], Outcome::Written(_)), "{:?}", cluster.replies[&write]);
    // The written records go to the disk too. What older lookups still return must no longer matter.
    cluster.servers[0].store.flush();
    cluster.cut = vec![(1, 2), (1, 3)];
    let blind = Op::Set { basis: BLIND, value: "beside".into(), expires_ms: None };
    let beside = cluster.begin(1, "k", blind, level(1, false));
    cluster.settle_with_disk(1);
    assert!(matches!(cluster.replies[&beside], Outcome::Written(_)));
    let record = cluster.get(1, "k", level(1, false)).record;
    assert_eq!(values(&record), ["beside", "new"], "s1 forgets nothing that it has acknowledged");
}
