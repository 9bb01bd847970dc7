//! Certificates of clients: who gets in, and as which user.

use super::{LIMIT, Pki, client::TlsClient, expired};
use crate::harness::{PATIENT, eventually, ok, wait_until};
use clockwise_tls::{Authority, CertificateRequest};
use rustls::version::{TLS12, TLS13};

#[test]
fn only_valid_certificates_of_the_authority_get_in_and_log_in_their_user() {
    let pki = Pki::new();
    let cluster = pki.cluster(
        1,
        &[&PATIENT[..], &["--tls-ca-cert-file", &pki.path("ca.pem"), "--tls-auth-clients-user", "CN"]]
            .concat(),
    );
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
            let error = redis(version, own).pipe.call_words(&["PING"]).unwrap_err();
            assert!(error.to_string().contains(alert), "{alert}: {error}");
        }
    }
    let https = |own, request| {
        TlsClient::new(pki.config(&TLS13, own), cluster.http(0)).http().try_send(request, &[], "")
    };
    assert_eq!(https(None, "GET /health/ready").unwrap().status, 200);
    for request in ["GET /metrics", "GET /v1/kv/key"] {
        let refused = https(None, request).unwrap();
        assert!(refused.status == 403 && refused.body.contains("client_certificate_required"), "{refused:?}");
    }
    assert!(https(Some(&foreign), "GET /metrics").is_err() && https(Some(&old), "GET /metrics").is_err());
    assert_eq!(https(Some(&shop), "GET /metrics").unwrap().status, 200);

    let mut admin = redis(&TLS13, Some(&shop));
    wait_until("the user is added", || {
        admin.call(&["ACL", "SETUSER", "shop", "on", "+@all", "~cart:*"]) == ok()
    });
    let mut user = redis(&TLS13, Some(&shop));
    assert_eq!(user.text(&["ACL", "WHOAMI"]), "shop");
    assert_eq!(user.call(&["SET", "cart:1", "full"]), ok());
    assert!(user.text(&["GET", "other"]).starts_with("NOPERM"));
    assert_eq!((user.text(&["RESET"]), user.text(&["ACL", "WHOAMI"])), ("RESET".into(), "shop".into()));
    assert!(https(Some(&shop), "GET /v1/kv/cart:1").unwrap().body.ends_with("full"));
    assert_eq!(https(Some(&shop), "GET /v1/kv/other").unwrap().status, 403);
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
    wait_until("the other authority counts", || {
        redis(&TLS13, Some(&foreign)).pipe.call_words(&["PING"]).is_ok()
    });
    assert!(
        redis(&TLS13, Some(&shop)).pipe.call_words(&["PING"]).is_err()
            && https(Some(&shop), "GET /metrics").is_err()
    );
    assert_eq!(admin.text(&["PING"]), "PONG", "open connections go on");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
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
    assert!(redis(Some(&old)).pipe.call_words(&["PING"]).is_err());

    let mut admin = redis(None);
    wait_until("the namespace is added", || {
        admin.call(&["CW.NAMESPACE", "ADD", "app"]);
        admin.call(&["CW.NAMESPACE", "USE", "app"]) == ok()
    });
    assert_eq!(admin.call(&["SET", "key", "value"]), ok());
    let shows_cpu = |own, headers: &[&str]| {
        let scraper = TlsClient::new(pki.config(&TLS13, own), cluster.http(0)).http();
        scraper.try_send("GET /metrics", headers, "").unwrap().body.contains("clockwise_namespace_cpu")
    };
    let for_proxy = ["Authorization: Bearer token"];
    wait_until("an open cluster shows all metrics", || shows_cpu(None, &for_proxy));
    assert_eq!(redis(None).call(&["ACL", "SETUSER", "root", "on", ">a-long-password", "+@all"]), ok());
    assert_eq!(redis(Some(&shop)).call(&["ACL", "SETUSER", "default", "off"]), ok());
    assert!(shows_cpu(Some(&shop), &[]) && shows_cpu(Some(&shop), &for_proxy));
    assert!(!shows_cpu(None, &[]) && !shows_cpu(None, &for_proxy));
}
