//! Runs clusters of real processes for tests.

mod cluster;
mod notify;
mod pipe;
mod ports;
mod process;
mod read;
mod static_program;
mod writers;

pub use cluster::{SECRET, TestCluster, ok};
pub use notify::NotifySocket;
pub use pipe::Pipe;
pub use ports::Ports;
pub use process::{Finished, Process, clockwise, clockwise_in, finish, send_signal};
pub use read::read_some;
pub use static_program::{in_repository, static_program};
pub use writers::{Acknowledged, Writers};

use std::{
    io::Write,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// Held to change the machine's network interfaces, or to keep other tests from that: Chromium aborts its requests at each change.
pub fn lock_interfaces() -> MutexGuard<'static, ()> {
    static INTERFACES: Mutex<()> = Mutex::new(());
    INTERFACES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Repeats a question until the answer is yes. Panics with `what` if that takes too long.
pub fn eventually(what: &str, limit: Duration, mut question: impl FnMut() -> bool) {
    let began = Instant::now();
    while !question() {
        assert!(began.elapsed() < limit, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Reports that a test did not run. The text is written to stderr directly, so that it is not captured and appears in
/// the output of a run. CI fails on it, unless `.ci/allowed-skips` has it.
pub fn skipped(test: &str, why: &str) {
    let line = format!("SKIPPED {test}: {why}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}
