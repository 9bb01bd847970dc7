//! The read-only HTTP routes about the cluster, and the OpenAPI description of all routes. Every answer in these tests is
//! compared with that description.

mod access;
mod collections;
mod description;
mod schema;
mod states;
mod weakenings;
mod web_pages;

use crate::harness::TestCluster;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;
use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    time::{Duration, Instant},
};

/// Longer than anything takes, even on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
/// Neither a nearly full disk nor a busy machine is tested here.
const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--timeout-ms", "20000"];

/// An HTTP response.
#[derive(Debug)]
pub struct HttpAnswer {
    pub status: u16,
    /// In lower case.
    head: String,
    /// `Null` unless the body is JSON.
    pub json: Value,
}

impl HttpAnswer {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

/// Sends a request such as `GET /v1/ring`. A `PUT` writes the value `v`.
pub fn exchange(stream: &mut (impl Read + Write), request: &str, headers: &[&str]) -> HttpAnswer {
    let has_host = headers.iter().any(|header| header.starts_with("Host:"));
    let headers: String = headers
        .iter()
        .chain((!has_host).then_some(&"Host: localhost"))
        .map(|it| format!("{it}\r\n"))
        .collect();
    let body = if request.starts_with("PUT") { "v" } else { "" };
    let text = format!(
        "{request} HTTP/1.1\r\n{headers}Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(text.as_bytes()).unwrap();
    let text = io::read_to_string(stream).unwrap();
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let (status, head) = (head[9..12].parse().unwrap(), head.to_ascii_lowercase());
    let is_json = head.contains("content-type: application/json") && !request.starts_with("HEAD");
    let answer = HttpAnswer {
        status,
        head,
        json: if is_json { serde_json::from_str(body).unwrap() } else { Value::Null },
    };
    schema::check_answer(request, &answer);
    answer
}

/// Repeats a request to `/v1` after a 503, which a busy machine causes at any time.
fn send(address: SocketAddr, request: &str, headers: &[&str]) -> HttpAnswer {
    let began = Instant::now();
    loop {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        let answer = exchange(&mut stream, request, headers);
        if answer.status != 503 || !request.contains(" /v1/") || began.elapsed() > LIMIT {
            return answer;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// The header that logs a user in.
pub fn login(user: &str, password: &str) -> String {
    format!("Authorization: Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Repeats a request until it is answered with a report for which `holds` is true.
#[track_caller]
pub fn until(mut request: impl FnMut() -> HttpAnswer, holds: impl Fn(&Value) -> bool) -> Value {
    let began = Instant::now();
    loop {
        let answer = request();
        if answer.status == 200 && holds(&answer.json) {
            return answer.json;
        }
        assert!(began.elapsed() < LIMIT, "{} {:.4000}", answer.status, answer.json.to_string());
        std::thread::sleep(Duration::from_millis(250));
    }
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
