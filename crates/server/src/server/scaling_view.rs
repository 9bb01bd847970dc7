//! What automatic scaling sees of the cluster.

use crate::state::Shared;
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, Member},
    placement::scale::{ScaledServer, View},
};
use std::collections::BTreeSet;

/// The cluster as this server sees it, and this server's number. `None` while this server is not a member.
pub(super) fn view(shared: &Shared) -> Option<(MemberNumber, View)> {
    let record = shared.record()?;
    let layout = record.layout();
    let me = layout.by_node(shared.node)?.number;
    let (membership, topology) = (shared.membership.get(), shared.topology()?);
    let is_down = |number| membership.member(number).is_some_and(|gossip| gossip.state == "down");
    let peers = shared.health.peers();
    let is_full =
        |number| peers.iter().any(|it| it.member == number && it.condition.is_some_and(|it| it.disk_full));
    let members = &layout.spec().members;
    let rack = |name: &str| members.iter().position(|member| member.rack == name).unwrap_or(0) as u16;
    let chosen = chosen(shared, layout);
    let servers = members.iter().map(|member| ScaledServer {
        number: member.number,
        dc: layout.dc(member.number).unwrap_or(0),
        rack: rack(&member.rack),
        weight: member.weight,
        up: member.number == me || topology.is_live(member.number) && !is_down(member.number),
        is_chosen: chosen.contains(&member.number),
        report: match member.number == me {
            // Gossip's report of this server is a few seconds old, but an operator's pause must take effect immediately.
            true => shared.scaling.report(membership.report(me).load),
            false => membership.report(member.number),
        },
    });
    // A member may have moved since the layout was made, and another one may have its old address.
    let name = |member: &Member| {
        let known = shared.book.addresses(member.number);
        known.unwrap_or_else(|| member.addresses.clone()).cluster
    };
    let by_dc = layout.spec().replicas_by_dc.iter();
    Some((
        me,
        View {
            epoch: record.epoch(),
            servers: servers.collect(),
            names: members.iter().map(name).collect(),
            replicas: layout.spec().replicas,
            replicas_by_dc: by_dc.filter_map(|(dc, &count)| Some((layout.dc_named(dc)?, count))).collect(),
            largest_namespaces: Vec::new(),
            changing: record.next().is_some(),
            waiting: shared.new_servers(),
            lost: lost(&record, &|number| is_down(number) || is_full(number)),
            provided: None,
        },
    ))
}

/// The members to which an operator has moved a namespace. The pin of a removed namespace lasts until the next plan, and does not count.
fn chosen(shared: &Shared, layout: &Layout) -> BTreeSet<MemberNumber> {
    let namespaces = &shared.policy.current().namespaces;
    let slots: BTreeSet<u16> = namespaces.iter().map(|it| it.namespace.slot_number()).collect();
    let pins = layout.spec().pins().into_iter();
    pins.filter(|(slot, pin)| pin.is_manual && slots.contains(&slot.number()))
        .flat_map(|(_, pin)| pin.owners)
        .collect()
}

/// New servers of the change under way that cannot take their data.
fn lost(record: &LayoutRecord, is_stuck: &dyn Fn(MemberNumber) -> bool) -> Vec<String> {
    let next = record.next().map(|next| next.layout.spec().members.as_slice()).unwrap_or_default();
    let joins = next.iter().filter(|member| record.layout().member(member.number).is_none());
    joins.filter(|member| is_stuck(member.number)).map(|member| member.addresses.cluster.clone()).collect()
}
