//! Encryption between servers, and the rotation of the cluster secret.

mod namespaces;
mod relay;
mod rotation;

use super::{
    cluster::{done, start_new, told},
    harness::{FRONT, TestCluster, eventually, finish, ok},
};
use clockwise_admin::view::{EncryptionView, StatusView};
use clockwise_wire::resp::Reply;
use relay::{LinkRelay, Mode};
use std::{fs, io::Write, net::TcpStream, process::Command, time::Duration};

const LIMIT: Duration = Duration::from_secs(60);
const ALWAYS: [&str; 2] = ["--peer-encryption", "always"];
/// Low, because the disk of a test machine may be nearly full.
const RESERVE: [&str; 2] = ["--disk-reserve", "16MiB"];

fn status(cluster: &TestCluster, server: usize) -> StatusView {
    cluster.json(server, &["CW.STATUS"])
}

fn encryption(cluster: &TestCluster, server: usize) -> EncryptionView {
    status(cluster, server).encryption
}

/// What `clockwise status` prints.
fn page(cluster: &TestCluster, server: usize) -> String {
    cluster.operate(server, "status").out
}

/// Waits until a server has this many encrypted and plain links.
fn wait_for_links(cluster: &TestCluster, server: usize, totals: (u64, u64)) {
    eventually(&format!("server {server} has {totals:?} links"), LIMIT, || {
        encryption(cluster, server).totals() == totals
    });
}

fn wait_for_log(cluster: &TestCluster, server: usize, text: &str) {
    eventually(&format!("server {server} logs `{text}`"), LIMIT, || cluster.log(server).contains(text));
}

fn wait_for_record(cluster: &TestCluster, server: usize) {
    eventually("the record `encrypted`", LIMIT, || cluster.data(server).join("encrypted").exists());
}

fn restart(cluster: &mut TestCluster, server: usize, flags: &[&str]) {
    cluster.stop(server);
    cluster.start(server, flags);
    cluster.wait_until_it_answers(server);
}

/// Writes a key to all owners, and returns whether the relay has seen the key, and its value.
fn is_seen(cluster: &TestCluster, relay: &LinkRelay, key: &str) -> [bool; 2] {
    let value = format!("the value of {}", key.to_uppercase());
    let before = relay.recorded_bytes();
    eventually("all owners take a write", LIMIT, || {
        !matches!(cluster.call(0, &["CW.SET", key, &value, "W", "all", "STRICT"]), Reply::Error(_))
    });
    assert!(relay.recorded_bytes() > before + 2 * value.len(), "the write has passed the relay");
    [key, &value].map(|text| relay.has_recorded(text))
}

/// Lets every connection through the relay fail in this mode, and checks that none becomes a link.
fn assert_no_link(cluster: &TestCluster, relay: &LinkRelay, mode: Mode, reason: &str) {
    let logged = |text: &str| (0..3).map(|server| cluster.log(server).matches(text).count()).sum::<usize>();
    let refusals = logged(reason);
    relay.switch_to(mode);
    (0..3).for_each(|server| wait_for_links(cluster, server, (0, 0)));
    let links = logged("link up");
    let tried = relay.connections();
    eventually(reason, LIMIT, || relay.connections() >= tried + 6 && logged(reason) > refusals);
    assert_eq!(logged("link up"), links, "{mode:?}");
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_rolling_restart_encrypts_the_links_and_a_relay_neither_reads_nor_joins_them() {
    let mut cluster = TestCluster::planned(3, 2, &[&RESERVE[..], &["--advertise-host", FRONT]].concat());
    let relay = LinkRelay::start(&cluster);
    (0..3).for_each(|server| cluster.start(server, &[]));
    // The servers also dial the hosts that `init` was given.
    finish(cluster.init_command().iter().map(|word| word.replace("127.0.0.1", FRONT))).assert_ok();
    wait_for_links(&cluster, 0, (0, 4));
    assert_eq!(is_seen(&cluster, &relay, "in-plain-text"), [true, true]);
    assert!(!page(&cluster, 0).contains("encrypted") && !cluster.data(0).join("encrypted").exists());

    relay.switch_to(Mode::DropTls);
    restart(&mut cluster, 0, &ALWAYS);
    wait_for_log(&cluster, 0, "closed the connection without a hello");
    assert_eq!(encryption(&cluster, 0).totals(), (0, 0));

    relay.switch_to(Mode::Pass);
    wait_for_links(&cluster, 0, (4, 0));
    wait_for_links(&cluster, 1, (2, 2));
    assert!(page(&cluster, 1).contains("only some links between servers are encrypted"));
    wait_for_record(&cluster, 0);
    for server in [1, 2] {
        restart(&mut cluster, server, &ALWAYS);
        wait_for_record(&cluster, server);
    }
    // There is no way back.
    restart(&mut cluster, 0, &[]);
    assert!(encryption(&cluster, 0).required);
    (0..3).for_each(|server| wait_for_links(&cluster, server, (4, 0)));
    assert_eq!(is_seen(&cluster, &relay, "inside-of-tls"), [false, false]);
    assert!(page(&cluster, 1).contains("links between servers are encrypted, and plain text is refused"));
    assert_eq!(cluster.metric_with(0, "clockwise_peer_links", "\"tls\""), 4.0);
    assert_eq!(cluster.metric(0, "clockwise_peer_encryption_required"), 1.0);

    assert_no_link(&cluster, &relay, Mode::EndTls, "the cluster secrets differ");
    assert_no_link(&cluster, &relay, Mode::DropTls, "closed the connection without a hello");
    assert_eq!(relay.plain_connections(), 0);
    relay.switch_to(Mode::Pass);
    cluster.wait_until_all_meet();
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn servers_join_leave_and_learn_of_lost_and_old_folders_inside_tls() {
    let mut cluster = TestCluster::planned(3, 1, &RESERVE);
    // The new server knows only the extra secret of the members.
    let extra = cluster.folder.path().join("extra").to_str().unwrap().to_owned();
    fs::write(&extra, "the new secret of the cluster").unwrap();
    let flags = [&ALWAYS[..], &["--cluster-secret-extra-file", &extra]].concat();
    (0..3).for_each(|server| cluster.start(server, &flags));
    (0..3).for_each(|server| wait_for_record(&cluster, server));
    cluster.init();

    // Handshakes that stall or are garbage take nothing from the others.
    let beginnings: [&[u8]; 4] = [b"", b"\x16", b"\x16\x03\x01\x02\x00\x01", b"\x16\x03\x01\x00\x02no"];
    let stalled: Vec<TcpStream> = (0..40)
        .map(|at| {
            let mut stream = TcpStream::connect(cluster.peer(0)).unwrap();
            stream.write_all(beginnings[at % 4]).unwrap();
            stream
        })
        .collect();
    assert_eq!(cluster.call_when_able(0, &["SET", "key", "kept"]), ok());
    // The new server is on loopback with `auto`, so it dials in plain text first.
    let seed = cluster.peer(0).to_string();
    let new = start_new(&mut cluster, &["--seeds", &seed, "--cluster-secret-file", &extra]);
    eventually("the new server waits", LIMIT, || told(&cluster, 0, &["status"])["new_servers"][0] == new);
    wait_for_log(&cluster, 0, "the handshake took too long");
    drop(stalled);
    done(&cluster, 0, &["plan", "--add", "waiting", "--commit", "--wait"]);
    wait_for_links(&cluster, 3, (3, 0));
    assert!(!encryption(&cluster, 3).required && !cluster.log(0).contains("link down"), "{}", cluster.log(0));

    cluster.stop(3);
    eventually("s4 is removed while it is down", LIMIT, || {
        super::cluster::run(&cluster, 0, &["plan", "--remove", "s4", "--commit", "--wait"]).code == Some(0)
    });
    cluster.start(3, &["--cluster-secret-file", &extra]);
    cluster.wait(3, LIMIT);
    assert!(cluster.data(3).join("left").exists(), "{}", cluster.log(3));

    cluster.stop(2);
    let copy = cluster.folder.path().join("copy");
    assert!(Command::new("cp").arg("-a").arg(cluster.data(2)).arg(&copy).status().unwrap().success());
    assert_eq!(finish(["check", copy.to_str().unwrap()]).code, Some(0));
    cluster.start(2, &ALWAYS);
    cluster.wait_until_it_answers(2);
    wait_for_links(&cluster, 2, (2, 0));
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    cluster.start(2, &ALWAYS);
    wait_for_log(&cluster, 2, "clockwise rejoin");
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    fs::rename(&copy, cluster.data(2)).unwrap();
    cluster.start(2, &ALWAYS);
    cluster.wait(2, LIMIT);
    assert!(cluster.data(2).join("outlived").exists(), "{}", cluster.log(2));
    assert!(!cluster.log(0).contains("encrypted=false"), "{}", cluster.log(0));
}
