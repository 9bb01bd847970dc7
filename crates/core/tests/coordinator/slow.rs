//! A server that answers, but whose disk does not: requests go on without it.

use super::cluster::{Cluster, layout, level, plain};
use clockwise_core::{
    base::ids::{Actor, MemberNumber},
    bug::Bug,
    limits::HEDGE_MS,
    protocol::message::{Body, Message},
    protocol::request::{Basis, Level, Op, Outcome, Ticket},
    records::{slot::Slot, version::Value},
};

/// Longer than one server is waited for, and far from any deadline.
const PATIENCE_MS: u64 = 2 * HEDGE_MS;

/// The plain value of a read that has been answered.
fn answer(cluster: &Cluster, ticket: Ticket) -> String {
    let Some(Outcome::Read(answer)) = cluster.replies.get(&ticket) else {
        panic!("{:?}", cluster.replies.get(&ticket))
    };
    match answer.record.plain(u64::MAX / 2).map(|version| &version.value) {
        Some(Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("{other:?}"),
    }
}

fn flush_all(cluster: &mut Cluster) {
    cluster.servers.iter_mut().for_each(|server| server.store.flush());
}

/// Lets the disks of all servers except one answer.
fn load_others(cluster: &mut Cluster, slow: u32) {
    let others: Vec<u32> = (1..=cluster.servers.len() as u32).filter(|number| *number != slow).collect();
    others.into_iter().for_each(|number| cluster.settle_with_disk(number));
}

#[test]
fn a_coordinator_whose_disk_hangs_asks_the_other_owners() {
    for level in [level(1, false), level(1, true), Level::SLOPPY, level(2, true)] {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.set(1, "k", "v", Basis::Plain, self::level(3, true));
        flush_all(&mut cluster);
        let ticket = cluster.begin(1, "k", Op::Get, level);
        cluster.pass(HEDGE_MS / 2);
        assert!(cluster.servers[1].store.jobs.is_empty(), "no other server is asked at once");
        cluster.pass(PATIENCE_MS);
        load_others(&mut cluster, 1);
        assert_eq!(answer(&cluster, ticket), "v", "{level:?}");
        assert_eq!(cluster.servers[0].shard.stats().hedged, 1);
        // The late answer ends what is left of the read and has no other effect.
        cluster.settle_with_disk(1);
        assert_eq!(cluster.servers[0].shard.stats().operations, 0);
    }
}

#[test]
fn a_late_answer_of_its_own_disk_shows_which_server_is_behind() {
    // Either only s1 has the new value, or only s1 lacks it.
    for (cut, value) in [(vec![(1, 2), (1, 3)], "mine"), (vec![(2, 1)], "theirs")] {
        let writer = if value == "mine" { 1 } else { 2 };
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.set(1, "k", "old", Basis::Plain, level(3, true));
        cluster.cut = cut;
        cluster.set(writer, "k", value, Basis::Plain, level(1, false));
        cluster.cut = vec![];
        flush_all(&mut cluster);
        let ticket = cluster.begin(1, "k", Op::Get, Level::SLOPPY);
        cluster.pass(PATIENCE_MS);
        load_others(&mut cluster, 1);
        assert!(matches!(cluster.replies.get(&ticket), Some(Outcome::Read(_))));
        (0..3).for_each(|_| (1..=3).for_each(|number| cluster.settle_with_disk(number)));
        flush_all(&mut cluster);
        for number in 1..=3 {
            let ticket = cluster.begin(number, "k", Op::Get, level(1, false));
            cluster.settle_with_disk(number);
            assert_eq!(answer(&cluster, ticket), value, "at s{number}");
        }
    }
}

#[test]
fn a_strict_read_does_not_answer_less_than_its_own_disk_shows_in_time() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.set(1, "k", "old", Basis::Plain, level(3, true));
    cluster.cut = vec![(1, 2), (1, 3)];
    cluster.set(1, "k", "new", Basis::Plain, level(1, false));
    cluster.cut = vec![];
    flush_all(&mut cluster);
    let ticket = cluster.begin(1, "k", Op::Get, level(3, true));
    cluster.pass(PATIENCE_MS);
    load_others(&mut cluster, 1);
    assert!(!cluster.replies.contains_key(&ticket), "the third answer is its own");
    (0..4).for_each(|_| (1..=3).for_each(|number| cluster.settle_with_disk(number)));
    assert_eq!(answer(&cluster, ticket), "new");
}

/// A key, its owners in the order of the ring, and a server that does not own it.
fn forwarded_writes() -> (String, Vec<u32>, u32) {
    let owners: Vec<u32> =
        layout(1, &[1, 2, 3, 4, 5], 3).owners(Slot::of(b"k")).iter().map(|owner| owner.0).collect();
    let other = (1..=5).find(|number| !owners.contains(number)).expect("five servers, three owners");
    ("k".to_owned(), owners, other)
}

#[test]
fn a_read_that_an_owner_does_not_answer_is_forwarded_to_the_next_one_too() {
    let (key, owners, other) = forwarded_writes();
    let mut cluster = Cluster::new(5, 3, Bug::None);
    cluster.set(owners[0], &key, "v", Basis::Plain, level(3, true));
    // Everything that the first owner gets is held back.
    let ticket = cluster.begin(other, &key, Op::Get, level(1, false));
    let held = cluster.hold(|body| matches!(body, Body::Forward { .. }));
    assert_eq!(held.iter().map(|sent| sent.1.0).collect::<Vec<_>>(), [owners[0]]);
    cluster.pass(PATIENCE_MS);
    assert_eq!(answer(&cluster, ticket), "v");
    cluster.queue.extend(held);
    cluster.settle();
    assert!((1..=5).all(|number| cluster.servers[number - 1].shard.stats().operations == 0));
}

#[test]
fn a_write_that_an_owner_does_not_answer_stays_with_it() {
    let (key, owners, other) = forwarded_writes();
    let mut cluster = Cluster::new(5, 3, Bug::None);
    let ticket = cluster.begin(other, &key, plain("v"), Level::SLOPPY);
    let held = cluster.hold(|body| matches!(body, Body::Forward { .. }));
    cluster.pass(PATIENCE_MS);
    assert!(cluster.servers.iter().all(|server| server.store.is_empty()));
    cluster.queue.extend(held);
    cluster.settle();
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
    assert!(cluster.servers[owners[0] as usize - 1].store.last == 1, "created once, by the first owner");
}

#[test]
fn a_replica_drops_a_read_after_its_deadline_but_not_a_write() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.set(1, "k", "old", Basis::Plain, level(3, true));
    cluster.servers[1].store.flush();
    let reads: Vec<Ticket> = (0..3).map(|_| cluster.begin(1, "k", Op::Get, level(3, false))).collect();
    let write = cluster.begin(1, "k", plain("new"), level(3, false));
    cluster.pass(6_000);
    for ticket in reads.iter().chain([&write]) {
        assert!(cluster.replies.contains_key(ticket), "at its deadline at the latest");
    }
    cluster.load(2);
    let answers: Vec<&Message> = cluster.queue.iter().map(|(.., message)| message).collect();
    assert!(answers.iter().all(|message| !matches!(message.body, Body::ReadAck { .. })), "{answers:?}");
    assert_eq!(cluster.servers[1].shard.stats().late_reads, 3);
    cluster.settle();
    assert_eq!(cluster.value(2, "k", level(1, false)).as_deref(), Some("new"));
    // Requests that still wait are answered.
    cluster.servers[1].store.flush();
    let ticket = cluster.begin(1, "k", Op::Get, level(3, false));
    cluster.pass(4_000);
    cluster.settle_with_disk(2);
    assert_eq!(answer(&cluster, ticket), "new");
    assert_eq!(cluster.servers[1].shard.stats().late_reads, 3);
}

/// Three servers with a key that is only on their disks.
fn cold() -> Cluster {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.set(1, "k", "old", Basis::Plain, level(3, true));
    flush_all(&mut cluster);
    cluster
}

/// How many changes the store of a server has taken.
fn mints(cluster: &Cluster, number: usize) -> u64 {
    cluster.servers[number - 1].store.last
}

#[test]
fn writes_that_wait_for_the_disk_go_to_another_owner_in_their_order() {
    for level in [level(1, false), Level::SLOPPY, level(2, true)] {
        let mut cluster = cold();
        let before = mints(&cluster, 1);
        let mut tickets: Vec<Ticket> =
            ["first", "second"].map(|value| cluster.begin(1, "k", plain(value), level)).into();
        (0..8).for_each(|_| {
            cluster.pass(HEDGE_MS / 2);
            load_others(&mut cluster, 1);
        });
        for ticket in &tickets {
            assert!(matches!(cluster.replies.get(ticket), Some(Outcome::Written(_))), "{level:?}");
        }
        assert_eq!(mints(&cluster, 1), before, "no write is created where the disk hangs");
        // Its disk answers. The writes that it had begun have ended, and new ones come after those of the other owner.
        tickets.push(cluster.begin(1, "k", plain("third"), level));
        (0..4).for_each(|_| (1..=3).for_each(|number| cluster.settle_with_disk(number)));
        assert!(matches!(cluster.replies.get(&tickets[2]), Some(Outcome::Written(_))), "{level:?}");
        for number in 1..=3 {
            let read = cluster.get(number, "k", self::level(1, false)).record;
            assert_eq!(super::values(&read), ["third"], "{level:?} at s{number}");
            let minted = (1..=3).map(|it| read.seen.top(Actor { member: MemberNumber(it), incarnation: 1 }));
            assert_eq!(minted.sum::<u64>(), 4, "{level:?}: each once");
        }
    }
}

#[test]
fn where_all_disks_hang_a_write_waits_for_one_of_them() {
    let mut cluster = cold();
    let ticket = cluster.begin(1, "k", plain("new"), Level::SLOPPY);
    cluster.pass(3_000);
    assert!(!cluster.replies.contains_key(&ticket));
    let asked: u64 = cluster.servers.iter().map(|server| server.shard.stats().hedged).sum();
    assert_eq!(asked, 1, "it is forwarded once");
    (0..3).for_each(|_| (1..=3).for_each(|number| cluster.settle_with_disk(number)));
    assert!(matches!(cluster.replies.get(&ticket), Some(Outcome::Written(_))));
}
