//! `dev --tls`, and `dev` on a cluster with users.

use super::{Files, PATIENCE, generated, json, run, succeeds, words};
use crate::harness::{Ports, Process, clockwise, eventually};
use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

fn start(files: &Files, ports: &Ports, log: &str, more: &str) -> Process {
    let (data, password) = (files.path("data"), files.path("password"));
    let line =
        format!("dev --tls --shards 1 --port {} --data {data} --password-file {password} {more}", ports.base);
    let mut dev = Process::start(clockwise().args(words(&line)), Path::new(&files.path(log)));
    eventually("dev is ready", PATIENCE, || {
        assert!(dev.is_running(), "{}", dev.err());
        dev.out().contains("Ctrl-C stops")
    });
    dev
}

#[test]
#[ignore = "long: needs redis-cli and curl, and waits for a rebuild"]
fn the_printed_lines_work_and_dev_goes_on_after_user_secure() {
    let (files, ports) = (Files::new(), Ports::reserve());
    let dev = start(&files, &ports, "first.log", "");
    let welcome = dev.out();
    let (_, lines) = welcome.split_once("Try, in another terminal:\n\n").unwrap();
    let (lines, _) = lines.split_once("\n\n").unwrap();
    let mut shell = Command::new("sh");
    let done = shell
        .args(["-ec", lines])
        .env("NO_PROXY", "*")
        .env("no_proxy", "*")
        .current_dir("/")
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&done.stdout);
    assert!(done.status.success() && out.starts_with("OK\n1\ncluster "), "{lines}: {done:?}");
    assert!(lines.contains("https://") && out.contains("# TYPE clockwise_"), "{lines}: {out}");
    assert_eq!(fs::metadata(files.path("data/tls.key")).unwrap().permissions().mode() & 0o777, 0o600);

    // A copy, so that a new CA would be noticed.
    let ca = files.write("first-ca.crt", &fs::read_to_string(files.path("data/ca.crt")).unwrap());
    let server = format!("--server {} --cacert {ca}", ports.of(0)[0]);
    let password = generated(&format!("user secure {server} --password-file {}", files.path("password")));
    let admin = format!("{server} --user admin --password {password}");
    assert_eq!(dev.terminate(), Some(0));

    fs::remove_dir_all(files.path("data/server2")).unwrap();
    let dev = start(&files, &ports, "second.log", "--autoscale --min 4 --max 4");
    assert!(dev.out().contains("This cluster has users"), "{}", dev.out());
    assert!(
        dev.err().contains("server 2 has lost its data") && !dev.err().contains("cannot"),
        "{}",
        dev.err()
    );
    eventually("a fourth server is added", PATIENCE * 3, || {
        std::thread::sleep(std::time::Duration::from_millis(500));
        json(&format!("status {admin}"))["servers"].as_array().unwrap().len() == 4
    });
    succeeds(&format!("wait --for stable {admin}"));
    assert!(run(&format!("get a {admin}")).out.contains('1'));
    assert_eq!(dev.terminate(), Some(0));
}
