//! Many blocked clients, and how soon a blocked client gets its element. `CLOCKWISE_BLOCKED_CLIENTS` sets the number of clients.

use crate::harness::{Pipe, TestCluster, eventually, setting};
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(60);

fn start() -> TestCluster {
    // A loaded machine must not turn a reply into a timeout.
    let cluster = TestCluster::ready_sharded(4, 2, &["--max-connections", "12000", "--timeout-ms", "30000"]);
    for server in 0..4 {
        eventually("collections are allowed", LIMIT, || {
            cluster.call(server, &["LPOP", "none"]) == Reply::Null
        });
    }
    cluster
}

fn wait_until_blocked(cluster: &TestCluster, server: usize, clients: u64) {
    eventually("the clients block", LIMIT, || {
        cluster.metric(server, "clockwise_blocked_clients") == clients as f64
    });
}

/// The median and the 99th percentile.
fn percentiles(mut times: Vec<Duration>) -> [Duration; 2] {
    times.sort_unstable();
    [times[times.len() / 2], times[times.len() * 99 / 100]]
}

/// The time of `SET`s through the first server during three seconds, which include probes.
fn set_times(cluster: &TestCluster) -> [Duration; 2] {
    let (mut pipe, began, mut times) = (cluster.pipe(0), Instant::now(), Vec::new());
    while began.elapsed() < Duration::from_secs(3) {
        let sent = Instant::now();
        assert_eq!(
            pipe.call(&[b"SET", format!("s{}", times.len()).as_bytes(), b"v"]).unwrap(),
            crate::harness::ok()
        );
        times.push(sent.elapsed());
        std::thread::sleep(Duration::from_millis(2));
    }
    percentiles(times)
}

/// Blocks clients of the first server on this many keys, calls `meanwhile`, and then gives each client an element.
fn with_blocked(cluster: &TestCluster, clients: u64, keys: u64, meanwhile: impl FnOnce()) {
    let key = |client: u64| format!("k{}", client % keys);
    let block = |client: u64| {
        // The kernel queues 1,024 connections. A further client would send its SYN again only after a second.
        if client % 500 == 499 {
            wait_until_blocked(cluster, 0, client);
        }
        let mut pipe = cluster.pipe(0);
        pipe.set_patience(LIMIT).unwrap();
        pipe.send(&[vec![b"BLPOP", key(client).as_bytes(), b"0"]]).unwrap();
        pipe
    };
    let pipes: Vec<Pipe> = (0..clients).map(block).collect();
    wait_until_blocked(cluster, 0, clients);
    meanwhile();
    let (mut writer, began) = (cluster.pipe(1), Instant::now());
    writer.set_patience(LIMIT).unwrap();
    for key in (0..keys).map(key) {
        let elements = std::iter::repeat_n(&b"x"[..], (clients / keys) as usize);
        let push: Vec<&[u8]> = [b"RPUSH", key.as_bytes()].into_iter().chain(elements).collect();
        assert_eq!(writer.call(&push).unwrap(), Reply::Integer((clients / keys) as i64));
    }
    for (client, mut pipe) in (0..).zip(pipes) {
        let expected = Reply::Array(vec![Reply::Bulk(key(client).into()), Reply::Bulk("x".into())]);
        assert_eq!(pipe.receive().unwrap(), expected);
    }
    println!("{clients} clients on {keys} keys were served in {:?}", began.elapsed());
    wait_until_blocked(cluster, 0, 0);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn many_blocked_clients_are_all_served_and_hold_up_nobody() {
    let (cluster, clients) = (start(), setting("CLOCKWISE_BLOCKED_CLIENTS", 300));
    for keys in [1, clients] {
        with_blocked(&cluster, clients, keys, || cluster.serves());
    }
}

#[test]
#[ignore = "a measurement with 10,000 connections: docs/develop/queues.md"]
fn by_hand_cost_of_blocked_clients() {
    let (cluster, clients) = (start(), setting("CLOCKWISE_BLOCKED_CLIENTS", 10_000));
    let total = |name| (0..4).map(|server| cluster.metric(server, name)).sum::<f64>();
    let report = |what: &str| {
        let names = ["process_cpu_seconds_total", "clockwise_engine_logged_bytes_total"];
        std::thread::sleep(Duration::from_secs(2));
        let before = names.map(total);
        std::thread::sleep(Duration::from_secs(5));
        let (after, memory) = (names.map(total), cluster.process(0).memory_bytes() >> 20);
        let (cores, logged) = ((after[0] - before[0]) / 5.0, after[1] - before[1]);
        println!(
            "{what}: {cores:.3} cores, {logged} bytes logged, {memory} MiB, SET {:?}",
            set_times(&cluster)
        );
    };
    report("nobody blocked");
    for keys in [1, clients] {
        with_blocked(&cluster, clients, keys, || report(&format!("{keys} keys")));
    }
}

#[test]
#[ignore = "a measurement: docs/develop/queues.md"]
fn by_hand_a_blocked_client_gets_its_element_within_5_ms() {
    let cluster = start();
    let (mut consumer, mut producer) = (cluster.pipe(0), cluster.pipe(1));
    let times = (0..1_000).map(|round| {
        // The keys differ, so that both servers have every role.
        let key = format!("k{}", round % 100);
        consumer.send(&[vec![b"BLPOP", key.as_bytes(), b"0"]]).unwrap();
        wait_until_blocked(&cluster, 0, 1);
        let began = Instant::now();
        producer.send(&[vec![b"RPUSH", key.as_bytes(), b"x"]]).unwrap();
        assert!(matches!(consumer.receive().unwrap(), Reply::Array(_)));
        let took = began.elapsed();
        assert_eq!(producer.receive().unwrap(), Reply::Integer(1));
        took
    });
    let [median, slow] = percentiles(times.collect());
    println!("from sending RPUSH to the reply of BLPOP: median {median:?}, 99th percentile {slow:?}");
    assert!(median <= Duration::from_millis(5));
}
