//! What the status of a server says about its repairs.

use super::TestCluster;
use clockwise_admin::client::Client;
use serde_json::Value;
use std::time::{Duration, Instant};

/// The sum of a number over the shards of a server.
pub fn sum(status: &Value, name: &str) -> u64 {
    let shards = status["metrics"]["shards"].as_array().map_or(&[][..], |shards| shards);
    shards.iter().filter_map(|shard| shard[name].as_u64()).sum()
}

/// One of the metrics of anti-entropy, for each shard.
fn exchange<'a>(status: &'a Value, name: &'a str) -> impl Iterator<Item = u64> + 'a {
    let shards = status["metrics"]["shards"].as_array().map_or(&[][..], |shards| shards);
    let numbers = shards.iter().filter_map(|shard| shard["exchange"].as_array()).flatten();
    numbers.filter(move |pair| pair[0] == name).filter_map(|pair| pair[1].as_u64())
}

/// What a server still has to repair, or that it has not compared all slots since an instant. `None` if it is done.
pub fn unsettled(cluster: &TestCluster, server: usize, since: Instant) -> Option<String> {
    let address = cluster.cluster(server).to_string();
    let status: Result<Value, _> = Client::connect(&address, None, Duration::from_secs(2))
        .and_then(|mut client| client.json(&[b"CW.STATUS"]));
    let since_ms = since.elapsed().as_millis() as u64;
    let status = match status {
        Ok(status) => status,
        Err(error) => return Some(format!("server {server}: {error}")),
    };
    let hints = sum(&status, "hints");
    let doubts: u64 = exchange(&status, "slots_in_doubt").sum();
    let age_ms = exchange(&status, "round_age_ms").max()?;
    (hints > 0 || doubts > 0 || age_ms > since_ms).then(|| {
        format!("server {server} holds {hints} hints, has {doubts} slots in doubt, compared {age_ms} ms ago")
    })
}
