//! Connections that send much before they read, send too much, stay silent, or use transactions.

use crate::harness::{Client, Cluster, text, wait_until};
use clockwise_wire::resp::{Reply, encode_command};
use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

/// One `ECHO` of 100 KB, as a client sends it.
fn echo() -> Vec<u8> {
    let mut echo = Vec::new();
    encode_command(&mut echo, &[b"ECHO", &vec![b'e'; 100_000]]);
    echo
}

#[test]
fn a_client_may_send_everything_before_it_reads() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut client = cluster.servers[0].client();
    // Neither the commands nor the replies fit into the socket buffers.
    client.pipe.stream.write_all(&echo().repeat(300)).unwrap();
    client.send(&["SET after 1".to_owned()]);
    for at in 0..300 {
        assert!(matches!(client.reply(), Reply::Bulk(bytes) if bytes.len() == 100_000), "reply {at}");
    }
    assert_eq!(text(&client.reply()), "OK");
    assert_eq!(client.text("GET after"), "1");
}

#[test]
#[ignore = "long: depends on the time after which a client counts as stalled"]
fn the_largest_connection_is_closed_with_a_reason_if_all_together_use_too_much_memory() {
    let cluster = Cluster::with_default_deadline(&[2], |settings| settings.client_memory_bytes = 8 << 20);
    let mut other = cluster.servers[0].client();
    assert_eq!(other.text("SET a 1"), "OK");
    let mut client = cluster.servers[0].client();
    client.pipe.stream.write_all(&echo().repeat(600)).unwrap();
    let mut replies = 0;
    let last = loop {
        match client.reply() {
            Reply::Bulk(_) => replies += 1,
            other => break text(&other),
        }
    };
    assert!(replies > 10 && last.contains("--client-memory"), "after {replies} replies: {last}");
    assert_eq!(client.try_reply(), None);
    assert_eq!(other.text("GET a"), "1", "others go on");
    wait_until("the memory is given back", || {
        let shards = cluster.servers[0].handle().metrics().shards;
        shards.iter().filter_map(|shard| shard.own.get("slow_clients")).sum::<u64>() == 1
    });
}

#[test]
#[ignore = "long: judges latency"]
fn timed_unauthenticated_clients_do_not_delay_others() {
    let cluster =
        Cluster::with_default_deadline(&[1], |settings| settings.password = Some("open".to_owned()));
    let known = |client: &mut Client| assert_eq!(client.text("AUTH open"), "OK");
    let mut other = cluster.servers[0].client();
    known(&mut other);
    let mut strangers: Vec<Client> = (0..50).map(|_| cluster.servers[0].client()).collect();
    let pings = b"*1\r\n$4\r\nPING\r\n".repeat(5_000);
    for stranger in &mut strangers {
        stranger.pipe.stream.set_nonblocking(true).unwrap();
        // It does not matter if the server accepts only a part.
        let _ = stranger.pipe.stream.write(&pings);
        stranger.pipe.stream.set_nonblocking(false).unwrap();
    }
    let began = Instant::now();
    assert_eq!(other.text("SET a 1"), "OK");
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    // They are slowed down, but still answered.
    assert_eq!(text(&strangers[0].reply()), "NOAUTH Authentication required.");
    let mut late = cluster.servers[0].client();
    assert!(late.text(&format!("SET k {}", "v".repeat(10_000))).starts_with("NOAUTH"));
    known(&mut late);
    assert_eq!(late.text("GET a"), "1");
}

#[test]
fn too_large_commands_are_refused_and_those_around_them_succeed() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut client = cluster.servers[0].client();
    for bytes in [8_388_609, 10_000_000, 20_000_000] {
        let large = vec![b'v'; bytes];
        let mut commands = Vec::new();
        encode_command(&mut commands, &[b"SET", b"a", b"1"]);
        encode_command(&mut commands, &[b"SET", b"a", &large]);
        encode_command(&mut commands, &[b"GET", &large]);
        encode_command(&mut commands, &[b"GET", b"a"]);
        client.pipe.stream.write_all(&commands).unwrap();
        assert_eq!(text(&client.reply()), "OK");
        let (value, key) = (text(&client.reply()), text(&client.reply()));
        assert!(value.starts_with("ERR ") && value.contains("8388608"), "{value}");
        assert!(key.starts_with("ERR ") && key.contains("4096"), "{key}");
        assert_eq!(text(&client.reply()), "1");
    }
}

#[test]
fn a_refused_command_aborts_its_transaction() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut client = cluster.servers[0].client();
    for (line, answer) in [
        ("EXEC", "ERR EXEC without MULTI"),
        ("DISCARD", "ERR DISCARD without MULTI"),
        ("MULTI", "OK"),
        ("MULTI", "ERR MULTI calls can not be nested"),
        ("SET a 1", "QUEUED"),
        ("GET", "ERR wrong number of arguments for 'get' command"),
        ("SET a 1", "QUEUED"),
        ("EXEC", "EXECABORT Transaction discarded because of previous errors."),
        ("GET a", "(nil)"),
        ("MULTI", "OK"),
        ("EXEC", ""),
        ("MULTI", "OK"),
        ("NOSUCH", "ERR unknown command 'NOSUCH', with args beginning with: "),
        ("EXEC", "EXECABORT Transaction discarded because of previous errors."),
        ("MULTI", "OK"),
        ("SET a 1", "QUEUED"),
        ("DISCARD", "OK"),
        ("GET a", "(nil)"),
        ("MULTI", "OK"),
        ("SET a 1 EX x", "QUEUED"),
        ("INCR a", "QUEUED"),
        ("SET b 1 NX XX", "QUEUED"),
        ("EXEC", "ERR value is not an integer or out of range 1 ERR syntax error"),
        ("DEL a", "1"),
        ("MULTI", "OK"),
        ("CLIENT REPLY OFF", "ERR Command not allowed inside a transaction"),
        ("EXEC", "EXECABORT Transaction discarded because of previous errors."),
        ("MULTI", "OK"),
        ("SET a 1", "QUEUED"),
        ("RESET", "RESET"),
        ("SET a 2", "OK"),
        ("GET a", "2"),
        ("UNWATCH", "OK"),
        ("MULTI", "OK"),
        ("SET a 3", "QUEUED"),
        (
            "EXEC now",
            "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
        ),
        ("GET a", "2"),
        ("EXEC", "ERR EXEC without MULTI"),
    ] {
        assert_eq!(client.text(line), answer, "{line}");
    }
}

#[test]
fn a_change_of_a_watched_key_stops_the_transaction() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let [mut client, mut other] = [(); 2].map(|()| cluster.servers[0].client());
    for (meanwhile, answer, value) in
        [("GET a", "OK", "1"), ("SET a 2", "(nil)", "2"), ("SET a 0", "(nil)", "0"), ("SET b 2", "OK", "1")]
    {
        assert_eq!(client.text("SET a 0"), "OK");
        assert_eq!(client.text("WATCH a"), "OK");
        other.text(meanwhile);
        assert_eq!(client.text("MULTI"), "OK");
        assert_eq!(client.text("SET a 1"), "QUEUED");
        assert_eq!(client.text("EXEC"), answer, "{meanwhile}");
        assert_eq!(client.text("GET a"), value, "{meanwhile}");
    }
}

/// The kernel checks whether a silent client still exists: the column `tr` of the server's socket in `/proc/net/tcp`
/// shows a keepalive timer.
#[cfg(target_os = "linux")]
#[test]
fn silent_clients_are_checked_by_keepalive() {
    let cluster = Cluster::start_with(&[1], |_| {});
    let mut client = cluster.servers[0].client();
    assert_eq!(client.text("PING"), "PONG");
    let port = |address: std::net::SocketAddr| format!(":{:04X}", address.port());
    let (here, there) =
        (port(client.pipe.stream.peer_addr().unwrap()), port(client.pipe.stream.local_addr().unwrap()));
    wait_until("a keepalive timer runs", || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
        sockets.lines().any(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            fields[1].ends_with(&here) && fields[2].ends_with(&there) && fields[5].starts_with("02:")
        })
    });
}

#[test]
#[ignore = "long: waits until the server closes silent connections"]
fn a_full_server_closes_unauthenticated_connections() {
    let cluster = Cluster::with_default_deadline(&[1], |settings| {
        settings.password = Some("open".to_owned());
        settings.own.set("max-connections", "3").unwrap();
    });
    let mut first = cluster.servers[0].client();
    assert_eq!(first.text("AUTH open"), "OK");
    let mut strangers = [(); 2].map(|()| cluster.servers[0].client());
    wait_until("there is room for a client", || {
        // A refused connection may be closed before it has sent anything.
        let mut stream = TcpStream::connect(cluster.servers[0].settings.listen.cluster).unwrap();
        let mut answer = [0; 3];
        stream.write_all(b"AUTH open\r\n").is_ok()
            && stream.read_exact(&mut answer).is_ok()
            && answer == *b"+OK"
    });
    assert!(text(&strangers[0].reply()).starts_with("NOAUTH the server is full"));
    assert_eq!(strangers[0].try_reply(), None);
    assert_eq!(first.text("PING"), "PONG");
}

#[test]
#[ignore = "long: a client that gets no CPU for a second counts as stalled"]
fn timed_large_replies_to_many_clients_share_the_memory() {
    let cluster = Cluster::start_with(&[2], |settings| settings.client_memory_bytes = 128 << 20);
    let value = vec![b'v'; 1 << 20];
    assert_eq!(text(&cluster.servers[0].client().call(&[b"SET", b"big", &value])), "OK");
    let mget: Vec<&[u8]> = std::iter::once(&b"MGET"[..]).chain([&b"big"[..]; 30]).collect();
    std::thread::scope(|scope| {
        for _ in 0..6 {
            scope.spawn(|| {
                let reply = cluster.servers[0].client().call(&mget);
                let values = reply.as_elements().unwrap_or_else(|| panic!("{}", text(&reply)));
                assert!(values.len() == 30 && values.iter().all(|found| found.as_bytes() == Some(&value)));
            });
        }
    });
}
