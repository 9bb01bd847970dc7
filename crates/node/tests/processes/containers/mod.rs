//! The image, the Compose file, the Helm chart, the alert rules and the board.
//!
//! No container engine runs. `runtime` does its part: it runs the files of the image in bubblewrap and in network namespaces.
//! The tests with real pods are in `packaging/helm/tests`.

mod api_server;
mod chart;
mod compose;
mod image;
mod monitoring;
mod runtime;

use crate::harness::{Finished, in_repository};
use serde_json::Value;
use std::{
    env,
    io::Write,
    path::Path,
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

/// Longer than anything takes, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(180);

/// A tool that sees no variables and no configuration of the user, and so no cluster or engine of the user either.
fn tool(program: &str, home: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default()).env("HOME", home);
    command.env("KUBECONFIG", home.join("kubeconfig"));
    command.env("DOCKER_HOST", format!("unix://{}/no-engine", home.display()));
    command
}

/// Runs a command to its end.
fn run(command: &mut Command, input: &str) -> Finished {
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let output = std::thread::scope(|scope| {
        // A program that fails does not read its input.
        scope.spawn(move || drop(stdin.write_all(input.as_bytes())));
        child.wait_with_output().unwrap()
    });
    output.into()
}

/// Repeats an attempt until it succeeds. Attempts start processes, so the pauses are long.
#[track_caller]
fn retry<T>(what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(why) => assert!(began.elapsed() < LIMIT, "not within {LIMIT:?}: {what}: {why}"),
        }
        sleep(Duration::from_millis(500));
    }
}

/// The body of a successful answer, or else what went wrong.
fn curl(arguments: &[&str]) -> Result<String, String> {
    let flags =
        ["--disable", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*", "--max-time", "10"];
    let done = run(Command::new("curl").args(flags).args(arguments), "");
    if done.code == Some(0) { Ok(done.out) } else { Err(done.err + &done.out) }
}

/// A path in `packaging`.
fn packaged(path: &str) -> String {
    in_repository("packaging").join(path).canonicalize().unwrap().to_str().unwrap().to_owned()
}

/// The elements of a list, which may be absent.
fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

fn texts(value: &Value) -> Vec<String> {
    list(value).iter().map(|word| text(word).to_owned()).collect()
}
