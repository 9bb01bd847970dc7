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
