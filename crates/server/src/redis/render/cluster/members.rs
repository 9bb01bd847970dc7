//! The members of the cluster as clients see them.

use crate::state::{Shared, cluster::Topology};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::{Addresses, Member},
};
use std::collections::BTreeSet;

/// The members that clients of this server see.
pub(super) fn shown(topology: &Topology, me: Option<MemberNumber>) -> Vec<&Member> {
    let masters: BTreeSet<MemberNumber> = topology.map.rows.iter().map(|row| row.master).collect();
    let dc = me.and_then(|me| topology.layout.dc(me));
    let is_near = |number| dc.is_none() || topology.layout.dc(number) == dc;
    let members = topology.layout.spec().members.iter();
    members.filter(|member| is_near(member.number) || masters.contains(&member.number)).collect()
}

/// A member as it is shown to clients.
#[derive(Debug)]
pub(super) struct NodeEntry {
    pub(super) id: String,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) peer_port: u16,
}

pub(super) fn entry(shared: &Shared, topology: &Topology, number: MemberNumber) -> Option<NodeEntry> {
    let member = topology.layout.member(number)?;
    Some(entry_of(member.node.to_string(), &shared.addresses_of(member)))
}

pub(super) fn entry_of(id: String, addresses: &Addresses) -> NodeEntry {
    let (host, port) = split(&addresses.cluster);
    NodeEntry { id, host, port, peer_port: split(&addresses.peer).1 }
}

/// `host:port`, the host without the brackets of IPv6.
pub(super) fn split(address: &str) -> (String, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    (host.trim_matches(['[', ']']).to_owned(), port.parse().unwrap_or(0))
}
