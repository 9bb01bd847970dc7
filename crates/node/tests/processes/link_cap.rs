//! Links between servers with different numbers of shards. If there are more pairs of shards than a server may have
//! links, each shard has one link to each server, and messages cross to their shard.

use super::harness::{TestCluster, Writers, eventually, skipped};
use std::{collections::BTreeSet, fs, path::Path, time::Duration};

/// The number of connections to and from peers that a process has, as the kernel counts them.
fn peer_sockets(cluster: &TestCluster, server: usize) -> usize {
    let held: BTreeSet<String> = fs::read_dir(format!("/proc/{}/fd", cluster.process(server).pid()))
        .unwrap()
        .filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
        .filter_map(|link| Some(link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.to_owned()))
        .collect();
    let peers: Vec<u16> = (0..cluster.servers.len()).map(|server| cluster.peer(server).port()).collect();
    let port = |field: &str| u16::from_str_radix(field.rsplit(':').next().unwrap(), 16).unwrap();
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().skip(1).map(|row| row.split_whitespace().collect::<Vec<_>>());
    let established = rows.filter(|row| row[3] == "01" && held.contains(row[9]));
    established.filter(|row| peers.contains(&port(row[1])) || peers.contains(&port(row[2]))).count()
}

/// Waits until a server has this many links and nothing else. Two servers that dial each other at once have one link
/// too many until they have closed the older one.
fn has_links(cluster: &TestCluster, server: usize, links: usize) {
    eventually(&format!("{links} links of server {server}"), Duration::from_secs(20), || {
        peer_sockets(cluster, server) == links
    });
}

/// Starts a stopped server with this many shards, and waits until it has this many links.
fn restart(cluster: &mut TestCluster, server: usize, shards: &str, links: usize) {
    cluster.start(server, &["--shards", shards]);
    cluster.wait_until_it_answers(server);
    has_links(cluster, server, links);
    cluster.wait_until_ready();
    cluster.wait_until_all_meet();
    cluster.serves();
    let wanted = || cluster.metric(server, "clockwise_links_wanted{") as u64;
    eventually("it says so itself", Duration::from_secs(5), || wanted() == links as u64);
    has_links(cluster, server, links);
}

#[test]
#[ignore = "long: six servers with up to seven shards"]
fn shards_are_linked_to_servers_if_there_would_be_too_many_links_between_shards() {
    if !Path::new("/proc/net/tcp").exists() {
        return skipped("link cap", "only Linux tells which sockets a process holds");
    }
    let mut cluster = TestCluster::ready_sharded(6, 3, &[]);
    let crossed =
        |cluster: &TestCluster, server| cluster.metric(server, "clockwise_messages_crossed_total{") as u64;
    has_links(&cluster, 0, 15);
    assert_eq!((0..6).map(|server| crossed(&cluster, server)).sum::<u64>(), 0);
    let servers: Vec<_> = (0..6).map(|server| cluster.cluster(server)).collect();
    // At full speed they would slow each step down, and write so much meanwhile that reading it back takes minutes.
    let writers = Writers::resting("cap", 6, &servers, Duration::from_millis(200));
    writers.wait_for(500);
    // 15 pairs of shards share a cell: 75 links to five peers would be too many.
    cluster.stop(0);
    restart(&mut cluster, 0, "5", 25);
    writers.wait_for(500);
    assert!(crossed(&cluster, 0) > 0 && crossed(&cluster, 1) > 0, "answers cross as well as questions");
    assert_eq!(cluster.metric(1, "clockwise_links_wanted{") as u64, 4 * 3 + 5);
    // 12 pairs: 60 links are within the limit.
    cluster.kill(0);
    restart(&mut cluster, 0, "4", 60);
    writers.wait_for(500);
    assert_eq!(crossed(&cluster, 0), 0, "every message takes the link of its shard");
    // 16 pairs again.
    cluster.kill(0);
    restart(&mut cluster, 0, "7", 35);
    writers.wait_for(500);
    assert!(crossed(&cluster, 0) > 0);
    let told = writers.finish();
    for server in 0..6 {
        let mut pipe = cluster.pipe(server);
        for client in &told {
            client.check(&mut pipe).unwrap_or_else(|why| panic!("server {server}: {why}"));
        }
    }
    (0..6).for_each(|server| cluster.stop(server));
}

#[test]
#[ignore = "long: runs servers for ten seconds or more"]
fn with_few_servers_shards_are_linked_to_shards() {
    if !Path::new("/proc/net/tcp").exists() {
        return skipped("few links", "only Linux tells which sockets a process holds");
    }
    let mut cluster = TestCluster::ready_sharded(3, 8, &[]);
    cluster.serves();
    has_links(&cluster, 0, 16);
    cluster.stop(0);
    restart(&mut cluster, 0, "5", 32);
    cluster.kill(1);
    restart(&mut cluster, 1, "1", 5 + 8);
    (0..3).for_each(|server| cluster.stop(server));
}
