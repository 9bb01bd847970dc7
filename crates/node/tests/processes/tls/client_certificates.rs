//! Certificates of clients: who gets in, and as which user.

use super::{LIMIT, Pki, client::TlsClient, expired};
use crate::harness::{eventually, ok};
use clockwise_tls::{Authority, CertificateRequest};
use rustls::version::{TLS12, TLS13};

#[test]
fn only_valid_certificates_of_the_authority_get_in_and_log_in_their_user() {
    let pki = Pki::new();
    let cluster =
        pki.cluster(1, &["--tls-ca-cert-file", &pki.path("ca.pem"), "--tls-auth-clients-user", "CN"]);
    let (request, other) = (CertificateRequest::new("shop", &[]), Authority::new("other").unwrap());
    let (shop, foreign) = (pki.issue("shop", &request), other.issue(&request).unwrap());
    let old = pki.issue("old", &expired(request));
    let redis = |version, own| TlsClient::new(pki.config(version, own), cluster.plain(0));
    for version in [&TLS12, &TLS13] {
        assert_eq!(
            redis(version, Some(&shop)).text(&["ACL", "WHOAMI"]),
            "default",
            "there is no such user yet"
        );
        for (own, alert) in
            [(None, "CertificateRequired"), (Some(&old), "CertificateExpired"), (Some(&foreign), "UnknownCA")]
        {
            let error = redis(version, own).try_call(&["PING"]).unwrap_err();
            assert!(error.to_string().contains(alert), "{alert}: {error}");
        }
    }
    let https = |own, request| TlsClient::new(pki.config(&TLS13, own), cluster.http(0)).http(request, b"");
    assert!(https(None, "GET /health/ready").unwrap().starts_with("HTTP/1.1 200"));
    for request in ["GET /metrics", "GET /v1/kv/key"] {
        let refused = https(None, request).unwrap();
        assert!(
            refused.starts_with("HTTP/1.1 403") && refused.contains("client_certificate_required"),
            "{refused}"
        );
    }
    assert!(https(Some(&foreign), "GET /metrics").is_err() && https(Some(&old), "GET /metrics").is_err());
    assert!(https(Some(&shop), "GET /metrics").unwrap().starts_with("HTTP/1.1 200"));

    let mut admin = redis(&TLS13, Some(&shop));
    eventually("the user is added", LIMIT, || {
        admin.call(&["ACL", "SETUSER", "shop", "on", "+@all", "~cart:*"]) == ok()
    });
    let mut user = redis(&TLS13, Some(&shop));
    assert_eq!(user.text(&["ACL", "WHOAMI"]), "shop");
    assert_eq!(user.call(&["SET", "cart:1", "full"]), ok());
    assert!(user.text(&["GET", "other"]).starts_with("NOPERM"));
    assert_eq!((user.text(&["RESET"]), user.text(&["ACL", "WHOAMI"])), ("RESET".into(), "shop".into()));
    assert!(https(Some(&shop), "GET /v1/kv/cart:1").unwrap().ends_with("full"));
    assert!(https(Some(&shop), "GET /v1/kv/other").unwrap().starts_with("HTTP/1.1 403"));
    assert_eq!(admin.call(&["ACL", "SETUSER", "shop", ">a password"]), ok());
    assert_eq!(
        redis(&TLS13, Some(&shop)).text(&["ACL", "WHOAMI"]),
        "default",
        "a user with a password needs it"
    );

    // The file of authorities is replaced, while the server's own pair is broken.
    pki.write("server.key", "");
    pki.write("ca.pem", &other.certificate_pem());
    cluster.process(0).signal("-HUP");
    eventually("the other authority counts", LIMIT, || {
        redis(&TLS13, Some(&foreign)).try_call(&["PING"]).is_ok()
    });
    assert!(
        redis(&TLS13, Some(&shop)).try_call(&["PING"]).is_err()
            && https(Some(&shop), "GET /metrics").is_err()
    );
    assert_eq!(admin.text(&["PING"]), "PONG", "open connections go on");
}

#[test]
fn optional_certificates_name_users_by_uri() {
    let (pki, uri) = (Pki::new(), "spiffe://example.org/shop");
    let ca = pki.path("ca.pem");
    let flags =
        ["--tls-ca-cert-file", &ca, "--tls-auth-clients", "optional", "--tls-auth-clients-user", "URI"];
    let cluster = pki.cluster(1, &flags);
    let request = CertificateRequest { uris: vec![uri.to_owned()], ..CertificateRequest::new("unused", &[]) };
    let (shop, old) = (pki.issue("shop", &request), pki.issue("old", &expired(request)));
    let redis = |own| TlsClient::new(pki.config(&TLS13, own), cluster.plain(0));
    eventually("the user is added", LIMIT, || {
        redis(None).call(&["ACL", "SETUSER", uri, "on", "+@all"]) == ok()
    });
    assert_eq!(redis(Some(&shop)).text(&["ACL", "WHOAMI"]), uri);
    assert_eq!(redis(None).text(&["ACL", "WHOAMI"]), "default");
    assert!(redis(Some(&old)).try_call(&["PING"]).is_err());
}
