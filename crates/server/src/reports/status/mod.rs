//! The status of a server and its cluster.

mod capacity;
mod change;
mod encryption;
pub(crate) mod health;
mod owners;
mod policy;
mod stop;

pub(crate) use change::change;
pub(crate) use owners::{SlotHealth, slot_health};
pub(crate) use policy::{feeds, namespaces, policy};
pub(crate) use stop::ask_to_stop;

use crate::{folder::last_backup, settings::durability_text, state::Shared};
use capacity::capacity;
use clockwise_admin::{
    hex::hex,
    view::{
        DefaultUserView, HintsView, Identified, LoadView, MemberView, MetricsSnapshot, NamespaceView,
        SentinelView, StatusView, WaitView,
    },
};
use clockwise_core::{
    placement::scale::{Resource, ResourceLoad},
    time::timekeeper::Standing,
};
use std::sync::Arc;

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
        record: shared.record().map(|record| hex(&record.encode())),
        joins: shared.joins(),
        missed_member: match shared.own_address.awaited_member() {
            Some((member, _)) if layout.is_none() => Some(member.to_string()),
            _ => None,
        },
        unresolved: shared.own_address.unresolved(),
    }
}

/// A snapshot of all metrics.
pub(crate) fn snapshot(shared: &Shared) -> MetricsSnapshot {
    let membership = shared.membership.get();
    let mut counted = shared.metrics.snapshot();
    let own_clock_skewed = shared.clock.judgement().standing == Standing::Wrong;
    counted.shards.iter_mut().for_each(|shard| shard.own_clock_skewed = own_clock_skewed);
    MetricsSnapshot {
        members: membership.counts().into(),
        heartbeat_ages: membership.ages(),
        eviction_blocked: shared.eviction.blocked().map(|blocked| blocked.text().to_owned()),
        gossip_stalls: membership.stalls,
        oldest_unreplicated_ms: shared.metrics.oldest_unreplicated_ms(shared.clock.read().now.wall_ms),
        log_backlog_bytes: shared.log.backlog_bytes() as u64,
        clients: shared.clients.open() as u64,
        owned_slots: shared.topology().map_or(0, |topology| u64::from(topology.map.owned_slots)),
        audit: shared.audit.counts(),
        hits: counted.traffic.hits,
        misses: counted.traffic.misses,
        ..counted
    }
}

/// The answer to `CW.STATUS`.
pub(crate) fn status(shared: &Shared) -> StatusView {
    let layout = shared.layout();
    let health = health::view(shared);
    let members = members(shared);
    let metrics = snapshot(shared);
    StatusView {
        identity: identify(shared),
        incarnation: shared.identity.start_state().incarnation,
        durability: durability_text(shared.settings.durability).to_owned(),
        shards: shared.shards,
        uptime_ms: shared.clock.read().now.mono_ms,
        replicas: layout.as_ref().map_or(0, |layout| layout.spec().replicas),
        replicas_by_dc: layout.map(|layout| layout.spec().replicas_by_dc.clone()).unwrap_or_default(),
        clock_skewed: shared.clock.judgement().standing == Standing::Wrong,
        clock: shared.clock.status(),
        quorum: health.no_quorum.is_none(),
        waits_for: health::waits_for(shared, &health),
        health,
        encryption: encryption::encryption(shared),
        members,
        hints: hints(shared),
        has_uncounted_hints: shared.metrics.has_uncounted_hints(),
        collection_waits: waits(shared),
        tls: shared.tls.as_ref().map(|tls| tls.view()),
        policy_version: shared.policy.current().version.number,
        policy: shared.policy.counts(shared.clock.read().now.mono_ms),
        default_user: default_user(shared),
        temporary_levels: shared.run_time.current().temporary_levels(),
        password_file_changed: shared.logins.password_file.has_changed(),
        last_backup_ms: last_backup::time(&shared.settings.data_dir).map(|time| time.as_millis() as u64),
        feeds: feeds(shared, |_| true),
        namespace_slots: policy::namespace_slots(shared),
        namespaces: shared.admin.namespace_usage.of_server(&shared.policy.current().namespaces),
        namespace_list: namespaces(shared)
            .into_iter()
            .map(|it| NamespaceView { users: Vec::new(), ..it })
            .collect(),
        sentinel: shared.settings.sentinel_socket.map(|_| SentinelView {
            addresses: shared
                .sentinel
                .directory
                .get()
                .sentinels
                .iter()
                .map(|(at, _)| at.to_string())
                .collect(),
            needs_login: shared.settings.sentinel_login
                || shared.logins.has_password(&shared.policy.current().users),
        }),
        metrics: MetricsSnapshot {
            resident_bytes: Some(crate::system::process::memory().resident).filter(|bytes| *bytes > 0),
            ..metrics
        },
    }
}

fn default_user(shared: &Shared) -> DefaultUserView {
    let (policy, listen) = (shared.policy.current(), &shared.settings.listen);
    let is_local =
        [listen.cluster, listen.plain, listen.http].iter().all(|address| address.ip().is_loopback());
    DefaultUserView {
        is_admin: policy.users.default_user().is_administrator(),
        is_local_and_open: is_local && shared.logins.anonymous(&policy.users, listen.cluster.ip()).is_some(),
    }
}

fn waits(shared: &Shared) -> Vec<WaitView> {
    let waits = shared.metrics.collect_waits().into_iter();
    waits.map(|(member, slots)| WaitView { member: member.to_string(), slots }).collect()
}

fn hints(shared: &Shared) -> Vec<HintsView> {
    let wall_ms = shared.clock.read().now.wall_ms;
    let queues = shared.metrics.hints_by_target().into_values();
    queues
        .map(|queue| HintsView {
            member: queue.target.to_string(),
            hints: queue.hints,
            bytes: queue.bytes,
            oldest_age_ms: queue.oldest.map_or(0, |oldest| wall_ms.saturating_sub(oldest.wall_ms())),
        })
        .collect()
}

fn load(load: &ResourceLoad) -> LoadView {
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
    let membership = shared.membership.get();
    let clocks = shared.clock.off_ms();
    members
        .map(|member| {
            let own = member.node == shared.node;
            let live = own || is_live(member.number);
            MemberView {
                member: member.number.to_string(),
                node: member.node.to_string(),
                own,
                live,
                unreached: if live { None } else { shared.book.trouble(member.number) },
                clock_off_ms: match own {
                    true => Some(shared.clock.status().off_ms),
                    false => clocks.iter().find(|(of, _)| *of == member.number).map(|(_, off_ms)| *off_ms),
                },
                round_trip_ms: shared.clock.round_trip_ms(member.number),
                gossip: membership.member(member.number).cloned(),
                addresses: shared.addresses_of(member).into(),
                dc: member.dc.clone(),
                rack: member.rack.clone(),
                weight: member.weight,
                slots: slots(member.number),
                starts: if own {
                    shared.identity.start_state().starts
                } else {
                    shared.identity.starts_met(member.number)
                },
                load: membership.report(member.number).load.as_ref().map(load),
            }
        })
        .collect()
}
