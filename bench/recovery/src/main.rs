//! `recovery-bench`: a server returns, loses its disk, restarts or joins. `docs/performance/recovery.md` has the method.

mod cluster;
mod copy;
mod endurance;
mod folder;
mod latency;
mod load;
mod options;
mod restart;
mod targets;
mod trial;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use cluster::Listener;
use harness::{launcher::clockwise_binary, machine, output::exit_code};
use load::{Keyspace, VALUE_BYTES};
use options::{Options, Phase};
use std::{collections::BTreeSet, fs, process::ExitCode};
use targets::{Targets, print_goal};
use trial::Findings;

fn main() -> ExitCode {
    exit_code("recovery-bench", run(&Options::parse()))
}

fn run(options: &Options) -> Result<()> {
    let phases = BTreeSet::from_iter(options.phases.iter().copied());
    let under_load = &phases & &BTreeSet::from([Phase::Return, Phase::LostDisk]);
    ensure!(options.plot.is_none() || !under_load.is_empty(), "--plot needs the phase return or lost-disk");
    let program = clockwise_binary(options.clockwise.as_deref(), "release")?;
    println!("{}", machine::description());
    let mut targets = Targets::default();
    if let Some(minutes) = options.endurance.minutes {
        endurance::run(&program, minutes, options, &mut targets)?;
        return targets.verdict();
    }
    let mut measure = |divisor: u64, phases: &BTreeSet<Phase>| {
        let sharded = options.keys / divisor;
        let namespaced = options.namespaced_keys() / divisor;
        let version = machine::version(&program).unwrap_or_default();
        targets.begin(format!("{version}, {sharded} + {namespaced} keys"));
        let keyspaces = [
            Keyspace { name: "sharded", listener: Listener::Plain, keys: sharded, value_bytes: VALUE_BYTES },
            Keyspace {
                name: "namespace",
                listener: Listener::Namespace,
                keys: namespaced,
                value_bytes: VALUE_BYTES,
            },
        ];
        trial::run(&program, keyspaces, phases, options, &mut targets)
    };
    let large = measure(1, &phases)?;
    if let Some((path, timeline)) = options.plot.as_ref().zip(large.timeline.as_ref()) {
        fs::write(path, timeline.svg()).with_context(|| format!("write {}", path.display()))?;
    }
    let small = if options.one_size || under_load.is_empty() {
        Findings::default()
    } else {
        measure(10, &under_load)?
    };
    compare(&large, &small, &mut targets);
    targets.verdict()
}

fn compare(large: &Findings, small: &Findings, targets: &mut Targets) {
    targets.begin("comparisons".to_owned());
    if let Some((large, small)) = large.catch_up.zip(small.catch_up) {
        print_goal("return: time, large / small", large.seconds / small.seconds, 2.0);
        // Missed writes that are still in memory cost no read at all.
        print_goal(
            "return: extra bytes read, large / small",
            large.read_ratio / small.read_ratio.max(1.0),
            2.0,
        );
    }
    for (phase, copied) in &large.copies {
        let (name, rate) = (phase.name(), copied.mb_per_s());
        if let Some(files) = large.files_mb_per_s.filter(|_| *phase != Phase::LostDisk) {
            println!("{name}: rate / copying the files: {:.2} (goal 0.5)", rate / files);
        }
    }
}
