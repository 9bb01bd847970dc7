//! The answers of the health checks: yes, or the reason why not.

use super::owners::{Obstacle, Owners, QuorumFor};
use crate::{
    limits::{DRAIN_MS, LAYOUT_LAG_MS, MEET_MS, SETTLE_MS, SHARD_HUNG_MS, SHARD_STALL_MS},
    state::Shared,
    state::cluster::{CLUSTERS_DIFFER, SECRETS_DIFFER, VERSIONS_DIFFER, stop_turn::StopIntent},
};
use clockwise_admin::{findings::unfitness, tolerance::missing_copies, view::HealthView};
use clockwise_core::{
    base::ids::MemberNumber,
    limits::{LONG_STEP_MS, SLOTS},
    protocol::{
        message::{Fitness, FitnessReport},
        request::Need,
    },
    time::{hlc::Hlc, timekeeper::Standing},
};

/// The most members that one reason names.
const NAMED: usize = 5;
const RESTORED_APART: &str = "If their copies were restored one by one, the layout changed between the copies: restore all with one `clockwise restore`";
pub(crate) const AWAITS_UPGRADE: &str = "this server has the data of an older release, and serves once most members run this program: \
    restart all servers together with it. Until then the older program can use the data folder again";
const UNCONFIRMED: &str = "too few of the other servers have confirmed this process yet";

/// Whether the process works; else it needs a restart.
pub(crate) fn live(shared: &Shared) -> Result<(), String> {
    // A shard does not tick while it flushes its memtables at a stop.
    let stop_ms = if shared.lifecycle.stopping() { DRAIN_MS + SETTLE_MS } else { 0 };
    shards_run(shared, SHARD_HUNG_MS + stop_ms)
}

/// Whether this server can take requests. Other servers that are down do not matter: a load balancer would otherwise
/// remove the remaining servers too. A server that has just started waits for the others for a while.
pub(crate) fn ready(shared: &Shared) -> Result<(), String> {
    ready_but_for_policy(shared)?;
    awaited_policy(shared).map_or(Ok(()), Err)
}

/// Whether a load balancer should send clients here: the server is ready, fit and not cut off. Single slots do not count, because one
/// without a quorum would take all servers out of service.
pub(crate) fn serving(shared: &Shared) -> Result<(), String> {
    ready(shared)?;
    if !shared.sentinel.cut_off.get().contains(&None) || serves_locally(shared) {
        return fit_enough(shared);
    }
    let silent = shared.health.peers().into_iter().filter(|peer| !peer.answers).map(|peer| peer.member);
    let why = unreached(shared, silent).unwrap_or_else(|| "too few of the other servers answer".to_owned());
    Err(format!("this server is cut off: {why}"))
}

/// Whether the default levels need only this server's data centre, and most of its servers answer.
fn serves_locally(shared: &Shared) -> bool {
    let levels = shared.run_time.requests().levels;
    let is_local =
        [levels.read, levels.write].iter().all(|it| it.is_some_and(|it| it.need == Need::LocalQuorum));
    let Some(record) = shared.record().filter(|_| is_local) else { return false };
    let is_near = |number| record.member(number).is_some_and(|it| it.dc == shared.settings.dc);
    let near = Vec::from_iter(shared.health.peers().into_iter().filter(|peer| is_near(peer.member)));
    2 * (1 + near.iter().filter(|peer| peer.answers).count()) > 1 + near.len()
}

/// Fails if this server is unfit, and enough others can take its clients.
fn fit_enough(shared: &Shared) -> Result<(), String> {
    match unfit(shared, shared.health.fitness()) {
        Some(why) if shared.health.is_outranked() && !shared.sentinel.cut_off.get().contains(&None) => {
            Err(why)
        }
        _ => Ok(()),
    }
}

fn unfit(shared: &Shared, report: FitnessReport) -> Option<String> {
    if shared.health.awaits_dns() && report == (FitnessReport { fitness: Fitness::Behind, backlog_slots: 0 })
    {
        return Some("this server waits until DNS caches have its new address".to_owned());
    }
    let state = unfitness(report.fitness)?;
    Some(match report.backlog_slots {
        0 => format!("this server {state}"),
        slots => format!("this server {state}, with a backlog of {slots} slots"),
    })
}

/// Whether Sentinels may name this server. Unlike readiness, this outlasts the long steps of a busy server.
pub(crate) fn takes_clients(shared: &Shared) -> bool {
    !shared.lifecycle.stopping()
        && (shared.lifecycle.was_ready() || !is_loading(shared))
        && shards_run(shared, LONG_STEP_MS + SHARD_STALL_MS).is_ok()
}

/// Whether this server is ready, fit and has all its slots. Readiness also decides who gets requests, so the slots do not count if no
/// other server could take the requests: one damaged slot must not take the whole cluster out of service.
pub(crate) fn complete(shared: &Shared) -> Result<(), String> {
    ready(shared)?;
    let own = shared.condition(shared.clock.read().now.mono_ms);
    let slots = own.ok_or("this server has not counted its incomplete slots yet")?.incomplete.count;
    let peers = shared.health.peers();
    let conditions = peers.iter().filter(|peer| peer.answers).map(|peer| peer.condition);
    let incomplete: Vec<bool> = conditions.map(|it| it.is_some_and(|it| it.incomplete.count > 0)).collect();
    // A server that reaches nobody must assume that the others are complete.
    let is_needed = peers.is_empty() || (!incomplete.is_empty() && !incomplete.contains(&false));
    if slots == 0 {
        fit_enough(shared)
    } else if is_needed {
        Ok(())
    } else {
        Err(format!("{slots} slots of this server are being filled"))
    }
}

fn awaited_policy(shared: &Shared) -> Option<String> {
    shared.policy.waits_for(shared.clock.read().now.mono_ms).map(str::to_owned)
}

fn ready_but_for_policy(shared: &Shared) -> Result<(), String> {
    if shared.lifecycle.stopping() {
        return Err("this server is stopping".to_owned());
    }
    if shared.layout().is_none() {
        return Err(no_layout(shared));
    }
    if shared.lifecycle.awaits_upgrade() {
        let serves_reads = shared.is_alone() && check_self(shared).is_ok() && shared.topology().is_some();
        return if serves_reads { Ok(()) } else { Err(AWAITS_UPGRADE.to_owned()) };
    }
    clock_ready(shared)?;
    check_self(shared)?;
    cut_off_by(VERSIONS_DIFFER, shared).map_or(Ok(()), Err)?;
    cut_off_by(SECRETS_DIFFER, shared).map_or(Ok(()), Err)?;
    cut_off_by(CLUSTERS_DIFFER, shared).map_or(Ok(()), |why| Err(format!("{why}. {RESTORED_APART}")))?;
    let Some(since_ms) = shared.identity.confirmed_ms() else {
        return Err(UNCONFIRMED.to_owned());
    };
    if !shared.lifecycle.was_ready() {
        let waits = shared.clock.read().now.mono_ms < since_ms + MEET_MS;
        let reason = quorum(shared).err().or_else(|| clock_waits(shared));
        if waits && let Some(reason) = reason {
            return Err(reason);
        }
        shared.lifecycle.note_ready();
    }
    Ok(())
}

/// Whether clients of Redis should wait before they send commands. A server with a wrong clock is not ready, but passes
/// their commands on. Commands wait by themselves for a comparison of the policy.
pub(crate) fn is_loading(shared: &Shared) -> bool {
    clock_ready(shared).is_ok() && ready_but_for_policy(shared).is_err()
}

/// Whether every slot has a quorum of owners that can serve.
pub(crate) fn quorum(shared: &Shared) -> Result<(), String> {
    shortfall(shared, QuorumFor::Reads).map_or(Ok(()), |shortfall| Err(shortfall.why))
}

/// Whether every slot has a quorum of owners that can serve and whose disks are not full.
pub(crate) fn write_quorum(shared: &Shared) -> Result<(), String> {
    shortfall(shared, QuorumFor::Writes).map_or(Ok(()), |shortfall| Err(shortfall.why))
}

/// Why requests at quorum are not served yet.
pub(crate) fn waits_for(shared: &Shared, health: &HealthView) -> Option<String> {
    let unconfirmed = || (!shared.identity.is_confirmed()).then(|| UNCONFIRMED.to_owned());
    let upgrade = shared.lifecycle.awaits_upgrade().then(|| AWAITS_UPGRADE.to_owned());
    upgrade.or_else(|| health.no_quorum.clone()).or_else(unconfirmed).or_else(|| awaited_policy(shared))
}

/// Whether requests at quorum, and at this server's default levels, would succeed without this server, and without those that do not stay.
pub(super) fn safe_to_stop_with(
    shared: &Shared,
    intent: &dyn Fn(MemberNumber) -> Option<StopIntent>,
) -> Result<(), String> {
    // A server outside of a cluster owns nothing.
    let Some(record) = shared.record() else { return Ok(()) };
    let topology = shared.topology().ok_or_else(|| no_routing_map(shared))?;
    // A stalled or lagging server has an outdated view of the others.
    check_self(shared)?;
    if record.next().is_some() {
        return Err("a change of the cluster is under way: see `clockwise cluster status`".to_owned());
    }
    let replicas = record.layout().replicas();
    let owners = Owners::now(shared, record, &topology, QuorumFor::Stop).without_leaving(intent);
    let defaults = shared.run_time.requests().levels;
    let mut needs = vec![(Need::Quorum, "no quorum")];
    for (level, lacks) in [
        (defaults.read, "too few owners for --read-level"),
        (defaults.write, "too few owners for --write-level"),
    ] {
        needs.extend(level.filter(|level| level.need != Need::Quorum).map(|level| (level.need, lacks)));
    }
    for (need, lacks) in needs {
        let slots = owners.slots_short_of(need);
        if slots > 0 {
            let why = obstacles(shared, &owners).unwrap_or_else(|| format!("keys have {replicas} replicas"));
            return Err(format!("without this server {slots} slots would have {lacks}: {why}"));
        }
    }
    match shared
        .metrics
        .hints_by_target()
        .into_values()
        .find(|queue| queue.hints > 0 && owners.answers(queue.target))
    {
        Some(queue) => {
            Err(format!("this server is still delivering {} writes to {}", queue.hints, queue.target))
        }
        None => Ok(()),
    }
}

/// The results of all health checks, with the numbers behind them.
pub(crate) fn view(shared: &Shared) -> HealthView {
    let (board, now_ms) = (&shared.health, shared.clock.read().now.mono_ms);
    let [reads, writes] =
        [QuorumFor::Reads, QuorumFor::Writes].map(|quorum_for| shortfall(shared, quorum_for));
    let changes = shared.record().is_some_and(|record| record.next().is_some());
    let report = board.fitness();
    HealthView {
        fitness: report.fitness.name().to_owned(),
        unfit: unfit(shared, report),
        backlog_slots: report.backlog_slots.into(),
        not_ready: ready(shared).err(),
        not_serving: serving(shared).err(),
        not_safe_to_stop: safe_to_stop_with(shared, &|_| Some(StopIntent::Stays)).err(),
        slots_without_quorum: reads.as_ref().map_or(0, |shortfall| shortfall.slots),
        slots_without_write_quorum: writes.as_ref().map_or(0, |shortfall| shortfall.slots),
        no_quorum: reads.map(|shortfall| shortfall.why),
        no_write_quorum: writes.map(|shortfall| shortfall.why),
        incomplete_slots: shared.condition(now_ms).map_or(0, |own| own.incomplete.count.into()),
        fill_left_ms: shared.metrics.copy_rate.progress().and_then(|copy| copy.left_ms),
        missing_copies: shared.record().map_or(0, |record| missing_copies(&record) as u64),
        tick_ages_ms: board.tick_ages_ms(now_ms).collect(),
        layout_lag_ms: board.lag().map_or(0, |lag| now_ms.saturating_sub(lag.since_ms)),
        change_stage_ms: changes.then(|| board.record_age_ms(now_ms)),
    }
}

/// Slots without a quorum.
struct Shortfall {
    slots: u64,
    why: String,
}

fn shortfall(shared: &Shared, quorum_for: QuorumFor) -> Option<Shortfall> {
    let all = |why| Some(Shortfall { slots: SLOTS.into(), why });
    let Some(record) = shared.record() else { return all(no_layout(shared)) };
    let Some(topology) = shared.topology() else { return all(no_routing_map(shared)) };
    if let Err(why) = check_self(shared) {
        return all(why);
    }
    // With several replicas the other owners have the data.
    let damaged = shared.metrics.slots_salvaging();
    if damaged > 0 && topology.layout.replicas() == 1 {
        let why = format!(
            "{damaged} slots are damaged on the disk and have no other replica: restore a backup, or accept the loss with \
             `clockwise force-complete`"
        );
        return Some(Shortfall { slots: damaged, why });
    }
    let owners = Owners::now(shared, record, &topology, quorum_for);
    let slots = owners.slots_short_of(Need::Quorum);
    (slots > 0).then(|| {
        let can = if quorum_for == QuorumFor::Reads { "answer" } else { "take writes" };
        let why = obstacles(shared, &owners).unwrap_or_default();
        Shortfall { slots, why: format!("{slots} slots have no quorum of owners that {can}: {why}") }
    })
}

/// Whether requests get through this server itself: its shards run, and its layout is not outdated.
fn check_self(shared: &Shared) -> Result<(), String> {
    shards_run(shared, SHARD_STALL_MS)?;
    let now_ms = shared.clock.read().now.mono_ms;
    // Each step of a layout change reaches some members late. A server that has just started gets no grace: it has missed the step.
    let grace_ms = if shared.lifecycle.was_ready() { LAYOUT_LAG_MS } else { 0 };
    match shared.health.lag().filter(|lag| now_ms >= lag.since_ms + grace_ms) {
        Some(lag) => Err(format!(
            "this server is on the old layout of epoch {}, and others have epoch {}",
            lag.own.0, lag.newest.0
        )),
        None => Ok(()),
    }
}

fn shards_run(shared: &Shared, limit_ms: u64) -> Result<(), String> {
    let mut ages = shared.health.tick_ages_ms(shared.clock.read().now.mono_ms).enumerate();
    match ages.find(|(_, age_ms)| *age_ms >= limit_ms) {
        Some((shard, age_ms)) => Err(format!("shard {shard} of this server has stood still for {age_ms} ms")),
        None => Ok(()),
    }
}

/// Why a server has no quorum although others run: they give this `refusal`. Its clients should use the other servers.
fn cut_off_by(refusal: &str, shared: &Shared) -> Option<String> {
    let silent = shared.health.peers().into_iter().filter(|peer| !peer.answers);
    let mut troubles = silent.filter_map(|peer| shared.book.trouble(peer.member));
    troubles.any(|why| why.contains(refusal)).then(|| quorum(shared).err()).flatten()
}

fn no_layout(shared: &Shared) -> String {
    shared.own_address.rejoin_advice().or_else(|| shared.joining_advice()).unwrap_or_else(|| {
        "no layout is installed: run `clockwise init`, or `clockwise rejoin` if this is a member whose data folder is lost"
            .to_owned()
    })
}

/// Fails if the clock of this server's machine is wrong. Requests are then left to the other servers.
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
    let reserved =
        shared.identity.start_state().clock_reserved >= Hlc::from_wall_ms(shared.clock.read().now.wall_ms);
    let known = shared.clock.judgement().standing != Standing::Unknown;
    (!known || !reserved)
        .then(|| "its clock has not been compared with those of the other servers yet".to_owned())
}

/// Why there is no routing map yet.
fn no_routing_map(shared: &Shared) -> String {
    if shared.lifecycle.awaits_upgrade() {
        return AWAITS_UPGRADE.to_owned();
    }
    let layout = shared.layout();
    let members = layout.iter().flat_map(|layout| &layout.spec().members).map(|member| member.number);
    let unreached = unreached(shared, members).map(|why| format!(": {why}")).unwrap_or_default();
    format!("the other servers have not answered yet{unreached}")
}

/// Names the members that cannot serve, each with the reason. `None` if all others can.
fn obstacles(shared: &Shared, owners: &Owners) -> Option<String> {
    let has_trouble =
        |member, obstacle| obstacle == Obstacle::Silent && shared.book.trouble(member).is_some();
    let others = owners.obstacles().filter(|(_, obstacle)| *obstacle != Obstacle::Stopped);
    let (silent, others): (Vec<_>, Vec<_>) = others.partition(|&(member, it)| has_trouble(member, it));
    let mut reasons: Vec<String> =
        others.iter().take(NAMED).map(|(member, obstacle)| format!("{member} {obstacle}")).collect();
    reasons.extend(unreached(shared, silent.iter().map(|(member, _)| *member)));
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Members to which there is no connection, each with the reason, and what helps if they have moved.
fn unreached(shared: &Shared, members: impl Iterator<Item = MemberNumber>) -> Option<String> {
    let reasons = members.filter_map(|number| Some(format!("{number} at {}", shared.book.trouble(number)?)));
    let reasons: Vec<String> = reasons.take(NAMED).collect();
    (!reasons.is_empty())
        .then(|| format!("no connection to {}. If servers have moved: `clockwise meet`", reasons.join("; ")))
}
