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
use std::{collections::BTreeSet, fs, path::Path, process::ExitCode};
use targets::Targets;
use trial::Findings;

fn main() -> ExitCode {
    exit_code("recovery-bench", run(&Options::parse()))
}

fn run(options: &Options) -> Result<()> {
    let phases = BTreeSet::from_iter(options.phases.iter().copied());
    let under_load = &phases & &BTreeSet::from([Phase::Return, Phase::LostDisk]);
    ensure!(options.plot.is_none() || !under_load.is_empty(), "--plot needs the phase return or lost-disk");
    let older = options.against.as_deref().map(|it| clockwise_binary(Some(it), "release")).transpose()?;
    let program = clockwise_binary(options.clockwise.as_deref(), "release")?;
    println!("{}", machine::description());
    let mut targets = Targets::default();
    if let Some(minutes) = options.endurance.minutes {
        endurance::run(&program, minutes, options, &mut targets)?;
        return targets.verdict();
    }
    let mut measure = |program: Option<&Path>, divisor: u64, phases: &BTreeSet<Phase>, is_baseline| {
        let Some(program) = program.filter(|_| !phases.is_empty()) else { return Ok(Findings::default()) };
        let sharded = options.keys / divisor;
        let namespaced = options.namespaced_keys() / divisor;
        let version = machine::version(program).unwrap_or_default();
        targets.begin(format!("{version}, {sharded} + {namespaced} keys"), is_baseline);
        let keyspaces = [
            Keyspace { name: "sharded", listener: Listener::Plain, keys: sharded, value_bytes: VALUE_BYTES },
            Keyspace {
                name: "namespace",
                listener: Listener::Namespace,
                keys: namespaced,
                value_bytes: VALUE_BYTES,
            },
        ];
        trial::run(program, keyspaces, phases, options, &mut targets)
    };
    let large = measure(Some(&program), 1, &phases, false)?;
    if let Some((path, timeline)) = options.plot.as_ref().zip(large.timeline.as_ref()) {
        fs::write(path, timeline.svg()).with_context(|| format!("write {}", path.display()))?;
    }
    let small = measure((!options.one_size).then_some(&program), 10, &under_load, false)?;
    let baseline = measure(older.as_deref(), 1, &large.copies.keys().map(yardstick).collect(), true)?;
    compare(&large, &small, &baseline, &mut targets);
    targets.verdict()
}

/// The copy of the older release that a copy is compared with.
fn yardstick(phase: &Phase) -> Phase {
    if *phase == Phase::LostDisk { Phase::LostDisk } else { Phase::Join }
}

fn compare(large: &Findings, small: &Findings, baseline: &Findings, targets: &mut Targets) {
    targets.begin("comparisons".to_owned(), false);
    if let Some((large, small)) = large.catch_up.zip(small.catch_up) {
        targets.at_most("return: time, large / small", large.seconds / small.seconds, 2.0);
        // Missed writes that are still in memory cost no read at all.
        targets.at_most(
            "return: extra bytes read, large / small",
            large.read_ratio / small.read_ratio.max(1.0),
            2.0,
        );
    }
    for (phase, copied) in &large.copies {
        let (name, rate) = (phase.name(), copied.mb_per_s());
        match baseline.copies.get(&yardstick(phase)) {
            None => println!("{name}: no target without --against"),
            Some(older) if older.keys == 0 => {
                targets.require(false, "the older release has copied nothing: raise --copy-limit")
            }
            Some(older) if *phase == Phase::LostDisk => targets.at_most(
                "lost-disk: time for a key / that of the older release",
                older.mb_per_s() / rate,
                0.5,
            ),
            Some(older) => targets.at_least(
                &format!("{name}: rate / join of the older release"),
                rate / older.mb_per_s(),
                10.0,
            ),
        }
        if let Some(files) = large.files_mb_per_s.filter(|_| *phase != Phase::LostDisk) {
            println!("{name}: rate / copying the files: {:.2} (goal 0.5)", rate / files);
        }
    }
}
