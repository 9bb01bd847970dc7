//! `completions`: prints the script with which a shell completes the command line.

use crate::out::{self, CommandResult};
use clap::{Arg, Args, Command};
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
    pub fn run(self, program: Command) -> CommandResult {
        // The generator panics if it cannot write, as to a closed pipe.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut without_colons(program), "clockwise", &mut script);
        out::raw(&script)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The script for zsh would read a value name such as `HOST:PORT` as two values.
fn without_colons(command: Command) -> Command {
    let has_colon =
        |arg: &Arg| arg.get_value_names().unwrap_or_default().iter().any(|name| name.contains(':'));
    command
        .mut_args(|arg| if has_colon(&arg) { arg.value_name("ADDRESS") } else { arg })
        .mut_subcommands(without_colons)
}
