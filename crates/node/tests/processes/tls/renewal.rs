//! New certificates under load, while clients with and without TLS are connected.

use super::{LIMIT, Pki, client::facts, expired, server_request};
use crate::harness::{Pipe, TestCluster, eventually, ok};
use clockwise_tls::CertificateRequest;
use clockwise_wire::resp::Reply;
use std::{
    sync::mpsc::{Receiver, TryRecvError, channel},
    thread,
    time::Duration,
};

/// Writes through a lasting connection and reads through new ones, until the sender of `stop` is dropped.
fn load(pki: &Pki, cluster: &TestCluster, stop: &Receiver<()>) -> usize {
    let (mut lasting, mut round) = (pki.client(cluster.plain(0)), 0);
    while stop.try_recv() == Err(TryRecvError::Empty) {
        let key = format!("key:{round}");
        assert_eq!(lasting.call(&["SET", &key, &key]), ok());
        assert_eq!(pki.client(cluster.plain(round % 4)).text(&["GET", &key]), key);
        let read =
            pki.client(cluster.http(round % 4)).http().send(&format!("GET /v1/kv/{key}"), &[], "").body;
        assert!(read.ends_with(&key), "{read}");
        round += 1;
        thread::sleep(Duration::from_millis(20));
    }
    round
}

#[test]
#[ignore = "long: waits for the periodic reload"]
fn certificates_are_renewed_under_load_and_bad_ones_are_ignored() {
    let pki = Pki::new();
    let cluster = pki.cluster(4, &["--tls", "optional", "--timeout-ms", "10000"]);
    cluster.wait_until_all_meet();
    let mut pooled = Pipe::connect(cluster.plain(0)).unwrap();
    let serial = |server| pki.client(cluster.plain(server)).server_serial();
    let status = || cluster.operate(0, "status").out;
    let logs = |text: &str| {
        cluster.process(0).signal("-HUP");
        eventually(text, LIMIT, || cluster.log(0).contains(text));
    };
    let first = serial(0);
    thread::scope(|scope| {
        let (running, stop) = channel();
        let (pki, cluster) = (&pki, &cluster);
        let load = scope.spawn(move || load(pki, cluster, &stop));
        pki.write("server.key", &pki.authority.issue(&server_request()).unwrap().key_pem);
        logs("is not the key of the certificate");
        let old = pki.issue("server", &expired(server_request()));
        logs("holds a certificate that expired");
        pki.write("server.pem", &old.certificate_pem[..200]);
        logs("is cut off");
        assert_eq!((serial(0), cluster.metric(0, "clockwise_tls_problems")), (first.clone(), 1.0));
        assert!(status().contains("is cut off"), "{}", status());

        // Without a signal.
        let new = facts(&pki.issue("server", &server_request()));
        for server in 0..4 {
            eventually("the new certificate is shown", LIMIT, || serial(server) == new.serial);
        }
        drop(running);
        assert!(load.join().unwrap() > 0);
        assert_eq!(pki.client(cluster.plain(0)).info("tls_server_cert_serial"), new.serial);
        let expiry =
            cluster.metric_with(0, "clockwise_tls_certificate_expiry_timestamp_seconds", &new.serial);
        assert_eq!(expiry as i64, new.not_after_s);
        assert_eq!(status().matches(&format!("TLS certificate {} expires 20", new.serial)).count(), 4);
        assert_eq!(cluster.metric(0, "clockwise_tls_problems"), 0.0);
    });
    // This connection has been silent for longer than a handshake may take.
    assert_eq!(pooled.call(&[b"GET", b"key:0"]).unwrap(), Reply::Bulk("key:0".into()));
    let mut observer = pki.client(cluster.plain(0));
    eventually("one client lacks TLS", LIMIT, || observer.info("clockwise_tls_plain_clients") == "1");
    drop(pooled);
    eventually("no client lacks TLS", LIMIT, || observer.info("clockwise_tls_plain_clients") == "0");

    assert!(!cluster.log(0).contains("does not cover"));
    pki.issue("server", &CertificateRequest::new("server", &["elsewhere.example"]));
    logs("does not cover the advertised host");
}
