//! Clients that send bursts of writes are slowed down, and all of their writes succeed.

use crate::harness::{Cluster, RunningServer, text, wait_until};
use clockwise_core::shard::Durability;
use std::thread;

/// Sends commands in one write and expects the answer `OK` to each.
fn pipeline(server: &RunningServer, lines: &[String]) {
    let mut client = server.client();
    client.send(lines);
    for line in lines {
        assert_eq!(text(&client.reply()), "OK", "{}", &line[..20.min(line.len())]);
    }
}

#[test]
#[ignore = "long: a burst must meet the default deadline"]
fn bursts_of_large_values_and_long_pipelines_succeed() {
    let cluster = Cluster::with_default_deadline(&[2, 1, 1], |settings| {
        settings.durability = Durability::Periodic;
        settings.memory_bytes = 64 << 20;
    });
    for server in &cluster.servers {
        wait_until("it takes writes", || server.client().text("SET first 1") == "OK");
    }
    let value = "x".repeat(1_000_000);
    let large =
        |client: usize| (0..6).map(|at| format!("SET large:{client}:{at} {value}")).collect::<Vec<_>>();
    let small =
        |client: usize| (0..500).map(|at| format!("SET small:{client}:{at} {at}")).collect::<Vec<_>>();
    thread::scope(|scope| {
        for client in 0..3 {
            let (server, lines) = (&cluster.servers[0], large(client));
            scope.spawn(move || pipeline(server, &lines));
        }
        for client in 0..20 {
            let (server, lines) = (&cluster.servers[client % 2], small(client));
            scope.spawn(move || pipeline(server, &lines));
        }
    });
    let mut client = cluster.servers[2].client();
    let pairs: Vec<String> = (0..40).map(|at| format!("many:{at} {value}")).collect();
    assert_eq!(client.text(&format!("MSET {}", pairs.join(" "))), "OK");
    let names: Vec<String> = (0..40).map(|at| format!("many:{at}")).collect();
    client.send(&[format!("MGET {}", names.join(" "))]);
    let reply = client.reply();
    let values = reply.as_elements().unwrap_or_else(|| panic!("{}", text(&reply)));
    assert!(values.len() == 40 && values.iter().all(|found| found.as_bytes() == Some(value.as_bytes())));
    let shards = cluster.servers[0].handle().metrics().shards;
    let slowed: u64 = shards.iter().filter_map(|shard| shard.own.get("slowed_writes")).sum();
    assert!(slowed > 0, "writers had to wait");
}
