//! Cluster clients whose routing map lacks a server that has joined or come back.

use crate::{
    growing::three_of_four,
    harness::{Client, Cluster, text, wait_until},
};
use clockwise_core::{base::ids::Epoch, placement::layout::Layout, records::slot::Slot};
use clockwise_wire::resp::Reply;
use std::collections::BTreeSet;

const KEYS: usize = 1_200;

fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|key| format!("key:{key}"))
}

fn is_error(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(_))
}

fn fill(cluster: &Cluster) {
    let pairs: Vec<String> = keys().map(|key| format!("{key} x")).collect();
    assert_eq!(cluster.servers[0].plain_client().text(&format!("MSET {}", pairs.join(" "))), "OK");
}

/// A new connection of a library. Most libraries name themselves.
fn connect(cluster: &Cluster, server: usize, library: Option<&str>) -> Client {
    let mut client = cluster.servers[server].client();
    let line = library.map_or("PING".to_owned(), |library| format!("CLIENT SETINFO LIB-NAME {library}"));
    assert!(!is_error(&client.say(&line)));
    client
}

/// The keys that the present map sends to a server, fetched on a connection of its own.
fn keys_of(cluster: &Cluster, server: usize) -> Vec<String> {
    let (map, node) = (cluster.servers[server].client().say("CLUSTER SLOTS"), cluster.servers[server].node);
    let rows = map.as_elements().unwrap().iter().filter(|row| text(row).contains(&node.to_string()));
    let edge = |row: &Reply, at: usize| text(&row.as_elements().unwrap()[at]).parse::<u16>().unwrap();
    let ranges: Vec<_> = rows.map(|row| edge(row, 0)..=edge(row, 1)).collect();
    keys()
        .filter(|key| ranges.iter().any(|range| range.contains(&Slot::of(key.as_bytes()).number())))
        .collect()
}

/// Waits until the maps of these servers name them and no others.
fn wait_for_map(cluster: &Cluster, servers: &[usize]) {
    wait_until("the maps name the running servers", || {
        servers.iter().all(|asked| {
            let map = cluster.servers[*asked].client().text("CLUSTER SLOTS");
            let mut all = cluster.servers.iter().enumerate();
            all.all(|(at, server)| map.contains(&server.node.to_string()) == servers.contains(&at))
        })
    });
}

/// A filled cluster whose third server is down.
fn with_one_down() -> Cluster {
    let mut cluster = Cluster::with_default_deadline(&[1, 2, 1], |_| {});
    wait_for_map(&cluster, &[0, 1, 2]);
    fill(&cluster);
    cluster.servers[2].stop();
    wait_for_map(&cluster, &[0, 1]);
    cluster
}

fn bring_back(cluster: &mut Cluster) {
    cluster.servers[2].start();
    wait_for_map(cluster, &[0, 1, 2]);
}

fn list(reply: &Reply) -> Vec<String> {
    reply.as_elements().unwrap_or_else(|| panic!("{reply:?}")).iter().map(text).collect()
}

fn listed(clients: &mut [Client]) -> Vec<String> {
    clients.iter_mut().flat_map(|client| list(&client.say("KEYS *"))).collect()
}

fn scanned(client: &mut Client) -> Vec<String> {
    crate::keys::scan(std::slice::from_mut(client), "COUNT 200")
}

fn distinct(found: impl IntoIterator<Item = String>) -> usize {
    found.into_iter().collect::<BTreeSet<_>>().len()
}

/// These connections, which leave out a server, list and delete all keys, and are refused a count.
fn assert_nothing_is_missed(cluster: &Cluster, clients: &mut [Client], newcomer: usize) {
    assert_eq!(distinct(listed(clients)), KEYS);
    assert_eq!(distinct(clients.iter_mut().flat_map(scanned)), KEYS);
    let counts: Vec<String> = clients.iter_mut().map(|client| client.text("DBSIZE")).collect();
    assert!(counts.iter().any(|count| count.starts_with("CLUSTERDOWN a server has joined")), "{counts:?}");
    assert!(clients.iter_mut().all(|client| !is_error(&client.say("DBSIZE"))), "only once");
    clients.iter_mut().for_each(|client| assert_eq!(client.text("FLUSHALL"), "OK"));
    let mut plain = cluster.servers[0].plain_client();
    assert_eq!(plain.text("KEYS *"), "");
    let key = &keys_of(cluster, newcomer)[0];
    assert_eq!(plain.text(&format!("SET {key} x")), "OK");
    assert!(clients.iter_mut().any(|client| client.text("RANDOMKEY") == *key));
}

#[test]
#[ignore = "long: waits for gossip about a stopped server"]
fn connections_from_before_a_return_miss_no_key() {
    let mut cluster = with_one_down();
    let mut clients = [0, 1].map(|server| connect(&cluster, server, None));
    bring_back(&mut cluster);
    let mut fresh = [0, 1, 2].map(|server| connect(&cluster, server, None));
    assert_eq!(listed(&mut fresh).len(), KEYS, "a new client gets each key once");
    assert!(fresh.iter_mut().all(|client| !is_error(&client.say("DBSIZE"))));
    assert_nothing_is_missed(&cluster, &mut clients, 2);
}

#[test]
#[ignore = "long: waits for a join"]
fn connections_from_before_a_join_miss_no_key() {
    let (cluster, all) = three_of_four();
    wait_for_map(&cluster, &[0, 1, 2]);
    fill(&cluster);
    let mut clients = [0, 1, 2].map(|server| connect(&cluster, server, Some("ioredis")));
    cluster.servers[0].handle().change_layout(Epoch(1), &Layout::new(all).unwrap()).unwrap();
    wait_until("the change is complete", || {
        cluster.servers.iter().all(|server| server.handle().layout().is_some_and(|it| it.epoch() == Epoch(4)))
    });
    wait_for_map(&cluster, &[0, 1, 2, 3]);
    assert_nothing_is_missed(&cluster, &mut clients, 3);
}

#[test]
#[ignore = "long: waits for gossip about a stopped server"]
fn new_connections_of_a_library_with_an_old_map_miss_no_key() {
    let mut cluster = with_one_down();
    for library in ["jedis", "redis-py"] {
        assert!(!is_error(&connect(&cluster, 1, Some(library)).say("CLUSTER SLOTS")));
    }
    bring_back(&mut cluster);
    // This library fetches the map after the error. Then it gets each key once.
    let mut python = connect(&cluster, 1, Some("redis-py"));
    wait_until("the list is refused", || python.text("KEYS *").starts_with("CLUSTERDOWN"));
    let mut clients =
        [connect(&cluster, 0, Some("redis-py")), python, connect(&cluster, 2, Some("redis-py"))];
    assert_eq!(listed(&mut clients).len(), KEYS);
    assert_nothing_is_missed(&cluster, &mut [0, 1].map(|server| connect(&cluster, server, Some("jedis"))), 2);
}

#[test]
#[ignore = "long: waits for gossip about a stopped server"]
fn only_clients_that_follow_an_old_map_are_redirected() {
    let mut cluster = with_one_down();
    let before = [0, 1].map(|server| keys_of(&cluster, server));
    let mut refreshed = [0, 1].map(|server| connect(&cluster, server, None));
    let library = Some("node-redis");
    assert!([0, 1].iter().all(|server| !is_error(&connect(&cluster, *server, library).say("CLUSTER SLOTS"))));
    bring_back(&mut cluster);
    let moved = |client: &mut Client, keys: &[String]| {
        keys.iter().filter(|key| client.text(&format!("GET {key}")).starts_with("MOVED")).count()
    };
    let all: Vec<String> = keys().take(300).collect();
    let mut redirects = 0;
    for server in [0, 1] {
        redirects += moved(&mut connect(&cluster, server, library), &before[server]);
        assert_eq!(moved(&mut connect(&cluster, server, library), &all), 0, "a client without a map");
        for plain in [None, Some("phpredis")] {
            assert_eq!(
                moved(&mut connect(&cluster, server, plain), &before[server]),
                0,
                "whatever its keys are"
            );
        }
        assert_eq!(moved(&mut refreshed[server], &keys_of(&cluster, server)), 0, "with the new map");
        let mut pipeline = connect(&cluster, server, library);
        let gets: Vec<String> = before[server][..100].iter().map(|key| format!("GET {key}")).collect();
        pipeline.send(&gets);
        assert!(gets.iter().all(|_| text(&pipeline.reply()) == "x"), "a pipeline is served");
    }
    // redis-py fetches the whole map after five.
    assert!(redirects >= 5, "{redirects}");
    let mut clients = Vec::from(refreshed);
    clients.push(connect(&cluster, 2, None));
    assert_eq!(listed(&mut clients).len(), KEYS, "their keys have shown that they know all servers");
}
