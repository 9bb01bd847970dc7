//! `SCAN` over a million keys, while one of three servers is killed and other keys come and go.

use super::harness::{Pipe, TestCluster, ok};
use clockwise_wire::resp::Reply;
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    thread,
    time::{Duration, Instant},
};

const KEYS: usize = 1_000_000;
const FLAGS: [&str; 4] = ["--disk-reserve", "16MiB", "--durability", "periodic"];
/// What the keys and values of one page may take, with some room for what the allocator keeps.
const MOST_BYTES: u64 = 64 * 1024 * 1024;

fn load(pipe: &mut Pipe) {
    for first in (0..KEYS).step_by(1_000) {
        let keys: Vec<String> = (first..first + 1_000).map(|key| format!("key:{key}")).collect();
        let commands: Vec<Vec<&[u8]>> =
            keys.iter().map(|key| vec![&b"SET"[..], key.as_bytes(), b"value"]).collect();
        pipe.send(&commands).unwrap();
        keys.iter().for_each(|key| assert_eq!(pipe.receive().unwrap(), ok(), "{key}"));
    }
}

/// Writes and deletes other keys until it is told to stop.
fn come_and_go(server: SocketAddr, stop: &AtomicBool) {
    let mut pipe = Pipe::connect(server).unwrap();
    for number in (0..).take_while(|_| !stop.load(SeqCst)) {
        let key = format!("other:{}", number % 10_000);
        // While a server dies, errors are allowed: these keys are not counted.
        let _ = pipe.call(&[b"SET", key.as_bytes(), b"value"]);
        let _ = pipe.call(&[b"DEL", key.as_bytes()]);
        thread::sleep(Duration::from_millis(1));
    }
}

/// What a scan has found.
struct Scanned {
    seen: Vec<u8>,
    took: Duration,
    /// The most memory of any server, less what it had before.
    grown_bytes: u64,
}

/// Scans on the first server. With `kills`, that server dies after a third of the keys, and the scan goes on with its cursor
/// on the next one.
fn scan(cluster: &mut TestCluster, kills: bool) -> Scanned {
    let memory = |cluster: &TestCluster| -> Vec<u64> {
        cluster.servers.iter().map(|server| server.as_ref().map_or(0, |it| it.memory_bytes())).collect()
    };
    let before = memory(cluster);
    let mut scanned = Scanned { seen: vec![0; KEYS], took: Duration::ZERO, grown_bytes: 0 };
    let began = Instant::now();
    let (mut pipe, mut cursor, mut found) = (Pipe::connect(cluster.plain(0)).unwrap(), b"0".to_vec(), 0);
    for call in 0.. {
        if kills && found > KEYS / 3 && cluster.servers[0].is_some() {
            cluster.kill(0);
            pipe = Pipe::connect(cluster.plain(1)).unwrap();
        }
        let (next, keys) = match pipe.call(&[b"SCAN", &cursor, b"COUNT", b"1000"]).unwrap() {
            Reply::Array(parts) => match <[Reply; 2]>::try_from(parts) {
                Ok([Reply::Bulk(next), Reply::Array(keys)]) => (next, keys),
                other => panic!("{other:?}"),
            },
            // The others have not yet noticed that a server is down.
            Reply::Error(text) if text.starts_with(b"TRYAGAIN") => {
                thread::sleep(Duration::from_millis(50));
                continue;
            }
            other => panic!("{other:?}"),
        };
        for key in keys.iter().filter_map(Reply::as_bytes) {
            if let Some(number) = key.strip_prefix(b"key:") {
                let number: usize = String::from_utf8_lossy(number).parse().unwrap();
                scanned.seen[number] = scanned.seen[number].saturating_add(1);
                found += 1;
            }
        }
        if call % 20 == 0 {
            let grown = memory(cluster).into_iter().zip(&before).map(|(now, then)| now.saturating_sub(*then));
            scanned.grown_bytes = scanned.grown_bytes.max(grown.max().unwrap_or(0));
        }
        if next == "0" {
            break;
        }
        cursor = next.to_vec();
    }
    scanned.took = began.elapsed();
    scanned
}

#[test]
#[ignore = "long: scans a million keys"]
fn soak_a_scan_sees_each_of_a_million_keys() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    load(&mut cluster.pipe(0));
    for kills in [false, true] {
        let stop = AtomicBool::new(false);
        let writer = cluster.cluster(2);
        let scanned = thread::scope(|scope| {
            if kills {
                scope.spawn(|| come_and_go(writer, &stop));
            }
            let scanned = scan(&mut cluster, kills);
            stop.store(true, SeqCst);
            scanned
        });
        let missed = scanned.seen.iter().filter(|times| **times == 0).count();
        let twice = scanned.seen.iter().filter(|times| **times > 1).count();
        println!(
            "{}: {:.1} s, {missed} keys missed, {twice} seen twice, at most {:.1} MiB more memory in a server",
            if kills { "one server is killed, and other keys are written" } else { "all servers up" },
            scanned.took.as_secs_f64(),
            scanned.grown_bytes as f64 / 1048576.0
        );
        assert_eq!(missed, 0);
        assert!(scanned.grown_bytes < MOST_BYTES, "{} bytes", scanned.grown_bytes);
    }
}
