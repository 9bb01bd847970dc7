//! Warns if the target of a transfer evicts keys, as far as the user may run `INFO`.

use crate::{Cluster, Progress};
use clockwise_admin::client::Client;
use std::collections::HashMap;

/// For each server, the keys that it had evicted when the transfer began. Empty if they are not watched.
#[derive(Debug, Default)]
pub(crate) struct EvictionWatch(HashMap<String, u64>);

impl EvictionWatch {
    pub(crate) fn begin(cluster: &Cluster, progress: &Progress) -> EvictionWatch {
        let memory = cluster.client().and_then(|mut client| info(&mut client, "memory"));
        let lacks = |line: &str| memory.as_ref().is_ok_and(|memory| memory.lines().all(|it| it != line));
        if lacks("maxmemory_policy:noeviction") {
            if cluster.namespace().is_none() {
                return EvictionWatch(evicted_keys(cluster));
            }
            // A namespace's user cannot reach the server that counts.
            if lacks("maxmemory:0") {
                progress.warn(
                    "the namespace evicts keys at its size limit, so it may not keep all that is written"
                        .to_owned(),
                );
            }
        }
        EvictionWatch::default()
    }

    pub(crate) fn end(&self, cluster: &Cluster, progress: &Progress) {
        // A server that has restarted counts from 0.
        let has_evicted =
            |(address, now): (&String, &u64)| *now > 0 && self.0.get(address).is_some_and(|it| it != now);
        if !self.0.is_empty() && evicted_keys(cluster).iter().any(has_evicted) {
            progress.warn("the cluster has evicted keys meanwhile, so it may not have all that was written: see `clockwise status`".to_owned());
        }
    }
}

fn info(client: &mut Client, section: &str) -> crate::Result<String> {
    Ok(String::from_utf8_lossy(client.call_words(&["INFO", section])?.as_bytes().unwrap_or_default())
        .into_owned())
}

fn evicted_keys(cluster: &Cluster) -> HashMap<String, u64> {
    let count = |line: &str| line.strip_prefix("evicted_keys:")?.parse().ok();
    cluster.ask_each(|client| Ok(info(client, "stats")?.lines().find_map(count).unwrap_or(0)))
}
