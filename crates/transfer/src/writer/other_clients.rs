//! Notices when conditional writes may have overwritten or hidden a client's write that had not reached the owners.
//!
//! An overwritten value leaves no trace in its key. So the evidence is a server that has counted more writes than the transfer has sent it.

use crate::{Cluster, Progress, Result, cluster::WriteCounts, reader::hints::await_delivery};
use clockwise_admin::{
    client::Client,
    view::{MetricGroup, StatusView},
};
use clockwise_commands::Metric;
use clockwise_wire::resp::Reply;
use std::{
    collections::HashMap,
    thread,
    time::{Duration, Instant},
};

/// Servers count their hints once a second.
const PUBLICATION: Duration = Duration::from_millis(1_200);

/// What one server has counted since its start.
#[derive(Default, Debug)]
struct ServerCounts {
    node: String,
    uptime: Duration,
    writes: WriteCounts,
    delivered_hints: u64,
    /// It holds hints, or gossip says that another live server does.
    knows_hints: bool,
    has_stand_ins: bool,
    live_nodes: Vec<String>,
}

impl ServerCounts {
    fn ask(client: &mut Client) -> Result<ServerCounts> {
        let StatusView { identity, uptime_ms, replicas, members, hints, metrics, .. } = client.status()?;
        let calls = |metric: &Metric| {
            let counts = metrics.commands.iter().find(|it| it.command == metric.label());
            counts.map_or(0, |it| it.done + it.rejected + it.unknown)
        };
        let causal = calls(&Metric::CwSet);
        let live = || members.iter().filter(|it| it.live);
        Ok(ServerCounts {
            node: identity.node,
            uptime: Duration::from_millis(uptime_ms),
            writes: WriteCounts {
                all: Metric::ALL.iter().filter(|it| it.is_write()).map(calls).sum(),
                causal,
            },
            delivered_hints: metrics.total(MetricGroup::Own, "hints_delivered"),
            knows_hints: hints.iter().any(|it| it.hints > 0)
                || live().filter_map(|it| it.gossip.as_ref()?.hints).any(|count| count > 0),
            has_stand_ins: members.len() > usize::from(replicas),
            live_nodes: live().map(|it| it.node.clone()).collect(),
        })
    }
}

/// By address. A server may have several.
type CountsByAddress = HashMap<String, ServerCounts>;

/// What has happened between two polls.
#[derive(Default)]
struct ClientActivity {
    has_writes: bool,
    has_causal_writes: bool,
    has_hints: bool,
    /// The counters of a server are not known for the whole time.
    is_partial: bool,
}

impl ClientActivity {
    fn between(
        before: &CountsByAddress,
        after: &CountsByAddress,
        sent: &HashMap<String, WriteCounts>,
        elapsed: Duration,
    ) -> ClientActivity {
        let mut live = before.values().chain(after.values()).flat_map(|it| &it.live_nodes);
        let is_partial = live.any(|node| after.values().all(|it| it.node != *node));
        let (mut found, zero) =
            (ClientActivity { is_partial, ..Default::default() }, ServerCounts::default());
        for now in after.values() {
            let (earlier, is_new) = (before.values().find(|it| it.node == now.node), now.uptime < elapsed);
            // It has restarted, or has run without being asked.
            found.is_partial |= earlier.is_some() == is_new;
            found.has_hints |= now.knows_hints;
            let Some(earlier) = is_new.then_some(&zero).or(earlier) else { continue };
            let mut explained = earlier.writes;
            for (address, writes) in sent {
                if after.get(address).or(before.get(address)).is_none_or(|it| it.node == now.node) {
                    explained += *writes;
                }
            }
            found.has_writes |= now.writes.all > explained.all;
            found.has_causal_writes |= now.writes.causal > explained.causal;
            found.has_hints |= now.delivered_hints > earlier.delivered_hints;
        }
        found
    }
}

/// Only for the sharded keyspace. In a namespace, a majority of the owners decides every write.
#[derive(Debug)]
pub(super) struct OtherClients {
    is_rmw_available: bool,
    before: CountsByAddress,
    began: Instant,
}

impl OtherClients {
    /// Also waits until the owners have the earlier writes.
    pub(super) fn watch(cluster: &Cluster, progress: &Progress) -> OtherClients {
        cluster.take_sent_writes();
        let (before, began) = (cluster.ask_each(ServerCounts::ask), Instant::now());
        await_delivery(cluster, progress);
        let is_rmw_available = cluster
            .ask_each(|client| client.call_words(&["CONFIG", "GET", "cw-rmw"]))
            .values()
            .any(|it| it.field(b"cw-rmw").and_then(Reply::as_bytes) == Some(&b"available"[..]));
        if is_rmw_available {
            progress.warn_once("with rmw = available, one owner alone checks that a key is missing, so a write that has not reached it can be overwritten".to_owned());
        }
        OtherClients { is_rmw_available, before, began }
    }

    /// Whether a client's write may be overwritten or hidden. A warning then says why. All writes must be acknowledged.
    pub(super) fn may_have_lost_writes(&self, cluster: &Cluster, progress: &Progress) -> bool {
        let sent = cluster.take_sent_writes();
        // A decided value loses to a plain write that arrives late, and can hide only a causal one.
        let risks_any_write = self.is_rmw_available || sent.values().any(|it| it.causal > 0);
        if risks_any_write && progress.may_lack_writes() {
            progress.warn("earlier writes that only stand-ins held may be overwritten or hidden".to_owned());
            return true;
        }
        if !self.is_rmw_available && !self.before.values().any(|it| it.has_stand_ins) {
            return false;
        }
        let poll = || {
            let elapsed = self.began.elapsed();
            ClientActivity::between(&self.before, &cluster.ask_all(ServerCounts::ask), &sent, elapsed)
        };
        let found = poll();
        if found.has_causal_writes || risks_any_write && found.has_writes {
            if self.is_rmw_available {
                progress.warn("other clients wrote meanwhile, and with rmw = available their writes to the copied keys may be overwritten".to_owned());
                return true;
            }
            let has_new_hints = || {
                thread::sleep(PUBLICATION);
                poll().has_hints
            };
            if found.has_hints || has_new_hints() {
                progress.warn("other clients wrote while stand-ins held writes, so a copied value may hide a newer one: CW.GET shows both".to_owned());
                return true;
            }
        }
        if found.is_partial && (self.is_rmw_available || risks_any_write && found.has_hints) {
            progress.warn("a server has restarted or could not be asked, so the writes of its clients may be overwritten or hidden unnoticed".to_owned());
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first letter of an address is its node.
    fn poll(servers: &[(&str, u64)], uptime_s: u64) -> CountsByAddress {
        let counts = |node: &str, all| ServerCounts {
            node: node.to_owned(),
            uptime: Duration::from_secs(uptime_s),
            writes: WriteCounts { all, causal: 0 },
            live_nodes: vec![node.to_owned()],
            ..ServerCounts::default()
        };
        servers.iter().map(|&(address, all)| (address.to_owned(), counts(&address[..1], all))).collect()
    }

    #[test]
    fn each_server_is_compared_with_what_was_sent_to_it() {
        let before = poll(&[("a1", 100), ("a2", 100), ("b", 0)], 50);
        let sent =
            HashMap::from(["a1", "a2", "b"].map(|it| (it.to_owned(), WriteCounts { all: 5, causal: 0 })));
        let judged = |after: &[(&str, u64)], uptime_s| {
            let found =
                ClientActivity::between(&before, &poll(after, uptime_s), &sent, Duration::from_secs(10));
            (found.has_writes, found.is_partial)
        };
        assert_eq!(judged(&[("a1", 110), ("a2", 110), ("b", 5)], 60), (false, false));
        assert_eq!(judged(&[("a1", 110), ("b", 6)], 60), (true, false));
        assert_eq!(judged(&[("a1", 110)], 60), (false, true), "b is down");
        assert_eq!(judged(&[("a1", 111)], 60), (true, true));
        assert_eq!(judged(&[("a1", 11), ("b", 0)], 3), (true, true), "both have restarted");
        assert_eq!(judged(&[("a1", 110), ("b", 5), ("c", 70)], 60), (false, true), "c was not asked before");
    }
}
