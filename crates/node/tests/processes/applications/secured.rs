//! Clients with TLS and a user of the role `write`, each plain and as a cluster client, while a server is killed.

use super::{
    Application, BOTH, TEST,
    compiled::{PAUSE_MAX, go, java},
    here,
    names::{NAME, Names},
};
use crate::{
    harness::{Process, TestCluster, eventually, finish},
    redis_clients::{output, redis_py},
    tls::Pki,
};
use clockwise_admin::{Credentials, client::Client};
use clockwise_policy::Role;
use clockwise_tls::{CertificateRequest, client::Connector};
use std::{ffi::OsString, path::Path, process::Command, thread::sleep, time::Duration};

const LIMIT: Duration = Duration::from_secs(60);
/// The applications do not know it, so they can only work as their own user.
const ADMIN_PASSWORD: &str = "of the operator";
const SHOP_PASSWORD: &str = "of-the-shop";
const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

/// Name, first words and modes of each application that is installed. Those that start or step slowly are first.
fn programs() -> Vec<(&'static str, Vec<OsString>, &'static [&'static str])> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/applications");
    let script = |program: Option<OsString>, file: &str| Some(vec![program?, folder.join(file).into()]);
    let tool = |name| here(name).and_then(|_| script(here("bash"), "tools.sh"));
    let programs = [
        ("Jedis", java("JedisApplication"), BOTH),
        ("curl", tool("curl"), &["http"][..]),
        ("redis-cli", tool("redis-cli"), BOTH),
        (
            "redis-py",
            script(redis_py(TEST).map(|python| python.get_program().to_owned()), "redis_py.py"),
            BOTH,
        ),
        ("ioredis", script(here("node"), "ioredis.js"), BOTH),
        ("go-redis", go(), BOTH),
    ];
    programs.into_iter().filter_map(|(name, words, modes)| Some((name, words?, modes))).collect()
}

/// Initialises the cluster, and waits until every server knows the user `shop`.
fn initialise(cluster: &TestCluster, seeds: &[String], pki: &Pki) {
    let (servers, ca) = (seeds.join(","), pki.path("ca.pem"));
    finish(["init", "--server", &servers, "--cacert", &ca, "--password", ADMIN_PASSWORD]).assert_ok();
    cluster.wait_until_ready();
    let connect = |server: &str, user: &str, password: &str| {
        let credentials = Credentials {
            user: Some(user.to_owned()),
            password: Some(password.to_owned()),
            tls: Some(Connector::new(Some(Path::new(&ca)), None).unwrap()),
            ..Credentials::default()
        };
        Client::open(server, &credentials, LIMIT).unwrap()
    };
    let mut add = ["ACL", "SETUSER", "shop", "on", &format!(">{SHOP_PASSWORD}")].map(str::to_owned).to_vec();
    add.extend(Role::Write.rules(&["*"]));
    let mut operator = connect(&seeds[0], "default", ADMIN_PASSWORD);
    eventually("the user is added", LIMIT, || operator.call_words(&add).is_ok());
    for server in seeds {
        let mut operator = connect(server, "default", ADMIN_PASSWORD);
        eventually("every server knows the user", LIMIT, || {
            operator.call_words(&["ACL", "DRYRUN", "shop", "SET", "k", "v"]).is_ok()
        });
        let refused = connect(server, "shop", SHOP_PASSWORD).call_words(&["FLUSHALL"]).unwrap_err();
        assert!(refused.to_string().starts_with("NOPERM"), "{refused}");
    }
}

#[test]
#[ignore = "long: needs the libraries and tools of Redis users"]
fn timed_applications_with_tls_and_a_user_go_on_while_a_server_is_killed() {
    let (programs, pki) = (programs(), Pki::new());
    pki.issue("server", &CertificateRequest::new("server", &[&[NAME][..], &HOSTS].concat()));
    let (ca, trust_store) = (pki.path("ca.pem"), pki.path("ca.jks"));
    if programs.iter().any(|(name, ..)| *name == "Jedis") {
        let words =
            ["-importcert", "-noprompt", "-file", &ca, "-keystore", &trust_store, "-storepass", "changeit"];
        output(Command::new("keytool").args(words).args(["-storetype", "JKS"]));
    }
    let (certificate, key) = (pki.path("server.pem"), pki.path("server.key"));
    let flags = ["--tls-cert-file", &certificate, "--tls-key-file", &key, "--password", ADMIN_PASSWORD];
    let mut cluster = TestCluster::planned(3, 1, &[&flags[..], &["--durability", "periodic"]].concat());
    // All plain ports have the same number, so that one name can lead to all of them.
    let port = cluster.plain(0).port();
    let plain = HOSTS.map(|host| format!("{host}:{port}"));
    (0..3).for_each(|server| cluster.start(server, &["--listen-plain", &plain[server]]));
    let seeds: Vec<String> = (0..3).map(|server| cluster.cluster(server).to_string()).collect();
    initialise(&cluster, &seeds, &pki);

    let names = Names::new(cluster.folder.path());
    let addresses = |mode: &str| match mode {
        "plain" => vec![format!("{}:{port}", names.host())],
        "http" => (0..3).map(|server| cluster.http(server).to_string()).collect(),
        _ => seeds.clone(),
    };
    let mut applications = Vec::new();
    for (name, words, modes) in programs {
        for mode in modes {
            let (mut command, name) = (names.command(&words), format!("{name} {mode}"));
            command.arg(mode).args(addresses(mode));
            command.envs([
                ("CA_FILE", &*ca),
                ("TRUST_STORE", &trust_store),
                ("SHOP_PASSWORD", SHOP_PASSWORD),
            ]);
            let process = Process::start(&mut command, &cluster.folder.path().join(format!("{name}.log")));
            let mut application = Application { name, process };
            // One after another: a JVM that starts takes a whole core.
            if application.is_at_work() {
                applications.push(application);
            }
        }
    }

    sleep(Duration::from_millis(500));
    cluster.kill(0);
    // So long that an application fails if it waits for the server.
    sleep(PAUSE_MAX + Duration::from_millis(500));
    cluster.start(0, &["--listen-plain", &plain[0]]);
    cluster.wait_until_ready();
    sleep(Duration::from_secs(1));

    for Application { process, .. } in &mut applications {
        process.tell("end");
        process.close_input();
    }
    let wrong: Vec<String> =
        applications.into_iter().filter_map(|mut it| it.finish(PAUSE_MAX).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    (0..3).for_each(|server| cluster.stop(server));
}
