//! Forms a cluster of running servers that belong to none.
//!
//! The first layout is created here and sent to every server. If a server already has a layout, that layout is sent
//! instead, so a second run completes an interrupted run. Data is never deleted: servers of another cluster are refused.

#[cfg(test)]
mod tests;

use crate::{
    contacts::{Contact, introduce, naming, wait_for_each},
    error::{Result, bail, err},
    findings::no_quorum,
    hex::hex,
    random::{FillRandom, draw, os_random},
    replicas::{ReplicaCounts, Replicas, ServersByDc, servers as servers_of},
    view::Identified,
    weights::of_new_cluster,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    placement::layout::{Layout, LayoutSpec, Placement},
    records::version::{DigestKey, TokenKey},
};
use std::{
    collections::BTreeSet,
    thread::sleep,
    time::{Duration, Instant},
};

/// Longest wait until the advertised host names of the servers resolve.
const RESOLVE: Duration = Duration::from_secs(5);

/// Sends the layout to the servers that have none. `replicas` may exceed the number of servers.
pub fn initialise(contacts: &mut [Contact], replicas: &Replicas) -> Result<FirstLayout> {
    contacts.iter().try_for_each(|it| it.identified.check_release(&it.server))?;
    wait_for_names(contacts)?;
    let servers: Vec<(String, Identified)> =
        contacts.iter().map(|contact| (contact.server.clone(), contact.identified.clone())).collect();
    let first = plan(&servers, replicas, &mut os_random)?;
    let layout = hex(&first.layout.encode());
    for at in &first.missing {
        let Contact { server, client, .. } = &mut contacts[*at];
        client.call_words(&["CW.INSTALL", &layout]).map_err(|error| naming(server, error))?;
    }
    // The addresses in the layout may be outdated, or the servers may not reach each other there.
    introduce(contacts).map_err(|(server, error)| naming(&server, error))?;
    Ok(first)
}

/// Waits until every server serves requests at quorum. An error begins with `context`.
pub fn wait_until_serving(contacts: &mut [Contact], context: &str) -> Result<()> {
    wait_for_each(contacts, context, |status| status.waits_for.clone().or_else(|| no_quorum(status)))
}

/// Waits for servers that have just started and still resolve their advertised host name.
fn wait_for_names(contacts: &mut [Contact]) -> Result<()> {
    let end = Instant::now() + RESOLVE;
    for Contact { server, client, identified } in contacts {
        while identified.unresolved.is_some() && identified.cluster.is_none() && Instant::now() < end {
            sleep(Duration::from_millis(100));
            // The caller may have chosen the rack.
            let rack = identified.rack.clone();
            *identified = Identified { rack, ..client.identify().map_err(|error| naming(server, error))? };
        }
    }
    Ok(())
}

/// The layout, and the servers that it must be sent to.
#[derive(Debug)]
pub struct FirstLayout {
    /// The layout of all servers.
    pub layout: Layout,
    /// The indices of the servers that do not have the layout yet.
    pub missing: Vec<usize>,
}

/// Uses the layout that one of the servers has, or creates the first one.
fn plan(
    servers: &[(String, Identified)],
    replicas: &Replicas,
    random: FillRandom<'_>,
) -> Result<FirstLayout> {
    let mut nodes = Vec::new();
    for (at, (server, identified)) in servers.iter().enumerate() {
        nodes.push(identified.node_id(server, &servers[..at])?);
    }
    let missing: Vec<usize> = (0..servers.len()).filter(|&at| servers[at].1.cluster.is_none()).collect();
    let layout = match servers.iter().find(|(_, identified)| identified.cluster.is_some()) {
        Some(first) => existing(servers, first, &nodes, replicas)?,
        None => {
            let mut in_dcs = ServersByDc::new();
            servers.iter().for_each(|(_, server)| *in_dcs.entry(server.dc.clone()).or_default() += 1);
            let numbers = replicas.numbers(&in_dcs)?;
            check_free(servers)?;
            new_layout(servers, &nodes, numbers, random)?
        }
    };
    Ok(FirstLayout { layout, missing })
}

/// Warns if there are fewer servers than replicas: in total, or in each data centre if replicas are set per data centre.
pub fn too_few_servers(spec: &LayoutSpec) -> Vec<String> {
    let numbers = ReplicaCounts::in_layout(spec);
    let (replicas, count) = (spec.replicas, spec.members.len());
    if numbers.by_dc.is_empty() && count < usize::from(replicas) {
        return vec![format!(
            "{replicas} replicas need {replicas} servers, and the cluster has {count}: every key has one copy on each \
             server, until `clockwise cluster plan --add` adds more"
        )];
    }
    let warn = |(dc, replicas, count)| {
        format!(
            "the data centre {dc} has too few servers for its replicas (servers {count}, replicas {replicas}), until \
             `clockwise cluster plan --add` adds servers"
        )
    };
    numbers.too_many(&servers_of(&spec.members)).map(warn).collect()
}

/// Checks that no server waits for another cluster, and that the advertised addresses resolve and differ.
fn check_free(servers: &[(String, Identified)]) -> Result<()> {
    for (at, (server, identified)) in servers.iter().enumerate() {
        if let Some(member) = &identified.joins {
            bail!(
                Invalid,
                "{server} waits to be added to a cluster: run `clockwise cluster plan --add {server} --server {member}`, or start \
                 {server} without --seeds"
            );
        }
        identified.check_reachable(server, &servers[..at])?;
    }
    Ok(())
}

/// The layout of the first server that has one. Fails unless its members are exactly these servers.
fn existing(
    servers: &[(String, Identified)],
    (name, first): &(String, Identified),
    nodes: &[NodeId],
    replicas: &Replicas,
) -> Result<Layout> {
    let cluster = |identified: &Identified| identified.cluster.clone().unwrap_or_default();
    for (server, identified) in servers {
        if identified.cluster.is_some() && identified.cluster != first.cluster {
            bail!(
                Invalid,
                "{name} belongs to cluster {} and {server} to cluster {}: data of two clusters is not merged",
                cluster(first),
                cluster(identified)
            );
        }
    }
    let layout = first
        .decode_layout()
        .ok_or_else(|| err!(Incompatible, "{name} gave a layout that this version cannot read"))?;
    let members: BTreeSet<NodeId> = layout.spec().members.iter().map(|member| member.node).collect();
    if members != nodes.iter().copied().collect() {
        let addresses: Vec<&str> =
            layout.spec().members.iter().map(|member| member.addresses.cluster.as_str()).collect();
        bail!(
            Invalid,
            "{name} belongs to cluster {} of other servers than those given: its members are {}. A server with \
             an empty data folder is a new one; if the folder of a member is lost, see `clockwise rejoin --help`",
            cluster(first),
            addresses.join(", ")
        );
    }
    let spec = layout.spec();
    let present = ReplicaCounts::in_layout(spec);
    let requested = replicas.numbers(&servers_of(&spec.members))?;
    if present != requested {
        bail!(
            Invalid,
            "the cluster keeps {present} replicas, not {requested}: run init with --replicas {present}"
        );
    }
    Ok(layout)
}

/// Creates the layout of a new cluster, with epoch 1.
fn new_layout(
    servers: &[(String, Identified)],
    nodes: &[NodeId],
    ReplicaCounts { replicas, by_dc }: ReplicaCounts,
    random: FillRandom<'_>,
) -> Result<Layout> {
    let mut members = Vec::with_capacity(servers.len());
    let weights = of_new_cluster(servers.iter().map(|(_, identified)| identified));
    for (at, (_, identified)) in servers.iter().enumerate() {
        members.push(identified.to_member(
            MemberNumber(at as u32 + 1),
            nodes[at],
            draw(random)?,
            weights[at],
        ));
    }
    let (cluster, token_key, digest_key) = (draw(random)?, TokenKey(draw(random)?), DigestKey(draw(random)?));
    let spec = LayoutSpec {
        cluster,
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: by_dc,
        token_key,
        digest_key,
        members,
    };
    let placed = spec.placed(Placement::Allocated);
    placed.and_then(Layout::new).map_err(|error| err!(Invalid, "these servers make no layout: {error}"))
}
