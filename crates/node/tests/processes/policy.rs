//! Users that are changed through one server count on all others, also on those that were away.

use super::{
    cluster::{done, run},
    harness::{Pipe, TestCluster, eventually, finish, is_error, ok},
};
use clockwise_admin::{
    hex::unhex,
    view::{Identified, PolicyView},
};
use clockwise_core::{
    placement::layout::Layout,
    records::{key, slot::Slot},
};
use clockwise_wire::resp::Reply;
use std::{fs, thread, time::Duration};

const LIMIT: Duration = Duration::from_secs(60);
/// Low, because the disk of a test machine may be nearly full.
const RESERVE: &str = "--disk-reserve=16MiB";

fn policy(cluster: &TestCluster, server: usize) -> PolicyView {
    cluster.json(server, &["CW.POLICY"])
}

/// Sends an edit that may be repeated, until it is acknowledged.
fn edit(cluster: &TestCluster, server: usize, command: &[&str]) {
    let mut pipe = cluster.pipe(server);
    pipe.set_patience(LIMIT).unwrap();
    eventually("the edit is done", LIMIT, || {
        let reply = pipe.call_words(command).unwrap();
        let may_repeat = is_error(&reply, "TRYAGAIN") || is_error(&reply, "UNKNOWN");
        assert!(may_repeat || !is_error(&reply, ""), "{command:?}: {reply:?}");
        !may_repeat
    });
}

fn add_user(cluster: &TestCluster, server: usize, name: &str) {
    edit(cluster, server, &["ACL", "SETUSER", name, "on", ">hunter2", "~*", "+@all"]);
}

/// Adds an administrator, and takes the key `secret` away from `default`. A server without the policy would show it.
fn close(cluster: &TestCluster) {
    add_user(cluster, 0, "admin");
    edit(cluster, 0, &["ACL", "SETUSER", "default", "resetkeys", "~probe-*"]);
}

/// Connects as soon as the server listens.
fn first_connection(cluster: &TestCluster, server: usize) -> Pipe {
    let mut pipe = None;
    eventually("the server listens", LIMIT, || {
        pipe = Pipe::connect(cluster.cluster(server)).ok();
        pipe.is_some()
    });
    let pipe = pipe.unwrap();
    pipe.set_patience(LIMIT).unwrap();
    pipe
}

/// Asks for `secret` as `default`, and logs in as a user who is gone and as one who exists.
fn ask(pipe: &mut Pipe, gone: &str, exists: &str) {
    let login = |name: &'_ str| [b"AUTH".to_vec(), name.into(), b"hunter2".to_vec()];
    let (gone, exists) = (login(gone), login(exists));
    let logins = [&exists, &gone].map(|words| words.iter().map(Vec::as_slice).collect());
    pipe.send(&[&[vec![&b"GET"[..], b"secret"]], &logins[..]].concat()).unwrap();
}

fn assert_answers(pipe: &mut Pipe, who: &str) {
    let [read, exists, gone] = [(); 3].map(|()| pipe.receive().unwrap());
    assert!(is_error(&read, "NOPERM") && exists == ok(), "{who}: {read:?} {exists:?}");
    assert!(is_error(&gone, "WRONGPASS"), "{who}: {gone:?}");
}

/// The very first answers of a server must follow the newest policy.
fn assert_enforces(cluster: &TestCluster, server: usize, gone: &str, exists: &str) {
    let mut pipe = first_connection(cluster, server);
    ask(&mut pipe, gone, exists);
    assert_answers(&mut pipe, &format!("server {server}"));
}

/// Waits until the running servers have the version of `server`. Only a server that seemed silent makes this wait.
fn wait_for_spread(cluster: &TestCluster, server: usize) {
    let version = policy(cluster, server).version as f64;
    let has_it = |other: &usize| cluster.metric(*other, "clockwise_policy_version") == version;
    eventually("all have the version", LIMIT, || cluster.running().iter().all(has_it));
}

fn damage_record(cluster: &TestCluster, server: usize) {
    let path = cluster.data(server).join("policy");
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

fn concurrent_edits_are_all_kept(cluster: &TestCluster) {
    let before = policy(cluster, 0).version;
    let commands = || cluster.metric(0, "clockwise_commands_total{command=\"cw.set\"");
    let counted = commands();
    thread::scope(|scope| {
        for server in 0..5 {
            scope.spawn(move || {
                (0..4).for_each(|user| add_user(cluster, server, &format!("user{server}{user}")))
            });
        }
    });
    eventually("s1 knows that all have all edits", LIMIT, || {
        policy(cluster, 0).members.iter().filter(|it| it.version == Some(before + 20)).count() == 5
    });
    for server in 0..5 {
        let Reply::Array(users) = cluster.call(server, &["ACL", "USERS"]) else { panic!() };
        assert_eq!(users.len(), 22, "server {server}");
    }
    let changes = policy(cluster, 3).changes;
    assert_eq!((changes.len() as u64, &*changes[0].author), (before + 20, "default"));
    let shown = format!("{changes:?} {}", cluster.log(0));
    // The second text begins the SHA-256 of the password.
    assert!(!shown.contains("hunter2") && !shown.contains("f52fbd32"), "{shown}");
    assert_eq!(commands(), counted, "requests for the policy's key are no commands");
    assert_eq!(cluster.call(0, &["DBSIZE"]), Reply::Integer(0));
    let status = cluster.operate(0, "status").out;
    assert!(status.contains(&format!("policy {}", before + 20)), "{status}");
}

fn servers_that_were_away_catch_up_first(cluster: &mut TestCluster) {
    let replace = |cluster: &TestCluster, gone, new| {
        edit(cluster, 0, &["ACL", "DELUSER", gone]);
        add_user(cluster, 1, new);
    };
    cluster.kill(4);
    replace(cluster, "user00", "after-kill");
    assert!(!policy(cluster, 1).members[4].up_to_date);
    cluster.start(4, &[]);
    assert_enforces(cluster, 4, "user00", "after-kill");
    cluster.wait_until_ready();

    // The commands wait in the socket, so they are there before any message of a peer.
    let mut pipe = first_connection(cluster, 3);
    assert!(!is_error(&pipe.call(&[b"PING"]).unwrap(), ""));
    cluster.process(3).signal("-STOP");
    replace(cluster, "user01", "after-stop");
    ask(&mut pipe, "user01", "after-stop");
    cluster.process(3).signal("-CONT");
    assert_answers(&mut pipe, "the frozen server");
    assert!(cluster.metric(3, "clockwise_policy_stalls_total") >= 1.0);
    cluster.wait_until_ready();

    cluster.kill(2);
    damage_record(cluster, 2);
    let checked = finish(["check", cluster.data(2).to_str().unwrap()]);
    assert!(checked.code != Some(0) && checked.out.contains("policy"), "{checked:?}");
    cluster.start(2, &[]);
    assert_enforces(cluster, 2, "user01", "after-stop");
    cluster.wait_until_ready();

    cluster.kill(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    let (data, server) = (cluster.data(2), cluster.cluster(0).to_string());
    finish(["rejoin", "s3", "--data", data.to_str().unwrap(), "--server", &server]).assert_ok();
    cluster.start(2, &[]);
    assert_enforces(cluster, 2, "user01", "after-stop");
    cluster.wait_until_ready();
}

#[test]
#[ignore = "long: five servers through kills, a stall and a lost disk"]
fn users_count_on_all_servers_and_on_those_that_were_away() {
    let mut cluster = TestCluster::ready_sharded(5, 2, &[RESERVE]);
    assert!(policy(&cluster, 0).version == 0 && !cluster.data(0).join("policy").exists());
    close(&cluster);
    concurrent_edits_are_all_kept(&cluster);
    edit(&cluster, 2, &["ACL", "DELUSER", "user43"]);
    wait_for_spread(&cluster, 2);
    (0..5).for_each(|server| assert_enforces(&cluster, server, "user43", "user42"));
    servers_that_were_away_catch_up_first(&mut cluster);
}

#[test]
#[ignore = "long: five servers, a recovery and a change of the layout"]
fn the_policy_outlives_all_owners_of_its_key() {
    let flags = [RESERVE, "--read-level=one", "--write-level=one"];
    let mut cluster = TestCluster::ready(5, &flags);
    close(&cluster);
    wait_for_spread(&cluster, 0);
    let identity: Identified = cluster.json(0, &["CW.IDENTIFY"]);
    let layout = Layout::decode(unhex(&identity.layout.unwrap()).unwrap().into()).unwrap();
    let owners: Vec<usize> =
        layout.owners(Slot::of(key::POLICY)).iter().map(|it| it.0 as usize - 1).collect();

    // One owner is no majority, whatever the settings allow for other keys.
    owners[1..].iter().for_each(|owner| cluster.kill(*owner));
    eventually("the edit is rejected", LIMIT, || {
        let reply = first_connection(&cluster, owners[0]).call(&[b"ACL", b"SETUSER", b"early"]).unwrap();
        assert!(is_error(&reply, "TRYAGAIN") || is_error(&reply, "UNKNOWN"), "{reply:?}");
        is_error(&reply, "TRYAGAIN")
    });
    cluster.kill(owners[0]);
    let [first, second] = cluster.running()[..] else { panic!("two are left") };
    assert_enforces(&cluster, first, "early", "admin");

    eventually("the others are missed", LIMIT, || {
        let recovered = run(&cluster, first, &["recover", "--accept-loss"]);
        assert!(recovered.code == Some(0) || recovered.err.contains("it is not lost"), "{recovered:?}");
        recovered.code == Some(0)
    });
    add_user(&cluster, second, "after-recover");
    wait_for_spread(&cluster, second);
    assert_eq!(policy(&cluster, first).version, 3, "the edit builds on the copies");

    let seed = cluster.peer(first).to_string();
    cluster.servers.push(None);
    cluster.start(5, &["--seeds", &seed]);
    cluster.wait_until_it_answers(5);
    done(&cluster, first, &["plan", "--add", &cluster.cluster(5).to_string(), "--commit", "--wait"]);
    assert_enforces(&cluster, 5, "early", "after-recover");
    edit(&cluster, 5, &["ACL", "DELUSER", "after-recover"]);
    wait_for_spread(&cluster, 5);
    assert_enforces(&cluster, first, "after-recover", "admin");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_restored_server_has_the_newest_users_of_all_copies_even_alone() {
    let cluster = TestCluster::ready(3, &[RESERVE]);
    let backup = cluster.folder.path().join("backup");
    let back_up = |server| {
        finish(["backup", backup.to_str().unwrap(), "--server", &cluster.cluster(server).to_string()])
            .assert_ok();
    };
    // The first copy is older than the policy.
    back_up(0);
    close(&cluster);
    wait_for_spread(&cluster, 0);
    (1..3).for_each(back_up);
    let mut restored = TestCluster::planned(3, 1, &[RESERVE]);
    let data = restored.folder.path().join("restored");
    let command = ["restore", backup.to_str().unwrap(), "--data", data.to_str().unwrap()].map(str::to_owned);
    let addresses = (0..3).map(|server| format!("--address=s{}={}", server + 1, restored.cluster(server)));
    finish(command.into_iter().chain(addresses)).assert_ok();
    drop(cluster);
    for server in 0..3 {
        fs::rename(data.join(format!("s{}", server + 1)), restored.data(server)).unwrap();
        restored.start(server, &[]);
        assert_enforces(&restored, server, "nobody", "admin");
    }
    add_user(&restored, 2, "after-restore");
    assert_eq!(policy(&restored, 2).version, 3);
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_single_server_heals_its_damaged_record_from_the_key() {
    let mut cluster = TestCluster::ready(1, &[RESERVE]);
    close(&cluster);
    cluster.kill(0);
    cluster.start(0, &[]);
    assert_enforces(&cluster, 0, "nobody", "admin");
    cluster.stop(0);
    damage_record(&cluster, 0);
    cluster.start(0, &[]);
    assert_enforces(&cluster, 0, "nobody", "admin");
    cluster.stop(0);
    finish(["check", cluster.data(0).to_str().unwrap()]).assert_ok();
}
