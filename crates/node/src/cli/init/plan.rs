//! Decides which layout a set of servers gets, and which of them do not have it yet. Does no I/O.

use clockwise_admin::{
    hex::unhex,
    replicas::{Numbers, Replicas, Servers, servers as servers_of},
    view::Identified,
    weights::of_new_cluster,
};
use clockwise_core::{
    ids::{Epoch, MemberNumber, NodeId},
    layout::{Layout, LayoutSpec, Member},
    version::{DigestKey, TokenKey},
};
use std::collections::BTreeSet;

/// The layout, and the servers that it must be sent to.
#[derive(Debug)]
pub(super) struct Plan {
    /// The layout of all servers.
    pub(super) layout: Layout,
    /// Positions of the servers that do not have it yet.
    pub(super) missing: Vec<usize>,
}

/// Fills a buffer with random bytes.
pub(super) type Random<'a> = &'a mut dyn FnMut(&mut [u8]) -> Result<(), String>;

/// Uses the layout that one of the servers has, or creates the first one.
pub(super) fn plan(
    servers: &[(String, Identified)],
    replicas: &Replicas,
    random: Random<'_>,
) -> Result<Plan, String> {
    let mut nodes = Vec::new();
    for (server, identified) in servers {
        let node = NodeId::parse(&identified.node)
            .ok_or_else(|| format!("{server} gave `{}` as its node id", identified.node))?;
        if let Some(twice) = nodes.iter().position(|earlier| *earlier == node) {
            return Err(format!(
                "{} and {server} are one and the same server: give each once",
                servers[twice].0
            ));
        }
        nodes.push(node);
    }
    let missing: Vec<usize> = (0..servers.len()).filter(|&at| servers[at].1.cluster.is_none()).collect();
    let layout = match servers.iter().find(|(_, identified)| identified.cluster.is_some()) {
        Some(first) => existing(servers, first, &nodes, replicas)?,
        None => {
            let mut in_dcs = Servers::new();
            servers.iter().for_each(|(_, it)| *in_dcs.entry(it.dc.clone()).or_default() += 1);
            let numbers = replicas.numbers(&in_dcs)?;
            are_free(servers)?;
            let layout = mint(servers, &nodes, numbers, random)?;
            if let Some((server, old)) = servers.iter().find(|(_, it)| !it.can_read(layout.spec())) {
                return Err(format!(
                    "{server} runs version {}, which knows no replicas by data centre: upgrade it first",
                    old.version
                ));
            }
            layout
        }
    };
    Ok(Plan { layout, missing })
}

/// Warnings if there are fewer servers than copies: in all, or in each data centre if these have numbers.
pub(super) fn too_few_servers(spec: &LayoutSpec) -> Vec<String> {
    let numbers = Numbers { replicas: spec.replicas, by_dc: spec.replicas_by_dc.clone() };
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
fn are_free(servers: &[(String, Identified)]) -> Result<(), String> {
    for (at, (server, identified)) in servers.iter().enumerate() {
        if let Some(member) = &identified.joins {
            return Err(format!(
                "{server} waits to be added to a cluster: run `clockwise cluster plan --add {server} --server {member}`, or start \
                 {server} without --seeds"
            ));
        }
        if let Some(why) = &identified.unresolved {
            return Err(format!("{server}: {why}"));
        }
        let peer = &identified.addresses.peer;
        if let Some((other, _)) = servers[..at].iter().find(|(_, other)| other.addresses.peer == *peer) {
            return Err(format!(
                "{other} and {server} both say that others reach them at {peer}: start each with its own --advertise-host"
            ));
        }
    }
    Ok(())
}

/// The layout of the first server that has one, if it is a layout of just these servers.
fn existing(
    servers: &[(String, Identified)],
    (name, first): &(String, Identified),
    nodes: &[NodeId],
    replicas: &Replicas,
) -> Result<Layout, String> {
    let cluster = |identified: &Identified| identified.cluster.clone().unwrap_or_default();
    for (server, identified) in servers {
        if identified.cluster.is_some() && identified.cluster != first.cluster {
            return Err(format!(
                "{name} belongs to cluster {} and {server} to cluster {}: data of two clusters is not merged",
                cluster(first),
                cluster(identified)
            ));
        }
    }
    let layout = first.layout.as_deref().and_then(unhex).map(bytes::Bytes::from);
    let layout = layout
        .and_then(|bytes| Layout::decode(bytes).ok())
        .ok_or_else(|| format!("{name} gave a layout that this version cannot read"))?;
    let members: BTreeSet<NodeId> = layout.spec().members.iter().map(|member| member.node).collect();
    if members != nodes.iter().copied().collect() {
        let addresses: Vec<&str> =
            layout.spec().members.iter().map(|member| member.addresses.cluster.as_str()).collect();
        return Err(format!(
            "{name} belongs to cluster {} of other servers than those given: its members are {}. A server with \
             an empty data folder is a new one; if the folder of a member is lost, see `clockwise rejoin --help`",
            cluster(first),
            addresses.join(", ")
        ));
    }
    let spec = layout.spec();
    let present = Numbers { replicas: spec.replicas, by_dc: spec.replicas_by_dc.clone() };
    let wanted = replicas.numbers(&servers_of(&spec.members))?;
    if present != wanted {
        return Err(format!(
            "the cluster keeps {present} replicas, not {wanted}: run init with --replicas {present}"
        ));
    }
    Ok(layout)
}

/// Creates the layout of a new cluster, with epoch 1.
fn mint(
    servers: &[(String, Identified)],
    nodes: &[NodeId],
    Numbers { replicas, by_dc }: Numbers,
    random: Random<'_>,
) -> Result<Layout, String> {
    let mut members = Vec::with_capacity(servers.len());
    let weights = of_new_cluster(servers.iter().map(|(_, identified)| identified));
    for (number, ((_, identified), (node, weight))) in
        (1..).zip(servers.iter().zip(nodes.iter().zip(weights)))
    {
        let mut seed = [0; 8];
        random(&mut seed)?;
        members.push(Member {
            number: MemberNumber(number),
            node: *node,
            token_seed: u64::from_le_bytes(seed),
            weight,
            dc: identified.dc.clone(),
            rack: identified.rack.clone(),
            addresses: identified.addresses.clone().into(),
        });
    }
    let mut keys = [[0; 16]; 3];
    for key in &mut keys {
        random(key)?;
    }
    let [cluster, token_key, digest_key] = keys;
    let spec = LayoutSpec {
        cluster,
        epoch: Epoch(1),
        replicas,
        replicas_by_dc: by_dc,
        token_key: TokenKey(token_key),
        digest_key: DigestKey(digest_key),
        members,
    };
    Layout::new(spec).map_err(|error| format!("these servers make no layout: {error}"))
}
