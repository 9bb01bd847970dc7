//! The `clockwise` binary. It reads flags and prints; `server` and `admin` do the work.
#![forbid(unsafe_code)]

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
