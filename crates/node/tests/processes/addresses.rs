//! Servers that move, and a member whose data folder is empty.

use super::harness::{Pipe, TestCluster, comes_true, eventually, finish, http::get, ok};
use clockwise_admin::client::has_quorum;
use clockwise_wire::resp::Reply;
use std::{fs, net::SocketAddr, time::Duration};

fn wait_for_quorum(http: SocketAddr, limit: Duration) {
    eventually(&format!("a quorum at {http}"), limit, || {
        matches!(has_quorum(&http.to_string(), Duration::from_secs(1)), Ok(Ok(())))
    });
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn servers_that_all_move_find_each_other_again() {
    let mut cluster = TestCluster::ready(3, &[]);
    assert_eq!(cluster.call(0, &["SET", "a", "1"]), ok());
    (0..3).for_each(|server| cluster.stop(server));
    // Each data folder gets the address of the next one.
    let aside = cluster.folder.path().join("aside");
    fs::rename(cluster.data(0), &aside).unwrap();
    fs::rename(cluster.data(1), cluster.data(0)).unwrap();
    fs::rename(cluster.data(2), cluster.data(1)).unwrap();
    fs::rename(&aside, cluster.data(2)).unwrap();
    (0..3).for_each(|server| cluster.start(server, &[]));
    (0..3).for_each(|server| wait_for_quorum(cluster.http(server), Duration::from_secs(30)));
    assert_eq!(cluster.call_when_able(1, &["GET", "a"]), Reply::Bulk("1".into()));
    (0..3).for_each(|server| cluster.stop(server));
    // All get new addresses, which an operator must name once. After that the servers know them.
    let moved: Vec<[SocketAddr; 4]> = (3..6).map(|server| cluster.ports.of(server)).collect();
    for told in [false, true] {
        for (server, at) in moved.iter().enumerate() {
            cluster.start(server, &["--port", &at[0].port().to_string()]);
        }
        let answers =
            |at: &[SocketAddr; 4]| Pipe::connect(at[0]).is_ok_and(|mut pipe| pipe.call(&[b"PING"]).is_ok());
        eventually("all answer", Duration::from_secs(20), || moved.iter().all(answers));
        if !told {
            let names = moved.iter().flat_map(|at| ["--server".to_owned(), at[0].to_string()]);
            let met = finish(std::iter::once("meet".to_owned()).chain(names));
            assert!(met.code == Some(0) && met.out.contains("3 servers"), "{met:?}\n{}", cluster.log(0));
        }
        moved.iter().for_each(|at| wait_for_quorum(at[2], Duration::from_secs(30)));
        (0..3).for_each(|server| cluster.stop(server));
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn an_empty_server_at_a_members_address_says_how_to_replace_the_member() {
    let mut cluster = TestCluster::ready(3, &[]);
    assert_eq!(cluster.call(0, &["SET", "a", "1"]), ok());
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.start(2, &[]);
    cluster.wait_until_it_answers(2);
    let address = cluster.cluster(2).to_string();
    let mut advice = String::new();
    eventually("it is told who it should be", Duration::from_secs(20), || {
        advice = finish(["status", "--server", &address]).out;
        advice.contains("clockwise rejoin s3 --data ")
    });
    assert!(cluster.log(2).contains("clockwise rejoin s3 --data "), "{}", cluster.log(2));
    // The command is used as printed. Its folder is the one that the empty server has created.
    let command = advice.split('`').find(|part| part.starts_with("clockwise rejoin")).unwrap().to_owned();
    let command: Vec<&str> = command.split(' ').skip(1).collect();
    finish(&command).assert_err(1, "stop that one first");
    cluster.stop(2);
    finish(&command).assert_ok();
    cluster.start(2, &[]);
    cluster.wait_until_ready();
    assert_eq!(cluster.call_when_able(2, &["GET", "a"]), Reply::Bulk("1".into()));
    // The first requests of a server wait for the others, although one of three is down.
    (0..3).for_each(|server| cluster.stop(server));
    (0..2).for_each(|server| cluster.start(server, &[]));
    for server in 0..2 {
        cluster.wait_until_it_answers(server);
        let slots = cluster.call(server, &["CLUSTER", "SLOTS"]);
        assert!(matches!(slots, Reply::Array(_)), "{slots:?}");
        assert_eq!(cluster.call(server, &["SET", "a", "2"]), ok());
    }
    // No client can give a member another layout.
    let foreign = cluster.call(0, &["CW.INSTALL", "00"]);
    assert!(matches!(foreign, Reply::Error(_)), "{foreign:?}");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_restarted_server_gets_no_clients_while_dns_may_have_its_old_address() {
    let mut cluster = TestCluster::ready(3, &["--advertise-host", "localhost"]);
    let is_in_map = |cluster: &TestCluster| {
        let Reply::Array(ranges) = cluster.call(0, &["CLUSTER", "SLOTS"]) else { panic!("no map") };
        let port = Reply::Integer(cluster.cluster(2).port().into());
        ranges.iter().any(|range| matches!(range, Reply::Array(it) if matches!(&it[2], Reply::Array(master) if master[1] == port)))
    };
    let readiness = |cluster: &TestCluster| get(cluster.http(2), "/health/ready?complete", &[]);
    cluster.stop(2);
    cluster.start(2, &["--dns-cache-ms", "10m"]);
    wait_for_quorum(cluster.http(2), Duration::from_secs(30));
    eventually("it says why it waits", Duration::from_secs(30), || {
        readiness(&cluster).body.contains("DNS caches")
    });
    assert_eq!(cluster.call_when_able(2, &["SET", "a", "1"]), ok(), "it serves those who find it");
    assert!(!comes_true(Duration::from_secs(3), || is_in_map(&cluster) || readiness(&cluster).status == 200));

    cluster.stop(2);
    cluster.start(2, &["--dns-cache-ms", "1s"]);
    wait_for_quorum(cluster.http(2), Duration::from_secs(30));
    eventually("it gets clients", Duration::from_secs(30), || {
        is_in_map(&cluster) && readiness(&cluster).status == 200
    });
}
