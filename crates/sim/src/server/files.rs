//! A server's data folder on a simulated disk. The real storage engine runs on it: commit log, memtables and tables.

use crate::server::Stop;
use bytes::Bytes;
use clockwise_core::{base::ids::Lsn, bug::Bug, records::storage::Loaded};
use clockwise_store::{Disk, Engine, Job, Log, Options, SimDisk, disk::DiskTraffic, meta, open};
use std::sync::Arc;

/// How many calls of [`Files::tick`] make one tick of the engines. Engines expect a tick about every second.
const TICKS: u32 = 100;

/// After a key was removed, the log starts a new file this many ticks of the engines later, so that the old files can
/// go.
const ERASE_TICKS: u32 = 3;

/// An offset inside the first block of a table.
const FIRST_BLOCK: u64 = 24;
/// The size of a disk that never gets full.
const ROOM_BYTES: u64 = 1 << 40;

/// A data folder.
pub struct Files {
    disk: SimDisk,
    log: Option<Log>,
    ticks: u32,
    /// Ticks of the engines until the log starts a new file because keys were removed.
    erase_in: Option<u32>,
    /// A test has flipped bits in the files, so recovery may find damage.
    rotten: bool,
    /// From the next start on, memtables and files have the sizes of a real server, for tests with many megabytes.
    pub has_real_sizes: bool,
    /// The most bytes that one job has read and written.
    pub longest_job_bytes: u64,
}

impl Files {
    /// An empty folder.
    pub fn new(seed: u64) -> Files {
        let disk = SimDisk::new(seed);
        // Lookups read on the shard's thread, in jobs, or both.
        disk.set_page_cache([0, 50, 100][(seed % 3) as usize]);
        Files {
            disk,
            log: None,
            ticks: 0,
            erase_in: None,
            rotten: false,
            has_real_sizes: false,
            longest_job_bytes: 0,
        }
    }

    /// Runs recovery, which gives one engine for each shard. Damage is an error unless bits were flipped on purpose.
    pub fn open(&mut self, shards: u16, hash_seed: u64, bug: Bug) -> Result<Vec<Engine>, String> {
        let options = Options {
            shards: usize::from(shards),
            // Small enough that a run of a few seconds flushes, merges and reads from disk.
            memtable_bytes: 48 * 1024,
            // Most of the cache is for indexes and filters.
            cache_bytes: 96 * 1024,
            segment_bytes: 64 * 1024,
            first_segment_bytes: 16 * 1024,
            log_bytes: 192 * 1024,
            block_bytes: 1024,
            range_bytes: 16 * 1024,
            flat_index_bytes: 256,
            // With this reserve, the small disk that [`Files::fill`] sets up counts as full.
            reserve_bytes_percent: 100,
            hash_seed,
            bug,
            ..Options::default()
        };
        let real = Options { shards: options.shards, hash_seed, bug, ..Options::default() };
        let options = if self.has_real_sizes { real } else { options };
        let options = Options { record_time: clockwise_core::records::storage::record_time, ..options };
        let opened = open(Arc::new(self.disk.clone()), options).map_err(|error| error.to_string())?;
        let report = &opened.report;
        let damaged = report.damaged_log_places > 0 || !report.damaged_tables.is_empty();
        if damaged && !self.rotten && bug == Bug::None {
            return Err(format!("recovery finds damage that nobody did: {report:?}"));
        }
        self.log = Some(opened.log);
        Ok(opened.engines)
    }

    /// Ends the process. Closes the log cleanly, or loses what a kill or a power cut loses.
    pub fn close(&mut self, mut engines: Vec<Engine>, how: Stop) -> Result<(), String> {
        let log = self.log.take();
        match how {
            Stop::Clean => {
                let Some(mut log) = log else { return Ok(()) };
                engines.iter_mut().filter_map(Engine::take_batch).for_each(|batch| log.append(batch));
                log.close().map_err(|error| error.to_string())?;
                self.disk.kill();
            }
            Stop::Kill => self.disk.kill(),
            Stop::Power => self.disk.power_loss(),
        }
        Ok(())
    }

    /// Appends an engine's new changes to the log, without a sync. True if there were any.
    pub fn write(&mut self, engine: &mut Engine) -> bool {
        match (engine.take_batch(), &mut self.log) {
            (Some(batch), Some(log)) => {
                if batch.forgets() {
                    self.erase_in.get_or_insert(ERASE_TICKS);
                }
                log.append(batch);
                true
            }
            _ => false,
        }
    }

    /// Writes what the log has buffered to its files.
    pub fn flush(&mut self) -> Result<(), String> {
        self.log.as_mut().map_or(Ok(()), |log| log.write().map_err(|error| error.to_string()))
    }

    /// Syncs the log.
    pub fn sync(&mut self) -> Result<(), String> {
        self.log.as_mut().map_or(Ok(()), |log| log.sync().map_err(|error| error.to_string()))
    }

    /// Syncs the log and makes the sync fail. False if everything was on the disk already, for example because the log has
    /// started a new file meanwhile: then nothing fails.
    pub fn fail_sync(&mut self) -> bool {
        self.disk.fail_sync_after(0);
        let failed = self.sync().is_err();
        self.disk.cancel_sync_failure();
        failed
    }

    /// The position up to which a shard's changes are synced.
    pub fn synced(&self, shard: usize) -> Lsn {
        self.log.as_ref().map_or(Lsn(0), |log| log.synced(shard))
    }

    /// Whether it is time to tick the engines.
    pub fn tick(&mut self) -> bool {
        self.ticks = (self.ticks + 1) % TICKS;
        self.ticks == 0
    }

    /// Called after the engines were ticked. True if the log has started a new file, so that the engines must flush
    /// what they hold.
    pub fn erase(&mut self) -> bool {
        self.erase_in = self.erase_in.map(|ticks| ticks - 1);
        // An error of the log is ignored here: it ends the server elsewhere.
        self.erase_in.take_if(|ticks| *ticks == 0).is_some()
            && self.log.as_mut().is_some_and(|log| log.turn_over() == Ok(true))
    }

    /// What was read and written so far.
    pub fn traffic(&self) -> DiskTraffic {
        self.disk.traffic()
    }

    /// Runs a job of an engine. Returns the lookups that it answers.
    pub fn run(&mut self, job: Job, engine: &mut Engine) -> Vec<Loaded> {
        let bytes = |it: DiskTraffic| it.read_bytes + it.written_bytes;
        let before = bytes(self.traffic());
        // As in a server with io_uring.
        let fetched = job.first_extent().map(|(file, offset, length)| {
            let mut block = vec![0; length];
            let read = file.read_at(&mut block, offset).unwrap_or(0);
            block.truncate(read);
            block
        });
        let done = match fetched {
            Some(block) => job.complete_with(&block).unwrap_or_else(|job| job.run(&self.disk)),
            None => job.run(&self.disk),
        };
        self.longest_job_bytes = self.longest_job_bytes.max(bytes(self.traffic()) - before);
        let mut loaded = Vec::new();
        engine.on_job_done(done, &mut loaded);
        let mut flushed = Vec::new();
        engine.take_flushed(&mut flushed);
        if let Some(log) = &mut self.log {
            flushed.into_iter().for_each(|flushed| log.on_flushed(flushed));
        }
        loaded
    }

    /// Makes a small record durable.
    pub fn save(&self, name: &str, bytes: &[u8]) -> Result<(), String> {
        meta::save(&self.disk, name, bytes).map_err(|error| error.to_string())
    }

    /// Loads a small record as it was last saved.
    pub fn load(&self, name: &str) -> Result<Option<Bytes>, String> {
        meta::load(&self.disk, name).map_err(|error| format!("{error:?}"))
    }

    /// Flips a bit in the first block of every table that is not in `but`. Returns the number of damaged tables.
    pub fn damage_tables(&self, but: &[String]) -> usize {
        let tables = self.disk.paths().into_iter().filter(|path| path.ends_with(".sst"));
        let tables: Vec<String> = tables.filter(|path| !but.contains(path)).collect();
        tables.iter().filter(|path| self.disk.bit_flip(path, FIRST_BLOCK, 3)).count()
    }

    /// Flips a bit in the footer of every table, so that nothing of it can be read. Returns the number of broken tables.
    pub fn break_tables(&mut self) -> usize {
        self.rotten = true;
        let tables = self.disk.paths().into_iter().filter(|path| path.ends_with(".sst"));
        let length = |path: &str| self.disk.bytes(path).map_or(0, |bytes| bytes.len() as u64);
        tables.filter(|path| self.disk.bit_flip(path, length(path) - 2, 3)).count()
    }

    /// Flips a bit in every file whose name has this ending, like bit rot. Returns the number of damaged files.
    pub fn rot(&mut self, ending: &str) -> usize {
        self.rotten = true;
        let paths = self.disk.paths().into_iter().filter(|path| path.ends_with(ending));
        let length = |path: &str| self.disk.bytes(path).map_or(0, |bytes| bytes.len() as u64);
        paths.filter(|path| self.disk.bit_flip(path, length(path) / 3, 4)).count()
    }

    /// Flips a bit at a random place in about half of the files whose name has this ending. Returns the number of
    /// damaged files.
    pub fn rot_some(&mut self, ending: &str, seed: u64) -> usize {
        self.rotten = true;
        let mut rng = fastrand::Rng::with_seed(seed);
        let paths = self.disk.paths().into_iter().filter(|path| path.ends_with(ending));
        let paths: Vec<String> = paths.filter(|_| rng.bool()).collect();
        let mut rng = fastrand::Rng::with_seed(seed ^ 1);
        let mut flip = |path: &String| {
            let length = self.disk.bytes(path).map_or(0, |bytes| bytes.len() as u64);
            length > 0 && self.disk.bit_flip(path, rng.u64(..length), rng.u8(..8))
        };
        paths.iter().filter(|path| flip(path)).count()
    }

    /// The names of all files.
    pub fn paths(&self) -> Vec<String> {
        self.disk.paths()
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        self.disk
            .paths()
            .iter()
            .filter_map(|path| self.disk.bytes(path))
            .map(|bytes| bytes.len() as u64)
            .sum()
    }

    /// The names of the files that contain this text.
    pub fn holding(&self, text: &str) -> Vec<String> {
        let holds = |path: &String| {
            let bytes = self.disk.bytes(path).unwrap_or_default();
            bytes.windows(text.len()).any(|at| at == text.as_bytes())
        };
        self.disk.paths().into_iter().filter(holds).collect()
    }

    /// Makes the disk smaller than the reserve that engines keep free, or large again.
    pub fn fill(&self, full: bool) {
        self.disk.set_space(if full { 1 << 30 } else { ROOM_BYTES });
    }

    /// How many changes the disk has had so far, for the trace.
    pub fn changes(&self) -> u64 {
        self.disk.mutation_count()
    }
}

/// Checks at compile time that the engine can run on the simulated disk.
const _: fn(&SimDisk) -> &dyn Disk = |disk| disk;
