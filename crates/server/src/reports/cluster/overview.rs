//! `/v1/cluster`: is the cluster well, and may a server be stopped?

use super::{Snapshot, ring, servers, traffic};
use clockwise_admin::{
    findings::{Cause, Finding, Findings, Grade, too_few_copies, unsafe_to_stop_of, warnings},
    survey::{Survey, Surveyed},
    view::MetricGroup,
};
use serde_json::{Value, json};

pub(crate) fn cluster(snapshot: &Snapshot) -> Value {
    let (survey, own) = (&snapshot.survey, &snapshot.survey.first.view);
    let findings = Findings::of(survey);
    let known = || snapshot.answers.iter().map(|(name, answer)| (name, &answer.status));
    let expiry = known().filter_map(|(name, view)| Some((servers::certificate_expiry_ms(view)?, name))).min();
    let server = |server: &Surveyed| {
        let hanging = || Some(format!("{} has just stopped answering", snapshot.hanging.as_ref()?));
        let reason =
            server.answer.as_ref().ok().map(|reply| unsafe_to_stop_of(survey, &reply.view).or_else(hanging));
        json!({
            "name": server.member.member,
            "state": servers::state(survey, server),
            "safe_to_stop": reason.as_ref().map(Option::is_none),
            "not_safe_to_stop": reason.flatten(),
        })
    };
    json!({
        "now_ms": snapshot.now_ms,
        "server": snapshot.own_name(),
        "cluster": own.identity.cluster,
        "epoch": snapshot.epoch(),
        "replicas": own.replicas,
        "changing": survey.changes(),
        "grade": findings.grade().name(),
        "summary": summary(findings.grade(), survey),
        "findings": findings.iter().filter(|it| !is_repetition(survey, it)).map(finding).collect::<Vec<_>>(),
        "warnings": warnings(survey, (snapshot.now_ms / 1_000) as i64),
        "servers": survey.servers.iter().map(server).collect::<Vec<_>>(),
        "slots": ring::slot_counts(snapshot),
        "keys": keys(survey),
        "data_bytes": known().map(|(_, view)| servers::data_bytes(view)).sum::<u64>(),
        "hints": survey.views().flat_map(|(_, view)| &view.hints).map(|hints| hints.hints).sum::<u64>(),
        "traffic": traffic::series(snapshot),
        "last_backup_at_ms": known().filter_map(|(_, view)| view.last_backup_ms).max(),
        "feeds": own.feeds,
        "certificate": expiry.map(|(time_ms, name)| json!({ "server": name, "expires_at_ms": time_ms })),
        "default_is_admin": own.default_user.is_admin && !own.default_user.is_local_and_open,
    })
}

fn summary(grade: Grade, survey: &Survey) -> &'static str {
    match grade {
        Grade::Healthy if too_few_copies(survey).is_some() => {
            "All servers answer, but the cluster was made with fewer servers than replicas"
        }
        Grade::Healthy => "All servers answer, and every slot has all its copies",
        Grade::Degraded => "Requests are served, but something needs attention",
        Grade::Unavailable => "Some requests fail",
    }
}

/// Whether a server only misses a member that has a finding of its own, because it does not answer.
fn is_repetition(survey: &Survey, finding: &Finding) -> bool {
    let Cause::Misses(name) = &finding.cause else { return false };
    survey.servers.iter().any(|server| server.member.member == *name && server.answer.is_err())
}

fn finding(finding: &Finding) -> Value {
    let (remedy, command) = finding.cause.remedy();
    json!({
        "grade": finding.grade.name(),
        "server": finding.server,
        "message": finding.message(),
        "remedy": remedy,
        "command": command,
    })
}

/// Estimates the keys of the cluster from the keys per slot of the members that answer.
fn keys(survey: &Survey) -> u64 {
    let Some(record) = &survey.record else { return 0 };
    let (mut keys, mut slots) = (0, 0);
    for (member, owned) in record.layout().shares() {
        let name = member.to_string();
        if let Some((_, view)) = survey.views().find(|(of, _)| *of == name) {
            keys += u128::from(view.metrics.total(MetricGroup::Own, "live_keys"));
            slots += u128::from(owned);
        }
    }
    let all = (keys * u128::from(clockwise_core::limits::SLOTS)).checked_div(slots).unwrap_or(0);
    u64::try_from(all).unwrap_or(u64::MAX)
}
