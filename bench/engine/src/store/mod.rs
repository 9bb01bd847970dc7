//! A common interface to the engines under test. Every engine gets the same work for a row, and does it in the way that
//! suits it best.

use crate::{
    load::{Key, Values},
    setup::Setup,
};
use anyhow::Result;
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::{path::Path, time::Instant};

pub mod clockwise;
#[cfg(feature = "fjall")]
mod fjall;
#[cfg(rocksdb)]
mod rocksdb;
#[cfg(any(rocksdb, feature = "fjall"))]
mod threads;

pub use clockwise::Clockwise;
#[cfg(feature = "fjall")]
pub use fjall::Fjall;
#[cfg(rocksdb)]
pub use rocksdb::Rocksdb;

/// An engine.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// The engine of Clockwise.
    Clockwise,
    /// The reference for ratios and goals.
    Rocksdb,
    /// Shown without ratios.
    Fjall,
}

impl Engine {
    /// All engines, in the order of the columns.
    pub const ALL: [Engine; 3] = [Engine::Clockwise, Engine::Rocksdb, Engine::Fjall];

    /// The name in tables and on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Engine::Clockwise => "clockwise",
            Engine::Rocksdb => "rocksdb",
            Engine::Fjall => "fjall",
        }
    }

    /// Whether the program was compiled with it.
    pub fn is_linked(self) -> bool {
        match self {
            Engine::Clockwise => true,
            Engine::Rocksdb => cfg!(rocksdb),
            Engine::Fjall => cfg!(feature = "fjall"),
        }
    }
}

/// Gets of cold keys, each followed by a put if requested.
pub struct Cold<'a> {
    /// The numbers of the keys.
    pub numbers: &'a [u64],
    /// How many keys are read concurrently.
    pub in_flight: usize,
    /// If set, a put follows each get, with a value of this many bytes.
    pub then_put: Option<usize>,
}

/// Durable puts. Each one counts only once it would survive a power cut.
pub struct Durable {
    /// Keys are drawn from the numbers below this one.
    pub keys: u64,
    /// Bytes of a value.
    pub value_bytes: usize,
    /// Number of threads.
    pub drivers: usize,
    /// Puts in flight for each thread.
    pub in_flight: usize,
    /// When to stop.
    pub until: Instant,
}

/// An open engine. It must not be used after an error.
pub trait Store: Sized {
    /// Opens a folder. Creates it if it does not exist.
    fn open(folder: &Path, setup: &Setup) -> Result<Self>;

    /// Puts one key, independently of other puts.
    fn put(&mut self, key: &Key, value: &[u8]) -> Result<()>;

    /// Puts several keys, which may reach the log together.
    fn put_together(&mut self, numbers: &[u64], values: &mut Values) -> Result<()>;

    /// The length of a key's value.
    fn get(&mut self, key: &Key) -> Result<Option<usize>>;

    /// Reads cold keys. Returns how many of them exist.
    fn cold(&mut self, work: &Cold<'_>) -> Result<u64>;

    /// The number of threads, and of puts in flight for each thread, when every put is a separate call.
    fn spread(drivers: usize, in_flight: usize) -> (usize, usize) {
        (drivers * in_flight, 1)
    }

    /// Puts keys durably. Returns the number of puts.
    fn durable(&mut self, work: &Durable) -> Result<u64>;

    /// Reads all entries in the engine's order. Returns their number.
    fn scan_all(&mut self) -> Result<u64>;

    /// Reads up to `most` entries in the engine's order, from a key on. Returns their number.
    fn scan_from(&mut self, from: &Key, most: u64) -> Result<u64>;

    /// Waits until all puts are in the log's file and no background work is left.
    fn settle(&mut self) -> Result<()>;

    /// Writes everything to tables and settles.
    fn flush(&mut self) -> Result<()>;

    /// Closes the engine cleanly.
    fn close(self) -> Result<()>;
}
