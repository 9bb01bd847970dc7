//! Runs the rows: round by round, row by row, engines in turn, each in a fresh process.

use crate::{
    measure::Figures,
    options::{RunOptions, TaskOptions},
    report::{Report, Run},
    row::{Row, Task},
    store::Engine,
};
use anyhow::{Context, Result, ensure};
use harness::output::remove_folder;
use std::{
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Runs all rows. A row that fails is recorded, and the others continue.
pub fn run(options: &RunOptions, engines: &[Engine], folder: &Path, report: &mut Report) -> Result<()> {
    for case in options.cases() {
        for round in 0..options.rounds.max(1) {
            eprintln!("{}, round {} of {}", case.name(), round + 1, options.rounds);
            for row in options.rows() {
                // Sizes hardly differ between rounds.
                if row == Row::Uncompressed && round > 0 {
                    continue;
                }
                let turns = engines.iter().cycle().skip(round as usize % engines.len()).take(engines.len());
                for &engine in turns {
                    let task = Task {
                        row,
                        case,
                        folder: engine_folder(folder, engine, row.needs_data() || row == Row::PutRandom),
                        round,
                        quick: options.quick,
                    };
                    measure(engine, &task, report);
                }
            }
            clear(folder)?;
        }
    }
    Ok(())
}

fn measure(engine: Engine, task: &Task, report: &mut Report) {
    let Task { row, case, round, .. } = *task;
    match run_in_child(engine, task) {
        Ok(figures) => {
            let cpu_us = figures.cpu_ns as f64 / 1e3 / figures.operations as f64;
            eprintln!(
                "  {row:?} {}: {cpu_us:.2} us of CPU each, {} ms",
                engine.name(),
                figures.wall_ns / 1_000_000
            );
            report.runs.push(Run { case, row, engine, round, figures });
        }
        Err(error) => {
            eprintln!("  {row:?} {}: FAILED: {error:#}", engine.name());
            report.failures.push(format!("{row:?} of {}, {}: {error:#}", engine.name(), case.name()));
        }
    }
}

/// The folder of an engine: one that several rows share, or one for a single row.
fn engine_folder(folder: &Path, engine: Engine, shared: bool) -> PathBuf {
    folder.join(format!("{}-{}", engine.name(), if shared { "data" } else { "row" }))
}

fn run_in_child(engine: Engine, task: &Task) -> Result<Figures> {
    if !task.row.needs_data() {
        remove_folder(&task.folder)?;
    }
    if task.row == Row::Reopen {
        fill_and_kill(engine, task)?;
    }
    let output = command("row", engine, task)?.stdout(Stdio::piped()).output()?;
    ensure!(output.status.success(), "the process ended with {}", output.status);
    let figures = serde_json::from_slice(&output.stdout).context("read the figures")?;
    if !task.row.needs_data() && task.row != Row::PutRandom {
        remove_folder(&task.folder)?;
    }
    Ok(figures)
}

fn command(subcommand: &str, engine: Engine, task: &Task) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg(subcommand).args(TaskOptions::arguments(engine, task)).stdin(Stdio::null());
    Ok(command)
}

/// Starts a process that puts keys, and kills it with SIGKILL.
fn fill_and_kill(engine: Engine, task: &Task) -> Result<()> {
    let mut child = command("fill", engine, task)?.stdout(Stdio::piped()).spawn()?;
    let mut line = String::new();
    let output = child.stdout.take().context("the output is piped")?;
    let read = BufReader::new(output).read_line(&mut line);
    child.kill()?;
    let status = child.wait()?;
    read?;
    ensure!(line == "ready\n", "the process that puts ended with {status}");
    Ok(())
}

/// Removes the folders of a round.
fn clear(folder: &Path) -> Result<()> {
    for engine in Engine::ALL {
        for shared in [true, false] {
            remove_folder(&engine_folder(folder, engine, shared))?;
        }
    }
    Ok(())
}
