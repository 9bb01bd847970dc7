//! `cluster-bench`: compares a Clockwise cluster with Redis and Cassandra, in turn and under the same load.
//!
//! The main figure is operations per second of *server* CPU. The load generator runs in this process, whose CPU is not
//! counted. So the figure hardly depends on how many cores the servers and the generator share.

mod cassandra;
mod cql;
mod data;
mod disk;
mod load;
mod options;
mod report;
mod scenario;
mod system;
mod topology;

use anyhow::{Result, bail, ensure};
use clap::Parser;
use harness::{machine, output};
use options::{Options, Programs};
use scenario::Bench;
use serde_json::json;
use std::process::ExitCode;

fn main() -> ExitCode {
    output::exit_code("cluster-bench", run(Options::parse()))
}

fn run(options: Options) -> Result<()> {
    let rows = scenario::chosen_rows(&options);
    ensure!(
        options.only.is_empty() || !rows.is_empty(),
        "--only: no comparison has {:?} in its name",
        options.only
    );
    if options.list {
        rows.iter().for_each(|name| println!("{name}"));
        return Ok(());
    }
    let programs = Programs::find(&options);
    for absent in &programs.absent {
        eprintln!("SKIPPED: {absent}");
    }
    let data = output::fresh_folder(options.data.as_deref(), "cluster-bench-data")?;
    let mut bench = Bench::new(options, programs, data);
    bench.note("machine", machine::description());
    bench.note("versions", bench.programs.versions());
    bench.note("skipped", json!(bench.programs.absent));
    bench.note(
        "options",
        json!({
            "rounds": bench.options.rounds,
            "connections": bench.options.connections, "value_bytes": bench.options.value,
            "keys": bench.options.in_memory().keys, "depths": bench.options.depths,
        }),
    );
    let disk = disk::sync_latency(&bench.data)?;
    eprintln!("machine: {}\nfdatasync of 4 KiB: {disk}", bench.report.more["machine"]);
    bench.note("fdatasync", disk);
    bench.run_scenarios();
    let after = disk::sync_latency(&bench.data)?;
    bench.note("fdatasync_at_end", after);
    bench.note("load_average_at_end", json!(machine::load_average()));
    // Report what was measured, even if something failed.
    println!("{}", bench.report.to_text());
    bench.save()?;
    output::print_gaps(&bench.programs.absent, &bench.report.failures);
    if bench.report.failures.is_empty() {
        return output::remove_folder(&bench.data);
    }
    eprintln!("logs and data of the last systems are in {}", bench.data.display());
    bail!("{} measurements have failed", bench.report.failures.len())
}
