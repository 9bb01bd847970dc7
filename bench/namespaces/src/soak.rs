//! Four applications at a constant rate. Nothing may fail, and nothing may keep growing.

use crate::{
    cluster::{NamespaceCluster, SERVERS},
    plot,
    workloads::{self, CacheUser, Workload},
};
use anyhow::{Context, Result};
use clap::{Args, value_parser};
use harness::{client::Client, launcher::succeed, stats::Histogram};
use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

const NAMESPACES: [&str; 4] = ["cache", "sessions", "jobs", "stream"];
/// The run has so many periods, each with one point in the plot. Backup and outage are outside the quarters that are compared.
const PERIODS: usize = 120;
const BACKUP: usize = 20;
const SECOND_QUARTER: Range<usize> = 30..60;
const OUTAGE: Range<usize> = 61..81;
const LAST_QUARTER: Range<usize> = 90..120;
const MOST_GROWTH: f64 = 1.25;
/// From the server's return until the last quarter, each step takes less than this.
const RETURN_WAIT: Duration = Duration::from_secs(1);
const CACHE_KEYS: usize = 20_000;
/// An application gives up after so many errors.
const ERRORS: usize = 10;

#[derive(Args)]
pub struct SoakOptions {
    /// Seconds of load. One server is down for a sixth of them
    #[arg(long, value_name = "S", default_value_t = 3_600, value_parser = value_parser!(u64).range(30..=86_400))]
    duration: u64,
    /// Steps a second of each application
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = value_parser!(u64).range(4..=5_000))]
    rate: u64,
    /// Write the plot to this file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
}

/// Returns the missed targets.
pub fn run(program: &Path, options: &SoakOptions) -> Result<Vec<String>> {
    let &SoakOptions { duration, rate, .. } = options;
    let (mut cluster, mut user) =
        (NamespaceCluster::start(program, &NAMESPACES)?, CacheUser::new(CACHE_KEYS, 1_000));
    cluster.limit("cache", CACHE_KEYS * user.key_bytes(), "allkeys-lru")?;
    user.write(&mut cluster.connect(0, 0)?, (0..CACHE_KEYS).rev(), 100)?;
    // All reach their final size within the first quarter.
    let workloads: [Workload; 4] = [
        Box::new(move |client, _| user.read(client, 4)),
        workloads::sessions(duration / 30),
        workloads::jobs(rate * duration / 60),
        workloads::stream(rate * duration / 12),
    ];
    let (failing, began, mut threads) = (cluster.proposer(0)?, Instant::now(), Vec::new());
    for (namespace, workload) in workloads.into_iter().enumerate() {
        let client = cluster.connect((failing + 1 + namespace % 2) % SERVERS, namespace)?;
        threads.push(thread::spawn(move || drive(workload, client, began, (rate, duration))));
    }
    let (mut panels, mut missed) = (watch(&mut cluster, failing, began, duration)?, Vec::new());
    let mean = |values: &[f64]| values.iter().sum::<f64>() / values.len() as f64;
    let mut quarters =
        Vec::from_iter(panels.iter().map(|(_, it)| [SECOND_QUARTER, LAST_QUARTER].map(|at| mean(&it[at]))));
    for (name, thread) in NAMESPACES.iter().zip(threads) {
        let (periods, errors) = thread.join().expect("a client does not panic");
        println!(
            "{name}: {} steps, {} errors",
            periods.iter().map(Histogram::count).sum::<u64>(),
            errors.len()
        );
        missed.extend(errors.iter().map(|error| format!("{name}: {error}")));
        let longest =
            periods[OUTAGE.end..LAST_QUARTER.start].iter().map(Histogram::max).max().unwrap_or_default();
        let text = format!("{name}: the longest step after the return took {} ms", longest.as_millis());
        println!("{text}");
        missed.extend((longest >= RETURN_WAIT).then_some(text));
        panels.push((format!("p99 of {name} in ms"), periods.chunks(1).map(p99_ms).collect()));
        quarters.push([SECOND_QUARTER, LAST_QUARTER].map(|at| p99_ms(&periods[at])));
    }
    for ((title, _), [second, last]) in panels.iter().zip(quarters) {
        let text = format!(
            "{title}: {second:.1} in the second quarter, {last:.1} in the last ({:.2} times)",
            last / second
        );
        println!("{text}");
        missed.extend((last > MOST_GROWTH * second).then_some(text));
    }
    if let Some(path) = &options.plot {
        let svg =
            plot::svg(&panels, &[("backup", BACKUP..BACKUP + 1), ("one server down", OUTAGE)], duration);
        fs::write(path, svg).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(missed)
}

fn p99_ms(periods: &[Histogram]) -> f64 {
    let mut all = Histogram::default();
    periods.iter().for_each(|period| all.add(period));
    all.quantile_us(0.99) / 1e3
}

fn sleep_until(instant: Instant) {
    thread::sleep(instant.saturating_duration_since(Instant::now()));
}

/// Returns the latencies of each period, and the errors. Latency counts from the instant at which a step was due.
fn drive(
    mut workload: Workload,
    mut client: Client,
    began: Instant,
    (rate, duration): (u64, u64),
) -> (Vec<Histogram>, Vec<String>) {
    let (mut periods, mut errors) = (vec![Histogram::default(); PERIODS], Vec::new());
    for step in 0..rate * duration {
        let due = began + Duration::from_secs_f64(step as f64 / rate as f64);
        sleep_until(due);
        errors.extend(
            workload(&mut client, step).err().map(|error| format!("after {} s: {error:#}", step / rate)),
        );
        periods[step as usize * PERIODS / (rate * duration) as usize].record(due.elapsed());
        if errors.len() == ERRORS {
            break;
        }
    }
    (periods, errors)
}

/// Makes the backup and the outage. Returns memory and disk space at the end of each period.
fn watch(
    cluster: &mut NamespaceCluster,
    failing: usize,
    began: Instant,
    duration: u64,
) -> Result<Vec<(String, Vec<f64>)>> {
    let start_of = |period: usize| began + Duration::from_secs(duration) * period as u32 / PERIODS as u32;
    let (mut command, due) =
        (cluster.command((failing + 1) % SERVERS, &["backup", "--to", "backups"]), start_of(BACKUP));
    let backup = thread::spawn(move || {
        sleep_until(due);
        succeed(&mut command)
    });
    let (mut memory, mut disk) = (Vec::new(), Vec::new());
    for period in 0..PERIODS {
        if period == OUTAGE.start {
            cluster.kill(failing)?;
        } else if period == OUTAGE.end {
            cluster.spawn(failing)?;
        }
        sleep_until(start_of(period + 1));
        memory.push(cluster.memory_bytes()? as f64 / f64::from(1 << 20));
        disk.push(cluster.disk_bytes() as f64 / f64::from(1 << 20));
    }
    backup.join().expect("the backup does not panic")?;
    Ok(vec![
        ("Memory of the largest server in MiB".to_owned(), memory),
        ("Disk of the largest server in MiB".to_owned(), disk),
    ])
}
