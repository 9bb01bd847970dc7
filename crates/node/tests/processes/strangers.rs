//! Another server answers at a member's address. Commands neither believe it nor change it.

use super::{
    cluster::{done, run, start_new, told},
    harness::{TestCluster, eventually, finish, ok},
};
use clockwise_wire::resp::Reply;
use std::{fs, time::Duration};

/// Low, because the disk of a test machine may be nearly full, and that is not tested here.
const FLAGS: [&str; 2] = ["--disk-reserve", "16MiB"];
const LIMIT: Duration = Duration::from_secs(30);

/// Starts a server again without its data, at its old address.
fn lose_disk(cluster: &mut TestCluster, server: usize, flags: &[&str]) {
    cluster.kill(server);
    fs::remove_dir_all(cluster.data(server)).unwrap();
    cluster.start(server, flags);
    cluster.wait_until_it_answers(server);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_cluster_at_the_addresses_of_members_stays_untouched() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    (1..3).for_each(|server| lose_disk(&mut cluster, server, &[]));
    let [ours, second, third] = [0, 1, 2].map(|server| cluster.cluster(server).to_string());
    finish(["init", "--replicas", "2", "--server", &format!("{second},{third}")]).assert_ok();
    // Its record is the newer one.
    done(&cluster, 1, &["plan", "--weight", "s2=2", "--commit", "--wait"]);
    let before = told(&cluster, 1, &["status"]);

    assert_eq!(told(&cluster, 0, &["status"])["epoch"], 1);
    run(&cluster, 0, &["plan", "--replicas", "1", "--commit"]).assert_err(1, "belongs to another cluster");
    assert_eq!(told(&cluster, 0, &["pause"])["servers"], 1);
    assert!(format!("{:?}", cluster.call(1, &["CW.CHANGE", "STATUS"])).contains(r#"pace\":null"#));
    let folder = cluster.folder.path().join("rejoined");
    let rejoin = finish(["rejoin", "s3", "--data", folder.to_str().unwrap(), "--server", &ours]);
    rejoin.assert_err(1, "1 of the 2 other members answer");
    let both = format!("{ours},{second}");
    finish(["meet", "--server", &both]).assert_err(1, "different clusters");
    // A server that is slow to answer is left out of a list.
    eventually("both have answered", LIMIT, || {
        finish(["get", "key", "--server", &both]).err.contains("the servers of one cluster")
    });
    run(&cluster, 0, &["recover"]).assert_err(1, "s2, s3 do not answer");
    done(&cluster, 0, &["recover", "--accept-loss"]);
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "ours"]), ok());

    assert_eq!(told(&cluster, 1, &["status"]), before);
    assert_eq!(cluster.call_when_able(1, &["GET", "key"]), Reply::Null);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn an_empty_server_replaces_the_member_at_whose_address_it_runs() {
    let mut cluster = TestCluster::ready(3, &FLAGS);
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "kept"]), ok());
    let seed = cluster.peer(0).to_string();
    lose_disk(&mut cluster, 2, &["--seeds", &seed]);
    eventually("s3 is missed, and the new server waits", LIMIT, || {
        let plan = run(&cluster, 0, &["plan", "--replace", "s3=waiting"]).out;
        plan.contains("s3 is down and leaves as dead") && plan.contains("`clockwise rejoin`")
    });
    assert!(!done(&cluster, 0, &["commit", "--wait"]).contains("no change is under way"));
    assert_eq!(cluster.call_when_able(2, &["GET", "key"]), Reply::Bulk("kept".into()));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_plan_is_not_committed_with_another_new_server() {
    let mut cluster = TestCluster::ready(1, &FLAGS);
    let new = start_new(&mut cluster, &[]);
    done(&cluster, 0, &["plan", "--add", &new]);
    lose_disk(&mut cluster, 1, &[]);
    run(&cluster, 0, &["commit"]).assert_err(1, "is not the one of the plan");
    assert_eq!(told(&cluster, 0, &["status"])["epoch"], 1);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn rejoin_before_every_start_acts_only_on_a_lost_folder() {
    let mut cluster = TestCluster::planned(3, 1, &FLAGS);
    let (own, data) = (cluster.cluster(2).to_string(), cluster.data(2));
    let others = format!("{},{}", cluster.cluster(0), cluster.cluster(1));
    let rejoin = |member: &str| {
        let done =
            finish(["rejoin", member, "--if-lost", "--data", data.to_str().unwrap(), "--server", &others]);
        assert_eq!(done.code, Some(0), "{done:?}");
        done.out
    };
    assert!(rejoin(&own).contains("nothing to do"), "no cluster runs yet");
    (0..3).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "kept"]), ok());
    cluster.stop(2);
    assert!(rejoin(&own).contains("has data"));
    fs::remove_dir_all(&data).unwrap();
    assert!(rejoin("new-pod:7001").contains("is no member"));
    assert!(rejoin(&own).contains("takes the place of s3"));
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    assert_eq!(cluster.call_when_able(2, &["GET", "key"]), Reply::Bulk("kept".into()));
}
