//! The command line, and the programs that a run needs: found, built or installed.

use clap::{Parser, ValueEnum};
use harness::{
    launcher::clockwise_binary,
    machine::{self, find_program},
};
use std::{path::PathBuf, time::Duration};

/// A part of the run that can be chosen alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// The main ratios, measured second by second in turn, also against Valkey if it is installed
    Pairs,
    /// Quorum SET against Redis' SET closed by WAIT 1
    Set,
    /// GET at R=1 and at a quorum against GET on one Redis
    Get,
    /// Latency at half of the top rate, at a constant rate
    Tail,
    /// durability=sync against periodic, with 48 and 256 connections
    Sync,
    /// Memory of servers that do nothing
    Idle,
    /// The figures of redis-benchmark
    Tools,
    /// Outcome and latency of all (R, W) pairs with 0, 1 and 2 servers stopped
    Levels,
}

/// Runs a Clockwise cluster and Redis in turn under the same load, and prints operations per
/// second of server CPU and their ratios.
#[derive(Parser, Clone)]
#[command(name = "cluster-bench", version)]
pub struct Options {
    /// Short runs, fewer keys, no pairs, tools and levels: under two minutes
    #[arg(long)]
    pub quick: bool,
    /// Write all figures to this file
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Seconds of a measured stretch [default: 8, quick 1]
    #[arg(long, value_name = "S")]
    pub duration: Option<f64>,
    /// Rounds; medians are taken over them
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,
    /// Client connections
    #[arg(long, default_value_t = 48)]
    pub connections: usize,
    /// Bytes of a value
    #[arg(long, default_value_t = 100)]
    pub value: usize,
    /// Distinct keys [default: 200000, quick 50000]
    #[arg(long)]
    pub keys: Option<u64>,
    /// Commands in one batch of a connection
    #[arg(long, value_delimiter = ',', default_value = "1,16")]
    pub depths: Vec<u32>,
    /// Only these parts [default: all; quick: all but pairs, tools and levels]
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    pub scenario: Vec<Scenario>,
    /// The clockwise binary [default: ../../target/dist/clockwise, built first]
    #[arg(long, value_name = "PATH")]
    pub clockwise: Option<PathBuf>,
    /// Another clockwise binary, with which `pairs` compares that one too
    #[arg(long, value_name = "PATH")]
    pub baseline: Option<PathBuf>,
    /// Pairs of seconds for each comparison of `pairs`
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    pub pairs: u32,
    /// Only the comparisons of `pairs` whose name contains this text; may be repeated
    #[arg(long, value_name = "TEXT")]
    pub only: Vec<String>,
    /// One more argument for `clockwise dev`; may be repeated
    #[arg(long, value_name = "ARG", allow_hyphen_values = true)]
    pub clockwise_arg: Vec<String>,
    /// Folder for the servers' data; its disk is what is measured [default: target]
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
}

impl Options {
    /// Length of a measured stretch.
    pub fn stretch(&self) -> Duration {
        Duration::from_secs_f64(
            self.duration.unwrap_or(if self.quick { 1.0 } else { 8.0 }).clamp(0.1, 3600.0),
        )
    }

    /// Load before a measured stretch that is not counted.
    pub fn warm_up(&self) -> Duration {
        (self.stretch() / 4).min(Duration::from_secs(2))
    }

    /// Distinct keys.
    pub fn key_count(&self) -> u64 {
        self.keys.unwrap_or(if self.quick { 50_000 } else { 200_000 }).max(1)
    }

    /// Whether the run includes this part.
    pub fn includes(&self, scenario: Scenario) -> bool {
        let long = matches!(scenario, Scenario::Pairs | Scenario::Tools | Scenario::Levels);
        if self.scenario.is_empty() { !(self.quick && long) } else { self.scenario.contains(&scenario) }
    }
}

/// The programs that a run uses. If one is missing, its measurements are skipped, and the run reports that.
#[derive(Clone, Default)]
pub struct Programs {
    /// The server under test.
    pub clockwise: Option<PathBuf>,
    /// Another build of it.
    pub baseline: Option<PathBuf>,
    /// More arguments for `clockwise dev`.
    pub clockwise_arguments: Vec<String>,
    /// `redis-server`.
    pub redis_server: Option<PathBuf>,
    /// `valkey-server`. It is compared too if it is there.
    pub valkey_server: Option<PathBuf>,
    /// `redis-benchmark`.
    pub redis_benchmark: Option<PathBuf>,
    /// Why programs are missing.
    pub absent: Vec<String>,
}

impl Programs {
    /// Finds all programs. Builds Clockwise and installs Redis if necessary and possible.
    pub fn find(options: &Options) -> Self {
        let mut programs = Self { clockwise_arguments: options.clockwise_arg.clone(), ..Self::default() };
        match clockwise_binary(options.clockwise.as_deref(), "dist") {
            Ok(path) => programs.clockwise = Some(path),
            Err(reason) => programs.absent.push(format!("everything about Clockwise: {reason:#}")),
        }
        if let Some(path) = &options.baseline {
            match path.canonicalize() {
                Ok(path) => programs.baseline = Some(path),
                Err(error) => programs.absent.push(format!("the baseline: {}: {error}", path.display())),
            }
        }
        if find_program("redis-server").is_none() {
            machine::install("redis-server");
        }
        programs.redis_server = find_program("redis-server");
        programs.valkey_server = find_program("valkey-server");
        programs.redis_benchmark = find_program("redis-benchmark");
        if programs.redis_server.is_none() {
            programs.absent.push("the comparison: redis-server is absent and could not be installed".into());
        }
        if programs.redis_benchmark.is_none() {
            programs.absent.push("tools: redis-benchmark is absent and could not be installed".into());
        }
        programs
    }

    /// The versions that the programs report.
    pub fn versions(&self) -> serde_json::Value {
        let version = |path: &Option<PathBuf>| {
            path.as_deref().map(|path| machine::version(path).unwrap_or_else(|| "unknown".to_owned()))
        };
        serde_json::json!({
            "clockwise": version(&self.clockwise), "redis": version(&self.redis_server),
            "valkey": version(&self.valkey_server),
        })
    }
}
