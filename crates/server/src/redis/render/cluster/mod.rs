//! `CLUSTER …`: the routing map in the formats that Redis Cluster clients read. All formats are made from one
//! [`Topology`], so that they agree.
//!
//! Every server is shown as a master, and none as a replica. In fact each server also holds copies of other masters'
//! slots, which Redis Cluster cannot express: there a replica has one master, and all slots of a master have the same
//! replicas. Some clients keep the first or the last role that they see for a server, some expect rows of equal length,
//! and some send a pipeline only to slots with equal rows.
//!
//! Clients see only the servers of the data centre of the server that they ask, and others that the map names because a
//! slot has no live owner there. Some clients add up the answers of all servers that they see. Servers of another data
//! centre would count the same keys once more.

mod info;
mod members;
mod nodes;
mod shards;
mod slots;

use crate::state::{Shared, cluster::Topology};
use clockwise_commands::{ClusterCommand, Failure};
use clockwise_core::{base::ids::MemberNumber, protocol::request::Rejected};
use clockwise_wire::resp::ReplyWriter;
use members::entry;

/// Writes the answer. Only the cluster port has these commands.
pub(crate) fn write(shared: &Shared, command: ClusterCommand, writer: &mut ReplyWriter<'_>) {
    let topology = shared.topology();
    match (command, topology.as_deref()) {
        (ClusterCommand::MyId, _) => writer.bulk(shared.node.to_string().as_bytes()),
        (ClusterCommand::KeySlot(slot), _) => writer.integer(i64::from(slot.number())),
        (ClusterCommand::Info, topology) => {
            writer.verbatim(info::text(topology, me(shared), shared.map_number()).as_bytes())
        }
        (ClusterCommand::Nodes, topology) => writer.verbatim(nodes::text(shared, topology).as_bytes()),
        (ClusterCommand::Slots, Some(topology)) => slots::write(shared, topology, writer),
        (ClusterCommand::Shards, Some(topology)) => shards::write(shared, topology, writer),
        // Counted by the caller.
        (ClusterCommand::CountKeysInSlot(_), _) | (_, None) => {
            writer.error(&Failure::Rejected(Rejected::NotReady).text());
        }
    }
}

fn me(shared: &Shared) -> Option<MemberNumber> {
    let topology = shared.topology()?;
    topology.layout.by_node(shared.node).map(|member| member.number)
}

/// The host and port at which clients reach a member.
pub(crate) fn address(shared: &Shared, topology: &Topology, number: MemberNumber) -> Option<(String, u16)> {
    entry(shared, topology, number).map(|entry| (entry.host, entry.port))
}

#[cfg(test)]
mod tests;
