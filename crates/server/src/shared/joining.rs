//! New servers that wait to be added to a cluster. A member remembers the servers that have asked it to join. A new server remembers
//! the cluster, so that `init` does not make a new one with this server.

use super::Shared;
use crate::{
    limits::{JOIN_AGAIN_MS, NEW_SERVERS},
    sync::Mutex,
};
use clockwise_core::{ids::NodeId, layout::Addresses};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

/// A new server that is silent for this long counts as gone. The margin is wide because silent seeds delay its announcements.
const FORGET_AFTER: Duration = Duration::from_millis(10 * JOIN_AGAIN_MS);

/// New servers that wait for this cluster, or the cluster for which this new server waits.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// New servers that have announced themselves to this member: their cluster ports, and the time of their last announcement.
    waiting: Mutex<BTreeMap<NodeId, (String, Instant)>>,
    /// The cluster for which this new server waits, and the cluster port of a member.
    target: Mutex<Option<([u8; 16], String)>>,
}

impl Joining {
    /// Records the announcement of a new server that waits to be added.
    pub(crate) fn waits(&self, node: NodeId, addresses: Addresses) {
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, (_, since)| since.elapsed() < FORGET_AFTER);
        if waiting.len() < NEW_SERVERS || waiting.contains_key(&node) {
            waiting.insert(node, (addresses.cluster, Instant::now()));
        }
    }

    /// Records the cluster to which this new server has announced itself; `None` if it found none. Returns whether that has changed.
    pub(crate) fn wants(&self, cluster: Option<([u8; 16], String)>) -> bool {
        let mut target = self.target.lock();
        let id = |target: &Option<([u8; 16], String)>| target.as_ref().map(|(id, _)| *id);
        let is_news = id(&target) != id(&cluster);
        *target = cluster;
        is_news
    }

    /// Whether this new server waits for a cluster other than `cluster`.
    pub(crate) fn wants_another(&self, cluster: &[u8; 16]) -> bool {
        self.target.lock().as_ref().is_some_and(|(target, _)| target != cluster)
    }
}

impl Shared {
    /// The cluster port of a member of the cluster for which this new server waits. `None` once it is a member.
    pub(crate) fn joins(&self) -> Option<String> {
        let target = self.joining.target.lock();
        target.as_ref().filter(|_| self.record().is_none()).map(|(_, member)| member.clone())
    }

    /// The cluster ports of new servers that wait, by their node ids.
    pub(crate) fn new_nodes(&self) -> BTreeMap<String, String> {
        let record = self.record();
        let is_new = |node| record.as_ref().is_none_or(|record| record.by_node(node).is_none());
        let waiting = self.joining.waiting.lock();
        waiting
            .iter()
            .filter(|(node, (_, since))| since.elapsed() < FORGET_AFTER && is_new(**node))
            .map(|(node, (address, _))| (node.to_string(), address.clone()))
            .collect()
    }

    /// The cluster ports of new servers that wait, in order.
    pub(crate) fn new_servers(&self) -> Vec<String> {
        Vec::from_iter(self.new_nodes().into_values().collect::<BTreeSet<_>>())
    }

    /// How this new server becomes a member. `None` if it has announced itself to no member.
    pub(crate) fn joining_advice(&self) -> Option<String> {
        let member = self.joins()?;
        let own = &self.settings.advertise.cluster;
        Some(format!(
            "this server waits to be added to a cluster: run `clockwise cluster plan --add {own} --server {member}`"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_new_servers_is_limited_and_known_ones_stay_on_it() {
        let joining = Joining::default();
        for number in 0..=NEW_SERVERS {
            joining.waits(NodeId([number as u8; 20]), Addresses::default());
        }
        joining.waits(NodeId([0; 20]), Addresses { cluster: "db1:7001".to_owned(), ..Addresses::default() });
        let waiting = joining.waiting.lock();
        assert_eq!((waiting.len(), &*waiting[&NodeId([0; 20])].0), (NEW_SERVERS, "db1:7001"));
    }

    #[test]
    fn a_server_that_waits_for_a_cluster_knows_it_from_others() {
        let joining = Joining::default();
        assert!(!joining.wants_another(&[1; 16]));
        assert!(joining.wants(Some(([1; 16], "db1:7001".to_owned()))));
        assert!(!joining.wants(Some(([1; 16], "db2:7001".to_owned()))), "another member of the same");
        assert!(joining.wants_another(&[2; 16]) && !joining.wants_another(&[1; 16]));
        assert!(joining.wants(None) && !joining.wants_another(&[2; 16]));
    }
}
