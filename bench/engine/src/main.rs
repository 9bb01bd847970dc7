//! `engine-bench`: compares the storage engine of Clockwise with RocksDB and fjall, with the same work and the same
//! memory.
//!
//! The main figures are CPU time per operation, including background work, and wall time. Each row of each engine runs
//! in its own process (this program again, with a hidden subcommand). Engines take turns, and figures are medians.

mod endurance;
mod install;
mod load;
mod measure;
mod metric;
mod options;
mod report;
mod row;
mod schedule;
mod setup;
mod store;

use anyhow::{Result, bail};
use clap::Parser;
use harness::{machine, output};
use options::{Command, Options, RunOptions};
use report::Report;
use row::Task;
use serde_json::json;
use std::{
    env,
    os::unix::process::CommandExt,
    process::{self, ExitCode},
};
use store::{Clockwise, Engine};

/// Restarts the program with two malloc arenas, as servers do. For the other engines, the number
/// of arenas is not limited.
fn limit_arenas() {
    let name = "MALLOC_ARENA_MAX";
    if env::var_os(name).is_none()
        && let Ok(program) = env::current_exe()
    {
        let error = process::Command::new(program).args(env::args_os().skip(1)).env(name, "2").exec();
        eprintln!("engine-bench: as many heaps as threads: {error}");
    }
}

fn main() -> ExitCode {
    let options = Options::parse();
    let runs_clockwise = match &options.command {
        None => false,
        Some(Command::Row(given) | Command::Fill(given)) => given.engine() == Engine::Clockwise,
        Some(Command::Stalls(_) | Command::HitRate(_) | Command::Soak(_)) => true,
    };
    if runs_clockwise {
        limit_arenas();
    }
    let result = match &options.command {
        None => compare(&options.run),
        Some(Command::Stalls(given)) => given.run(),
        Some(Command::HitRate(given)) => given.run(),
        Some(Command::Soak(given)) => given.run(),
        Some(Command::Row(given)) => run_row(given.engine(), &given.task(), false),
        Some(Command::Fill(given)) => run_row(given.engine(), &given.task(), true),
    };
    output::exit_code("engine-bench", result)
}

fn run_row(engine: Engine, task: &Task, fill: bool) -> Result<()> {
    let figures = match engine {
        Engine::Clockwise => row::run::<Clockwise>(task, fill),
        #[cfg(feature = "fjall")]
        Engine::Fjall => row::run::<store::Fjall>(task, fill),
        #[cfg(not(feature = "fjall"))]
        Engine::Fjall => bail!("compiled without fjall"),
        #[cfg(rocksdb)]
        Engine::Rocksdb => row::run::<store::Rocksdb>(task, fill),
        #[cfg(not(rocksdb))]
        Engine::Rocksdb => bail!("compiled without RocksDB"),
    }?;
    println!("{}", serde_json::to_string(&figures)?);
    Ok(())
}

fn compare(options: &RunOptions) -> Result<()> {
    let mut skipped = Vec::new();
    let is_chosen = |engine: &Engine| options.engines.is_empty() || options.engines.contains(engine);
    let mut engines: Vec<Engine> = Engine::ALL.into_iter().filter(is_chosen).collect();
    if engines.contains(&Engine::Rocksdb) && !Engine::Rocksdb.is_linked() {
        skipped.push(format!("the comparison with RocksDB: {}", install::try_with_rocksdb()));
        engines.retain(|engine| *engine != Engine::Rocksdb);
    }
    if engines.contains(&Engine::Fjall) && !Engine::Fjall.is_linked() {
        skipped.push("the comparison with fjall: compiled without the feature `fjall`".to_owned());
        engines.retain(|engine| *engine != Engine::Fjall);
    }
    if engines.is_empty() {
        bail!("no engine is left: {}", skipped.join("; "));
    }
    for reason in &skipped {
        eprintln!("SKIPPED: {reason}");
    }
    let folder = output::fresh_folder(options.data.as_deref(), "engine-bench-data")?;
    let mut report = Report::default();
    report.more.insert("machine".into(), machine::description());
    report.more.insert("skipped".into(), json!(skipped));
    report.more.insert("quick".into(), json!(options.quick));
    report.more.insert("rounds".into(), json!(options.rounds));
    let outcome = schedule::run(options, &engines, &folder, &mut report);
    report.more.insert("load_average_at_end".into(), json!(machine::load_average()));
    // Report what was measured, even if something failed.
    println!("{}", report.to_markdown());
    output::write_json(options.json.as_deref(), &report.to_json())?;
    output::print_gaps(&skipped, &report.failures);
    outcome?;
    output::remove_folder(&folder)?;
    if report.failures.is_empty() { Ok(()) } else { bail!("{} rows failed", report.failures.len()) }
}
