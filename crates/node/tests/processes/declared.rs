//! What tools need that declare servers and have no operator: `init --grow`, `init --check`, `start --rejoin-if-empty`,
//! `/health/ready?complete` and the login by cluster secret.

use super::harness::{
    Finished, TestCluster, clockwise, eventually, finish,
    http::{Http, Response},
    ok, socket,
};
use crate::tls::Pki;
use clockwise_admin::{client::Client, hex::hex};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Layout, LayoutSpec, Member},
    records::version::{DigestKey, TokenKey},
};
use clockwise_wire::resp::Reply;
use std::{
    fs,
    time::{Duration, Instant},
};

const LIMIT: Duration = Duration::from_secs(90);
const FLAGS: [&str; 3] = ["--rejoin-if-empty", "--disk-reserve", "16MiB"];

/// Runs `init` with some of the servers, logged in by the cluster secret.
fn init(cluster: &TestCluster, servers: &[usize], more: &[&str]) -> Finished {
    let servers = Vec::from_iter(servers.iter().map(|server| cluster.cluster(*server).to_string())).join(",");
    let secret = cluster.folder.path().join("secret");
    finish([&["init", "--server", &servers, "--login-secret-file", secret.to_str().unwrap()], more].concat())
}

/// `None` while the server is down.
fn get(cluster: &TestCluster, server: usize, path: &str) -> Option<Response> {
    Http::over(socket(cluster.http(server)).ok()?).try_send(&format!("GET {path}"), &[], "").ok()
}

fn is_yes(cluster: &TestCluster, server: usize, path: &str) -> bool {
    get(cluster, server, path).is_some_and(|answer| answer.status == 200)
}

fn lose_folder(cluster: &mut TestCluster, server: usize) {
    cluster.kill(server);
    fs::remove_dir_all(cluster.data(server)).unwrap();
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn init_grows_a_cluster_and_names_members_that_are_left_out() {
    let cluster = TestCluster::servers(3, &[&FLAGS[..], &["--password", "not known to init"]].concat());
    let grow = ["--grow", "--timeout-ms", "60s", "--replicas", "1"];
    init(&cluster, &[0], &["--check", "--timeout-ms", "100"]).assert_says(0, "nothing was checked");
    init(&cluster, &[0], &grow).assert_says(0, "made of 1 servers");
    init(&cluster, &[0, 1], &grow).assert_says(0, "all 2 servers are members");
    eventually("a server without incomplete slots is complete", LIMIT, || {
        is_yes(&cluster, 1, "/health/ready?complete")
    });
    let again = init(&cluster, &[0], &["--grow", "--replicas", "3"]);
    assert!(again.code == Some(0) && !again.out.contains("adding"), "{again:?}");
    again.assert_says(0, "warning: these members are not among the servers: s2 at");

    init(&cluster, &[0, 1, 2], &["--check"]).assert_says(0, "all 2 members are among");
    init(&cluster, &[0], &["--check"]).assert_says(1, "cluster plan --remove s2 --commit");
    init(&cluster, &[0, 1], &["--check", "--user", "default"]).assert_says(1, "NOAUTH");
    init(&cluster, &[2], &grow).assert_says(0, "made of 1 servers");
    init(&cluster, &[0, 1, 2], &grow).assert_says(1, "data of two clusters is not merged");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn growing_completes_an_interrupted_init_first() {
    let cluster = TestCluster::servers(3, &FLAGS);
    let member = |server: usize| {
        cluster.wait_until_it_answers(server);
        let it =
            Client::connect(&cluster.cluster(server).to_string(), None, LIMIT).unwrap().identify().unwrap();
        let (number, node) = (MemberNumber(server as u32 + 1), NodeId::parse(&it.node).unwrap());
        Member {
            number,
            node,
            token_seed: server as u64,
            positions: Vec::new(),
            weight: 1,
            dc: it.dc,
            rack: it.rack,
            addresses: it.addresses.into(),
        }
    };
    let spec = LayoutSpec {
        cluster: [1; 16],
        epoch: Epoch(1),
        replicas: 1,
        replicas_by_dc: Default::default(),
        token_key: TokenKey([2; 16]),
        digest_key: DigestKey([3; 16]),
        members: vec![member(0), member(1)],
    };
    assert_eq!(cluster.call(0, &["CW.INSTALL", &hex(&Layout::new(spec).unwrap().encode())]), ok());
    let done = init(&cluster, &[0, 1, 2], &["--grow", "--timeout-ms", "60s", "--replicas", "1"]);
    done.assert_says(0, "completed: 1 of 2 servers");
    done.assert_says(0, &format!("all 3 servers are members of cluster {}", hex(&[1; 16])));
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn an_empty_server_neither_accepts_a_loss_nor_joins_as_a_new_member() {
    let mut cluster = TestCluster::servers(2, &FLAGS);
    init(&cluster, &[0, 1], &["--replicas", "1"]).assert_says(0, "made of 2 servers");
    lose_folder(&mut cluster, 1);
    cluster.start(1, &[]);
    eventually("the server says why it waits", LIMIT, || {
        cluster.log(1).contains("slots have no other owner")
    });
    init(&cluster, &[0, 1], &["--grow", "--timeout-ms", "1s"]).assert_says(1, "has the address of s2");
    init(&cluster, &[1], &["--grow", "--timeout-ms", "100"]).assert_says(1, "a cluster misses s2 at");
    assert!(!is_yes(&cluster, 1, "/health/ready"));
    cluster.stop(1);
}

/// Waits until an empty server has either rejoined or given this reason to wait, and fails if it has rejoined.
#[track_caller]
fn assert_waits(cluster: &TestCluster, server: usize, reason: &str) {
    let rejoins = || cluster.log(server).contains("restarting to rejoin");
    eventually("the server decides", LIMIT, || rejoins() || cluster.log(server).contains(reason));
    assert!(!rejoins(), "{}", cluster.log(server));
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn an_empty_server_does_not_become_a_member_that_has_another_name() {
    let mut cluster = TestCluster::ready(2, &FLAGS);
    lose_folder(&mut cluster, 1);
    // The address of s2 leads to this server, as after an outdated answer of the DNS.
    cluster.start(1, &["--advertise-host", "localhost"]);
    assert_waits(&cluster, 1, "but this server advertises localhost:");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn an_empty_server_waits_while_no_other_owner_of_a_slot_answers() {
    let mut cluster = TestCluster::servers(4, &FLAGS);
    init(&cluster, &[0, 1, 2, 3], &["--replicas", "2"]).assert_says(0, "made of 4 servers");
    cluster.wait_until_all_meet();
    // s2 and s4 own the same slots.
    cluster.kill(1);
    lose_folder(&mut cluster, 3);
    cluster.start(3, &[]);
    assert_waits(&cluster, 3, "no other owner that answers and has all its data");
    cluster.start(1, &[]);
    eventually("the server rejoins", LIMIT, || cluster.log(3).contains("rejoined as s4"));
}

#[test]
#[ignore = "long: waits for a rebuild"]
fn an_empty_server_rejoins_and_is_complete_only_with_all_its_slots() {
    let mut cluster = TestCluster::ready(4, &FLAGS);
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "value"]), ok());
    // Only one of the three other members runs.
    cluster.kill(1);
    cluster.kill(2);
    lose_folder(&mut cluster, 3);
    cluster.start(3, &[]);
    eventually("the server says why it waits", LIMIT, || cluster.log(3).contains("more than half must"));

    // Two are enough to rejoin, but not to fill the slots that the third owns.
    cluster.start(1, &[]);
    eventually("the server is ready, but not complete", LIMIT, || {
        is_yes(&cluster, 3, "/health/ready")
            && get(&cluster, 3, "/health/ready?complete")
                .is_some_and(|answer| answer.body.contains("slots of this server are being filled"))
    });
    assert!(cluster.log(3).contains("rejoined as s4"), "{}", cluster.log(3));
    eventually("the parameter can be off", LIMIT, || is_yes(&cluster, 3, "/health/ready?complete=false"));
    cluster.start(2, &[]);
    eventually("the server is complete", LIMIT, || is_yes(&cluster, 3, "/health/ready?a=b&complete=true"));
    assert_eq!(cluster.metric(3, "clockwise_incomplete_slots"), 0.0);
    assert_eq!(cluster.call_when_able(3, &["GET", "key"]), Reply::Bulk("value".into()));
    cluster.stop(3);
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_rollout_pauses_before_a_stop_and_does_not_begin_while_a_member_is_down() {
    let mut cluster = TestCluster::servers(3, &FLAGS);
    cluster.init();
    let all_up = |timeout| ["--check", "--all-up", "--timeout-ms", timeout];
    init(&cluster, &[0, 1, 2], &all_up("60s")).assert_says(0, "all 3 members");
    let (first, began) = (cluster.cluster(0).to_string(), Instant::now());
    finish(["wait", "--for", "ready", "--at-least", "2s", "--server", &first]).assert_says(0, "ready");
    assert!(began.elapsed() >= Duration::from_secs(2));
    cluster.kill(0);
    init(&cluster, &[0, 1, 2], &all_up("100")).assert_says(1, "may cost the quorum: s1: ");
    init(&cluster, &[0, 1, 2], &["--check"]).assert_says(0, "all 3 members");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn the_health_check_of_the_image_needs_only_the_variables_of_the_server() {
    let check = |timeout: &str, variables: &[(&str, &str)]| {
        let words = ["wait", "--for", "ready", "--local", "--timeout", timeout];
        clockwise().args(words).envs(variables.iter().copied()).output().unwrap().status.code()
    };
    let pki = Pki::new();
    let locked = pki.cluster(1, &[]);
    let (port, config) = (locked.cluster(0).port().to_string(), locked.folder.path().join("check.toml"));
    assert_eq!(check("60s", &[("CLOCKWISE_PORT", &port), ("CLOCKWISE_HOST", "0.0.0.0")]), Some(0));
    fs::write(&config, format!("port = {port}\n")).unwrap();
    assert_eq!(check("60s", &[("CLOCKWISE_CONFIG", config.to_str().unwrap())]), Some(0));

    let plain = TestCluster::servers(1, &FLAGS);
    plain.wait_until_it_answers(0);
    let port = plain.cluster(0).port();
    assert_eq!(check("500", &[("CLOCKWISE_PORT", &port.to_string())]), Some(3), "not ready before init");
    init(&plain, &[0], &["--replicas", "1"]).assert_says(0, "made of 1");
    // The next ports are reserved and unused, as if a flag had moved the server.
    let (unused, server) = ((port + 1).to_string(), plain.cluster(0).to_string());
    assert_eq!(check("60s", &[("CLOCKWISE_PORT", &unused), ("CLOCKWISE_SERVER", &server)]), Some(0));
}
