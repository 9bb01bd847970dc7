//! Commands with which tools look after a server and its connections.

use super::fast_path::slow;
use crate::harness::{Client, Cluster, RedisServer, wait_until};
use clockwise_wire::resp::{Reply, encode_command};
use std::io::Write;

#[test]
fn connections_act_on_others() {
    let cluster = Cluster::start_with(&[3], |_| {});
    let server = &cluster.servers[0];
    let mut clients: Vec<Client> = (0..4).map(|_| server.client()).collect();
    let ids: Vec<String> = clients.iter_mut().map(|client| client.text("CLIENT ID")).collect();
    // Kill, by number and by address, and itself.
    assert_eq!(clients[0].text(&format!("CLIENT KILL ID {}", ids[1])), "1");
    assert!(clients[1].try_reply().is_none(), "it is closed");
    let address = clients[2].pipe.stream.local_addr().unwrap();
    assert_eq!(clients[0].text(&format!("CLIENT KILL {address}")), "OK");
    assert_eq!(clients[0].text(&format!("CLIENT KILL {address}")), "ERR No such client");
    assert_eq!(clients[0].text(&format!("CLIENT KILL ID {}", ids[0])), "0", "SKIPME is the default");
    assert_eq!(clients[3].text(&format!("CLIENT KILL ID {} SKIPME no", ids[3])), "1");
    assert!(clients[3].try_reply().is_none(), "after its reply");
    // A pause for writes holds them back until it ends. On the cluster port, a new routing map would count as the reason instead.
    let mut other = server.plain_client();
    assert_eq!(other.text("SET a 1"), "OK");
    assert_eq!(clients[0].text("CLIENT PAUSE 60000 WRITE"), "OK");
    assert_eq!(other.text("GET a"), "1");
    let held = slow(&cluster, "redis", "paused");
    other.send(&["SET a 2".to_owned()]);
    wait_until("the write is held", || slow(&cluster, "redis", "paused") > held);
    assert_eq!(clients[0].text("GET a"), "1");
    assert_eq!(clients[0].text("CLIENT UNPAUSE"), "OK");
    assert_eq!(other.reply(), Reply::Simple("OK".into()));
    // WAIT for replicas that do not exist, ended from outside.
    let id = other.text("CLIENT ID");
    for (reason, answer) in [("TIMEOUT", "0"), ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK")] {
        other.send(&["WAIT 5 0".to_owned()]);
        wait_until("the connection waits", || {
            clients[0].text(&format!("CLIENT UNBLOCK {id} {reason}")) == "1"
        });
        assert_eq!(crate::harness::text(&other.reply()), answer);
    }
    assert_eq!(clients[0].text(&format!("CLIENT UNBLOCK {id}")), "0");
}

#[test]
fn replies_are_left_out_on_request() {
    let cluster = Cluster::start_with(&[2], |_| {});
    let mut client = cluster.servers[0].client();
    let lines = ["CLIENT REPLY SKIP", "SET a 1", "GET a", "CLIENT REPLY OFF", "SET a 2", "PING", "NOSUCH"];
    client.send(&lines.map(str::to_owned));
    client.send(&["MGET a b".to_owned(), "CLIENT REPLY ON".to_owned(), "GET a".to_owned()]);
    let replies = [client.reply(), client.reply(), client.reply()].map(|reply| crate::harness::text(&reply));
    assert_eq!(replies, ["1", "OK", "2"]);
}

#[test]
fn slow_commands_are_logged_and_statistics_begin_again() {
    let cluster = Cluster::start_with(&[2], |_| {});
    let mut client = cluster.servers[0].client();
    assert_eq!(client.text("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 3"), "OK");
    assert_eq!(client.text("CONFIG GET slowlog-max-len"), "slowlog-max-len 3");
    assert!(client.text("CONFIG SET databases 4").contains("fixed at 16"));
    for number in 0..5 {
        assert_eq!(client.text(&format!("SET key:{number} x")), "OK");
    }
    assert_eq!(client.text("SLOWLOG LEN"), "3");
    let last = client.text("SLOWLOG GET 1");
    assert!(last.contains(" set key:4 127.0.0.1:"), "{last}");
    assert_eq!(client.text("SLOWLOG RESET"), "OK");
    assert_eq!(client.text("SLOWLOG LEN"), "0");
    assert!(client.text("INFO stats").contains("keyspace_misses:0"));
    assert_eq!(client.text("GET missing"), "(nil)");
    assert!(client.text("INFO stats").contains("keyspace_misses:1"));
    assert_eq!(client.text("CONFIG RESETSTAT"), "OK");
    let info = client.text("INFO all");
    assert!(info.contains("keyspace_misses:0") && !info.contains("cmdstat_set"), "{info}");
    let users = client.text("ACL LIST");
    assert_eq!(users, "user default on nopass ~* &* +@all");
    let used = client.say("MEMORY STATS");
    assert!(matches!(used.field(b"total.allocated"), Some(Reply::Integer(1..))), "{used:?}");
}

/// The bytes of the replies to commands with `; ` between them, up to the reply to a `PING` behind them.
fn raw(client: &mut Client, line: &str) -> Vec<u8> {
    const MARK: &[u8] = b"$9\r\nthat's it\r\n";
    let mut bytes = Vec::new();
    for command in line.split("; ") {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        encode_command(&mut bytes, &words);
    }
    encode_command(&mut bytes, &[b"PING", b"that's it"]);
    client.pipe.stream.write_all(&bytes).unwrap();
    let mut reply = Vec::new();
    while !reply.ends_with(MARK) {
        let mut chunk = [0; 4096];
        let read = crate::harness::read_some(&mut client.pipe.stream, &mut chunk).unwrap();
        assert!(read > 0, "{line}: closed after {:?}", String::from_utf8_lossy(&reply));
        reply.extend_from_slice(&chunk[..read]);
    }
    reply.truncate(reply.len() - MARK.len());
    reply
}

/// Commands whose replies do not depend on the server. `{v}` in a line stands for each of `VALUES`.
const SAME: &str = include_str!("same_as_redis.txt");

#[test]
#[ignore = "long: needs redis-server"]
fn replies_are_byte_for_byte_those_of_redis() {
    let Some(redis) = RedisServer::start("replies_are_byte_for_byte_those_of_redis") else { return };
    let cluster = Cluster::start_with(&[2], |_| {});
    let mut differences = Vec::new();
    for protocol in ["2", "3"] {
        let (mut ours, mut theirs) = (cluster.servers[0].plain_client(), Client::connect(redis.address));
        raw(&mut ours, &format!("HELLO {protocol}"));
        raw(&mut theirs, &format!("HELLO {protocol}"));
        for line in SAME.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (ours, theirs) = (raw(&mut ours, line), raw(&mut theirs, line));
            if ours != theirs {
                let show = |reply: Vec<u8>| String::from_utf8_lossy(&reply).escape_debug().to_string();
                differences.push(format!("{line} (RESP{protocol})\n  {}\n  {}", show(ours), show(theirs)));
            }
        }
    }
    assert!(differences.is_empty(), "ours, then that of Redis:\n{}", differences.join("\n"));
}
