//! What is wrong with a cluster, for `status --check` and `wait`. Servers of older versions report less of their health,
//! so their numbers are read too.

use super::survey::Survey;
use clockwise_admin::view::{Part, StatusView};
use std::process::ExitCode;

/// How well a cluster is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Grade {
    Healthy,
    /// Every slot has a quorum, but something needs attention.
    Degraded,
    /// Reads or writes at quorum fail, in some slots or through some server.
    Unavailable,
}

impl Grade {
    pub(super) fn name(self) -> &'static str {
        match self {
            Grade::Healthy => "healthy",
            Grade::Degraded => "degraded",
            Grade::Unavailable => "unavailable",
        }
    }

    pub(super) fn exit_code(self) -> ExitCode {
        ExitCode::from(match self {
            Grade::Healthy => 0,
            Grade::Degraded => 3,
            Grade::Unavailable => 5,
        })
    }
}

/// Everything that is wrong, worst first.
pub(super) struct Findings(Vec<(Grade, String)>);

impl Findings {
    pub(super) fn of(survey: &Survey) -> Findings {
        let asked = &survey.asked.1;
        if asked.identity.cluster.is_none() {
            let why = asked.waits_for.as_deref().unwrap_or("run `clockwise init`");
            return Findings(vec![(Grade::Unavailable, format!("the server belongs to no cluster: {why}"))]);
        }
        let mut all = Vec::new();
        for server in &survey.servers {
            let name = &server.member.member;
            match &server.answer {
                Err(why) => all.push((Grade::Degraded, format!("{name}: {why}"))),
                Ok((_, view)) => {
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

    pub(super) fn grade(&self) -> Grade {
        self.0.first().map_or(Grade::Healthy, |(grade, _)| *grade)
    }

    pub(super) fn reasons(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, why)| why.as_str())
    }
}

/// Why reads at quorum fail through a server.
pub(super) fn no_quorum(view: &StatusView) -> Option<String> {
    (!view.quorum).then(|| view.waits_for.clone().unwrap_or_else(|| "not every slot has a quorum".to_owned()))
}

/// Why reads or writes at quorum fail through a server.
fn refusal(view: &StatusView) -> Option<String> {
    no_quorum(view).or_else(|| view.health.as_ref()?.no_write_quorum.clone())
}

/// Why a server is not ready.
pub(super) fn not_ready(view: &StatusView) -> Option<String> {
    match &view.health {
        Some(health) => health.not_ready.clone(),
        None => view.waits_for.clone().or_else(|| view.clock_skewed.then(|| "its clock is wrong".to_owned())),
    }
}

/// Slots that a server owns and cannot answer reads from. An older server also counts those that a change copies to it.
pub(super) fn incomplete_slots(view: &StatusView, changes: bool) -> u64 {
    let total = |name| view.metrics.total(Part::Fill, name);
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
    let held = view.hints.iter().filter(|held| held.bytes > 0);
    flaws.extend(held.map(|held| format!("holds {} bytes of writes for {}", held.bytes, held.member)));
    flaws
}
