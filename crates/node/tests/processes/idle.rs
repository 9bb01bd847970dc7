//! Threads without work sleep, whatever the clients have done before.

use super::harness::{TestCluster, eventually, ok};
use std::{fs, thread::sleep, time::Duration};

/// Commands of one pipeline.
const COMMANDS: usize = 1_000;
/// A resting shard wakes up ten times a second, others a hundred times.
const WAKES_A_SECOND: u64 = 50;

/// How often a thread of the server has gone to sleep.
fn sleeps(cluster: &TestCluster, name: &str) -> u64 {
    let threads = fs::read_dir(format!("/proc/{}/task", cluster.process(0).pid())).unwrap();
    let folders = threads.map(|thread| thread.unwrap().path());
    let is_it = |folder: &std::path::PathBuf| {
        fs::read_to_string(folder.join("comm")).is_ok_and(|comm| comm.trim() == name)
    };
    let status = fs::read_to_string(folders.into_iter().find(is_it).unwrap().join("status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    line.unwrap().trim().parse().unwrap()
}

#[test]
#[ignore = "long: waits for a fixed time"]
fn a_shard_rests_after_a_long_pipeline_although_the_client_stays() {
    let cluster = TestCluster::ready_sharded(1, 1, &[]);
    let mut pipe = cluster.pipe(0);
    let (keys, value) = ((0..COMMANDS).map(|at| format!("key:{at}")).collect::<Vec<_>>(), vec![b'x'; 2_000]);
    let commands: Vec<Vec<&[u8]>> =
        keys.iter().map(|key| vec![&b"SET"[..], key.as_bytes(), &value]).collect();
    pipe.send(&commands).unwrap();
    for _ in 0..COMMANDS {
        assert_eq!(pipe.receive().unwrap(), ok());
    }
    eventually("the shard rests", Duration::from_secs(20), || {
        let before = sleeps(&cluster, "shard-0");
        sleep(Duration::from_secs(1));
        sleeps(&cluster, "shard-0") - before < WAKES_A_SECOND
    });
    assert_eq!(pipe.call(&[b"SET", b"key", b"value"]).unwrap(), ok(), "the client is still there");
}

/// With periodic durability a shard writes to the log itself, and the log's thread only syncs.
#[test]
#[ignore = "long: starts its own servers for a special case"]
fn writes_do_not_wake_the_thread_of_the_log() {
    let cluster = TestCluster::ready_sharded(1, 1, &["--durability", "periodic"]);
    let mut pipe = cluster.pipe(0);
    let before = sleeps(&cluster, "log");
    for _ in 0..COMMANDS {
        assert_eq!(pipe.call(&[b"SET", b"key", b"value"]).unwrap(), ok());
    }
    let woken = sleeps(&cluster, "log") - before;
    assert!(woken < COMMANDS as u64 / 10, "{woken} times for {COMMANDS} writes");
}
