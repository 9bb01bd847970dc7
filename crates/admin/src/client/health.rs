//! Asks the HTTP listener of a server about its health. These routes answer without TLS and without a login on every server.

use super::socket::Socket;
use std::{
    io::{self, Read},
    time::Duration,
};

/// Longest answer that is read, in bytes.
const ANSWER_BYTES: u64 = 64 * 1024;

/// The part of an HTTP error that is shown.
#[derive(serde::Deserialize)]
struct ErrorBody {
    message: String,
}

/// Asks `/health/ready` whether the server can take requests; the inner error is its reason.
pub fn is_ready(http: &str, timeout: Duration) -> io::Result<Result<(), String>> {
    ask(http, "/health/ready", timeout)
}

/// Asks `/health/quorum` whether every slot has a quorum of owners that can serve; the inner error is the reason.
pub fn has_quorum(http: &str, timeout: Duration) -> io::Result<Result<(), String>> {
    ask(http, "/health/quorum", timeout)
}

/// Asks `/health/safe-to-stop` whether requests would succeed without the server; the inner error is the reason.
pub fn is_safe_to_stop(http: &str, timeout: Duration) -> io::Result<Result<(), String>> {
    ask(http, "/health/safe-to-stop", timeout)
}

fn ask(http: &str, path: &str, timeout: Duration) -> io::Result<Result<(), String>> {
    let mut stream = Socket::open(http, None, timeout)?;
    stream.send(format!("GET {path} HTTP/1.1\r\nHost: {http}\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.take(ANSWER_BYTES).read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    if head.split(' ').nth(1) == Some("200") {
        return Ok(Ok(()));
    }
    let reason = serde_json::from_str::<ErrorBody>(body).map(|error| error.message);
    Ok(Err(reason.unwrap_or_else(|_| head.lines().next().unwrap_or_default().to_owned())))
}
