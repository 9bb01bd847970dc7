//! The reports of a cluster whose ports require TLS and client certificates.

use super::{Pki, client::TlsClient, server_request};
use crate::harness::http::Http;
use crate::reports::{exchange, until};

#[test]
fn servers_that_require_tls_survey_each_other() {
    let pki = Pki::new();
    let cluster = pki.cluster(
        2,
        &["--tls-ca-cert-file", &pki.path("ca.pem"), "--tls-auth-clients", "yes", "--disk-reserve", "16MiB"],
    );
    let own = pki.issue("viewer", &server_request());
    let config = pki.config(&rustls::version::TLS13, Some(&own));
    let get = |request| exchange(&TlsClient::new(config.clone(), cluster.http(0)).http(), request, &[]);
    let overview = until(|| get("GET /v1/cluster"), |it| it["grade"] == "healthy");
    assert!(overview["certificate"]["expires_at_ms"].as_u64() > overview["now_ms"].as_u64(), "{overview}");
    until(|| get("GET /v1/settings?server=s2"), |it| it["settings"][0].is_object());
    let plain = exchange(&Http::connect(cluster.http(0)), "GET /v1/cluster", &[]);
    assert_eq!((plain.status, plain.json["code"].as_str()), (403, Some("tls_required")));
}
