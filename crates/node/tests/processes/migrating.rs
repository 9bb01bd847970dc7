//! Data moves in with `MIGRATE` of a real Redis. `CLOCKWISE_TEST_REDIS` names another program than `redis-server`, such as a
//! later version or Valkey.

use super::harness::{Pipe, Ports, RedisServer, SourceRedis, TestCluster, eventually, ok, wait_until};
use clockwise_admin::client::is_ready;
use clockwise_wire::resp::Reply;
use std::{net::SocketAddr, time::Duration};

const PASSWORD: &str = "the password of the target";

fn call(pipe: &mut Pipe, words: &[&str]) -> Reply {
    pipe.call_words(words).unwrap()
}

/// A Redis without data. One in a cluster sends `RESTORE-ASKING`, any other `RESTORE`.
fn source(ports: &Ports, in_cluster: bool) -> Option<SourceRedis> {
    let [address, _, _, bus] = ports.of(usize::from(in_cluster));
    let flags = ["--cluster-enabled", "yes", "--cluster-port", &bus.port().to_string()];
    let flags = if in_cluster { &flags[..] } else { &[] };
    let mut redis = RedisServer::source("redis_migrates_its_keys_to_either_port", address, flags)?;
    if in_cluster {
        assert_eq!(call(&mut redis.pipe, &["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]), ok());
    }
    wait_until("Redis takes writes", || call(&mut redis.pipe, &["SET", "probe", ""]) == ok());
    Some(redis)
}

fn migrate(source: &mut Pipe, target: SocketAddr, options: &[&str], keys: &[&str]) -> Reply {
    let port = target.port().to_string();
    call(source, &[&["MIGRATE", "127.0.0.1", &port, "", "0", "20000"], options, &["KEYS"], keys].concat())
}

fn is_error(reply: &Reply, part: &str) -> bool {
    matches!(reply, Reply::Error(text) if String::from_utf8_lossy(text).contains(part))
}

/// Moves a value of each form that Redis has for strings and one of each other type, and tries what must be refused.
fn moves(source: &mut Pipe, target: &mut Pipe, address: SocketAddr) {
    let mut random = fastrand::Rng::with_seed(1);
    let noise: String = (0..1 << 20).map(|_| random.alphanumeric()).collect();
    let compressible = "ab".repeat(1 << 19);
    let values = [&noise[..], &compressible, "", "hello", "7", "-300", "70000", "9007199254740993"];
    let keys: Vec<String> = (0..values.len()).map(|at| format!("{{moved}}{at}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    for (key, value) in keys.iter().zip(values) {
        assert_eq!(call(source, &["SET", key, value, "EX", "1000"]), ok());
    }
    let auth = ["AUTH", PASSWORD];
    assert_eq!(migrate(source, address, &["COPY", "REPLACE", "AUTH2", "default", PASSWORD], &keys), ok());
    assert!(is_error(&migrate(source, address, &auth, &keys[3..]), "BUSYKEY"));
    assert_eq!(migrate(source, address, &["REPLACE", "AUTH", PASSWORD], &keys), ok());
    for (key, value) in keys.iter().zip(values) {
        assert!(call(target, &["GET", key]).as_bytes() == Some(value.as_bytes()), "{key}");
        assert!(matches!(call(target, &["TTL", key]), Reply::Integer(800..=1_000)), "{key}");
        assert_eq!(call(source, &["EXISTS", key]), Reply::Integer(0));
    }
    assert_eq!(call(source, &["SET", "third", "3"]), ok());
    let port = address.port().to_string();
    assert_eq!(call(source, &["MIGRATE", "127.0.0.1", &port, "third", "3", "20000", "AUTH", PASSWORD]), ok());
    for (database, found) in [("3", 1), ("0", 0)] {
        assert_eq!(call(target, &["SELECT", database]), ok());
        assert_eq!(call(target, &["EXISTS", "third"]), Reply::Integer(found), "database {database}");
    }
    for (write, kind) in [("HSET", "hash"), ("SADD", "set"), ("ZADD", "zset"), ("RPUSH", "list")] {
        call(source, &[write, kind, "1", "a"]);
        call(source, &["EXPIRE", kind, "1000"]);
        assert_eq!(migrate(source, address, &auth, &[kind]), ok());
        assert_eq!(call(target, &["TYPE", kind]).as_bytes(), Some(kind.as_bytes()));
        assert!(matches!(call(target, &["TTL", kind]), Reply::Integer(800..=1_000)), "{kind}");
    }
    call(source, &["XADD", "stream", "*", "f", "v"]);
    assert_eq!(migrate(source, address, &auth, &["stream"]), ok());
    assert_eq!(call(target, &["XLEN", "stream"]), Reply::Integer(1));
    // The first payload is long, and the second one is short until it is decompressed.
    for (key, element) in [("noise", &noise[..500_000]), ("pattern", &compressible[..500_000])] {
        call(source, &[&["RPUSH", key][..], &[element; 6]].concat());
        assert_eq!(migrate(source, address, &auth, &[key]), ok());
        assert_eq!(call(target, &["LLEN", key]), Reply::Integer(6));
        assert!(call(target, &["LINDEX", key, "5"]).as_bytes() == Some(element.as_bytes()), "{key}");
    }
    call(source, &["RPUSH", "large", &compressible.repeat(9), "a"]);
    call(source, &["SET", "long", &compressible.repeat(10)]);
    for (key, why) in [("large", "value is too long"), ("long", "value is too long")] {
        let reply = migrate(source, address, &auth, &[key]);
        assert!(is_error(&reply, why), "{reply:?}");
        assert_eq!(call(source, &["EXISTS", key]), Reply::Integer(1), "Redis keeps what was refused");
    }
}

#[test]
#[ignore = "long: needs redis-server"]
fn redis_migrates_its_keys_to_either_port() {
    let mut cluster = TestCluster::planned(1, 1, &[]);
    let password = cluster.folder.path().join("password");
    std::fs::write(&password, PASSWORD).unwrap();
    let password = password.to_str().unwrap();
    // Values of 1 MiB wait for a sync of the disk, which other tests keep busy.
    cluster.start(0, &["--password-file", password, "--timeout-ms", "10000", "--disk-reserve", "16MiB"]);
    let init = [cluster.init_command(), vec!["--password-file".to_owned(), password.to_owned()]].concat();
    super::harness::finish(init).assert_ok();
    eventually("the server is ready", Duration::from_secs(20), || {
        matches!(is_ready(&cluster.http(0).to_string(), Duration::from_secs(1)), Ok(Ok(())))
    });
    let (ports, mut target) = (Ports::reserve(), cluster.pipe(0));
    assert_eq!(call(&mut target, &["AUTH", PASSWORD]), ok());
    for (in_cluster, address) in [(false, cluster.plain(0)), (true, cluster.cluster(0))] {
        let Some(mut redis) = source(&ports, in_cluster) else { return };
        moves(&mut redis.pipe, &mut target, address);
        assert_eq!(call(&mut target, &["FLUSHALL"]), ok());
    }
}
