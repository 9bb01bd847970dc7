//! The latency that clients of five servers see while the sixth is slow, against that of a healthy cluster.

use super::Bench;
use crate::{
    data::Data,
    load::{Kind, Stretch},
    options::word,
    report::Goal,
    system::{Setup, System},
    topology::{Access, ClusterSize, Software, Topology},
};
use anyhow::{Result, ensure};
use harness::stats::{median, quartiles};
use serde_json::json;
use std::time::Duration;

const SIZE: ClusterSize = ClusterSize { servers: 6, shards: 1 };
/// So many that a request need not wait for a connection on which another one is delayed.
const CONNECTIONS: usize = 250;
const KEYS: u64 = 20_000;
/// The first turn of each side. In it the servers notice the slow one, so it is reported apart.
const FIRST_TURN: Duration = Duration::from_secs(2);
/// The highest acceptable ratio of the p99.
const BOUND: f64 = 3.0;

/// Measures each command with each kind of slowness.
pub fn slow_server(bench: &mut Bench) -> Result<()> {
    let setup = |slowness| Setup::Clusters(Topology::one(Software::Synced(slowness), SIZE));
    if !bench.has(setup(None)) {
        return Ok(());
    }
    let options = bench.options.clone();
    let data =
        Data { keys: options.keys.unwrap_or(KEYS), kinds: &[Kind::Set, Kind::Zero], ..options.in_memory() };
    let healthy = bench.start_with(setup(None), data)?;
    for &slowness in &options.slow {
        // Servers remember who was slow, so each kind gets a new cluster.
        let slowed = bench.start_with(setup(Some(slowness)), data)?;
        slowed.while_slow(slowness, || {
            options.commands.iter().try_for_each(|command| {
                let name =
                    format!("slow {}, {}, p99 / healthy", word(&slowness), word(command).to_uppercase());
                let turns = take_turns(bench, [&slowed, &healthy], command.kind())?;
                report(bench, name, &turns)
            })
        })?;
    }
    Ok(())
}

fn take_turns(bench: &Bench, systems: [&System; 2], kind: Kind) -> Result<[Vec<Stretch>; 2]> {
    let mut loads = Vec::new();
    for system in systems {
        let mut routes = system.routes(Access::Plain)?;
        routes.pop();
        let mut load = system.load_along(&routes, CONNECTIONS, kind)?;
        load.prepare(kind.into(), 1);
        loads.push(load);
    }
    let mut turns = [Vec::new(), Vec::new()];
    for pair in 0..=bench.options.pairs.unwrap_or(5) as usize {
        let length =
            if pair == 0 { FIRST_TURN } else { Duration::from_secs_f64(bench.options.turn.unwrap_or(1.0)) };
        for side in [pair % 2, 1 - pair % 2] {
            turns[side].push(loads[side].open(bench.options.rate.into(), length)?);
        }
        let [up] = systems[0].metrics([r#"clockwise_members{state="up"}"#])?;
        ensure!(up == f64::from(SIZE.servers * (SIZE.servers - 1)), "a server does not count as up");
    }
    Ok(turns)
}

fn report(bench: &mut Bench, name: String, turns: &[Vec<Stretch>; 2]) -> Result<()> {
    let each = |side: usize, share| {
        Vec::from_iter(turns[side][1..].iter().map(|turn| turn.latency.quantile_us(share)))
    };
    let ratios = each(0, 0.99).into_iter().zip(each(1, 0.99)).map(|(slowed, healthy)| slowed / healthy);
    let [low, value, high] = quartiles(ratios.collect());
    println!("{name}: {value:.2} ({low:.2} to {high:.2})");
    let sides = [(0, "one slow"), (1, "healthy")].map(|(side, label)| {
        let [p50, p90, p99, p999] = [0.5, 0.9, 0.99, 0.999].map(|share| median(each(side, share)));
        let first = turns[side][0].latency.quantile_us(0.99);
        println!("    {label:<9} p50 {p50:.0}, p90 {p90:.0}, p99 {p99:.0}, p99.9 {p999:.0}, p99 of the first turn {first:.0} us");
        json!({ "p50_us": p50, "p99_us": p99, "p999_us": p999, "first_turn_p99_us": first, "turns_us": each(side, 0.99) })
    });
    if let Some(failure) = turns.iter().flatten().find_map(|turn| turn.faults.failure(0)) {
        bench.fail(format!("{name}: {failure}"));
    }
    bench
        .report
        .pairs
        .push(json!({ "name": name, "median": value, "quartiles": [low, high], "sides": sides }));
    bench.report.goals.push(Goal { name, value, bound: BOUND, at_least: false });
    bench.save()
}
