//! `namespace-bench`: namespaces on three servers with default settings. A missed target fails the run.

mod cache;
mod cluster;
mod messages;
mod neighbour;
mod plot;
mod soak;
mod transfer;
mod transfer_data;
mod workloads;

use anyhow::{Result, ensure};
use clap::{Parser, Subcommand};
use harness::{launcher::clockwise_binary, output::exit_code};
use std::{path::PathBuf, process::ExitCode};

/// Measures namespaces on three servers of this machine.
#[derive(Parser)]
#[command(name = "namespace-bench", version)]
struct Options {
    /// The clockwise binary [default: ../../target/release/clockwise, built first]
    #[arg(long, value_name = "PATH", global = true)]
    clockwise: Option<PathBuf>,
    #[command(subcommand)]
    scenario: Scenario,
}

#[derive(Subcommand)]
enum Scenario {
    /// Pipelined writes to a full cache against those to one with room, for Redis too
    Writes(cache::CacheOptions),
    /// The latency of a namespace while another one on its shard is listed, trimmed and flushed
    Neighbour(neighbour::NeighbourOptions),
    /// PUBLISH to 1 and to 100 subscribers, beside Redis
    Publish,
    /// Sessions, a job queue, a capped stream and a full cache, with a backup and a server that is down
    Soak(soak::SoakOptions),
    /// Export, backup, verify, import and restore, of a namespace and of the sharded keyspace
    Transfer(transfer::TransferOptions),
}

fn main() -> ExitCode {
    exit_code("namespace-bench", run(&Options::parse()))
}

fn run(options: &Options) -> Result<()> {
    let program = clockwise_binary(options.clockwise.as_deref(), "release")?;
    let missed = match &options.scenario {
        Scenario::Writes(options) => cache::writes(&program, options)?,
        Scenario::Neighbour(options) => neighbour::run(&program, options)?,
        Scenario::Publish => messages::publish(&program)?,
        Scenario::Soak(options) => soak::run(&program, options)?,
        Scenario::Transfer(options) => transfer::run(&program, options)?,
    };
    ensure!(missed.is_empty(), "{}", missed.join("; "));
    Ok(())
}
