//! Background work costs what has changed. Each case makes the same change beside one size of data and beside ten times that size,
//! once with keys in many slots and once in a single slot, as in a namespace.

use crate::{
    expiring::expiring,
    harness::{Server, slot},
    tap::{Op, Tap, Tapped},
};
use clockwise_core::records::{
    slot::Slot,
    storage::{Mutation, PageEnd, PageLimit, Storage},
};
use clockwise_store::{JobKind, Options, SimDisk};
use fastrand::Rng;
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// The keys of the smaller size. Their 5 MB are more than the budget for erasure at a start.
const KEYS: u32 = 2_500;
const VALUE_BYTES: usize = 2_000;
/// The logarithm that a cost may grow by, and the reads and bytes that do not matter.
const GROWTH: u64 = 2;
const SLACK: Cost = Cost { reads: 8, written_bytes: 8 << 10, step_reads: 8, step_bytes: 8 << 10 };
const PAGE: PageLimit = PageLimit { records: 100, bytes: 256 << 10 };

type Case = (&'static str, fn(&mut Bench));

const CASES: [Case; 9] = [
    ("start", |bench| bench.restart()),
    ("lookups", |bench| (0..20).for_each(|key| bench.look_up(100 * key))),
    ("page", |bench| _ = bench.server.engines[0].page(Slot::FIRST, None, PageLimit { records: 20, ..PAGE })),
    ("flush", |bench| bench.overwrite(0..100)),
    ("compaction", |bench| (0..40).for_each(|round| bench.overwrite(20 * round..20 * round + 20))),
    ("erasure", Bench::forget_a_few),
    ("expiry", Bench::sweep),
    ("drop", |bench| _ = bench.server.engines[0].apply(slot(1), &[Mutation::DropSlot])),
    ("checkpoint", |bench| assert!(bench.server.engines[0].checkpoint("copy"))),
];

/// The case that must run a kind of job, or the reason why it has none.
fn case_of(kind: JobKind) -> Result<&'static str, &'static str> {
    match kind {
        JobKind::Read => Ok("lookups"),
        JobKind::Flush | JobKind::Install | JobKind::Free | JobKind::Space => Ok("flush"),
        JobKind::Scan => Ok("expiry"),
        JobKind::Checkpoint => Ok("checkpoint"),
        JobKind::Compact => Ok("compaction"),
        JobKind::Remove => Ok("drop"),
        JobKind::Truncate => Err("it frees a fixed slice, and only of a real file"),
        JobKind::Survey => Err("it must find all damaged blocks of a table"),
    }
}

#[derive(Default)]
struct Counters {
    reads: AtomicU64,
    written_bytes: AtomicU64,
}

impl Counters {
    fn get(&self) -> [u64; 2] {
        [self.reads.load(Relaxed), self.written_bytes.load(Relaxed)]
    }
}

impl Tap for Counters {
    fn after(&self, op: Op) {
        self.reads.fetch_add((op == Op::Read).into(), Relaxed);
    }

    fn writes(&self, bytes: &[u8], _: u64) {
        self.written_bytes.fetch_add(bytes.len() as u64, Relaxed);
    }
}

/// In all, and in the longest job.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    reads: u64,
    written_bytes: u64,
    step_reads: u64,
    step_bytes: u64,
}

impl Cost {
    fn numbers(self) -> [u64; 4] {
        [self.reads, self.written_bytes, self.step_reads, self.step_bytes]
    }
}

struct Bench {
    disk: SimDisk,
    server: Server,
    counters: Arc<Counters>,
    slots: u32,
    cost: Cost,
    kinds: BTreeSet<JobKind>,
}

fn open(disk: &SimDisk, counters: &Arc<Counters>) -> Server {
    let options = expiring(Options::with_memory(320 << 20));
    Server::open(Arc::new(Tapped::new(disk.clone(), counters.clone())), &options).expect("no fault")
}

impl Bench {
    fn new(disk: SimDisk, slots: u32) -> Bench {
        let counters = Arc::new(Counters::default());
        disk.set_page_cache(0);
        let server = open(&disk, &counters);
        Bench { disk, server, counters, slots, cost: Cost::default(), kinds: BTreeSet::new() }
    }

    /// A folder with so many keys in the first cell, of which 20 expire, and some in another cell.
    fn folder(keys: u32, slots: u32) -> SimDisk {
        let mut bench = Bench::new(SimDisk::new(1), slots);
        (0..keys).for_each(|key| bench.put(bench.slot_of(key), key, (key % (keys / 20) == 0).into()));
        (0..100).for_each(|key| bench.put(slot(1), key, 0));
        bench.flush();
        assert!(bench.server.log.turn_over().expect("no fault"));
        bench.flush();
        bench.disk.kill();
        bench.disk
    }

    fn slot_of(&self, key: u32) -> Slot {
        slot(16 * (key % self.slots) as u16)
    }

    fn put(&mut self, slot: Slot, key: u32, expiry: u8) {
        let mut record = [0; VALUE_BYTES];
        Rng::with_seed(key.into()).fill(&mut record);
        record[0] = expiry;
        let put = Mutation::Put { key: &key.to_be_bytes(), record: &record, live: 0, sums: &[] };
        self.server.engines[0].apply(slot, &[put]);
    }

    fn run_jobs(&mut self) {
        self.server.collect();
        while let Some(job) = self.server.jobs.pop() {
            self.kinds.insert(job.kind());
            let (before, done) = (self.counters.get(), job.run(&*self.server.disk));
            let [reads, bytes] = self.counters.get();
            self.cost.step_reads = self.cost.step_reads.max(reads - before[0]);
            self.cost.step_bytes = self.cost.step_bytes.max(bytes - before[1]);
            self.server.engines[0].on_job_done(done, &mut self.server.loaded);
            self.server.collect();
        }
    }

    fn tick(&mut self) {
        self.server.commit().expect("no fault");
        self.server.engines[0].tick();
        self.run_jobs();
    }

    fn flush(&mut self) {
        self.server.engines[0].freeze_all();
        self.tick();
    }

    fn restart(&mut self) {
        self.disk.kill();
        self.server = open(&self.disk, &self.counters);
    }

    fn look_up(&mut self, key: u32) {
        let slot = self.slot_of(key);
        self.server.engines[0].get(slot, &key.to_be_bytes());
    }

    fn overwrite(&mut self, keys: std::ops::Range<u32>) {
        keys.for_each(|key| self.put(self.slot_of(key), key, 0));
        self.flush();
    }

    fn forget_a_few(&mut self) {
        for key in 0..60u32 {
            let slot = self.slot_of(key);
            self.server.engines[0]
                .apply(slot, &[Mutation::Forget { key: &key.to_be_bytes(), live: 0, sums: &[] }]);
            self.flush();
        }
    }

    fn sweep(&mut self) {
        let mut found = 0;
        for slot in Vec::from_iter((0..self.slots).map(|key| self.slot_of(key))) {
            self.server.engines[0].page_expiring(slot, 1, None, PAGE);
            self.run_jobs();
            let page = self.server.take_pages().pop().expect("the job has run");
            assert_eq!(page.result, Ok(PageEnd::Done));
            found += page.records.len();
        }
        assert_eq!(found, 20);
    }

    fn measure(mut self, (name, change): Case) -> Cost {
        self.tick();
        let before = self.counters.get();
        (self.cost, self.kinds) = Default::default();
        change(&mut self);
        self.tick();
        for kind in JobKind::ALL.into_iter().filter(|kind| case_of(*kind) == Ok(name)) {
            assert!(self.kinds.contains(&kind), "the case `{name}` runs no job of the kind {kind:?}");
        }
        let [reads, bytes] = self.counters.get();
        Cost { reads: reads - before[0], written_bytes: bytes - before[1], ..self.cost }
    }
}

#[test]
fn ten_times_the_data_hardly_raises_the_cost_of_a_change() {
    for name in JobKind::ALL.into_iter().filter_map(|kind| case_of(kind).ok()) {
        assert!(CASES.iter().any(|case| case.0 == name), "there is no case `{name}`");
    }
    for slots in [7, 1] {
        let folders = [KEYS, 10 * KEYS].map(|keys| Bench::folder(keys, slots));
        for case in CASES {
            let [small, large] =
                folders.each_ref().map(|disk| Bench::new(disk.snapshot(1), slots).measure(case));
            let mut numbers = small.numbers().into_iter().zip(large.numbers()).zip(SLACK.numbers());
            assert!(small.numbers() != [0; 4], "`{}` costs nothing", case.0);
            let is_flat = numbers.all(|((small, large), slack)| large <= GROWTH * small + slack);
            assert!(is_flat, "`{}` with {slots} slots: {small:?}, then {large:?}", case.0);
        }
    }
}
