//! Parses the input of a connection, decides when each command may start, and passes it to the code that runs it.

mod all_servers;
mod execute;
mod fast_path;
mod keyless;
mod pipeline;
mod sentinel;

pub(super) use pipeline::{NextStep, Turn, prefetch_keys, run_commands};
