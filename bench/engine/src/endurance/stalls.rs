//! Puts at a steady rate, beside hot reads and the other work that a server gives its engine. No step should take long.

use super::{
    EngineOptions, mib,
    shard::{GetResult, Shard},
    steps::{LONGEST_CPU, Steps},
};
use crate::load::{KEY_BYTES, Values, mixed};
use anyhow::{Result, ensure};
use clap::Args;
use clockwise_core::records::storage::Loaded;
use harness::{machine, output::remove_folder, stats::Histogram};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// The most puts between two turns of the loop, and the most reads: as many as a few clients send.
const BURST: u64 = 64;
/// The longest wait for messages in a turn.
const TURN: Duration = Duration::from_millis(1);
/// One read in this many is of any key instead of a hot one.
const COLD_EVERY: u64 = 50;
/// The most lookups that wait for the disk concurrently.
const COLD_IN_FLIGHT: usize = 64;
/// The blocks of the hot keys take at most one part in this many of the cache.
const HOT_PART: u64 = 2;
/// Bytes that a block takes in the cache, with its overhead.
const BLOCK_COST_BYTES: u64 = 4096 + 512;
/// A put is late if it is done this long after it was due.
const LATE: Duration = Duration::from_millis(20);
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
const DROP_INTERVAL: Duration = Duration::from_secs(5);
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(15);

/// Runs a steady load and lists what holds the shard's thread up. The goal is that no step takes over 5 ms of its CPU time
#[derive(Args)]
pub struct Stalls {
    #[command(flatten)]
    engine: EngineOptions,
    /// Rounds; later ones go on with the data of the earlier
    #[arg(long, default_value_t = 3)]
    rounds: u64,
    /// Length of a round
    #[arg(long, default_value_t = 60.0)]
    seconds: f64,
    /// Puts by the clock, in 10^6 bytes of keys and values a second
    #[arg(long, default_value_t = 20.0)]
    megabytes_per_second: f64,
    /// Bytes of a value
    #[arg(long, default_value_t = 1_000)]
    value_bytes: usize,
}

/// Something that happens at regular intervals.
struct Every {
    interval: Duration,
    next: Duration,
}

impl Every {
    fn new(interval: Duration) -> Every {
        Every { interval, next: interval }
    }

    fn is_due(&mut self, now: Duration) -> bool {
        let due = now >= self.next;
        if due {
            self.next = now.saturating_add(self.interval);
        }
        due
    }
}

/// Counts of a round.
#[derive(Default)]
struct Counts {
    puts: u64,
    refused: u64,
    hits: u64,
    misses: u64,
    cold: u64,
    /// The time from when a put was due until it was done.
    delay: Histogram,
    late: u64,
    paused: Duration,
}

/// The existing keys have the numbers below `next`. Those below `hot` are the hot ones.
struct Keys {
    hot: u64,
    next: u64,
    seed: u64,
}

impl Keys {
    fn random(&mut self) -> u64 {
        self.seed += 1;
        mixed(self.seed)
    }

    /// The number of the next key to put. About every second put is of a new key.
    fn next_put(&mut self) -> u64 {
        let random = self.random();
        if random & 1 == 0 { self.next } else { (random >> 1) % self.next }
    }

    fn put(&mut self, number: u64) {
        self.next = self.next.max(number + 1);
    }

    fn next_get(&mut self, cold: bool) -> u64 {
        self.random() % if cold { self.next } else { self.hot }
    }
}

impl Stalls {
    /// Runs the measurement.
    pub fn run(&self) -> Result<()> {
        ensure!(self.value_bytes > 0 && self.megabytes_per_second > 0.0, "there is nothing to put");
        let folder = self.engine.fresh_folder("stalls")?;
        let hot = (self.engine.options().cache_bytes as u64 / HOT_PART / BLOCK_COST_BYTES).max(1);
        let mut keys = Keys { hot, next: 0, seed: 0 };
        let (rounds, mut met, mut longest) = (self.rounds.max(1), 0, Duration::ZERO);
        for round in 0..rounds {
            let steps = self.round(&folder, round, &mut keys)?;
            println!("{}", steps.to_markdown());
            met += u64::from(steps.too_long() == 0);
            longest = longest.max(steps.longest_cpu());
        }
        remove_folder(&folder)?;
        let word = if met == rounds { "met" } else { "missed" };
        println!(
            "no step over {LONGEST_CPU:?} of CPU on the shard's thread: {word}, in {met} of {rounds} rounds; the longest took {longest:.2?}"
        );
        Ok(())
    }

    fn round(&self, folder: &Path, round: u64, keys: &mut Keys) -> Result<Steps> {
        let mut shard = Shard::open(folder, self.engine.options())?;
        let mut values = Values::new(self.value_bytes);
        // All hot keys must exist before the load starts.
        while keys.next < keys.hot {
            if shard.put(keys.next, values.of(keys.next))? {
                keys.next += 1;
            }
            if keys.next.is_multiple_of(BURST) {
                shard.turn(Duration::ZERO)?;
            }
        }
        shard.settle()?;
        let mut counts = Counts::default();
        let began = Instant::now();
        self.drive(&mut shard, keys, &mut values, &mut counts)?;
        let seconds = began.elapsed().as_secs_f64();
        let stats = shard.stats();
        let steps = shard.close()?;
        let entry_bytes = (self.value_bytes + KEY_BYTES) as f64;
        let rate = counts.puts as f64 * entry_bytes / seconds / 1e6;
        println!(
            "\nround {}: {rate:.1} MB/s of puts, half of them new keys; {} reads from memory ({} absent), {} from the \
             disk; {} flushes, {} merges, {} MiB of tables in {}; load average {:.1}\n\
             puts after they were due: p50 {:.1?}, p99 {:.1?}, p99.99 {:.1?}, most {:.1?}; {} over {LATE:?}; \
             slowed down for {:.1?}, {} turns refused\n",
            round + 1,
            counts.hits + counts.misses,
            counts.misses,
            counts.cold,
            stats.flushes,
            stats.compactions,
            mib(stats.table_bytes),
            stats.tables,
            machine::load_average(),
            counts.delay.quantile(0.5),
            counts.delay.quantile(0.99),
            counts.delay.quantile(0.9999),
            counts.delay.max(),
            counts.late,
            counts.paused,
            counts.refused,
        );
        Ok(steps)
    }

    fn drive(
        &self,
        shard: &mut Shard,
        keys: &mut Keys,
        values: &mut Values,
        counts: &mut Counts,
    ) -> Result<()> {
        let per_put = (self.value_bytes + KEY_BYTES) as f64 / (self.megabytes_per_second * 1e6);
        let (mut scans, mut drops) = (Every::new(SCAN_INTERVAL), Every::new(DROP_INTERVAL));
        let mut checkpoints = Every::new(CHECKPOINT_INTERVAL);
        let (began, mut resume, mut pending) = (Instant::now(), Duration::ZERO, 0);
        loop {
            let now = began.elapsed();
            if now.as_secs_f64() >= self.seconds {
                return Ok(());
            }
            if now >= resume {
                let due = ((now.as_secs_f64() / per_put) as u64).saturating_sub(counts.puts);
                for _ in 0..due.min(BURST) {
                    let number = keys.next_put();
                    if !shard.put(number, values.of(number))? {
                        counts.refused += 1;
                        break;
                    }
                    keys.put(number);
                    counts.puts += 1;
                    let delay =
                        began.elapsed().saturating_sub(Duration::from_secs_f64(counts.puts as f64 * per_put));
                    counts.late += u64::from(delay > LATE);
                    counts.delay.record(delay);
                }
                let pause = shard.pause();
                resume = now + pause;
                counts.paused += pause;
            }
            let reads = counts.hits + counts.misses + counts.cold;
            let due = ((now.as_secs_f64() / per_put) as u64).saturating_sub(reads);
            for read in 0..due.min(BURST) {
                let cold = (reads + read).is_multiple_of(COLD_EVERY) && pending < COLD_IN_FLIGHT;
                match shard.get(keys.next_get(cold)) {
                    GetResult::Hit => counts.hits += 1,
                    GetResult::Miss => counts.misses += 1,
                    GetResult::Pending => {
                        counts.cold += 1;
                        pending += 1;
                    }
                }
            }
            if scans.is_due(now) {
                shard.scan(keys.random())?;
            }
            if drops.is_due(now) {
                let number = keys.random();
                shard.drop_slot(number);
            }
            if checkpoints.is_due(now) {
                shard.checkpoint();
            }
            let behind = (began.elapsed().as_secs_f64() / per_put) as u64 > counts.puts + BURST;
            shard.turn(if behind && resume <= now { Duration::ZERO } else { TURN })?;
            for loaded in shard.loaded.drain(..).filter_map(Loaded::into_record) {
                pending -= 1;
                ensure!(loaded.result.is_ok(), "a lookup failed: {:?}", loaded.result);
            }
        }
    }
}
