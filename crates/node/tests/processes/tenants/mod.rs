//! Namespaces as operators and applications meet them: commands, logins, ports and isolation.

mod isolation;
mod local_reads;
mod logins;
mod messages;
mod notifications;
mod operating;
mod reads;
mod tracking;
mod whole;

use crate::harness::{Client, PATIENT, TestCluster, add_namespace, namespace_client};
use std::net::SocketAddr;

/// Sends each command, and compares the beginning of its reply. The form is `command => beginning; …`.
#[track_caller]
fn expect(client: &mut Client, dialogue: &str) {
    for (command, beginning) in dialogue.split("; ").map(|step| step.split_once(" => ").unwrap()) {
        let reply = client.text(command);
        assert!(reply.starts_with(beginning), "{command}: {reply}");
    }
}

/// One server with two shards, and its port for the namespace `app`, which does not exist yet.
fn one_server() -> (TestCluster, SocketAddr) {
    let mut cluster = TestCluster::planned(1, 2, &PATIENT);
    let port = cluster.ports.of(1)[0];
    cluster.start(0, &["--namespace-port", &format!("app={}", port.port())]);
    cluster.init();
    (cluster, port)
}

/// More servers than copies, with the namespace `app` and a client at each.
fn four_servers(flags: &[&str]) -> (TestCluster, [Client; 4]) {
    let cluster = TestCluster::ready_sharded(4, 2, &[&PATIENT, flags].concat());
    add_namespace(cluster.plain(0), "app");
    cluster.wait_until_all_meet();
    let clients = [0, 1, 2, 3].map(|server| namespace_client(cluster.plain(server), "app"));
    (cluster, clients)
}
