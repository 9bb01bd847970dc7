//! Automatic scaling logs in by the cluster secret.

use super::{Files, PASSWORD, PATIENCE, fails, generated, json, succeeds, words};
use crate::harness::{TestCluster, eventually};
use clockwise_admin::{Credentials, client::Client};
use clockwise_tls::{Authority, CertificateRequest, client::Connector};
use std::{fs, os::unix::fs::PermissionsExt, thread::sleep, time::Duration};

#[test]
#[ignore = "long: the scaler waits before it acts"]
fn a_cluster_grows_without_default_and_with_client_certificates_of_another_ca() {
    let (files, clients) = (Files::new(), Authority::new("CA of the clients").unwrap());
    files.issue("client", &clients, &CertificateRequest::new("operator", &[]));
    let clients_ca = files.write("clients.crt", &clients.certificate_pem());
    let provider = files.path("provider");
    let flags = format!(
        "{} --tls-ca-cert-file {clients_ca} --autoscale-min 2 --autoscale-max 2 --autoscale-command {provider}",
        files.server_flags()
    );
    let mut cluster = TestCluster::planned(2, 1, &words(&flags));
    // The provider only names the new server. The test starts it when `default` is off.
    files.write(
        "provider",
        &format!("#!/bin/sh\ncat >>\"$0.requests\"\necho '{{\"servers\":[\"{}\"]}}'\n", cluster.cluster(1)),
    );
    fs::set_permissions(&provider, fs::Permissions::from_mode(0o700)).unwrap();
    cluster.start(0, &[]);
    let [ca, certificate, key] = ["ca.crt", "client.crt", "client.key"].map(|name| files.path(name));
    let server = format!("--server {} --cacert {ca} --cert {certificate} --key {key}", cluster.cluster(0));
    succeeds(&format!("init --replicas 1 --timeout-ms 60s {server} --password {PASSWORD}"));
    let password = generated(&format!("user secure {server} --password {PASSWORD}"));
    let credentials = Credentials {
        user: Some("admin".to_owned()),
        tls: Some(Connector::new(Some(ca.as_ref()), Some((certificate.as_ref(), key.as_ref()))).unwrap()),
        ..Credentials::with_password(Some(&password))
    };
    let mut client = Client::open(&cluster.cluster(0).to_string(), &credentials, PATIENCE).unwrap();
    client.call_words(&["ACL", "SETUSER", "default", "off"]).unwrap();
    fails(&format!("get a {server} --password {PASSWORD}"), &["WRONGPASS"]);

    // A server that waits before it is ordered is not added.
    eventually("an order", PATIENCE * 3, || fs::exists(files.path("provider.requests")).unwrap());
    let seed = cluster.peer(0).to_string();
    cluster.start(1, &["--seeds", &seed]);
    let admin = format!("{server} --user admin --password {password}");
    eventually("the new server is added", PATIENCE, || {
        sleep(Duration::from_millis(500));
        json(&format!("autoscale status {admin}"))["s1"]["scaling"]["added"] == 1
    });
    succeeds(&format!("wait --for stable {admin}"));
}
