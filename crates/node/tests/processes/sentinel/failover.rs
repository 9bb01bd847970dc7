//! Switches of the master, and servers without a majority.

use super::{agreed, app_port, ask, named, sentinel_port, sentinels, start, words};
use crate::harness::{Client, TestCluster, add_namespace, http::get, namespace_client, wait_until};
use std::net::SocketAddr;

fn after(address: SocketAddr, command: &str) -> Client {
    let mut client = Client::connect(address);
    client.say(command);
    client
}

fn all_but(count: usize, left_out: &[usize]) -> Vec<usize> {
    (0..count).filter(|server| !left_out.contains(server)).collect()
}

fn health(cluster: &TestCluster, server: usize) -> [u16; 3] {
    ["ready", "serving", "quorum"]
        .map(|check| get(cluster.http(server), &format!("/health/{check}"), &[]).status)
}

#[test]
fn a_master_that_stops_names_its_successor_at_every_sentinel() {
    let mut cluster = sentinels(3, &["--sentinel-replica", "false"]);
    add_namespace(cluster.plain(0), "app");
    let old = agreed(&cluster, &[0, 1, 2]);
    for server in 0..3 {
        assert_eq!(words(&Client::connect(app_port(&cluster, server)).say("ROLE")), "master 0 ");
        assert_eq!(ask(&cluster, server, "SENTINEL replicas app"), "");
    }
    let subscribers = [0, 1, 2].map(|server| after(sentinel_port(&cluster, server), "PSUBSCRIBE +s[wd]*"));
    let mut late = after(sentinel_port(&cluster, (old + 1) % 3), "SENTINEL get-master-addr-by-name app");
    cluster.stop(old);
    let new = agreed(&cluster, &all_but(3, &[old]));
    let [from, to] = [old, new].map(|server| format!("127.0.0.1 {}", app_port(&cluster, server).port()));
    late.say("SUBSCRIBE +switch-master");
    assert_eq!(words(&late.reply()), format!("message +switch-master app {from} {to}"));
    for mut subscriber in subscribers {
        for name in ["app", "mymaster"] {
            while !words(&subscriber.reply()).ends_with(&format!("+switch-master {name} {from} {to}")) {}
            let down = format!("+sdown slave {} {from} @ {name} {to}", app_port(&cluster, old));
            assert!(words(&subscriber.reply()).ends_with(&down));
        }
    }
    wait_until("the old one is listed as down", || {
        ask(&cluster, new, "SENTINEL sentinels app").matches("s_down").count() == 1
    });
}

#[test]
#[ignore = "long: waits for the silence and the return of servers"]
fn a_killed_or_frozen_master_is_replaced_and_its_return_changes_nothing() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    for (count, kills) in [("1", true), ("2", false)] {
        let old = agreed(&cluster, &[0, 1, 2]);
        if kills {
            cluster.kill(old)
        } else {
            cluster.process(old).signal("-STOP")
        }
        let new = agreed(&cluster, &all_but(3, &[old]));
        assert_eq!(Client::connect(app_port(&cluster, new)).text("INCR n"), count);
        if kills {
            start(&mut cluster, old)
        } else {
            cluster.process(old).signal("-CONT")
        }
        cluster.wait_until_ready();
        assert_eq!(agreed(&cluster, &[0, 1, 2]), new);
    }
}

#[test]
#[ignore = "long: waits until a server counts as cut off"]
fn a_server_that_is_cut_off_sends_applications_away_and_keeps_operators() {
    let cluster = sentinels(3, &[]);
    let mut worker = add_namespace(cluster.plain(0), "app");
    agreed(&cluster, &[0, 1, 2]);
    worker.send(&["BRPOP jobs 0".to_owned()]);
    let (app, plain) = (app_port(&cluster, 0), cluster.plain(0));
    let leaving = [
        (app, "SUBSCRIBE news"),
        (app, "PING"),
        (plain, "GET k"),
        (sentinel_port(&cluster, 0), "SUBSCRIBE x"),
    ];
    let leaving = leaving.map(|(address, command)| after(address, command));
    let mut staying = [
        after(plain, "CW.SESSION R one W one"),
        after(plain, "INFO server"),
        after(cluster.cluster(0), "GET k"),
    ];
    staying[0].say("GET k");
    (1..3).for_each(|server| cluster.process(server).signal("-STOP"));
    leaving.into_iter().chain([worker]).for_each(|mut client| assert_eq!(client.try_reply(), None));
    assert_eq!(Client::connect(app).try_reply(), None);
    let mut late = Client::connect(plain);
    late.send(&["AUTH cwns_app".to_owned()]);
    assert_eq!(late.try_reply(), None);
    staying.iter_mut().for_each(|client| assert_eq!(client.text("PING"), "PONG"));
    assert_eq!((named(&cluster, 0, "app"), ask(&cluster, 0, "SENTINEL masters")), (None, String::new()));
    assert_eq!(health(&cluster, 0), [200, 503, 503]);
    // The subscriber of the namespace goes earlier if its server has lost the sequencer.
    wait_until("the closes are counted", || {
        cluster.metric(0, "clockwise_cut_off_clients_total")
            + cluster.metric(0, "clockwise_pubsub_gaps_total")
            == 7.0
    });
    (1..3).for_each(|server| cluster.process(server).signal("-CONT"));
    agreed(&cluster, &[0, 1, 2]);
    wait_until("the server is back", || health(&cluster, 0) == [200; 3]);
    assert_eq!(namespace_client(plain, "app").text("INCR n"), "1");
}

#[test]
#[ignore = "long: waits until a server counts as cut off"]
fn without_a_sentinel_port_only_the_health_check_notices() {
    let mut cluster = TestCluster::ready(3, &[]);
    let mut client = add_namespace(cluster.plain(0), "app");
    (1..3).for_each(|server| cluster.kill(server));
    wait_until("the server is cut off", || health(&cluster, 0) == [200, 503, 503]);
    assert_eq!(client.text("BRPOP jobs 1"), "(nil)");
}

#[test]
#[ignore = "long: five servers, and waits until a namespace counts as lost"]
fn one_namespace_without_a_majority_leaves_the_servers_in_service() {
    let mut cluster = sentinels(5, &[]);
    add_namespace(cluster.plain(0), "app");
    let mut killed = Vec::new();
    let clients = [0, 1, 2, 3, 4].map(|server| namespace_client(cluster.plain(server), "app"));
    // Masters are owners, so these are two of the three.
    for _ in 0..2 {
        let master = agreed(&cluster, &all_but(5, &killed));
        cluster.kill(master);
        killed.push(master);
    }
    for (server, mut client) in clients.into_iter().enumerate().filter(|(server, _)| !killed.contains(server))
    {
        assert_eq!(client.try_reply(), None);
        assert_eq!((named(&cluster, server, "app"), health(&cluster, server)), (None, [200, 200, 503]));
        assert!(named(&cluster, server, "default").is_some());
    }
}

#[test]
#[ignore = "long: waits for the silence and the return of servers"]
fn a_sentinel_answers_null_only_if_no_other_can_name_a_master() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    agreed(&cluster, &[0, 1, 2]);
    let answers = |cluster: &TestCluster| {
        ["app", "mymaster", "default", "unknown"]
            .map(|name| ask(cluster, 0, &format!("SENTINEL get-master-addr-by-name {name}")))
    };
    assert_eq!(answers(&cluster)[3], "(nil)");
    (1..3).for_each(|server| cluster.process(server).signal("-STOP"));
    wait_until("silent servers may have a master", || answers(&cluster) == ["(closed)"; 4]);
    assert_eq!(ask(&cluster, 0, "SENTINEL slaves unknown"), "(closed)");
    (1..3).for_each(|server| cluster.kill(server));
    wait_until("stopped servers have none", || answers(&cluster) == ["(nil)"; 4]);
    wait_until("the health check has noticed", || health(&cluster, 0)[1] == 503);
    start(&mut cluster, 1);
    wait_until("the majority is back", || health(&cluster, 0)[1] == 200);
    assert!(named(&cluster, 0, "app").is_some(), "the question waits while the server listens");
}

#[test]
#[ignore = "long: kills each server in turn"]
fn subscribers_of_a_sentinel_outlast_the_crash_of_any_other_server() {
    let mut cluster = sentinels(3, &[]);
    add_namespace(cluster.plain(0), "app");
    for victim in 0..3 {
        agreed(&cluster, &[0, 1, 2]);
        let others = all_but(3, &[victim]);
        let subscribers =
            Vec::from_iter(others.iter().map(|it| after(sentinel_port(&cluster, *it), "SUBSCRIBE x")));
        cluster.kill(victim);
        agreed(&cluster, &others);
        start(&mut cluster, victim);
        cluster.wait_until_ready();
        subscribers.into_iter().for_each(|mut it| assert_eq!(words(&it.say("PING")), "pong "));
    }
}
