//! `instructions`: counts the instructions of requests, and compares them with the last figures.
//!
//! Three or four servers run in this process: the real coordinator, replica, storage engine and codecs, with virtual time and
//! without sockets, threads and disks. Callgrind counts what they execute for a fixed number of requests. The figures
//! do not depend on what else the machine does, and differ by almost nothing from run to run. One more case sends its
//! requests over a socket to a whole server.

mod callgrind;
mod case;
mod cluster;
mod figures;
mod namespace;
#[cfg(feature = "node")]
mod node;
mod serve;
mod server;
mod workload;

use anyhow::{Result, bail, ensure};
use case::Case;
use clap::{Parser, ValueEnum};
use figures::{Figures, Verdict};
use harness::{machine::find_program, output::exit_code};
use std::{path::PathBuf, process::ExitCode};

/// Counts the instructions of requests with callgrind, and compares them with the last figures.
#[derive(Parser)]
#[command(name = "instructions", version)]
struct Options {
    /// The file with the last figures
    #[arg(long, value_name = "FILE", default_value = concat!(env!("CARGO_MANIFEST_DIR"), "/figures.json"))]
    figures: PathBuf,
    /// Count only these cases
    #[arg(long, value_enum, value_name = "CASE", value_delimiter = ',')]
    only: Vec<Case>,
    /// Write the new figures to that file. Those of other cases stay
    #[arg(long)]
    save: bool,
    /// Serve the requests of one case. Callgrind runs the program in this way
    #[arg(long, value_enum, hide = true)]
    serve: Option<Case>,
}

fn main() -> ExitCode {
    let options = Options::parse();
    let result = match options.serve {
        Some(case) => serve::serve(case),
        None => measure(&options),
    };
    exit_code("instructions", result)
}

fn measure(options: &Options) -> Result<()> {
    ensure!(find_program("valgrind").is_some(), "valgrind is not installed");
    let mut last = Figures::load(&options.figures)?;
    let now = Figures::measure(if options.only.is_empty() { Case::value_variants() } else { &options.only })?;
    now.print(&last);
    if options.save {
        last.replace(now);
        return last.save(&options.figures);
    }
    match now.compare(&last) {
        Verdict::Fine => Ok(()),
        Verdict::Better => {
            println!("Much better than the last figures: write the new ones down with --save.");
            Ok(())
        }
        Verdict::Worse => {
            bail!("a request needs more instructions than before; if that is worth it, use --save")
        }
    }
}
