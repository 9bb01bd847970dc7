//! Memory and CPU of idle servers.

use super::Bench;
use crate::{
    report::Goal,
    system::{Durability, Setup},
};
use anyhow::Result;
use harness::process;
use serde_json::json;
use std::{thread, time::Duration};

/// Idle time before memory is read.
const IDLE: Duration = Duration::from_secs(10);
/// The most memory that a server may take.
const BOUND_MIB: f64 = 64.0;
/// The share of a core that three servers may take, in percent.
const BOUND_PERCENT: f64 = 0.5;
/// Servers that have just started still compare their clocks and their data.
const STARTED: Duration = Duration::from_secs(5);

/// Starts three servers, waits and reads their memory.
pub fn idle(bench: &mut Bench) -> Result<()> {
    let setup = Setup::Clockwise(Durability::Sync);
    if !bench.has(setup) {
        return Ok(());
    }
    let system = bench.start(setup)?;
    thread::sleep(STARTED);
    let before = process::usage(&system.server_pids());
    thread::sleep(IDLE);
    // The times of threads are exact. Those of processes are in ticks, which are too coarse here.
    let threads = process::usage(&system.server_pids()).since(&before).threads;
    let cpu = threads.values().sum::<f64>() / IDLE.as_secs_f64();
    let resident = system.resident_mib()?;
    let most = resident.iter().copied().fold(0.0, f64::max);
    eprintln!("  idle servers: {resident:.1?} MiB resident, {:.2} % of a core together", cpu * 100.0);
    bench
        .note("idle", json!({ "resident_mib": resident, "cores_of_all_servers": cpu, "threads_s": threads }));
    let name = "memory of an idle server in MiB".to_owned();
    bench.report.goals.push(Goal { name, value: most, bound: BOUND_MIB, at_least: false });
    let name = "CPU of three idle servers in % of a core".to_owned();
    bench.report.goals.push(Goal { name, value: cpu * 100.0, bound: BOUND_PERCENT, at_least: false });
    Ok(())
}
