//! The `clockwise` binary. It reads flags and prints; `server` and `admin` do the work.
#![forbid(unsafe_code)]
// The printing macros panic if the output is closed, and block while its reader is slow.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod cli;
mod dev;
mod flags;
mod kubernetes;
mod out;
mod rejoining;

use std::process::ExitCode;

fn main() -> ExitCode {
    if cfg!(target_feature = "crt-static") {
        clockwise::use_built_in_resolvers();
    }
    cli::run()
}
