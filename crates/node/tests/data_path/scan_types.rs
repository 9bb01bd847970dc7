//! `SCAN … TYPE`.

use crate::harness::{Client, Cluster, wait_until};
use clockwise_wire::resp::Reply;
use std::collections::BTreeSet;

const WRITES: [(&str, &str); 5] = [
    ("string", "SET # v"),
    ("hash", "HSET # f v"),
    ("set", "SADD # m"),
    ("zset", "ZADD # 1 m"),
    ("list", "RPUSH # e"),
];

fn scan(client: &mut Client, options: &str) -> BTreeSet<String> {
    let (found, mut keys) = (crate::keys::scan(std::slice::from_mut(client), options), BTreeSet::new());
    assert!(found.into_iter().all(|key| keys.insert(key)), "a key comes twice");
    keys
}

/// How many keys the clients of a server have read.
fn reads(client: &mut Client) -> usize {
    let info = client.text("INFO stats");
    info.lines().find_map(|line| line.strip_prefix("keyspace_hits:")).unwrap().parse().unwrap()
}

#[test]
#[ignore = "long: restarts a server, and requests must meet their deadlines"]
fn a_scan_filters_by_type_and_reads_no_strings() {
    let mut cluster = Cluster::with_default_deadline(&[2, 1, 1, 1], |_| {});
    let mut client = cluster.servers[0].plain_client();
    assert_eq!(client.text("CW.SESSION W all TIMEOUT 9000"), "OK");
    wait_until("collections are allowed", || client.text("HLEN none") == "0");
    let names = |kind: &str| {
        (0..if kind == "string" { 300 } else { 10 }).map(|at| format!("{kind}:{at}")).collect::<BTreeSet<_>>()
    };
    for (kind, write) in WRITES {
        let lines: Vec<String> = names(kind).iter().map(|key| write.replace('#', key)).collect();
        client.send(&lines);
        lines.iter().for_each(|line| assert!(!matches!(client.reply(), Reply::Error(_)), "{line}"));
    }
    let before = reads(&mut client);
    assert_eq!(scan(&mut client, "COUNT 1000 TYPE string"), names("string"));
    let read = reads(&mut client) - before;
    assert!((40..100).contains(&read), "{read} keys were read, and 40 are collections");
    for (kind, _) in WRITES {
        assert_eq!(scan(&mut client, &format!("TYPE {} COUNT 25", kind.to_uppercase())), names(kind));
    }
    assert_eq!(scan(&mut client, "COUNT 1000 TYPE set MATCH *:7"), BTreeSet::from(["set:7".to_owned()]));
    assert_eq!(
        (scan(&mut client, "COUNT 1000 TYPE stream").len(), scan(&mut client, "COUNT 1000").len()),
        (0, 340)
    );

    // An owner that has missed the change of a type does not matter.
    assert_eq!(client.text("CW.SESSION W quorum"), "OK");
    cluster.servers[1].stop();
    wait_until("the stop is noticed", || {
        cluster.servers[0].handle().status().members.iter().filter(|member| member.live).count() == 3
    });
    names("hash").iter().for_each(|key| assert_eq!(client.text(&format!("SET {key} v")), "OK"));
    cluster.servers[1].start();
    cluster.wait_ready();
    let mut returned = cluster.servers[1].plain_client();
    assert_eq!(returned.text("CW.SESSION R quorum LEVEL STRICT TIMEOUT 9000"), "OK");
    assert_eq!(scan(&mut returned, "COUNT 1000 TYPE hash"), BTreeSet::new());
    assert_eq!(scan(&mut returned, "COUNT 1000 TYPE string MATCH hash:*"), names("hash"));
}
