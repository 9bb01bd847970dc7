//! Three data centres with two servers each, and 80 ms there and back between them: what each level costs, how often a
//! value crosses, and the outage of one of them.

use super::{
    QUIET, addresses, check,
    dcs::{Deletes, FAR_RATE},
    figures::Figures,
    load::{Load, SLOW, Told},
    no_change,
};
use crate::{
    data_centres::three_by_two,
    harness::{Pipe, TestCluster, eventually},
};
use clockwise_wire::resp::Reply;
use std::{
    thread::sleep,
    time::{Duration, Instant},
};

const FLAGS: [&str; 4] = ["--delay-ms", "40", "--disk-reserve", "16MiB"];
const OUTAGE: Duration = Duration::from_secs(60);

fn at_level(cluster: &TestCluster, server: usize, level: &str) -> Pipe {
    let mut pipe = cluster.pipe(server);
    let session = [&b"CW.SESSION"[..], b"R", level.as_bytes(), b"W", level.as_bytes(), b"LEVEL", b"SLOPPY"];
    assert_eq!(pipe.call(&session).unwrap(), Reply::Simple("OK".into()));
    pipe
}

/// The median of some requests, in milliseconds.
fn median_ms(pipe: &mut Pipe, command: &[&[u8]]) -> f64 {
    let mut times: Vec<Duration> = (0..51)
        .map(|_| {
            let began = Instant::now();
            assert!(!matches!(pipe.call(command).unwrap(), Reply::Error(_)));
            began.elapsed()
        })
        .collect();
    times.sort_unstable();
    times[25].as_secs_f64() * 1e3
}

#[test]
#[ignore = "a measurement of a minute: docs/performance/figures.md"]
fn by_hand_near_levels_are_fast_and_one_copy_crosses() {
    const VALUE_BYTES: usize = 10_000;
    const WRITES: usize = 300;
    let cluster = three_by_two(&FLAGS);
    for (level, least, most) in
        [("local_quorum", 0.0, 5.0), ("quorum", 80.0, 200.0), ("each_quorum", 80.0, 200.0)]
    {
        let mut pipe = at_level(&cluster, 0, level);
        for command in [&[&b"SET"[..], b"key", b"value"][..], &[b"GET", b"key"]] {
            let ms = median_ms(&mut pipe, command);
            println!("{} at {level}: {ms:.2} ms", String::from_utf8_lossy(command[0]));
            assert!((least..most).contains(&ms), "{ms} ms");
        }
    }
    // What the servers of this data centre send: to each other one copy, and one to each other data centre.
    let sent = || (0..2).map(|server| cluster.metric(server, "clockwise_peer_bytes_out_total")).sum::<f64>();
    let mut pipe = at_level(&cluster, 0, "quorum");
    let mut random = fastrand::Rng::with_seed(1);
    let values: Vec<Vec<u8>> =
        (0..WRITES).map(|_| (0..VALUE_BYTES).map(|_| random.u8(..)).collect()).collect();
    sleep(Duration::from_secs(2));
    let before = sent();
    for (number, value) in values.iter().enumerate() {
        let reply = pipe.call(&[b"SET", format!("large-{number}").as_bytes(), value]).unwrap();
        assert_eq!(reply, Reply::Simple("OK".into()));
    }
    sleep(Duration::from_secs(2));
    let copies = (sent() - before) / (WRITES * VALUE_BYTES) as f64;
    println!("{:.2} copies to each other data centre", (copies - 1.0) / 2.0);
    assert!((copies - 1.0) / 2.0 < 1.2, "{copies} copies in all");
}

/// Reads everything from the copy of each server.
fn same_everywhere(cluster: &TestCluster, told: &Told) {
    for server in 0..6 {
        let mut pipe = at_level(cluster, server, "one");
        for ((_, key), value) in &told.values {
            let found = pipe.call(&[b"GET", key.as_bytes()]).unwrap();
            assert_eq!(found, Reply::Bulk(value.clone().into()), "server {server}: {key}");
        }
    }
}

#[test]
#[ignore = "long: three minutes, and needs a release build"]
fn soak_a_data_centre_is_away_for_a_minute() {
    let mut cluster = three_by_two(&FLAGS);
    let mut everywhere = at_level(&cluster, 0, "each_quorum");
    let old: Vec<String> = (0..200).map(|number| format!("old-{number}")).collect();
    for key in &old {
        assert_eq!(everywhere.call(&[b"SET", key.as_bytes(), b"1"]).unwrap(), Reply::Simple("OK".into()));
    }
    let load = Load::start(addresses(&cluster, &[0, 2]), FAR_RATE);
    let deletes = Deletes::start(cluster.cluster(0));
    sleep(Duration::from_secs(5) + QUIET);
    let mut windows = vec![no_change(&load)];

    let (began, away) = (load.now(), Instant::now());
    for server in [4, 5] {
        cluster.kill(server);
    }
    let mut near = at_level(&cluster, 0, "local_quorum");
    for key in &old {
        assert_eq!(near.call(&[b"DEL", key.as_bytes()]).unwrap(), Reply::Integer(1));
    }
    eventually("the data centre is missed", Duration::from_secs(20), || {
        let refused = everywhere.call(&[b"SET", b"refused", b"1"]).unwrap();
        matches!(refused, Reply::Error(text) if text.starts_with(b"TRYAGAIN NOQUORUM"))
    });
    for number in 0..10 {
        let key = format!("refused-{number}");
        let refused = everywhere.call(&[b"SET", key.as_bytes(), b"1"]).unwrap();
        assert!(matches!(refused, Reply::Error(text) if text.starts_with(b"TRYAGAIN NOQUORUM")));
        assert_eq!(near.call(&[b"GET", key.as_bytes()]).unwrap(), Reply::Null, "certainly not applied");
    }
    sleep(OUTAGE.saturating_sub(away.elapsed()));
    windows.push(("a data centre is away".to_owned(), began, load.now()));

    let back = load.now();
    for server in [4, 5] {
        cluster.start(server, &["--dc", "east"]);
    }
    for server in [4, 5] {
        cluster.wait_until_it_answers(server);
    }
    sleep(OUTAGE);
    windows.push(("it is back".to_owned(), back, load.now()));
    let told = load.finish();
    // The last writes are on their way to other data centres.
    sleep(Duration::from_secs(2));
    same_everywhere(&cluster, &told);
    deletes.check(&cluster, &[0, 2, 4]);
    deletes.finish();
    for server in 0..6 {
        let mut pipe = at_level(&cluster, server, "one");
        let returned = old.iter().filter(|key| pipe.call(&[b"GET", key.as_bytes()]).unwrap() != Reply::Null);
        assert_eq!(returned.count(), 0, "server {server} has deleted keys again");
    }
    check(&cluster, &[0, 2, 4], &told, None);
    Figures::print_all(&told.samples, &windows);
    let longest = told.samples.iter().map(|sample| sample.took).max().unwrap_or_default();
    assert!(longest < SLOW, "a request took {longest:?}");
}
