//! Measures how long commands on a million items hold up other clients; see `docs/performance/figures.md`.
//!
//! `CLOCKWISE_TEST_ONLY` chooses the commands that contain its text, and `CLOCKWISE_TEST_SERVERS` the number of servers.

use super::*;
use crate::harness::{ok, skipped};
use clockwise_commands::{
    collection::{Collection, Item, Score, ValueType},
    rdb,
};
use clockwise_core::limits::DEFAULT_TIMEOUT_MS;
use std::{env, fs, path::PathBuf, time::Instant};

const ITEMS: usize = 1_000_000;
/// The goal for the CPU time that a shard spends while a `PING` waits. That time depends on the machine, so a miss is only reported.
const GOAL: Duration = Duration::from_millis(50);
/// An atomic change runs without a pause. Commands that begin like this have goals of their own, in milliseconds.
const LONGER_GOALS_MS: [(&str, u64); 14] = [
    ("SUNIONSTORE {t}", 100),
    ("ZUNIONSTORE {t}", 100),
    ("HSET hash =900", 100),
    ("ZADD zset +400", 100),
    ("SPOP set 1024", 100),
    ("LREM list 900", 100),
    ("MULTI", 150),
    ("LREM list 0 often", 400),
    ("SPOP set 8000", 400),
    ("ZPOPMIN", 400),
    ("HDEL", 500),
    ("ZREMRANGEBYRANK", 500),
    ("ZREMRANGEBYSCORE", 500),
    ("ZADD zset +8000", 750),
];
/// `#N` stands for N scattered members, `=N` for these as fields with values, and `+N` for these with scores. The keys with a hash tag
/// have 30,000 items. Many counts are just within the limits of one change, where a step is longest.
const COMMANDS: &[&str] = &[
    "LPOS list none",
    "LREM list 0 none",
    "LINSERT list BEFORE member:0000000999999 new",
    "MULTI; LREM list 0 none; LLEN list; EXEC",
    "LPOS list often COUNT 0",
    "LRANGE list 0 65000",
    "LRANGE list 0 -1",
    "SORT list ALPHA LIMIT 0 10",
    "COPY list copy",
    "LREM list 900 often",
    "LREM list 0 often",
    "RPUSH list #60000",
    "LPOP list 65000",
    "LTRIM list 140000 -1",
    "LTRIM list 300000 -1",
    "HMGET hash #512",
    "HRANDFIELD hash 1024",
    "HRANDFIELD hash 5000 WITHVALUES",
    "HMGET hash #8000",
    "MULTI; HMGET hash #8000; HLEN hash; EXEC",
    "HSCAN hash 0 COUNT 100000",
    "HKEYS hash",
    "DUMP hash",
    "HSET hash =900",
    "HDEL hash #20000",
    "SPOP set 1024",
    "SRANDMEMBER set -8000",
    "SMISMEMBER set #8000",
    "SMEMBERS set",
    "SINTERCARD 2 set {t}set",
    "SUNIONSTORE union set {t}set",
    "SPOP set 8000",
    "ZRANGE zset 0 32000 WITHSCORES",
    "ZRANGE zset 0 -1",
    "ZMSCORE zset #8000",
    "ZRANGESTORE range zset 0 200000",
    "ZADD zset +400",
    "ZADD zset +8000",
    "ZPOPMIN zset 8000",
    "ZREMRANGEBYRANK zset 0 20000",
    "ZREMRANGEBYSCORE zset 500000 520000",
    "SORT {t}set ALPHA",
    "SORT {t}set ALPHA STORE {t}sorted",
    "COPY {t}zset {t}copy",
    "SUNIONSTORE {t}union {t}set {t}set",
    "ZUNIONSTORE {t}sum 2 {t}zset {t}set",
    "SADD new #16000",
    "SADD larger #60000",
    "HSET fields =16000",
    "ZADD scores +8000",
    // The wait is for the sweep.
    "DEL list hash set zset; BLPOP none 15",
];

fn member(number: usize) -> String {
    format!("member:{number:013}")
}

fn expand(word: &str) -> String {
    if let Some(word) = word.strip_suffix(';') {
        return expand(word) + ";";
    }
    let (sign @ ("#" | "=" | "+"), count) = word.split_at(1) else { return word.to_owned() };
    let item = |nth: usize| match (sign, member(nth * 7_919 % ITEMS)) {
        ("=", field) => field + " w",
        ("+", member) => format!("{}.5 {member}", nth * 7_919 % ITEMS),
        (_, member) => member,
    };
    Vec::from_iter((0..count.parse().unwrap()).map(item)).join(" ")
}

fn payload(kind: ValueType, all: &[(String, Score)]) -> Vec<u8> {
    let items = all.iter().enumerate().map(|(rank, (member, score))| match kind {
        ValueType::Hash => Item { key: member.as_bytes(), value: b"v" },
        ValueType::SortedSet => Item::scored(member.as_bytes(), score),
        ValueType::List if rank % 300 == 1 => Item::member(b"often"),
        _ => Item::member(member.as_bytes()),
    });
    rdb::encode_collection(&Collection::pack(kind, items).unwrap())
}

/// The file with the CPU time of a server's only shard.
fn shard_clock(cluster: &TestCluster, server: usize) -> PathBuf {
    let threads = fs::read_dir(format!("/proc/{}/task", cluster.process(server).pid())).unwrap();
    let is_shard =
        |path: &PathBuf| fs::read_to_string(path.join("comm")).is_ok_and(|name| name == "shard-0\n");
    threads.map(|thread| thread.unwrap().path()).find(is_shard).unwrap().join("schedstat")
}

/// Sends `PING`s until `ends`. Returns the longest wait, and the most CPU time of the shard during one wait.
fn probe(mut pipe: Pipe, clock: PathBuf, ends: &AtomicBool) -> [Duration; 2] {
    let cpu = || {
        Duration::from_nanos(fs::read_to_string(&clock).unwrap().split(' ').next().unwrap().parse().unwrap())
    };
    let [mut longest, mut most_cpu] = [Duration::ZERO; 2];
    while !ends.load(Relaxed) {
        let (began, cpu_before) = (Instant::now(), cpu());
        pipe.call(&[b"PING"]).unwrap();
        (longest, most_cpu) = (longest.max(began.elapsed()), most_cpu.max(cpu() - cpu_before));
        thread::sleep(Duration::from_millis(1));
    }
    [longest, most_cpu]
}

/// Prints a row of the table, and returns whether the command has met its goal on all servers.
fn measure(cluster: &TestCluster, name: &str, command: impl FnOnce(&mut Pipe) + Send) -> bool {
    let (mut pipe, ends) = (connect(cluster, 0), &AtomicBool::new(false));
    let servers =
        Vec::from_iter((0..cluster.servers.len()).map(|at| (connect(cluster, at), shard_clock(cluster, at))));
    thread::scope(|scope| {
        let probes =
            Vec::from_iter(servers.into_iter().map(|(pipe, clock)| scope.spawn(|| probe(pipe, clock, ends))));
        let began = Instant::now();
        let (result, took) = (scope.spawn(|| command(&mut pipe)).join(), began.elapsed());
        // The owners commit after the reply.
        thread::sleep(Duration::from_millis(150));
        ends.store(true, Relaxed);
        result.unwrap();
        let all = Vec::from_iter(probes.into_iter().map(|probe| probe.join().unwrap()));
        let [longest, cpu] = [0, 1].map(|column| all.iter().map(|row| row[column]).max().unwrap());
        println!("{name:44} {:8} {:8} {:8}", took.as_millis(), longest.as_millis(), cpu.as_millis());
        assert!(
            cpu < Duration::from_millis(DEFAULT_TIMEOUT_MS),
            "beside {name}, other requests miss their deadline"
        );
        let longer = LONGER_GOALS_MS.iter().find(|(start, _)| name.starts_with(start));
        cpu <= longer.map_or(GOAL, |(_, ms)| Duration::from_millis(*ms))
    })
}

#[test]
#[ignore = "long: 90 seconds, and needs a release build"]
fn timed_no_command_holds_up_other_clients() {
    if cfg!(debug_assertions) && env::var_os("CLOCKWISE_TEST_BINARY").is_none() {
        return skipped(
            "no_command_holds_up_other_clients",
            "CLOCKWISE_TEST_BINARY does not name a release build",
        );
    }
    let servers = env::var("CLOCKWISE_TEST_SERVERS").map_or(3, |count| count.parse().unwrap());
    let (mut cluster, mut misses) = (TestCluster::ready_sharded(servers, 1, &FLAGS), Vec::new());
    let only = env::var("CLOCKWISE_TEST_ONLY").unwrap_or_default();
    let all = Vec::from_iter((0..ITEMS).map(|number| (member(number), Score::new(number as f64))));
    println!("{:44} {:>8} {:>8} {:>8}", "milliseconds", "command", "PING", "CPU");
    for kind in &ValueType::ALL[1..5] {
        for (key, count) in [(kind.name().to_owned(), ITEMS), (format!("{{t}}{}", kind.name()), 30_000)] {
            let (name, payload) = (format!("RESTORE {key}"), payload(*kind, &all[..count]));
            let restore = |pipe: &mut Pipe| {
                assert_eq!(pipe.call(&[b"RESTORE", key.as_bytes(), b"0", &payload]).unwrap(), ok())
            };
            misses.extend((!measure(&cluster, &name, restore)).then_some(name));
        }
    }
    // A restart leaves the pages in tables, and the caches of the servers empty.
    for server in 0..servers {
        cluster.stop(server);
        cluster.start(server, &[]);
    }
    cluster.wait_until_ready();
    for name in COMMANDS.iter().filter(|name| name.contains(&only)) {
        let line = Vec::from_iter(name.split(' ').map(expand)).join(" ");
        let is_kept = measure(&cluster, name, |pipe| drop(say(pipe, &line)));
        misses.extend((!is_kept).then(|| name.to_string()));
    }
    println!("missed goals: {misses:?}");
}
