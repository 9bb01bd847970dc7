//! A rolling restart beside Sentinel clients.

use crate::{
    cluster::{RecoveryCluster, SPARE},
    latency::quantiles_ms,
    load::{Ending, Keyspace, PIPELINE, Sample, Sender, stop_all},
    targets::Targets,
};
use anyhow::{Result, ensure};
use std::{
    thread,
    time::{Duration, Instant},
};

const CLIENTS: u32 = 8;
/// For so long the top load is measured.
const TRIAL: Duration = Duration::from_secs(3);

fn writes_per_s(samples: &[Sample], began: Instant) -> f64 {
    let answered = samples.iter().filter(|it| it.ending == Ending::Answered).count();
    answered as f64 * f64::from(PIPELINE) / began.elapsed().as_secs_f64()
}

pub fn run(cluster: &mut RecoveryCluster, namespace: Keyspace, targets: &mut Targets) -> Result<()> {
    let ports = cluster.ports;
    let start = |period| {
        let connect = move || ports.connect(ports.master()?, namespace.listener);
        let pipeline = move || (0..PIPELINE).map(|_| namespace.overwrite()).collect();
        (Instant::now(), Vec::from_iter((0..CLIENTS).map(|_| Sender::start(period, connect, pipeline))))
    };
    let (began, clients) = start(Duration::ZERO);
    thread::sleep(TRIAL);
    let top = writes_per_s(&stop_all(clients), began);
    ensure!(top > 0.0, "the master takes no writes");
    let (began, clients) = start(Duration::from_secs_f64(f64::from(2 * CLIENTS * PIPELINE) / top));
    for server in 0..SPARE {
        cluster.wait_for("safe-to-stop", server)?;
        cluster.stop(server);
        cluster.start(server)?;
        cluster.wait_for("healthy", server)?;
    }
    let samples = stop_all(clients);
    let (closed, answered): (Vec<_>, Vec<_>) =
        samples.iter().partition(|it| it.ending == Ending::Disconnected);
    println!(
        "restart: {:.1} s at {:.0} of {top:.0} SETs a second; longest wait {:.0} ms, {} connections closed or refused",
        began.elapsed().as_secs_f64(),
        writes_per_s(&samples, began),
        quantiles_ms(&samples)[2],
        closed.len()
    );
    targets.all_answered("restart", answered);
    Ok(())
}
