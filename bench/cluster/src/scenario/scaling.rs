//! What more servers and shards bring.
//!
//! Many servers on few cores are slow for reasons that are not theirs. So a cluster is compared with its *control*: as many
//! threads in separate clusters of three. *Efficiency* is the control's CPU for an operation over that of the cluster.

use super::{
    Bench,
    compare::compare,
    comparison::{Comparison, Figure, Side},
};
use crate::{
    load::Kind,
    options::{Against, Options, word},
    system::Setup,
    topology::{Access, ClusterSize, Software, Topology},
};
use anyhow::Result;
use serde_json::json;
use std::{thread, time::Duration};

/// How long the CPU of idle servers is measured.
const IDLE: Duration = Duration::from_secs(2);

/// All rows.
pub fn rows(options: &Options) -> Vec<Comparison> {
    options.sizes.iter().flat_map(|&size| rows_of(size, options)).collect()
}

/// Runs the rows of each size, and then measures its servers without load.
pub fn scaling(bench: &mut Bench) -> Result<()> {
    for size in bench.options.sizes.clone() {
        let rows = rows_of(size, &bench.options);
        let setup = Setup::Clusters(Topology::one(Software::Clockwise, size));
        if !bench.has(setup) || !rows.iter().any(|row| bench.options.chooses(&row.name)) {
            continue;
        }
        let system = bench.filled(setup, bench.options.in_memory())?;
        compare(bench, rows)?;
        let before_s = system.cpu_s();
        thread::sleep(IDLE);
        let cores = (system.cpu_s() - before_s) / IDLE.as_secs_f64() / f64::from(size.servers);
        println!("{size}, idle: {:.2} % of a core each", cores * 100.0);
        bench.note(
            &format!("{size}, idle"),
            json!({ "cores_each": cores, "resident_mib": system.resident_mib()? }),
        );
    }
    Ok(())
}

fn rows_of(size: ClusterSize, options: &Options) -> Vec<Comparison> {
    let cluster = Topology::one(Software::Clockwise, size);
    let mut rows = Vec::new();
    let cases = options
        .against
        .iter()
        .flat_map(|&against| options.access.iter().map(move |&access| (against, access)));
    for (against, access) in cases {
        let (other, target) = match (against, access) {
            (Against::Control, _) => (cluster.control(), least_efficiency(size, access)),
            (Against::Redis, Access::Routed) if size.shards == 1 => {
                (Topology::one(Software::Redis, size), None)
            }
            _ => continue,
        };
        for command in options.commands.iter().filter(|command| command.kind() != Kind::Incr) {
            let side = |topology| Side {
                access,
                ..Side::new(Setup::Clusters(topology), options.in_memory(), command.kind())
            };
            let row = |&depth: &u32| Comparison {
                name: format!(
                    "{size}, {}, {}, depth {depth} / {}",
                    word(&access),
                    word(command).to_uppercase(),
                    word(&against)
                ),
                sides: vec![side(cluster), side(other)],
                figure: Figure::PerCpu,
                depth,
                target,
                turn_s: 0.5,
                // Three servers are their own control, so their rows only show the noise.
                pairs: if other == cluster { 3 } else { 7 },
            };
            rows.extend(options.depths.iter().map(row));
        }
    }
    rows
}

fn least_efficiency(size: ClusterSize, access: Access) -> Option<f64> {
    match (size.servers, size.shards, access) {
        (12, 1, Access::Routed) | (3, 4, _) => Some(0.75),
        (12, 1, Access::Plain) => Some(0.5),
        _ => None,
    }
}
