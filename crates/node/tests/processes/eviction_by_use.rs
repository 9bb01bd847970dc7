//! LRU and LFU on real servers: every kind of read keeps its key.

use crate::harness::{Client, TestCluster, add_namespace, namespace_client, ok, run, text, wait_until};
use std::ops::Range;

const FLAGS: [&str; 6] = ["--disk-reserve", "16MiB", "--durability", "periodic", "--timeout-ms", "20000"];
const READS: [&str; 6] = [
    "GET k0",
    "MGET k1 k2",
    "GET k3; STRLEN k4",
    "EVAL return(redis.call('get',KEYS[1])) 1 k5",
    "MULTI; GET k6; INCR count; EXEC",
    "TOUCH k7",
];

fn fill(client: &mut Client, keys: Range<usize>, bytes: usize) {
    let mut rng = fastrand::Rng::with_seed(keys.start as u64);
    let value = String::from_iter((0..bytes).map(|_| rng.alphanumeric()));
    client.send(&Vec::from_iter(keys.clone().map(|key| format!("SET k{key} {value} EX 86400"))));
    keys.for_each(|_| assert_eq!(text(&client.reply()), "OK"));
}

fn existing(client: &mut Client, keys: Range<usize>) -> usize {
    client.text(&keys.fold("EXISTS".to_owned(), |words, key| format!("{words} k{key}"))).parse().unwrap()
}

#[test]
fn a_namespace_keeps_what_is_read_and_its_fresh_locks() {
    let cluster = TestCluster::ready_sharded(4, 2, &FLAGS);
    cluster.wait_until_all_meet();
    for (server, policy) in
        ["allkeys-lru", "allkeys-lfu", "volatile-lru", "volatile-lfu"].into_iter().enumerate()
    {
        add_namespace(cluster.plain(server), policy);
        let limit = ["CW.NAMESPACE", "SET", policy, "MAXBYTES", "1048576", "EVICTION", policy];
        assert_eq!(cluster.call_when_able(server, &limit), ok());
        let client = &mut namespace_client(cluster.plain(server), policy);
        assert_eq!(client.text("CONFIG GET maxmemory-policy"), format!("maxmemory-policy {policy}"));
        client.say("SET lasting v");
        for first in (0..300).step_by(20) {
            fill(client, first..first + 20, 10_000);
            READS.iter().for_each(|commands| drop(run(client, commands)));
        }
        assert_eq!(client.text("SET lock mine NX EX 600"), "OK");
        fill(client, 300..305, 10_000);
        assert_eq!(client.text("GET lock"), "mine");
        assert_eq!((existing(client, 0..8), existing(client, 8..180)), (8, 0), "{policy}");
        assert_eq!(client.text("EXISTS lasting") == "1", policy.starts_with("volatile"));
    }
}

#[test]
#[ignore = "long: fills two caches three times"]
fn the_cluster_keeps_what_is_read() {
    for policy in ["volatile-lru", "allkeys-lfu"] {
        let cluster =
            TestCluster::ready(3, &[&FLAGS[..], &["--memory", "16MiB", "--compression", "none"]].concat());
        cluster.wait_until_all_meet();
        assert_eq!(
            cluster.call_when_able(0, &["CONFIG", "SET", "eviction", policy, "evict-above", "16MiB"]),
            ok()
        );
        let client = &mut Client::connect(cluster.plain(0));
        for first in (0..2_400).step_by(20) {
            fill(client, first..first + 20, 20_000);
            assert_eq!(existing(client, 0..20), 20, "{policy} after {first} keys");
        }
        wait_until("the unread keys are evicted", || existing(client, 20..200) == 0);
    }
}
