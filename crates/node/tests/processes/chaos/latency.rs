//! Measures what clients notice of a failure: latencies at a constant rate, without faults, with a server killed, and
//! while it receives the writes that it missed. Run these measurements by hand, on a machine that does nothing else,
//! with a release build:
//!
//! `CLOCKWISE_TEST_BINARY=$PWD/target/release/clockwise cargo test --release -p clockwise-node --test processes latency -- --ignored --nocapture`
//!
//! The latency of a request counts from the instant at which it was due, so that a stall cannot hide the requests that
//! it delayed.

use super::{
    harness::{Pipe, TestCluster, eventually},
    setting,
};
use clockwise_wire::resp::Reply;
use std::{
    net::SocketAddr,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Connections, each with a thread.
const CONNECTIONS: usize = 16;
/// Keys that the clients use.
const KEYS: u64 = 5_000;
/// Bytes of their values.
const VALUE_BYTES: usize = 100;
/// Size of the values that are delivered as hints, in bytes.
const LARGE_BYTES: usize = 10_000;
/// Pause for flushes and merges of earlier writes, which are not measured.
const SETTLES: Duration = Duration::from_secs(10);
/// How long the state without faults is measured.
const QUIET: Duration = Duration::from_secs(20);
/// How long clients may notice the kill itself.
const NOTICE: Duration = Duration::from_secs(2);
const FLAGS: [&str; 2] = ["--disk-reserve", "16MiB"];

/// One request.
#[derive(Clone, Copy, Debug)]
struct Sample {
    /// When the request was due, since the start.
    due: Duration,
    took: Duration,
    done: bool,
}

/// Clients that send requests at a constant rate, half of them `SET` and half `GET`, at quorum.
struct Meter {
    began: Instant,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<Sample>>>,
}

impl Meter {
    fn start(servers: &[SocketAddr], per_s: u64) -> Meter {
        let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
        let threads = (0..CONNECTIONS)
            .map(|number| {
                let (stop, servers) = (Arc::clone(&stop), servers.to_vec());
                let interval = Duration::from_micros(1_000_000 * CONNECTIONS as u64 / per_s);
                let first = interval * number as u32 / CONNECTIONS as u32;
                thread::spawn(move || measure(began, first, interval, &servers, number, &stop))
            })
            .collect();
        Meter { began, stop, threads }
    }

    fn now(&self) -> Duration {
        self.began.elapsed()
    }

    fn finish(self) -> Vec<Sample> {
        self.stop.store(true, SeqCst);
        self.threads.into_iter().flat_map(|thread| thread.join().expect("it does not panic")).collect()
    }
}

fn measure(
    began: Instant,
    first: Duration,
    interval: Duration,
    servers: &[SocketAddr],
    number: usize,
    stop: &AtomicBool,
) -> Vec<Sample> {
    let mut rng = fastrand::Rng::with_seed(number as u64);
    let (mut at, mut pipe): (usize, Option<Pipe>) = (number, None);
    let mut samples = Vec::new();
    let value = vec![b'v'; VALUE_BYTES];
    let mut due = first;
    while !stop.load(SeqCst) {
        thread::sleep(due.saturating_sub(began.elapsed()));
        let key = format!("key:{}", rng.u64(0..KEYS));
        let reply = connected(&mut pipe, servers, at).and_then(|pipe| match rng.bool() {
            true => pipe.call(&[b"SET", key.as_bytes(), &value]).ok(),
            false => pipe.call(&[b"GET", key.as_bytes()]).ok(),
        });
        let done = reply.as_ref().is_some_and(|reply| !matches!(reply, Reply::Error(_)));
        if let Some(Reply::Error(text)) = &reply {
            println!("{:>8.3} s: {}", due.as_secs_f64(), String::from_utf8_lossy(text));
        }
        if reply.is_none() {
            // Connects to the next server, as clients do.
            (pipe, at) = (None, at + 1);
        }
        samples.push(Sample { due, took: began.elapsed().saturating_sub(due), done });
        due += interval;
    }
    samples
}

/// The connection, made if there is none.
fn connected<'a>(pipe: &'a mut Option<Pipe>, servers: &[SocketAddr], at: usize) -> Option<&'a mut Pipe> {
    if pipe.is_none() {
        *pipe = Pipe::connect(servers[at % servers.len()]).ok();
    }
    pipe.as_mut()
}

/// Prints and returns the 99th percentile of the requests that were due in a window, in milliseconds.
fn p99(samples: &[Sample], name: &str, from: Duration, to: Duration) -> f64 {
    let within: Vec<&Sample> = samples.iter().filter(|one| one.due >= from && one.due < to).collect();
    let mut took: Vec<Duration> = within.iter().map(|one| one.took).collect();
    took.sort();
    let at =
        |share: f64| took.get((took.len() as f64 * share) as usize).map_or(0.0, |t| t.as_secs_f64() * 1e3);
    let failed = within.iter().filter(|one| !one.done).count();
    println!(
        "{name:<44} {:>6.1} s  {:>6} requests, {failed} failed  p50 {:>7.2}  p99 {:>7.2}  p99.9 {:>7.2}  max {:>8.2} ms",
        to.saturating_sub(from).as_secs_f64(),
        took.len(),
        at(0.5),
        at(0.99),
        at(0.999),
        at(0.999_999)
    );
    at(0.99)
}

fn rate() -> u64 {
    setting("CLOCKWISE_LATENCY_RATE", 400)
}

fn hint_bytes(cluster: &TestCluster, servers: &[usize]) -> f64 {
    servers.iter().map(|&server| cluster.metric(server, "clockwise_hint_bytes{")).sum()
}

/// Writes large values, one after the other.
fn put_large(cluster: &TestCluster, numbers: Range<u64>) {
    let value = vec![b'x'; LARGE_BYTES];
    let mut pipe = cluster.pipe(0);
    for number in numbers {
        let key = format!("large:{number}");
        assert!(matches!(pipe.call(&[b"SET", key.as_bytes(), &value]), Ok(Reply::Simple(_))));
    }
}

fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').take(3).collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "a measurement: docs/performance/figures.md"]
fn by_hand_latency_from_a_kill_to_the_recovery() {
    println!("load average before: {}", load_average());
    for servers in [3, 5] {
        let mut cluster = TestCluster::ready(servers, &FLAGS);
        let addresses: Vec<SocketAddr> = (0..servers).map(|server| cluster.cluster(server)).collect();
        let meter = Meter::start(&addresses, rate());
        thread::sleep(Duration::from_secs(5) + QUIET);
        let killed = meter.now();
        let victim = servers - 1;
        cluster.kill(victim);
        thread::sleep(QUIET);
        let started = meter.now();
        cluster.start(victim, &[]);
        cluster.wait_until_it_answers(victim);
        let rest: Vec<usize> = (0..servers).filter(|server| *server != victim).collect();
        eventually("hints drain", Duration::from_secs(60), || hint_bytes(&cluster, &rest) == 0.0);
        thread::sleep(Duration::from_secs(5));
        let ended = meter.now();
        let samples = meter.finish();
        println!("{servers} servers, {} requests/s, one killed", rate());
        let quiet = p99(&samples, "quiet", killed - QUIET, killed);
        p99(&samples, "the first 2 s after the kill", killed, killed + NOTICE);
        let gone = p99(&samples, "from then on, without it", killed + NOTICE, started);
        let back = p99(&samples, "from its start to 5 s after its hints are gone", started, ended);
        println!(
            "ratios to quiet: {:.2} without it, {:.2} while it is back (goal: 3)",
            gone / quiet,
            back / quiet
        );
    }
    println!("load average after: {}", load_average());
}

#[test]
#[ignore = "a measurement: docs/performance/figures.md"]
fn by_hand_latency_while_hints_are_handed_over() {
    println!("load average before: {}", load_average());
    let megabytes = setting("CLOCKWISE_HINT_MB", 100);
    let mut cluster = TestCluster::ready(5, &FLAGS);
    let (gone, rest) = (4, [0, 1, 2, 3]);
    let addresses: Vec<SocketAddr> = rest.iter().map(|&server| cluster.cluster(server)).collect();
    // Writes as much as will be written while one server is down, so that the state without faults has the same data on
    // its disks. Three of the five servers have each key.
    let numbers = megabytes * 1_000_000 / LARGE_BYTES as u64 * 5 / 3;
    put_large(&cluster, 0..numbers);
    let meter = Meter::start(&addresses, rate());
    thread::sleep(SETTLES + QUIET);
    let killed = meter.now();
    cluster.kill(gone);
    let mut number = 0;
    while hint_bytes(&cluster, &rest) < megabytes as f64 * 1e6 {
        put_large(&cluster, number..number + 100);
        number += 100;
    }
    let held = hint_bytes(&cluster, &rest);
    thread::sleep(SETTLES + QUIET);
    let started = meter.now();
    cluster.start(gone, &[]);
    cluster.wait_until_it_answers(gone);
    let answers = meter.now();
    let mut drained = None;
    eventually("hints drain", Duration::from_secs(300), || {
        // Asking for metrics without a pause takes a seventh of two processors.
        thread::sleep(Duration::from_secs(1));
        drained = Some(meter.now());
        hint_bytes(&cluster, &rest) == 0.0
    });
    let drained = drained.expect("it was looked at");
    thread::sleep(QUIET);
    let ended = meter.now();
    let samples = meter.finish();
    println!("5 servers, {} requests/s, {:.0} MB of hints for one", rate(), held / 1e6);
    let quiet = p99(&samples, "quiet, all up", killed - QUIET, killed);
    let alone = p99(&samples, "quiet, one down", started - QUIET, started);
    p99(&samples, "it starts", started, answers);
    let busy = p99(&samples, "hints are handed over", answers, drained);
    p99(&samples, "quiet again", drained, ended);
    let took = (drained - answers).as_secs_f64();
    println!(
        "handed over in {took:.1} s, {:.1} MB/s; ratios to quiet: {:.2} of all up, {:.2} of one down (goal: 2)",
        held / 1e6 / took,
        busy / quiet,
        busy / alone
    );
    println!("load average after: {}", load_average());
}
