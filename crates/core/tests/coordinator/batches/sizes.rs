//! The counted size of a namespace, and its limit (rule R65).

use super::scene::{A, ALL, B, BatchScene, C};
use crate::{cluster::Cluster, paxos::change};
use clockwise_core::{
    bug::Bug,
    local::eviction::{Eviction, Quota, UseOrder},
    protocol::message::Body,
    protocol::request::{Basis, Detail, Level, Op, Outcome, Request, Ticket},
    records::key::{self, Database, Namespace},
    records::storage::{Mutation, Storage},
    records::version::Record,
};

pub fn namespace() -> Namespace {
    Namespace::new(1, 7).expect("a slot")
}

fn key(name: u8) -> bytes::Bytes {
    key::stored(Database::ZERO.within(Some(namespace())), vec![name].into())
}

fn limited(max_bytes: u64, eviction: Eviction, large_slot_keys: u64) -> BatchScene {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.collect_large(large_slot_keys, Bug::None);
    let quota =
        Quota { namespace: namespace(), max_bytes, eviction, refusal: "OOM".into(), is_exempt: |_| false };
    cluster.servers.iter_mut().for_each(|server| server.shard.set_quotas(vec![quota.clone()]));
    BatchScene::of(cluster)
}

fn sizes(scene: &BatchScene) -> Vec<u64> {
    scene.cluster.servers.iter().map(|it| it.store.hidden(namespace().into()).bytes_of(namespace())).collect()
}

#[test]
fn random_writes_at_all_proposers_keep_the_size_exact_and_within_the_limit() {
    for (seed, eviction, large_slot_keys) in [
        (1, Eviction::None, 1_000),
        (2, Eviction::All, 1_000),
        (3, Eviction::All, 1),
        (4, Eviction::AllBy(UseOrder::Frequency), 1_000),
    ] {
        let (mut scene, mut rng, mut refused) =
            (limited(1_000, eviction, large_slot_keys), fastrand::Rng::with_seed(seed), 0);
        for _ in 0..200 {
            let (mut servers, value) = (ALL, "v".repeat(rng.usize(1..100)));
            rng.shuffle(&mut servers);
            let op = match rng.u8(..5) {
                0 => Op::Delete { basis: Basis::Plain },
                1 => change(&format!("?{value}")),
                _ => Op::Set { basis: Basis::Plain, value: value.into(), expires_ms: None },
            };
            refused += usize::from(scene.request(&servers, key(rng.u8(..20)), op) == "OOM");
            scene.pass(30, &ALL, &[]);
            let lengths = (0..20).map(|name| scene.get(&ALL, key(name)).len() as u64);
            let bytes: u64 = lengths.filter(|length| *length > 0).map(|length| length + 65).sum();
            assert!(bytes <= 1_000 && sizes(&scene) == [bytes; 3], "{bytes} {:?}", sizes(&scene));
        }
        assert_eq!(refused > 0, eviction == Eviction::None, "{seed}: {refused}");
    }
}

#[test]
fn repair_and_the_scrub_restore_the_size_and_a_checked_delete_frees_it() {
    let (mut scene, slot) = (limited(1_000, Eviction::None, 1_000), namespace().into());
    scene.request(&[A, B], key(1), change("?value"));
    let wrong = Mutation::Resize(Database::ZERO.within(Some(namespace())), 9);
    scene.cluster.servers[0].store.apply(slot, &[wrong]);
    assert_eq!(sizes(&scene), [79, 70, 0]);
    scene.pass(20_000, &ALL, &[]);
    assert_eq!(sizes(&scene), [70; 3]);
    // Eviction for disk space deletes in this way.
    let (stored, _) = scene.cluster.servers[0].store.get_from_memory(slot, &key(1)).expect("in memory");
    let basis = Basis::Checked(Record::decode(stored).expect("a record").token());
    scene.request(&[C, A, B], key(1), Op::Delete { basis });
    assert_eq!(sizes(&scene), [0; 3]);
}

fn set(scene: &mut BatchScene, servers: &[u32], name: u8) -> String {
    let value = vec![b'v'; 35].into();
    scene.request(servers, key(name), Op::Set { basis: Basis::Plain, value, expires_ms: None })
}

/// A namespace with ten keys of 100 bytes, which A has just found full.
fn full(eviction: Eviction) -> BatchScene {
    let mut scene = limited(1_000, eviction, 1_000);
    (0..11).for_each(|name| _ = set(&mut scene, &ALL, name));
    scene.pass(30, &ALL, &[]);
    assert_eq!(sizes(&scene), [1_000; 3]);
    scene
}

fn delete(scene: &mut BatchScene, servers: &[u32], names: std::ops::Range<u8>) {
    names.for_each(|name| _ = scene.request(servers, key(name), Op::Delete { basis: Basis::Plain }));
    scene.pass(150, servers, &[]);
}

fn existing(scene: &mut BatchScene) -> usize {
    (0..40).filter(|name| !scene.get(&ALL, key(*name)).is_empty()).count()
}

#[test]
fn a_proposer_that_has_missed_deletes_evicts_and_refuses_only_what_does_not_fit() {
    for eviction in [Eviction::None, Eviction::All] {
        for (servers, writes, refusals) in [(&ALL[..], 5, 0), (&[A, B], 5, 0), (&ALL, 7, 2)] {
            let mut scene = full(eviction);
            delete(&mut scene, &[B, C], 5..10);
            assert_eq!(sizes(&scene), [1_000, 500, 500]);
            let refused = (20..20 + writes).filter(|name| set(&mut scene, servers, *name) == "OOM").count();
            let expected = if eviction == Eviction::None { refusals } else { 0 };
            assert_eq!((refused, existing(&mut scene)), (expected, 10), "{eviction:?} {servers:?}");
        }
    }
}

#[test]
fn owners_that_have_each_missed_deletes_refuse_nothing_that_fits_and_still_bound_the_size() {
    let mut scene = full(Eviction::None);
    delete(&mut scene, &[B, C], 0..3);
    delete(&mut scene, &[C, A], 3..5);
    assert_eq!(sizes(&scene), [800, 700, 500]);
    let taken = (20..40).take_while(|name| set(&mut scene, &[A, B], *name) != "OOM").count();
    assert!((5..=15).contains(&taken), "{taken}");
}

/// The count with which A began its poll is close to that of C, which has missed writes. Together they would be a majority.
#[test]
fn the_counts_of_an_abandoned_poll_admit_no_write() {
    let mut scene = limited(1_000, Eviction::None, 1_000);
    let of_bytes = |bytes: usize| Op::Set {
        basis: Basis::Plain,
        value: vec![b'v'; bytes - 65].into(),
        expires_ms: None,
    };
    (0..8).for_each(|name| _ = set(&mut scene, &ALL, name));
    scene.request(&ALL, key(8), of_bytes(90));
    scene.pass(150, &ALL, &[]);
    scene.request(&[A, B], key(8), of_bytes(100));
    scene.pass(150, &[A, B], &[]);

    let request = Request { key: key(20), op: of_bytes(200), level: Level::MAJORITY, timeout_ms: 200 };
    scene.cluster.with(A, |shard, now, store, out| {
        shard.on_request((Ticket(1), Detail::Full), request.slot(), request, now, store, out)
    });
    scene.pass(300, &[A], &[]);
    assert!(scene.late.iter().any(|sent| matches!(sent.2.body, Body::List { .. })), "A polls");
    assert!(matches!(scene.cluster.replies[&Ticket(1)], Outcome::Rejected(_)));

    set(&mut scene, &[B, A], 9);
    scene.pass(150, &[A, B], &[]);
    assert_eq!(sizes(&scene), [1_000, 1_000, 890]);
    assert_eq!(set(&mut scene, &ALL, 10), "OOM");
}
