//! `engine-bench`: runs the storage engine alone under long loads, with the threads that a server gives it.

mod endurance;
mod load;
mod threads;

use clap::Parser;
use endurance::{Soak, Stalls};
use harness::output;
use std::{
    env,
    os::unix::process::CommandExt,
    process::{self, ExitCode},
};

/// Checks the pauses and the memory of the storage engine.
#[derive(Parser)]
#[command(name = "engine-bench", version)]
enum Command {
    Stalls(Stalls),
    Soak(Soak),
}

/// Restarts the program with two malloc arenas, as servers do.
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
    let command = Command::parse();
    limit_arenas();
    let result = match command {
        Command::Stalls(stalls) => stalls.run(),
        Command::Soak(soak) => soak.run(),
    };
    output::exit_code("engine-bench", result)
}
