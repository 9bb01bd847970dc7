//! Owners find the intents that renames of a release up to 0.6 have left, however the intents have reached them.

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
    changes::transaction::Duty,
    limits::{DUTIES, NOTED_TRANSACTIONS},
    protocol::request::{Level, Outcome},
    records::counts::{DatabaseCounts, HiddenCounts},
    records::storage::{Mutation, Storage},
    records::{key::TransactionKey, slot::Slot},
};
use std::{collections::BTreeSet, ops::Range};

/// A cluster with the owners of the key `k`, the proposer first.
pub(super) fn start() -> (Cluster, [u32; 3]) {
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

fn stored(kind: TransactionKey) -> Bytes {
    kind.key(Slot::of(b"k").number(), 0)
}

/// How often each of these servers reports an intent in the next milliseconds.
fn reports<const N: usize>(cluster: &mut Cluster, ms: u64, servers: [u32; N]) -> [usize; N] {
    let duties = cluster.pass_with_duties(ms);
    servers.map(|server| duties.iter().filter(|(at, _)| *at == server).count())
}

#[test]
fn an_intent_is_reported_mostly_by_the_proposer_until_it_is_deleted() {
    let (mut cluster, owners) = start();
    run(&mut cluster, A, "park", 0..1);
    let duty = Duty::Rename(stored(TransactionKey::RenameIntent));
    assert_eq!(cluster.pass_with_duties(10), [(owners[0], duty)]);
    assert_eq!(reports(&mut cluster, 6_000, owners), [6, 2, 1]);
    cluster.stop(owners[0]);
    assert_eq!(reports(&mut cluster, 3_000, owners), [0, 3, 1]);
    run(&mut cluster, owners[1], "finish", 0..1);
    assert_eq!(reports(&mut cluster, 6_000, owners), [0; 3]);
}

#[test]
fn a_start_finds_an_intent_behind_deleted_ones_despite_a_disk_error() {
    for (failing_pages, ms) in [(0, 100), (1, 1_100)] {
        let (mut cluster, owners) = start();
        run(&mut cluster, A, "park", 0..201);
        run(&mut cluster, A, "finish", 0..200);
        for at in ALL {
            cluster.servers[at as usize - 1].store.flush();
            cluster.servers[at as usize - 1].store.failing_pages = failing_pages;
            cluster.restart(at);
        }
        let duty = Duty::Rename(TransactionKey::RenameIntent.key(Slot::of(b"k").number(), 200));
        assert_eq!(cluster.pass_with_duties(ms), [(owners[0], duty)]);
    }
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
            scene.get(&[first, second], stored(TransactionKey::RenameIntent));
        }
        assert_eq!(reports(&mut scene.cluster, 900, [first]), [1], "{is_rebuilt}");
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
    assert_eq!(reports(&mut cluster, 900, [first]), [1]);
}

#[test]
fn a_parked_collection_moves_with_its_slot_and_is_neither_swept_nor_counted() {
    let mut change = Change::begin(&[1, 2, 3], &[2, 3, 4], (3, 3), Bug::None);
    change.cluster.pass_with_disks(4_000);
    run(&mut change.cluster, A, "park-pages", 0..1);
    change.copy();
    change.catch_up();
    change.complete();
    change.cluster.pass_with_duties(10);
    assert_eq!(reports(&mut change.cluster, 8_000, [1, 4]).map(|count| count > 0), [false, true]);
    let (store, slot) = (&change.cluster.servers[3].store, Slot::of(b"k"));
    for key in [stored(TransactionKey::RenameValue), PageId::header(1).key(slot)] {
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
        for _ in 0..20 {
            let duties = cluster.pass_with_duties(10);
            assert!(duties.len() <= DUTIES.real);
            ids.extend(duties.iter().map(|duty| match duty {
                (at, Duty::Rename(key)) if *at == first => {
                    TransactionKey::RenameIntent.id(key).unwrap() as usize
                }
                other => panic!("{other:?}"),
            }));
        }
        ids
    };
    batches(NOTED_TRANSACTIONS.real + 128).for_each(|ids| run(&mut cluster, A, "park", ids));
    assert_eq!(reported(&mut cluster), (0..NOTED_TRANSACTIONS.real).collect());
    batches(NOTED_TRANSACTIONS.real).for_each(|ids| run(&mut cluster, A, "finish", ids));
    assert_eq!(reported(&mut cluster), (NOTED_TRANSACTIONS.real..NOTED_TRANSACTIONS.real + 128).collect());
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
