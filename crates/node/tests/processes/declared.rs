//! What tools need that declare servers and have no operator: `init --grow`, `init --check`, `start --rejoin-if-empty`,
//! `/health/ready?complete` and the login by cluster secret.

use super::harness::{
    Client as RespClient, Finished, TestCluster, clockwise, eventually, finish,
    http::{Http, Response},
    ok, socket,
};
use crate::tls::Pki;
use clockwise_admin::{
    Credentials,
    change::{follow, propose},
    client::Client,
    contacts::Contact,
    error::Error,
    grow::{GrowStep, next_step},
    hex::hex,
    init::initialise,
    replicas::Replicas,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Layout, LayoutSpec, Member},
    records::{
        slot::Slot,
        version::{DigestKey, TokenKey},
    },
};
use clockwise_wire::resp::Reply;
use std::{
    collections::BTreeSet,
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
    let [member, empty] = [0, 1].map(|server| cluster.cluster(server).to_string());
    let ends = |server| init(&cluster, &[2], &["--check", "--timeout-ms", "100", "--ends", server]);
    ends(&member).assert_says(1, "may be a member");
    ends(&empty).assert_says(0, "nothing was checked");
    init(&cluster, &[0, 1], &grow).assert_says(0, "all 2 servers are members");
    eventually("a server without incomplete slots is complete", LIMIT, || {
        is_yes(&cluster, 1, "/health/ready?complete")
    });
    let again = init(&cluster, &[0], &["--grow", "--replicas", "3"]);
    assert!(again.code == Some(0) && !again.out.contains("adding"), "{again:?}");
    again.assert_says(0, "warning: these members are not among the servers: s2 at");

    init(&cluster, &[0, 1, 2], &["--check"]).assert_says(0, "all 2 members are among");
    init(&cluster, &[0], &["--check"]).assert_says(1, "cluster plan --remove s2 --commit");
    init(&cluster, &[0], &["--check", "--keeps", &empty]).assert_says(0, "all 2 members are among");
    init(&cluster, &[0, 1], &["--check", "--user", "default"]).assert_says(1, "NOAUTH");
    init(&cluster, &[2], &grow).assert_says(0, "made of 1 servers");
    init(&cluster, &[0, 1, 2], &grow).assert_says(1, "data of two clusters is not merged");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn servers_that_had_a_cluster_get_an_empty_one_only_on_purpose() {
    let mut cluster = TestCluster::servers(1, &FLAGS);
    let marker = cluster.folder.path().join("marker");
    let marked = ["--grow", "--timeout-ms", "60s", "--replicas", "1", "--marker", marker.to_str().unwrap()];
    let (unmarked, check) = (["--grow", "--no-create"], ["--check", "--no-create", "--timeout-ms", "100"]);
    init(&cluster, &[0], &marked).assert_says(0, "made of 1 servers");
    for flags in [&marked[..], &unmarked, &check] {
        init(&cluster, &[0], flags).assert_says(0, "all 1 ");
    }
    lose_folder(&mut cluster, 0);
    init(&cluster, &[0], &check).assert_says(0, "nothing was checked");
    cluster.start(0, &[]);
    for flags in [&marked[..], &unmarked, &check] {
        init(&cluster, &[0], flags).assert_says(1, "their data folders are empty");
    }
    assert!(RespClient::connect(cluster.plain(0)).text("GET key").contains("CLUSTERDOWN"));
    let remedy = format!("clockwise init --replicas 1 --server {}", cluster.cluster(0));
    init(&cluster, &[0], &marked).assert_says(1, &remedy);
    finish(remedy.split(' ').skip(1)).assert_says(0, "made of 1 servers");
    init(&cluster, &[0], &marked).assert_says(0, "all 1 servers are members");
    init(&cluster, &[0], &["--no-create"]).assert_says(2, "--grow");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn init_adds_a_user_without_administration_and_keeps_later_edits() {
    let cluster = TestCluster::servers(1, &[&FLAGS[..], &["--password", "of the administrator"]].concat());
    let folder = tempfile::tempdir().unwrap();
    let user = format!("write={}", folder.path().display());
    let grow = || init(&cluster, &[0], &["--grow", "--timeout-ms", "60s", "--add-user", &user]);
    grow().assert_says(0, "no user with the role write is added");
    fs::write(folder.path().join("username"), "shop\n").unwrap();
    grow().assert_says(1, "password");
    fs::write(folder.path().join("password"), "first\n").unwrap();
    grow().assert_says(0, "the user shop is added");

    let mut shop = RespClient::connect(cluster.plain(0));
    assert_eq!(shop.texts(&["AUTH shop first", "SET key value"]), ["OK", "OK"]);
    assert_eq!(shop.say("PUBLISH news hello"), Reply::Integer(0));
    for command in ["CW.NAMESPACE REMOVE jobs", "CW.NAMESPACE LIST", "ACL SETUSER shop +@all", "FLUSHALL"] {
        assert!(shop.text(command).contains("NOPERM"), "{command}");
    }
    let mut admin = RespClient::connect(cluster.plain(0));
    assert_eq!(admin.call(&[b"AUTH", b"of the administrator"]), ok());
    assert_eq!(admin.say("ACL SETUSER shop resetpass >second"), ok());
    grow().assert_says(0, "the user shop exists, and lacks the password");
    assert!(admin.text("AUTH shop first").contains("WRONGPASS"));
    init(&cluster, &[0], &["--grow", "--add-user", "boss=folder"]).assert_says(2, "write a role");
}

/// Takes the steps of `init --grow` for the first servers, each with its zone or an empty one. Returns the layout.
fn grow_in_zones(cluster: &TestCluster, zones: &[&str]) -> Layout {
    let servers = Vec::from_iter((0..zones.len()).map(|server| cluster.cluster(server).to_string()));
    let zone_of = |address: &str| {
        let zone = zones[servers.iter().position(|server| server == address)?];
        (!zone.is_empty()).then(|| zone.to_owned())
    };
    let login = Credentials::default();
    let step = || {
        let mut contacts =
            servers.iter().map(|it| Contact::open(it, &login)).collect::<Result<Vec<_>, _>>()?;
        match next_step(&mut contacts, &login, &zone_of)? {
            GrowStep::Create | GrowStep::Complete => drop(initialise(&mut contacts, &Replicas::InAll(2))?),
            GrowStep::Await(mut members) => drop(follow(&mut members, None, |_| Ok::<(), Error>(()))?),
            GrowStep::Change(mut members, plan, _) => drop(propose::begin(&mut members, &plan.target)?),
            GrowStep::Done { .. } => return Ok(true),
        }
        Ok::<bool, Error>(false)
    };
    eventually("no step is left", LIMIT, || step().inspect_err(|why| println!("{why}")) == Ok(true));
    Client::connect(&servers[0], None, LIMIT).unwrap().identify().unwrap().decode_layout().unwrap()
}

#[test]
#[ignore = "long: changes the layout twice"]
fn the_racks_of_new_servers_and_of_members_follow_their_zones() {
    let cluster = TestCluster::servers(4, &FLAGS);
    let racks = |layout: &Layout| Vec::from_iter(layout.spec().members.iter().map(|it| it.rack.clone()));
    let first = grow_in_zones(&cluster, &["a", "", ""]);
    assert_eq!((racks(&first).join(" ").as_str(), first.epoch()), ("a rack1 rack1", Epoch(1)));
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "value"]), ok());
    assert_eq!(racks(&grow_in_zones(&cluster, &["a", "b", ""])), ["a", "b", "rack1"]);
    let layout = grow_in_zones(&cluster, &["", "b", "a", "b"]);
    assert_eq!(racks(&layout), ["a", "b", "a", "b"]);
    let racks_of =
        |slot| BTreeSet::from_iter(layout.owners(slot).iter().map(|it| &layout.member(*it).unwrap().rack));
    assert!(Slot::all().all(|slot| racks_of(slot).len() == 2));
    assert_eq!(cluster.call_when_able(3, &["GET", "key"]), Reply::Bulk("value".into()));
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
