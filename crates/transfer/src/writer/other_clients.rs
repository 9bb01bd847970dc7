//! Notices when conditional writes may have overwritten or hidden a client's write that had not reached the owners.
//!
//! An overwritten value leaves no trace in its key. So the evidence is a server that has counted more writes than the transfer has sent it.

use super::commands::WriteCondition;
use crate::{
    Cluster, Error, Progress, ReplyError, Result, cluster::WriteCounts, reader::hints::await_delivery,
};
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
/// The least time between two polls while strings are written as plain values.
const POLL: Duration = Duration::from_secs(1);

/// What one server has counted since its start.
#[derive(Default, Debug)]
struct ServerCounts {
    node: String,
    uptime: Duration,
    writes: WriteCounts,
    delivered_hints: u64,
    /// It holds hints, or gossip says that another live server does.
    knows_hints: bool,
    /// Hints for a member that stays down do not count: every majority has those writes.
    may_hold_unseen_writes: bool,
    down_members: usize,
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
        let down_members = members.len() - live().count();
        Ok(ServerCounts {
            may_hold_unseen_writes: hints
                .iter()
                .any(|held| held.hints > 0 && live().any(|it| it.member == held.member)),
            down_members,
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
    /// A majority of the owners may have lacked an acknowledged write.
    has_late_writes: bool,
    /// Two servers that are cut off together acknowledge writes, which nobody else can count.
    may_be_split: bool,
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
            found.may_be_split |= now.down_members > 1;
            found.has_late_writes |= now.may_hold_unseen_writes
                || now.knows_hints && earlier.is_none_or(|it| it.live_nodes != now.live_nodes);
            let earlier = if is_new { Some(&zero) } else { earlier };
            let Some(earlier) = earlier else { continue };
            let mut explained = earlier.writes;
            for (address, writes) in sent {
                if after.get(address).or(before.get(address)).is_none_or(|it| it.node == now.node) {
                    explained += *writes;
                }
            }
            found.has_writes |= now.writes.all > explained.all;
            found.has_causal_writes |= now.writes.causal > explained.causal;
            found.has_hints |= now.delivered_hints > earlier.delivered_hints;
            found.has_late_writes |= now.delivered_hints > earlier.delivered_hints;
        }
        // Gossip does not tell whom the hints of a server are for.
        found.has_late_writes |=
            found.is_partial && found.has_hints && after.values().all(|it| it.down_members == 0);
        found
    }
}

/// How missing strings are written.
#[derive(Clone, Copy, Debug)]
enum StringForm {
    Decided,
    /// They would win over a client's earlier `SET` that only stand-ins have, so the servers are polled.
    Plain {
        poll_at: Instant,
    },
    /// As decided values for this reason, of which the next string warns.
    NotPlain(&'static str),
}

/// Only for the sharded keyspace. In a namespace, a majority of the owners decides every write.
#[derive(Debug)]
pub(super) struct OtherClients {
    cluster: Cluster,
    progress: Progress,
    is_rmw_available: bool,
    before: CountsByAddress,
    began: Instant,
    sent: HashMap<String, WriteCounts>,
    strings: StringForm,
    has_plain_strings: bool,
}

/// Whether any server tells another value of a setting than this one.
fn differs(cluster: &Cluster, setting: &str, value: &str) -> bool {
    let answers = cluster.ask_each(|client| client.call_words(&["CONFIG", "GET", setting]));
    answers
        .values()
        .filter_map(|it| it.field(setting.as_bytes()).and_then(Reply::as_bytes))
        .any(|it| it != value.as_bytes())
}

impl OtherClients {
    /// Also waits until the owners have the earlier writes.
    pub(super) fn watch(cluster: &Cluster, progress: &Progress) -> OtherClients {
        cluster.take_sent_writes();
        let (before, began) = (cluster.ask_each(ServerCounts::ask), Instant::now());
        await_delivery(cluster, progress);
        let is_rmw_available = differs(cluster, "cw-rmw", "linearizable");
        if is_rmw_available {
            progress.warn_once("with rmw = available, one owner alone checks that a key is missing, so a write that has not reached it can be overwritten".to_owned());
        }
        OtherClients {
            cluster: cluster.clone(),
            progress: progress.clone(),
            is_rmw_available,
            before,
            began,
            sent: HashMap::new(),
            strings: StringForm::Decided,
            has_plain_strings: false,
        }
    }

    /// Makes strings as easy to delete as those of `SET`, as long as that is no danger to the writes of clients.
    pub(super) fn with_plain_strings(self) -> OtherClients {
        // With other settings, what `DEL` needs does not depend on the value.
        let strings = if self.is_rmw_available || differs(&self.cluster, "cw-write-level", "quorum") {
            StringForm::Decided
        } else if self.before.is_empty() && self.cluster.map().servers().len() != 1 {
            StringForm::NotPlain("this user may not run CW.STATUS")
        } else if self.progress.may_lack_writes() {
            StringForm::NotPlain("stand-ins may hold writes of clients")
        } else {
            StringForm::Plain { poll_at: Instant::now() }
        };
        OtherClients { strings, ..self }
    }

    /// The condition for a string that is about to be sent.
    pub(super) fn next_string(&mut self) -> WriteCondition {
        match self.strings {
            StringForm::Plain { .. } => {
                self.has_plain_strings = true;
                return WriteCondition::IfMissingAsPlain;
            }
            StringForm::NotPlain(why) => {
                self.progress.warn(format!("{why}, so deleting a restored string may need a majority of its owners. A restore with --merge, while no client writes, avoids that"));
                self.strings = StringForm::Decided;
            }
            StringForm::Decided => {}
        }
        WriteCondition::IfMissing
    }

    /// Whether this error is an older server's refusal of a plain string, which another attempt will not get.
    pub(super) fn falls_back_after(&mut self, error: &Error) -> bool {
        let is_older =
            matches!(self.strings, StringForm::Plain { .. }) && error.is(ReplyError::UnknownArguments);
        if is_older {
            self.strings = StringForm::NotPlain("a server runs a release before 0.6");
        }
        is_older
    }

    fn has_stand_ins(&self) -> bool {
        self.before.values().any(|it| it.has_stand_ins)
    }

    /// Whether it is time for a [look](OtherClients::look).
    pub(super) fn is_due(&self) -> bool {
        matches!(self.strings, StringForm::Plain { poll_at } if Instant::now() >= poll_at)
            && self.has_stand_ins()
    }

    /// Ends plain strings if they have become a danger. All writes must be acknowledged.
    pub(super) fn look(&mut self) {
        let began = Instant::now();
        let found = self.poll();
        self.strings = if found.may_be_split || found.has_writes && found.has_late_writes {
            StringForm::NotPlain("stand-ins may hold writes of clients")
        } else {
            // A server that hangs must not take most of the time.
            StringForm::Plain { poll_at: Instant::now() + POLL.max(4 * began.elapsed()) }
        };
    }

    fn count_sent(&mut self) {
        for (address, writes) in self.cluster.take_sent_writes() {
            *self.sent.entry(address).or_default() += writes;
        }
    }

    fn poll(&mut self) -> ClientActivity {
        self.count_sent();
        let elapsed = self.began.elapsed();
        ClientActivity::between(&self.before, &self.cluster.ask_all(ServerCounts::ask), &self.sent, elapsed)
    }

    /// Whether a client's write may be overwritten or hidden. A warning then says why. All writes must be acknowledged.
    pub(super) fn may_have_lost_writes(&mut self) -> bool {
        self.count_sent();
        let progress = self.progress.clone();
        // A decided value loses to a plain write that arrives late, and can hide only a causal one.
        let risks_any_write = self.is_rmw_available || self.sent.values().any(|it| it.causal > 0);
        if risks_any_write && progress.may_lack_writes() {
            progress.warn("earlier writes that only stand-ins held may be overwritten or hidden".to_owned());
            return true;
        }
        if !self.is_rmw_available && !self.has_stand_ins() {
            return false;
        }
        let found = self.poll();
        let may_hide = found.has_causal_writes || risks_any_write && found.has_writes;
        let may_replace = self.has_plain_strings && found.has_writes;
        if may_hide && self.is_rmw_available {
            progress.warn("other clients wrote meanwhile, and with rmw = available their writes to the copied keys may be overwritten".to_owned());
            return true;
        }
        if may_hide || may_replace {
            thread::sleep(PUBLICATION);
            let later = self.poll();
            if may_replace && (found.has_late_writes || later.has_late_writes) {
                progress.warn("other clients wrote while stand-ins held writes, so a restored value may have replaced or hidden a newer one".to_owned());
                return true;
            }
            if may_hide && (found.has_hints || later.has_hints) {
                progress.warn("other clients wrote while stand-ins held writes, so a copied value may hide a newer one: CW.GET shows both".to_owned());
                return true;
            }
        }
        let is_at_risk =
            risks_any_write && found.has_hints || self.has_plain_strings && found.has_late_writes;
        if found.is_partial && (self.is_rmw_available || is_at_risk)
            || self.has_plain_strings && found.may_be_split
        {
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
    fn only_hints_for_a_server_that_may_have_voted_are_late_writes() {
        let is_late = |change: fn(&mut ServerCounts)| {
            let mut after = poll(&[("a", 0)], 60);
            after.values_mut().for_each(change);
            ClientActivity::between(&poll(&[("a", 0)], 50), &after, &HashMap::new(), Duration::ZERO)
                .has_late_writes
        };
        assert!(!is_late(|it| it.knows_hints = true));
        assert!(is_late(|it| it.may_hold_unseen_writes = true));
        assert!(is_late(|it| it.delivered_hints = 1));
        assert!(is_late(|it| (it.knows_hints, it.live_nodes) = (true, Vec::new())));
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
