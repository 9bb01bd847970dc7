//! Asks the HTTP listener of a server about its health. These routes answer without TLS and without a login on every server.

use std::{io, time::Duration};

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
    let config = ureq::config::Config::builder().timeout_global(Some(timeout)).http_status_as_error(false);
    let agent = config.proxy(None).max_redirects(0).build().new_agent();
    let mut response = agent.get(format!("http://{http}{path}")).call().map_err(ureq::Error::into_io)?;
    let body = response.body_mut().with_config().limit(ANSWER_BYTES).read_to_string();
    let body = body.map_err(ureq::Error::into_io)?;
    match response.status().as_u16() {
        200 => Ok(Ok(())),
        503 => Ok(Err(serde_json::from_str(&body).map_or(body, |error: ErrorBody| error.message))),
        status => Err(io::Error::other(format!("{http} answers a health check with the status {status}"))),
    }
}
