//! Finds out when no stand-in took a write. The reply to `SET` does not say who acknowledged it, but a stand-in keeps a
//! hint, and servers count their hints.

use super::world::World;
use crate::chaos::sum;
use clockwise_admin::client::Client;
use serde_json::Value;
use std::{collections::BTreeMap, ops::Range, thread::sleep, time::Duration};

/// Copies of every key. A cluster with no more servers has no stand-ins.
const COPIES: usize = 3;
const PERIOD: Duration = Duration::from_millis(600);
/// How old the counts of a server may be. It publishes them once a second.
const AGE: Duration = Duration::from_millis(1_500);

/// Watches the servers until the run is over. Returns the times in which none held or delivered a hint.
pub fn watch(world: &World) -> Vec<Range<Duration>> {
    let mut clients = BTreeMap::new();
    let mut times: Vec<Range<Duration>> = Vec::new();
    let mut before = None;
    while !world.is_over() {
        let (asked, servers) = (world.now(), world.present());
        let (counts, age) = match servers.len() > COPIES {
            true => (servers.iter().map(|server| delivered(world, &mut clients, *server)).collect(), AGE),
            false => (Some(Vec::new()), Duration::ZERO),
        };
        match times.last_mut() {
            Some(time) if counts.is_some() && counts == before => time.end = asked.saturating_sub(age),
            _ => times.push(world.now()..Duration::ZERO),
        }
        before = counts;
        sleep(PERIOD);
    }
    times.retain(|time| !time.is_empty());
    times
}

/// How many hints a server has delivered, if it holds none. A restart breaks the connection, and so gives `None` once.
fn delivered(world: &World, clients: &mut BTreeMap<usize, Client>, server: usize) -> Option<u64> {
    let connect = || Client::connect(&world.cluster[server].to_string(), None, Duration::from_secs(1)).ok();
    let mut client = clients.remove(&server).or_else(connect)?;
    let status: Value = client.json(&[b"CW.STATUS"]).ok()?;
    clients.insert(server, client);
    (sum(&status, "hints") == 0).then(|| sum(&status, "hints_delivered"))
}
