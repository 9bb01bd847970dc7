//! The counted size of a namespace, and its limit (rule R65).

use super::scene::{A, ALL, B, BatchScene, C};
use crate::{cluster::Cluster, paxos::change};
use clockwise_core::{
    bug::Bug,
    eviction::{Eviction, Quota, UseOrder},
    key::{self, Database, Namespace},
    request::{Basis, Op},
    storage::{Mutation, Storage},
    version::Record,
};

fn namespace() -> Namespace {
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
    let stored = scene.cluster.servers[0].store.get_from_memory(slot, &key(1)).expect("in memory");
    let basis = Basis::Checked(Record::decode(stored).expect("a record").token());
    scene.request(&[C, A, B], key(1), Op::Delete { basis });
    assert_eq!(sizes(&scene), [0; 3]);
}
