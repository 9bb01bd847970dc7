//! Files that cannot be used, clients without TLS, and handshakes that stall.

use super::{LIMIT, Pki, expired, server_request, socket};
use crate::harness::{Pipe, TestCluster, eventually, finish, http::RawHttp};
use clockwise_admin::{
    hex::{hex, unhex},
    proof::{Prover, Transcript},
};
use clockwise_wire::resp::Reply;
use std::{
    fs,
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
};

/// A connection that has sent the beginning of a handshake.
fn stalled(address: SocketAddr) -> TcpStream {
    let mut socket = socket(address);
    socket.write_all(&[0x16, 3, 1, 2, 0, 1]).unwrap();
    socket
}

fn wait_for_close(mut socket: TcpStream) {
    let end = socket.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    assert!(matches!(end, Ok(_) | Err(io::ErrorKind::ConnectionReset)), "{end:?}");
}

#[test]
fn a_server_does_not_start_with_settings_that_cannot_work() {
    let pki = Pki::new();
    pki.issue("old", &expired(server_request()));
    pki.issue("other", &server_request());
    let pair = "--tls-cert-file server.pem --tls-key-file server.key";
    for (flags, expected) in [
        ("--tls-cert-file old.pem --tls-key-file old.key", "old.pem holds a certificate that expired at 20"),
        (
            "--tls-cert-file server.pem --tls-key-file other.key",
            "other.key is not the key of the certificate",
        ),
        ("--tls-cert-file server.key --tls-key-file server.pem", "are the two files swapped?"),
        ("--tls-cert-file missing.pem --tls-key-file server.key", "missing.pem cannot be read"),
        ("--tls-cert-file server.pem", "needs --tls-key-file"),
        ("--tls required", "--tls needs --tls-cert-file"),
        ("--tls-ca-cert-file ca.pem", "needs --tls-cert-file"),
        (&format!("{pair} --tls-port 6380"), "--tls-port does not exist"),
        (&format!("{pair} --tls-auth-clients yes"), "needs --tls-ca-cert-file"),
        (&format!("{pair} --tls-auth-clients-user cn"), "needs --tls-ca-cert-file"),
        (&format!("{pair} --tls-ca-cert-file server.key"), "no certificate"),
    ] {
        let flags =
            flags.split(' ').map(|word| if word.contains('.') { pki.path(word) } else { word.to_owned() });
        let start = ["start", "--stop-on-stdin-eof", "--data", &pki.path("data")].map(str::to_owned);
        finish(start.into_iter().chain(flags)).assert_err(1, expected);
        assert!(!pki.folder.path().join("data").exists());
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn clients_without_tls_are_told_and_stalled_handshakes_lock_nobody_out() {
    let pki = Pki::new();
    let cluster = pki.servers(1, &[]);
    let mut good = pki.client(cluster.cluster(0));
    assert_eq!(good.text(&["PING"]), "PONG");
    for port in [cluster.cluster(0), cluster.plain(0)] {
        let mut plain = Pipe::connect(port).unwrap();
        plain.send(&vec![vec![&b"SET"[..], b"key", &[7; 1_000]]; 100]).unwrap();
        let reply = plain.receive().unwrap();
        assert!(
            matches!(&reply, Reply::Error(text) if text.starts_with(b"ERR this port requires TLS")),
            "{reply:?}"
        );
    }
    let plain_http = |request| RawHttp::connect(cluster.http(0)).finish(request);
    for request in ["GET /metrics", "PUT /v1/kv/key", "GET /health", "GET /v1/kv/health/"] {
        let response = plain_http(request);
        assert!(response.starts_with("HTTP/1.1 403") && response.contains("tls_required"), "{response}");
    }
    assert!(plain_http("GET /health/live").starts_with("HTTP/1.1 200"));
    assert!(plain_http("GET /health/../metrics").starts_with("HTTP/1.1 404"));

    // A record that was changed on its way ends that connection with an alert.
    let mut damaged = pki.client(cluster.plain(0));
    assert_eq!(damaged.text(&["PING"]), "PONG");
    damaged.pipe.stream.sock.write_all(&[&[0x17, 3, 3, 0, 32][..], &[0; 32]].concat()).unwrap();
    assert!(damaged.pipe.receive().unwrap_err().to_string().contains("BadRecordMac"));

    // More than there are places, at each kind of port.
    let mut pooled = pki.client(cluster.plain(0));
    let all: Vec<_> =
        [cluster.plain(0), cluster.http(0)].iter().flat_map(|port| [*port; 270]).map(stalled).collect();
    assert_eq!(pki.client(cluster.plain(0)).text(&["PING"]), "PONG");
    assert!(pki.client(cluster.http(0)).last_request("GET /metrics").starts_with("HTTP/1.1 200"));
    all.into_iter().for_each(wait_for_close);
    assert_eq!(pooled.text(&["PING"]), "PONG", "a handshake may begin late");
    drop(pooled);
    eventually("all other clients are released", LIMIT, || good.info("connected_clients") == "1");
    let metrics = pki.client(cluster.http(0)).last_request("GET /metrics");
    for line in ["failed_handshakes_total 540", "plain_connections_total 6", "plain_clients 0"] {
        assert!(metrics.contains(&format!("\nclockwise_tls_{line}")), "{line}: {metrics}");
    }
    assert!(cluster.log(0).matches("TLS handshake failed").count() <= 4, "{}", cluster.log(0));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn at_a_full_server_silent_sockets_make_room_and_further_clients_are_told() {
    let pki = Pki::new();
    let cluster = pki.servers(1, &["--tls", "optional", "--max-connections", "3"]);
    let silent = [(); 3].map(|()| socket(cluster.plain(0)));
    let mut good = [(); 3].map(|()| {
        let mut client = pki.client(cluster.plain(0));
        assert_eq!(client.text(&["PING"]), "PONG");
        client
    });
    silent.into_iter().for_each(wait_for_close);
    assert_eq!(pki.client(cluster.plain(0)).text(&["PING"]), "ERR max number of clients reached");
    assert_eq!(cluster.call(0, &["PING"]), Reply::Error("ERR max number of clients reached".into()));
    assert_eq!(good[0].info("connected_clients"), "3");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_client_with_tls_at_a_server_without_fails_at_once() {
    let cluster = TestCluster::servers(1, &[]);
    cluster.wait_until_it_answers(0);
    let mut client = stalled(cluster.plain(0));
    let mut answer = [0; 33];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"-ERR this port does not speak TLS");
    let error = Pki::new().client(cluster.plain(0)).pipe.call_words(&["PING"]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_damaged_record_does_not_make_a_proof_of_plain_text_count() {
    let pki = Pki::new();
    let cluster = pki.cluster(1, &[]);
    let mut reader = pki.client(cluster.plain(0));
    eventually("`default` may not write", LIMIT, || {
        reader.text(&["ACL", "SETUSER", "default", "-set"]) == "OK"
    });
    let secret = fs::read(cluster.folder.path().join("secret")).unwrap();
    let mut client = pki.client(cluster.plain(0));
    let challenge = unhex(&client.text(&["CW.PROVE"])).unwrap().try_into().unwrap();
    let unbound = Transcript { challenge, nonce: [7; 32], binding: None };
    let proof = hex(&unbound.sign(Prover::Client, &secret));
    let commands = format!("CW.PROVE {} {proof}\r\nSET key value\r\n", hex(&unbound.nonce));
    let mut sealed = Vec::new();
    client.pipe.stream.conn.writer().write_all(commands.as_bytes()).unwrap();
    client.pipe.stream.conn.write_tls(&mut sealed).unwrap();
    // In the same segment, so that TLS has failed when the commands run.
    sealed.extend([&[0x17, 3, 3, 0, 32][..], &[0; 32]].concat());
    client.pipe.stream.sock.write_all(&sealed).unwrap();
    client.pipe.stream.sock.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(reader.call(&["EXISTS", "key"]), Reply::Integer(0));
}
