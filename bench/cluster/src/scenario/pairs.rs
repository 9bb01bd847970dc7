//! Compares systems second by second: all run and have all keys, and two of them get the same load in turn. On a busy
//! machine the ratio of two neighbouring seconds is more stable than that of two long runs.

use super::Bench;
use crate::{
    load::{Kind, Load, Stretch},
    report::Goal,
    system::{Durability, Setup, System},
};
use anyhow::{Result, bail};
use harness::stats::median;
use serde_json::json;
use std::time::Duration;

/// How long one system gets load.
const TURN: Duration = Duration::from_secs(1);
/// Load before that, which does not count.
const WARM_UP: Duration = Duration::from_millis(100);

const PERIODIC: Setup = Setup::Clockwise(Durability::Periodic);
const SYNC: Setup = Setup::Clockwise(Durability::Sync);

/// The requests of one side.
#[derive(Clone, Copy)]
struct Side {
    setup: Setup,
    kind: Kind,
    /// Whether reads are at R = 1.
    reads_one: bool,
}

/// What is measured in a turn.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Figure {
    /// Operations per second of server CPU, with pipelines of this depth.
    PerCpu(u32),
    /// Microseconds of server CPU for an operation, with pipelines of this depth.
    Cost(u32),
    /// The p99 latency at half of the side's top rate, in microseconds.
    Tail,
}

/// Two sides, and the target for the ratio of their figures.
struct Comparison {
    name: String,
    sides: [Side; 2],
    figure: Figure,
    target: Option<f64>,
}

fn comparisons() -> Vec<Comparison> {
    let set = Side { setup: PERIODIC, kind: Kind::Set, reads_one: false };
    let synced = Side { setup: SYNC, ..set };
    let quorum = Side { setup: PERIODIC, kind: Kind::Get, reads_one: false };
    let one = Side { reads_one: true, ..quorum };
    let replicated = |setup| Side { setup, kind: Kind::SetThenWait, reads_one: false };
    let alone = |setup| Side { setup, kind: Kind::Get, reads_one: false };
    let baseline = |side, durability| [side, Side { setup: Setup::Baseline(durability), ..side }];
    let mut all = Vec::new();
    // There is one comparison for each target: without a pipeline, with one, and of latency.
    let mut add = |name: &str, sides, targets: &[Option<f64>]| {
        let cpu = if name.starts_with("cost of") { Figure::Cost } else { Figure::PerCpu };
        for (figure, &target) in [cpu(1), cpu(16), Figure::Tail].into_iter().zip(targets) {
            let name = match figure {
                Figure::PerCpu(depth) => format!("{name}, depth {depth}, per CPU"),
                Figure::Cost(depth) => format!("{name}, depth {depth}"),
                Figure::Tail => format!("{name}, p99 at half rate"),
            };
            all.push(Comparison { name, sides, figure, target });
        }
    };
    add(
        "quorum SET / Redis SET + WAIT 1",
        [set, replicated(Setup::RedisReplicated)],
        &[1.5, 1.6, 1.0].map(Some),
    );
    add("quorum SET / Valkey SET + WAIT 1", [set, replicated(Setup::ValkeyReplicated)], &[None; 2]);
    add("GET at R=1 / Redis GET", [one, alone(Setup::RedisAlone)], &[1.1, 1.2, 1.0].map(Some));
    add("GET at R=1 / Valkey GET", [one, alone(Setup::ValkeyAlone)], &[None; 2]);
    add("cost of a quorum GET / GET at R=1", [quorum, one], &[2.2, 3.0].map(Some));
    add("durability sync / periodic", [synced, set], &[Some(0.7)]);
    let (tls_set, tls_one) =
        (Side { setup: Setup::ClockwiseTls, ..set }, Side { setup: Setup::ClockwiseTls, ..one });
    add(
        "cost of a quorum SET with TLS between servers / without",
        [Side { setup: Setup::Encrypted, ..set }, set],
        &[Some(1.1); 2],
    );
    add("TLS: quorum SET / Redis SET + WAIT 1", [tls_set, replicated(Setup::RedisReplicatedTls)], &[None; 2]);
    add("TLS: GET at R=1 / Redis GET", [tls_one, alone(Setup::RedisAloneTls)], &[None; 2]);
    add("cost of a GET at R=1 with TLS / without", [tls_one, one], &[None; 2]);
    add("quorum SET / baseline", baseline(set, Durability::Periodic), &[Some(0.97); 2]);
    add("GET at R=1 / baseline", baseline(one, Durability::Periodic), &[Some(0.97); 2]);
    add("quorum GET / baseline", baseline(quorum, Durability::Periodic), &[Some(0.97); 2]);
    add("durability sync / baseline", baseline(synced, Durability::Sync), &[Some(0.97)]);
    all
}

/// Runs all comparisons and adds them to the goals.
pub fn pairs(bench: &mut Bench) -> Result<()> {
    let (mut comparisons, only) = (comparisons(), &bench.options.only);
    comparisons
        .retain(|comparison| only.is_empty() || only.iter().any(|text| comparison.name.contains(text)));
    if comparisons.is_empty() {
        bail!("--only: no comparison has {only:?} in its name");
    }
    comparisons.retain(|comparison| comparison.sides.iter().all(|side| bench.has(side.setup)));
    let mut systems: Vec<System> = Vec::new();
    for setup in comparisons.iter().flat_map(|comparison| comparison.sides).map(|side| side.setup) {
        if systems.iter().all(|system| system.setup != setup) {
            systems.push(bench.start_filled(setup)?);
        }
    }
    let mut all = Vec::new();
    for Comparison { name, sides, figure, target } in comparisons {
        let running = |side: Side| systems.iter().find(|system| system.setup == side.setup);
        let [ours, theirs] = sides.map(|side| running(side).expect("all setups were started"));
        let mut loads = [load(bench, ours, sides[0])?, load(bench, theirs, sides[1])?];
        let mut figures = [Vec::new(), Vec::new()];
        for pair in 0..bench.options.pairs {
            // Each side is first in every other pair.
            for at in if pair % 2 == 0 { [0, 1] } else { [1, 0] } {
                figures[at].push(turn([ours, theirs][at], &mut loads[at], sides[at], figure)?);
            }
        }
        let mut ratios: Vec<f64> =
            figures[0].iter().zip(&figures[1]).map(|(ours, theirs)| ours / theirs).collect();
        ratios.sort_by(f64::total_cmp);
        let (low, high) = (ratios[ratios.len() / 4], ratios[ratios.len() - 1 - ratios.len() / 4]);
        let value = median(ratios);
        let at_least = matches!(figure, Figure::PerCpu(_));
        let us = figures.map(median).map(|figure| if at_least { 1e6 / figure } else { figure });
        eprintln!("  {name:<68} {value:>5.2} ({low:.2} to {high:.2}), {:.2} and {:.2} us", us[0], us[1]);
        all.push(json!({ "name": name, "median": value, "quartiles": [low, high], "sides_us": us }));
        if let Some(bound) = target {
            bench.report.goals.push(Goal { name, value, bound, at_least });
        }
    }
    bench.note("pairs", json!(all));
    Ok(())
}

fn load(bench: &Bench, system: &System, side: Side) -> Result<Load> {
    let session: &[&str] = if side.reads_one { &["CW.SESSION", "R", "1"] } else { &[] };
    bench.load(system, bench.options.connections, session)
}

/// Gives one side load for a turn, and returns its figure.
fn turn(system: &System, load: &mut Load, side: Side, figure: Figure) -> Result<f64> {
    let (Figure::PerCpu(depth) | Figure::Cost(depth)) = figure else {
        load.prepare(side.kind, 1);
        let top = load.closed(TURN / 2)?;
        let stretch = load.open(top.operations as f64 / top.wall.as_secs_f64() / 2.0, TURN)?;
        check(&stretch, side)?;
        return Ok(stretch.latency.quantile_us(0.99));
    };
    load.prepare(side.kind, depth);
    load.closed(WARM_UP)?;
    let before = system.usage();
    let stretch = load.closed(TURN)?;
    let usage = system.usage().since(&before);
    load.drain()?;
    check(&stretch, side)?;
    let per_cpu = stretch.operations as f64 / usage.total_s();
    Ok(if figure == Figure::Cost(depth) { 1e6 / per_cpu } else { per_cpu })
}

fn check(stretch: &Stretch, side: Side) -> Result<()> {
    let missing = if side.reads_one { 0 } else { stretch.faults.missing };
    if stretch.faults.errors + missing > 0 {
        bail!("{}: operations failed: {:?}", side.setup.name(), stretch.faults.first);
    }
    Ok(())
}
