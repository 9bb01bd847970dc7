//! `failover-bench`: the pause and the lost writes and jobs when a client's server fails, in Clockwise and in Redis with Sentinel.
//!
//! `docs/performance/failover.md` has the method, and the tables that this program prints.

mod case;
mod deployment;
mod jobs;
mod network;
mod system;
mod writer;

use anyhow::{Context, Result, ensure};
use case::Case;
use clap::{Parser, ValueEnum};
use deployment::Fault;
use harness::{launcher::clockwise_binary, machine, output};
use std::{path::PathBuf, process::ExitCode, thread, time::Duration};
use system::System;

/// Measures failovers through Sentinel. Needs root, ip, nft, redis-server, node, and BullMQ in NODE_PATH.
#[derive(Parser)]
#[command(name = "failover-bench", version)]
struct Options {
    /// The clockwise binary [default: builds this repository]
    #[arg(long, value_name = "PATH")]
    clockwise: Option<PathBuf>,
    /// The server of Redis or Valkey
    #[arg(long, value_name = "PATH", default_value = "redis-server")]
    redis: PathBuf,
    /// Measure only these systems
    #[arg(long, value_name = "SYSTEM", value_delimiter = ',')]
    only: Vec<System>,
    /// How long a fault lasts. By default, Redis needs over 30 seconds to fail over
    #[arg(long, value_name = "N", default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=600))]
    fault_seconds: u64,
    /// Where the servers keep their data [default: bench/target]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

fn main() -> ExitCode {
    output::exit_code("failover-bench", run(&Options::parse()))
}

fn run(options: &Options) -> Result<()> {
    let clockwise = clockwise_binary(options.clockwise.as_deref(), "dist")?;
    let built = options.clockwise.is_none().then(|| format!("--clockwise={}", clockwise.display()));
    network::isolate(built)?;
    // Servers run in their own folders. A bare name is looked up in `PATH`.
    let redis = options.redis.canonicalize().unwrap_or_else(|_| options.redis.clone());
    let chosen =
        System::value_variants().iter().filter(|it| options.only.is_empty() || options.only.contains(it));
    let (ours, theirs): (Vec<System>, Vec<System>) = chosen.partition(|it| **it == System::Clockwise);
    let groups = [(ours, clockwise), (theirs, redis)];
    println!("{}", machine::description());
    for (_, program) in groups.iter().filter(|(systems, _)| !systems.is_empty()) {
        println!("{}", machine::version(program).with_context(|| format!("run {}", program.display()))?);
    }
    println!("\n{}", case::HEADER);
    let folder = output::fresh_folder(options.data.as_deref(), "failover-data")?;
    let (mut failures, mut job_rows, mut number) = (Vec::new(), Vec::new(), 0);
    // Cases mostly wait, so those of one program run side by side.
    for (systems, program) in &groups {
        thread::scope(|scope| {
            let mut running = Vec::new();
            for (system, fault) in systems.iter().flat_map(|system| Fault::ALL.map(|fault| (*system, fault)))
            {
                number += 1;
                let case = Case { number, system, fault, outage: Duration::from_secs(options.fault_seconds) };
                let folder = folder.join(format!("{system:?}-{fault:?}"));
                running.push((case, scope.spawn(move || case.measure(program, &folder))));
                // So that the failovers do not compete for the CPU.
                thread::sleep(Duration::from_secs(1));
            }
            for (case, thread) in running {
                let figures = thread.join().expect("a case does not panic");
                if let Err(error) = figures.and_then(|figures| case.report(&figures, &mut job_rows)) {
                    failures.push(format!("{}, {}: {error:#}", case.system.label(), case.fault.label()));
                }
            }
        });
    }
    println!("\n{}\n{}", jobs::HEADER, job_rows.join("\n"));
    output::print_gaps(&[], &failures);
    ensure!(failures.is_empty(), "the logs are in {}", folder.display());
    output::remove_folder(&folder)
}
