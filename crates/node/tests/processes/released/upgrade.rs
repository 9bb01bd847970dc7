//! The upgrade to this release: all servers restart together, and one that is replaced too early can go back.

use super::{assert_undamaged, load::Load, password_of, succeed};
use crate::harness::{TestCluster, eventually, finish, ok, skipped, wait_until};
use clockwise_store::{RealDisk, meta};
use clockwise_wire::{peer::encode_refusal, resp::Reply};
use std::{
    env,
    ffi::OsStr,
    fs,
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    time::Duration,
};

const ADVICE: &str = "restart all servers together";
const LIMIT: Duration = Duration::from_secs(60);

fn has_format(cluster: &TestCluster, server: usize, format: u8) -> bool {
    fs::read(cluster.data(server).join("format")).unwrap().ends_with(format!("clockwise {format}").as_bytes())
}

fn assert_tells_what_to_do(cluster: &TestCluster, server: usize) {
    wait_until("the log has the advice", || cluster.log(server).contains(ADVICE));
    let address = cluster.plain(server).to_string();
    for line in ["status", "wait --timeout-ms 500"] {
        wait_until("the tool has the advice", || {
            let done = finish(line.split(' ').chain(["--server", &address]));
            (done.out + &done.err).contains(ADVICE)
        });
    }
}

#[test]
fn an_older_folder_stays_as_it_is_until_most_members_run_this_program() {
    let mut cluster = TestCluster::ready(3, &[]);
    assert_eq!(cluster.call_when_able(0, &["SET", "k", "old"]), ok());
    for server in 0..3 {
        assert!(has_format(&cluster, server, 7));
        cluster.stop(server);
        meta::save(&RealDisk::open(&cluster.data(server)).unwrap(), "format", b"clockwise 6").unwrap();
    }
    cluster.start(0, &[]);
    assert_tells_what_to_do(&cluster, 0);
    let mut alone = cluster.pipe(0);
    wait_until("the only copy can be read", || {
        alone.call(&[b"CW.SESSION", b"R", b"one", b"LEVEL", b"SLOPPY"]).unwrap();
        alone.call(&[b"GET", b"k"]).unwrap() == Reply::Bulk("old".into())
    });
    let refusal = cluster.call(0, &["CW.SET", "k", "early", "W", "one"]);
    assert!(matches!(refusal, Reply::Error(_)) && has_format(&cluster, 0, 6), "{refusal:?}");

    // The envelope alone decides.
    let (mut older, mut step, mut answer) =
        (TcpStream::connect(cluster.peer(0)).unwrap(), Vec::new(), Vec::new());
    encode_refusal(1, "", &mut step);
    older.write_all(&step).and_then(|()| older.read_to_end(&mut answer)).unwrap();
    assert!(answer[4] == 1 && String::from_utf8_lossy(&answer).contains(ADVICE), "{answer:?}");

    cluster.start(1, &[]);
    cluster.wait_until_ready();
    assert_eq!(cluster.call_when_able(0, &["GETSET", "k", "new"]), Reply::Bulk("old".into()));
    assert_eq!([0, 1, 2].map(|server| has_format(&cluster, server, 7)), [true, true, false]);
}

/// Five servers, so that some stand in for others. The release has formed them, and added the namespace `shop`.
fn released_cluster(released: &OsStr) -> TestCluster {
    let mut cluster = TestCluster::planned(5, 2, &[]);
    (0..5).for_each(|server| cluster.start_with(Command::new(released), server, &[]));
    let init = Command::new(released).args(cluster.init_command()).output().unwrap();
    assert!(init.status.success(), "{init:?}");
    let password = cluster.folder.path().join("password");
    fs::write(&password, password_of("shop")).unwrap();
    let mut add = Command::new(released);
    add.args(["namespace", "add", "shop", "--server", &cluster.plain(0).to_string(), "--new-password-file"]);
    add.arg(&password);
    eventually("the namespace is added", LIMIT, || add.output().unwrap().status.success());
    cluster
}

#[test]
#[ignore = "long: needs the binary of release 0.6"]
fn an_upgrade_from_release_0_6_loses_nothing_under_load() {
    let Some(released) = env::var_os("CLOCKWISE_TEST_RELEASE") else {
        return skipped("an upgrade", "CLOCKWISE_TEST_RELEASE does not name the binary of release 0.6");
    };
    let mut cluster = released_cluster(&released);
    let loads = [None, Some("shop")].map(|namespace| Load::start(&cluster, namespace));
    let progress = |cluster: &TestCluster| loads.iter().for_each(|load| load.wait_for_progress(cluster));
    progress(&cluster);

    // Two servers are replaced too early, and meet each other.
    for server in [0, 1] {
        cluster.stop(server);
        cluster.start(server, &[]);
        assert_tells_what_to_do(&cluster, server);
    }
    wait_until("an old server logs why", || cluster.log(2).contains(ADVICE));
    for server in [0, 1] {
        cluster.stop(server);
        cluster.start_with(Command::new(&released), server, &[]);
    }
    progress(&cluster);

    cluster.kill(4);
    (0..4).for_each(|server| cluster.stop(server));
    (0..5).for_each(|server| cluster.start(server, &[]));
    succeed(&["wait", "--for", "healthy", "--timeout-ms", "1m", "--server", &cluster.plain(0).to_string()]);
    progress(&cluster);
    loads.into_iter().for_each(|load| load.check(&cluster));
    for server in 0..5 {
        cluster.stop(server);
        assert_undamaged(&cluster.data(server));
    }
    cluster.start_with(Command::new(&released), 0, &[]);
    assert!(!cluster.wait(0, LIMIT).success());
    assert!(cluster.log(0).contains("`clockwise 7`"), "the release names the format that it refuses");
}
