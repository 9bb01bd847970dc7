//! A server's storage without threads: a test runs engines, log and jobs step by step. A history says what every state
//! on disk must look like.

use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    records::storage::{LoadError, Loaded, LoadedRecord, Lookup, Mutation, Page, Similarity, Storage},
    records::{slot::Slot, tree::Sum},
};
use clockwise_store::{
    Disk, Engine, Job, JobDone, Log, LogError, OpenError, Opened, Options, RecoveryReport, SimDisk, open,
};
use fastrand::Rng;
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

/// Everything is small, so that a few hundred operations cause flushes, merges and new segments.
pub fn small(shards: usize) -> Options {
    Options {
        shards,
        memtable_bytes: 24 << 10,
        // This is enough for filters of full size, for a while.
        cache_bytes: 96 << 10,
        segment_bytes: 32 << 10,
        first_segment_bytes: 16 << 10,
        log_bytes: 96 << 10,
        block_bytes: 256,
        // The larger tables have partitions.
        flat_index_bytes: 256,
        reserve_bytes: 0,
        reserve_percent: 0,
        ..Options::default()
    }
}

pub fn slot(number: u16) -> Slot {
    Slot::new(number).expect("below 16384")
}

pub struct Server {
    pub disk: Arc<dyn Disk>,
    pub engines: Vec<Engine>,
    pub log: Log,
    pub report: RecoveryReport,
    pub jobs: Vec<Job>,
    pub done: Vec<JobDone>,
    pub loaded: Vec<Loaded>,
    /// The shard of each entry in `loaded`.
    pub loaded_by: Vec<usize>,
}

impl Server {
    pub fn open(disk: Arc<dyn Disk>, options: &Options) -> Result<Server, OpenError> {
        let Opened { engines, log, report } = open(Arc::clone(&disk), options.clone())?;
        Ok(Server {
            disk,
            engines,
            log,
            report,
            jobs: Vec::new(),
            done: Vec::new(),
            loaded: Vec::new(),
            loaded_by: Vec::new(),
        })
    }

    pub fn on_empty_disk(options: &Options) -> (SimDisk, Server) {
        let disk = SimDisk::new(1);
        (disk.clone(), Server::open(Arc::new(disk), options).expect("an empty disk opens"))
    }

    pub fn engine(&mut self, slot: Slot) -> &mut Engine {
        let shards = self.engines.len();
        &mut self.engines[usize::from(slot.cell()) % shards]
    }

    pub fn apply(&mut self, op: &Op) -> Lsn {
        let sums: Vec<Vec<Sum>> = op.changes.iter().map(Change::sums).collect();
        let changes = op.changes.iter().zip(&sums);
        let mutations: Vec<Mutation<'_>> = changes.map(|(change, sums)| change.mutation(sums)).collect();
        for (mutation, change) in op.changes.iter().enumerate() {
            if let Change::Put(_, record, _) = change
                && let Some(rest) = record.strip_prefix(b"like ")
            {
                let key = Bytes::from_iter(rest.iter().copied().take_while(|byte| *byte != b' '));
                for part in [0..record.len() / 2, record.len() / 2..record.len()] {
                    self.engine(op.slot).note_similar(Similarity {
                        mutation,
                        from: part.start,
                        part,
                        slot: op.slot,
                        key: key.clone(),
                    });
                }
            }
        }
        self.engine(op.slot).apply(op.slot, &mutations)
    }

    /// Appends everything that was applied to the log, in memory only.
    pub fn append(&mut self) {
        for engine in &mut self.engines {
            if let Some(batch) = engine.take_batch() {
                self.log.append(batch);
            }
        }
    }

    pub fn commit(&mut self) -> Result<(), LogError> {
        self.append();
        let result = self.log.sync();
        for (shard, engine) in self.engines.iter_mut().enumerate() {
            engine.on_durable(self.log.synced(shard));
        }
        result
    }

    pub fn collect(&mut self) {
        let mut flushed = Vec::new();
        for engine in &mut self.engines {
            engine.take_jobs(&mut self.jobs);
            engine.take_flushed(&mut flushed);
        }
        for notice in flushed {
            self.log.on_flushed(notice);
        }
    }

    /// Runs one job or takes one result, chosen at random; false if there is nothing to do.
    pub fn step(&mut self, rng: &mut Rng) -> bool {
        self.collect();
        let choices = self.jobs.len() + self.done.len();
        if choices == 0 {
            return false;
        }
        let choice = rng.usize(..choices);
        if choice < self.jobs.len() {
            let done = self.jobs.swap_remove(choice).run(&*self.disk);
            self.done.push(done);
        } else {
            let done = self.done.swap_remove(choice - self.jobs.len());
            let shard = done.shard();
            self.engines[shard].on_job_done(done, &mut self.loaded);
            self.loaded_by.resize(self.loaded.len(), shard);
        }
        self.collect();
        true
    }

    /// Runs all jobs.
    pub fn settle(&mut self) {
        let mut rng = Rng::with_seed(1);
        while self.step(&mut rng) {}
    }

    pub fn commit_and_settle(&mut self) {
        self.commit().expect("no fault");
        self.settle();
    }

    /// Commits, and writes the memtables of the first shard to tables.
    pub fn flush(&mut self) {
        self.commit().expect("no fault");
        self.engines[0].freeze_all();
        self.settle();
    }

    /// Lookups that have come back from the disk, with their shards.
    pub fn take_loaded(&mut self) -> Vec<(usize, LoadedRecord)> {
        let loaded = self.loaded_by.drain(..).zip(self.loaded.drain(..));
        loaded.filter_map(|(shard, loaded)| Some((shard, loaded.into_record()?))).collect()
    }

    /// Pages that have come back from the disk.
    pub fn take_pages(&mut self) -> Vec<Page> {
        self.loaded_by.clear();
        let page = |loaded| if let Loaded::Page(page) = loaded { Some(page) } else { None };
        self.loaded.drain(..).filter_map(page).collect()
    }

    /// Looks up a key, and runs jobs if necessary.
    pub fn get(&mut self, slot: Slot, key: &[u8]) -> Result<Option<Bytes>, LoadError> {
        match self.engine(slot).get(slot, key) {
            Lookup::Hit(found) => Ok(Some(found.record)),
            Lookup::Miss(_) => Ok(None),
            Lookup::Job(id) => {
                self.settle();
                let at = self.loaded.iter().position(|loaded| loaded.job() == id).expect("it is answered");
                let loaded = self.loaded.swap_remove(at);
                self.loaded_by.swap_remove(at);
                let loaded = loaded.into_record().expect("a lookup was asked for");
                loaded.result.map(|found| found.map(|found| found.record))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Put(Vec<u8>, Vec<u8>, i8),
    Forget(Vec<u8>, i8),
    SlotMeta(Vec<u8>),
    DropSlot,
}

impl Change {
    fn mutation<'a>(&'a self, sums: &'a [Sum]) -> Mutation<'a> {
        match self {
            Change::Put(key, record, live) => Mutation::Put { key, record, live: *live, sums },
            Change::Forget(key, live) => Mutation::Forget { key, live: *live, sums },
            Change::SlotMeta(slot_meta) => Mutation::SlotMeta(slot_meta),
            Change::DropSlot => Mutation::DropSlot,
        }
    }

    /// What the change adds to the sums of its slot. Most changes add different values.
    fn sums(&self) -> Vec<Sum> {
        let (key, text) = match self {
            Change::Put(key, record, _) => (key, record),
            Change::Forget(key, _) => (key, key),
            Change::SlotMeta(_) | Change::DropSlot => return Vec::new(),
        };
        if key.starts_with(b"key ") {
            // Tests of the timing of flushes and merges use these keys. Without sums their log is shorter.
            return Vec::new();
        }
        let value =
            text.iter().fold(1, |sum: u128, &byte| sum.wrapping_mul(0x1_0000_01b3).wrapping_add(byte.into()));
        let leaf = Sum { name: 16 + u64::from(crc32c::crc32c(key) % 16), value };
        match value % 3 {
            0 => Vec::new(),
            1 => vec![leaf],
            _ => vec![leaf, Sum { name: (1 << 20) + (value as u64 % 5), value: value.wrapping_neg() }],
        }
    }
}

/// One `apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    pub slot: Slot,
    pub changes: Vec<Change>,
}

/// The contents of a cell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub records: BTreeMap<(u16, Vec<u8>), Vec<u8>>,
    pub live: BTreeMap<u16, i64>,
    pub slot_meta: BTreeMap<u16, Vec<u8>>,
    pub sums: BTreeMap<(u16, u64), u128>,
}

impl State {
    pub fn apply(&mut self, op: &Op) {
        let slot = op.slot.number();
        for change in &op.changes {
            for Sum { name, value } in change.sums() {
                let sum = self.sums.entry((slot, name)).or_default();
                *sum = sum.wrapping_add(value);
            }
            let live: i64 = match change {
                Change::Put(key, record, live) => {
                    self.records.insert((slot, key.clone()), record.clone());
                    i64::from(*live)
                }
                Change::Forget(key, live) => {
                    self.records.remove(&(slot, key.clone()));
                    i64::from(*live)
                }
                Change::SlotMeta(slot_meta) => {
                    self.slot_meta.insert(slot, slot_meta.clone());
                    0
                }
                Change::DropSlot => {
                    self.records.retain(|(of, _), _| *of != slot);
                    self.sums.retain(|(of, _), _| *of != slot);
                    -self.live.get(&slot).copied().unwrap_or_default()
                }
            };
            *self.live.entry(slot).or_default() += live;
            if self.live[&slot] == 0 {
                self.live.remove(&slot);
            }
        }
    }
}

pub const KEYS: u32 = 48;

/// The key with this number, which is always in the same slot. The keys are in a few slots of several cells.
pub fn key(number: u32) -> (Slot, Vec<u8>) {
    let slot = Slot::new((number % 6 + 16 * (number % 3)) as u16).expect("below 16384");
    (slot, format!("key-{number}").into_bytes())
}

/// A random `apply`. Its values contain its serial number, so no two are equal.
pub fn random_op(rng: &mut Rng, serial: u64) -> Op {
    let (slot, first) = key(rng.u32(..KEYS));
    let mut changes = Vec::new();
    if rng.u32(..60) == 0 {
        // The slot metadata make this state different from all earlier ones.
        changes.push(Change::DropSlot);
        changes.push(Change::SlotMeta(format!("dropped {serial}").into_bytes()));
        if rng.bool() {
            return Op { slot, changes };
        }
    }
    for part in 0..rng.usize(1..4) {
        // Other keys of the same slot.
        let key = if part == 0 { first.clone() } else { format!("more-{}", rng.u32(..8)).into_bytes() };
        changes.push(match rng.u32(..10) {
            // Counts never fall, so each prefix of a history has a different state. (Counts below zero are shown as
            // zero.)
            0 | 1 => Change::Forget(key, 0),
            2 => Change::SlotMeta(format!("lines {serial} {part}").into_bytes()),
            _ => {
                let mut record = format!("record {serial} {part} ").into_bytes();
                let filler = if rng.u32(..20) == 0 { 3000 } else { rng.usize(..120) };
                record.extend((0..filler).map(|_| rng.u8(b'a'..b'f')));
                Change::Put(key, record, rng.i8(0..=1))
            }
        });
    }
    Op { slot, changes }
}

/// A record that [`Server::apply`] declares similar to the one of `base`.
pub fn similar_record(base: &[u8], serial: u64) -> Vec<u8> {
    let mut shared = Rng::with_seed(1);
    let filler = Vec::from_iter((0..600).map(|_| shared.u8(..)));
    let (first, second) = filler.split_at(serial as usize * 37 % filler.len());
    [b"like ", base, b" ", first, serial.to_string().as_bytes(), second].concat()
}

/// Like [`random_op`], for few keys and with similar records. Most of them are logged as deltas.
pub fn similar_op(rng: &mut Rng, serial: u64) -> Op {
    let mut op = Op { slot: key(rng.u32(..2)).0, ..random_op(rng, serial) };
    let mut any_key = || format!("more-{}", rng.u32(..3)).into_bytes();
    for change in &mut op.changes {
        match change {
            Change::Put(key, record, _) => (*key, *record) = (any_key(), similar_record(&any_key(), serial)),
            Change::Forget(key, _) => *key = any_key(),
            Change::SlotMeta(_) | Change::DropSlot => {}
        }
    }
    op
}

/// All keys that random operations use.
pub fn all_keys() -> Vec<(Slot, Vec<u8>)> {
    let mut keys: Vec<_> = (0..KEYS).map(key).collect();
    let mut slots: Vec<Slot> = keys.iter().map(|(slot, _)| *slot).collect();
    slots.sort_unstable();
    slots.dedup();
    for slot in slots {
        keys.extend((0..8).map(|more| (slot, format!("more-{more}").into_bytes())));
    }
    keys
}

/// Reads everything, by cell.
pub fn dump(server: &mut Server) -> Result<BTreeMap<u16, State>, LoadError> {
    let (mut states, mut seen): (BTreeMap<u16, State>, _) = (BTreeMap::new(), HashSet::new());
    for (slot, key) in all_keys() {
        let found = server.get(slot, &key)?;
        let state = states.entry(slot.cell()).or_default();
        if let Some(record) = found {
            state.records.insert((slot.number(), key), record.to_vec());
        }
        if !seen.insert(slot) {
            continue;
        }
        let engine = server.engine(slot);
        if let Some(slot_meta) = engine.slot_meta(slot) {
            state.slot_meta.insert(slot.number(), slot_meta.to_vec());
        }
        for sum in engine.sums(slot).unwrap_or_default().iter() {
            state.sums.insert((slot.number(), sum.name), sum.value);
        }
        let live = engine.live(slot);
        if live > 0 {
            state.live.insert(slot.number(), live as i64);
        }
    }
    Ok(states)
}

/// The operations of each cell, and how many of them must survive.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub ops: BTreeMap<u16, Vec<Op>>,
    pub acknowledged: BTreeMap<u16, usize>,
}

impl History {
    pub fn push(&mut self, op: Op) {
        self.ops.entry(op.slot.cell()).or_default().push(op);
    }

    pub fn acknowledge_all(&mut self) {
        self.acknowledged = self.ops.iter().map(|(cell, ops)| (*cell, ops.len())).collect();
    }

    /// Checks that each cell has the state after a prefix of its operations that includes all acknowledged ones. If so,
    /// the history becomes that prefix.
    pub fn matches(&mut self, states: &BTreeMap<u16, State>) -> Result<(), String> {
        for (cell, found) in states {
            let ops = self.ops.entry(*cell).or_default();
            let acknowledged = self.acknowledged.get(cell).copied().unwrap_or(0);
            let mut state = State::default();
            let mut matching = None;
            for length in 0..=ops.len() {
                if length > 0 {
                    state.apply(&ops[length - 1]);
                }
                if length >= acknowledged && visible(&state) == *found {
                    matching = Some(length);
                }
            }
            let Some(length) = matching else {
                return Err(format!(
                    "cell {cell}: no prefix of {acknowledged} to {} operations gives what was found:\n{}\nall:\n{}",
                    ops.len(),
                    show(found),
                    show(&state),
                ));
            };
            ops.truncate(length);
        }
        self.acknowledge_all();
        Ok(())
    }
}

/// Counts below zero are shown as zero.
pub fn visible(state: &State) -> State {
    let mut state = state.clone();
    state.live.retain(|_, live| *live > 0);
    state.sums.retain(|_, sum| *sum != 0);
    state
}

/// A short text that describes a state.
pub fn show(state: &State) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(16)]).into_owned();
    let records =
        state.records.iter().map(|((slot, key), value)| format!("{slot} {}: {}", text(key), text(value)));
    let slot_meta =
        state.slot_meta.iter().map(|(slot, slot_meta)| format!("{slot} lines: {}", text(slot_meta)));
    let live = state.live.iter().map(|(slot, live)| format!("{slot} live: {live}"));
    let sums = state.sums.iter().map(|((slot, name), sum)| format!("{slot} sum {name}: {sum:x}"));
    records.chain(slot_meta).chain(live).chain(sums).collect::<Vec<_>>().join("\n")
}
