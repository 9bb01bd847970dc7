//! `clockwise export` and `import`, and the reader and writer below them.

mod acl_files;
mod blocks;
mod checking;
mod collections;
mod failures;
mod feeds;
mod files;
mod following;
mod from_redis;
mod full_sources;
mod full_targets;
mod guides;
mod jobs;
mod large;
mod measured;
mod mistakes;
mod moments;
mod moving;
mod namespaces;
mod only_missing;
mod page_ends;
mod points;
mod rdb_files;
mod replacing;
mod restoring;
mod streams;
mod tables;
mod to_redis;
mod whole_copies;
mod workload;

use crate::harness::{Finished, Pipe, TestCluster, clockwise, eventually, finish, finish_at as run};
use clockwise_wire::resp::Reply;
use serde_json::Value;
use std::{
    io::Write,
    net::SocketAddr,
    process::{Child, Stdio},
    time::Duration,
};

const PATIENCE: Duration = Duration::from_secs(60);
/// A loaded machine must not turn a reply into a timeout, and its disk may be nearly full.
const FLAGS: [&str; 4] = ["--timeout-ms", "15000", "--disk-reserve", "16MiB"];
/// An expiry in the year 2096.
const LATER_MS: u64 = 4_000_000_000_000;

fn connect(address: SocketAddr) -> Pipe {
    Pipe::with_patience(address, PATIENCE).unwrap()
}

/// Runs a command whose words are separated by spaces, again after `TRYAGAIN`. Any other error fails the test.
#[track_caller]
fn say(pipe: &mut Pipe, line: &str) -> Reply {
    let mut reply = Reply::Null;
    eventually("enough servers answer", PATIENCE, || {
        reply = pipe.say(line).unwrap();
        !matches!(&reply, Reply::Error(text) if text.starts_with(b"TRYAGAIN"))
    });
    assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    reply
}

/// The standard output of a command that must succeed.
#[track_caller]
fn succeed(server: SocketAddr, arguments: &[&str]) -> String {
    let done = run(server, arguments);
    assert_eq!(done.code, Some(0), "{arguments:?}: {}", done.err);
    done.out
}

fn import(cluster: &TestCluster, lines: &str) {
    succeed(cluster.cluster(0), &["import", &save(cluster, "import.jsonl", lines)]);
}

/// Starts a command with pipes for all three streams.
fn spawn(server: SocketAddr, arguments: &[&str]) -> Child {
    let mut command = clockwise();
    command.args(arguments).args(["--server", &server.to_string()]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Writes the rest of a command's input, and waits for its end.
fn end_with(mut child: Child, input: &str) -> Finished {
    // A command that has failed reads no more.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    Finished { code: output.status.code(), out: text(output.stdout), err: text(output.stderr) }
}

/// Writes a file into the cluster's folder, and returns its path.
fn save(cluster: &TestCluster, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = cluster.folder.path().join(name);
    std::fs::write(&path, content).unwrap();
    path.to_str().unwrap().to_owned()
}

#[track_caller]
fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// Fails unless both texts have the same lines, each as often.
#[track_caller]
fn assert_same_lines(found: &str, expected: &str) {
    let [mut found, mut expected] = [found, expected].map(|text| Vec::from_iter(text.lines()));
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found.iter().zip(&expected).find(|(found, expected)| found != expected), None);
    assert_eq!(found.len(), expected.len());
}

/// The line of an export for a plain value in database 0.
fn plain_line(key: &str, value: &str) -> String {
    format!("{{\"v\":1,\"db\":0,\"key\":\"{key}\",\"type\":\"string\",\"value\":\"{value}\"}}\n")
}
