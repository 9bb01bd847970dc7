//! Warms Cassandra up. Until the JIT compiler is done with a kind of request, that request costs up to five times as much.
//!
//! At the top rate the compiler hardly gets a core. So its threads get a higher priority, and while it has a backlog, runs at a lower rate
//! come in between.

use crate::{
    load::{Faults, Load, Stretch},
    system::{COMPILER_THREADS, System},
};
use anyhow::Result;
use harness::process::{prefer_threads, sum_by_prefix};
use std::time::{Duration, Instant};

/// Three runs agree if the highest cost is at most this multiple of the lowest.
const AGREEMENT: f64 = 1.1;
/// If the compiler of a node runs or waits for a core for a larger share of the time, it has a backlog. Code then still
/// gets faster, even if three runs agree.
const BUSY_SHARE: f64 = 0.25;
/// The lower rate as a share of the top rate, and the most runs in a row at that rate.
const LOWER_RATE: f64 = 0.3;
const LOWER_RATE_RUNS: u32 = 3;
/// The threads that flush and merge. They run now and then, so runs would not agree with them.
const TABLE_THREADS: [&str; 3] = ["MemtableFlush", "PerDiskMemtable", "CompactionExec"];

/// What a run has cost.
#[derive(Clone, Copy)]
struct Cost {
    /// CPU for an operation, without compiler, flushes and merges.
    us: f64,
    /// The share of the time in which the compiler of a node had work.
    compiler_busy: f64,
}

/// Repeats runs of this length until the cost is steady. False if that takes more than half of the time in `left`:
/// the later rows need some too.
pub fn until_steady(
    system: &System,
    load: &mut Load,
    length: Duration,
    left: &mut Duration,
    faults: &mut Faults,
) -> Result<bool> {
    if !system.server_pids().into_iter().all(|pid| prefer_threads(pid, &COMPILER_THREADS)) {
        eprintln!(
            "    the compiler threads keep their priority, which only root may raise: the warm-up takes longer"
        );
    }
    let (began, mut costs) = (Instant::now(), Vec::new());
    let deadline = began + *left / 2;
    while !is_steady(&costs) && (costs.len() < 3 || Instant::now() < deadline) {
        let (top, mut cost) = run(system, faults, "top rate", || load.closed_and_drained(length))?;
        costs.push(cost);
        let batches_per_s = top.latency.count() as f64 / top.wall.as_secs_f64() * LOWER_RATE;
        for _ in 0..LOWER_RATE_RUNS {
            if !is_steady(&costs) && cost.compiler_busy > 2.0 * BUSY_SHARE && Instant::now() < deadline {
                (_, cost) = run(system, faults, "lower rate", || load.open(batches_per_s, length))?;
            }
        }
    }
    *left = left.saturating_sub(began.elapsed());
    Ok(is_steady(&costs))
}

fn run(
    system: &System,
    faults: &mut Faults,
    name: &str,
    drive: impl FnOnce() -> Result<Stretch>,
) -> Result<(Stretch, Cost)> {
    let before = system.usage();
    let stretch = drive()?;
    let usage = system.usage().since(&before);
    faults.add(&stretch.faults);
    let compiler_s = sum_by_prefix(&usage.threads, &COMPILER_THREADS);
    let requests_s = usage.total_s() - compiler_s - sum_by_prefix(&usage.threads, &TABLE_THREADS);
    let busy_s = compiler_s + sum_by_prefix(&usage.waited, &COMPILER_THREADS);
    let cost = Cost {
        us: requests_s * 1e6 / stretch.operations as f64,
        compiler_busy: busy_s / stretch.wall.as_secs_f64() / system.server_pids().len() as f64,
    };
    eprintln!(
        "    warming up at the {name}: {:.0} us, {:.0} op/s; compiler busy {:.0} %, {compiler_s:.1} s of CPU",
        cost.us,
        stretch.per_s(),
        cost.compiler_busy * 100.0
    );
    Ok((stretch, cost))
}

fn is_steady(costs: &[Cost]) -> bool {
    let Some(last) = costs.last_chunk::<3>() else { return false };
    last.iter().all(|one| last.iter().all(|other| one.us <= other.us * AGREEMENT))
        && last.iter().map(|cost| cost.compiler_busy).sum::<f64>() <= 3.0 * BUSY_SHARE
}

#[cfg(test)]
mod tests {
    use super::{Cost, is_steady};

    #[test]
    fn three_runs_must_agree_and_the_compiler_must_be_done() {
        let steady = |us: &[f64], compiler_busy| {
            is_steady(&Vec::from_iter(us.iter().map(|&us| Cost { us, compiler_busy })))
        };
        assert!(steady(&[575.0, 122.0, 114.0, 117.0], 0.1));
        assert!(!steady(&[114.0, 117.0], 0.1));
        assert!(!steady(&[178.0, 128.0, 117.0], 0.1));
        assert!(!steady(&[330.0, 320.0, 315.0], 0.9));
    }
}
