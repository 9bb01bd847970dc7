//! Work that uses the disk, as values: an engine returns a [`Job`], any thread runs it, and the engine takes the
//! [`JobDone`]. A job changes nothing that the engine sees until then. If a job never runs, or its result is lost, no
//! data is lost, because the log still has it.

use crate::{
    checkpoint::Part,
    disk::{Disk, DiskFile, Space},
    limits::PAUSE_BYTES,
    shortage::Shortage,
    table::{Damage, Table},
};
use clockwise_core::{
    Knob, knob,
    records::slot::Slot,
    records::storage::{JobId, Page, PinnedWork},
};
use std::{io, sync::Arc};

mod checkpoint;
mod compact;
mod expiry_page;
mod flush;
mod free;
mod hash_page;
mod install;
mod markers;
mod output;
mod read;
mod remove;
mod scan;

pub(crate) use checkpoint::{CheckpointJob, Noted};
pub(crate) use compact::{CompactDone, CompactJob, CompactPlan};
pub(crate) use expiry_page::ExpiryPageJob;
pub(crate) use flush::{FlushDone, FlushJob, Flushing};
pub(crate) use free::FreeJob;
pub(crate) use hash_page::HashPageJob;
pub(crate) use install::{InstallJob, Installed, NextManifest};
pub(crate) use markers::Markers;
pub(crate) use output::Output;
pub(crate) use read::{ReadDone, ReadJob, Reading};
pub(crate) use remove::TruncateJob;
pub(crate) use scan::ScanJob;

/// How many lookups a thread takes at a time. The disk works on all of them at once, and the slowest one delays the others.
const CONCURRENT_READS: usize = 16;
/// How many bulk pages a thread takes at a time. With a thread for each page, shards would wait for the processor.
const BULK_PAGES_IN_TURN: Knob = knob!(BULK_PAGES_IN_TURN, 6, 1..=2);

/// A piece of work for the disk.
pub struct Job {
    shard: usize,
    work: Work,
}

/// The kind of a job, which decides what runs first. Clients wait for reads. The memory of a memtable is available again only
/// after a flush, an install (a write of the manifest) and a `Free` job. Nobody waits for the other kinds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum JobKind {
    /// A lookup that needs the disk.
    Read,
    /// Frees some memory. Such a job is short and does not use the disk. But many of them follow each other, and they
    /// should not wait for flushes.
    Free,
    /// Writes manifests of cells.
    Install,
    /// Writes memtables to tables.
    Flush,
    /// Checks the disk's free space.
    Space,
    /// Reads records of a slot in order.
    Scan,
    /// Makes a shard's part of a checkpoint.
    Checkpoint,
    /// Reads all of a table in which damage was found.
    Survey,
    /// Merges tables.
    Compact,
    /// Removes the file of a table.
    Remove,
    /// Frees a slice of a removed file.
    Truncate,
}

/// Jobs that share threads. Jobs of different lanes should not wait for each other, so each lane needs its own threads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Lane {
    /// Cold reads, pages of scans, and surveys. Each waits for the disk, so many of them should run at a time.
    Read,
    /// Jobs that must end before memory can be freed: flushes and installs. Also other short work on the disk.
    Flush,
    /// Merges and truncations, which nobody waits for; see [`Job::is_patient`].
    Merge,
    /// The freeing of memory, which is quick.
    Free,
}

impl Lane {
    /// All lanes. A lane's number is its index in this list.
    pub const ALL: [Lane; 4] = [Lane::Read, Lane::Flush, Lane::Merge, Lane::Free];
}

impl JobKind {
    /// All kinds, in their order.
    pub const ALL: [JobKind; JobKind::Truncate as usize + 1] = [
        JobKind::Read,
        JobKind::Free,
        JobKind::Install,
        JobKind::Flush,
        JobKind::Space,
        JobKind::Scan,
        JobKind::Checkpoint,
        JobKind::Survey,
        JobKind::Compact,
        JobKind::Remove,
        JobKind::Truncate,
    ];

    /// How many waiting jobs of this kind a thread should take at a time. Several lookups cost hardly more wake-ups
    /// than one, and [`Job::prefetch`] lets the disk work on all of them.
    pub const fn concurrency(self) -> usize {
        match self {
            JobKind::Read => CONCURRENT_READS,
            _ => 1,
        }
    }

    /// The lane whose threads run jobs of this kind.
    pub fn lane(self) -> Lane {
        match self {
            JobKind::Read | JobKind::Scan | JobKind::Survey => Lane::Read,
            JobKind::Install | JobKind::Flush | JobKind::Space | JobKind::Checkpoint | JobKind::Remove => {
                Lane::Flush
            }
            JobKind::Compact | JobKind::Truncate => Lane::Merge,
            JobKind::Free => Lane::Free,
        }
    }
}

/// The result of a job, for the engine that gave it.
pub struct JobDone {
    pub(crate) shard: usize,
    pub(crate) done: Done,
}

pub(crate) enum Work {
    Read(ReadJob),
    Scan(Box<ScanJob>),
    HashPage(Box<HashPageJob>),
    ExpiryPage(Box<ExpiryPageJob>),
    Pinned(JobId, Slot, PinnedWork),
    Flush(FlushJob),
    Compact(Box<CompactJob>),
    Checkpoint(CheckpointJob),
    Install(InstallJob),
    /// The memory of a flushed memtable.
    Free(FreeJob),
    /// A table that nothing reads any more: its file, and the memory of its index and filter.
    Remove {
        table: Arc<Table>,
        urgent: bool,
    },
    Truncate(TruncateJob),
    Space(Arc<Shortage>),
    Survey(Arc<Table>),
}

pub(crate) enum Done {
    Read(ReadDone),
    Scan {
        page: Page,
        /// [`Table::owner`] of each table in which the scan met damage.
        damaged: Vec<u64>,
    },
    /// A scan that has borrowed a listing.
    Listed {
        page: Page,
        damaged: Vec<u64>,
        listing: Box<super::listings::OpenListing>,
    },
    Flush(Vec<FlushDone>),
    /// A merge that is not complete yet.
    Compacting(Box<CompactJob>),
    /// How many bytes were freed, and what is left to free.
    Freeing {
        rest: Option<FreeJob>,
        bytes: usize,
    },
    Compact(CompactDone),
    Install {
        cells: Vec<u16>,
        result: Installed,
    },
    Checkpoint(io::Result<Part>),
    /// A removed file that is not freed yet.
    Truncating(TruncateJob),
    Remove(io::Result<()>),
    Space(io::Result<Space>),
    Survey {
        owner: u64,
        damage: Vec<Damage>,
    },
}

impl Job {
    pub(crate) fn of(shard: usize, work: Work) -> Job {
        Job { shard, work }
    }

    /// The shard whose engine created the job.
    pub fn shard(&self) -> usize {
        self.shard
    }

    /// What kind of work it is.
    pub fn kind(&self) -> JobKind {
        match self.work {
            Work::Read(_) => JobKind::Read,
            Work::Scan(_) | Work::HashPage(_) | Work::ExpiryPage(_) | Work::Pinned(..) => JobKind::Scan,
            Work::Flush(_) => JobKind::Flush,
            Work::Compact(_) => JobKind::Compact,
            Work::Checkpoint(_) => JobKind::Checkpoint,
            Work::Install(..) => JobKind::Install,
            Work::Free(_) => JobKind::Free,
            Work::Remove { .. } => JobKind::Remove,
            Work::Truncate(_) => JobKind::Truncate,
            Work::Space(_) => JobKind::Space,
            Work::Survey(_) => JobKind::Survey,
        }
    }

    /// A thread takes waiting jobs together if they have the same kind and the same concurrency, up to that number.
    pub fn batching(&self) -> (JobKind, usize) {
        match &self.work {
            Work::Scan(job) if job.is_bulk => (JobKind::Scan, BULK_PAGES_IN_TURN.get()),
            _ => (self.kind(), self.kind().concurrency()),
        }
    }

    /// Whether nobody waits for the job, so that it should yield the CPU to other threads.
    pub fn is_patient(&self) -> bool {
        match &self.work {
            Work::Flush(job) => !job.urgent,
            Work::Compact(job) => !job.urgent,
            Work::Truncate(job) => !job.urgent,
            _ => false,
        }
    }

    /// Whether the work needs no disk, and takes less time than waking a thread.
    pub fn is_trivial(&self) -> bool {
        matches!(&self.work, Work::Scan(job) if job.scan.lists_only_copies())
    }

    /// Does the work of a [trivial](Job::is_trivial) job.
    pub fn run_inline(self) -> JobDone {
        let Work::Scan(job) = self.work else { unreachable!("only scans are trivial") };
        JobDone { shard: self.shard, done: job.run() }
    }

    /// Prefetches the first block of a lookup from the disk, without waiting. A thread that has taken several jobs calls this
    /// for all of them, so that the disk works on all of them concurrently.
    pub fn prefetch(&self) {
        if let Work::Read(job) = &self.work {
            job.prefetch();
        }
    }

    /// For a lookup: the file, the offset and the length of the block that most likely has its key.
    pub fn first_extent(&self) -> Option<(&dyn DiskFile, u64, usize)> {
        if let Work::Read(job) = &self.work { job.first_extent() } else { None }
    }

    /// Ends a lookup with the bytes of [`Job::first_extent`], without waiting. If they lack the key or are not sound, the job comes
    /// back and must be [run](Job::run). So errors and damage are reported in one place.
    pub fn complete_with(self, bytes: &[u8]) -> Result<JobDone, Box<Job>> {
        let Work::Read(job) = self.work else { return Err(Box::new(self)) };
        match job.search_extent(bytes) {
            Some((reading, record)) => {
                Ok(JobDone { shard: self.shard, done: Done::Read(job.end(reading, Ok(record))) })
            }
            None => Err(Box::new(Job::of(self.shard, Work::Read(job)))),
        }
    }

    /// Does the work. This may wait for the disk, for any time.
    pub fn run(self, disk: &dyn Disk) -> JobDone {
        self.run_with_pauses(disk, &mut || {})
    }

    /// Like [`Job::run`], but a [patient](Job::is_patient) job calls `pause` after each [`PAUSE_BYTES`] of its work.
    pub fn run_with_pauses(self, disk: &dyn Disk, pause: &mut dyn FnMut()) -> JobDone {
        let pacer = &mut Pacer { pause: self.is_patient().then_some(pause), bytes: 0 };
        let done = match self.work {
            Work::Read(job) => Done::Read(job.run()),
            Work::Scan(job) => job.run(),
            Work::HashPage(job) => job.run(),
            Work::ExpiryPage(job) => job.run(),
            Work::Pinned(id, slot, work) => {
                Done::Scan { page: Page::of_work(id, slot, work), damaged: Vec::new() }
            }
            Work::Flush(job) => job.run(disk, pacer),
            Work::Compact(job) => job.run(disk, pacer),
            Work::Checkpoint(job) => Done::Checkpoint(job.run(disk)),
            Work::Install(job) => job.run(disk),
            Work::Free(job) => job.run(),
            Work::Remove { table, urgent } => remove::remove(disk, table, urgent),
            Work::Truncate(job) => job.run(pacer),
            Work::Space(shortage) => {
                shortage.repay(disk);
                Done::Space(disk.space())
            }
            Work::Survey(table) => Done::Survey { owner: table.owner(), damage: table.damage() },
        };
        JobDone { shard: self.shard, done }
    }
}

/// Counts the work of a flush or a merge, and pauses in between.
struct Pacer<'a> {
    /// `None`: the job is urgent.
    pause: Option<&'a mut dyn FnMut()>,
    /// Bytes processed since the last pause.
    bytes: usize,
}

impl Pacer<'_> {
    fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= PAUSE_BYTES.get() {
            self.bytes = 0;
            self.pause.iter_mut().for_each(|pause| pause());
        }
    }
}

impl JobDone {
    /// The shard whose engine must get this result.
    pub fn shard(&self) -> usize {
        self.shard
    }
}
