//! New servers that wait to be added to a cluster. A member remembers the servers that have asked it to join. A new server remembers
//! the cluster, so that `init` does not make a new one with this server.

use crate::{
    limits::{JOIN_AGAIN_MS, NEW_SERVERS},
    system::sync::Mutex,
};
use clockwise_core::{
    base::{ids::NodeId, small_map::SmallMap},
    membership::layout_log::LayoutRecord,
    placement::layout::Addresses,
};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// A new server that is silent for this long counts as gone. The margin is wide because silent seeds delay its announcements.
const FORGET_AFTER: Duration = Duration::from_millis(10 * JOIN_AGAIN_MS);

/// New servers that wait for this cluster, or the cluster for which this new server waits.
#[derive(Debug, Default)]
pub(crate) struct Joining {
    /// New servers that have announced themselves to this member: their cluster ports, and the time of their last announcement.
    waiting: Mutex<SmallMap<NodeId, (String, Instant)>>,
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

    /// The cluster port of a member of the cluster to which this server has announced itself.
    pub(crate) fn target(&self) -> Option<String> {
        self.target.lock().as_ref().map(|(_, member)| member.clone())
    }

    /// The cluster ports of the servers that wait and are not in this record, by their node ids.
    pub(crate) fn new_nodes(&self, record: Option<&LayoutRecord>) -> BTreeMap<String, String> {
        let is_new = |node| record.is_none_or(|record| record.by_node(node).is_none());
        let waiting = self.waiting.lock();
        waiting
            .iter()
            .filter(|(node, (_, since))| since.elapsed() < FORGET_AFTER && is_new(**node))
            .map(|(node, (address, _))| (node.to_string(), address.clone()))
            .collect()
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
