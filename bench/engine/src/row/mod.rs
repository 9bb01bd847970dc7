//! The rows of the table: the work that an engine must do. Each row of each engine runs in its own process.

use crate::{
    measure::{Figures, Meter, forget_pages, resident_bytes},
    setup::{Case, Setup},
    store::Store,
};
use anyhow::Result;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

mod durable;
mod put;
mod read;
mod reopen;
mod write;

/// A row.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Row {
    /// Puts of new keys in no order, each by itself; the following rows work on what it leaves
    PutRandom,
    /// Gets of keys whose blocks are in memory
    HotGet,
    /// Gets of keys that were never put
    Absent,
    /// Gets of cold keys, 32 in flight
    ColdGet,
    /// All entries in order
    ScanFull,
    /// 100 entries in order from a key on
    ScanRange,
    /// Get and put of hot keys
    ReadModifyWrite,
    /// Get and put of cold keys, 32 in flight
    OverwriteCold,
    /// As put-random, 64 puts in one batch
    PutTogether,
    /// Puts of new keys in key order, each by itself
    PutSequential,
    /// Durable puts, two drivers with 64 in flight each; blocking engines get 2 threads with batches of 64
    Durable,
    /// As durable, but blocking engines get 128 threads with one put each
    DurableThreads,
    /// As put-random, without compression, for the size on disk
    Uncompressed,
    /// Opening after kill -9
    Reopen,
}

impl Row {
    /// All rows, in the order in which they run.
    pub const ALL: [Row; 14] = [
        Row::PutRandom,
        Row::HotGet,
        Row::Absent,
        Row::ColdGet,
        Row::ScanFull,
        Row::ScanRange,
        Row::ReadModifyWrite,
        Row::OverwriteCold,
        Row::PutTogether,
        Row::PutSequential,
        Row::Durable,
        Row::DurableThreads,
        Row::Uncompressed,
        Row::Reopen,
    ];

    /// Whether the row uses the data that [`Row::PutRandom`] has left.
    pub fn needs_data(self) -> bool {
        use Row::{Absent, ColdGet, HotGet, OverwriteCold, ReadModifyWrite, ScanFull, ScanRange};
        matches!(self, HotGet | Absent | ColdGet | ScanFull | ScanRange | ReadModifyWrite | OverwriteCold)
    }
}

/// The work of one process.
#[derive(Clone, Debug)]
pub struct Task {
    /// The row.
    pub row: Row,
    /// The number of keys and the size of values.
    pub case: Case,
    /// The engine's folder.
    pub folder: PathBuf,
    /// The round, counted from 0.
    pub round: u64,
    /// Whether to run fewer operations.
    pub quick: bool,
}

impl Task {
    fn setup(&self) -> Setup {
        Setup { case: self.case, compression: true, drivers: 1, durable: false }
    }

    /// The number of operations of a row that does not use all keys.
    fn operations(&self, full: u64) -> u64 {
        if self.quick { full / 5 } else { full }
    }
}

/// Runs a row. With `fill`, puts the keys for [`Row::Reopen`] instead, and waits to be killed.
pub fn run<S: Store>(task: &Task, fill: bool) -> Result<Figures> {
    if fill {
        return reopen::fill::<S>(task);
    }
    let base = resident_bytes()?;
    let figures = match task.row {
        Row::PutRandom | Row::PutTogether | Row::PutSequential | Row::Uncompressed => put::run::<S>(task),
        Row::HotGet => read::hot::<S>(task),
        Row::Absent => read::absent::<S>(task),
        Row::ColdGet => read::cold::<S>(task),
        Row::ScanFull => read::scan_full::<S>(task),
        Row::ScanRange => read::scan_range::<S>(task),
        Row::ReadModifyWrite => write::read_modify_write::<S>(task),
        Row::OverwriteCold => write::overwrite_cold::<S>(task),
        Row::Durable => durable::run::<S>(task, durable::Blocking::Batches),
        Row::DurableThreads => durable::run::<S>(task, durable::Blocking::Threads),
        Row::Reopen => reopen::run::<S>(task),
    }?;
    Ok(Figures { base_rss_bytes: base, ..figures })
}

/// Opens a store and drops its files from the page cache. Otherwise pages that were read or read ahead on opening would
/// answer some of the cold reads, from memory that no budget counts. For example, RocksDB reads the last half MiB of
/// each table, data blocks included, which is a fifth of a small table.
fn cold_store<S: Store>(task: &Task) -> Result<S> {
    let mut store = S::open(&task.folder, &task.setup())?;
    store.settle()?;
    forget_pages(&task.folder)?;
    Ok(store)
}

/// Measures the wall time until all operations are answered, and the CPU time until their background work is done too.
/// `act` returns the number of operations.
fn measured<S: Store>(store: &mut S, act: impl FnOnce(&mut S) -> Result<u64>) -> Result<Figures> {
    let meter = Meter::start()?;
    let operations = act(store)?;
    let wall_ns = meter.wall_ns();
    store.settle()?;
    meter.stop(operations, wall_ns)
}
