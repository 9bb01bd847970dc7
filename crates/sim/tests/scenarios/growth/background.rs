//! Background work costs what has changed. Three servers make the same change beside one size of data and beside ten times that size,
//! in a namespace and in a large slot of the sharded keyspace. The engine's own jobs are in `crates/store/tests/store/costs.rs`.

mod flushes;

use super::{
    FACTOR,
    meter::{MeteredNamespace, words},
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    local::eviction::{Eviction, Quota},
    records::key::{Database, Namespace},
    records::{slot::Slot, storage::Storage, tree},
    shard::Capacity,
};
use clockwise_sim::{
    profile::RunPlan,
    server::{Stop, storage::ShardStore},
};
use fastrand::Rng;

const KEYS: usize = 4_000;
const VALUE_BYTES: usize = 1_000;
/// What a key counts towards the size of a namespace, and how many further keys fit.
const KEY_BYTES: usize = 64 + "{k}00000000".len() + VALUE_BYTES;
const ROOM_KEYS: usize = 200;
const CHANGED_KEYS: usize = 50;
const IDLE_S: u64 = 32;

/// Reads, read bytes, written bytes, and the bytes of the longest job.
type Cost = [u64; 4];
const GROWTH: u64 = 2;
/// For the variation of the scrub. One server that reads or rewrites the larger data exceeds this.
const SLACK: Cost = [300, 16 << 20, 1 << 20, 1 << 20];

/// A name, the parts of a shard that do the work, and the change.
type Case = (&'static str, &'static str, fn(&mut Filled));

/// The deletes come first, and make the log drop its old segments. A start reads the whole log, which has a fixed limit.
const CASES: [Case; 8] = [
    ("deletes, GC and erasure", "gc", Filled::delete),
    ("flush and compaction", "", |it| (0..8).for_each(|_| it.overwrite(""))),
    ("start", "transactions", |it| it.restart(|_| ())),
    ("repair", "comparer", |it| it.restart(|it| it.overwrite(""))),
    ("expiry", "active_expiry expiries", Filled::expire),
    ("pages of a deleted collection", "sweep", Filled::delete_collection),
    ("FLUSHDB of another database", "lister reclaimer", Filled::flush_database),
    ("eviction", "", Filled::overfill),
];

/// The parts of a shard without a case, and why.
const EXCEPTIONS: [(&str, &str); 5] = [
    ("pulls rebuilds catch_up", "they copy whole slots; the other cases count their own pulls"),
    (
        "snapshots feeds",
        "tools read them; `transfer::points` and `transfer::feeds` of the node's tests measure that",
    ),
    ("hints", "a stand-in has nothing of a slot but its hints"),
    ("coordinator", "it serves commands, which have their own cases"),
    ("layouts drain judge received ready", "they use no stored data"),
];

struct Filled {
    cluster: MeteredNamespace,
    /// Shuffled. A case takes those that it removes.
    names: Vec<String>,
    rng: Rng,
}

impl Filled {
    fn new(keys: usize, namespace: Option<Namespace>) -> Filled {
        let (quiet, max_bytes) = (RunPlan::quiet(3, Bug::None), ((keys + ROOM_KEYS) * KEY_BYTES) as u64);
        let quota = namespace.map(|namespace| Quota {
            namespace,
            max_bytes,
            eviction: Eviction::All,
            refusal: Bytes::new(),
            is_exempt: |_| false,
        });
        let capacity = Capacity { large_slot_keys: KEYS as u64 / 2, ..Capacity::default() };
        let mut cluster =
            MeteredNamespace::planned(RunPlan { anti_entropy: true, gc: true, quota, capacity, ..quiet });
        cluster.database = cluster.database.within(namespace);
        let mut filled = Filled { cluster, names: Vec::new(), rng: Rng::with_seed(1) };
        filled.add(keys);
        filled.rng.shuffle(&mut filled.names);
        filled.await_records(keys);
        filled
    }

    fn value(&mut self) -> String {
        (0..VALUE_BYTES).map(|_| self.rng.alphanumeric()).collect()
    }

    fn stores(&mut self) -> impl Iterator<Item = &mut ShardStore> {
        self.cluster.world.servers.iter_mut().flat_map(|it| &mut it.process).map(|it| &mut it.units[0].store)
    }

    fn wait_s(&mut self, seconds: u64) {
        self.cluster.world.run_for(seconds * 1_000_000);
    }

    /// Sends commands, and flushes their writes.
    fn send(&mut self, lines: Vec<String>) {
        for pipeline in lines.chunks(200) {
            self.cluster.send(&Vec::from_iter(pipeline.iter().map(|line| words(line))));
        }
        self.wait_s(1);
        self.stores().for_each(|store| store.engine.freeze_all());
        self.wait_s(1);
    }

    fn set_last(&mut self, count: usize, options: &str) {
        let names = self.names[self.names.len() - count..].to_vec();
        let lines = names.iter().map(|name| format!("SET {name} {} {options}", self.value())).collect();
        self.send(lines);
    }

    fn add(&mut self, count: usize) {
        self.names.extend((0..count).map(|_| format!("{{k}}{:08x}", self.rng.u32(..))));
        self.set_last(count, "");
    }

    fn overwrite(&mut self, options: &str) {
        self.names.rotate_right(CHANGED_KEYS);
        self.set_last(CHANGED_KEYS, options);
    }

    /// The number of records and the sum of their digests, for each server.
    fn roots(&mut self) -> Vec<u128> {
        let slot = self.cluster.slot;
        self.stores()
            .map(|it| it.sums(slot).map_or(0, |sums| tree::total(&sums, Default::default())))
            .collect()
    }

    /// Waits until all servers have the same records, and at most so many beside the marker of flushes.
    fn await_records(&mut self, most: usize) {
        for _ in 0..600 {
            self.wait_s(1);
            let roots = self.roots();
            if roots.iter().all(|root| *root == roots[0] && *root as u32 as usize <= most + 1) {
                // For the erasure that follows.
                return self.wait_s(6);
            }
        }
        panic!("the work does not end: {:x?}, and not {most:x} records", self.roots());
    }

    fn restart(&mut self, meanwhile: fn(&mut Filled)) {
        let other = (self.cluster.server + 1) % 3;
        self.cluster.world.stop_server(other, Stop::Kill);
        meanwhile(self);
        self.cluster.world.start_server(other);
        self.await_records(self.names.len());
    }

    fn await_removal(&mut self) {
        self.names.truncate(self.names.len() - CHANGED_KEYS);
        self.await_records(self.names.len());
    }

    fn delete(&mut self) {
        self.names.rotate_right(CHANGED_KEYS);
        self.send(self.names.iter().rev().take(CHANGED_KEYS).map(|name| format!("DEL {name}")).collect());
        self.await_removal();
    }

    /// The keys live too long to be remembered as candidates of GC.
    fn expire(&mut self) {
        self.overwrite("EX 301");
        self.await_removal();
    }

    fn delete_collection(&mut self) {
        let pushes = (0..CHANGED_KEYS).map(|_| format!("RPUSH {{k}}list {}", self.value())).collect();
        self.send(pushes);
        self.send(vec!["DEL {k}list".to_owned()]);
        self.await_records(self.names.len());
    }

    fn flush_database(&mut self) {
        let own = self.cluster.database;
        self.cluster.database = Database::new(own.number() - 1).unwrap().within(own.namespace());
        self.add(CHANGED_KEYS);
        self.send(vec!["FLUSHDB".to_owned()]);
        self.cluster.database = own;
        self.await_removal();
    }

    /// Only a namespace has a limit. The server decides when the sharded keyspace evicts, by the space on its disk.
    fn overfill(&mut self) {
        self.add(ROOM_KEYS + 3 * CHANGED_KEYS);
        if self.cluster.database.namespace().is_some() {
            self.await_removal();
        }
    }

    /// The cost since the start, but the longest job since the last call.
    fn counters(&mut self) -> Cost {
        self.cluster.world.servers.iter_mut().map(|it| &mut it.disk.files).fold([0; 4], |all, files| {
            let (traffic, longest) = (files.traffic(), std::mem::take(&mut files.longest_job_bytes));
            [
                all[0] + traffic.reads,
                all[1] + traffic.read_bytes,
                all[2] + traffic.written_bytes,
                all[3].max(longest),
            ]
        })
    }

    /// Also returns the seconds.
    fn total(&mut self, change: fn(&mut Filled)) -> (Cost, u64) {
        let (before, began_us) = (self.counters(), self.cluster.world.queue.now_us());
        change(self);
        let mut cost = self.counters();
        (0..3).for_each(|at| cost[at] -= before[at]);
        (cost, (self.cluster.world.queue.now_us() - began_us) / 1_000_000)
    }

    fn idle(&mut self) -> Cost {
        self.total(|it| it.wait_s(IDLE_S)).0
    }

    /// The cost without that of the scrub, which varies with the number of tables.
    fn measure(&mut self, change: fn(&mut Filled)) -> Cost {
        let (before, (mut cost, seconds), after) = (self.idle(), self.total(change), self.idle());
        (0..3)
            .for_each(|at| cost[at] = cost[at].saturating_sub(before[at].max(after[at]) * seconds / IDLE_S));
        cost
    }
}

fn check(namespace: Option<Namespace>) {
    let [small, large] = [KEYS, FACTOR * KEYS].map(|keys| {
        let mut filled = Filled::new(keys, namespace);
        let costs = CASES.map(|(name, _, change)| (name, filled.measure(change)));
        [&[("scrub", filled.idle())][..], &costs].concat()
    });
    let mut growing = Vec::new();
    for ((name, small), (_, large)) in small.into_iter().zip(large) {
        println!("{name}: {small:?} to {large:?}");
        assert!(small[1] + small[2] > 0, "`{name}` costs nothing");
        growing.extend((0..4).any(|at| large[at] > GROWTH * small[at] + SLACK[at]).then_some(name));
    }
    assert!(growing.is_empty(), "{growing:?}");
}

#[test]
fn every_part_of_a_shard_has_a_case_or_a_reason() {
    let source = include_str!("../../../../core/src/shard/mod.rs");
    let fields =
        source.lines().skip_while(|line| *line != "struct Machines {").take_while(|line| *line != "}");
    let mut parts = Vec::from_iter(
        fields.filter(|it| !it.contains("//")).filter_map(|it| Some(it.trim().split_once(": ")?.0)),
    );
    let named = CASES.iter().map(|case| case.1).chain(EXCEPTIONS.map(|(parts, _)| parts));
    let mut named = Vec::from_iter(named.flat_map(str::split_whitespace));
    parts.sort_unstable();
    named.sort_unstable();
    assert_eq!(parts, named);
}

#[test]
#[ignore = "long: many seconds of CPU"]
fn in_the_sharded_keyspace() {
    check(None);
}

#[test]
#[ignore = "long: many seconds of CPU"]
fn in_a_namespace() {
    check(Namespace::new(1, Slot::of(b"k").number()));
}

#[test]
fn only_the_large_slot_of_a_namespace_keeps_many_leaves() {
    for (namespace, depth) in [(None, 2), (Namespace::new(1, Slot::of(b"k").number()), 5)] {
        let mut filled = Filled::new(KEYS / 2 + 1, namespace);
        let slot = filled.cluster.slot;
        assert!(
            filled.stores().all(|it| it.range_sums(slot).is_some() && it.tree_depth(slot) == Some(depth))
        );
    }
}
