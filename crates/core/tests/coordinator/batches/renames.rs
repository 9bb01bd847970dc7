//! Owners find the intents of unfinished renames, however the intents have reached them.

use super::scene::{A, ALL, BatchScene, Step};
use crate::{
    cluster::Cluster,
    layout_changes::Change,
    paxos::{change, owners},
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    changes::pages::PageId,
    limits::{INTENTS_PER_TICK, NOTED_INTENTS},
    protocol::request::{Basis, Level, Op, Outcome},
    records::counts::{DatabaseCounts, HiddenCounts},
    records::storage::{Mutation, Storage},
    records::{key::RenameKey, slot::Slot},
    shard::{Capacity, LinkState},
};
use std::{collections::BTreeSet, mem::take, ops::Range};

/// A cluster with the owners of the key `k`, the proposer first.
fn start() -> (Cluster, [u32; 3]) {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.pass_with_disks(4_000);
    let owners = owners(&cluster, "k").try_into().expect("three owners");
    (cluster, owners)
}

/// Runs a step of [`crate::cluster::renames`] in the slot of `k`.
fn run(cluster: &mut Cluster, at: u32, step: &str, ids: Range<usize>) {
    let outcome = cluster.run(at, "k", change(&format!(">{step} {} {}", ids.start, ids.end)), Level::SLOPPY);
    assert!(matches!(outcome, Outcome::Changed(_)), "{outcome:?}");
}

fn stored(kind: RenameKey) -> Bytes {
    kind.key(Slot::of(b"k").number(), 0)
}

/// How often each of these servers reports an intent in the next milliseconds.
fn reports<const N: usize>(cluster: &mut Cluster, ms: u64, servers: [u32; N]) -> [usize; N] {
    cluster.renames.clear();
    cluster.pass_with_disks(ms);
    servers.map(|server| cluster.renames.iter().filter(|(at, _)| *at == server).count())
}

#[test]
fn an_intent_is_reported_mostly_by_the_proposer_until_it_is_deleted() {
    let (mut cluster, owners) = start();
    run(&mut cluster, A, "park", 0..1);
    assert_eq!(reports(&mut cluster, 990, owners), [0; 3]);
    assert_eq!(reports(&mut cluster, 10, owners), [1, 0, 0]);
    assert_eq!(cluster.renames[0].1, stored(RenameKey::Intent));
    assert_eq!(reports(&mut cluster, 6_000, owners), [6, 2, 1]);
    cluster.stop(owners[0]);
    assert_eq!(reports(&mut cluster, 3_000, owners), [0, 3, 1]);
    run(&mut cluster, owners[1], "finish", 0..1);
    assert_eq!(reports(&mut cluster, 6_000, owners), [0; 3]);
}

#[test]
fn a_start_finds_an_intent_behind_deleted_ones_despite_a_disk_error() {
    for (failing_pages, ms) in [(0, 1_100), (1, 2_100)] {
        let (mut cluster, owners) = start();
        run(&mut cluster, A, "park", 0..201);
        run(&mut cluster, A, "finish", 0..200);
        for at in ALL {
            cluster.servers[at as usize - 1].store.flush();
            cluster.servers[at as usize - 1].store.failing_pages = failing_pages;
            cluster.restart(at);
        }
        assert_eq!(reports(&mut cluster, ms, owners), [1, 0, 0]);
        assert_eq!(RenameKey::Intent.id(&cluster.renames[0].1), Some(200));
    }
}

/// Rule R83.
#[test]
fn reads_wait_for_a_rename_that_has_begun_before_a_start() {
    let (mut cluster, [first, ..]) = start();
    cluster.set(first, "k", "v", Basis::Plain, Level::MAJORITY);
    run(&mut cluster, first, "park-k", 0..1);
    cluster.pass_with_disks(100);
    ALL.into_iter().for_each(|at| cluster.restart(at));
    let reads = [Level::SLOPPY, Level::MAJORITY].map(|level| cluster.begin(first, "k", Op::Get, level));
    cluster.settle();
    cluster.pass(100);
    cluster.pass_with_disks(500);
    assert!(reads.iter().all(|read| !cluster.replies.contains_key(read)));
    run(&mut cluster, first, "finish", 0..1);
    cluster.pass_with_disks(100);
    assert!(reads.iter().all(|read| matches!(cluster.replies[read], Outcome::Read(_))));
}

/// Rule R83. The coordinator has read its own record before the rename. The other owner has the empty source, but not the intent.
#[test]
fn a_read_that_began_before_a_rename_waits_for_it() {
    let (mut cluster, [first, second, behind]) = start();
    cluster.set(first, "k", "v", Basis::Plain, Level::MAJORITY);
    cluster.pass_with_disks(100);
    cluster.link(first, second, LinkState::Down);
    let read = cluster.begin(first, "k", Op::Get, Level::MAJORITY);
    cluster.link(first, second, LinkState::Up);
    let questions = cluster.hold(|_| true);
    cluster.cut = vec![(first, behind), (second, behind)];
    run(&mut cluster, first, "park-k", 0..1);
    cluster.pass_with_disks(20);
    let slot = Slot::of(b"k");
    let record = &cluster.servers[first as usize - 1].store.records()[&(slot, b"k".to_vec())];
    cluster.servers[behind as usize - 1]
        .store
        .apply(slot, &[Mutation::Put { key: b"k", record, live: -1, sums: &[] }]);
    assert!(!cluster.replies.contains_key(&read), "the read is still under way");
    cluster.cut.clear();
    cluster.queue.extend(questions);
    cluster.pass_with_disks(200);
    assert!(!cluster.replies.contains_key(&read), "{:?}", cluster.replies[&read]);
    run(&mut cluster, first, "finish", 0..1);
    cluster.pass_with_disks(100);
    assert!(matches!(cluster.replies[&read], Outcome::Read(_)));
}

#[test]
fn an_owner_that_loses_its_majority_does_not_end_the_wait_with_an_earlier_answer() {
    for servers in [3, 5] {
        let mut cluster = Cluster::new(servers, 3, Bug::None);
        cluster.pass_with_disks(4_000);
        let [first, second, behind] = owners(&cluster, "k").try_into().expect("three owners");
        let links = |cluster: &mut Cluster, at, state| {
            for peer in (1..=servers).filter(|peer| *peer != at) {
                cluster.link(at, peer, state);
                cluster.link(peer, at, state);
            }
        };
        links(&mut cluster, behind, LinkState::Down);
        run(&mut cluster, first, "park-k", 0..1);
        cluster.pass_with_disks(1_100);
        cluster.link(first, behind, LinkState::Up);
        cluster.link(behind, first, LinkState::Up);
        let read = cluster.begin(first, "k", Op::Get, Level::SLOPPY);
        cluster.pass_with_disks(400);
        [second, behind].into_iter().for_each(|at| cluster.stop(at));
        cluster.pass_with_disks(6_000);
        assert!(matches!(cluster.replies[&read], Outcome::Rejected(_)), "{servers} servers");
    }
}

#[test]
fn reads_that_wait_for_a_stuck_rename_leave_room_for_other_requests() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.shrink(Capacity { operations: 4, ..Capacity::default() }, Bug::None);
    cluster.pass_with_disks(4_000);
    let owners = owners(&cluster, "k");
    run(&mut cluster, owners[0], "park-k", 0..1);
    for level in [Level::SLOPPY, Level::MAJORITY] {
        cluster.begin(owners[0], "k", Op::Get, level);
    }
    cluster.pass_with_disks(1_100);
    let other = cluster.begin(owners[1], "{k}other", change(">receipt 1 2"), Level::SLOPPY);
    cluster.pass_with_disks(100);
    assert!(matches!(cluster.replies.get(&other), Some(Outcome::Changed(_))));
}

#[test]
fn the_intent_of_a_settled_batch_is_reported() {
    let (mut cluster, owners) = start();
    cluster.begin(owners[0], "k", change(">park 0 1"), Level::SLOPPY);
    let mut scene = BatchScene { cluster, late: Vec::new() };
    scene.talk(&ALL, &[Step::Commit]);
    assert!(scene.holds(owners[1]));
    scene.cluster.stop(owners[0]);
    assert_ne!(reports(&mut scene.cluster, 6_000, owners), [0; 3]);
}

#[test]
fn an_intent_from_a_repair_or_a_rebuild_is_reported() {
    for is_rebuilt in [false, true] {
        let (mut cluster, [first, second, _]) = start();
        cluster.stop(first);
        run(&mut cluster, second, "park", 0..1);
        cluster.start_again(first, Bug::None);
        ALL.into_iter().for_each(|at| cluster.restart(at));
        assert_eq!(reports(&mut cluster, 4_000, [first]), [0]);
        let mut scene = BatchScene { cluster, late: Vec::new() };
        if is_rebuilt {
            let slots = [Slot::of(b"k")].into_iter();
            scene
                .cluster
                .with(first, |shard, now, store, out| shard.on_slots_damaged(slots, now, store, out));
        } else {
            scene.get(&[first, second], stored(RenameKey::Intent));
        }
        assert_eq!(reports(&mut scene.cluster, 1_900, [first]), [1], "{is_rebuilt}");
    }
}

#[test]
fn the_scrub_finds_an_intent_that_the_counts_have_lost() {
    let (mut cluster, [first, ..]) = start();
    run(&mut cluster, A, "park", 0..1);
    let store = &mut cluster.servers[first as usize - 1].store;
    store.apply(Slot::of(b"k"), &[Mutation::Tree { live: 0, hidden: HiddenCounts::NONE, sums: &[] }]);
    store.unknown.insert(Slot::of(b"k"));
    cluster.exchange(Bug::None);
    assert_eq!(reports(&mut cluster, 1_900, [first]), [1]);
}

#[test]
fn a_parked_collection_moves_with_its_slot_and_is_neither_swept_nor_counted() {
    let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
    change.cluster.pass_with_disks(4_000);
    run(&mut change.cluster, A, "park-pages", 0..1);
    change.copy();
    change.catch_up();
    change.complete();
    assert_eq!(reports(&mut change.cluster, 8_000, [1, 4]).map(|count| count > 0), [false, true]);
    let (store, slot) = (&change.cluster.servers[3].store, Slot::of(b"k"));
    for key in [stored(RenameKey::Value), PageId::header(1).key(slot)] {
        assert!(store.records().contains_key(&(slot, key.to_vec())));
    }
    let mut counts = DatabaseCounts::default();
    store.hidden(slot).count_live(store.live(slot), &mut counts);
    assert_eq!((store.live(slot), counts), (3, DatabaseCounts::default()));
}

#[test]
fn intents_beyond_the_limit_are_reported_when_others_are_finished() {
    let (mut cluster, [first, ..]) = start();
    let batches = |end| (0..end).step_by(128).map(|from| from..from + 128);
    let reported = |cluster: &mut Cluster| {
        let mut ids = BTreeSet::new();
        for _ in 0..200 {
            assert!(reports(cluster, 10, [first])[0] <= INTENTS_PER_TICK.real);
            ids.extend(
                take(&mut cluster.renames).iter().map(|(_, key)| RenameKey::Intent.id(key).unwrap() as usize),
            );
        }
        ids
    };
    batches(NOTED_INTENTS.real + 128).for_each(|ids| run(&mut cluster, A, "park", ids));
    assert_eq!(reported(&mut cluster), (0..NOTED_INTENTS.real).collect());
    batches(NOTED_INTENTS.real).for_each(|ids| run(&mut cluster, A, "finish", ids));
    assert_eq!(reported(&mut cluster), (NOTED_INTENTS.real..NOTED_INTENTS.real + 128).collect());
}

#[test]
fn slots_with_receipts_are_not_scanned() {
    let (mut cluster, _) = start();
    for step in ["park", "receipt", "finish"] {
        run(&mut cluster, A, step, 0..2);
    }
    for at in ALL {
        cluster.restart(at);
    }
    cluster.pass(6_000);
    for server in &cluster.servers {
        assert_eq!((server.store.hidden(Slot::of(b"k")).internal(), server.store.jobs.len()), (2, 0));
    }
}
