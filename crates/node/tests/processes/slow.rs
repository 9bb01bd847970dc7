//! One server is slow but not dead: it runs for a few milliseconds and then stands still for half a second, again and
//! again. It answers often enough to count as up. Requests through the others must not wait for it.

use super::harness::{Pipe, TestCluster};
use clockwise_wire::resp::Reply;
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    thread,
    time::{Duration, Instant},
};

/// How long the slow server runs at a time, and how long it stands still in between: it has 4 % of a processor.
const RUNS: Duration = Duration::from_millis(20);
const STANDS: Duration = Duration::from_millis(480);
/// How long each kind of request is sent.
const SPAN: Duration = Duration::from_secs(1);
/// The longest time that 99 % of the requests may take. The machine may be busy. A request that waits for the slow server
/// takes up to half a second.
const P99: Duration = Duration::from_millis(150);
/// So many keys that every server is the first owner of some.
const KEYS: usize = 100;

/// Sends requests of one kind through servers, one at a time through each. Returns how long each took, sorted.
fn latencies(servers: &[SocketAddr], kind: &str) -> Vec<Duration> {
    let clients: Vec<_> = servers
        .iter()
        .map(|&server| {
            let kind = kind.to_owned();
            thread::spawn(move || {
                let (mut pipe, mut took, began) =
                    (Pipe::connect(server).unwrap(), Vec::new(), Instant::now());
                let value = [b'v'; 100];
                while began.elapsed() < SPAN {
                    let key = format!("{kind}:{}", took.len() % KEYS);
                    let asked = Instant::now();
                    let mut command = vec![kind.as_bytes(), key.as_bytes()];
                    command.extend((kind == "SET").then_some(&value[..]));
                    let reply = pipe.call(&command).unwrap();
                    assert!(!matches!(reply, Reply::Error(_)), "{kind} {key}: {reply:?}");
                    took.push(asked.elapsed());
                }
                took
            })
        })
        .collect();
    let mut took: Vec<Duration> = clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
    took.sort_unstable();
    took
}

/// Ends the thread that slows a server down, also if the test fails.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, SeqCst);
    }
}

#[test]
#[ignore = "long: measures latency, with no other test beside it"]
fn timed_a_slow_server_delays_no_request_through_the_others() {
    // A quarter of the requests are forwarded to an owner.
    let cluster = TestCluster::ready(4, &["--durability", "periodic"]);
    let healthy: Vec<SocketAddr> = (1..4).map(|server| cluster.cluster(server)).collect();
    let ended = AtomicBool::new(false);
    thread::scope(|scope| {
        let _ends = Ends(&ended);
        scope.spawn(|| {
            while !ended.load(SeqCst) {
                cluster.process(0).signal("-STOP");
                thread::sleep(STANDS);
                cluster.process(0).signal("-CONT");
                thread::sleep(RUNS);
            }
        });
        // The others notice within this time that it is slow.
        thread::sleep(Duration::from_secs(1));
        for kind in ["SET", "GET", "INCR"] {
            let took = latencies(&healthy, kind);
            let (p99, longest) = (took[took.len() * 99 / 100], took[took.len() - 1]);
            println!("{} {kind}: p99 {p99:?}, longest {longest:?}", took.len());
            assert!(p99 <= P99, "{} {kind}: p99 {p99:?}, longest {longest:?}", took.len());
        }
    });
}
