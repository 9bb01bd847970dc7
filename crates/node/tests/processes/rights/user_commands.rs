//! `clockwise user` ends logins at all servers, and gives users their levels.

use super::{Caller, FLAGS, PATIENCE, one_server};
use crate::harness::{HANG_GUARD, SECRET, TestCluster, add_namespace, eventually, namespace_client};
use clockwise_admin::{Credentials, client::Client};
use serde_json::json;

/// Connections of `shop` at the second server: idle, subscribed and blocked.
fn connections(cluster: &TestCluster, password: &str) -> [Caller; 3] {
    let mut callers = [(); 3].map(|()| Caller::open(cluster.plain(1)));
    for caller in &mut callers {
        eventually("the user has arrived", PATIENCE, || {
            caller.call(&format!("AUTH shop {password}")) == "OK"
        });
    }
    callers[1].expect("SUBSCRIBE news", "[subscribe");
    callers[2].send(&["BLPOP jobs 0"]);
    let mut admin = Caller::open(cluster.plain(1));
    eventually("the pop blocks", PATIENCE, || admin.call("INFO clients").contains("blocked_clients:1"));
    callers
}

#[test]
fn a_dropped_password_and_a_user_that_is_off_lose_their_connections() {
    let cluster = TestCluster::ready(2, &FLAGS);
    let user = |line: &str| cluster.operate(0, &format!("user {line} --json")).json();
    let password = |line: &str| user(line)["password"].as_str().unwrap().to_owned();
    let mut current = password("add shop --role write --channels news");
    for line in ["password shop --replace", "set shop --off", "password shop --drop-old"] {
        let mut old = connections(&cluster, &current);
        let mut kept = Caller::open(cluster.plain(0));
        if line.ends_with("--drop-old") {
            current = password("password shop");
            kept.expect(&format!("AUTH shop {current}"), "OK");
        }
        // As in Redis, these rules alone end no login.
        Caller::open(cluster.plain(1)).expect("ACL SETUSER shop off", "OK");
        old[0].expect("PING", "PONG");
        user("set shop --on");

        current = user(line)["password"].as_str().map_or(current, str::to_owned);
        old.iter_mut().for_each(Caller::expect_closed);
        kept.expect("PING", "PONG");
        user("set shop --on");
    }
    add_namespace(cluster.plain(0), "app");
    let mut tenant = namespace_client(cluster.plain(1), "app");
    cluster.operate(0, "namespace set app --new-password").assert_ok();
    assert_eq!(tenant.try_reply(), None);
}

#[test]
fn an_administrator_who_replaces_its_own_password_learns_who_has_the_change() {
    let cluster = one_server(&[]);
    let mut implicit = Caller::open(cluster.plain(0));
    implicit.expect("PING", "PONG");
    assert_eq!(cluster.operate(0, "user password default --replace --json").json()["lacking"], json!([]));
    implicit.expect_closed();
}

#[test]
fn a_replaced_cluster_secret_loses_its_connections() {
    let cluster = one_server(&[]);
    let credentials = Credentials { secrets: vec![SECRET.into()], ..Credentials::default() };
    let mut client = Client::open(&cluster.cluster(0).to_string(), &credentials, HANG_GUARD).unwrap();
    std::fs::write(cluster.folder.path().join("secret"), "the secret that replaces a leaked one").unwrap();
    cluster.process(0).signal("-HUP");
    eventually("the connection is closed", PATIENCE, || client.call(&[b"PING"]).is_err());
}

#[test]
fn levels_are_set_shown_and_unset() {
    let cluster = one_server(&[]);
    let user = |line: &str| cluster.operate(0, &format!("user {line}"));
    for (line, levels) in [
        ("add carts --role write --write-level quorum:sloppy", json!([null, "quorum:sloppy"])),
        ("set carts --read-level one", json!(["one:sloppy", "quorum:sloppy"])),
        ("add carts --role read --replace", json!(["one:sloppy", "quorum:sloppy"])),
        ("set carts --write-level default", json!(["one:sloppy", null])),
    ] {
        user(line).assert_ok();
        let shown = user("show carts --json").json();
        assert_eq!(json!([shown["read_level"], shown["write_level"]]), levels, "{line}");
    }
    user("list").assert_out(0, "read one:sloppy");
    user("set carts").assert_err(2, "--read-level");
    user("set carts --read-level most").assert_err(2, "is not a level");
    user("set carts --read-level 9").assert_err(1, "replicas");
    user("set cart --read-level one").assert_err(1, "there is no user cart");
}
