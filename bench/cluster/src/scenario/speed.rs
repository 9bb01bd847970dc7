//! SET, GET, and latency at half of the top rate. Clockwise and Redis take turns.

use super::{Bench, Measurement, Pace};
use crate::{
    load::{Kind, Load},
    options::Scenario,
    system::{Durability, Setup, System},
};
use anyhow::Result;
use serde_json::json;

const CLOCKWISE: Setup = Setup::Clockwise(Durability::Periodic);
const REDIS: Setup = Setup::RedisReplicated(Durability::Periodic);

/// Runs all rounds. The targets are those of `pairs`, whose ratios depend less on the machine.
pub fn speed(bench: &mut Bench) -> Result<()> {
    for round in 1..=bench.options.rounds {
        if bench.has(CLOCKWISE) {
            clockwise(bench, round)?;
        }
        if bench.has(REDIS) {
            redis(bench, round)?;
        }
    }
    Ok(())
}

fn clockwise(bench: &mut Bench, round: u32) -> Result<()> {
    let system = bench.start_filled(CLOCKWISE)?;
    let connections = bench.options.connections;
    let mut quorum = system.load(connections, &[])?;
    each_depth(bench, &system, &mut quorum, Measurement::closed("SET", Kind::Set, round))?;
    let mut one = system.load(connections, &["CW.SESSION", "R", "1"])?;
    each_depth(
        bench,
        &system,
        &mut one,
        Measurement { may_miss: true, ..Measurement::closed("GET", Kind::Get, round) },
    )?;
    if bench.options.includes(Scenario::Get) {
        for depth in bench.options.depths.clone() {
            let case = format!("GET quorum depth {depth}");
            bench.measure(
                &system,
                &mut quorum,
                &Measurement { depth, ..Measurement::closed(&case, Kind::Get, round) },
            )?;
        }
    }
    bench.note("clockwise_resident_mib_after_load", json!(system.resident_mib()?));
    Ok(())
}

fn redis(bench: &mut Bench, round: u32) -> Result<()> {
    let connections = bench.options.connections;
    {
        let system = bench.start_filled(REDIS)?;
        let mut load = system.load(connections, &[])?;
        each_depth(bench, &system, &mut load, Measurement::closed("SET", Kind::Set, round))?;
        bench.note("redis_resident_mib_after_load", json!(system.resident_mib()?));
    }
    let system = bench.start_filled(Setup::RedisAlone)?;
    let mut load = system.load(connections, &[])?;
    each_depth(bench, &system, &mut load, Measurement::closed("GET", Kind::Get, round))
}

/// Measures the top rate of a command at each depth, and at depth 1 its latency at half of that rate.
fn each_depth(bench: &mut Bench, system: &System, load: &mut Load, base: Measurement) -> Result<()> {
    let scenario = if base.kind == Kind::Get { Scenario::Get } else { Scenario::Set };
    for depth in bench.options.depths.clone() {
        let tail = depth == 1 && bench.options.includes(Scenario::Tail);
        if !tail && !bench.options.includes(scenario) {
            continue;
        }
        let case = &format!("{} depth {depth}", base.case);
        let top = bench.measure(system, load, &Measurement { case, depth, ..base })?;
        if tail {
            let case = &format!("{} at half of the top rate", base.case);
            bench.measure(system, load, &Measurement { case, pace: Pace::Open(top / 2.0), ..base })?;
        }
    }
    Ok(())
}
