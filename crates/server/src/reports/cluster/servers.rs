//! `/v1/servers`: the state and the numbers of each server, and its links to the others.

use super::{
    Snapshot,
    surveyor::MemberAnswer,
    traffic::{Throughput, rounded},
};
use clockwise_admin::{
    findings::{Cause, Findings, unfit},
    survey::{Survey, Surveyed},
    view::{MemberView, MetricGroup, StatusView},
};
use clockwise_core::{placement::layout::Layout, protocol::message::Fitness};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(crate) fn servers(snapshot: &Snapshot) -> Value {
    let survey = &snapshot.survey;
    let shares = survey.record.as_ref().map(|record| shares(record.layout())).unwrap_or_default();
    let findings = Findings::of(survey);
    // These tell of other servers, or are in `error`.
    let is_own = |cause: &Cause| {
        !matches!(cause, Cause::Misses(_) | Cause::Hints | Cause::NoQuorum | Cause::Silent(_))
    };
    let server = |server: &Surveyed| {
        let (member, last) = (&server.member, snapshot.answers.get(&server.member.member));
        let problems =
            findings.iter().filter(|it| it.server.as_ref() == Some(&member.member) && is_own(&it.cause));
        json!({
            "name": member.member,
            "state": state(survey, server),
            "flaw": flaw(server),
            "problems": problems.map(|it| it.message()).collect::<Vec<_>>(),
            "answers": server.answer.is_ok(),
            "error": server.answer.as_ref().err().map(ToString::to_string),
            "age_ms": last.map(|last| u64::try_from(last.at.elapsed().as_millis()).unwrap_or(u64::MAX)),
            "address": member.addresses.cluster,
            "plain_address": member.addresses.plain,
            "http_address": member.addresses.http,
            "dc": member.dc,
            "rack": member.rack,
            "weight": member.weight,
            "slots": shares.get(&member.member).unwrap_or(&0),
            "numbers": last.map(|last| numbers(last)),
        })
    };
    let servers: Vec<Value> = survey.servers.iter().map(server).collect();
    json!({ "now_ms": snapshot.now_ms, "server": snapshot.own_name(), "servers": servers })
}

/// The number of slots that each member owns, by its name.
pub(super) fn shares(layout: &Layout) -> BTreeMap<String, u32> {
    layout.shares().into_iter().map(|(member, slots)| (member.to_string(), slots)).collect()
}

/// The state of a server in one word: trouble first, then its part in a change.
pub(super) fn state(survey: &Survey, server: &Surveyed) -> &'static str {
    let leaves = survey.record.as_ref().is_some_and(|record| {
        let mut members = record.layout().spec().members.iter().map(|member| member.number);
        members.any(|member| record.leaves(member) && member.to_string() == server.member.member)
    });
    match (server.answer.is_ok(), server.member.state()) {
        (true, _) if server.joins => "joining",
        (false, _) if server.joins => "unreachable",
        (false, "down") => "down",
        (false, "live") => "unreachable",
        (true, "live") if leaves => "leaving",
        (true, "live") => "live",
        _ => "suspected",
    }
}

/// The worst that is wrong with a server that answers, in two words.
pub(super) fn flaw(server: &Surveyed) -> Option<&'static str> {
    let view = &server.answer.as_ref().ok()?.view;
    let is = |fitness: Fitness| view.health.fitness == fitness.name();
    let lacks_data = is(Fitness::Behind) || view.health.backlog_slots + view.health.incomplete_slots > 0;
    let flaws = [
        (is(Fitness::HungDisk), "hung disk"),
        (view.metrics.disk_full(), "full disk"),
        (is(Fitness::PacketLoss), "packet loss"),
        (view.clock.state == "wrong", "wrong clock"),
        (lacks_data && !server.joins, "catching up"),
    ];
    flaws.into_iter().find_map(|(has, flaw)| has.then_some(flaw))
}

/// The size of a server's tables and memtables.
pub(super) fn data_bytes(view: &StatusView) -> u64 {
    let parts = ["table_bytes", "active_bytes", "frozen_bytes"];
    parts.iter().map(|name| view.metrics.total(MetricGroup::Engine, name)).sum()
}

pub(super) fn certificate_expiry_ms(view: &StatusView) -> Option<i64> {
    view.tls.as_ref().map(|tls| tls.expires_s.saturating_mul(1_000))
}

/// For lack of disk space, and for the limits of namespaces.
fn evicted_keys(view: &StatusView) -> u64 {
    let for_limits = view.namespaces.iter().map(|usage| usage.evicted_keys);
    for_limits.fold(view.metrics.total(MetricGroup::Own, "evicted_keys"), u64::saturating_add)
}

fn numbers(answer: &MemberAnswer) -> Value {
    let (view, recent) = (&answer.status, Throughput::recent(&answer.history.samples));
    let disk = view.identity.capacity.filter(|capacity| capacity.disk_bytes > 0);
    let load = view.members.iter().find(|member| member.own).and_then(|member| member.load);
    let others = view.members.iter().filter(|member| !member.own);
    json!({
        "version": view.identity.version,
        "uptime_ms": view.uptime_ms,
        "epoch": view.identity.epoch,
        "not_ready": view.health.not_ready,
        "keys": view.metrics.total(MetricGroup::Own, "live_keys"),
        "data_bytes": data_bytes(view),
        "disk_bytes": disk.map(|disk| disk.disk_bytes),
        "disk_free_bytes": disk.map(|disk| disk.disk_free_bytes),
        "disk_full": view.metrics.disk_full(),
        "cpu_permille": load.map(|load| load.cpu_permille),
        "resident_bytes": view.metrics.resident_bytes,
        "machine_memory_bytes": view.identity.capacity.map(|it| it.memory_bytes).filter(|bytes| *bytes > 0),
        "hits": view.metrics.hits,
        "misses": view.metrics.misses,
        "evicted_keys": evicted_keys(view),
        "clients": view.metrics.clients,
        "requests": rounded(recent.reads + recent.writes),
        "errors": rounded(recent.errors),
        "p99_us": recent.latency.p99_us(),
        "sync_p99_us": recent.syncs.p99_us(),
        "clock": { "state": view.clock.state, "off_ms": view.clock.off_ms },
        "hints": view.hints.iter().filter(|hints| hints.bytes > 0).collect::<Vec<_>>(),
        "repair_lag_ms": view.metrics.oldest_unreplicated_ms,
        "incomplete_slots": view.health.incomplete_slots,
        "backlog_slots": view.health.backlog_slots,
        "unfit": unfit(view),
        "certificate_expires_at_ms": certificate_expiry_ms(view),
        "last_backup_at_ms": view.last_backup_ms,
        "links": others.map(|member| link(view, member)).collect::<Vec<_>>(),
    })
}

fn link(view: &StatusView, to: &MemberView) -> Value {
    let mut links = view.encryption.links.iter();
    let open = links.find(|links| links.member == to.member && links.encrypted + links.plain > 0);
    json!({
        "to": to.member,
        "state": to.state(),
        "round_trip_ms": if to.live { to.round_trip_ms } else { None },
        "encrypted": open.map(|links| links.plain == 0),
        "error": to.unreached,
    })
}
