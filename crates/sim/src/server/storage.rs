//! The simulated disk of a server, and the stores of its shards.

use crate::server::{Stop, files::Files};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, Lsn, MemberNumber},
    base::transfers::WriteLoad,
    bug::Bug,
    membership::identity::Identity,
    membership::layout_log::{LayoutRecord, Vote},
    records::storage::{
        CompactionFilter, ExpiryCursor, HashSelection, JobId, LoadError, Loaded, LoadedRecord, Lookup,
        Mutation, PageKind, PageLimit, PinnedCell, PinnedWork, Pinning, Probe, Refusal, Similarity, SpaceUse,
        Storage,
    },
    records::tree::{RangeSums, Sum},
    records::{counts::HiddenCounts, slot::Slot},
    repair::rebuild::vacant,
    time::hlc::Hlc,
};
use clockwise_store::{Engine, Job, bulk, pinned};
use fastrand::Rng;
use std::{borrow::Cow, cell::Cell};

const IDENTITY: &str = "identity";
const VOTE: &str = "vote";
/// The first job id for lookups that are delayed on purpose. The engine counts its own job ids from 1.
const FIRST_COLD_JOB: u64 = 1 << 60;

/// A server's disk.
pub struct Disk {
    /// The files. Scenarios damage them.
    pub files: Files,
    /// Fast paths find records in memory even if other lookups wait.
    pub has_fast_paths: bool,
    cold: bool,
    rng: Rng,
}

/// The store of one shard.
pub struct ShardStore {
    /// The real engine.
    pub engine: Box<Engine>,
    /// Whether every lookup waits for the disk.
    cold: bool,
    /// Whether that of a missing key does too. In a real server, filters spare most of these waits.
    has_cold_misses: bool,
    has_fast_paths: bool,
    /// If `cold`: the keys that were written in this step. Tasks that have waited for the same lookup rely on finding them.
    written: Vec<Vec<u8>>,
    /// Answers to lookups that must seem to come from the disk.
    waiting: Vec<Loaded>,
    jobs: u64,
    /// While a snapshot pauses the log: how far it is synced.
    paused: Option<Lsn>,
    /// The log is to get the changes now. As in a server, decided writes wait for another write, an answer or a tick.
    pub is_due: bool,
    /// The log has no space: changes stay unwritten, and new ones are refused.
    pub is_stalled: bool,
    /// The memtables were too full for a write, since this was last reset.
    pub had_backlog: Cell<bool>,
    /// The bytes that lookups and scans have returned.
    pub loaded_bytes: u64,
    /// So many of the next pages fail.
    pub unreadable_pages: u32,
}

/// Work for the disk.
pub enum DiskWork {
    /// A lookup that is delayed on purpose.
    Loaded(Loaded),
    /// A job of the engine.
    Job(Job),
}

impl Disk {
    /// An empty disk. `cold`: every lookup waits for the disk, even if the record is in memory.
    pub fn new(cold: bool, mut rng: Rng) -> Disk {
        Disk { files: Files::new(rng.u64(..)), has_fast_paths: !cold, cold, rng }
    }

    /// Fills an empty folder as `clockwise rejoin` does for a lost one.
    pub fn vacate(&mut self, record: &LayoutRecord, member: MemberNumber) -> Result<(), String> {
        let mut stores = self.open(1, Bug::None)?;
        for (slot, meta) in vacant(record, member) {
            stores[0].apply(slot, &[Mutation::SlotMeta(&meta)]);
        }
        if self.write_log(stores.iter_mut())? {
            self.synced(stores.iter_mut())?;
        }
        self.close(stores, Stop::Clean)?;
        self.save_layout_record(record)
    }

    /// Runs recovery. Returns the stores of a process with this many shards.
    pub fn open(&mut self, shards: u16, bug: Bug) -> Result<Vec<ShardStore>, String> {
        let engines = self.files.open(shards, self.rng.u64(..), bug)?;
        let cold = self.cold;
        let store = |engine| ShardStore {
            engine: Box::new(engine),
            cold,
            has_cold_misses: cold && !self.files.has_real_sizes,
            has_fast_paths: self.has_fast_paths,
            written: Vec::new(),
            waiting: Vec::new(),
            jobs: 0,
            paused: None,
            is_due: true,
            is_stalled: false,
            had_backlog: Cell::new(false),
            loaded_bytes: 0,
            unreadable_pages: 0,
        };
        Ok(engines.into_iter().map(store).collect())
    }

    /// Closes the files when a process ends.
    pub fn close(&mut self, stores: Vec<ShardStore>, how: Stop) -> Result<(), String> {
        self.files.close(stores.into_iter().map(|store| *store.engine).collect(), how)
    }

    /// Writes the changes of the shards to the log without syncing it. Returns whether there is anything to sync.
    pub fn write_log<'a>(
        &mut self,
        stores: impl Iterator<Item = &'a mut ShardStore>,
    ) -> Result<bool, String> {
        let mut due = false;
        for store in stores.filter(|store| !store.is_stalled) {
            due |= std::mem::take(&mut store.is_due) && self.files.write(&mut store.engine);
        }
        if due {
            self.files.flush()?;
        }
        Ok(due)
    }

    /// Syncs the log.
    pub fn synced<'a>(&mut self, stores: impl Iterator<Item = &'a mut ShardStore>) -> Result<(), String> {
        self.files.sync()?;
        for (shard, store) in stores.enumerate() {
            match &mut store.paused {
                Some(synced) => *synced = self.files.synced(shard),
                None => store.engine.on_durable(self.files.synced(shard)),
            }
        }
        Ok(())
    }

    /// Lets time pass for the engines, and flushes them when the log erases removed keys.
    pub fn tick<'a>(&mut self, stores: impl Iterator<Item = &'a mut ShardStore>) {
        if self.files.tick() {
            let erases = self.files.erase();
            for store in stores {
                store.engine.tick();
                if erases {
                    store.engine.freeze_all();
                }
            }
        }
    }

    /// Does a piece of work. Returns the lookups that it answers.
    pub fn run(&mut self, work: DiskWork, store: &mut ShardStore) -> Vec<Loaded> {
        match work {
            DiskWork::Loaded(loaded) => vec![loaded],
            DiskWork::Job(job) => self.files.run(job, &mut store.engine),
        }
    }

    fn load(&self, name: &str) -> Result<Bytes, String> {
        self.files.load(name)?.ok_or(format!("there is no {name}"))
    }

    /// Makes an identity durable.
    pub fn save_identity(&mut self, identity: &Identity) -> Result<(), String> {
        self.files.save(IDENTITY, &identity.encode())
    }

    /// The identity that was made durable last.
    pub fn load_identity(&self) -> Result<Identity, String> {
        Identity::decode(self.load(IDENTITY)?).map_err(|_| "malformed identity".to_owned())
    }

    /// Makes the layout record durable.
    pub fn save_layout_record(&mut self, record: &LayoutRecord) -> Result<(), String> {
        self.files.save(&layout_record(record.epoch()), &record.encode())
    }

    /// The layout record, as it is stored.
    pub fn layout_record(&self, epoch: Epoch) -> Option<Bytes> {
        self.files.load(&layout_record(epoch)).ok().flatten()
    }

    /// Makes a vote on the next layout durable.
    pub fn save_vote(&mut self, vote: &[u8]) -> Result<(), String> {
        self.files.save(VOTE, vote)
    }

    /// The vote that was made durable last.
    pub fn load_vote(&self) -> Result<Option<Vote>, String> {
        let vote = self.files.load(VOTE)?.map(Vote::decode).transpose();
        vote.map_err(|_| "malformed vote".to_owned())
    }
}

fn record_bytes(read: &LoadedRecord) -> usize {
    read.result.iter().flatten().map(|found| found.record.len()).sum()
}

fn layout_record(epoch: Epoch) -> String {
    format!("layout-{}", epoch.0)
}

impl ShardStore {
    /// Slots that damage may have hit, since the last call.
    pub fn take_damaged(&mut self) -> Vec<Slot> {
        let mut ranges = Vec::new();
        self.engine.take_damaged(&mut ranges);
        ranges.iter().flat_map(|range| range.slots()).collect()
    }

    pub(super) fn note_loaded(&mut self, loaded: &mut Loaded) {
        if let Loaded::Page(page) = loaded
            && self.unreadable_pages > 0
        {
            self.unreadable_pages -= 1;
            (page.records, page.result) = (Vec::new(), Err(LoadError::Damaged));
        }
        self.loaded_bytes += match loaded {
            Loaded::Record(read) => record_bytes(read),
            Loaded::Page(page) => page.records.iter().map(|(key, record)| key.len() + record.len()).sum(),
        } as u64;
    }

    fn note_written(&mut self, mutations: &[Mutation<'_>]) {
        if !self.cold {
            return;
        }
        for mutation in mutations {
            if let Mutation::Put { key, .. } | Mutation::Forget { key, .. } = mutation {
                self.written.push(key.to_vec());
            }
        }
    }

    /// New work for the disk since the last call.
    pub fn take_work(&mut self) -> Vec<DiskWork> {
        self.written.clear();
        let mut jobs = Vec::new();
        self.engine.take_jobs(&mut jobs);
        let waiting = std::mem::take(&mut self.waiting).into_iter().map(DiskWork::Loaded);
        waiting.chain(jobs.into_iter().map(DiskWork::Job)).collect()
    }
}

impl Pinning for ShardStore {
    fn pin(&mut self, cell: Slot) -> Box<dyn PinnedCell> {
        pinned::pin_cell(cell, &mut self.engine)
    }

    fn pause_log(&mut self, is_paused: bool) {
        if is_paused {
            self.paused.get_or_insert(self.engine.durable());
        } else if let Some(synced) = self.paused.take() {
            self.engine.on_durable(synced);
        }
    }

    fn run(&mut self, slot: Slot, work: PinnedWork) -> JobId {
        pinned::run_on_pin(slot, work, &mut self.engine)
    }

    fn needs_space_of(&self, pinned: &dyn PinnedCell) -> bool {
        pinned::pin_wastes_space(pinned, &self.engine)
    }
}

impl Storage for ShardStore {
    fn get(&mut self, slot: Slot, key: &[u8]) -> Lookup {
        let (found, probe) = match self.engine.get(slot, key) {
            found if self.written.iter().any(|written| written == key) => return found,
            Lookup::Hit(found) if self.cold => (Some(found), Probe::default()),
            Lookup::Miss(probe) if self.has_cold_misses => (None, probe),
            Lookup::Hit(found) => {
                self.loaded_bytes += found.record.len() as u64;
                return Lookup::Hit(found);
            }
            other => return other,
        };
        self.jobs += 1;
        let job = JobId(FIRST_COLD_JOB + self.jobs);
        self.waiting.push(Loaded::Record(LoadedRecord { job, result: Ok(found), probe }));
        Lookup::Job(job)
    }

    fn get_from_memory(&mut self, slot: Slot, key: &[u8]) -> Option<(Bytes, Lsn)> {
        let record = if self.has_fast_paths { self.engine.get_from_memory(slot, key) } else { None };
        record.inspect(|(record, _)| self.loaded_bytes += record.len() as u64)
    }

    fn get_blocking(&mut self, slot: Slot, key: &[u8]) -> Option<LoadedRecord> {
        self.engine.read_blocking(slot, key).inspect(|read| self.loaded_bytes += record_bytes(read) as u64)
    }

    fn came_from_file(&self, slot: Slot, key: &[u8], record: &[u8]) -> bool {
        self.engine.came_from_file(slot, key, record)
    }

    fn position_of(&self, slot: Slot, key: &[u8]) -> Option<Lsn> {
        self.engine.position_of(slot, key)
    }

    fn page_for(&mut self, kind: PageKind, slot: Slot, after: Option<Bytes>, limit: PageLimit) -> JobId {
        self.engine.page_for(kind, slot, after, limit)
    }

    fn recovered_time(&self, slot: Slot) -> Hlc {
        self.engine.recovered_time(slot)
    }

    fn page_by_hash(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        self.engine.page_by_hash(slot, selection, limit)
    }

    fn page_of_names(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        self.engine.page_of_names(slot, selection, limit)
    }

    fn page_expiring(
        &mut self,
        slot: Slot,
        second: u64,
        from: Option<ExpiryCursor>,
        limit: PageLimit,
    ) -> JobId {
        self.engine.page_expiring(slot, second, from, limit)
    }

    fn range_sums(&self, slot: Slot) -> Option<&RangeSums> {
        self.engine.range_sums(slot)
    }

    fn large_slots(&self, keys: u64) -> Vec<Slot> {
        self.engine.large_slots(keys)
    }

    fn page_is_costly(&self, slot: Slot) -> bool {
        self.engine.page_is_costly(slot)
    }

    fn apply(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        self.note_written(mutations);
        self.is_due = true;
        self.engine.apply(slot, mutations)
    }

    fn apply_decided(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        self.note_written(mutations);
        self.engine.apply_decided(slot, mutations)
    }

    fn note_similar(&mut self, similarity: Similarity) {
        self.engine.note_similar(similarity);
    }

    fn start_filter(&mut self, slot: Slot, filter: CompactionFilter) {
        self.is_due = true;
        self.engine.start_filter(slot, filter);
    }

    fn erase_replaced(&mut self, slot: Slot) {
        self.is_due = true;
        self.engine.erase_replaced(slot);
    }

    fn is_filtering(&self, slot: Slot) -> bool {
        self.engine.is_filtering(slot)
    }

    fn slot_meta(&self, slot: Slot) -> Option<Bytes> {
        self.engine.slot_meta(slot)
    }

    fn hidden(&self, slot: Slot) -> &HiddenCounts {
        self.engine.hidden(slot)
    }

    fn live(&self, slot: Slot) -> u64 {
        self.engine.live(slot)
    }

    fn sums(&self, slot: Slot) -> Option<Cow<'_, [Sum]>> {
        self.engine.sums(slot)
    }

    fn leaves_total(&self, slot: Slot) -> Option<u128> {
        self.engine.leaves_total(slot)
    }

    fn next_special(&self, from: Slot) -> Option<Slot> {
        self.engine.next_special(from)
    }

    fn next_summed(&self, from: Slot) -> Option<Slot> {
        self.engine.next_summed(from)
    }

    fn next_kept(&self, from: Slot) -> Option<Slot> {
        self.engine.next_kept(from)
    }

    fn tree_depth(&self, slot: Slot) -> Option<u8> {
        self.engine.tree_depth(slot)
    }

    fn admits_for(&self, usage: SpaceUse) -> Result<(), Refusal> {
        if self.is_stalled {
            return Err(Refusal::DiskFull);
        }
        self.engine
            .admits_for(usage)
            .inspect_err(|why| self.had_backlog.update(|had| had || *why == Refusal::Backlog))
    }

    fn skip_log(&mut self, slot: Slot, skips: bool) -> bool {
        bulk::skip_log(slot, skips, &mut self.engine)
    }

    fn flush_unlogged(&mut self, slot: Slot) {
        bulk::flush_unlogged(slot, &mut self.engine);
    }

    fn flushed(&self, slot: Slot) -> Lsn {
        bulk::flushed(slot, &self.engine)
    }

    fn write_load(&self) -> WriteLoad {
        WriteLoad { logged_bytes: self.engine.logged_bytes(), is_behind: self.engine.pressure() > 0 }
    }

    fn pinning(&mut self) -> Option<&mut dyn Pinning> {
        Some(self)
    }

    fn durable(&self) -> Lsn {
        self.engine.durable()
    }
}
