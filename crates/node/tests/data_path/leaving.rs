//! A command of several steps that has begun is finished, also if its client leaves or its server is told to stop.

use crate::harness::{Client, Cluster, wait_until};
use clockwise::server::Exit;

/// More keys than a command writes at a time.
const KEYS: usize = 1_500;

/// Messages between the servers are delayed, so that each step takes a while.
fn slow_cluster() -> Cluster {
    Cluster::distant(20)
}

fn each(keys: usize, word: impl Fn(usize) -> String) -> String {
    (0..keys).map(word).collect::<Vec<_>>().join(" ")
}

/// Sends commands on a new connection to the first server. Returns it, with its number, once it has begun the command `name`.
fn begin(cluster: &Cluster, lines: &[String], name: &str) -> (Client, String) {
    let (mut client, mut other) = (cluster.servers[0].plain_client(), cluster.servers[0].plain_client());
    let id = client.text("CLIENT ID");
    client.send(lines);
    wait_until(name, || other.text(&format!("CLIENT LIST ID {id}")).contains(&format!(" cmd={name} ")));
    (client, id)
}

/// Waits until the server has let go of a connection.
fn wait_until_gone(client: &mut Client, id: &str) {
    wait_until("the connection is gone", || client.text(&format!("CLIENT LIST ID {id}")).is_empty());
}

/// A transaction whose commands each wait for the one before.
fn transaction(first: &str) -> Vec<String> {
    let steps = (0..2).map(|step| format!("MSETNX a{step} x b{step} x"));
    [first, "MULTI"].map(str::to_owned).into_iter().chain(steps).chain(["EXEC".to_owned()]).collect()
}

#[test]
#[ignore = "long: delayed messages take some seconds"]
fn a_command_is_finished_when_its_connection_is_killed() {
    let cluster = slow_cluster();
    let mut client = cluster.servers[0].plain_client();
    let one = |line: String| vec![line];
    let cases = [
        (one(format!("MSETNX {}", each(5, |key| format!("n{key} x")))), "msetnx", 5),
        (one("COPY n0 copy".to_owned()), "copy", 6),
        (one("BITOP OR bits n0 n1 n2".to_owned()), "bitop", 7),
        (one("RENAME copy renamed".to_owned()), "rename", 7),
        (one(format!("MSET {}", each(KEYS, |key| format!("k{key} x")))), "mset", 7 + KEYS),
        (one(format!("DEL {}", each(KEYS / 2, |key| format!("k{key}")))), "del", 7 + KEYS / 2),
        (transaction("WATCH n0 n1"), "exec", 11 + KEYS / 2),
        (one("FLUSHALL ASYNC".to_owned()), "flushall", 0),
    ];
    for (lines, name, keys) in cases {
        let (_open, id) = begin(&cluster, &lines, name);
        assert_eq!(client.text(&format!("CLIENT KILL ID {id}")), "1");
        wait_until_gone(&mut client, &id);
        let found = client.text("KEYS *");
        let found: Vec<&str> = found.split_whitespace().collect();
        assert_eq!(found.len(), keys, "{name}");
        assert!(name != "rename" || found.contains(&"renamed"), "{found:?}");
    }
}

#[test]
#[ignore = "long: a client must leave between delayed round trips"]
fn timed_a_transaction_is_finished_when_its_client_leaves() {
    let cluster = slow_cluster();
    let (leaves, id) = begin(&cluster, &transaction("PING"), "exec");
    // With unread replies, this resets the connection.
    drop(leaves);
    let mut client = cluster.servers[0].plain_client();
    wait_until_gone(&mut client, &id);
    assert_eq!(client.text("MGET a0 b1"), "x x");
}

#[test]
#[ignore = "long: the transaction must end within the time that a stop allows"]
fn timed_a_transaction_is_finished_before_its_server_stops() {
    let mut cluster = slow_cluster();
    let _open = begin(&cluster, &transaction("PING"), "exec");
    assert_eq!(cluster.servers[0].stop(), Exit::Clean);
    assert_eq!(cluster.servers[1].plain_client().text("MGET a0 b1"), "x x");
}
