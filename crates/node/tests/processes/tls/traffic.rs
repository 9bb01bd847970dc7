//! Large values, deep pipelines and slow readers over TLS, with and without io_uring.

use super::{LIMIT, Pki, client::TlsClient};
use crate::harness::{eventually, ok};
use clockwise_wire::resp::Reply;
use rustls::version::{TLS12, TLS13};
use std::{io::Write, net::SocketAddr, thread};

fn value(bytes: usize, seed: u64) -> Vec<u8> {
    let mut value = vec![0; bytes];
    fastrand::Rng::with_seed(seed).fill(&mut value);
    value
}

/// Values around the size of a record, and far above it.
fn large_values(client: &mut TlsClient, name: &str) {
    for bytes in [0, 1_000, 16_350, 16_384, 16_385, 70_000, 1_000_000] {
        let value = value(bytes, bytes as u64);
        client.pipe.send(&[vec![b"SET", name.as_bytes(), &value], vec![b"GET", name.as_bytes()]]).unwrap();
        assert_eq!(client.reply(), ok());
        assert!(client.reply() == Reply::Bulk(value.into()), "{bytes} bytes");
    }
}

/// The client sends everything before it reads, and the replies are more than the sockets hold.
fn deep_pipeline(client: &mut TlsClient) {
    let values: Vec<_> = (0..3_000).map(|at| value(3_000, at)).collect();
    client.pipe.send(&values.iter().map(|value| vec![&b"ECHO"[..], value]).collect::<Vec<_>>()).unwrap();
    for (at, value) in values.into_iter().enumerate() {
        assert!(client.reply() == Reply::Bulk(value.into()), "reply {at}");
    }
}

/// Many sockets are ready at once, so that they are read and written in batches. Each command is a record of its own.
fn many_clients(pki: &Pki, address: SocketAddr) {
    let mut clients: Vec<_> = (0..24).map(|_| pki.client(address)).collect();
    for round in 0..20 {
        let text = |client: usize, at: u64| value(client * 40, round * 100 + at);
        for (number, client) in clients.iter_mut().enumerate() {
            (0..4).for_each(|at| client.pipe.send(&[vec![b"ECHO", &text(number, at)]]).unwrap());
            client.pipe.stream.conn.refresh_traffic_keys().unwrap();
        }
        for (number, client) in clients.iter_mut().enumerate() {
            (0..4).for_each(|at| assert_eq!(client.reply(), Reply::Bulk(text(number, at).into())));
        }
    }
}

/// The server answers what it has got, and then says `close_notify`.
fn half_close(mut client: TlsClient) {
    assert_eq!(client.text(&["PING"]), "PONG");
    client.pipe.stream.conn.writer().write_all(b"ECHO last\r\n").unwrap();
    client.pipe.stream.conn.send_close_notify();
    client.pipe.stream.flush().unwrap();
    assert_eq!(client.reply(), Reply::Bulk("last".into()));
    assert_eq!(client.pipe.receive_or_end().unwrap(), None);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn large_values_pipelines_and_many_clients_with_and_without_io_uring() {
    let pki = Pki::new();
    for (io_uring, shards) in [("true", "2"), ("false", "1")] {
        let mut cluster = pki.cluster(1, &["--io-uring", io_uring, "--shards", shards]);
        thread::scope(|scope| {
            for (version, address) in [(&TLS12, cluster.cluster(0)), (&TLS13, cluster.plain(0))] {
                let mut client = TlsClient::new(pki.config(version, None), address);
                scope.spawn(move || {
                    large_values(&mut client, &address.to_string());
                    deep_pipeline(&mut client);
                    half_close(client);
                });
            }
            many_clients(&pki, cluster.plain(0));
        });
        let text = "text ".repeat(150_000);
        let put = pki.client(cluster.http(0)).http().send("PUT /v1/kv/page", &[], &text);
        assert_eq!(put.status, 204, "{put:?}");
        assert!(pki.client(cluster.http(0)).last_request("GET /v1/kv/page").ends_with(&text));
        let mut last = pki.client(cluster.plain(0));
        eventually("all other clients are released", LIMIT, || last.info("connected_clients") == "1");
        assert_eq!((last.call(&["QUIT"]), last.pipe.receive_or_end().unwrap()), (ok(), None));
        cluster.stop(0);
    }
}

#[test]
#[ignore = "long: fills the client memory"]
fn clients_that_do_not_read_are_closed_for_memory_and_others_go_on() {
    let pki = Pki::new();
    let cluster = pki.cluster(1, &["--client-memory", "96MiB"]);
    let mut good = pki.client(cluster.plain(0));
    let (mut deaf, large) = (pki.client(cluster.plain(0)), value(500_000, 1));
    let sent = (0..1_000).take_while(|_| {
        deaf.pipe.send(&[vec![b"ECHO", &large]]).is_ok() && !cluster.log(0).contains("--client-memory")
    });
    assert!(sent.count() < 1_000, "500 MB were accepted");
    eventually("the client is closed", LIMIT, || cluster.log(0).contains("--client-memory"));
    large_values(&mut good, "key");
    drop(deaf);
    eventually("its place is released", LIMIT, || good.info("connected_clients") == "1");
}
