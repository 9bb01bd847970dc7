//! `completions`: prints the script with which a shell completes the command line.

use crate::out::{self, CommandResult};
use clap::{Args, Command};
use clap_complete::Shell;
use std::process::ExitCode;

/// Flags of `completions`.
#[derive(Args)]
#[command(after_help = "Example, in ~/.bashrc: source <(clockwise completions bash)")]
pub struct Completions {
    /// The shell
    shell: Shell,
}

impl Completions {
    /// Prints the script.
    pub fn run(self, mut program: Command) -> CommandResult {
        // The generator panics if it cannot write, as to a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut program, "clockwise", &mut script);
        out::raw(&script)?;
        Ok(ExitCode::SUCCESS)
    }
}
