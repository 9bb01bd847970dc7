//! What the commands, users and settings of a source mean for a move.

use super::survey::SourceSurvey;
use crate::acl_file::{AclFile, command_named};
use clockwise_admin::amounts::span;
use serde::Serialize;
use std::collections::BTreeSet;

/// Commands of replicas and of this check, which say nothing about applications.
const INTERNAL: &str =
    "asking client|no-touch function|list host: module module|list post psync replconf restore-asking sync";
/// Commands of operators and their tools, with all subcommands.
const OPERATING: &str = "acl bgrewriteaof bgsave cluster commandlog config debug failover function hotkeys lastsave latency lolwut \
    memory migrate module monitor pfdebug pfselftest replicaof save shutdown slaveof slowlog";
/// Modules that every Redis 8 or Valkey 9 has. Their use shows in commands and types.
const BUILT_IN: &str = "lua vectorset";
/// Commands whose keys should share a slot, what happens otherwise, and how much that matters.
const SEVERAL_KEYS: [(&str, &str, NamespaceNeed); 3] = [
    ("eval evalsha eval_ro evalsha_ro fcall fcall_ro", "a script gets CROSSSLOT", NamespaceNeed::Needed),
    (
        "exec watch lmove blmove rpoplpush brpoplpush smove msetnx rename renamenx copy bitop pfmerge sdiffstore sinterstore \
         sunionstore zdiffstore zinterstore zunionstore zrangestore geosearchstore",
        "the command is atomic, but slower",
        NamespaceNeed::Advised,
    ),
    ("mset", "the command works, but is not atomic", NamespaceNeed::Advised),
];

/// One thing that the check has found.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct SourceFinding {
    /// A word for programs.
    pub topic: &'static str,
    /// What it is, and what to do.
    pub message: String,
}

/// Whether the applications of a source need a namespace.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NamespaceNeed {
    /// Nothing relies on keys of several slots.
    #[default]
    NotNeeded,
    /// All commands work without one, but some are slower, or lose their atomicity.
    Advised,
    /// Scripts are in use. Statistics do not show whether their keys share a slot.
    Needed,
    /// The source does not tell its commands.
    Unknown,
}

/// All that the check has found besides keys.
#[derive(Default, Debug, Serialize)]
pub struct SourceFindings {
    /// What will not work.
    pub problems: Vec<SourceFinding>,
    /// What needs a step of its own.
    pub notes: Vec<SourceFinding>,
    /// What the source did not tell.
    pub unchecked: Vec<SourceFinding>,
    /// Whether a namespace is needed.
    pub namespace: NamespaceNeed,
    /// Why.
    pub namespace_reasons: Vec<String>,
}

fn is_in(list: &str, name: &str) -> bool {
    list.split(' ').any(|it| it == name)
}

/// `None`: there is no name.
fn listed(names: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

fn calls(survey: &SourceSurvey, is_meant: impl Fn(&str) -> bool) -> Option<String> {
    listed(survey.calls.iter().filter(|(name, _)| is_meant(name)).map(|(name, count)| {
        format!(
            "{} ({count} call{})",
            name.to_uppercase().replace('|', " "),
            if *count == 1 { "" } else { "s" }
        )
    }))
}

impl SourceFindings {
    pub(super) fn of(survey: &SourceSurvey) -> SourceFindings {
        let mut findings = SourceFindings::default();
        survey.unasked.iter().for_each(|(topic, why)| findings.gap(topic, why.clone()));
        findings.judge_commands(survey);
        findings.judge_features(survey);
        findings.judge_eviction(survey);
        findings.judge_users(survey);
        (findings.namespace, findings.namespace_reasons) = namespace_need(survey);
        findings
    }

    fn problem(&mut self, topic: &'static str, message: String) {
        self.problems.push(SourceFinding { topic, message });
    }

    fn note(&mut self, topic: &'static str, message: String) {
        self.notes.push(SourceFinding { topic, message });
    }

    fn gap(&mut self, topic: &'static str, message: String) {
        self.unchecked.push(SourceFinding { topic, message });
    }

    fn judge_commands(&mut self, survey: &SourceSurvey) {
        let is_lacking = |name: &str| command_named(name).is_none() && !is_in(INTERNAL, name);
        let is_operating = |name: &str| is_in(OPERATING, name.split('|').next().unwrap_or(name));
        if let Some(names) = calls(survey, |name| is_lacking(name) && !is_operating(name)) {
            self.problem("commands", format!("the source has run commands that Clockwise lacks: {names}"));
        }
        if let Some(names) = calls(survey, |name| is_lacking(name) && is_operating(name)) {
            self.note(
                "commands",
                format!("Clockwise lacks these commands of operators and their tools: {names}"),
            );
        }
        let uptime_s = survey.fields("uptime_in_seconds").filter_map(|it| it.parse::<u64>().ok()).min();
        if let Some(uptime_s) = uptime_s
            && !survey.calls.is_empty()
        {
            let time = span(uptime_s.saturating_add(1).saturating_mul(1_000));
            self.note(
                "commands",
                format!("the statistics cover at most {time}, and show neither options nor keys"),
            );
        }
        if survey.fields("role").any(|role| role == "slave") {
            self.gap(
                "replicas",
                "a replica does not count the reads and scripts of its master: check the master".into(),
            );
        } else if survey.fields("connected_slaves").any(|count| count != "0") {
            self.gap("replicas", "commands that clients send to replicas are not counted".into());
        }
    }

    fn judge_features(&mut self, survey: &SourceSurvey) {
        let has_some = |name| survey.fields(name).any(|count| count != "0");
        let unnamed = || has_some("number_of_libraries").then(|| "see FUNCTION LIST".to_owned());
        if let Some(names) = listed(&survey.libraries).or_else(unnamed) {
            self.problem(
                "functions",
                format!("the source's functions ({names}) are not copied: rewrite them for EVAL"),
            );
        }
        if let Some(names) = listed(survey.modules.iter().filter(|name| !is_in(BUILT_IN, name))) {
            self.note("modules", format!("the source has loaded modules ({names}), and Clockwise has none"));
        }
        if survey.has_notifications {
            self.problem("notifications", "the source sends keyspace notifications: use a namespace, and set notify-keyspace-events there".into());
        }
        if has_some("tracking_clients") {
            self.problem("tracking", "clients of the source use CLIENT TRACKING, which needs a namespace; a running `import --follow` is one".into());
        }
    }

    fn judge_eviction(&mut self, survey: &SourceSurvey) {
        if BTreeSet::from_iter(survey.fields("maxmemory")) == BTreeSet::from(["0"]) {
            return;
        }
        for policy in BTreeSet::from_iter(survey.fields("maxmemory_policy")) {
            let nearest = match policy.starts_with("volatile") {
                true => "`volatile`, which deletes the keys that expire first",
                false => "`all`, which deletes the keys that were written longest ago",
            };
            let remedy = format!("set the eviction of the cluster or namespace to {nearest}");
            match policy {
                "noeviction" => {}
                "allkeys-lru" | "allkeys-lfu" | "volatile-lru" | "volatile-lfu" => self.note(
                    "eviction",
                    format!("the source evicts by {policy}: set the eviction of the cluster or namespace to the same"),
                ),
                "volatile-ttl" | "allkeys-lrm" => {
                    self.note("eviction", format!("the source evicts by {policy}: {remedy}"))
                }
                _ => self.problem(
                    "eviction",
                    format!("the source evicts by {policy}, which Clockwise lacks: {remedy}"),
                ),
            }
        }
    }

    fn judge_users(&mut self, survey: &SourceSurvey) {
        let mut names = BTreeSet::new();
        for line in &survey.users {
            let name = line.split(' ').nth(1).unwrap_or_default();
            let lost = match AclFile::parse(line) {
                Ok(file) if file.users.iter().all(|(_, user)| user.is_open_default()) => continue,
                Ok(file) => file.users.into_iter().flat_map(|(_, user)| user.left_out).collect(),
                Err(why) => vec![why.trim_start_matches("line 1: ").to_owned()],
            };
            lost.iter().for_each(|what| self.problem("rights", format!("user {name}: cannot import {what}")));
            names.insert(name);
        }
        if let Some(names) = listed(names) {
            self.note(
                "users",
                format!("the source's users ({names}) are not copied: see `clockwise user import`"),
            );
        }
    }
}

fn namespace_need(survey: &SourceSurvey) -> (NamespaceNeed, Vec<String>) {
    if survey.fields("cluster_enabled").any(|it| it == "1") {
        return (
            NamespaceNeed::NotNeeded,
            vec!["the source is a cluster, so its clients respect slots".into()],
        );
    }
    if survey.unasked.contains_key("commands") {
        return (NamespaceNeed::Unknown, vec!["the source does not tell its commands".into()]);
    }
    let (mut need, mut reasons) = (NamespaceNeed::NotNeeded, Vec::new());
    for (names, effect, weight) in SEVERAL_KEYS {
        if let Some(names) = calls(survey, |name| is_in(names, name)) {
            need = need.max(weight);
            reasons.push(format!("{names}: across slots, {effect}"));
        }
    }
    if reasons.is_empty() {
        reasons.push("the source has run no script, transaction or move between keys".into());
    }
    (need, reasons)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_decide_on_the_namespace_and_only_those_of_applications_are_problems() {
        for (names, info, need, problems) in [
            ("get psync bgsave function|list client|setname", "", NamespaceNeed::NotNeeded, 0),
            ("mset JSON.GET", "", NamespaceNeed::Advised, 1),
            ("mset evalsha", "maxmemory:0\nmaxmemory_policy:allkeys-lru", NamespaceNeed::Needed, 0),
            ("evalsha hexpire", "cluster_enabled:1\ntracking_clients:2", NamespaceNeed::NotNeeded, 2),
            ("", "maxmemory_policy:volatile-lru", NamespaceNeed::Unknown, 0),
            ("", "maxmemory_policy:volatile-random", NamespaceNeed::Unknown, 1),
        ] {
            let mut survey = SourceSurvey { infos: vec![info.to_owned()], ..SourceSurvey::default() };
            survey.add_calls(&String::from_iter(
                names.split_whitespace().map(|it| format!("cmdstat_{it}:calls=2,usec=1\r\n")),
            ));
            let findings = SourceFindings::of(&survey);
            assert_eq!((findings.namespace, findings.problems.len()), (need, problems), "{findings:?}");
        }
    }
}
