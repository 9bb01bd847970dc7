//! A page of a flush: ordinary tombstones for the keys that have their listed records, with one message to each owner.

use crate::cluster::{BLIND, Cluster, layout, level};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Basis, Level, ListKind, ListRequest, ListScope, Op, Outcome, Rejected, Ticket},
    records::key::Database,
    records::{point::Point, slot::Slot, storage::Refusal, version::Record},
};

/// Names in different slots of cell 0.
fn names(count: usize) -> Vec<String> {
    let all = (0..).map(|number| format!("key:{number}"));
    all.filter(|name| Slot::of(name.as_bytes()).cell() == 0).take(count).collect()
}

fn filled(servers: u32, replicas: u8, count: usize) -> (Cluster, Vec<String>) {
    let (mut cluster, names) = (Cluster::new(servers, replicas, Bug::None), names(count));
    names.iter().for_each(|name| _ = cluster.set(1, name, "old", Basis::Plain, level(replicas, true)));
    (cluster, names)
}

/// The keys of cell 0 with their digests, by group.
fn listed(cluster: &mut Cluster, at: u32) -> Vec<Vec<(Bytes, u64)>> {
    let request = ListRequest {
        from: Point::first(Slot::FIRST),
        ranges: vec![(Slot::FIRST, Slot::LAST)],
        scope: ListScope { databases: Some(Database::ZERO).into(), kind: ListKind::Stored },
        names: None,
        wanted: 1_000,
        level: Level::DEFAULT,
        timeout_ms: 1_000,
    };
    cluster.with(at, |shard, now, store, out| shard.on_list(Ticket(1 << 40), request, now, store, out));
    cluster.settle_with_disks();
    let Some(Outcome::Listed(page)) = cluster.replies.remove(&Ticket(1 << 40)) else { panic!("no page") };
    let mut all: Vec<_> = page.groups.into_iter().zip(page.keys.into_iter().zip(page.digests)).collect();
    all.sort();
    all.chunk_by(|a, b| a.0 == b.0).map(|group| group.iter().map(|(_, key)| key.clone()).collect()).collect()
}

fn begin(cluster: &mut Cluster, at: u32, keys: Vec<(Bytes, u64)>, level: Level) -> Ticket {
    let first = String::from_utf8(keys[0].0.to_vec()).expect("names are text");
    cluster.begin(at, &first, Op::DeleteListed { keys }, level)
}

/// The keys that a page has left.
fn left(cluster: &Cluster, ticket: Ticket, keys: &[(Bytes, u64)]) -> Vec<Bytes> {
    let Outcome::Changed(answer) = &cluster.replies[&ticket] else {
        panic!("{:?}", cluster.replies[&ticket])
    };
    assert_eq!(answer.reply.len(), keys.len());
    keys.iter().zip(&answer.reply).filter(|(_, deleted)| **deleted == 0).map(|(it, _)| it.0.clone()).collect()
}

fn tombstones(cluster: &Cluster, at: usize) -> usize {
    let records = cluster.servers[at - 1].store.records().into_values();
    records.filter(|it| Record::decode(it.clone()).is_ok_and(|record| record.versions.is_empty())).count()
}

#[test]
fn every_owner_gets_a_tombstone_for_each_key_on_its_disk() {
    for (servers, replicas) in [(3, 3), (6, 3), (5, 5), (1, 1)] {
        let (mut cluster, names) = filled(servers, replicas, 60);
        cluster.set(servers, &names[7], "sibling", BLIND, level(replicas, true));
        cluster.servers.iter_mut().for_each(|server| server.store.flush());
        for keys in listed(&mut cluster, 1) {
            let ticket = begin(&mut cluster, 1, keys.clone(), Level::DEFAULT);
            cluster.settle_with_disks();
            assert_eq!(left(&cluster, ticket, &keys), [""; 0], "{servers} servers");
        }
        let all: usize = (1..=servers as usize).map(|at| tombstones(&cluster, at)).sum();
        assert_eq!(all, names.len() * usize::from(replicas), "{servers} servers");
    }
}

#[test]
fn a_page_is_one_message_to_each_owner_and_leaves_equal_records() {
    let (mut cluster, _) = filled(3, 3, 60);
    let keys = listed(&mut cluster, 2).remove(0);
    let ticket = begin(&mut cluster, 2, keys, Level::DEFAULT);
    assert_eq!(cluster.queue.len(), 2);
    assert!(!cluster.replies.contains_key(&ticket), "one owner is no quorum");
    cluster.settle();
    assert_eq!(tombstones(&cluster, 1), 60);
    assert!(cluster.servers.iter().all(|it| it.store.records() == cluster.servers[0].store.records()));
}

#[test]
fn a_coordinator_that_has_missed_a_write_leaves_its_key() {
    let (mut cluster, names) = filled(3, 3, 5);
    // A tombstone with the time of s3 would lose to that write.
    cluster.servers[0].skew_ms = 400;
    cluster.cut = vec![(1, 3), (2, 3)];
    cluster.set(1, &names[2], "missed", Basis::Plain, Level::DEFAULT);
    let keys = listed(&mut cluster, 1).remove(0);
    cluster.cut = vec![];
    let ticket = begin(&mut cluster, 3, keys.clone(), Level::DEFAULT);
    cluster.settle();
    assert_eq!(left(&cluster, ticket, &keys), [names[2].as_str()]);
}

#[test]
fn a_page_that_changes_nothing_is_rejected() {
    let refusals: [fn(&mut Cluster); 2] = [
        |cluster| cluster.servers[0].store.refusal = Some(Refusal::DiskFull),
        |cluster| [2, 3].into_iter().for_each(|at| cluster.stop(at)),
    ];
    for refuse in refusals {
        let (mut cluster, _) = filled(3, 3, 5);
        let keys = listed(&mut cluster, 1).remove(0);
        refuse(&mut cluster);
        let ticket = begin(&mut cluster, 1, keys, Level::DEFAULT);
        cluster.pass(6_000);
        assert!(matches!(cluster.replies[&ticket], Outcome::Rejected(_)), "{:?}", cluster.replies[&ticket]);
        assert_eq!(tombstones(&cluster, 1), 0);
    }
}

#[test]
fn keys_of_two_cells_are_a_bad_request() {
    let (mut cluster, _) = filled(3, 3, 2);
    let mut keys = listed(&mut cluster, 1).remove(0);
    let other = ["a", "b"].into_iter().find(|name| Slot::of(name.as_bytes()).cell() != 0);
    keys.push((other.expect("they differ").into(), 1));
    let ticket = begin(&mut cluster, 1, keys, Level::DEFAULT);
    assert_eq!(cluster.replies[&ticket], Outcome::Rejected(Rejected::BadRequest));
}

#[test]
fn a_page_without_a_quorum_is_unknown() {
    let (mut cluster, _) = filled(3, 3, 5);
    let keys = listed(&mut cluster, 1).remove(0);
    cluster.cut = vec![(1, 2), (1, 3)];
    let ticket = begin(&mut cluster, 1, keys, Level::DEFAULT);
    cluster.pass(6_000);
    assert!(matches!(cluster.replies[&ticket], Outcome::Unknown { .. }));
}

#[test]
fn a_page_waits_for_the_log_of_each_owner_that_it_needs() {
    for slow in [1, 2] {
        let (mut cluster, _) = filled(3, 3, 5);
        cluster.stop(3);
        let keys = listed(&mut cluster, 1).remove(0);
        cluster.servers[slow - 1].store.instant = false;
        let ticket = begin(&mut cluster, 1, keys.clone(), Level::DEFAULT);
        cluster.settle();
        assert!(!cluster.replies.contains_key(&ticket), "s{slow}");
        cluster.servers[slow - 1].store.durable = cluster.servers[slow - 1].store.last;
        cluster.with(slow as u32, |shard, now, store, out| shard.on_durable(now, store, out));
        cluster.settle();
        assert_eq!(left(&cluster, ticket, &keys), [""; 0]);
    }
}

#[test]
fn an_owner_that_could_not_store_a_page_gets_it_again() {
    let (mut cluster, _) = filled(3, 3, 5);
    let keys = listed(&mut cluster, 1).remove(0);
    cluster.servers[2].store.refusal = Some(Refusal::Backlog);
    let ticket = begin(&mut cluster, 1, keys.clone(), level(3, true));
    cluster.pass(100);
    assert!(!cluster.replies.contains_key(&ticket));
    cluster.servers[2].store.refusal = None;
    cluster.pass(100);
    assert_eq!((left(&cluster, ticket, &keys).len(), tombstones(&cluster, 3)), (0, 5));
}

#[test]
fn a_page_is_sent_again_under_a_new_layout() {
    let (mut cluster, _) = filled(3, 3, 5);
    let keys = listed(&mut cluster, 1).remove(0);
    let ticket = begin(&mut cluster, 1, keys.clone(), Level::DEFAULT);
    assert_eq!(cluster.hold(|body| matches!(body, Body::Tombstones { .. })).len(), 2);
    (1..=3).for_each(|at| cluster.install(at, layout(2, &[1, 2, 3], 3)));
    cluster.pass(100);
    assert_eq!((left(&cluster, ticket, &keys).len(), tombstones(&cluster, 2)), (0, 5));
}
