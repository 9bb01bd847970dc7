//! `sizing`: plots throughput against servers, as measured by `cluster-bench --scenario scaling` and as simulated beyond that.
//!
//! `docs/performance/scaling.md` says what the simulation rests on, and has the table that this program prints.

mod curve;
mod plot;
mod traffic;

use anyhow::{Context, Result};
use clap::Parser;
use curve::{Curve, MEASURED};
use harness::{output::exit_code, svg::number};
use std::{fs, path::PathBuf, process::ExitCode};
use traffic::{Cluster, Requests};

/// The numbers of servers that are simulated.
const SIMULATED: [u32; 5] = [50, 100, 250, 500, 1_000];

/// Plots measured and simulated throughput against servers.
#[derive(Parser)]
#[command(name = "sizing", version)]
struct Options {
    /// The file of `cluster-bench --scenario scaling --json`
    #[arg(long, value_name = "FILE", default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/figures.json"))]
    figures: PathBuf,
    /// Write the SVG to this file
    #[arg(long, value_name = "FILE")]
    plot: PathBuf,
}

fn main() -> ExitCode {
    exit_code("sizing", run(&Options::parse()))
}

fn run(options: &Options) -> Result<()> {
    let text = fs::read(&options.figures).with_context(|| format!("read {}", options.figures.display()))?;
    let figures = serde_json::from_slice(&text).context("the figures are no JSON")?;
    let clusters = MEASURED.into_iter().chain(SIMULATED).map(Cluster::new).collect::<Result<Vec<_>>>()?;
    let mut curves = Vec::new();
    for (writes, depth) in [(true, 1), (true, 16), (false, 1), (false, 16)] {
        for is_routed in [true, false] {
            curves.push(Curve::new(Requests { writes, depth, is_routed }, &figures, &clusters)?);
        }
    }
    println!(
        "| servers | | fullest server / mean | efficiency, routed | efficiency, plain port |\n|--:|---|--:|--:|--:|"
    );
    for (at, cluster) in clusters.iter().enumerate().skip(1) {
        let [routed, plain] = [true, false].map(|is_routed| {
            let all = curves
                .iter()
                .filter(|curve| curve.requests.is_routed == is_routed)
                .map(|curve| curve.points[at].1);
            format!("{:.2}–{:.2}", all.clone().fold(f64::MAX, f64::min), all.fold(0.0, f64::max))
        });
        let source = if at < MEASURED.len() { "measured" } else { "simulated" };
        println!(
            "| {} | {source} | {:.2} | {routed} | {plain} |",
            number(cluster.servers.into()),
            cluster.imbalance()
        );
    }
    fs::write(&options.plot, plot::svg(&curves)).with_context(|| format!("write {}", options.plot.display()))
}
