//! Rolling upgrades from releases, with default settings, by the steps of the manual. After 0.3, the conversion to allocated virtual nodes.

use super::{
    assert_undamaged,
    load::{Load, REFUSALS},
    password_of, release_binary, succeed,
};
use crate::harness::{TestCluster, Writers, eventually, text};
use clockwise_wire::resp::Reply;
use std::{ffi::OsStr, fs, process::Command, time::Duration};

/// More than the three replicas, so that old and new servers also forward requests and stand in for each other. With six, the conversion
/// changes all owners of some slots.
const SERVERS: usize = 6;

#[test]
#[ignore = "long: needs the binary of release 0.3"]
fn a_rolling_upgrade_from_release_0_3_loses_nothing_under_load() {
    upgrade_under_load("0.3", &[None]);
}

#[test]
#[ignore = "long: needs the binary of release 0.4"]
fn a_rolling_upgrade_from_release_0_4_loses_nothing_under_load() {
    upgrade_under_load("0.4", &[None, Some("shop")]);
}

#[test]
#[ignore = "long: needs the binary of release 0.5"]
fn a_rolling_upgrade_from_release_0_5_loses_nothing_under_load() {
    upgrade_under_load("0.5", &[None, Some("shop")]);
}

/// A cluster that the release has formed, with these namespaces.
fn released_cluster(released: &OsStr, keyspaces: &[Option<&str>]) -> TestCluster {
    let mut cluster = TestCluster::planned(SERVERS, 2, &[]);
    (0..SERVERS).for_each(|server| cluster.start_with(Command::new(released), server, &[]));
    let init = Command::new(released).args(cluster.init_command()).output().unwrap();
    assert!(init.status.success(), "{init:?}");
    wait_for(&cluster, 0, "healthy");
    let password = cluster.folder.path().join("password");
    for name in keyspaces.iter().flatten() {
        fs::write(&password, password_of(name)).unwrap();
        let mut add = Command::new(released);
        add.args([
            "namespace",
            "add",
            name,
            "--server",
            &cluster.plain(0).to_string(),
            "--new-password-file",
        ])
        .arg(&password);
        eventually("the namespace is added", Duration::from_secs(60), || {
            add.output().unwrap().status.success()
        });
    }
    cluster
}

fn upgrade_under_load(release: &str, keyspaces: &[Option<&'static str>]) {
    let Some(released) = release_binary(release, "a rolling upgrade") else { return };
    let (mut cluster, has_hashed_nodes) = (released_cluster(&released, keyspaces), release == "0.3");
    let ports = Vec::from_iter((0..SERVERS).map(|server| cluster.plain(server)));
    let writers = Writers::resting("set", SERVERS, &ports, Duration::from_millis(20));
    let loads = Vec::from_iter(keyspaces.iter().map(|namespace| Load::start(&cluster, *namespace)));
    let take_failures = || Vec::from_iter(loads.iter().flat_map(Load::take_failures));
    let progress = |cluster: &TestCluster| {
        writers.wait_for(500);
        loads.iter().for_each(|load| load.wait_for_progress(cluster));
    };
    progress(&cluster);
    for server in 0..SERVERS {
        assert_versions(&cluster, release, server);
        wait_for(&cluster, server, "safe-to-stop");
        assert!(!has_hashed_nodes || cluster.convert("allocated").err.contains("the version is too old"));
        cluster.stop(server);
        progress(&cluster);
        cluster.start(server, &[]);
        wait_for(&cluster, server, "healthy");
        progress(&cluster);
        let failures = take_failures();
        assert!(
            failures.iter().all(|it| it.starts_with(&format!("server {server},"))),
            "clients of other servers: {failures:?}"
        );
    }
    assert_versions(&cluster, release, SERVERS);

    if has_hashed_nodes {
        let converting = Writers::resting("converting", SERVERS, &ports, Duration::from_millis(20));
        convert(&cluster);
        progress(&cluster);
        for told in converting.finish() {
            assert!(told.errors.is_empty(), "{:?}", told.errors);
            told.check(&mut cluster.pipe(0)).unwrap();
        }
    }
    assert_has_the_newest_protocol(&cluster);
    progress(&cluster);
    assert_eq!(take_failures(), [""; 0]);

    let acknowledged = writers.finish();
    loads.into_iter().for_each(|load| load.check(&cluster));
    for (server, told) in acknowledged.iter().enumerate() {
        assert!(
            told.errors.keys().all(|code| REFUSALS.contains(&code.as_str()) || code == "UNKNOWN"),
            "{:?}",
            told.errors
        );
        told.check(&mut cluster.pipe(server)).unwrap();
    }
    for server in 0..SERVERS {
        cluster.stop(server);
        assert_undamaged(&cluster.data(server));
    }
    if release == "0.5" {
        // The folders still have its format, so it must be able to read them.
        (0..SERVERS).for_each(|server| cluster.start_with(Command::new(&released), server, &[]));
        wait_for(&cluster, 0, "healthy");
        acknowledged.iter().for_each(|told| told.check(&mut cluster.pipe(0)).unwrap());
        return;
    }
    cluster.start_with(Command::new(&released), 0, &[]);
    assert!(!cluster.wait(0, Duration::from_secs(30)).success());
    assert!(cluster.log(0).contains("`clockwise 6`"), "the release names the format that it refuses");
}

#[test]
#[ignore = "long: needs the binary of release 0.3"]
fn long_values_are_refused_until_the_upgrade_from_release_0_3_is_final() {
    let Some(released) = release_binary("0.3", "long values during an upgrade") else { return };
    let mut cluster = TestCluster::planned(3, 1, &["--timeout-ms", "15000"]);
    (0..2).for_each(|server| cluster.start(server, &[]));
    cluster.start_with(Command::new(&released), 2, &[]);
    cluster.init();
    let (most, long) = ("v".repeat(1 << 20), "v".repeat((1 << 20) + 1));
    let is_refused = |cluster: &TestCluster, command: &[&str], why: &str| matches!(cluster.call_when_able(0, command), Reply::Error(text) if String::from_utf8_lossy(&text).contains(why));
    for key in ["a", "b", "c", "d", "e", "f"] {
        for name in ["SET", "MSET", "CW.SET", "GETSET", "RPUSH"] {
            assert!(is_refused(&cluster, &[name, key, &long], "takes no value above 1 MiB"), "{name}");
        }
        assert!(!is_refused(&cluster, &["SET", key, &most], ""));
        assert!(is_refused(&cluster, &["APPEND", key, "v"], "ERR"));
    }
    cluster.stop(0);
    cluster.start_with(Command::new(&released), 0, &[]);
    cluster.wait_until_ready();
    for server in [0, 2] {
        cluster.stop(server);
        cluster.start(server, &[]);
        cluster.wait_until_ready();
    }
    eventually("the large limits", Duration::from_secs(60), || {
        !is_refused(&cluster, &["GETSET", "a", &long], "")
    });
}

#[test]
#[ignore = "long: needs the binary of release 0.4"]
fn lru_and_lfu_are_refused_until_the_upgrade_from_release_0_4_is_final() {
    let Some(released) = release_binary("0.4", "LRU during an upgrade") else { return };
    let mut cluster = TestCluster::planned(3, 1, &["--timeout-ms", "15000"]);
    (0..2).for_each(|server| cluster.start(server, &[]));
    cluster.start_with(Command::new(&released), 2, &[]);
    cluster.init();
    let replies = |cluster: &TestCluster| {
        ["CONFIG SET eviction allkeys-lru", "CW.NAMESPACE ADD cache EVICTION volatile-lfu"]
            .map(|it| text(&cluster.call_when_able(0, &Vec::from_iter(it.split(' ')))))
    };
    replies(&cluster).iter().for_each(|it| assert!(it.contains("has no LRU and no LFU"), "{it}"));
    cluster.stop(2);
    cluster.start(2, &[]);
    eventually("the upgrade is final", Duration::from_secs(60), || replies(&cluster)[0] == "OK");
}

fn convert(cluster: &TestCluster) {
    let status = || succeed(&["status", "--server", &cluster.plain(0).to_string()]);
    assert!(status().contains("layout: hashed virtual nodes"));
    cluster.convert("allocated").assert_out(0, "slots with about");
    assert!(status().contains("layout: allocated virtual nodes"));
}

fn wait_for(cluster: &TestCluster, server: usize, state: &str) {
    succeed(&["wait", "--for", state, "--timeout-ms", "1m", "--server", &cluster.plain(server).to_string()]);
}

/// Checks that `status` shows the current version for the first `upgraded` servers, and the release for the others.
fn assert_versions(cluster: &TestCluster, release: &str, upgraded: usize) {
    let page = succeed(&["status", "--server", &cluster.plain(0).to_string()]);
    for server in 0..SERVERS {
        let version = if server < upgraded { env!("CARGO_PKG_VERSION") } else { release };
        let address = cluster.cluster(server).to_string();
        let lines = page.lines().filter(|line| line.contains(&address) || line.starts_with("all: "));
        let mut words = lines.flat_map(|line| line.split([' ', ',']));
        assert!(words.any(|word| word == version || word == format!("{version}.0")), "{version}: {page}");
    }
}

/// No report names the protocol level, so this looks at its effects: the format of the folders, and a command that needs
/// the highest level.
fn assert_has_the_newest_protocol(cluster: &TestCluster) {
    let format = |cluster: &TestCluster, server| fs::read(cluster.data(server).join("format")).unwrap();
    let assert_accepts = |cluster: &TestCluster, server: usize| {
        assert_eq!(cluster.call_when_able(server, &["SADD", "set", &server.to_string()]), Reply::Integer(1));
    };
    let new = TestCluster::ready(1, &[]);
    assert_accepts(&new, 0);
    for server in 0..SERVERS {
        eventually("the format of a new cluster", Duration::from_secs(60), || {
            format(cluster, server) == format(&new, 0)
        });
        assert_accepts(cluster, server);
    }
}
