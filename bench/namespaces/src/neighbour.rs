//! The latency of one namespace while another one on the same shard does large work.

use crate::{
    cluster::NamespaceCluster,
    workloads::{CacheUser, letters},
};
use anyhow::{Result, ensure};
use clap::{Args, builder::RangedU64ValueParser};
use fastrand::Rng;
use harness::{client::Client, stats::Histogram};
use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// By how many times the p99 may rise.
const MOST_GROWTH: f64 = 5.0;
/// The neighbour sends a command so often.
const INTERVAL: Duration = Duration::from_millis(10);
/// The least time of a phase. Space returns in the background meanwhile.
const PHASE: Duration = Duration::from_secs(15);
const STREAM_ENTRIES: usize = 140_000;

#[derive(Args)]
pub struct NeighbourOptions {
    /// Keys of the large namespace
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = RangedU64ValueParser::<usize>::from(1_000..=10_000_000))]
    keys: usize,
}

/// Returns the missed targets.
pub fn run(program: &Path, &NeighbourOptions { keys }: &NeighbourOptions) -> Result<Vec<String>> {
    let cluster = NamespaceCluster::with_flags(program, &["large", "small"], &["--shards=1"])?;
    let server = cluster.proposer(0)?;
    let (mut large, mut small, mut rng) =
        (cluster.connect(server, 0)?, cluster.connect(server, 1)?, Rng::with_seed(1));
    CacheUser::new(0, 100).write(&mut large, 0..keys, 1_000)?;
    for _ in 0..STREAM_ENTRIES / 100 {
        large.pipeline(&Vec::from_iter(
            (0..100).map(|_| format!("XADD events * data {}", letters(&mut rng, 1_000))),
        ))?;
    }
    // The merges after the load would raise the usual latency.
    thread::sleep(PHASE);
    let (usual_ms, mut missed) = (p99_ms_beside(&mut small, || Ok(()))?.0, Vec::new());
    println!("usual p99: {usual_ms:.2} ms");
    for command in ["SCAN", "KEYS *0000", "XTRIM events MAXLEN 10", "FLUSHALL"] {
        let (ms, took) = p99_ms_beside(&mut small, || match &Vec::from_iter(command.split(' '))[..] {
            ["SCAN"] => scan(&mut large, keys),
            words @ ["KEYS", _] => large.list(words).map(drop),
            words => large.must(words).map(drop),
        })?;
        let text = format!("beside {command} ({took:.1?}): {ms:.2} ms, {:.1} times", ms / usual_ms);
        println!("{text}");
        missed.extend((ms > MOST_GROWTH * usual_ms).then_some(text));
    }
    Ok(missed)
}

fn scan(client: &mut Client, keys: usize) -> Result<()> {
    let (mut cursor, mut found) = ("0".to_owned(), 0);
    loop {
        let mut page = client.list(&["SCAN", &cursor, "COUNT", "1000"])?;
        (cursor, found) = (page.swap_remove(0), found + page.len());
        if cursor == "0" {
            ensure!(found >= keys, "the scan has found only {found} keys");
            return Ok(());
        }
    }
}

/// Also returns the time of the work. Latency counts from the instant at which a command was due.
fn p99_ms_beside(client: &mut Client, work: impl FnOnce() -> Result<()> + Send) -> Result<(f64, Duration)> {
    let (began, mut latencies) = (Instant::now(), Histogram::default());
    thread::scope(|scope| {
        let (worker, mut due) = (scope.spawn(|| work().map(|()| began.elapsed())), began);
        while !worker.is_finished() || due < began + PHASE {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.must(&["INCR", "count"])?;
            latencies.record(due.elapsed());
            due += INTERVAL;
        }
        Ok((latencies.quantile_us(0.99) / 1e3, worker.join().expect("the work does not panic")?))
    })
}
