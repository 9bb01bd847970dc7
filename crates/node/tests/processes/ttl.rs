//! Values that expire, on servers whose clocks differ by nearly as much as is allowed.

use super::{
    clocks::{Clocks, SKEW_MS},
    harness::{Pipe, TestCluster, ok, skipped},
};
use clockwise_core::limits::CLOCK_SKEW_MS;
use clockwise_wire::resp::Reply;
use std::time::{Duration, Instant};

/// Starts a cluster in which the first server's clock is ahead and the second one's behind.
fn cluster() -> Result<(TestCluster, Clocks), String> {
    let mut cluster = TestCluster::planned(3, 1, &[]);
    let clocks = Clocks::new(cluster.folder.path(), 3)?;
    clocks.set(0, SKEW_MS);
    clocks.set(1, -SKEW_MS);
    cluster.environment = (0..3).map(|server| clocks.environment(server)).collect();
    (0..3).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    Ok((cluster, clocks))
}

fn number(reply: std::io::Result<Reply>) -> i64 {
    match reply {
        Ok(Reply::Integer(number)) => number,
        other => panic!("{other:?}"),
    }
}

#[test]
#[ignore = "long: needs libfaketime"]
fn timed_servers_with_different_clocks_agree_on_an_expiry_within_the_limit() {
    let (cluster, clocks) = match cluster() {
        Ok(cluster) => cluster,
        Err(why) => return skipped("expiries under skew", &why),
    };
    let mut pipes = [cluster.pipe(0), cluster.pipe(1)];
    let began = Instant::now();
    assert_eq!(pipes[1].call(&[b"SET", b"k", b"v", b"PX", b"3000"]).unwrap(), ok());
    let [ahead_ms, behind_ms] = [0, 1].map(|at: usize| number(pipes[at].call(&[b"PTTL", b"k"])));
    // Each clock is read in whole milliseconds.
    let passed_ms = began.elapsed().as_millis() as i64 + 2;
    assert!(behind_ms <= 3_000 && behind_ms >= 3_000 - passed_ms, "{behind_ms} after {passed_ms} ms");
    let apart_ms = behind_ms - ahead_ms;
    assert!(apart_ms.abs() <= CLOCK_SKEW_MS as i64 + passed_ms, "{ahead_ms} and {behind_ms}");
    let seconds = number(pipes[0].call(&[b"TTL", b"k"]));
    assert!((0..=3).contains(&seconds), "{seconds}");

    // When each server was last asked and still had the value, and when it first answered that the value is gone.
    let mut shown = [began; 2];
    let mut gone: [Option<Instant>; 2] = [None; 2];
    while gone.contains(&None) {
        for (at, pipe) in pipes.iter_mut().enumerate() {
            let asked = Instant::now();
            match pipe.call(&[b"GET", b"k"]).unwrap() {
                Reply::Null => gone[at] = gone[at].or_else(|| Some(Instant::now())),
                Reply::Bulk(_) => {
                    assert_eq!(gone[at], None, "server {at} shows again what had expired there");
                    shown[at] = asked;
                }
                other => panic!("{other:?}"),
            }
        }
        assert!(began.elapsed() < Duration::from_secs(20), "it never expires");
    }
    for (at, other) in [(0, 1), (1, 0)] {
        let apart = shown[at].saturating_duration_since(gone[other].expect("both have said so"));
        assert!(apart <= Duration::from_millis(CLOCK_SKEW_MS), "{apart:?}");
    }
    for pipe in &mut pipes {
        assert_eq!(number(pipe.call(&[b"PTTL", b"k"])), -2);
    }
    what_is_hidden_stays_hidden(&mut pipes[0], &clocks);
    super::wrong_clock::check(&cluster, &clocks);
}

/// Sets the clock back while one value after the other expires. No expired value may appear again.
fn what_is_hidden_stays_hidden(pipe: &mut Pipe, clocks: &Clocks) {
    const KEYS: usize = 60;
    let names: Vec<String> = (0..KEYS).map(|key| format!("{{t}}{key}")).collect();
    for (key, name) in names.iter().enumerate() {
        let rest = (500 + 50 * key).to_string();
        let reply = pipe.call(&[b"SET", name.as_bytes(), b"v", b"PX", rest.as_bytes()]);
        assert_eq!(reply.unwrap(), ok());
    }
    clocks.set(0, -SKEW_MS);
    let all: Vec<&[u8]> =
        [&b"MGET"[..]].into_iter().chain(names.iter().map(|name| name.as_bytes())).collect();
    let began = Instant::now();
    let mut gone = [false; KEYS];
    while gone.contains(&false) {
        let reply = pipe.call(&all).unwrap();
        let values = reply.as_elements().expect("a list of values");
        for (key, value) in values.iter().enumerate() {
            let hidden = *value == Reply::Null;
            assert!(hidden || !gone[key], "{} is back after {:?}", names[key], began.elapsed());
            gone[key] = hidden;
        }
        assert!(began.elapsed() < Duration::from_secs(20), "they never expire");
    }
}
