//! `export --to` with a real Redis, compared by ordinary reads of both sides.

use super::*;
use crate::harness::{Client, Ports, RedisServer, Relay, add_namespace};
use std::{
    io::{self, Read},
    net::{Shutdown, TcpStream},
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

/// The stream `x` has pending entries that were trimmed (1) and deleted (3 and 5).
const WRITES: &str = "SET s v;HSET h f 1;SADD set a b;ZADD z -inf a 0.1 b 1e100 c;RPUSH l a a b;PFADD p a b c;\
    XADD x 1 a 1;XADD x 2 a 2 a 3;XADD x 3 b 1;XADD x 4 c 1;XADD x 5 d 1;XGROUP CREATE x g 0;XGROUP CREATECONSUMER x g idle;\
    XREADGROUP GROUP g c STREAMS x >;XACK x g 4;XTRIM x MAXLEN 4;XDEL x 3 5;XADD empty MAXLEN 0 7 a 1;\
    PEXPIREAT s 4000000000000;PEXPIREAT l 4000000000001;PEXPIREAT large 4000000000002";
const READS: &str = "GET s;HGETALL h;SORT set ALPHA;ZRANGEBYSCORE z 0.1 0.1;ZRANGE z 0 -1;LRANGE l 0 -1;PFCOUNT p;XRANGE x - +;\
    XINFO GROUPS x;XPENDING x g;TYPE empty;XADD empty 7 a 1;XADD x 5 a 1;LRANGE large 0 -1;LRANGE a}{b 0 -1;LRANGE medium 0 -1;\
    PEXPIRETIME s;PEXPIRETIME l;PEXPIRETIME large;PEXPIRETIME a}{b";
const KEYS: i64 = 11;

fn fill(client: &mut Client) {
    for (key, count) in [("large", 12), ("a}{b", 12), ("medium", 6)] {
        (0..count).for_each(|at| drop(client.say(&format!("RPUSH {key} {at}{}", "x".repeat(100_000)))));
    }
    WRITES.split(';').for_each(|line| assert!(!matches!(client.say(line), Reply::Error(_)), "{line}"));
}

fn assert_equal(source: &mut Client, masters: &[SocketAddr]) {
    for line in READS.split(';') {
        let found =
            masters.iter().map(|it| Client::connect(*it).text(line)).find(|it| !it.starts_with("MOVED"));
        let (found, expected) = (found.unwrap(), source.text(line));
        assert!(found == expected, "{line}: {found:.200} instead of {expected:.200}");
    }
    let sizes = masters.iter().map(|it| Client::connect(*it).text("DBSIZE").parse::<i64>().unwrap());
    assert_eq!(sizes.sum::<i64>(), KEYS);
}

/// Cuts each connection after more bytes than the one before. An ended connection loses the replies that are on their way.
fn cutting_relay(address: SocketAddr, target: SocketAddr) -> Relay {
    let count = AtomicU64::new(1);
    Relay::start(address, move |client| {
        let bytes = count.fetch_add(1, Ordering::SeqCst) * 150_000;
        let Ok(server) = TcpStream::connect(target) else { return };
        thread::scope(|scope| {
            scope.spawn(|| io::copy(&mut &server, &mut &*client));
            let _ = io::copy(&mut client.take(bytes), &mut &server);
            let _ = (client.shutdown(Shutdown::Both), server.shutdown(Shutdown::Write));
        });
    })
}

#[test]
#[ignore = "long: needs redis-server"]
fn all_types_reach_a_redis_over_broken_connections_and_the_rest_is_named() {
    let ports = Ports::reserve();
    let [address, relay, ..] = ports.of(0);
    let Some(mut redis) = RedisServer::source("all_types_reach_a_redis", address, &["--databases", "4"])
    else {
        return;
    };
    let cluster = TestCluster::ready(1, &FLAGS);
    let (server, mut source) = (cluster.cluster(0), Client::connect(cluster.plain(0)));
    fill(&mut source);
    say(&mut redis.pipe, "RPUSH l old");
    let _relay = cutting_relay(relay, address);
    run(server, &["export", "--to", &format!("redis://{relay}")]).assert_err(0, "only the target has stay");
    assert_equal(&mut source, &[address]);

    "CW.SET k:two a;CW.SET k:two b;SET kept 1;SELECT 9;SET k:9 v;SELECT 3;SET k:3 v"
        .split(';')
        .for_each(|line| drop(source.say(line)));
    say(&mut redis.pipe, "ACL SETUSER back on >sesame ~k:* +@read +@write +@transaction +info +select");
    let url = format!("redis://back:sesame@{address}");
    let done = run(server, &["export", "--to", &url, "--match", "k*", "--json"]);
    let result = json(&done.out);
    let named = result["skipped_keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| format!("{} {}\n", it["key"], it["reason"]));
    assert_same_lines(
        &String::from_iter(named).replace('"', ""),
        "k:two siblings\nkept refused\nk:9 refused",
    );
    assert_eq!((done.code, result["keys"].as_u64()), (Some(3), Some(2)));
    succeed(server, &["export", "--to", &format!("{url}/3"), "--db", "9"]);
    let mut target = Client::connect(address);
    let reads = ["MGET k:two k:3 k:9", "SELECT 3", "MGET k:3 k:9"].map(|line| target.text(line));
    assert_eq!(reads, ["b (nil) (nil)", "OK", "v v"]);

    say(&mut redis.pipe, "CONFIG SET maxmemory 1");
    for (url, cause) in [
        (url.replace("sesame", "sesame2"), "refuses the login"),
        (format!("redis://{}", cluster.plain(0)), "is a Clockwise server"),
        (format!("redis://{address}"), "OOM"),
    ] {
        let refused = run(server, &["export", "--to", &url]);
        assert!(
            refused.code == Some(1) && refused.err.contains(cause) && !refused.err.contains("sesame"),
            "{refused:?}"
        );
    }
    let done = run(server, &["export", "--match", "s", &save(&cluster, "out.rdb", "")]);
    done.assert_err(0, "which Redis cannot load");
}

#[test]
#[ignore = "long: needs redis-server"]
fn a_namespace_reaches_all_masters_of_a_redis_cluster() {
    let ports = Ports::reserve();
    let bus = |at: usize| ports.of(at)[3].port().to_string();
    let start = |at: usize| {
        let flags = ["--cluster-enabled", "yes", "--cluster-port", &bus(at)];
        RedisServer::source("a_namespace_reaches_all_masters", ports.of(at)[0], &flags)
    };
    let (Some(mut first), Some(mut second)) = (start(0), start(1)) else { return };
    let cluster = TestCluster::ready(1, &FLAGS);
    let mut source = add_namespace(cluster.plain(0), "jobs");
    fill(&mut source);
    say(&mut first.pipe, "CLUSTER ADDSLOTSRANGE 0 8191");
    say(&mut second.pipe, "CLUSTER ADDSLOTSRANGE 8192 16383");
    // The export begins while the cluster is forming.
    say(&mut first.pipe, &format!("CLUSTER MEET 127.0.0.1 {} {}", second.address.port(), bus(1)));
    let url = format!("redis://{}", first.address);
    succeed(cluster.cluster(0), &["export", "--namespace", "jobs", "--to", &url]);
    assert_equal(&mut source, &[first.address, second.address]);
    let check = json(&finish(["import", "--check", "--json", "--from", &url]).out);
    assert!(check["keys"] == KEYS && check["namespace"] == "not_needed", "{check}");
}
