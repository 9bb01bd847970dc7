//! The test kit of `processes` and `data_path`: servers as processes ([`TestCluster`]) or in this process
//! ([`Cluster`]), ports, Redis and HTTP clients, a relay, and waits.
#![allow(dead_code, unused_imports, reason = "each test program uses a part of the kit")]

mod client;
mod cluster;
pub mod http;
mod in_process;
mod notify;
mod pipe;
mod ports;
mod process;
mod redis_server;
mod relay;
mod repairs;
mod sockets;
mod static_program;
mod tenants;
mod wait;
mod writers;

pub use client::{Client, is_error, pipeline, run, text};
pub use cluster::{SECRET, TestCluster, ok};
pub use in_process::{Cluster, RunningServer};
pub use notify::NotifySocket;
pub use pipe::Pipe;
pub use ports::Ports;
pub use process::{Finished, Process, clockwise, clockwise_in, finish, finish_at, memory_kib, send_signal};
pub use redis_server::{RedisServer, SourceRedis};
pub use relay::{FRONT, Relay, forward};
pub use repairs::{sum, unsettled};
pub use sockets::{read_some, socket};
pub use static_program::{in_repository, static_program};
pub use tenants::{add_namespace, namespace_client, namespace_password};
pub use wait::{HANG_GUARD, PATIENT, comes_true, eventually, wait_until};
pub use writers::{Acknowledged, Writers};

use std::{
    env,
    io::Write,
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Held to change the machine's network interfaces, or to keep other tests from that: Chromium aborts its requests at each change.
pub fn lock_interfaces() -> MutexGuard<'static, ()> {
    static INTERFACES: Mutex<()> = Mutex::new(());
    INTERFACES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reports that a test did not run. The text is written to stderr directly, so that it is not captured and appears in
/// the output of a run. CI fails on it, unless `.ci/allowed-skips` has it.
pub fn skipped(test: &str, why: &str) {
    let line = format!("SKIPPED {test}: {why}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}

/// Whether all tools are installed. If not, `test` is reported as skipped.
pub fn has_tools(test: &str, tools: &[&str]) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    let is_missing = |tool: &&&str| !env::split_paths(&path).any(|folder| folder.join(tool).is_file());
    tools.iter().find(is_missing).inspect(|tool| skipped(test, &format!("{tool} is not installed"))).is_none()
}

/// A number from the environment.
pub fn setting(name: &str, usual: u64) -> u64 {
    env::var(name).map_or(usual, |text| text.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}
