//! Certificates near and beyond their dates.

use super::{LIMIT, Pki, expired, server_request};
use crate::harness::{TestCluster, finish, wait_until};
use clockwise_tls::{CertificateRequest, now_s};

#[test]
fn a_supervised_server_is_started_again_until_the_dates_are_right() {
    let (pki, mut cluster) = (Pki::new(), TestCluster::planned(1, 1, &["--supervised"]));
    let [certificate, key, other_key] = ["server.pem", "server.key", "other.key"].map(|name| pki.path(name));
    pki.issue("other", &server_request());
    let early = CertificateRequest { not_before_s: now_s() + 3_600, ..server_request() };
    for request in [early, expired(server_request())] {
        pki.issue("server", &request);
        for (key, code) in [(&key, 1), (&other_key, 78)] {
            cluster.start(0, &["--tls-cert-file", &certificate, "--tls-key-file", key]);
            assert_eq!(cluster.wait(0, LIMIT).code(), Some(code), "{}", cluster.log(0));
        }
    }
    pki.issue("server", &server_request());
    cluster.start(0, &["--tls-cert-file", &certificate, "--tls-key-file", &key]);
    wait_until("the server has started", || cluster.log(0).contains("TLS certificate loaded"));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn the_check_warns_of_a_near_expiry_until_the_renewal() {
    let pki = Pki::new();
    pki.issue("server", &CertificateRequest { not_after_s: now_s() + 47 * 3_600, ..server_request() });
    let cluster = pki.cluster(1, &[]);
    let server = cluster.cluster(0).to_string();
    let check = || finish(["status", "--check", "--server", &server, "--cacert", &pki.path("ca.pem")]);
    wait_until("the cluster is healthy", || check().code == Some(0));
    assert!(check().out.starts_with("healthy\nwarning: s1: its TLS certificate expires"), "{:?}", check());
    pki.issue("server", &server_request());
    cluster.process(0).signal("-HUP");
    wait_until("the warning has ended", || check().out == "healthy\n");
}
