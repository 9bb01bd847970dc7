//! The status of a server and its cluster, and whether the server is ready.

use super::{MetricsSnapshot, Shared, capacity::capacity};
use crate::{
    client::{HintsView, Identified, LoadView, MemberView, StatusView, WaitView},
    hex::hex,
    limits::MEET_MS,
    settings::durability_text,
};
use clockwise_core::{
    hlc::Hlc,
    ids::MemberNumber,
    layout::Layout,
    scale::{Load, Resource},
    timekeeper::Standing,
};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// The answer to `CW.IDENTIFY`.
pub(crate) fn identify(shared: &Shared) -> Identified {
    let settings = &shared.settings;
    let layout = shared.layout();
    Identified {
        node: shared.node.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        addresses: settings.advertise.clone().into(),
        dc: settings.dc.clone(),
        rack: settings.rack.clone(),
        weight: settings.weight.unwrap_or(1),
        weight_is_set: settings.weight.is_some(),
        capacity: Some(capacity(&settings.data_dir)),
        epoch: layout.as_ref().map_or(0, |layout| layout.epoch().0),
        cluster: layout.as_ref().map(|layout| hex(&layout.spec().cluster)),
        layout: layout.as_ref().map(|layout| hex(&layout.encode())),
        layout_format: Layout::NEWEST_FORMAT,
        record: shared.record().map(|record| hex(&record.encode())),
        joins: shared.joins(),
        unresolved: shared.unresolved(),
    }
}

/// All numbers.
pub(crate) fn snapshot(shared: &Shared) -> MetricsSnapshot {
    let membership = shared.membership();
    let mut counted = shared.metrics.snapshot();
    let own_clock_skewed = shared.clock.judgement().standing == Standing::Wrong;
    counted.shards.iter_mut().for_each(|shard| shard.own_clock_skewed = own_clock_skewed);
    MetricsSnapshot {
        members: membership.counts().into(),
        heartbeat_ages: membership.ages(),
        gossip_stalls: membership.stalls(),
        oldest_unreplicated_ms: shared.metrics.oldest_unreplicated_ms(shared.clock.read().now.wall_ms),
        log_backlog_bytes: shared.log.backlog_bytes() as u64,
        clients: shared.clients.load(Relaxed) as u64,
        owned_slots: shared.topology().map_or(0, |topology| u64::from(topology.map.owned_slots)),
        ..counted
    }
}

/// The answer to `CW.STATUS`.
pub(crate) fn status(shared: &Shared) -> StatusView {
    let layout = shared.layout();
    StatusView {
        identity: identify(shared),
        incarnation: shared.start_state().incarnation,
        durability: durability_text(shared.settings.durability).to_owned(),
        shards: shared.shards,
        uptime_ms: shared.clock.read().now.mono_ms,
        replicas: layout.as_ref().map_or(0, |layout| layout.spec().replicas),
        replicas_by_dc: layout.map(|layout| layout.spec().replicas_by_dc.clone()).unwrap_or_default(),
        clock_skewed: shared.clock.judgement().standing == Standing::Wrong,
        clock: shared.clock.status(),
        quorum: lacking(shared).is_none(),
        waits_for: lacking(shared)
            .or_else(|| (!shared.is_confirmed()).then(|| UNCONFIRMED.to_owned()))
            .or_else(|| unknown_version(shared)),
        members: members(shared),
        hints: hints(shared),
        collection_waits: waits(shared),
        metrics: snapshot(shared),
    }
}

fn waits(shared: &Shared) -> Vec<WaitView> {
    let waits = shared.metrics.collect_waits().into_iter();
    waits.map(|(member, slots)| WaitView { member: member.to_string(), slots }).collect()
}

fn hints(shared: &Shared) -> Vec<HintsView> {
    let wall_ms = shared.clock.read().now.wall_ms;
    let held = shared.metrics.hints_held().into_values();
    held.map(|held| HintsView {
        member: held.target.to_string(),
        hints: held.hints,
        bytes: held.bytes,
        oldest_age_ms: held.oldest.map_or(0, |oldest| wall_ms.saturating_sub(oldest.wall_ms())),
    })
    .collect()
}

fn load(load: &Load) -> LoadView {
    let [cpu, memory, disk, operations] = Resource::ALL.map(|resource| load.of(resource));
    LoadView {
        cpu_permille: cpu.soon,
        cpu_peak_permille: cpu.peak,
        memory_permille: memory.soon,
        disk_permille: disk.soon,
        operations: operations.soon,
        operations_peak: operations.peak,
    }
}

fn members(shared: &Shared) -> Vec<MemberView> {
    // Before the first routing map only the layout names the members.
    let topology = shared.topology();
    let layout = topology.as_ref().map(|topology| Arc::clone(&topology.layout)).or_else(|| shared.layout());
    let Some(layout) = layout else { return Vec::new() };
    let slots = |number| {
        let rows = topology.iter().flat_map(|topology| &topology.map.rows);
        let rows = rows.filter(|row| row.master == number);
        rows.map(|row| u64::from(row.last.number() - row.first.number()) + 1).sum()
    };
    let is_live = |number| topology.as_ref().is_some_and(|topology| topology.is_live(number));
    let members = layout.spec().members.iter();
    let membership = shared.membership();
    let clocks = shared.clock.off_ms();
    members
        .map(|member| {
            let own = member.node == shared.node;
            let said = if own {
                Some(shared.settings.advertise.clone())
            } else {
                shared.book.addresses(member.number)
            };
            MemberView {
                member: member.number.to_string(),
                node: member.node.to_string(),
                own,
                live: own || is_live(member.number),
                unreached: shared.book.trouble(member.number).filter(|_| !own && !is_live(member.number)),
                clock_off_ms: match own {
                    true => Some(shared.clock.status().off_ms),
                    false => clocks.iter().find(|(of, _)| *of == member.number).map(|(_, off_ms)| *off_ms),
                },
                gossip: membership.member(member.number).cloned(),
                addresses: said.unwrap_or_else(|| member.addresses.clone()).into(),
                dc: member.dc.clone(),
                rack: member.rack.clone(),
                weight: member.weight,
                slots: slots(member.number),
                starts: if own { shared.start_state().starts } else { shared.starts_met(member.number) },
                load: membership.report(member.number).load.as_ref().map(load),
            }
        })
        .collect()
}

/// Whether this server can take requests, or the reason why not. Other servers that are down do not matter: a load
/// balancer would otherwise remove the remaining servers too. A server that has just started waits for the others for a
/// while.
pub(crate) fn ready(shared: &Shared) -> Result<(), String> {
    if shared.lifecycle.stopping() {
        return Err("this server is stopping".to_owned());
    }
    if shared.layout().is_none() {
        return Err(no_layout(shared));
    }
    clock_ready(shared)?;
    let Some(since_ms) = shared.confirmed_ms() else {
        return Err(UNCONFIRMED.to_owned());
    };
    if !shared.lifecycle.was_ready() {
        let waits = shared.clock.read().now.mono_ms < since_ms + MEET_MS;
        let reason = lacking(shared).or_else(|| clock_waits(shared)).or_else(|| unknown_version(shared));
        reason.filter(|_| waits).map_or(Ok(()), Err)?;
        shared.lifecycle.note_ready();
    }
    Ok(())
}

/// Whether a quorum of the owners of every slot answers, or the reason why not.
pub(crate) fn quorum(shared: &Shared) -> Result<(), String> {
    lacking(shared).map_or(Ok(()), Err)
}

/// Limit for the members that a reason names.
const UNREACHED: usize = 5;
const UNCONFIRMED: &str = "too few of the other servers have confirmed this process yet";

fn no_layout(shared: &Shared) -> String {
    shared.rejoin_advice().or_else(|| shared.joining_advice()).unwrap_or_else(|| {
        "no layout is installed: run `clockwise init`, or `clockwise rejoin` if this is a member whose data folder is lost"
            .to_owned()
    })
}

/// Whether the clock of this server's machine is right; else why requests are left to the others.
fn clock_ready(shared: &Shared) -> Result<(), String> {
    if shared.clock.judgement().standing != Standing::Wrong {
        return Ok(());
    }
    let off_ms = shared.clock.status().off_ms;
    Err(format!(
        "the clock of this server's machine is {} ms {} those of most other servers: set it, with a time service such as chrony. \
         Requests are left to the others meanwhile",
        off_ms.unsigned_abs(),
        if off_ms < 0 { "behind" } else { "ahead of" }
    ))
}

/// Why this server does not take writes yet: it has just started and has not compared its clock.
fn clock_waits(shared: &Shared) -> Option<String> {
    let reserved = shared.start_state().clock_reserved >= Hlc::from_wall_ms(shared.clock.read().now.wall_ms);
    let known = shared.clock.judgement().standing != Standing::Unknown;
    (!known || !reserved)
        .then(|| "its clock has not been compared with those of the other servers yet".to_owned())
}

/// Names a member that answers, but whose version gossip has not told yet. Until then this server keeps to the rules of the
/// oldest version. Only a server that has not been ready waits for that: a member that joins later must not make it unready.
fn unknown_version(shared: &Shared) -> Option<String> {
    let topology = shared.topology().filter(|_| !shared.lifecycle.was_ready())?;
    let (own, membership) = (topology.layout.by_node(shared.node)?.number, shared.membership());
    let member = topology.live.iter().find(|&&member| member != own && !membership.has_heard(member))?;
    Some(format!("the version of {member} is not known yet"))
}

/// Why not every slot has a quorum of owners that answer; `None` if each has.
fn lacking(shared: &Shared) -> Option<String> {
    let Some(topology) = shared.topology() else {
        return Some(match shared.layout() {
            None => no_layout(shared),
            Some(layout) => {
                format!("the other servers have not answered yet{}", unreached(shared, &layout, &[]))
            }
        });
    };
    // With several replicas the other owners have the data.
    let damaged = shared.metrics.slots_salvaging();
    if damaged > 0 && topology.layout.replicas() == 1 {
        return Some(format!(
            "{damaged} slots are damaged on the disk and have no other replica: restore a backup, or accept the loss with \
             `clockwise force-complete`"
        ));
    }
    if topology.live.len() == topology.layout.spec().members.len() {
        return None;
    }
    let short = clockwise_core::slot::Slot::all().filter(|&slot| {
        let owners = topology.layout.owners(slot);
        let live = owners.iter().filter(|&&owner| topology.is_live(owner)).count();
        live < owners.len() / 2 + 1
    });
    match short.count() {
        0 => None,
        count => Some(format!(
            "{count} slots have no quorum of owners that answer{}",
            unreached(shared, &topology.layout, &topology.live)
        )),
    }
}

/// Members to which there is no connection, each with the reason, and what helps if they have moved.
fn unreached(shared: &Shared, layout: &Layout, live: &[MemberNumber]) -> String {
    let members = layout.spec().members.iter().map(|member| member.number);
    let missing = members.filter(|number| !live.contains(number));
    let reasons: Vec<String> = missing
        .filter_map(|number| Some(format!("{number} at {}", shared.book.trouble(number)?)))
        .take(UNREACHED)
        .collect();
    match reasons.is_empty() {
        true => String::new(),
        false => {
            format!(": no connection to {}. If servers have moved: `clockwise meet`", reasons.join("; "))
        }
    }
}
