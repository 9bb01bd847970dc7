//! Waits for conditions.

use std::time::{Duration, Instant};

/// Ends a wait that would never end. It says nothing about speed, so it is far longer than a busy machine needs.
pub const HANG_GUARD: Duration = Duration::from_secs(90);

/// Flags for servers whose requests must not time out on a busy machine. The deadline is below [`HANG_GUARD`], so that
/// a test shows the server's own error.
pub const PATIENT: [&str; 2] = ["--timeout-ms", "30000"];

/// The shortest pause between two questions.
const PAUSE: Duration = Duration::from_millis(10);

/// Repeats a question until the answer is yes. Panics with `what` after [`HANG_GUARD`].
#[track_caller]
pub fn wait_until(what: &str, question: impl FnMut() -> bool) {
    assert!(comes_true(HANG_GUARD, question), "not within {HANG_GUARD:?}: {what}");
}

/// The same with another limit, for long tests. It keeps asking often, to see states that pass.
#[track_caller]
pub fn eventually(what: &str, limit: Duration, question: impl FnMut() -> bool) {
    assert!(poll(limit, PAUSE, question), "not within {limit:?}: {what}");
}

/// Whether the answer becomes yes in time, for callers that report the last state themselves.
#[must_use]
pub fn comes_true(limit: Duration, question: impl FnMut() -> bool) -> bool {
    poll(limit, 25 * PAUSE, question)
}

/// The pauses grow with the wait, so that costly questions leave the CPU to the servers.
fn poll(limit: Duration, longest_pause: Duration, mut question: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !question() {
        if began.elapsed() >= limit {
            return false;
        }
        std::thread::sleep((began.elapsed() / 10).clamp(PAUSE, longest_pause));
    }
    true
}
