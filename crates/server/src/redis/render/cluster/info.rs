//! `CLUSTER INFO`. The state is `ok` even on a server in a minority: some keys may still be available, and each request
//! reports itself if it is not.

use super::members::shown;
use crate::state::cluster::Topology;
use clockwise_core::{base::ids::MemberNumber, limits::SLOTS};
use std::collections::BTreeSet;

/// valkey-glide scans a server again if `cluster_my_epoch` has changed meanwhile, and otherwise takes all its slots as done. So the epoch
/// rises with each map, not only with each layout.
pub(super) fn text(topology: Option<&Topology>, me: Option<MemberNumber>, map_number: u64) -> String {
    let slots = if topology.is_some() { SLOTS } else { 0 };
    let epoch = topology.map_or(0, |topology| topology.layout.epoch().0 + map_number);
    let members = topology.map_or(1, |topology| shown(topology, me).len());
    let masters: BTreeSet<MemberNumber> =
        topology.iter().flat_map(|topology| topology.map.rows.iter().map(|row| row.master)).collect();
    let (state, size) = (if topology.is_some() { "ok" } else { "fail" }, masters.len());
    let my_epoch = if me.is_some() { epoch } else { 0 };
    format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{slots}\r\ncluster_slots_ok:{slots}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:{members}\r\ncluster_size:{size}\r\n\
         cluster_current_epoch:{epoch}\r\ncluster_my_epoch:{my_epoch}\r\n"
    )
}
