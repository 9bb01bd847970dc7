//! One server is paused with SIGSTOP: it neither answers nor refuses connections. The others go on, messages for it do not
//! pile up in their memory, and pipelines keep their order.

use super::harness::{TestCluster, Writers, eventually, ok, setting};
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

/// How much the memory of the others may grow because of a paused peer, in bytes.
const MEMORY_BYTES: u64 = 64 << 20;

/// Ten seconds, or the number of seconds in `CLOCKWISE_TEST_PAUSE_S`.
fn pause() -> Duration {
    Duration::from_secs(setting("CLOCKWISE_TEST_PAUSE_S", 10))
}

#[test]
#[ignore = "long: ten seconds, with no other test beside it"]
fn timed_a_paused_server_costs_the_others_little_memory() {
    // With small memtables, memory does not grow because of the data.
    let cluster = TestCluster::ready(3, &["--memory", "20MiB", "--durability", "periodic"]);
    let servers = [cluster.cluster(0), cluster.cluster(1)];
    let writers = Writers::start("paused", 4, &servers);
    writers.wait_for(20_000);
    let before: Vec<u64> = (0..2).map(|server| cluster.process(server).memory_bytes()).collect();
    cluster.process(2).signal("-STOP");
    let began = Instant::now();
    let mut most = [0; 2];
    while began.elapsed() < pause() {
        std::thread::sleep(Duration::from_millis(100));
        for (server, most) in most.iter_mut().enumerate() {
            *most = cluster.process(server).memory_bytes().saturating_sub(before[server]).max(*most);
        }
    }
    writers.wait_for(1_000);
    cluster.process(2).signal("-CONT");
    let told = writers.finish();
    assert!(most.iter().all(|grown| *grown < MEMORY_BYTES), "grown by {most:?} bytes");
    let longest = told.iter().map(|client| client.longest_pause).max().unwrap();
    assert!(longest < Duration::from_secs(2), "a client waited for {longest:?}");
    eventually("the stopped one is taken back", Duration::from_secs(10), || {
        cluster.process(2).memory_bytes() > 0
            && (0..3).all(|server| {
                let http = cluster.http(server).to_string();
                matches!(clockwise_admin::client::has_quorum(&http, Duration::from_secs(1)), Ok(Ok(())))
            })
    });
    for mut client in told {
        // A sample of the many keys.
        client.once.retain(|_, value| value.ends_with("00"));
        // The server that is back has much to catch up with. Reads may run into their deadline, but must not return
        // wrong values.
        eventually("what was acknowledged is there", Duration::from_secs(20), || {
            let checked = client.check(&mut cluster.pipe(2));
            let is_late = |line: &str| line.contains("READTIMEOUT") || line.contains("NOQUORUM");
            assert!(checked.as_ref().err().is_none_or(|why| why.lines().all(is_late)), "{checked:?}");
            checked.is_ok()
        });
    }
}

/// A read that waits for the paused server asks another one after a while. That one may have the next write by then.
#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_read_does_not_see_the_write_after_it_in_the_pipeline() {
    let cluster = TestCluster::ready(3, &["--durability", "periodic"]);
    let keys: Vec<String> = (0..100).map(|number| format!("key:{number}")).collect();
    let mut pipe = cluster.pipe(0);
    for (victim, writes) in [(1, "SET"), (2, "DEL")] {
        let first: Vec<_> = keys.iter().map(|key| vec![&b"SET"[..], key.as_bytes(), b"1"]).collect();
        pipe.send(&first).unwrap();
        for key in &keys {
            assert_eq!(pipe.receive().unwrap(), ok(), "{key}");
        }
        if writes == "DEL" {
            // At a majority a third of the deletes would go to the paused server, which is their proposer.
            assert_eq!(
                pipe.call(&[b"CW.SESSION", b"W", b"1"]).map(|it| matches!(it, Reply::Error(_))).ok(),
                Some(false)
            );
        }
        cluster.process(victim).signal("-STOP");
        let mut mixed = Vec::new();
        for key in &keys {
            mixed.push(vec![&b"GET"[..], key.as_bytes()]);
            let mut write = vec![writes.as_bytes(), key.as_bytes()];
            write.extend((writes == "SET").then_some(&b"2"[..]));
            mixed.push(write);
        }
        pipe.send(&mixed).unwrap();
        for key in &keys {
            assert_eq!(pipe.receive().unwrap(), Reply::Bulk(b"1"[..].into()), "{key}");
            let written = pipe.receive().unwrap();
            assert!(!matches!(written, Reply::Error(_)), "{key}: {written:?}");
        }
        cluster.process(victim).signal("-CONT");
        eventually("the paused server is back", Duration::from_secs(10), || {
            !matches!(cluster.call(victim, &["GET", "key:0"]), Reply::Error(_))
        });
    }
}
