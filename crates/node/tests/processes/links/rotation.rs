//! The cluster secret changes while the servers run.

use super::{ALWAYS, LIMIT, RESERVE, encryption, page, status, wait_for_links, wait_for_log};
use crate::{
    cluster::start_new,
    harness::{SECRET, TestCluster, Writers, eventually, finish, finish_at},
};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    time::{Duration, Instant},
};

/// How long a link outlasts the last common secret, and a little more.
const GRACE: Duration = Duration::from_secs(17);

/// The main file and the extra file of a server.
fn files(cluster: &TestCluster, server: usize) -> [PathBuf; 2] {
    ["main", "extra"].map(|name| cluster.folder.path().join(format!("{name}{server}")))
}

/// A cluster in which each server has secret files of its own.
fn cluster_of(servers: usize, flags: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::planned(servers, 2, &[&RESERVE, flags].concat());
    for server in 0..servers {
        let files = files(&cluster, server);
        fs::write(&files[0], SECRET).unwrap();
        let [main, extra] = files.each_ref().map(|file| file.to_str().unwrap());
        cluster.start(server, &["--cluster-secret-file", main, "--cluster-secret-extra-file", extra]);
    }
    cluster.init();
    cluster
}

fn wait_for_line(cluster: &TestCluster, line: &str) {
    eventually(line, LIMIT, || page(cluster, 0).contains(line));
}

/// The exit code of `wait --for extra-secret`.
fn wait_for_extra_secret(cluster: &TestCluster, timeout: &str) -> Option<i32> {
    finish_at(cluster.cluster(0), &["wait", "--for", "extra-secret", "--timeout", timeout]).code
}

#[test]
#[ignore = "long: runs servers for ten seconds or more"]
fn a_rotation_under_load_fails_no_request_and_closes_no_link() {
    let mut cluster = cluster_of(4, &[&ALWAYS[..], &["--timeout-ms", "10s"]].concat());
    let lost_links = |cluster: &TestCluster| -> usize {
        (0..4).map(|server| cluster.log(server).matches("link down").count()).sum()
    };
    let lost_before = lost_links(&cluster);
    let servers: Vec<_> = (0..4).map(|server| cluster.cluster(server)).collect();
    let writers = Writers::resting("rotation", 4, &servers, Duration::from_millis(100));
    let new = cluster.folder.path().join("new");
    let make = || finish(["secret", "new", new.to_str().unwrap()]).code;
    assert_eq!([make(), make()], [Some(0), Some(1)], "a secret is never overwritten");
    assert_eq!(fs::metadata(&new).unwrap().permissions().mode() & 0o777, 0o600);
    let secret = fs::read_to_string(&new).unwrap();
    let printed = finish(["secret", "new"]).out;
    assert!(secret.len() == 65 && printed.len() == 65 && printed != secret);

    assert_eq!(wait_for_extra_secret(&cluster, "500"), Some(3));
    for (server, text) in [&secret[..], &secret, "another secret by mistake", "short"].into_iter().enumerate()
    {
        fs::write(&files(&cluster, server)[1], text).unwrap();
        cluster.process(server).signal("-HUP");
    }
    wait_for_line(&cluster, "not all servers have the extra secret of s1: no proof from s3, s4");
    wait_for_line(&cluster, "s4: SECRET FILE IGNORED, --cluster-secret-extra-file");
    assert_eq!(cluster.metric(0, "clockwise_members_without_extra_secret"), 2.0);
    assert_eq!(wait_for_extra_secret(&cluster, "500"), Some(3));
    for server in [2, 3] {
        fs::write(&files(&cluster, server)[1], &secret).unwrap();
        cluster.process(server).signal("-HUP");
    }
    assert_eq!(wait_for_extra_secret(&cluster, "60s"), Some(0));
    wait_for_line(
        &cluster,
        "all servers have the extra secret: move it over the main file on s1, s2, s3, s4",
    );
    for server in 0..4 {
        let [main, extra] = files(&cluster, server);
        fs::rename(extra, main).unwrap();
        cluster.process(server).signal("-HUP");
        eventually("the old secret is gone", LIMIT, || !encryption(&cluster, server).has_extra_secret);
        writers.wait_for(64);
    }
    let removed = Instant::now();
    eventually("the grace period is over", LIMIT, || removed.elapsed() > GRACE);
    writers.wait_for(64);
    for told in writers.finish() {
        assert!(told.errors.is_empty(), "{:?}", told.errors);
        told.check(&mut cluster.pipe(0)).unwrap();
    }
    assert_eq!(lost_links(&cluster), lost_before);
    let shown = page(&cluster, 0);
    assert!(!shown.contains("secret") && !cluster.log(0).contains(secret.trim()), "{shown}");
    let seed = cluster.peer(0).to_string();
    start_new(&mut cluster, &["--seeds", &seed]);
    wait_for_log(&cluster, 4, "the cluster secrets differ");
}

#[test]
#[ignore = "long: runs servers for ten seconds or more"]
fn links_are_closed_when_the_last_common_secret_is_removed() {
    let cluster = cluster_of(2, &[]);
    wait_for_links(&cluster, 0, (0, 2));

    // Without a signal, the timer finds the change.
    fs::write(&files(&cluster, 0)[0], "the new secret of one server").unwrap();
    wait_for_line(&cluster, "s2 has a cluster secret that s1 lacks");
    wait_for_links(&cluster, 0, (0, 0));
    eventually("s2 is refused", LIMIT, || {
        status(&cluster, 0).members[1].unreached.as_ref().is_some_and(|why| why.contains("secrets differ"))
    });
}
