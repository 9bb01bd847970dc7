//! Servers on outdated or copied data folders.

use super::harness::{TestCluster, eventually, finish, ok};
use clockwise_admin::client::is_ready;
use clockwise_wire::resp::Reply;
use std::{fs, path::Path, process::Command, time::Duration};

fn copy(from: &Path, to: &Path) {
    let done = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("cp runs");
    assert!(done.success());
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_server_does_not_serve_an_outdated_folder() {
    let mut cluster = TestCluster::ready(3, &[]);
    assert_eq!(cluster.call(2, &["SET", "a", "old"]), ok());
    cluster.stop(2);
    let backup = cluster.folder.path().join("backup");
    copy(&cluster.data(2), &backup);
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    assert_eq!(cluster.call(2, &["SET", "a", "new"]), ok());
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    copy(&backup, &cluster.data(2));
    cluster.start(2, &[]);
    let ended = cluster.wait(2, Duration::from_secs(20));
    assert!(!ended.success(), "{ended:?}");
    assert!(cluster.log(2).contains("set back to an older state"), "{}", cluster.log(2));
    assert_eq!(cluster.call(0, &["GET", "a"]), Reply::Bulk("new".into()));
    assert_eq!(cluster.call(1, &["SET", "b", "1"]), ok(), "the others go on");
    // The same holds after the others have restarted.
    for server in 0..2 {
        cluster.stop(server);
        cluster.start(server, &[]);
        cluster.wait_until_it_answers(server);
    }
    for _ in 0..3 {
        cluster.start(2, &[]);
        assert!(!cluster.wait(2, Duration::from_secs(20)).success());
    }
}

/// Each server is stopped, copied and started again before the next one. So each copy knows that the earlier ones are
/// outdated.
#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_cluster_restored_from_copies_that_were_made_in_turn_works() {
    let mut cluster = TestCluster::ready(3, &[]);
    for key in ["kept", "gone", "changed"] {
        assert_eq!(cluster.call(0, &["SET", key, "old"]), ok());
    }
    let backup = |server: usize| format!("backup{server}");
    for server in 0..3 {
        if server == 1 {
            assert_eq!(cluster.call(0, &["DEL", "gone"]), Reply::Integer(1));
            assert_eq!(cluster.call(0, &["SET", "changed", "new"]), ok());
        }
        cluster.stop(server);
        copy(&cluster.data(server), &cluster.folder.path().join(backup(server)));
        cluster.start(server, &[]);
        cluster.wait_until_ready();
        cluster.wait_until_all_meet();
    }
    (0..3).for_each(|server| cluster.kill(server));
    for server in 0..3 {
        fs::remove_dir_all(cluster.data(server)).unwrap();
        fs::rename(cluster.folder.path().join(backup(server)), cluster.data(server)).unwrap();
        cluster.start(server, &[]);
    }
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    let log: String = (0..3).map(|server| cluster.log(server)).collect();
    assert!(log.contains("the cluster was restored from copies"), "{log}");
    for server in 0..3 {
        let get = |key| cluster.call_when_able(server, &["GET", key]);
        assert_eq!(get("kept"), Reply::Bulk("old".into()));
        assert_eq!((get("gone"), get("changed")), (Reply::Null, Reply::Bulk("new".into())));
    }
    cluster.serves();
    // From now on this is a normal cluster again, which knows its latest processes.
    cluster.stop(0);
    cluster.start(0, &[]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_copy_beside_the_original_stops() {
    let mut cluster = TestCluster::ready(4, &[]);
    // The fourth server starts on a copy of the third one's folder.
    cluster.stop(3);
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(3)).unwrap();
    copy(&cluster.data(2), &cluster.data(3));
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    // Whichever process the others meet first counts as the later one.
    eventually("the original is confirmed", Duration::from_secs(10), || {
        matches!(is_ready(&cluster.http(2).to_string(), Duration::from_secs(1)), Ok(Ok(())))
    });
    assert_eq!(cluster.call_when_able(2, &["SET", "a", "1"]), ok());
    cluster.start(3, &[]);
    assert!(!cluster.wait(3, Duration::from_secs(20)).success(), "{}", cluster.log(3));
    assert!(cluster.log(3).contains("is a copy"), "{}", cluster.log(3));
    assert_eq!(cluster.call(2, &["SET", "a", "2"]), ok(), "the original goes on");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_server_that_is_not_confirmed_takes_a_unique_incarnation() {
    let mut cluster = TestCluster::ready(3, &[]);
    assert_eq!(cluster.call(0, &["SET", "a", "1"]), ok());
    (0..3).for_each(|server| cluster.stop(server));
    cluster.start(0, &[]);
    cluster.wait_until_it_answers(0);
    let early = cluster.call(0, &["CW.SET", "a", "2", "W", "1"]);
    assert!(!matches!(early, Reply::Error(_)), "it waits until it may: {early:?}");
    assert!(cluster.log(0).contains("too few of the other servers"), "{}", cluster.log(0));
    (1..3).for_each(|server| cluster.start(server, &[]));
    cluster.wait_until_ready();
    cluster.serves();
    cluster.operate(0, "status").assert_ok();
}

/// The data folder holds the identity of a server, so swapped disks swap the servers' addresses.
#[test]
#[ignore = "long: starts its own servers for a special case"]
fn servers_with_swapped_disks_swap_their_identities() {
    let mut cluster = TestCluster::ready(3, &[]);
    let everywhere = |cluster: &TestCluster, server, key: &str, value: &str| {
        let reply = cluster.call_when_able(server, &["CW.SET", key, value, "W", "all", "STRICT"]);
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    };
    everywhere(&cluster, 1, "a", "before");
    let node = |cluster: &TestCluster, server| {
        let address = cluster.cluster(server).to_string();
        let status = finish(["status", "--json", "--server", &address]).json();
        status["status"]["identity"]["node"].as_str().unwrap().to_owned()
    };
    let before = [node(&cluster, 1), node(&cluster, 2)];
    cluster.stop(1);
    cluster.kill(2);
    let aside = cluster.folder.path().join("aside");
    fs::rename(cluster.data(1), &aside).unwrap();
    fs::rename(cluster.data(2), cluster.data(1)).unwrap();
    fs::rename(&aside, cluster.data(2)).unwrap();
    cluster.start(1, &[]);
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    assert_eq!([node(&cluster, 2), node(&cluster, 1)], before);
    everywhere(&cluster, 2, "b", "after");
    for server in 0..3 {
        assert_eq!(cluster.call_when_able(server, &["GET", "a"]), Reply::Bulk("before".into()));
        assert_eq!(cluster.call_when_able(server, &["GET", "b"]), Reply::Bulk("after".into()));
    }
}
