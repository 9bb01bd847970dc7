//! The Sentinel port, and what a server that is cut off does with its clients.

mod failover;
mod fitness;
mod followers;
mod port;
mod replacement;
mod replicas;
mod restarts;
mod tracking;

use crate::harness::{Client, TestCluster, text, wait_until};
use clockwise_wire::resp::Reply;
use std::net::SocketAddr;

/// The ports of a block that the first five servers leave free.
fn sentinel_port(cluster: &TestCluster, server: usize) -> SocketAddr {
    cluster.ports.of(5 + server)[0]
}

fn app_port(cluster: &TestCluster, server: usize) -> SocketAddr {
    cluster.ports.of(5 + server)[1]
}

/// Starts a server with a Sentinel port, and a port for the namespace `app`, whose alias is `mymaster`.
fn start(cluster: &mut TestCluster, server: usize) {
    let (sentinel, app) =
        (sentinel_port(cluster, server).to_string(), format!("app={}", app_port(cluster, server)));
    cluster.start(
        server,
        &["--sentinel-port", &sentinel, "--namespace-port", &app, "--sentinel-alias", "mymaster=app"],
    );
}

fn sentinels(count: usize, flags: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::planned(count, 2, flags);
    (0..count).for_each(|server| start(&mut cluster, server));
    cluster.init();
    cluster
}

/// All strings and numbers of a reply, separated by spaces.
fn words(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) | Reply::Push(items) => items.iter().map(words).collect::<Vec<_>>().join(" "),
        Reply::Map(pairs) => {
            pairs.iter().map(|(name, value)| format!("{}={} ", words(name), words(value))).collect()
        }
        Reply::Verbatim { text, .. } => String::from_utf8_lossy(text).into_owned(),
        other => text(other),
    }
}

fn ask(cluster: &TestCluster, server: usize, command: &str) -> String {
    let mut client = Client::connect(sentinel_port(cluster, server));
    client.send(&[command.to_owned()]);
    client.try_reply().map_or("(closed)".to_owned(), |reply| words(&reply))
}

fn named(cluster: &TestCluster, server: usize, name: &str) -> Option<SocketAddr> {
    ask(cluster, server, &format!("SENTINEL get-master-addr-by-name {name}")).replace(' ', ":").parse().ok()
}

/// Waits until these servers all name the same one of them for `app`.
fn agreed(cluster: &TestCluster, servers: &[usize]) -> usize {
    let mut master = None;
    wait_until("the Sentinels agree", || {
        let answers: Vec<_> = servers.iter().map(|server| named(cluster, *server, "app")).collect();
        master = servers
            .iter()
            .copied()
            .find(|it| answers.iter().all(|answer| *answer == Some(app_port(cluster, *it))));
        master.is_some()
    });
    master.unwrap()
}
