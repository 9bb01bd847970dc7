//! Compares a list of servers with their cluster, for tools that declare the servers and run at every deployment.
//!
//! A step only ever adds servers. A member that is missing from the list may be down, and removing it is the operator's decision.

use crate::{
    Credentials,
    contacts::Contact,
    error::{Result, bail, ensure},
    hex::hex,
    members::Members,
    names::listed,
};
use clockwise_core::base::ids::{Epoch, NodeId};

/// What to do next, so that all servers of a list become members.
pub enum GrowStep {
    /// Run `init` with the remaining contacts: there is no cluster, or its `init` was interrupted.
    Create,
    /// Wait for the change that is under way.
    Await(Members),
    /// Add these servers.
    Add(Members, Vec<String>),
    /// All servers are members of one cluster.
    Done {
        /// The id of the cluster.
        cluster: String,
        /// Its other members, each with its address.
        left_out: Vec<String>,
    },
}

/// Finds the next step. For an interrupted `init`, removes the contacts that were no part of it.
pub fn next_step(contacts: &mut Vec<Contact>, credentials: &Credentials) -> Result<GrowStep> {
    let in_cluster = contacts.iter().filter(|contact| contact.identified.cluster.is_some());
    let Some(newest) = in_cluster.max_by_key(|contact| contact.identified.epoch) else {
        check_not_missed(contacts)?;
        return Ok(GrowStep::Create);
    };
    let mut members = Members::of(&newest.server, credentials.clone())?;
    members.refresh();
    let (record, cluster) = (&members.record, hex(&members.record.layout().spec().cluster));
    let is_member = |contact: &Contact| {
        NodeId::parse(&contact.identified.node).is_some_and(|node| record.by_node(node).is_some())
    };
    for Contact { server, identified, .. } in contacts.iter() {
        if let Some(other) = identified.cluster.as_ref().filter(|other| **other != cluster) {
            let first = &newest.server;
            bail!(
                Invalid,
                "{first} belongs to cluster {cluster} and {server} to cluster {other}: data of two clusters is not merged"
            );
        }
    }
    if record.next().is_some() {
        return Ok(GrowStep::Await(members));
    }
    let lacks_layout = |contact: &Contact| is_member(contact) && contact.identified.cluster.is_none();
    if record.epoch() == Epoch(1) && contacts.iter().any(lacks_layout) {
        contacts.retain(is_member);
        return Ok(GrowStep::Create);
    }
    let mut new = Vec::new();
    for Contact { server, identified, .. } in contacts.iter().filter(|contact| !is_member(contact)) {
        // As a new member it would leave the old one down for good.
        let is_here =
            |member: &_| members.address(*member).eq_ignore_ascii_case(&identified.addresses.cluster);
        if let Some(member) = record.members().into_iter().find(is_here) {
            bail!(
                Unavailable,
                "{server} has the address of {member}, but not its data: start it with --rejoin-if-empty, or see `clockwise rejoin --help`"
            );
        }
        new.push(server.clone());
    }
    if !new.is_empty() {
        return Ok(GrowStep::Add(members, new));
    }
    let is_listed =
        |node| contacts.iter().any(|contact| NodeId::parse(&contact.identified.node) == Some(node));
    let left_out = record.layout().spec().members.iter().filter(|member| !is_listed(member.node));
    let left_out = left_out.map(|member| format!("{} at {}", member.number, members.address(member.number)));
    Ok(GrowStep::Done { cluster, left_out: left_out.collect() })
}

/// Fails if a cluster misses a member at one of these empty servers: a second cluster would take the writes of its clients.
fn check_not_missed(contacts: &[Contact]) -> Result<()> {
    for Contact { server, identified, .. } in contacts {
        if let Some(member) = &identified.missed_member {
            bail!(
                Unavailable,
                "a cluster misses {member} at {server}, so no new cluster is created: bring the data folder back, or see the log of {server}"
            );
        }
    }
    Ok(())
}

/// Fails with `Invalid` if the cluster has a member whose advertised cluster port is not among `servers`. A member counts until the
/// change that removes it is complete. Returns the number of members.
pub fn check_covered(servers: &[String], credentials: &Credentials) -> Result<usize> {
    let mut members = Members::of(&servers.join(","), credentials.clone())?;
    members.refresh();
    let everyone: Vec<_> = members.record.everyone().iter().map(|member| member.number).collect();
    let is_listed = |address: &str| servers.iter().any(|server| server.eq_ignore_ascii_case(address));
    let left_out: Vec<_> = everyone.iter().filter(|member| !is_listed(members.address(**member))).collect();
    ensure!(
        left_out.is_empty(),
        Invalid,
        "these members are not among the servers: {}. To remove them first: clockwise cluster plan --remove {} --commit --wait",
        listed(left_out.iter().map(|member| format!("{member} at {}", members.address(**member)))),
        Vec::from_iter(left_out.iter().map(ToString::to_string)).join(",")
    );
    Ok(everyone.len())
}
