//! Writes much data and checks that memory does not grow with it.

use super::{
    EngineOptions, mib,
    shard::{GetResult, Shard},
    steps::LONGEST_CPU,
};
use crate::load::{KEY_BYTES, Values, mixed};
use anyhow::{Result, ensure};
use clap::Args;
use clockwise_core::records::storage::Loaded;
use harness::{output::remove_folder, process};
use rustix::fs::statvfs;
use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// Bytes of keys and values to put, if the disk has space for them.
const MOST_BYTES: u64 = 50_000_000_000;
/// One put in this many overwrites an existing key.
const OVERWRITE_EVERY: u64 = 4;
/// There is one read for this many puts.
const READ_EVERY: u64 = 8;
/// Puts between two turns of the loop.
const BURST: u64 = 64;
/// The most lookups that wait for the disk concurrently.
const IN_FLIGHT: usize = 64;
/// At first memory may grow: while the first tenth of the data is put, or this many times the size of the memory if
/// that is more, but never longer than for half of the data.
const GROWN_AFTER: u64 = 8;
/// Afterwards memory may exceed its first peak by this percentage plus [`GROWTH_BYTES`].
const GROWTH_PERCENT: u64 = 10;
/// See [`GROWTH_PERCENT`].
const GROWTH_BYTES: u64 = 32 << 20;
/// Time between two measurements of the memory.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Measurements of the memory for each printed line.
const SAMPLES_PER_LINE: u64 = 10;
/// How long a writer waits after a refusal.
const WAIT: Duration = Duration::from_millis(2);

/// Writes for long and fails if memory does not stay flat after the first tenth (of a short run: after eight times the
/// memory was put). The cache gives up what filters and indexes need
#[derive(Args)]
pub struct Soak {
    #[command(flatten)]
    engine: EngineOptions,
    /// Keys and values to put, in 10^9 bytes [default: 50, or half of what the disk has free]
    #[arg(long)]
    gigabytes: Option<f64>,
    /// Bytes of a value
    #[arg(long, default_value_t = 1_000)]
    value_bytes: usize,
}

/// The measurements so far.
struct MemorySamples {
    began: Instant,
    sampled_at: Instant,
    count: u64,
    /// How many bytes had been put when the last line was printed, and when that was.
    last_line: (u64, Instant),
    /// Memory may grow until this many bytes are put.
    growing: u64,
    /// The highest resident memory until then, in bytes.
    first: u64,
    /// The highest resident memory afterwards, in bytes.
    later: u64,
}

impl Soak {
    /// Runs the measurement.
    pub fn run(&self) -> Result<()> {
        ensure!(self.value_bytes > 0, "values have bytes");
        let folder = self.engine.fresh_folder("soak")?;
        let goal = match self.gigabytes {
            Some(gigabytes) => (gigabytes * 1e9) as u64,
            None => MOST_BYTES.min(free_bytes(&folder)? / 2),
        };
        let mut shard = Shard::open(&folder, self.engine.options())?;
        println!(
            "{} MB of {} B with their keys\n\n\
             | s | GB | MB/s | RSS MiB | memtables | cache | indexes | tables | MiB of them | written / put |\n\
             |--:|--:|--:|--:|--:|--:|--:|--:|--:|--:|",
            goal / 1_000_000,
            self.value_bytes
        );
        let options = self.engine.options();
        let memory = (options.memtable_bytes + options.cache_bytes) as u64;
        let mut samples = MemorySamples::new((goal / 10).max(memory * GROWN_AFTER).min(goal / 2));
        let keys = self.write(&mut shard, goal, &mut samples)?;
        shard.settle()?;
        samples.sample(&mut shard, goal, true)?;
        let limit = samples.first + samples.first * GROWTH_PERCENT / 100 + GROWTH_BYTES;
        let (first, later) = (samples.first, samples.later);
        let seconds = samples.began.elapsed().as_secs_f64();
        let steps = shard.close()?;
        println!("\n{} keys, {:.1} MB/s\n\n{}", keys, goal as f64 / 1e6 / seconds, steps.to_markdown());
        remove_folder(&folder)?;
        println!("{} steps took over {LONGEST_CPU:?} of CPU on the shard's thread", steps.too_long());
        let word = if later <= limit { "met" } else { "missed" };
        println!(
            "memory stays flat: {word}; {} MiB in the first {:.1} GB, {} MiB later, {} allowed",
            mib(first),
            samples.growing as f64 / 1e9,
            mib(later),
            mib(limit)
        );
        ensure!(later <= limit, "memory grew");
        Ok(())
    }

    /// Writes until this many bytes are put. Returns the number of keys.
    fn write(&self, shard: &mut Shard, goal: u64, samples: &mut MemorySamples) -> Result<u64> {
        let entry_bytes = (self.value_bytes + KEY_BYTES) as u64;
        let mut values = Values::new(self.value_bytes);
        let (mut puts, mut keys, mut reads, mut pending) = (0, 0, 0, 0);
        while puts * entry_bytes < goal {
            for _ in 0..BURST {
                let random = mixed(puts);
                let overwrite = puts > 0 && random.is_multiple_of(OVERWRITE_EVERY);
                let number = if overwrite { mixed(random) % keys } else { keys };
                if !shard.put(number, values.of(number))? {
                    shard.turn(WAIT)?;
                    break;
                }
                puts += 1;
                keys = keys.max(number + 1);
                if puts.is_multiple_of(READ_EVERY) && pending < IN_FLIGHT {
                    reads += 1;
                    pending += usize::from(matches!(shard.get(mixed(reads) % keys), GetResult::Pending));
                }
            }
            shard.turn(Duration::ZERO)?;
            for loaded in shard.loaded.drain(..).filter_map(Loaded::into_record) {
                pending -= 1;
                ensure!(matches!(loaded.result, Ok(Some(_))), "a key is gone: {:?}", loaded.result);
            }
            let pause = shard.pause();
            if !pause.is_zero() {
                thread::sleep(pause);
            }
            if samples.sampled_at.elapsed() >= SAMPLE_INTERVAL {
                samples.sample(shard, puts * entry_bytes, false)?;
            }
        }
        Ok(keys)
    }
}

impl MemorySamples {
    fn new(growing: u64) -> MemorySamples {
        let now = Instant::now();
        MemorySamples {
            began: now,
            sampled_at: now,
            count: 0,
            last_line: (0, now),
            growing,
            first: 0,
            later: 0,
        }
    }

    /// Measures the memory. Prints a line now and then, or if `line` is set.
    fn sample(&mut self, shard: &mut Shard, put: u64, line: bool) -> Result<()> {
        let resident = process::status_bytes("self", "VmRSS")?;
        let peak = if put <= self.growing { &mut self.first } else { &mut self.later };
        *peak = resident.max(*peak);
        self.sampled_at = Instant::now();
        self.count += 1;
        if !line && !self.count.is_multiple_of(SAMPLES_PER_LINE) {
            return Ok(());
        }
        let stats = shard.stats();
        let rate = (put - self.last_line.0) as f64 / 1e6 / self.last_line.1.elapsed().as_secs_f64();
        self.last_line = (put, self.sampled_at);
        let amplification = process::field("/proc/self/io", "wchar")? as f64 / put.max(1) as f64;
        let seconds = self.began.elapsed().as_secs_f64();
        println!(
            "| {seconds:.0} | {:.1} | {rate:.0} | {} | {} | {} | {} | {} | {} | {amplification:.2} |",
            put as f64 / 1e9,
            mib(resident),
            mib(stats.active_bytes + stats.frozen_bytes),
            mib(stats.cache_bytes),
            mib(stats.index_bytes),
            stats.tables,
            mib(stats.table_bytes),
        );
        Ok(())
    }
}

fn free_bytes(folder: &Path) -> Result<u64> {
    let disk = statvfs(folder)?;
    Ok(disk.f_bavail * disk.f_frsize)
}
