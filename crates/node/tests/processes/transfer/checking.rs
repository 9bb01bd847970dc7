//! `import --check` with a real Redis, and the certificates that a Redis may have.

use super::*;
use crate::harness::{Client, Ports, RedisServer, skipped};
use std::process::Command;

#[test]
#[ignore = "long: needs redis-server"]
fn a_check_names_what_will_not_work_and_what_it_could_not_ask() {
    let ports = Ports::reserve();
    let Some(mut redis) = RedisServer::source("a_check_names", ports.of(0)[0], &[]) else { return };
    let url = format!("redis://{}", redis.address);
    let check = |url: &str, list: &str| {
        let done = finish(["import", "--check", "--json", "--from", url]);
        let result = json(&done.out);
        let topics =
            Vec::from_iter(result[list].as_array().unwrap().iter().filter_map(|it| it["topic"].as_str()));
        format!("{} {}: {}", done.code.unwrap(), result["namespace"].as_str().unwrap(), topics.join(" "))
    };
    say(&mut redis.pipe, "PFADD visitors a");
    say(&mut redis.pipe, "RPUSH list a");
    // The second check sees the commands of the first.
    assert_eq!([check(&url, "problems"), check(&url, "unchecked")], ["0 not_needed: "; 2]);
    let library = b"#!lua name=shop\nredis.register_function('one', function() return 1 end)";
    redis.pipe.call(&[b"FUNCTION", b"LOAD", library]).unwrap();
    let commands = format!(
        "FCALL one 0;EVAL return 0;SET {} v;ACL SETUSER app on >sesame ~* +@read +info +select (+set);\
         CONFIG SET notify-keyspace-events Ex maxmemory 1gb maxmemory-policy allkeys-random",
        "k".repeat(5_000)
    );
    commands.split(';').for_each(|command| drop(say(&mut redis.pipe, command)));
    let changes = || {
        Client::connect(redis.address)
            .text("INFO")
            .lines()
            .find(|it| it.starts_with("rdb_changes"))
            .unwrap()
            .to_owned()
    };
    let before = changes();
    assert_eq!(check(&url, "problems"), "3 needed: commands functions notifications eviction rights keys");
    assert_eq!(
        check(&url.replace("//", "//app:sesame@"), "unchecked"),
        "3 needed: functions modules notifications users"
    );
    assert_eq!(changes(), before);
    let cluster = TestCluster::ready(1, &FLAGS);
    let page = run(cluster.cluster(0), &["import", "--check", "--from", &url]).out;
    assert_eq!(succeed(cluster.cluster(0), &["export"]), "");
    for text in [page, run(cluster.cluster(0), &["import", "--from", &url]).err] {
        assert!(["FCALL (1 call)", "(shop)", "(app)"].iter().all(|it| text.contains(it)), "{text}");
    }
}

/// `old.pem` is of version 1, unless OpenSSL is 3.2 or later. Prints its fingerprint.
const MAKE_CERTIFICATES: &str = "set -e; key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    for ca in ca other; do openssl req -x509 $key -keyout $ca.key -out $ca.pem -subj /CN=ca; done
    openssl req $key -keyout key -out request -subj /CN=cache
    echo subjectAltName=DNS:localhost > named; echo keyUsage=digitalSignature > bare
    sign='openssl x509 -req -in request -CA ca.pem -CAkey ca.key -set_serial 1'
    for name in named bare; do $sign -extfile $name -out $name.pem; done
    $sign -out old.pem; openssl x509 -noout -fingerprint -sha256 -in old.pem";

#[test]
#[ignore = "long: needs redis-server and openssl"]
fn each_certificate_of_a_redis_is_trusted_only_with_the_flag_that_the_error_names() {
    let (test, ports, folder) =
        ("each_certificate_of_a_redis", Ports::reserve(), tempfile::tempdir().unwrap());
    if Command::new("openssl").arg("version").output().is_err() {
        return skipped(test, "openssl is not installed");
    }
    let made = Command::new("sh").args(["-c", MAKE_CERTIFICATES]).current_dir(&folder).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    let pin =
        format!("--from-fingerprint {}", String::from_utf8_lossy(&made.stdout).rsplit('=').next().unwrap());
    let ([address, tls, bus, ..], at) = (ports.of(0), folder.path().display());
    let flags = format!(
        "--tls-port {} --tls-cert-file {at}/named.pem --tls-key-file {at}/key --tls-ca-cert-file {at}/ca.pem --tls-auth-clients no \
         --tls-cluster yes --cluster-enabled yes --cluster-port {} --cluster-announce-ip 127.0.0.1",
        tls.port(),
        bus.port()
    );
    let Some(mut redis) = RedisServer::source(test, address, &Vec::from_iter(flags.split(' '))) else {
        return;
    };
    say(&mut redis.pipe, "CLUSTER ADDSLOTSRANGE 0 16383");
    let cases = [
        ("named", "localhost", "--from-cacert ca.pem", None),
        ("named", "127.0.0.1", "--from-cacert ca.pem", Some("--from-sni")),
        ("named", "127.0.0.1", "--from-cacert ca.pem --from-sni localhost", None),
        ("named", "localhost", "--from-cacert other.pem", Some("unknown CA")),
        ("bare", "localhost", "--from-cacert ca.pem", Some("--from-tls-verify ca")),
        ("bare", "localhost", "--from-cacert ca.pem --from-tls-verify ca", None),
        ("bare", "localhost", "--from-cacert other.pem --from-tls-verify ca", Some("unknown CA")),
        ("bare", "localhost", "--from-tls-verify ca", Some("needs --from-cacert")),
        ("bare", "localhost", &pin[..], Some("which no --from-fingerprint names")),
        ("old", "localhost", "--from-cacert ca.pem", Some("--from-tls-verify ca")),
        ("old", "localhost", "--from-cacert ca.pem --from-tls-verify ca", None),
        ("old", "localhost", "--from-cacert other.pem --from-tls-verify ca", Some("unknown CA")),
        ("old", "localhost", &pin[..], None),
        ("old", "localhost", "--from-tls-verify none", None),
    ];
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        for (certificate, host, flags, refusal) in cases {
            say(
                &mut redis.pipe,
                &format!("CONFIG SET tls-protocols {protocol} tls-cert-file {at}/{certificate}.pem"),
            );
            let words = format!("import --check --from rediss://{host}:{} {flags}", tls.port());
            let done = clockwise().args(words.split_whitespace()).current_dir(&folder).output().unwrap();
            let error = String::from_utf8_lossy(&done.stderr);
            let is_right =
                done.status.success() == refusal.is_none() && error.contains(refusal.unwrap_or(""));
            assert!(is_right, "{protocol} {certificate} {words}: {error}");
        }
    }
}
