//! One shard's storage: the cells that the shard owns. An engine waits for the disk only in [`Engine::read_blocking`],
//! and works only when it is called.
//!
//! A change is in memory when `apply` returns, and in the next batch that [`Engine::take_batch`] returns for the log.
//! Lookups read blocks from the system's page cache. All other disk work leaves the engine as a [`Job`] and returns as a [`JobDone`]. Jobs may run on any
//! thread and finish in any order. A lookup never returns a state that is older than its start.
//!
//! Shard `i` of `n` uses the positions (LSNs) `floor + i + k * n`. The floor rises with every opening of the folder. So
//! a position is never used twice in a server, and positions strictly increase within a shard and within a cell.

use crate::{
    cache::Cache,
    disk::Space,
    engine::job::{Done, Job, JobDone},
    log::{Flushed, LogBatch, deltas::DeltaEncoder},
    options::Options,
    shortage::Shortage,
};
use cell::Cell;
use clockwise_core::{
    Knob,
    base::{copies::Copies, ids::Lsn},
    knob,
    limits::CELLS,
    records::{slot::Slot, storage::Loaded},
};
use settings::Settings;
use space::SpaceWatch;
use std::sync::Arc;

pub mod bulk;
pub(crate) mod cell;
mod checkpoint;
mod cold_keys;
mod compaction;
mod compaction_filter;
mod damage;
mod erase;
mod expected;
mod filter_budget;
pub mod job;
mod job_queue;
mod large;
mod listings;
mod log_growth;
mod lookup;
mod memory;
pub(crate) mod memtable;
mod memtable_memory;
mod merges;
mod pages;
pub mod pinned;
mod plan;
mod ranges;
mod reclaim;
mod remembered;
mod replaced;
mod running;
mod scan;
mod search;
mod settings;
mod shrink;
mod space;
mod stats;
mod storage;
mod times;
pub(crate) mod trees;

pub(crate) use remembered::Draft;
pub use scan::{Scan, ScanRange, Scanned};
pub(crate) use shrink::MergeGate;
pub use shrink::{CellSize, SlotBytes};
pub use stats::EngineStats;

/// A shard's storage.
pub struct Engine {
    shard: usize,
    cells: Vec<Cell>,
    /// The index of each cell in `cells`. A request needs the index many times, and a division is slow.
    places: [Option<u8>; CELLS as usize],
    settings: Settings,
    next_lsn: u64,
    batch: LogBatch,
    deltas: DeltaEncoder,
    skips_log: bool,
    /// A bulk page has closed a memtable since the last tick.
    has_frozen_for_bulk: bool,
    batch_capacity: usize,
    /// The emptied buffer of a written batch, for reuse.
    spare_payload: Vec<u8>,
    durable: Lsn,
    cache: Cache,
    table_memory: memory::TableMemory,
    memtables: memtable_memory::MemtableMemory,
    /// Allocates the copies of records that lookups find in memtables and in the page cache.
    copies: Copies,
    expected: expected::ExpectedKeys,
    searches: search::Searches,
    listings: listings::Listings,
    jobs: job_queue::JobQueue,
    /// The part of [`Engine::pressure`] that the number of tables and a full disk cause, as of the last planning.
    pressure_of_runs: u32,
    /// Drops of slots that are not durable yet: the positions of an early one and of the last one.
    fresh_drops: Option<(Lsn, Lsn)>,
    erasure: erase::Erasure,
    full_merges: shrink::FullMerges,
    /// Something has happened that may make background work due.
    work_due: bool,
    /// A flush is running. The next one takes all memtables that are closed meanwhile.
    flushing: bool,
    /// Manifests are being written.
    installing: bool,
    merges: running::RunningMerges,
    filters: compaction_filter::CompactionFilters,
    /// What is left of [`Options::merge_delay_ticks`].
    merge_delay_ticks: u32,
    replaced: replaced::ReplacedTables,
    flushed: Vec<Flushed>,
    checkpoints: checkpoint::Checkpoints,
    space: SpaceWatch,
    failed: bool,
    damages: damage::Damages,
    recovered_times: times::RecoveredTimes,
    log_growth: log_growth::LogGrowth,
    /// Refusals since the last tick. A `std::cell::Cell`, because `Storage::admits` has only a shared reference.
    refusals: std::cell::Cell<u64>,
    /// All refusals because of a backlog.
    backlog_refusals: std::cell::Cell<u64>,
    stats: EngineStats,
}

/// After this many refusals an engine checks again whether the cause of the refusals still exists, even if nobody calls [`Engine::tick`].
const REFUSALS_PER_TICK: Knob<u64> = knob!(REFUSALS_PER_TICK, 64, 1..=4);
/// How many times each tick calls [`Cache::tend`].
const SWEEPS_PER_TICK: usize = 32;

impl Engine {
    pub(crate) fn new(
        shard: usize,
        cells: Vec<Cell>,
        options: &Options,
        space: Space,
        gate: Arc<MergeGate>,
        logged_bytes: Arc<std::sync::atomic::AtomicU64>,
        shortage: Arc<Shortage>,
    ) -> Engine {
        let shards = options.shards;
        let settings = Settings::new(options, cells.len());
        let mut engine = Engine {
            shard,
            recovered_times: times::RecoveredTimes::of_tables(&cells),
            cells,
            places: std::array::from_fn(|cell| (cell % shards == shard).then_some((cell / shards) as u8)),
            memtables: memtable_memory::MemtableMemory::new(&settings),
            settings,
            next_lsn: 0,
            batch: LogBatch { shard: shard as u16, ..LogBatch::default() },
            deltas: DeltaEncoder::default(),
            skips_log: false,
            has_frozen_for_bulk: false,
            batch_capacity: 0,
            spare_payload: Vec::new(),
            durable: Lsn(0),
            cache: Cache::new(options.cache_bytes / shards),
            table_memory: memory::TableMemory::new(options.cache_bytes / shards),
            copies: Copies::default(),
            expected: expected::ExpectedKeys::default(),
            searches: search::Searches::default(),
            listings: listings::Listings::default(),
            jobs: job_queue::JobQueue::new(shard),
            pressure_of_runs: 0,
            fresh_drops: None,
            erasure: erase::Erasure::new(options),
            full_merges: shrink::FullMerges::new(gate, options.serial_full_merges),
            log_growth: log_growth::LogGrowth::new(logged_bytes),
            work_due: true,
            flushing: false,
            installing: false,
            merges: running::RunningMerges::default(),
            filters: compaction_filter::CompactionFilters::default(),
            merge_delay_ticks: options.merge_delay_ticks,
            replaced: replaced::ReplacedTables::default(),
            flushed: Vec::new(),
            checkpoints: checkpoint::Checkpoints::default(),
            space: SpaceWatch::new(space, options, shortage),
            failed: false,
            damages: damage::Damages::default(),
            refusals: std::cell::Cell::new(0),
            backlog_refusals: std::cell::Cell::new(0),
            stats: EngineStats::default(),
        };
        engine.table_memory.count_tables(&mut engine.cells, &mut engine.cache);
        let limit_bytes = options.range_limit(space, 0);
        engine.cells.iter_mut().for_each(|cell| cell.ranges.recover(&mut cell.tables, limit_bytes));
        engine
    }

    /// The number of the shard.
    pub fn shard(&self) -> usize {
        self.shard
    }

    /// Returns everything that was applied since the last call, for the log. The log must get the batches in this
    /// order.
    pub fn take_batch(&mut self) -> Option<LogBatch> {
        if self.batch.is_empty() {
            return None;
        }
        let bytes = self.batch.bytes();
        // The next batch will probably be as large as this one. A single huge batch must not set the size for good.
        self.batch_capacity = (self.batch_capacity / 2 + bytes).min(1 << 20);
        let mut payload = std::mem::take(&mut self.spare_payload);
        payload.reserve(self.batch_capacity);
        let next = LogBatch { shard: self.batch.shard, payload, ..LogBatch::default() };
        self.stats.logged_bytes += bytes as u64;
        self.freeze_oldest_of_long_log();
        if self.stats.logged_bytes - self.space.checked_at_bytes >= self.settings.space_check_bytes {
            self.space.checked_at_bytes = self.stats.logged_bytes;
            self.log_growth.exchange(self.stats.logged_bytes);
            self.space.due = true;
            self.work_due = true;
        }
        Some(std::mem::replace(&mut self.batch, next))
    }

    /// Takes back a batch that is written, so that a later one needs no allocation.
    pub fn reuse(&mut self, LogBatch { mut payload, .. }: LogBatch) {
        if payload.capacity() <= crate::limits::REUSED_BATCH_BYTES.get() {
            // Wiped, so that no value that is deleted later stays in memory.
            payload.fill(0);
            payload.clear();
            self.spare_payload = payload;
        }
    }

    /// Learns from the log that this shard's changes up to a position are durable.
    pub fn on_durable(&mut self, lsn: Lsn) {
        self.durable = self.durable.max(lsn);
    }

    /// Learns that the log has failed. From now on writes are refused; reads go on.
    pub fn fail(&mut self) {
        self.failed = true;
        self.work_due |= self.checkpoints.abort();
    }

    /// Must be called about once a second. Failed work is then tried again, and the disk's free space is checked.
    pub fn tick(&mut self) {
        // Even if the engine is idle, the cached blocks of removed tables must go soon.
        (0..SWEEPS_PER_TICK).for_each(|_| self.cache.tend());
        for cell in &mut self.cells {
            cell.work.resting = false;
        }
        if let Some((first, last)) = self.fresh_drops
            && first <= self.durable
        {
            // The entries that these drops hide may now be removed from tables. A check after each sync would take too long: it
            // visits all drops of a cell, and thousands of slots may be dropped together.
            self.fresh_drops = if last > self.durable { Some((last, last)) } else { None };
            for cell in &mut self.cells {
                cell.work.reclaim_due |= cell.has_drops();
            }
        }
        self.copies.release();
        self.searches.release();
        self.listings.tick();
        let table_bytes = self.cells.iter().map(|cell| ranges::file_bytes(&cell.tables)).sum();
        self.erasure.tick(table_bytes, &self.settings.options);
        self.has_frozen_for_bulk = false;
        self.merge_delay_ticks = self.merge_delay_ticks.saturating_sub(1);
        self.bound_log();
        self.free_log_if_exhausted();
        self.space.due = true;
        self.work_due = true;
        self.refusals.set(0);
    }

    /// Appends the jobs that are to be run: cold reads first, then background work. Must be called after every step.
    pub fn take_jobs(&mut self, jobs: &mut Vec<Job>) {
        self.end_step();
        self.jobs.take(jobs);
        self.cache.tend();
        if self.refusals.get() >= REFUSALS_PER_TICK.get() {
            self.tick();
        }
        self.work_due |= self.memtables.take_has_work() || self.damages.needs_surveys();
        if std::mem::take(&mut self.work_due) {
            self.plan(jobs);
        } else if self.replaced.has_waiting() {
            self.remove_unused(jobs);
        }
    }

    /// Takes the result of a job. Appends the lookups and pages that it completes to `loaded`.
    pub fn on_job_done(&mut self, JobDone { shard, done }: JobDone, loaded: &mut Vec<Loaded>) {
        assert_eq!(shard, self.shard, "results go back to the engine that gave the job");
        match done {
            Done::Read(read) => {
                self.jobs.read_ended();
                self.read_done(read, loaded);
            }
            other => self.work_done(other, loaded),
        }
    }

    /// Appends notices with which the log can free segments.
    pub fn take_flushed(&mut self, flushed: &mut Vec<Flushed>) {
        flushed.append(&mut self.flushed);
    }

    /// Closes all memtables, so that the next jobs write everything to tables. None of them stays in memory.
    pub fn freeze_all(&mut self) {
        for cell in &mut self.cells {
            self.memtables.freeze(cell);
            self.memtables.retain_nothing(cell);
        }
    }

    /// The index of a slot's cell in `cells`. The cell must be one of this shard's.
    #[inline]
    fn place(&self, slot: Slot) -> usize {
        usize::from(self.places[usize::from(slot.cell())].expect("the slot belongs to another shard"))
    }

    pub(crate) fn cells(&self) -> &[Cell] {
        &self.cells
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed
    }

    /// Whether [`Engine::begin_above`] is still to be called.
    fn is_recovering(&self) -> bool {
        self.next_lsn == 0
    }

    /// Ends recovery. New positions are above `floor`, and everything up to it is durable.
    pub(crate) fn begin_above(&mut self, floor: Lsn) {
        self.settings.builder.sync_part = self.settings.options.sync_part;
        self.settings.builder.part_bytes = self.settings.options.part_bytes;
        self.work_due = true;
        self.durable = floor;
        self.next_lsn = floor.0 + (self.settings.shards + self.shard) as u64;
    }

    /// Applies changes that an earlier process has logged. False if the tables contain them already.
    pub(crate) fn replay(&mut self, applied: &crate::log::batch::Applied, follows_gap: bool) -> bool {
        let (place, cost) = (self.place(applied.slot), self.replay_cost());
        self.recovered_times.note(applied, self.settings.builder.record_time);
        self.searches.last.forget();
        let cell = &mut self.cells[place];
        let before = cell.active.bytes();
        if cell.active.is_untouched() {
            (cell.oldest_mark, cell.others_mark) = (cost, self.log_growth.others());
        }
        let taken = cell.replay(self.settings.hash_seed, applied, follows_gap);
        self.memtables.changed(cell, before);
        taken
    }

    /// The bytes logged so far, and the work of decoding their deltas. Otherwise a short log could take minutes to replay.
    fn replay_cost(&self) -> u64 {
        self.stats.logged_bytes + self.deltas.saved_bytes / crate::limits::COPIED_PER_LOGGED_BYTE
    }

    /// Whether the tables contain these changes of an earlier process.
    pub(crate) fn has_flushed(&self, applied: &crate::log::batch::Applied) -> bool {
        applied.lsn <= self.cells[self.place(applied.slot)].flushed
    }

    /// Counts replayed bytes of the log, so that memtables with old changes are closed in time.
    pub(crate) fn note_replayed(&mut self, bytes: u64) {
        self.stats.logged_bytes += bytes;
    }
}
