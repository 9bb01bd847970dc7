//! Finds what is wrong with a cluster.

pub use crate::grade::Grade;
use crate::{
    amounts::size,
    error::ErrorKind,
    owners::{NamespaceHealth, slot_grades},
    survey::{StatusReply, Survey},
    tolerance::missing_copies,
    view::{MetricGroup, NamespaceUsage, NamespaceView, StatusView},
};
use clockwise_core::protocol::message::Fitness;

/// A certificate that expires within this many days gets a warning, as in the shipped alerts.
const EXPIRY_WARNING_DAYS: i64 = 7;
/// So does a namespace that has used this share of its size limit.
const NEARLY_FULL: f64 = 0.9;
/// A server that joins has this long to meet the members, in milliseconds.
const JOINER_MEETS_MS: u64 = 15_000;

/// What is wrong.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The server belongs to no cluster.
    NoCluster,
    /// The member gives no answer, with this kind of error.
    Silent(ErrorKind),
    /// Too few owners of some slots can serve.
    NoQuorum,
    /// The server does not take requests.
    NotReady,
    /// The server does not see this member as live.
    Misses(String),
    /// Slots are being rebuilt.
    Filling,
    /// The server is behind, loses packets or has a hung disk.
    Unfit,
    /// Transfers of slots have failed their audit.
    TransferMismatch,
    /// The disk takes no more data.
    DiskFull,
    /// Disk space is short, and eviction frees none.
    EvictionBlocked,
    /// The clocks differ.
    ClocksApart,
    /// The certificate has expired, or its files were ignored.
    Certificate,
    /// The server holds writes for another one.
    Hints,
    /// Too few servers are left for the number of replicas.
    MissingCopies,
    /// A namespace refuses writes for its size limit.
    NamespaceFull,
}

impl Cause {
    /// What helps, and the command for it if there is one.
    pub fn remedy(&self) -> (&'static str, Option<&'static str>) {
        const WAIT: Option<&str> = Some("clockwise wait --for healthy");
        match self {
            Cause::NoCluster => ("Form a cluster with `clockwise init`, or add this server to one.", None),
            Cause::Silent(ErrorKind::WrongServer) => (
                "Start the member on its own data folder. If that is lost, use `clockwise rejoin`. If half of the members \
                 have lost theirs, use `clockwise cluster recover`.",
                None,
            ),
            Cause::Silent(ErrorKind::Invalid | ErrorKind::Refused(_) | ErrorKind::Tls) => (
                "The server may be well, but cannot be asked: see the reason. The command line logs in by itself.",
                Some("clockwise status"),
            ),
            Cause::Silent(_) => (
                "Start the server, or check its machine and the network. If it is lost for good, replace it with \
                 `clockwise cluster plan --replace`.",
                None,
            ),
            Cause::NoQuorum => {
                ("Mend the servers that are named. Requests succeed again as soon as enough owners do.", None)
            }
            Cause::NotReady => {
                ("After a start this passes within seconds. Otherwise read the server's log.", WAIT)
            }
            Cause::Misses(_) => {
                ("If this lasts, check the network between the peer ports, and the cluster secret.", None)
            }
            Cause::Filling => ("Keep the other owners running until the slots are filled.", WAIT),
            Cause::Unfit => (
                "Keep the other servers running. A backlog shrinks by itself; a disk or a network needs a check.",
                WAIT,
            ),
            Cause::TransferMismatch => (
                "All data is kept, and the transfers are repeated. If this lasts, keep all servers, compare the copies, and report a bug.",
                Some("clockwise verify"),
            ),
            Cause::DiskFull => ("Make room on the disk, or add a server.", None),
            Cause::EvictionBlocked => {
                ("Remove the cause, or make room on the disk before writes are refused.", None)
            }
            Cause::ClocksApart => ("Set the clocks, with a time service such as chrony.", None),
            Cause::Certificate => {
                ("Put a valid certificate and its key into the files. The server reads them by itself.", None)
            }
            Cause::Hints => ("The writes are delivered once their owner is back.", WAIT),
            Cause::MissingCopies => (
                "Add servers with `clockwise cluster plan --add`, or accept fewer copies with `--replicas`.",
                None,
            ),
            Cause::NamespaceFull => (
                "Delete keys, or change `--max-size` or `--eviction` with `clockwise namespace set`.",
                Some("clockwise namespace list"),
            ),
        }
    }
}

/// One thing that is wrong.
#[derive(Clone, Debug)]
pub struct Finding {
    /// How bad it is.
    pub grade: Grade,
    /// The member at which it was found.
    pub server: Option<String>,
    /// What it is.
    pub cause: Cause,
    /// The sentence, which begins with the name of the member.
    reason: String,
}

impl Finding {
    /// The sentence without the name of the member.
    pub fn message(&self) -> &str {
        &self.reason[self.server.as_ref().map_or(0, |name| name.len() + ": ".len())..]
    }
}

/// Everything that is wrong, worst first.
pub struct Findings(Vec<Finding>);

impl Findings {
    /// Evaluates the answers of all servers.
    pub fn of(survey: &Survey) -> Findings {
        let first = &survey.first.view;
        if first.identity.cluster.is_none() {
            let why = first.waits_for.as_deref().unwrap_or("run `clockwise init`");
            let reason = format!("the server belongs to no cluster: {why}");
            return Findings(vec![Finding {
                grade: Grade::Unavailable,
                server: None,
                cause: Cause::NoCluster,
                reason,
            }]);
        }
        let mut all = Vec::new();
        for server in &survey.servers {
            let name = &server.member.member;
            let found = |grade, cause, why: &str| Finding {
                grade,
                server: Some(name.clone()),
                cause,
                reason: format!("{name}: {why}"),
            };
            match &server.answer {
                Err(why) => all.push(found(Grade::Degraded, Cause::Silent(why.kind.clone()), &why.message)),
                Ok(StatusReply { view, .. }) => {
                    // Clients are not sent to a server that joins.
                    if !server.joins
                        && let Some(why) = refusal(view)
                    {
                        all.push(found(Grade::Unavailable, Cause::NoQuorum, &why));
                    }
                    let flaws = flaws(view, server.joins).into_iter();
                    all.extend(flaws.map(|(cause, why)| found(Grade::Degraded, cause, &why)));
                }
            }
        }
        let of_cluster = |grade, cause, reason| Finding { grade, server: None, cause, reason };
        all.extend(hung_slots(survey).map(|why| of_cluster(Grade::Unavailable, Cause::NoQuorum, why)));
        if all.iter().any(|finding| finding.cause == Cause::NoQuorum) {
            all.extend(
                stopped_namespaces(survey).map(|why| of_cluster(Grade::Unavailable, Cause::NoQuorum, why)),
            );
        }
        if survey.record.as_ref().is_some_and(|record| missing_copies(record) > 0) {
            all.extend(
                too_few_copies(survey).map(|why| of_cluster(Grade::Degraded, Cause::MissingCopies, why)),
            );
        }
        for usage in usages(survey).filter(|usage| usage.full) {
            let why =
                format!("the namespace {} is full, and refuses writes: {}", usage.name, filling(&usage));
            all.push(of_cluster(Grade::Degraded, Cause::NamespaceFull, why));
        }
        all.sort_by_key(|finding| std::cmp::Reverse(finding.grade));
        Findings(all)
    }

    /// The grade of the worst finding.
    pub fn grade(&self) -> Grade {
        self.0.first().map_or(Grade::Healthy, |finding| finding.grade)
    }

    /// All findings.
    pub fn iter(&self) -> impl Iterator<Item = &Finding> {
        self.0.iter()
    }

    /// A sentence for each finding.
    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|finding| finding.reason.as_str())
    }
}

/// Says so if keys have fewer owners than the layout asks for, also in a cluster that never had more.
pub fn too_few_copies(survey: &Survey) -> Option<String> {
    let layout = survey.record.as_ref()?.layout();
    let (has, wants) = (layout.replicas(), usize::from(layout.spec().replicas));
    (has < wants).then(|| format!("every key has only {has} of {wants} copies, for lack of servers"))
}

/// A server counts an owner with a hung disk for its quorums, because that owner still answers.
fn hung_slots(survey: &Survey) -> Option<String> {
    let hung = survey.views().filter(|(_, view)| view.health.fitness == Fitness::HungDisk.name());
    let hung = Some(crate::names::listed(hung.map(|(name, _)| name))).filter(|names| !names.is_empty())?;
    let slots = slot_grades(survey).into_iter().filter(|grade| *grade == Grade::Unavailable).count();
    (slots > 0)
        .then(|| format!("{slots} slots have too few owners that take writes, with hung disks at {hung}"))
}

/// Names the namespaces without a majority of owners that take writes.
fn stopped_namespaces(survey: &Survey) -> Option<String> {
    let is_stopped = |it: &&NamespaceView| NamespaceHealth::of(it, survey).grade == Grade::Unavailable;
    let all = survey.first.view.namespace_list.iter();
    let names = Vec::from_iter(all.filter(is_stopped).map(|it| it.name.clone()));
    (!names.is_empty())
        .then(|| format!("namespaces with too few owners that take writes: {}", crate::names::listed(&names)))
}

fn usages(survey: &Survey) -> impl Iterator<Item = NamespaceUsage> {
    NamespaceUsage::of_cluster(survey.views().map(|(_, view)| view)).into_values()
}

fn filling(usage: &NamespaceUsage) -> String {
    format!("{} of {}", size(usage.bytes), size(usage.max_bytes.unwrap_or(0)))
}

/// Why reads at quorum fail through a server.
pub fn no_quorum(view: &StatusView) -> Option<String> {
    (!view.quorum).then(|| view.waits_for.clone().unwrap_or_else(|| "not every slot has a quorum".to_owned()))
}

/// Why reads or writes at quorum fail through a server.
fn refusal(view: &StatusView) -> Option<String> {
    no_quorum(view).or_else(|| view.health.no_write_quorum.clone())
}

/// A verdict, as the rest of a sentence about the server. `None` if it is fit.
pub fn unfitness(fitness: Fitness) -> Option<&'static str> {
    match fitness {
        Fitness::Fit | Fitness::Slow | Fitness::Blocked => None,
        Fitness::Behind => Some("is catching up"),
        Fitness::PacketLoss => Some("loses packets"),
        Fitness::HungDisk => Some("has a hung disk"),
    }
}

/// Why a server is unfit, unless its incomplete slots say it all.
pub fn unfit(view: &StatusView) -> Option<String> {
    let health = &view.health;
    let rebuilds = health.incomplete_slots > 0 && health.fitness == Fitness::Behind.name();
    if rebuilds { None } else { health.unfit.clone() }
}

/// What needs attention at a server.
fn flaws(view: &StatusView, joins: bool) -> Vec<(Cause, String)> {
    let mut flaws = Vec::new();
    if view.quorum && !joins {
        let cause = if view.clock.state == "wrong" { Cause::ClocksApart } else { Cause::NotReady };
        let why = view.health.not_ready.clone().or_else(|| view.waits_for.clone());
        flaws.extend(why.map(|why| (cause, why)));
    }
    let meets = joins && view.health.change_stage_ms.is_none_or(|age_ms| age_ms < JOINER_MEETS_MS);
    for member in view.members.iter().filter(|member| member.state() != "live" && !meets) {
        flaws.push((
            Cause::Misses(member.member.clone()),
            format!("sees {} as {}", member.member, member.state()),
        ));
    }
    let incomplete = view.health.incomplete_slots;
    flaws.extend((incomplete > 0).then(|| (Cause::Filling, format!("{incomplete} slots are being filled"))));
    // A server whose resync has stalled is fit.
    let backlog = Some(view.health.backlog_slots).filter(|slots| *slots > 0 && incomplete == 0);
    let lacks = backlog.map(|slots| format!("{slots} slots may lack writes that this server has missed"));
    // A server that joins owns nothing yet, so no request misses what it lacks.
    if !joins || view.health.fitness != Fitness::Behind.name() {
        flaws.extend(unfit(view).or(lacks).map(|why| (Cause::Unfit, why)));
    }
    let mismatches = view.metrics.total(MetricGroup::Exchange, "mismatches");
    if mismatches > 0 {
        flaws.push((
            Cause::TransferMismatch,
            format!("{mismatches} transfers of slots have failed their audit"),
        ));
    }
    flaws.extend(view.metrics.disk_full().then(|| (Cause::DiskFull, "its disk is full".to_owned())));
    let blocked = view.metrics.eviction_blocked.iter();
    flaws.extend(blocked.map(|why| (Cause::EvictionBlocked, format!("disk space is short: {why}"))));
    if view.clock.state == "apart" {
        flaws.push((Cause::ClocksApart, "no majority of the clocks agrees".to_owned()));
    }
    flaws.extend(view.tls.iter().flat_map(|tls| &tls.problems).map(|why| (Cause::Certificate, why.clone())));
    for hints in view.hints.iter().filter(|hints| hints.bytes > 0) {
        flaws.push((Cause::Hints, format!("holds {} bytes of writes for {}", hints.bytes, hints.member)));
    }
    flaws
}

/// What will cause trouble later. It does not lower the grade: the remedy may be a rolling restart, which waits for `healthy`.
pub fn warnings(survey: &Survey, now_s: i64) -> Vec<String> {
    let soon = now_s..now_s + EXPIRY_WARNING_DAYS * 86_400;
    let mut all = Vec::new();
    for (name, view) in survey.views() {
        if view.password_file_changed {
            all.push(format!(
                "{name}: its password file has changed, but it keeps the old password until it restarts"
            ));
        }
        all.extend(view.temporary_levels.iter().map(|(setting, level)| {
            format!(
                "{name}: its {setting} is {level}, temporarily: once a majority is back, `clockwise config unset {setting}` or \
                 `config set` ends that"
            )
        }));
        if let Some(tls) = view.tls.as_ref().filter(|tls| soon.contains(&tls.expires_s)) {
            all.push(format!("{name}: its TLS certificate expires at {}: renew it", tls.expires));
        }
    }
    for usage in usages(survey).filter(|usage| !usage.full && !usage.evicts_any_key) {
        if usage.max_bytes.is_some_and(|limit| usage.bytes as f64 > NEARLY_FULL * limit as f64) {
            all.push(format!("the namespace {} is nearly full: {}", usage.name, filling(&usage)));
        }
    }
    all.extend(crate::held_back::collection(survey));
    all
}

/// Why the cluster is not healthy. A full namespace does not count: one application must not hold up restarts and backups.
/// Nor do the copies that are missing after a shrink, because no waiting brings them back.
pub fn unhealthy(survey: &Survey) -> Option<String> {
    Findings::of(survey)
        .0
        .into_iter()
        .find(|it| !matches!(it.cause, Cause::NamespaceFull | Cause::MissingCopies))
        .map(|it| it.reason)
}

/// Why the cluster is not healthy, or is still changing.
pub fn unstable(survey: &Survey) -> Option<String> {
    if survey.changes() {
        return Some("a change of the cluster is under way: see `clockwise cluster status`".to_owned());
    }
    let epoch = survey.first.view.identity.epoch;
    let other = survey.views().find(|(_, view)| view.identity.epoch != epoch);
    let other = other.map(|(name, view)| format!("{name} has epoch {}, not {epoch}", view.identity.epoch));
    other.or_else(|| unhealthy(survey))
}

/// Why requests may fail without the first server of the survey.
pub fn unsafe_to_stop(survey: &Survey) -> Option<String> {
    unsafe_to_stop_of(survey, &survey.first.view)
}

/// Why requests may fail without the server that has given this answer.
pub fn unsafe_to_stop_of(survey: &Survey, server: &StatusView) -> Option<String> {
    // A server that has just started may reach this server, but not yet the others.
    let others = survey.views().filter(|(name, _)| Some(*name) != server.name());
    let mut unready = others.filter_map(|(name, view)| Some(format!("{name}: {}", no_quorum(view)?)));
    server.health.not_safe_to_stop.clone().or_else(|| unready.next())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::{HealthView, MemberView};

    #[test]
    fn a_server_that_joins_has_time_to_meet_the_members_and_may_be_behind() {
        let causes = |fitness: Fitness, age_ms, joins| {
            let view = StatusView {
                members: vec![MemberView { member: "s1".into(), ..MemberView::default() }],
                health: HealthView {
                    fitness: fitness.name().into(),
                    unfit: unfitness(fitness).map(str::to_owned),
                    change_stage_ms: Some(age_ms),
                    ..HealthView::default()
                },
                ..StatusView::default()
            };
            Vec::from_iter(flaws(&view, joins).into_iter().map(|(cause, _)| cause))
        };
        let misses = || Cause::Misses("s1".into());
        assert_eq!(causes(Fitness::Behind, 0, true), []);
        assert_eq!(causes(Fitness::Behind, 0, false), [misses(), Cause::Unfit]);
        assert_eq!(causes(Fitness::HungDisk, JOINER_MEETS_MS, true), [misses(), Cause::Unfit]);
    }
}
