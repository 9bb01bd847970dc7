//! Outcome and latency of requests at all pairs of R and W, with 0, 1 and 2 of three servers killed.

use super::Bench;
use crate::system::{Durability, Setup, System};
use anyhow::Result;
use harness::{client::Reply, process, stats::median};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

/// Operations of each kind for one pair.
const OPERATIONS: usize = 200;
/// Operations stop early after this time, because each one may take seconds until its deadline.
const TIME_LIMIT: Duration = Duration::from_secs(6);
/// Time for the other servers to notice that one was killed.
const DETECTION_TIME: Duration = Duration::from_secs(3);

/// Runs all pairs of levels.
pub fn levels(bench: &mut Bench) -> Result<()> {
    let setup = Setup::Clockwise(Durability::Sync);
    if !bench.has(setup) {
        return Ok(());
    }
    let system = bench.start(setup)?;
    // Servers are killed from the end, so the first one, which gets the requests, stays.
    let servers = system.server_pids();
    let mut rows = Vec::new();
    for stopped in 0..servers.len() {
        if stopped > 0 {
            process::signal(servers[servers.len() - stopped], Signal::KILL);
            thread::sleep(DETECTION_TIME);
        }
        for r in 1..=3 {
            for w in 1..=3 {
                let row = pair(&system, stopped, r, w)?;
                eprintln!("  {row}");
                rows.push(row);
            }
        }
    }
    bench.note("levels", Value::Array(rows));
    Ok(())
}

fn pair(system: &System, stopped: usize, r: u32, w: u32) -> Result<Value> {
    let mut client = system.connect(0)?;
    client.must(&["CW.SESSION", "R", &r.to_string(), "W", &w.to_string()])?;
    let set = repeat(|key, value| client.call(&["SET", key, value]))?;
    let get = repeat(|key, _| client.call(&["GET", key]))?;
    Ok(json!({ "stopped": stopped, "r": r, "w": w, "set": set, "get": get }))
}

/// Repeats a call. Counts the outcomes, by the first two words of an error.
fn repeat(mut call: impl FnMut(&str, &str) -> Result<Reply>) -> Result<Value> {
    let mut outcomes: BTreeMap<String, u32> = BTreeMap::new();
    let mut latencies_us = Vec::new();
    let began = Instant::now();
    for index in 0..OPERATIONS {
        if began.elapsed() > TIME_LIMIT {
            break;
        }
        let called = Instant::now();
        let reply = call(&format!("pair:{index}"), &index.to_string())?;
        latencies_us.push(called.elapsed().as_secs_f64() * 1e6);
        let outcome = match reply {
            Reply::Error(error) => error.split(' ').take(2).collect::<Vec<_>>().join(" "),
            Reply::Null => "missing".to_owned(),
            Reply::Text(_) => "done".to_owned(),
        };
        *outcomes.entry(outcome).or_default() += 1;
    }
    let longest_us = latencies_us.iter().copied().fold(0.0, f64::max);
    Ok(
        json!({ "outcomes": outcomes, "median_us": median(latencies_us).round(), "longest_us": longest_us.round() }),
    )
}
