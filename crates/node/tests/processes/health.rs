//! Health checks, `status --check` and `wait` say yes only if requests would succeed.

use super::harness::{PATIENT, TestCluster, comes_true, eventually, finish, ok};
use clockwise_admin::client::{has_quorum, is_ready, is_safe_to_stop};
use clockwise_wire::resp::Reply;
use std::{fs, io, thread, time::Duration};

const PATIENCE: Duration = Duration::from_secs(60);

type Ask = fn(&str, Duration) -> io::Result<Result<(), String>>;

fn wait_for(cluster: &TestCluster, server: usize, state: &str) {
    let done = cluster.operate(server, &format!("wait --for {state} --timeout-ms 60000"));
    assert_eq!((done.code, done.out.trim()), (Some(0), state), "{done:?}");
}

/// Waits until a check says no for this reason. It must never say yes meanwhile if `never_yes`.
fn says_no(cluster: &TestCluster, server: usize, ask: Ask, reason: &str, never_yes: bool) {
    eventually(reason, PATIENCE, || {
        let answer = ask(&cluster.http(server).to_string(), PATIENCE);
        assert!(!(never_yes && matches!(answer, Ok(Ok(())))), "yes instead of: {reason}");
        matches!(answer, Ok(Err(why)) if why.contains(reason))
    });
}

fn info_has(cluster: &TestCluster, server: usize, line: &str) -> bool {
    let reply = cluster.call(server, &["INFO", "persistence", "clockwise"]);
    String::from_utf8_lossy(reply.as_bytes().unwrap()).lines().any(|found| found == line)
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn the_documented_rolling_restart_keeps_a_quorum() {
    let mut cluster = TestCluster::ready_sharded(3, 2, &[]);
    assert_eq!(cluster.call_when_able(0, &["SET", "a", "1"]), ok());
    for server in 0..3 {
        let other = (server + 1) % 3;
        wait_for(&cluster, server, "safe-to-stop");
        cluster.stop(server);
        assert_eq!(cluster.call(other, &["GET", "a"]), Reply::Bulk("1".into()));
        says_no(&cluster, other, is_safe_to_stop, &format!("s{}", server + 1), false);
        let check = cluster.operate(other, "status --check");
        assert!(check.code == Some(3) && check.out.starts_with("degraded\n"), "{check:?}");
        assert_eq!(cluster.operate(server, "status --check").code, Some(1));
        cluster.start(server, &[]);
        wait_for(&cluster, server, "healthy");
    }
    let check = cluster.operate(0, "status --check");
    assert_eq!((check.code, check.out.as_str()), (Some(0), "healthy\n"), "{check:?}");
    assert!(info_has(&cluster, 0, "loading:0") && info_has(&cluster, 0, "ready:1"));
    assert_eq!(cluster.metric(0, "clockwise_epoch"), 1.0);
}

/// Asks these servers at once, the even ones with `wait` and the odd ones over HTTP. Returns those that are told yes.
fn ask_together(cluster: &TestCluster, servers: &[usize]) -> Vec<usize> {
    let ask = |server: usize| match server % 2 {
        0 => cluster.operate(server, "wait --for safe-to-stop --timeout 4s").code == Some(0),
        _ => comes_true(Duration::from_secs(4), || {
            is_safe_to_stop(&cluster.http(server).to_string(), PATIENCE).unwrap().is_ok()
        }),
    };
    thread::scope(|scope| {
        let askers =
            Vec::from_iter(servers.iter().map(|&server| scope.spawn(move || ask(server).then_some(server))));
        askers.into_iter().filter_map(|asker| asker.join().unwrap()).collect()
    })
}

/// The metric takes no turn.
fn wait_until_each_could_stop(cluster: &TestCluster) {
    eventually("each server could stop", PATIENCE, || {
        cluster.running().into_iter().all(|server| cluster.metric(server, "clockwise_safe_to_stop") == 1.0)
    });
}

#[test]
#[ignore = "long: waits until a turn to stop has lapsed"]
fn of_servers_that_ask_at_once_one_may_stop_until_its_turn_lapses() {
    let mut cluster = TestCluster::ready(5, &[]);
    wait_until_each_could_stop(&cluster);
    let [first] = ask_together(&cluster, &[0, 1, 2, 3])[..] else { panic!("not exactly one") };
    let others = Vec::from_iter((0..4).filter(|server| *server != first));
    says_no(&cluster, 4, is_safe_to_stop, &format!("s{} has the turn to stop", first + 1), true);

    // The others cannot tell this from a cut link, behind which the server may stop at any time.
    cluster.process(first).signal("-STOP");
    assert_eq!(ask_together(&cluster, &others), [0; 0]);
    cluster.process(first).signal("-CONT");

    wait_for(&cluster, 4, "safe-to-stop");
    cluster.stop(4);
    assert_eq!(ask_together(&cluster, &others), [0; 0]);
    for key in 0..50 {
        assert_eq!(cluster.call(first, &["GET", &key.to_string()]), Reply::Null);
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn with_five_replicas_two_servers_may_stop_together() {
    let cluster = TestCluster::servers(5, &[]);
    finish(cluster.init_command().into_iter().chain(["--replicas", "5"].map(str::to_owned))).assert_ok();
    wait_until_each_could_stop(&cluster);
    assert_eq!(ask_together(&cluster, &[0, 1, 2, 3, 4]).len(), 2);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn an_owner_that_is_being_filled_is_no_part_of_a_quorum() {
    let mut cluster = TestCluster::ready(3, &[]);
    cluster.kill(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.operate(0, &format!("rejoin s3 --data {}", cluster.data(2).display())).assert_ok();
    // Filling needs both other owners, so it cannot end.
    cluster.stop(0);
    says_no(&cluster, 1, has_quorum, "no quorum", false);
    cluster.start(2, &[]);
    for server in [1, 2] {
        says_no(&cluster, server, has_quorum, "s3 has 16384 slots that are being filled", true);
        assert_eq!(cluster.metric(server, "clockwise_slots_without_quorum"), 16_384.0);
    }
    assert!(matches!(cluster.call(1, &["GET", "a"]), Reply::Error(_)), "the checks are right");
    let (plain, check) = (cluster.operate(1, "status"), cluster.operate(1, "status --check"));
    plain.assert_out(0, "NOT every slot has a quorum");
    assert!(check.code == Some(5) && check.out.starts_with("unavailable\n"), "{check:?}");
    cluster.operate(1, "wait --for quorum --timeout-ms 300").assert_err(3, "was not reached");
    cluster.start(0, &[]);
    wait_for(&cluster, 1, "safe-to-stop");
    cluster.stop(1);
    assert_eq!(cluster.call_when_able(2, &["GET", "a"]), Reply::Null);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_stranger_at_the_address_of_a_member_is_not_believed() {
    let mut cluster = TestCluster::ready(2, &[]);
    says_no(&cluster, 0, is_safe_to_stop, "keys have 2 replicas", true);
    cluster.kill(1);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    cluster.start(1, &[]);
    cluster.wait_until_it_answers(1);
    assert!(info_has(&cluster, 1, "loading:1") && info_has(&cluster, 1, "ready:0"));
    assert_eq!(cluster.operate(1, "status --check").code, Some(5));
    let shows = |cluster: &TestCluster, text: &str| {
        eventually(text, PATIENCE, || cluster.operate(0, "status").out.contains(text));
        let json = cluster.operate(0, "status --json").json();
        assert!(json["servers"][1]["status"].is_null() && json["health"] != "healthy", "{json}");
    };
    shows(&cluster, "is not s2, but a server that belongs to no cluster");
    // With another secret it does not learn that it is expected elsewhere, and can begin a cluster of its own.
    cluster.kill(1);
    fs::remove_dir_all(cluster.data(1)).unwrap();
    let secret = other_secret(&cluster);
    cluster.start(1, &["--cluster-secret-file", &secret]);
    cluster.wait_until_it_answers(1);
    assert_eq!(cluster.operate(1, "init --replicas 1").code, Some(0));
    shows(&cluster, "is a server of another cluster");
}

fn other_secret(cluster: &TestCluster) -> String {
    let path = cluster.folder.path().join("other-secret");
    fs::write(&path, "another secret than that of the others").unwrap();
    path.display().to_string()
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_server_with_another_secret_is_not_ready() {
    let mut cluster = TestCluster::ready(3, &[]);
    cluster.stop(0);
    let secret = other_secret(&cluster);
    cluster.start(0, &["--cluster-secret-file", &secret]);
    says_no(&cluster, 0, is_ready, "secrets differ", false);
    wait_for(&cluster, 1, "quorum");
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn status_lists_a_server_that_joins() {
    let mut cluster = TestCluster::ready(3, &[]);
    assert_eq!(cluster.operate(0, "cluster pause").code, Some(0));
    cluster.servers.push(None);
    cluster.start(3, &[]);
    cluster.wait_until_it_answers(3);
    cluster.operate(0, &format!("cluster plan --add {} --commit", cluster.cluster(3))).assert_ok();
    eventually("the joining server has a row", PATIENCE, || {
        let page = cluster.operate(0, "status").out;
        page.lines().any(|line| line.starts_with("s4 ") && line.contains(" joining "))
    });
    says_no(&cluster, 0, is_safe_to_stop, "a change of the cluster is under way", true);
    wait_for(&cluster, 0, "quorum");
    assert!(cluster.metric(0, "clockwise_change_stage_seconds") > 0.0);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn wait_ends_at_once_if_waiting_cannot_help() {
    let cluster = TestCluster::servers(1, &["--password", "right"]);
    cluster.operate(0, "wait --password wrong --timeout-ms 60000").assert_err(1, "WRONGPASS");
    cluster.process(0).signal("-STOP");
    assert_eq!(cluster.operate(0, "wait --password right --timeout 0.2s").code, Some(3));
    let list = cluster.operate(0, &format!("wait --for safe-to-stop --server {}", cluster.plain(0)));
    list.assert_err(1, "--server");
}

#[test]
fn only_a_good_backup_sets_the_time_of_the_last_one() {
    let cluster = TestCluster::ready(1, &PATIENT);
    let last = || cluster.metric(0, "clockwise_last_backup_timestamp_seconds");
    let back_up =
        |to: &str| cluster.operate(0, &format!("backup {}", cluster.folder.path().join(to).display()));
    assert_eq!((back_up("secret/in-a-file").code, last()), (Some(1), 0.0));
    assert_eq!(back_up("backup").code, Some(0));
    assert!(last() + 1.0 >= cluster.metric(0, "process_start_time_seconds"));
}
