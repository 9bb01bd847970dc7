//! Measures what anti-entropy costs on three real servers, one of which missed some writes. With three servers nobody
//! holds hints, because all are owners. Run this by hand, on a machine that does nothing else, with a release build:
//!
//! `CLOCKWISE_TEST_BINARY=$PWD/target/release/clockwise cargo test --release -p clockwise-node --test processes repair -- --ignored --nocapture`

use super::harness::{TestCluster, eventually, setting};
use clockwise_wire::resp::Reply;
use std::{
    thread,
    time::{Duration, Instant},
};

/// Connections that write.
const WRITERS: u64 = 4;
/// Writes that are sent together.
const BATCH: usize = 500;
const AWAY: usize = 2;
const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--durability", "periodic"];

/// Writes every n-th key, where n is `every`.
fn write(cluster: &TestCluster, keys: u64, every: u64, value: &[u8]) {
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            let mut pipe = cluster.pipe((writer % 2) as usize);
            scope.spawn(move || {
                let numbers: Vec<u64> = (0..keys / every).filter(|at| at % WRITERS == writer).collect();
                for numbers in numbers.chunks(BATCH) {
                    let names: Vec<String> =
                        numbers.iter().map(|number| format!("key:{}", number * every)).collect();
                    let commands: Vec<Vec<&[u8]>> =
                        names.iter().map(|name| vec![&b"SET"[..], name.as_bytes(), value]).collect();
                    pipe.send(&commands).unwrap();
                    for _ in &commands {
                        assert!(matches!(pipe.receive(), Ok(Reply::Simple(_))));
                    }
                }
            });
        }
    });
}

/// The sum of a metric of anti-entropy over all servers.
fn exchange(cluster: &TestCluster, name: &str) -> f64 {
    let has = format!("\"{name}\"");
    (0..3).map(|server| cluster.metric_with(server, "clockwise_exchange", &has)).sum()
}

/// Waits until no server has slots in doubt and all have compared everything since then.
fn quiet(cluster: &TestCluster) {
    eventually("all have compared everything", Duration::from_secs(300), || {
        exchange(cluster, "slots_in_doubt") == 0.0 && exchange(cluster, "round_age_ms") < 60_000.0
    });
}

#[test]
#[ignore = "a measurement: docs/performance/figures.md"]
fn by_hand_repair_costs_what_differs() {
    let keys = setting("CLOCKWISE_REPAIR_KEYS", 1_000_000);
    let mut cluster = TestCluster::ready(3, &FLAGS);
    write(&cluster, keys, 1, &[b'a'; 100]);
    quiet(&cluster);
    println!(
        "{keys} keys; missed writes, bytes besides records, keys listed, seconds from the start of the server"
    );
    for (round, missed) in [10, 100, 1_000, 10_000].into_iter().enumerate() {
        cluster.stop(AWAY);
        write(&cluster, keys, keys / missed, &[b'b' + round as u8; 100]);
        cluster.start(AWAY, &[]);
        let began = Instant::now();
        cluster.wait_until_it_answers(AWAY);
        // The restarted server counts from 0, so only the others' numbers are subtracted.
        let before = |name: &str| -> f64 {
            let has = format!("\"{name}\"");
            (0..2).map(|server| cluster.metric_with(server, "clockwise_exchange", &has)).sum()
        };
        let (bytes, records, listed) =
            (before("received_bytes"), before("received_record_bytes"), before("keys_listed"));
        let fetched =
            || cluster.metric_with(AWAY, "clockwise_exchange", "\"records_fetched\"") >= missed as f64;
        eventually("all is fetched", Duration::from_secs(60), fetched);
        let took = began.elapsed();
        quiet(&cluster);
        println!(
            "{missed:>6} {:>12.0} {:>9.0} {:>6.1} s",
            exchange(&cluster, "received_bytes") - bytes - exchange(&cluster, "received_record_bytes")
                + records,
            exchange(&cluster, "keys_listed") - listed,
            took.as_secs_f64()
        );
    }
}
