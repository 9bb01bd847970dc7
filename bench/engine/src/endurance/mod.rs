//! Longer tests of the Clockwise engine alone: pauses of the shard's thread under a steady load (`stalls`),
//! and whether memory stays flat while much is written (`soak`).

use anyhow::Result;
use clap::Args;
use clockwise_store::Options;
use harness::output;
use std::path::PathBuf;

mod shard;
mod soak;
mod stalls;
mod steps;

pub use soak::Soak;
pub use stalls::Stalls;

/// Where the data goes and how much memory the engine has.
#[derive(Args)]
pub struct EngineOptions {
    /// Folder for the engine's data; its disk is what is measured [default: target]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Memory for memtables; writes are refused at half more. The server's default
    #[arg(long, value_name = "MIB", default_value_t = 128)]
    memtable_mib: usize,
    /// Memory for indexes, filters and the cache. The server's default
    #[arg(long, value_name = "MIB", default_value_t = 128)]
    cache_mib: usize,
}

impl EngineOptions {
    /// Creates an empty folder that belongs to this program.
    fn fresh_folder(&self, name: &str) -> Result<PathBuf> {
        output::fresh_folder(self.data.as_deref(), &format!("engine-bench-{name}"))
    }

    /// The server's settings, with this much memory.
    fn options(&self) -> Options {
        Options {
            memtable_bytes: self.memtable_mib << 20,
            cache_bytes: self.cache_mib << 20,
            reserve_bytes: 64 << 20,
            reserve_percent: 0,
            ..Options::default()
        }
    }
}

fn mib(bytes: u64) -> u64 {
    bytes >> 20
}
