//! `CLUSTER INFO`. The state is `ok` even on a server in a minority: some keys may still be available, and each request
//! reports itself if it is not.

use super::members::shown;
use crate::state::cluster::Topology;
use clockwise_core::{base::ids::MemberNumber, limits::SLOTS};
use std::{collections::BTreeSet, fmt::Write};

/// valkey-glide scans a server again if `cluster_my_epoch` has changed meanwhile, and otherwise takes all its slots as done. So the epoch
/// rises with each map, not only with each layout.
pub(super) fn text(topology: Option<&Topology>, me: Option<MemberNumber>, map_number: u64) -> String {
    let slots = if topology.is_some() { SLOTS } else { 0 };
    let epoch = topology.map_or(0, |topology| topology.layout.epoch().0 + map_number);
    let members = topology.map_or(1, |topology| shown(topology, me).len());
    let masters: BTreeSet<MemberNumber> =
        topology.iter().flat_map(|topology| topology.map.rows.iter().map(|row| row.master)).collect();
    let lines = [
        ("cluster_state", if topology.is_some() { "ok".to_owned() } else { "fail".to_owned() }),
        ("cluster_slots_assigned", slots.to_string()),
        ("cluster_slots_ok", slots.to_string()),
        ("cluster_slots_pfail", "0".to_owned()),
        ("cluster_slots_fail", "0".to_owned()),
        ("cluster_known_nodes", members.to_string()),
        ("cluster_size", masters.len().to_string()),
        ("cluster_current_epoch", epoch.to_string()),
        ("cluster_my_epoch", if me.is_some() { epoch.to_string() } else { "0".to_owned() }),
    ];
    let mut text = String::new();
    for (name, value) in lines {
        write!(text, "{name}:{value}\r\n").expect("writing to a string cannot fail");
    }
    text
}
