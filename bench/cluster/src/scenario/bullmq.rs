//! BullMQ's jobs a second in a namespace, against Redis with two replicas and `appendfsync always`.

use super::Bench;
use crate::{
    report::Goal,
    system::{Durability, Setup, Zoned},
};
use anyhow::{Context, Result, ensure};
use harness::stats::median;
use serde_json::{Value, json};
use std::process::Command;

const SCRIPT: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/node/tests/processes/applications/bullmq_rate.js");
/// The number of jobs, and how many are added and worked on at a time.
const LOADS: [(u32, u32); 2] = [(10_000, 50), (2_000, 1)];

/// The scenario `bullmq`.
pub fn on_loopback(bench: &mut Bench) -> Result<()> {
    let setups = [Setup::ClockwiseNamespace, Setup::RedisReplicated(Durability::Sync)];
    compare(bench, setups, "BullMQ", "bullmq")
}

/// The last rows of the scenario `reads`.
pub fn at_master(bench: &mut Bench) -> Result<()> {
    const NAME: &str = "BullMQ at the master";
    if !bench.options.chooses(NAME) {
        return Ok(());
    }
    compare(bench, [Zoned::Master, Zoned::Redis].map(Setup::Zones), NAME, "bullmq_at_master")
}

/// Both systems run all the time, and get the load in turn. `field` is the name in the JSON file.
fn compare(bench: &mut Bench, setups: [Setup; 2], name: &str, field: &str) -> Result<()> {
    if !setups.iter().all(|setup| bench.has(*setup)) {
        return Ok(());
    }
    let (clockwise, redis) = (bench.start(setups[0])?, bench.start(setups[1])?);
    let mut rows = Vec::new();
    for (jobs, concurrency) in LOADS {
        let mut ratios = Vec::new();
        // Only one of the servers is the proposer, so without a Sentinel each round uses the next one.
        for round in 0..bench.options.rounds as usize {
            let ours = jobs_per_s(clockwise.port_for(round)?, jobs, concurrency)?;
            let theirs = jobs_per_s(redis.ports[0], jobs, concurrency)?;
            eprintln!("  {name}, {concurrency} at a time: {ours:.0} jobs/s, Redis {theirs:.0}");
            rows.push(json!({ "concurrency": concurrency, "clockwise_per_s": ours, "redis_per_s": theirs }));
            ratios.push(ours / theirs);
        }
        let name = format!("{name} / Redis, {concurrency} at a time, jobs/s");
        bench.report.goals.push(Goal { name, value: median(ratios), bound: 0.65, at_least: true });
    }
    bench.note(field, Value::Array(rows));
    Ok(())
}

fn jobs_per_s(port: u16, jobs: u32, concurrency: u32) -> Result<f64> {
    let arguments = [port.into(), jobs, concurrency].map(|number| number.to_string());
    let output = Command::new("node").arg(SCRIPT).args(arguments).output().context("run node")?;
    ensure!(output.status.success(), "BullMQ on port {port}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice::<Value>(&output.stdout)?["jobs_per_s"]
        .as_f64()
        .context("the script printed no rate")
}
