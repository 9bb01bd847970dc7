//! The storage engine: commit log, memtables and SSTables.
//!
//! An engine has no threads of its own. [`Engine::take_batch`](engine::Engine::take_batch) returns bytes for the log.
//! Lookups that need the disk, and all background work, come out as [`Job`]s that any thread may run, and the results
//! are handed back. This crate uses no thread, no clock and no source of random numbers, and reaches files only through
//! [`disk::Disk`], which has a real and a simulated form.
//!
//! | module | what it has |
//! |---|---|
//! | [`disk`] | the interface to files: [`disk::RealDisk`], [`disk::SimDisk`] |
//! | [`spare`] | a little reserved space for when the disk is full |
//! | [`meta`] | small records that are replaced as a whole |
//! | [`log`] | the commit log of a server: segments, frames, group commit |
//! | [`engine`] | one shard's cells: memtables, lookups, and the jobs that use the disk |
//! | [`table`] | SSTables: blocks, index, Bloom filter, builder, merge |
//! | [`damage`] | which slots damage affects |
//! | [`manifest`] | which tables make up a cell, and what is remembered per slot |
//! | [`cache`] | records and decompressed blocks within a byte budget |
//! | [`mod@checkpoint`] | a folder of linked tables that can be opened like any other |
//! | [`mod@open`] | creating and recovering a data folder |
//! | [`vacant()`] | a new data folder without records, but with slot metadata |
//! | [`check`] | checking a folder that no server uses |
//! | [`options`], [`limits`], [`error`] | settings, limits, errors |
//!
//! Left out on purpose: transactions over several slots, merge operators, snapshots for lookups.
#![forbid(unsafe_code)]

pub mod cache;
pub mod check;
pub mod checkpoint;
mod checksum;
pub mod damage;
pub mod disk;
mod drops;
pub mod engine;
pub mod error;
pub mod limits;
mod linear_hash;
pub mod log;
pub mod manifest;
pub mod meta;
pub mod open;
pub mod options;
mod shortage;
pub mod spare;
mod sum_log;
pub mod table;
mod vacant;

pub use damage::SlotRange;
pub use disk::{Disk, DiskFile, RealDisk, SimDisk, Space, SubDisk};
pub use engine::job::{Job, JobDone, JobKind, Lane};
pub use engine::{CellSize, Engine, EngineStats, Scan, ScanRange, Scanned, SlotBytes, bulk, pinned};
pub use error::{LogError, MetaError, OpenError, is_full_or_read_only};
pub use log::{Flushed, Log, LogBatch, LogStats, Preparing, Syncing, TryWrite};
pub use open::{Opened, RecoveryReport, open};
pub use options::{Compression, Options, RecordTime, SyncPart};
pub use vacant::vacant;
