//! The read-only HTTP routes about the cluster, and the OpenAPI description of all routes. Every answer in these tests is
//! compared with that description.

mod access;
mod browsing;
mod collections;
mod description;
mod namespaces;
mod schema;
mod states;
mod team_health;
mod team_load;
mod team_view;
mod web_pages;

use crate::harness::{
    HANG_GUARD, TestCluster, comes_true,
    http::{Http, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use std::{net::SocketAddr, time::Duration};

/// Longer than anything takes, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
/// Neither a nearly full disk nor a busy machine is tested here.
const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--timeout-ms", "20000"];

/// An HTTP response.
#[derive(Debug)]
pub struct HttpAnswer {
    pub status: u16,
    response: Response,
    /// `Null` unless the body is JSON.
    pub json: Value,
}

impl HttpAnswer {
    fn header(&self, name: &str) -> Option<&str> {
        self.response.header(name)
    }
}

/// Sends a request such as `GET /v1/ring`. A `PUT` writes the value `v`.
pub fn exchange(http: &Http, request: &str, headers: &[&str]) -> HttpAnswer {
    let response = http.send(request, headers, if request.starts_with("PUT") { "v" } else { "" });
    let is_json = response.header("content-type").is_some_and(|kind| kind.starts_with("application/json"));
    let json = if is_json && !request.starts_with("HEAD") { response.json() } else { Value::Null };
    let answer = HttpAnswer { status: response.status, response, json };
    schema::check_answer(request, &answer);
    answer
}

/// Repeats a request to `/v1` after a 503, which a busy machine causes at any time.
fn send(address: SocketAddr, request: &str, headers: &[&str]) -> HttpAnswer {
    repeat(
        || exchange(&Http::connect(address), request, headers),
        |answer| answer.status != 503 || !request.contains(" /v1/"),
    )
}

#[track_caller]
fn repeat(mut request: impl FnMut() -> HttpAnswer, is_good: impl Fn(&HttpAnswer) -> bool) -> HttpAnswer {
    let mut last = None;
    let ended = comes_true(HANG_GUARD, || is_good(last.insert(request())));
    let answer = last.unwrap();
    assert!(ended, "{} {:.4000}", answer.status, answer.response.body);
    answer
}

/// The header that logs a user in.
pub fn login(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Repeats a request until it is answered with a report for which `holds` is true.
#[track_caller]
pub fn until(request: impl FnMut() -> HttpAnswer, holds: impl Fn(&Value) -> bool) -> Value {
    repeat(request, |answer| answer.status == 200 && holds(&answer.json)).json
}

/// The same for a path of the first server, without a login.
#[track_caller]
fn report(cluster: &TestCluster, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    until(|| send(cluster.http(0), &format!("GET {path}"), &[]), holds)
}

#[track_caller]
fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("no list: {value}"))
}

/// One field of all elements of a list.
fn column(elements: &Value, field: &str) -> Value {
    list(elements).iter().map(|element| element[field].clone()).collect()
}
