//! `scale-bench`: a cluster that grows and shrinks by itself, under a load that rises to five times and falls again.
//!
//! It follows the members, and checks that no acknowledged write is lost, that no request fails and that the number of
//! servers changes its direction at most once. The plot shows load, servers and latency over the same time.

mod dev;
mod load;
mod plot;
mod timeline;

use anyhow::{Context, Result, bail};
use clap::Parser;
use dev::Dev;
use harness::output::exit_code;
use load::Load;
use std::{
    fs,
    path::PathBuf,
    process::ExitCode,
    thread::sleep,
    time::{Duration, Instant},
};
use timeline::Timeline;

/// Least and highest number of servers.
pub const SERVERS: (usize, usize) = (3, 6);
/// By how much the load rises.
pub const TIMES: u32 = 5;
/// Seconds of low load before it rises. Servers know their load after 20 of them.
const BEFORE_S: u64 = 40;
/// Longest wait, after the load has fallen, until the servers that were added are gone, in seconds.
const SHRINK_S: u64 = 600;
/// Seconds that are watched after that.
const AFTER_S: u64 = 15;

/// Runs a cluster that grows and shrinks with its load, checks that clients notice nothing, and plots what happened.
#[derive(Parser)]
#[command(name = "scale-bench", version)]
struct Options {
    /// Write the plot to this file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Requests a second while the load is low. A server is meant to take as many
    #[arg(long, value_name = "N", default_value_t = 150, value_parser = clap::value_parser!(u32).range(10..=20_000))]
    rate: u32,
    /// Seconds for which the load is high
    #[arg(long, value_name = "S", default_value_t = 180, value_parser = clap::value_parser!(u64).range(60..=3_600))]
    high: u64,
    /// Cluster port of the first server
    #[arg(long, value_name = "PORT", default_value_t = 7101)]
    port: u16,
    /// The clockwise binary [default: ../../target/release/clockwise, built first]
    #[arg(long, value_name = "PATH")]
    clockwise: Option<PathBuf>,
}

fn main() -> ExitCode {
    exit_code("scale-bench", run(&Options::parse()))
}

fn run(options: &Options) -> Result<()> {
    let dev = Dev::start(options.clockwise.as_deref(), options.port, options.rate)?;
    let load = Load::start(options.rate, dev.members()?);
    let mut timeline = Timeline::new(options.rate);
    follow(&dev, &load, &mut timeline, BEFORE_S, |_| false)?;
    load.set_rate(options.rate * TIMES);
    timeline.record_rise();
    follow(&dev, &load, &mut timeline, options.high, |_| false)?;
    load.set_rate(options.rate);
    timeline.record_fall();
    follow(&dev, &load, &mut timeline, SHRINK_S, |servers| servers == SERVERS.0)?;
    follow(&dev, &load, &mut timeline, AFTER_S, |_| false)?;
    let history = load.finish();
    let lost = history.lost(&dev.members()?)?;
    timeline.add(&history);
    if let Some(path) = &options.plot {
        fs::write(path, plot::svg(&timeline)).with_context(|| format!("write {}", path.display()))?;
    }
    println!("{}", timeline.summary());
    println!("{} keys were written, and {lost} acknowledged writes are lost", history.acknowledged.len());
    for (error, times) in &history.errors {
        println!("{times} tries failed and were repeated: {error}");
    }
    let mut violations = timeline.violations();
    if lost > 0 {
        violations.push(format!("{lost} acknowledged writes are lost"));
    }
    if violations.is_empty() {
        return Ok(());
    }
    println!("\n{}", dev.explain());
    bail!("{}", violations.join("; "))
}

/// Notes the number of servers every second, and sends requests to those that are members, until the time is up or the
/// number is the target.
fn follow(
    dev: &Dev,
    load: &Load,
    timeline: &mut Timeline,
    seconds: u64,
    is_target: impl Fn(usize) -> bool,
) -> Result<()> {
    let end = Instant::now() + Duration::from_secs(seconds);
    while Instant::now() < end {
        let members = dev.members()?;
        if timeline.record_servers(members.len()) {
            eprintln!("{:4.0} s: {} servers", timeline.now_s(), members.len());
        }
        let enough = is_target(members.len());
        load.set_servers(members);
        if enough {
            return Ok(());
        }
        sleep(Duration::from_secs(1));
    }
    Ok(())
}
