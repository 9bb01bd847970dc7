//! Measures what it costs to sync before each acknowledgement. Many writers share one sync.

use super::{Bench, Measurement};
use crate::{
    load::Kind,
    report::Goal,
    system::{Durability, Setup},
};
use anyhow::Result;

/// Enough connections to fill a group of writes that share a sync.
const MANY: usize = 256;

/// Runs `periodic` and `sync` in turn, with few and with many connections.
pub fn sync(bench: &mut Bench) -> Result<()> {
    let setups = [Setup::Clockwise(Durability::Periodic), Setup::Clockwise(Durability::Sync)];
    if !bench.has(setups[0]) {
        return Ok(());
    }
    let rounds = if bench.options.quick { 1 } else { bench.options.rounds };
    let counts = [bench.options.connections, MANY];
    for round in 1..=rounds {
        for setup in setups {
            let system = bench.start_filled(setup)?;
            for connections in counts {
                let case = format!("SET {connections} connections");
                let mut load = system.load(connections, &[])?;
                bench.measure(&system, &mut load, &Measurement::closed(&case, Kind::Set, round))?;
            }
        }
    }
    for connections in counts {
        let case = format!("SET {connections} connections");
        let rate = |setup: Setup| bench.report.medians(&case, setup.name()).map(|medians| medians.per_s);
        if let [Some(periodic), Some(synced)] = setups.map(rate) {
            let name = format!("durability sync / periodic, {connections} connections, op/s");
            bench.report.goals.push(Goal { name, value: synced / periodic, bound: 0.5, at_least: true });
        }
    }
    Ok(())
}
