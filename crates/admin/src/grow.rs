//! Compares a list of servers with their cluster, for tools that declare the servers and run at every deployment.
//!
//! A step only ever adds servers and corrects racks. A member that is missing from the list may be down, and removing it is the operator's decision.

use crate::{
    Credentials,
    change::{ChangePlan, ChangeRequest, plan},
    contacts::Contact,
    error::{Result, bail, ensure},
    hex::hex,
    members::Members,
    names::listed,
};
use clockwise_core::base::ids::{Epoch, NodeId};

/// The rack of the server that advertises a cluster port, if the deployment knows it better than the server.
pub type RackOf<'a> = &'a dyn Fn(&str) -> Option<String>;

/// What to do next, so that all servers of a list become members.
pub enum GrowStep {
    /// Run `init`: no server has a cluster.
    Create,
    /// Run `init` with the remaining contacts: an earlier one was interrupted.
    Complete,
    /// Wait for the change that is under way.
    Await(Members),
    /// Begin this change, which the text describes.
    Change(Members, Box<ChangePlan>, String),
    /// All servers are members of one cluster.
    Done {
        /// The id of the cluster.
        cluster: String,
        /// Its other members, each with its address.
        left_out: Vec<String>,
    },
}

/// Finds the next step. For an interrupted `init`, removes the contacts that were no part of it.
pub fn next_step(
    contacts: &mut Vec<Contact>,
    credentials: &Credentials,
    rack_of: RackOf<'_>,
) -> Result<GrowStep> {
    for Contact { identified, .. } in contacts.iter_mut() {
        if let Some(rack) = rack_of(&identified.addresses.cluster) {
            identified.rack = rack;
        }
    }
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
        return Ok(GrowStep::Complete);
    }
    let mut request = ChangeRequest::default();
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
        request.add.push(server.clone());
        request.rack.push((server.clone(), identified.rack.clone()));
    }
    let moved = record.layout().spec().members.iter().filter_map(|member| {
        let rack = rack_of(members.address(member.number)).filter(|rack| *rack != member.rack)?;
        Some((member.number.to_string(), rack))
    });
    request.rack.extend(moved);
    if !request.rack.is_empty() {
        return plan_change(members, contacts, &request);
    }
    let is_listed =
        |node| contacts.iter().any(|contact| NodeId::parse(&contact.identified.node) == Some(node));
    let left_out = record.layout().spec().members.iter().filter(|member| !is_listed(member.node));
    let left_out = left_out.map(|member| format!("{} at {}", member.number, members.address(member.number)));
    Ok(GrowStep::Done { cluster, left_out: left_out.collect() })
}

/// Plans a request that names the rack of each new server, and then those of the members whose rack changes.
fn plan_change(members: Members, contacts: &[Contact], request: &ChangeRequest) -> Result<GrowStep> {
    let plan = plan(&members, request)?;
    let moved = &request.rack[request.add.len()..];
    let moves =
        format!("moving {}", listed(moved.iter().map(|(member, rack)| format!("{member} to rack {rack}"))));
    if !moved.is_empty() {
        // No server is safe to stop during a change, so an upgrade must end first.
        if let Some(other) = contacts.iter().find(|it| it.identified.version != env!("CARGO_PKG_VERSION")) {
            bail!(Unavailable, "{moves} waits until {} runs this release", other.server);
        }
    }
    let adds = (!request.add.is_empty()).then(|| format!("adding {}", listed(&request.add)));
    let text = Vec::from_iter(adds.into_iter().chain((!moved.is_empty()).then_some(moves))).join("; ");
    // A new disk may be small, and a server that is alone in its rack may get a copy of every key.
    if let Some(percent) = plan.overfill_percent() {
        bail!(
            Invalid,
            "{text} would fill a disk to {percent} %: enlarge the disks, or spread the servers evenly over the racks"
        );
    }
    Ok(GrowStep::Change(members, Box::new(plan), text))
}

/// Whether all these servers answer, and none has a cluster.
pub fn are_empty(servers: &[String], credentials: &Credentials) -> bool {
    servers
        .iter()
        .all(|server| Contact::open(server, credentials).is_ok_and(|it| it.identified.cluster.is_none()))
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

/// Fails with `Invalid` if the cluster has a member whose advertised cluster port is not among `servers`, and does not begin
/// with `kept`. A member counts until the change that removes it is complete. Returns the number of members.
pub fn check_covered(servers: &[String], kept: Option<&str>, credentials: &Credentials) -> Result<usize> {
    let mut members = Members::of(&servers.join(","), credentials.clone())?;
    members.refresh();
    let everyone: Vec<_> = members.record.everyone().iter().map(|member| member.number).collect();
    let is_listed = |address: &str| {
        servers.iter().any(|server| server.eq_ignore_ascii_case(address))
            || kept.is_some_and(|kept| address.starts_with(kept))
    };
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
