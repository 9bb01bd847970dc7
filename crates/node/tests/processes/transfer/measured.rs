//! The memory of the commands with large values.

use super::*;
use crate::harness::{Ports, RedisServer, memory_kib};
use std::{fs, thread, time::Instant};

/// The most memory that one of the commands may take, in MiB.
const MEMORY_MIB: u64 = 96;

/// Runs a command that must succeed. Prints and checks its peak memory.
fn measure(server: SocketAddr, arguments: &[&str]) {
    measure_child(spawn(server, arguments), arguments);
}

fn measure_child(mut child: Child, arguments: &[&str]) {
    let (began, mut peak_kib) = (Instant::now(), 0);
    while child.try_wait().unwrap().is_none() {
        peak_kib = memory_kib(child.id(), "VmHWM").unwrap_or(peak_kib);
        thread::sleep(Duration::from_millis(10));
    }
    let (took, done) = (began.elapsed(), end_with(child, ""));
    println!("{}: {took:.1?}, {} MiB: {}", arguments[..2].join(" "), peak_kib / 1024, done.out.trim());
    assert!(done.code == Some(0) && (1..MEMORY_MIB * 1024).contains(&peak_kib), "{done:?}");
}

#[test]
#[ignore = "long: moves 600 MiB three times"]
fn soak_memory_does_not_grow_with_large_values() {
    copy_large_values("soak_memory_does_not_grow", 600, |server, file| {
        measure(server, &["export", file]);
        assert!(fs::metadata(file).unwrap().len() > 600 << 20);
        measure(server, &["import", file]);
    });
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_copy_of_large_values_needs_less_memory_than_they_have() {
    copy_large_values("a_copy_of_large_values", 130, |server, _| {
        assert_eq!(say(&mut connect(server), "DBSIZE"), Reply::Integer(130));
    });
}

/// Copies values of 1 MiB from a Redis to one server. `then` gets the server and the path of an empty file.
fn copy_large_values(test: &str, count: usize, then: impl FnOnce(SocketAddr, &str)) {
    let ports = Ports::reserve();
    let Some(mut redis) = RedisServer::source(test, ports.of(0)[0], &[]) else { return };
    let value = "x".repeat(1 << 20);
    (0..count).for_each(|at| {
        drop(redis.pipe.call(&[b"SET", format!("k{at}").as_bytes(), value.as_bytes()]).unwrap())
    });
    let cluster = TestCluster::ready(1, &[&FLAGS[..], &["--durability", "periodic"]].concat());
    let (server, file) = (cluster.cluster(0), save(&cluster, "all.jsonl", ""));
    measure(server, &["import", "--from", &format!("redis://{}", redis.address)]);
    then(server, &file);
}

/// A sorted set, because it is sorted twice on its way into a cluster. `CLOCKWISE_TEST_MIB` changes its size.
#[test]
#[ignore = "long: needs redis-server, and moves 128 MiB six times"]
fn a_collection_needs_less_memory_than_it_has() {
    const SERVER_MIB: u64 = 128;
    let count = std::env::var("CLOCKWISE_TEST_MIB").map_or(128, |mib| mib.parse::<usize>().unwrap()) * 128;
    let (ports, member) = (Ports::reserve(), |at: usize| format!("{at:08}").repeat(1_024));
    let Some(mut redis) = RedisServer::source("a_collection_needs_less", ports.of(0)[0], &[]) else { return };
    for at in 0..count {
        redis.pipe.call(&[b"ZADD", b"z", at.to_string().as_bytes(), member(at).as_bytes()]).unwrap();
    }
    let cluster =
        TestCluster::ready(1, &[&FLAGS[..], &["--durability", "periodic", "--memory", "32MiB"]].concat());
    let (server, file, mut pipe) =
        (cluster.cluster(0), save(&cluster, "all.jsonl", ""), connect(cluster.plain(0)));
    let location = format!("{file}.backups");
    measure(server, &["import", "--from", &format!("redis://{}", redis.address)]);
    measure(server, &["backup", "--to", &location]);
    let verify = ["backups", "verify", &location];
    measure_child(
        clockwise().args(verify).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap(),
        &verify,
    );
    // The restore compares the collection with the one in the cluster, and then replaces it.
    measure(server, &["restore", "--from", &location]);
    measure(server, &["export", &file]);
    say(&mut pipe, "DEL z");
    measure(server, &["import", &file]);
    assert_eq!(say(&mut pipe, "ZCARD z"), Reply::Integer(count as i64));
    for at in (0..count).step_by(97) {
        assert_eq!(say(&mut pipe, &format!("ZRANK z {}", member(at))), Reply::Integer(at as i64));
    }
    let server_mib = memory_kib(cluster.process(0).pid(), "VmHWM").unwrap() / 1024;
    println!("server: {server_mib} MiB");
    assert!(server_mib < SERVER_MIB);
}
