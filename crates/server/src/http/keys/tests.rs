//! Requests for keys over real sockets, answered by a server that says what it is told to.

use crate::{
    http::{BoxFuture, Check, Family, HttpListener, KeyService, LoginRefusal, Served, tests::ask},
    settings::Settings,
    state::cluster::book::tests::{layout_spec, member},
    state::queues::ResourceGuard,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    limits::STRING_BYTES,
    placement::layout::{Layout, LayoutSpec},
    protocol::request::{
        Ack, Basis, Level, Need, Op, Outcome, ReadAnswer, Receipt, Rejected, Request, WriteAnswer,
    },
    records::version::{DigestKey, DotSet, Kind, Record, TokenKey, Value, Version},
    time::hlc::Hlc,
};
use clockwise_policy::{ClusterPolicy, Denial, User, Users};
use serde_json::Value as Json;
use std::{
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    os::fd::RawFd,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::{Duration, Instant},
};
use tokio::sync::Semaphore;

const NOW_MS: u64 = 1_000_000;
/// In JSON this is made on a thread of its own.
static LARGE: [u8; 300_000] = [b'x'; 300_000];
/// More than sockets take on their own.
static HUGE: [u8; 32 << 20] = [0; 32 << 20];

/// Answers every request with the next outcome, and keeps what was asked.
struct FakeServer {
    settings: Settings,
    policy: Mutex<Option<Arc<ClusterPolicy>>>,
    layout: Arc<Layout>,
    outcomes: Mutex<Vec<Outcome>>,
    asked: Mutex<Vec<(Request, Option<u64>)>>,
    /// The memory that was asked for, in bytes.
    held: Mutex<Vec<usize>>,
    /// How many more clients may connect.
    free_connections: AtomicUsize,
    /// How many answers may hold memory.
    memory: Arc<Semaphore>,
    /// Clients that were disconnected because they were slow.
    slow: AtomicUsize,
}

impl Served for FakeServer {
    fn check(&self, _check: Check) -> Result<(), String> {
        Ok(())
    }

    fn ask_to_stop(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn disk_full(&self) -> bool {
        false
    }

    fn families(&self) -> Vec<Family> {
        Vec::new()
    }

    fn count_slow_client(&self) {
        self.slow.fetch_add(1, SeqCst);
    }

    fn keys(&self) -> Result<&dyn KeyService, String> {
        Ok(self)
    }
}

impl KeyService for FakeServer {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn request_defaults(&self) -> crate::http::RequestDefaults {
        crate::http::RequestDefaults {
            levels: Default::default(),
            timeout_ms: clockwise_core::limits::DEFAULT_TIMEOUT_MS,
        }
    }

    fn policy(&self) -> Option<Arc<ClusterPolicy>> {
        self.policy.lock().unwrap().clone()
    }

    fn log_in<'a>(
        &'a self,
        name: &'a [u8],
        password: &'a [u8],
        _address: SocketAddr,
    ) -> BoxFuture<'a, Result<Arc<User>, LoginRefusal>> {
        let is_right = self.settings.password.as_ref().is_none_or(|right| right.as_bytes() == password);
        let user = is_right.then(|| Arc::new(User::unrestricted(name)));
        Box::pin(async { user.ok_or(LoginRefusal::Wrong) })
    }

    fn log_in_without_password(&self, users: &Users, _: Option<&str>, _: SocketAddr) -> Option<Arc<User>> {
        self.settings.password.is_none().then(|| Arc::clone(users.default_user()))
    }

    fn audit_refusal(&self, _: &User, _: SocketAddr, _: &str, denial: &Denial) {
        unreachable!("all users have all rights: {denial:?}");
    }

    fn layout(&self) -> Option<Arc<Layout>> {
        Some(Arc::clone(&self.layout))
    }

    fn wall_ms(&self) -> u64 {
        NOW_MS
    }

    fn count_client(&self, _socket: RawFd) -> Option<ResourceGuard> {
        self.free_connections
            .try_update(SeqCst, SeqCst, |free_connections| free_connections.checked_sub(1))
            .ok()
            .map(|_| Box::new(()) as ResourceGuard)
    }

    fn hold(&self, bytes: usize) -> BoxFuture<'_, ResourceGuard> {
        self.held.lock().unwrap().push(bytes);
        Box::pin(async { Box::new(Arc::clone(&self.memory).acquire_owned().await.unwrap()) as ResourceGuard })
    }

    fn request(
        &self,
        request: Request,
        deadline_ms: Option<u64>,
        _held: Option<ResourceGuard>,
    ) -> BoxFuture<'_, Outcome> {
        self.asked.lock().unwrap().push((request, deadline_ms));
        let outcome = self.outcomes.lock().unwrap().remove(0);
        Box::pin(async move { outcome })
    }
}

struct Test {
    listener: HttpListener,
    address: SocketAddr,
    server: Arc<FakeServer>,
}

impl Test {
    fn new(password: Option<&str>, outcomes: Vec<Outcome>) -> Test {
        let server = Arc::new(FakeServer {
            settings: Settings { password: password.map(str::to_owned), ..Settings::default() },
            policy: Mutex::new(Some(Arc::default())),
            layout: layout(),
            outcomes: Mutex::new(outcomes),
            asked: Mutex::default(),
            held: Mutex::default(),
            free_connections: AtomicUsize::new(1_000),
            memory: Arc::new(Semaphore::new(2)),
            slow: AtomicUsize::default(),
        });
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = socket.local_addr().unwrap();
        let listener =
            HttpListener::open(&Default::default(), socket, Arc::clone(&server) as Arc<dyn Served>).unwrap();
        Test { listener, address, server }
    }

    /// Sends a request with additional headers and a body.
    fn send(&self, line: &str, headers: &str, body: &[u8]) -> (String, String) {
        let mut stream = TcpStream::connect(self.address).unwrap();
        let length = body.len();
        write!(
            stream,
            "{line} HTTP/1.1\r\nHost: t\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n"
        )
        .unwrap();
        stream.write_all(body).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }

    /// What the server was asked last.
    fn last(&self) -> (Request, Option<u64>) {
        self.server.asked.lock().unwrap().last().cloned().unwrap()
    }
}

fn layout() -> Arc<Layout> {
    let spec = LayoutSpec {
        cluster: [7; 16],
        token_key: TokenKey([3; 16]),
        digest_key: DigestKey([4; 16]),
        ..layout_spec(vec![member(1, "dc1", "rack1")], 1)
    };
    Arc::new(Layout::new(spec).unwrap())
}

fn receipt() -> Receipt {
    let ack = Ack { member: MemberNumber(1), owner: true, durable: true };
    Receipt { epoch: Epoch(1), required: 1, acks: [ack].into_iter().collect() }
}

/// A key with these concurrent values.
fn found(values: &[&'static [u8]]) -> Outcome {
    let mut record = Record { hi: Hlc::from_wall_ms(9), ..Record::default() };
    for (value, number) in values.iter().zip(1..) {
        let actor = Actor { member: MemberNumber(number), incarnation: 1 };
        let dot = Dot { actor, counter: 1 };
        record.seen.add(dot);
        record.versions.push(Version {
            is_found_alive: false,
            typed: false,
            dot,
            ctx: DotSet::EMPTY,
            time: Hlc::from_wall_ms(9),
            expires_ms: Some(NOW_MS + 500),
            kind: Kind::Causal,
            cmark: None,
            value: Value::Bytes(Bytes::from_static(value)),
        });
    }
    Outcome::Read(ReadAnswer::new(record, receipt()))
}

fn written() -> Outcome {
    let Outcome::Read(read) = found(&[b"x"]) else { unreachable!("it is a read") };
    let token = read.record.token();
    Outcome::Written(WriteAnswer {
        reply: token.into(),
        time: Hlc::from_wall_ms(9),
        existed: true,
        receipt: receipt(),
    })
}

fn header<'a>(head: &'a str, name: &str) -> &'a str {
    let line = head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    line.unwrap_or_else(|| panic!("no {name} in {head}"))
}

#[test]
fn a_value_is_answered_as_it_is_or_as_json() {
    let test =
        Test::new(None, vec![found(&[b"hello"]), found(&[b"hello"]), found(&[b"hello"]), found(&[&LARGE])]);
    let (head, body) = test.send("GET /v1/kv/a/b?r=2&level=strict", "", b"");
    assert!(head.starts_with("HTTP/1.1 200") && body == "hello", "{head}{body}");
    assert_eq!(header(&head, "content-type"), "application/octet-stream");
    let (request, deadline_ms) = test.last();
    assert_eq!((&request.key[..], &request.op, deadline_ms), (&b"a/b"[..], &Op::Get, None));
    assert_eq!(request.level, Level { need: Need::Count(2), strict: true });
    assert_eq!(request.timeout_ms, clockwise_core::limits::DEFAULT_TIMEOUT_MS);
    let (json_head, body) = test.send("GET /v1/kv/a/b?timeout_ms=70", "Accept: application/json\r\n", b"");
    let json: Json = serde_json::from_str(&body).unwrap();
    assert_eq!(json["context"], header(&head, "x-clockwise-context"));
    assert_eq!(json["receipt"].to_string(), header(&json_head, "x-clockwise-receipt"));
    let value = &json["values"][0];
    assert_eq!((&value["value"], &value["base64"]), (&"hello".into(), &STANDARD.encode("hello").into()));
    assert_eq!((&value["clock"], &value["ttl_ms"]), (&"([s1,1])".into(), &500.into()));
    assert_eq!(test.last().1, Some(70));
    let (head, body) = test.send("HEAD /v1/kv/a/b", "", b"");
    assert!(header(&head, "content-length") == "5" && body.is_empty(), "{head}{body}");
    let (_, body) = test.send("GET /v1/kv/a/b", "Accept: application/json\r\n", b"");
    let json: Json = serde_json::from_str(&body).unwrap();
    assert_eq!(json["values"][0]["value"].as_str().map(str::len), Some(LARGE.len()));
    assert_eq!(*test.server.held.lock().unwrap(), [5, 11, 5, 700_000], "JSON has the value twice");
    test.listener.close();
}

#[test]
fn siblings_and_missing_keys_come_with_their_context() {
    let siblings = || found(&[b"one", b"\xff"]);
    let test = Test::new(None, vec![siblings(), siblings(), found(&[])]);
    let (head, body) = test.send("GET /v1/kv/k", "", b"");
    let json: Json = serde_json::from_str(&body).unwrap();
    assert!(head.starts_with("HTTP/1.1 409") && json["code"] == "siblings", "{head}{body}");
    assert_eq!(json["context"], header(&head, "x-clockwise-context"));
    assert_eq!(json["values"][1]["value"], Json::Null, "it is not text");
    assert_eq!(json["values"][1]["base64"], "/w==");
    let (head, _) = test.send("GET /v1/kv/k", "Accept: application/json, text/plain, */*\r\n", b"");
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    let (head, body) = test.send("GET /v1/kv/k", "", b"");
    let json: Json = serde_json::from_str(&body).unwrap();
    assert!(head.starts_with("HTTP/1.1 404") && json["code"] == "no_value", "{head}{body}");
    assert_eq!(json["tombstone"], false);
    assert!(!header(&head, "x-clockwise-context").is_empty());
    test.listener.close();
}

#[test]
fn a_write_with_a_context_is_causal() {
    let test = Test::new(None, vec![written(), written(), written()]);
    let (head, body) = test.send("PUT /v1/kv/k?w=all&ttl_ms=50", "", b"\0value");
    assert!(head.starts_with("HTTP/1.1 204") && body.is_empty(), "{head}{body}");
    let value = Bytes::from_static(b"\0value");
    let plain = Op::Set { basis: Basis::Plain, value, expires_ms: Some(NOW_MS + 50) };
    assert_eq!(test.last().0.op, plain);
    let context = header(&head, "x-clockwise-context").to_owned();
    let with = format!("X-Clockwise-Context: {context}\r\n");
    let (head, body) = test.send("DELETE /v1/kv/k", &format!("Accept: application/json\r\n{with}"), b"");
    assert!(head.starts_with("HTTP/1.1 200") && body.contains(&context), "{head}{body}");
    assert!(matches!(test.last().0.op, Op::Delete { basis: Basis::Causal(token) } if !token.seen.is_empty()));
    for (path, headers) in [
        ("/v1/kv/other", with.clone()),
        ("/v1/kv/k", "X-Clockwise-Context: ???\r\n".to_owned()),
        ("/v1/kv/k", format!("{with}{with}")),
    ] {
        let (head, body) = test.send(&format!("PUT {path}"), &headers, b"v");
        assert!(head.starts_with("HTTP/1.1 400") && body.contains("bad_context"), "{head}{body}");
    }
    let (head, body) = test.send("PUT /v1/kv/k", "If-None-Match: *\r\n", b"v");
    assert!(head.starts_with("HTTP/1.1 400") && body.contains("if-none-match"), "{head}{body}");
    assert_eq!(test.server.asked.lock().unwrap().len(), 2, "nothing else was written");
    test.listener.close();
}

#[test]
fn every_failure_says_whether_the_write_was_applied() {
    let rejected = Outcome::Rejected;
    let cases = [
        (rejected(Rejected::NoQuorum { required: 2, alive: 1 }), "503", "no_quorum", "no"),
        (rejected(Rejected::Overloaded), "503", "overloaded", "no"),
        (rejected(Rejected::DiskFull), "507", "disk_full", "no"),
        (rejected(Rejected::TooManySiblings), "409", "too_many_siblings", "no"),
        (Outcome::Unknown { required: 2, acked: 1 }, "504", "unknown", "maybe"),
    ];
    let test = Test::new(None, cases.iter().map(|(outcome, ..)| outcome.clone()).collect());
    for (outcome, status, code, applied) in cases {
        let (head, body) = test.send("PUT /v1/kv/k", "", b"v");
        let error: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{outcome:?}: {head}");
        assert_eq!((error["code"].as_str(), error["applied"].as_str()), (Some(code), Some(applied)));
        assert_eq!(head.contains("retry-after: "), status == "503", "{head}");
    }
    let (head, _) = test.send("POST /v1/kv/k", "", b"v");
    assert!(head.starts_with("HTTP/1.1 405") && header(&head, "allow").contains("PUT"), "{head}");
    test.listener.close();
}

#[test]
fn keys_need_the_password_and_health_does_not() {
    let test = Test::new(Some("pass:word"), vec![written(), written()]);
    let basic = |pair: &str| format!("Authorization: Basic {}\r\n", STANDARD.encode(pair));
    for headers in [String::new(), basic("me:wrong"), "Authorization: Bearer pass\r\n".to_owned()] {
        let (head, body) = test.send("PUT /v1/kv/k", &headers, b"v");
        assert!(head.starts_with("HTTP/1.1 401") && body.contains("unauthorized"), "{head}{body}");
        assert!(header(&head, "www-authenticate").starts_with("Basic"));
    }
    for headers in [basic("me:pass:word"), "Authorization: Bearer pass:word\r\n".to_owned()] {
        let (head, body) = test.send("PUT /v1/kv/k", &headers, b"v");
        assert!(head.starts_with("HTTP/1.1 204"), "{head}{body}");
    }
    assert!(ask(test.address, "GET /health/ready").0.starts_with("http/1.1 200"));
    test.listener.close();
}

#[test]
fn keys_are_not_served_with_an_outdated_policy() {
    let test = Test::new(None, vec![written()]);
    let policy = test.server.policy.lock().unwrap().take();
    let (head, body) = test.send("PUT /v1/kv/k", "", b"v");
    assert!(head.starts_with("HTTP/1.1 503") && body.contains("current users"), "{head}{body}");
    *test.server.policy.lock().unwrap() = policy;
    assert!(test.send("PUT /v1/kv/k", "", b"v").0.starts_with("HTTP/1.1 204"));
    test.listener.close();
}

#[test]
fn values_have_a_limit_and_the_client_is_told() {
    let test = Test::new(None, vec![written()]);
    let (head, _) = test.send("PUT /v1/kv/k", "", &vec![b'v'; STRING_BYTES]);
    assert!(head.starts_with("HTTP/1.1 204"), "{head}");
    // The client sends everything before it reads.
    let (head, body) = test.send("PUT /v1/kv/k", "", &vec![b'v'; 2 * STRING_BYTES]);
    assert!(head.starts_with("HTTP/1.1 413") && body.contains("8388608 bytes"), "{head}{body}");
    // Without an announced length.
    let mut stream = TcpStream::connect(test.address).unwrap();
    write!(
        stream,
        "PUT /v1/kv/k HTTP/1.1\r\nHost: t\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
    )
    .unwrap();
    for _ in 0..2 {
        write!(stream, "{STRING_BYTES:x}\r\n").unwrap();
        stream.write_all(&vec![b'v'; STRING_BYTES]).unwrap();
        stream.write_all(b"\r\n").unwrap();
    }
    stream.write_all(b"0\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 413"), "{answer}");
    test.listener.close();
}

#[test]
fn a_client_that_has_closed_its_sending_side_gets_its_answer() {
    let test = Test::new(None, vec![written()]);
    // The request has to wait, so that the server sees the end of the input first.
    let memory = Arc::clone(&test.server.memory).try_acquire_many_owned(2).unwrap();
    let mut stream = TcpStream::connect(test.address).unwrap();
    write!(stream, "PUT /v1/kv/k HTTP/1.1\r\nHost: t\r\nContent-Length: 1\r\n\r\nv").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    // One thread serves all connections, so it has seen the end once it has answered a later request.
    assert!(ask(test.address, "GET /health/ready").0.starts_with("http/1.1 200"));
    drop(memory);
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    assert_eq!(header(&answer, "x-content-type-options"), "nosniff");
    test.listener.close();
}

#[test]
#[ignore = "long: judges how long a client waits"]
fn timed_a_refusal_does_not_wait_for_the_body() {
    let test = Test::new(None, Vec::new());
    for (header, status) in [
        ("Content-Length: 99999999999", b"HTTP/1.1 413"),
        ("Transfer-Encoding: gzip, chunked", b"HTTP/1.1 501"),
        ("Transfer-Encoding: gzip\r\nTransfer-Encoding: chunked", b"HTTP/1.1 501"),
    ] {
        let mut stream = TcpStream::connect(test.address).unwrap();
        stream.set_read_timeout(Some(Duration::from_millis(crate::limits::LINGER_MS / 2))).unwrap();
        write!(stream, "PUT /v1/kv/k HTTP/1.1\r\nHost: t\r\n{header}\r\n\r\n").unwrap();
        let mut line = [0; 12];
        stream.read_exact(&mut line).unwrap();
        assert_eq!(&line, status, "{header}");
    }
    assert!(test.server.asked.lock().unwrap().is_empty());
    test.listener.close();
}

#[test]
fn too_many_clients_leave_room_for_health_checks() {
    let test = Test::new(None, vec![found(&[b"v"]), found(&[b"v"])]);
    test.server.free_connections.store(1, SeqCst);
    let mut first = TcpStream::connect(test.address).unwrap();
    for _ in 0..2 {
        first.write_all(b"GET /v1/kv/k HTTP/1.1\r\nHost: t\r\n\r\n").unwrap();
        let mut answer = [0; 4096];
        let read = first.read(&mut answer).unwrap();
        assert!(answer[..read].starts_with(b"HTTP/1.1 200"), "a connection counts once");
    }
    let (head, body) = test.send("GET /v1/kv/k", "", b"");
    assert!(head.starts_with("HTTP/1.1 503") && body.contains("too_many_clients"), "{head}{body}");
    assert!(ask(test.address, "GET /health/ready").0.starts_with("http/1.1 200"));
    test.listener.close();
}

#[test]
#[ignore = "long: judges how long a client waits"]
fn timed_clients_that_read_slowly_do_not_keep_others_from_being_served() {
    let test = Test::new(None, vec![found(&[&HUGE]), found(&[&HUGE]), found(&[b"v"])]);
    let (begun, done) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let slow: Vec<_> = (0..2)
        .map(|_| {
            let mut stream = TcpStream::connect(test.address).unwrap();
            stream.write_all(b"GET /v1/kv/k HTTP/1.1\r\nHost: t\r\n\r\n").unwrap();
            let mut first = [0; 8];
            stream.read_exact(&mut first).unwrap();
            assert_eq!(&first, b"HTTP/1.1");
            let done = Arc::clone(&done);
            // Never idle for long, but the whole answer would take minutes.
            thread::spawn(move || {
                while !done.load(SeqCst) && stream.read(&mut [0; 4_000]).is_ok_and(|read| read > 0) {
                    thread::sleep(Duration::from_millis(50));
                }
            })
        })
        .collect();
    let (head, body) = test.send("GET /v1/kv/k", "", b"");
    assert!(head.starts_with("HTTP/1.1 200") && body == "v", "{head}{body}");
    assert!(begun.elapsed() < Duration::from_secs(7), "it waited for {:?}", begun.elapsed());
    assert_eq!(test.server.slow.load(SeqCst), 1, "one of them was enough");
    done.store(true, SeqCst);
    slow.into_iter().for_each(|client| client.join().unwrap());
    test.listener.close();
}
