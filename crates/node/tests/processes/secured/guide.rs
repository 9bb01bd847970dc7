//! Runs the `sh` blocks of `docs/security/overview.md` as printed, and checks that they lock a cluster.

use super::{Files, PASSWORD, PATIENCE, fails, json, run, succeeds, words};
use crate::harness::{TestCluster, clockwise, eventually, skipped};
use std::{fs, os::unix::fs::symlink, process::Command};

const PAGE: &str = include_str!("../../../../../docs/security/overview.md");

fn blocks() -> Vec<&'static str> {
    PAGE.split("```sh\n").skip(1).map(|rest| rest.split_once("```").unwrap().0).collect()
}

/// Runs the blocks in one shell in the folder of the files, and returns what they print.
fn shell(files: &Files, server: &str, blocks: &[&str]) -> String {
    symlink(clockwise().get_program(), files.path("clockwise")).unwrap();
    let done = Command::new("sh")
        .args(["-ec", &blocks.concat()])
        .current_dir(&files.folder)
        .env_clear()
        .env("PATH", format!("{}:{}", files.path(""), std::env::var("PATH").unwrap()))
        .env("CLOCKWISE_SERVER", format!("rediss://{server}"))
        .env("CLOCKWISE_CACERT", "ca.crt")
        .output()
        .unwrap();
    assert!(done.status.success(), "{done:?}");
    String::from_utf8(done.stdout).unwrap()
}

/// Starts a cluster as step 2 leaves it, runs the blocks through one server, and checks the logins at the other.
fn locks(files: &Files, more_flags: &str, blocks: &[&str]) {
    let (certificate, key) = (files.path("server.crt"), files.path("server.key"));
    let flags = format!(
        "--tls-cert-file {certificate} --tls-key-file {key} --tls optional --peer-encryption always \
         --disk-reserve 16MiB {more_flags}"
    );
    let cluster = TestCluster::servers(2, &words(&flags));
    let (first, second) = (cluster.cluster(0).to_string(), cluster.cluster(1));
    succeeds(&format!("init --server {first},{second} --replicas 2 --timeout-ms 60s {more_flags}"));
    let printed = shell(files, &first, blocks);

    let passwords: Vec<&str> = printed.lines().filter_map(|line| line.split("this once: ").nth(1)).collect();
    let [shop, probe, nightly, _default] = passwords[..] else { panic!("{printed}") };
    let server = format!("--server rediss://{second} --cacert {}", files.path("ca.crt"));
    let login = |user: &str, password: &str| format!("{server} --user {user} --password {password}");
    eventually("the second server has the last change", PATIENCE, || {
        run(&format!("get cart:1 {}", login("default", PASSWORD))).err.contains("WRONGPASS")
    });
    fails(&format!("get cart:1 {server}"), &["NOAUTH"]);
    eventually("shop may write its keys", PATIENCE, || {
        run(&format!("put cart:1 apple {}", login("shop", shop))).code == Some(0)
    });
    fails(&format!("put order:1 apple {}", login("shop", shop)), &["NOPERM"]);
    let mut status = String::new();
    // A server publishes the state of its links once a second.
    eventually("the status shows encrypted links", PATIENCE, || {
        status = succeeds(&format!("status {}", login("probe", probe))).out;
        status.contains("plain text is refused")
    });
    assert!(!status.contains("user secure"), "{status}");
    fails(&format!("get cart:1 {}", login("probe", probe)), &["NOPERM"]);
    succeeds(&format!("backup {} --all {}", files.path("backup"), login("nightly", nightly)));

    let admin = login("admin", fs::read_to_string(files.path("admin-password")).unwrap().trim());
    succeeds(&format!("config get timeout-ms {admin}"));
    json(&format!("user add reader --role Read {admin}"));
    run(&format!("user add other --role read --keys a:*,b:* {admin}")).assert_err(2, "repeat --keys");
}

#[test]
#[ignore = "long: needs openssl"]
fn the_security_page_locks_a_cluster() {
    if Command::new("openssl").arg("version").output().is_err() {
        return skipped("the_security_page_locks_a_cluster", "openssl is not installed");
    }
    let blocks = blocks();
    // The first block is for a cluster without a password.
    locks(&Files::new(), "", &blocks);
    let files = Files::new();
    locks(&files, &format!("--password-file {}", files.path("password")), &blocks[1..]);
}
