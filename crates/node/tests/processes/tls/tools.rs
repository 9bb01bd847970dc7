//! openssl, redis-cli and curl against a server with TLS, with keys that openssl has made.

use super::{LIMIT, Pki};
use crate::harness::{eventually, skipped};
use std::process::{Command, Stdio};

/// Runs a command in the folder of the certificates. Returns whether it succeeded, and all its output.
fn run(pki: &Pki, line: &str) -> (bool, String) {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap());
    let done = command.args(words).current_dir(pki.folder.path()).stdin(Stdio::null()).output();
    done.map_or((false, String::new()), |done| {
        (done.status.success(), String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned())
    })
}

fn succeeds(pki: &Pki, line: &str) -> String {
    let (success, text) = run(pki, line);
    assert!(success, "{line}: {text}");
    text
}

#[test]
#[ignore = "long: needs openssl, redis-cli and curl"]
fn openssl_redis_cli_and_curl() {
    let pki = Pki::new();
    if !["openssl version", "redis-cli --version", "curl --version"].iter().all(|line| run(&pki, line).0) {
        return skipped("openssl_redis_cli_and_curl", "openssl, redis-cli or curl is not installed");
    }
    let cluster = pki.cluster(2, &[]);
    let connect = |address, more| {
        format!("openssl s_client -connect {address} -CAfile ca.pem -verify_return_error {more}")
    };
    for address in [cluster.cluster(0), cluster.plain(0), cluster.http(0)] {
        assert!(succeeds(&pki, &connect(address, "-tls1_2")).contains("New, TLSv1.2, Cipher is ECDHE"));
        assert!(succeeds(&pki, &connect(address, "-tls1_3")).contains("New, TLSv1.3, Cipher is TLS_"));
        // Without the lowest level of security, openssl itself would refuse these versions.
        for old in ["-tls1 -cipher ALL:@SECLEVEL=0", "-tls1_1 -cipher ALL:@SECLEVEL=0"] {
            let (success, text) = run(&pki, &connect(address, old));
            assert!(!success && text.contains("SSL alert number"), "{old}: {text}");
        }
    }
    let redis_cli = |more: &str| format!("redis-cli -h 127.0.0.1 -p {} {more}", cluster.cluster(0).port());
    let curl = |more: &str| format!("curl -q -sS --noproxy * {more}");
    for key in ["a", "b", "c", "d"] {
        assert_eq!(
            succeeds(&pki, &redis_cli(&format!("--tls --cacert ca.pem -c SET {key} {key}{key}"))),
            "OK\n"
        );
        let get = curl(&format!("--cacert ca.pem https://{}/v1/kv/{key}", cluster.http(1)));
        assert_eq!(succeeds(&pki, &get), key.repeat(2));
    }
    assert!(run(&pki, &redis_cli("PING")).1.contains("requires TLS"));
    assert!(succeeds(&pki, &curl(&format!("http://{}/v1/kv/a", cluster.http(0)))).contains("tls_required"));

    // PKCS#1, SEC1 behind its parameters, and PKCS#8.
    for generate in [
        "genrsa -traditional -out server.key 2048",
        "ecparam -genkey -name secp384r1 -out server.key",
        "genpkey -algorithm ed25519 -out server.key",
    ] {
        succeeds(&pki, &format!("openssl {generate}"));
        let names = "-subj /O=test/CN=server -addext subjectAltName=IP:127.0.0.1";
        succeeds(&pki, &format!("openssl req -x509 -key server.key {names} -out server.pem"));
        let serial =
            succeeds(&pki, "openssl x509 -in server.pem -noout -serial").replace("serial=", "serial:");
        cluster.process(0).signal("-HUP");
        let info = redis_cli("--tls --cacert server.pem INFO server");
        eventually(generate, LIMIT, || run(&pki, &info).1.contains(serial.trim()));
    }
}
