//! The command line.

use clap::{Args, Parser, ValueEnum, value_parser};
use std::path::PathBuf;

/// Measures how three servers of this machine recover. Exits with 1 if a request fails or a server exceeds its memory.
/// Goals for speed are only reported.
#[derive(Parser)]
#[command(name = "recovery-bench", version)]
pub struct Options {
    /// The clockwise binary [default: ../../target/release/clockwise, built first]
    #[arg(long, value_name = "PATH")]
    pub clockwise: Option<PathBuf>,
    /// Sharded keys. `return` and `lost-disk` also run with a tenth of all keys
    #[arg(long, value_name = "N", default_value_t = 2_000_000, value_parser = value_parser!(u64).range(100..1 << 32))]
    pub keys: u64,
    /// Keys of the namespace [default: 15 % of --keys]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(10..1 << 32))]
    pub namespace_keys: Option<u64>,
    /// Shards of each server
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u8).range(1..=16))]
    pub shards: u8,
    /// Leave out the run with a tenth of the keys
    #[arg(long)]
    pub one_size: bool,
    /// What is measured. The order is fixed
    #[arg(long, value_delimiter = ',', default_value = "return,lost-disk,rebuild,restart,join,move")]
    pub phases: Vec<Phase>,
    /// SETs a second in each keyspace, in `return` and `lost-disk`
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(25..))]
    pub rate: u32,
    /// Seconds before the first fault
    #[arg(long, value_name = "S", default_value_t = 20, value_parser = value_parser!(u64).range(1..=86_400))]
    pub healthy: u64,
    /// Seconds for which the server is down
    #[arg(long, value_name = "S", default_value_t = 60, value_parser = value_parser!(u64).range(1..=86_400))]
    pub down: u64,
    /// Seconds that are measured after its return, unless catching up takes longer
    #[arg(long, value_name = "S", default_value_t = 40, value_parser = value_parser!(u64).range(1..=86_400))]
    pub after: u64,
    /// Most seconds for catching up and for each copy. A rate counts what was copied until then
    #[arg(long, value_name = "S", default_value_t = 120, value_parser = value_parser!(u64).range(1..=86_400))]
    pub copy_limit: u64,
    /// Write the latency over time, with all keys, to this SVG file
    #[arg(long, value_name = "FILE")]
    pub plot: Option<PathBuf>,
    #[command(flatten)]
    pub endurance: EnduranceOptions,
}

impl Options {
    pub fn shards_flag(&self) -> String {
        format!("--shards={}", self.shards)
    }

    pub fn namespaced_keys(&self) -> u64 {
        self.namespace_keys.unwrap_or(self.keys * 15 / 100)
    }
}

#[derive(Args)]
#[command(next_help_heading = "Endurance")]
pub struct EnduranceOptions {
    /// Instead of the phases: reads, overwrites, expiry and deletes for so long, with a backup, a restart and a join
    #[arg(long = "endure", value_name = "MINUTES", value_parser = value_parser!(u32).range(4..=1_440))]
    pub minutes: Option<u32>,
    /// One server instead of three, without the restart and the join
    #[arg(long, requires = "minutes")]
    pub alone: bool,
    /// Leave out the backup and the restart
    #[arg(long, conflicts_with = "alone")]
    pub only_join: bool,
    /// Keep the server's data in this folder. If the folder has data of an earlier run, no keys are loaded
    #[arg(long, value_name = "DIR", requires = "alone")]
    pub keep: Option<PathBuf>,
    /// Load the sharded keys in the order in which they are stored, which is faster
    #[arg(long, requires = "minutes")]
    pub sorted: bool,
    /// Bytes of a value
    #[arg(long, value_name = "BYTES", default_value_t = 1_000, requires = "minutes", value_parser = value_parser!(u16).range(1..))]
    pub value: u16,
    /// The share of each table that may stay in the page cache
    #[arg(long, value_name = "PERCENT", default_value_t = 10, requires = "minutes", value_parser = value_parser!(u64).range(..=100))]
    pub cached: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Phase {
    /// The namespace's master is killed, and returns
    Return,
    /// It loses its disk under the same load
    LostDisk,
    /// It loses its disk beside a light load
    Rebuild,
    /// All servers restart in turn, under half of the top load
    Restart,
    /// A fourth server joins beside a light load
    Join,
    /// The namespace gets one new owner beside a light load
    Move,
}

impl Phase {
    pub fn name(self) -> String {
        self.to_possible_value().expect("no phase is hidden").get_name().to_owned()
    }
}
