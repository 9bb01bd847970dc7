//! A server whose data folder is lost gets an empty one and rebuilds its data from the others.

use super::harness::{Finished, TestCluster, eventually, finish, ok};
use clockwise_wire::resp::Reply;
use std::{fs, time::Duration};

const KEYS: usize = 300;

fn rejoin(cluster: &TestCluster, member: &str, data: &std::path::Path) -> Finished {
    let server = cluster.cluster(0).to_string();
    finish(["rejoin", member, "--data", &data.to_string_lossy(), "--server", &server])
}

/// The number of slots that a server is still rebuilding.
fn slots_to_fill(cluster: &TestCluster, server: usize) -> f64 {
    let slots = |name| cluster.metric_with(server, "clockwise_fill{", name);
    slots("slots_filling") + slots("slots_salvaging")
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_lost_folder_is_replaced_and_rebuilt_and_never_served_again() {
    let mut cluster = TestCluster::ready(3, &[]);
    let mut pipe = cluster.pipe(2);
    for key in 0..KEYS {
        let (name, value) = (format!("key-{key}"), format!("value-{key}"));
        let reply = pipe.call(&[b"CW.SET", name.as_bytes(), value.as_bytes(), b"W", b"all"]).unwrap();
        assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
    }
    assert_eq!(cluster.call(0, &["DEL", "key-0"]), Reply::Integer(1));
    rejoin(&cluster, "s3", &cluster.folder.path().join("early")).assert_err(1, "s3 answers");

    let Reply::Bulk(node) = cluster.call(2, &["CLUSTER", "MYID"]) else { panic!() };
    let node = String::from_utf8(node.to_vec()).unwrap();
    cluster.kill(2);
    let lost = cluster.folder.path().join("lost");
    fs::rename(cluster.data(2), &lost).unwrap();
    // At once: the others have not missed it yet.
    rejoin(&cluster, "s3", &cluster.data(2)).assert_ok();
    rejoin(&cluster, "s3", &cluster.data(2)).assert_err(1, "is a data folder already");

    // The old node id in its configuration still names this server.
    cluster.start(2, &["--node-id", &node]);
    cluster.wait_until_it_answers(2);
    assert_eq!(cluster.call_when_able(2, &["GET", "key-1"]), Reply::Bulk("value-1".into()), "others answer");
    eventually("all slots are filled", Duration::from_secs(60), || slots_to_fill(&cluster, 2) == 0.0);
    cluster.wait_until_all_meet();
    // With the others stopped, reads return the rebuilt data.
    cluster.stop(0);
    cluster.stop(1);
    let mut pipe = cluster.pipe(2);
    for key in 1..KEYS {
        let reply = pipe.call(&[b"CW.GET", format!("key-{key}").as_bytes(), b"R", b"1"]).unwrap();
        assert!(format!("{reply:?}").contains(&format!("value-{key}")), "{key}: {reply:?}");
    }
    let deleted = pipe.call(&[b"CW.GET", b"key-0", b"R", b"1"]).unwrap();
    assert!(!format!("{deleted:?}").contains("value-0"), "{deleted:?}");
    cluster.start(0, &[]);
    cluster.start(1, &[]);
    cluster.wait_until_ready();
    cluster.serves();

    // The lost folder is found again, but it is outdated.
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    fs::rename(&lost, cluster.data(2)).unwrap();
    cluster.start(2, &[]);
    assert!(!cluster.wait(2, Duration::from_secs(20)).success());
    assert!(cluster.log(2).contains("set back to an older state"), "{}", cluster.log(2));
    assert_eq!(cluster.call(1, &["SET", "a", "1"]), ok(), "the others go on");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_folder_is_not_replaced_without_a_majority_of_the_others() {
    let mut cluster = TestCluster::ready(5, &[]);
    (2..5).for_each(|server| cluster.kill(server));
    let data = cluster.folder.path().join("new");
    eventually("it is refused for the right reason", Duration::from_secs(10), || {
        let done = rejoin(&cluster, "s5", &data);
        assert_eq!(done.code, Some(1), "{done:?}");
        done.err.contains("2 of the 4 other members answer; more than half must")
    });
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    rejoin(&cluster, "s9", &data).assert_err(1, "s9");
    assert!(!data.exists(), "nothing is made before it is clear that it may be");
    eventually("three of four are enough", Duration::from_secs(10), || {
        rejoin(&cluster, "s5", &data).code == Some(0)
    });
}
