//! LRU and LFU (rules R95 and R96), against caches that know every use.

use super::scene::{A, ALL, B, BatchScene, C};
use crate::{
    batches::sizes::namespace,
    cluster::{Cluster, level, plain},
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    local::eviction::{Eviction, Quota, UseOrder, UseScope, UseTracking},
    protocol::request::{Basis, Level},
    records::key::{self, Database},
    records::slot::Slot,
};
use std::collections::{BTreeMap, BTreeSet};

const ORDERS: [UseOrder; 2] = [UseOrder::Recency, UseOrder::Frequency];
/// What each key counts against the limit.
const KEY_BYTES: usize = 64 + 6 + 1;

fn key(number: usize) -> Bytes {
    key::stored(Database::ZERO.within(Some(namespace())), format!("{number:06}").into())
}

/// A cache that evicts the key with the fewest uses since it came in, or just the one with the oldest use.
struct ExactCache {
    order: UseOrder,
    room: usize,
    time: u64,
    ranks: BTreeMap<usize, (u64, u64)>,
    by_rank: BTreeSet<((u64, u64), usize)>,
}

impl ExactCache {
    fn read(&mut self, key: usize) -> bool {
        let old = self.ranks.get(&key).copied();
        if let Some(old) = old {
            self.by_rank.remove(&(old, key));
        } else if self.ranks.len() == self.room {
            self.ranks.remove(&self.by_rank.pop_first().expect("it is full").1);
        }
        self.time += 1;
        let uses = old.filter(|_| self.order == UseOrder::Frequency).map_or(0, |(uses, _)| uses + 1);
        self.ranks.insert(key, (uses, self.time));
        self.by_rank.insert(((uses, self.time), key));
        old.is_some()
    }
}

struct CacheScene {
    scene: BatchScene,
    exact: ExactCache,
    /// The servers that run. The first one proposes.
    up: Vec<u32>,
    rng: fastrand::Rng,
}

impl CacheScene {
    fn new(order: UseOrder, room: usize) -> CacheScene {
        let mut cluster = Cluster::new(3, 3, Bug::None);
        cluster.collect_large(1_000, Bug::None);
        let exact = ExactCache { order, room, time: 0, ranks: BTreeMap::new(), by_rank: BTreeSet::new() };
        let mut cache = CacheScene {
            scene: BatchScene::of(cluster),
            exact,
            up: ALL.into(),
            rng: fastrand::Rng::with_seed(1),
        };
        ALL.into_iter().for_each(|server| cache.configure(server));
        cache
    }

    fn configure(&mut self, server: u32) {
        let (namespace, ExactCache { order, room, .. }) = (namespace(), &self.exact);
        let (max_bytes, eviction) = ((room * KEY_BYTES) as u64, Eviction::AllBy(*order));
        let shard = &mut self.scene.cluster.servers[server as usize - 1].shard;
        shard.set_quotas(vec![Quota {
            namespace,
            max_bytes,
            eviction,
            refusal: "OOM".into(),
            is_exempt: |_| false,
        }]);
        shard.track_uses(&[UseTracking {
            scope: UseScope::Namespace(namespace),
            order: *order,
            bytes: 32 * room,
        }]);
    }

    fn set(&mut self, number: usize) {
        let set = plain("v");
        assert_eq!(self.scene.request(&self.up, key(number), set), "");
    }

    /// Reads through any server.
    fn has(&mut self, number: usize) -> bool {
        let mut servers = self.up.clone();
        self.rng.shuffle(&mut servers);
        self.scene.get(&servers, key(number)) == "v"
    }

    fn pass(&mut self, ms: u64) {
        self.scene.pass(ms, &self.up, &[]);
    }

    /// Zipfian reads of ten times the keys that fit; a miss writes its key. Returns the hits in percent, and those of the exact cache.
    fn hit_rates(&mut self, reads: usize) -> (f64, f64) {
        let (keys, mut hits, mut exact_hits) = (10 * self.exact.room, 0.0, 0.0);
        for read in 0..reads {
            let number = (keys as f64).powf(self.rng.f64()) as usize * 7_919 % keys;
            exact_hits += if self.exact.read(number) { 100.0 } else { 0.0 };
            if self.has(number) {
                hits += 100.0
            } else {
                self.set(number)
            }
            self.pass(if read % 10 == 0 { 10 } else { 0 });
        }
        (hits / reads as f64, exact_hits / reads as f64)
    }
}

fn compare_hit_rates(room: usize, reads: usize) {
    for order in ORDERS {
        let mut cache = CacheScene::new(order, room);
        cache.hit_rates(2 * reads);
        let before = cache.hit_rates(reads);
        cache.scene.cluster.stop(A);
        cache.up = vec![B, C];
        for (hits, exact_hits) in [before, cache.hit_rates(reads)] {
            println!("{order:?}: {hits:.1} % against {exact_hits:.1} %");
            assert!(hits > exact_hits - 2.0);
        }
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_the_hit_rate_is_that_of_an_exact_cache_also_without_the_first_proposer() {
    compare_hit_rates(100, 1_000);
}

#[test]
#[ignore = "long: fills a namespace that is too large to be read whole"]
fn samples_and_scans_reach_the_hit_rate_too() {
    compare_hit_rates(3_500, 12_000);
}

#[test]
fn the_uses_outlast_a_restart_of_each_server() {
    for order in ORDERS {
        let mut cache = CacheScene::new(order, 40);
        (0..40).for_each(|number| cache.set(number));
        assert!((0..10).all(|number| cache.has(number)));
        for server in ALL {
            cache.pass(100);
            cache.scene.cluster.restart(server);
            cache.configure(server);
            cache.pass(5_000);
        }
        (40..60).for_each(|number| cache.set(number));
        assert_eq!(Vec::from_iter((0..60).filter(|number| !cache.has(*number))), Vec::from_iter(10..30));
    }
}

#[test]
fn lfu_keeps_a_fresh_key_among_popular_ones_and_popular_ones_during_a_scan() {
    let mut cache = CacheScene::new(UseOrder::Frequency, 80);
    (0..80).for_each(|number| cache.set(number));
    assert!((0..240).all(|number| cache.has(number % 80)));
    cache.pass(10);
    (80..88).for_each(|number| cache.set(number));
    assert!((80..88).all(|number| cache.has(number)));
    (88..300).for_each(|number| cache.set(number));
    assert_eq!((0..80).filter(|number| cache.has(*number)).count(), 69);
}

#[test]
fn all_owners_learn_of_a_read_that_one_has_answered() {
    let (mut cluster, slot) = (Cluster::new(5, 3, Bug::None), Slot::of(b"k"));
    let tracking =
        [UseTracking { scope: UseScope::Cell(slot.cell()), order: UseOrder::Recency, bytes: 1_024 }];
    cluster.servers.iter_mut().for_each(|server| server.shard.track_uses(&tracking));
    cluster.set(1, "k", "v", Basis::Plain, Level::SLOPPY);
    let owners = BTreeSet::from_iter(cluster.servers[0].shard.layout().owners(slot).iter().map(|it| it.0));
    cluster.get((1..=5).find(|it| !owners.contains(it)).expect("two are no owners"), "k", level(1, false));
    cluster.pass(200);
    // Each gets back the scores of its own slots.
    for server in 1..=5 {
        cluster.restart(server);
        cluster.servers[server as usize - 1].shard.track_uses(&tracking);
        cluster.pass(200);
        let score = cluster.servers[server as usize - 1].shard.uses_of_cell(slot.cell()).score(slot, b"k");
        assert_eq!(score > 0, owners.contains(&server), "s{server}");
    }
}
