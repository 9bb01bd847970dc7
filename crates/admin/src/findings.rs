//! Finds what is wrong with a cluster. Older servers report less about their health, so their metrics are read too.

use crate::{
    survey::{StatusReply, Survey},
    view::{MetricGroup, StatusView},
};

/// The health of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Grade {
    /// Nothing is wrong.
    Healthy,
    /// Every slot has a quorum, but something needs attention.
    Degraded,
    /// Reads or writes at quorum fail, in some slots or through some server.
    Unavailable,
}

impl Grade {
    /// In one word.
    pub fn name(self) -> &'static str {
        match self {
            Grade::Healthy => "healthy",
            Grade::Degraded => "degraded",
            Grade::Unavailable => "unavailable",
        }
    }
}

/// Everything that is wrong, worst first.
pub struct Findings(Vec<(Grade, String)>);

impl Findings {
    /// Evaluates the answers of all servers.
    pub fn of(survey: &Survey) -> Findings {
        let first = &survey.first.view;
        if first.identity.cluster.is_none() {
            let why = first.waits_for.as_deref().unwrap_or("run `clockwise init`");
            return Findings(vec![(Grade::Unavailable, format!("the server belongs to no cluster: {why}"))]);
        }
        let mut all = Vec::new();
        for server in &survey.servers {
            let name = &server.member.member;
            match &server.answer {
                Err(why) => all.push((Grade::Degraded, format!("{name}: {why}"))),
                Ok(StatusReply { view, .. }) => {
                    // Clients are not sent to a server that joins.
                    let refusal = refusal(view).filter(|_| !server.joins);
                    all.extend(refusal.map(|why| (Grade::Unavailable, format!("{name}: {why}"))));
                    let flaws = flaws(view, server.joins, survey.changes()).into_iter();
                    all.extend(flaws.map(|why| (Grade::Degraded, format!("{name}: {why}"))));
                }
            }
        }
        all.sort_by_key(|(grade, _)| std::cmp::Reverse(*grade));
        Findings(all)
    }

    /// The grade of the worst finding.
    pub fn grade(&self) -> Grade {
        self.0.first().map_or(Grade::Healthy, |(grade, _)| *grade)
    }

    /// A sentence for each finding.
    pub fn reasons(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, why)| why.as_str())
    }
}

/// Why reads at quorum fail through a server.
pub fn no_quorum(view: &StatusView) -> Option<String> {
    (!view.quorum).then(|| view.waits_for.clone().unwrap_or_else(|| "not every slot has a quorum".to_owned()))
}

/// Why reads or writes at quorum fail through a server.
fn refusal(view: &StatusView) -> Option<String> {
    no_quorum(view).or_else(|| view.health.as_ref()?.no_write_quorum.clone())
}

/// Why a server is not ready.
pub fn not_ready(view: &StatusView) -> Option<String> {
    match &view.health {
        Some(health) => health.not_ready.clone(),
        None => view.waits_for.clone().or_else(|| view.clock_skewed.then(|| "its clock is wrong".to_owned())),
    }
}

/// Owned slots that a server cannot serve reads from. 0 for an older server while the layout `changes`, as it counts incoming slots too.
pub fn incomplete_slots(view: &StatusView, changes: bool) -> u64 {
    let total = |name| view.metrics.total(MetricGroup::Fill, name);
    match &view.health {
        Some(health) => health.incomplete_slots,
        None if changes => 0,
        None => total("slots_salvaging") + total("slots_filling"),
    }
}

/// What needs attention at a server.
fn flaws(view: &StatusView, joins: bool, changes: bool) -> Vec<String> {
    let mut flaws = Vec::new();
    if view.quorum && !joins {
        flaws.extend(not_ready(view).or_else(|| view.waits_for.clone()));
    }
    let missed = view.members.iter().filter(|member| member.state() != "live");
    flaws.extend(missed.map(|member| format!("sees {} as {}", member.member, member.state())));
    let incomplete = incomplete_slots(view, changes);
    flaws.extend((incomplete > 0).then(|| format!("{incomplete} slots are being filled")));
    flaws.extend(view.metrics.disk_full().then(|| "its disk is full".to_owned()));
    flaws.extend((view.clock.state == "apart").then(|| "no majority of the clocks agrees".to_owned()));
    flaws.extend(view.tls.iter().flat_map(|tls| tls.problems.clone()));
    let hints = view.hints.iter().filter(|hints| hints.bytes > 0);
    flaws.extend(hints.map(|hints| format!("holds {} bytes of writes for {}", hints.bytes, hints.member)));
    flaws
}

/// Why the cluster is not healthy.
pub fn unhealthy(survey: &Survey) -> Option<String> {
    Findings::of(survey).reasons().next().map(str::to_owned)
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
    let first = &survey.first.view;
    let Some(health) = &first.health else {
        // An older server has no such health check. A healthy cluster can do without one of three owners.
        let few = survey.record.as_ref().is_some_and(|record| record.layout().replicas() < 3);
        return if few { Some("keys have fewer than 3 replicas".to_owned()) } else { unstable(survey) };
    };
    // Gossip does not show that an older server is rebuilding slots.
    let mut older = survey.views().filter(|(_, view)| view.health.is_none());
    let filling = older.find(|(_, view)| incomplete_slots(view, false) > 0);
    let filling = filling.map(|(name, _)| format!("{name} has slots that are being filled"));
    // A server that has just started may reach the first server, but not yet the others.
    let others = survey.views().filter(|(name, _)| Some(*name) != first.name());
    let mut unready = others.filter_map(|(name, view)| Some(format!("{name}: {}", no_quorum(view)?)));
    health.not_safe_to_stop.clone().or(filling).or_else(|| unready.next())
}
