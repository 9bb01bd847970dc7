//! What the command line says when TLS does not fit, client certificates, and the proof of the cluster secret.

use super::{Files, PASSWORD, PATIENCE, fails, json, run, succeeds, words};
use crate::harness::{Ports, Process, TestCluster, clockwise, eventually};
use clockwise_admin::{
    Credentials,
    client::Client,
    hex::{hex, unhex},
    proof::{Prover, Transcript},
};
use clockwise_tls::{
    Authority, CertificateRequest, CertifiedPair, PemFile,
    client::Connector,
    now_s,
    server::{ClientCertificates, config},
};
use std::{fs, net::TcpListener, path::Path, process::Command, thread};

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn errors_of_tls_name_their_remedy() {
    let files = Files::new();
    let ca = files.path("ca.crt");
    let mut cluster = TestCluster::planned(2, 1, &[]);
    let flags = format!("{} --tls-ca-cert-file {ca} --tls-auth-clients-user CN", files.server_flags());
    cluster.start(0, &words(&flags));
    cluster.start(1, &[]);
    let (server, plain) = (cluster.cluster(0), cluster.cluster(1));
    let stranger = Authority::new("another CA").unwrap();
    files.issue("shop", &files.authority, &CertificateRequest::new("shop", &[]));
    files.issue("stranger", &stranger, &CertificateRequest::new("shop", &[]));
    let with = |name: &str| {
        let name = files.path(name);
        format!("--server {server} --cacert {ca} --cert {name}.crt --key {name}.key")
    };
    let default = format!("{} --password {PASSWORD}", with("server"));
    succeeds(&format!("init --replicas 1 --timeout-ms 60s {default}"));
    cluster.wait_until_it_answers(1);

    let other_ca = files.write("other.crt", &stranger.certificate_pem());
    // `wait` must not wait for any of these, and `rejoin --if-lost` must not take one for a missing cluster.
    for command in ["wait".to_owned(), format!("rejoin s1 --if-lost --data {}", files.path("new"))] {
        let fails = |flags: String, parts| fails(&format!("{command} {flags}"), parts);
        fails(format!("--server redis://:{PASSWORD}@{server}"), &["rediss://"]);
        fails(format!("--server {plain} --cacert {ca}"), &["does not speak TLS"]);
        fails(format!("--server {server} --cacert {other_ca}"), &["unknown CA", "--cacert"]);
        fails(format!("--server rediss://{server}"), &["--cacert"]);
        fails(
            format!("--server localhost:{} --cacert {ca}", server.port()),
            &["localhost", "subjectAltName"],
        );
        fails(
            format!("--server {server},{server} --cacert {ca}"),
            &["requires a client certificate", "--cert"],
        );
        fails(with("stranger"), &["refuses the client certificate"]);
    }
    fails(&format!("status --server {} --cacert {ca}", expired_server(&files)), &["expired", "Renew"]);
    fails(&format!("status --cacert {}", files.path("shop.key")), &["--cacert", "no certificate"]);
    fails(&format!("status --server rediss://{PASSWORD}@{server}"), &["needs a password"]);

    json(&format!("user add shop --role write --certificate-only {default}"));
    succeeds(&format!("put a 1 {}", with("shop")));
    succeeds(&format!("get a --user shop {}", with("shop")));
    fails(&format!("get a --user other {}", with("shop")), &["logs in `shop`"]);
    // The secret stands in for a client certificate, and another secret does not.
    let reset = format!("user reset-admin --server {server} --cacert {ca} --cluster-secret-file");
    json(&format!("{reset} {}", cluster.folder.path().join("secret").display()));
    fails(
        &format!("{reset} {}", files.write("wrong", "another secret, as long")),
        &["refuses the client certificate"],
    );
}

/// The address of a listener that offers one handshake with an expired certificate. A real server does not start with one.
fn expired_server(files: &Files) -> String {
    let mut request = CertificateRequest::new("old", &["127.0.0.1"]);
    request.not_after_s = now_s() - 3_600;
    let issued = files.authority.issue(&request).unwrap();
    let (certificate, key) =
        (PemFile::new("old.crt", issued.certificate_pem), PemFile::new("old.key", issued.key_pem));
    let pair = CertifiedPair::new(&certificate, &key, request.not_after_s - 1).unwrap();
    let config = config(&pair, ClientCertificates::Ignored).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        let _refused =
            rustls::ServerConnection::new(config).unwrap().complete_io(&mut listener.accept().unwrap().0);
    });
    address
}

#[test]
#[ignore = "long: needs openssl"]
fn a_self_signed_certificate_of_openssl_is_its_own_ca() {
    let files = Files::new();
    let (certificate, key) = (files.path("server.crt"), files.path("server.key"));
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=db -addext subjectAltName=IP:127.0.0.1";
    let made =
        Command::new("openssl").args(words(request)).args(["-out", &certificate, "-keyout", &key]).output();
    assert!(made.expect("openssl is installed").status.success());
    let cluster = TestCluster::servers(1, &words(&files.server_flags()));
    let status = |host: &str, ca: &str| {
        format!("status --server {host}:{} --cacert {ca} --password {PASSWORD}", cluster.cluster(0).port())
    };
    cluster.wait_until_it_answers(0);
    succeeds(&status("127.0.0.1", &certificate));
    fails(&status("localhost", &certificate), &["subjectAltName"]);
    fails(&status("127.0.0.1", &files.path("ca.crt")), &["--cacert"]);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_proof_of_the_secret_counts_once_and_only_on_its_connection() {
    let files = Files::new();
    let audit = files.path("audit.log");
    let flags = format!("{} --tls optional --audit-log {audit}", files.server_flags());
    let cluster = TestCluster::servers(1, &words(&flags));
    cluster.wait_until_it_answers(0);
    let secret = fs::read(cluster.folder.path().join("secret")).unwrap();
    let connect = |tls| {
        let credentials = Credentials { tls, ..Credentials::with_password(Some(PASSWORD)) };
        let mut client = Client::open(&cluster.cluster(0).to_string(), &credentials, PATIENCE).unwrap();
        client.call(&[b"RESET"]).unwrap();
        client
    };
    // The answer to a challenge, as a client without TLS gives it.
    let answer = |client: &mut Client| {
        let challenge = client.call(&[b"CW.PROVE"]).unwrap();
        let challenge = unhex(std::str::from_utf8(challenge.as_bytes().unwrap()).unwrap()).unwrap();
        let transcript =
            Transcript { challenge: challenge.try_into().unwrap(), nonce: [7; 32], binding: None };
        ["CW.PROVE".to_owned(), hex(&transcript.nonce), hex(&transcript.sign(Prover::Client, &secret))]
    };
    let refusal = |client: &mut Client, words: &[String]| client.call_words(words).unwrap_err().message;
    let mut plain = connect(None);
    let recorded = answer(&mut plain);
    assert!(plain.identify().unwrap_err().message.starts_with("NOAUTH"));
    plain.call_words(&recorded).unwrap();
    plain.identify().unwrap();
    assert!(refusal(&mut plain, &recorded).contains("no challenge"));
    assert!(refusal(&mut plain, &["CW.PROVE", "00", "00"].map(str::to_owned)).contains("64 hex digits"));

    let mut encrypted = connect(Some(Connector::new(Some(Path::new(&files.path("ca.crt"))), None).unwrap()));
    let unbound = answer(&mut encrypted);
    assert!(refusal(&mut encrypted, &unbound).starts_with("WRONGPASS"));
    assert!(encrypted.identify().unwrap_err().message.starts_with("NOAUTH"));
    let mut other = connect(None);
    let is_throttled = (0..200).any(|_| {
        answer(&mut other);
        refusal(&mut other, &recorded).contains("too many failed logins")
    });
    assert!(is_throttled && other.identify().is_err());
    eventually("the failures are audited", PATIENCE, || {
        fs::read_to_string(&audit).is_ok_and(|lines| lines.contains("(cluster-secret)"))
    });
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn without_a_secret_nobody_logs_in_by_one_and_a_local_cluster_gets_no_reminder() {
    let (files, ports) = (Files::new(), Ports::reserve());
    let server = ports.of(0)[0];
    let start = format!(
        "start --stop-on-stdin-eof --shards 1 --port {} --data {}",
        server.port(),
        files.path("data")
    );
    let scaling = format!("{start} {} --autoscale-max 2", files.server_flags());
    assert!(run(&scaling).err.contains("needs a cluster secret"));
    let _server = Process::start(clockwise().args(words(&start)), Path::new(&files.path("log")));
    succeeds(&format!("init --replicas 1 --timeout-ms 60s --server {server}"));
    assert!(!succeeds(&format!("status --server {server}")).out.contains("user secure"));
    let secret = files.write("secret", "any secret of enough bytes");
    fails(
        &format!("user reset-admin --server {server} --cluster-secret-file {secret}"),
        &["no cluster secret"],
    );
    fails(&format!("user password default --server {server}"), &["without a password", "--replace"]);
    let secured = succeeds(&format!("user secure --server {server}"));
    assert!(
        secured.err.contains("no cluster secret") && secured.err.contains("needs no password"),
        "{secured:?}"
    );
}
