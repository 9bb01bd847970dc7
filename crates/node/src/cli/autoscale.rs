//! `autoscale`: shows how the cluster grows and shrinks by itself, and why; pauses and resumes it.

use crate::{
    flags::ReportFlags,
    out::{self, CommandResult, columns},
};
use clap::Subcommand;
use clockwise_admin::{
    amounts::span,
    members::failures,
    view::{MemberView, ScaleView},
};
use clockwise_core::base::ids::MemberNumber;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

/// How many events `explain` shows.
const SHOWN: usize = 40;

/// The subcommands of `autoscale`.
#[derive(Subcommand)]
pub enum AutoscaleCommand {
    /// Show the load of all servers, and what is decided
    Status(ReportFlags),
    /// Show why servers were added or removed lately, or why not
    Explain(ReportFlags),
    /// Keep the number of servers as it is
    Pause(ReportFlags),
    /// Let the cluster grow and shrink again
    Resume(ReportFlags),
}

type Views = BTreeMap<MemberNumber, ScaleView>;

impl AutoscaleCommand {
    /// Runs the command.
    pub fn run(self) -> CommandResult {
        match self {
            AutoscaleCommand::Status(report) => status(&report)?,
            AutoscaleCommand::Explain(report) => explain(&report)?,
            AutoscaleCommand::Pause(report) => send_to_all(&report, "PAUSE", "paused")?,
            AutoscaleCommand::Resume(report) => send_to_all(&report, "RESUME", "resumed")?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// The views of the members that answer. Fails if none does.
fn views(report: &ReportFlags) -> CommandResult<Views> {
    let answers = report.server.members()?.each(|client| client.json(&[b"CW.SCALE", b"STATUS"]));
    let first_failure = failures(&answers).next().map(|(_, why)| why.clone());
    let views: Views =
        answers.into_iter().filter_map(|(member, answer)| Some((member, answer.ok()?))).collect();
    match first_failure {
        Some(why) if views.is_empty() => Err(why.into()),
        _ => Ok(views),
    }
}

fn status(report: &ReportFlags) -> CommandResult<()> {
    let (views, status) = (views(report)?, report.server.connect()?.status()?);
    let members = views.iter().map(|(member, view)| {
        let load = status.member(&member.to_string()).and_then(|member| member.load);
        (member.to_string(), json!({ "scaling": view, "load": load }))
    });
    report.print(members.collect(), || page(&views, &status.members))
}

fn explain(report: &ReportFlags) -> CommandResult<()> {
    let views = views(report)?;
    let (summary, events) = (summary(&views), events(&views));
    let json = events
        .iter()
        .map(|(age_ms, member, text)| json!({ "age_ms": age_ms, "member": member, "text": text }));
    report.print(json!({ "now": summary, "events": json.collect::<Value>() }), || {
        let row = |(age_ms, member, text)| vec![format!("{} ago", span(age_ms)), member, text];
        format!("{summary}\n{}", columns(&events.into_iter().map(row).collect::<Vec<_>>()))
    })
}

/// Sends `CW.SCALE verb` to every member. A member that does not answer keeps its state.
fn send_to_all(report: &ReportFlags, verb: &str, done: &str) -> CommandResult<()> {
    let answers = report.server.members()?.each(|client| client.call_words(&["CW.SCALE", verb]).map(drop));
    let failed: Vec<String> = failures(&answers).map(|(member, why)| format!("{member}: {why}")).collect();
    let told = answers.len() - failed.len();
    if let Some(why) = failed.first()
        && told == 0
    {
        return Err(why.as_str().into());
    }
    report.print(json!({ "done": done, "told": told, "not_told": failed }), || {
        format!("automatic scaling is {done} at {told} of {} servers", answers.len())
    })?;
    out::not_told(&failed);
    Ok(())
}

/// The current decision, and what is being done about it.
fn summary(views: &Views) -> String {
    // All servers reach the same decision. Prefer the view of a server that is acting or has failed: it has more detail.
    let detail = |(_, view): &(&MemberNumber, &ScaleView)| {
        (view.task.is_some(), view.trouble.is_some(), view.can_act, view.enabled)
    };
    let (member, view) = views.iter().rev().max_by_key(detail).expect("a member has answered");
    if !view.enabled {
        return "automatic scaling is off: start the servers with --autoscale-max, or use `clockwise config set autoscale-max N`\n".to_owned();
    }
    let ScaleView { min, max, decision, reason, task, trouble, next_attempt_ms, .. } = view;
    let mut text = format!("{min} to {max} servers are allowed\n{decision}: {reason}\n");
    if let Some(task) = task {
        text.push_str(&format!("{member} {task}\n"));
    }
    if let Some(trouble) = trouble {
        text.push_str(&format!("{member} gave up: {trouble}\n"));
        if *next_attempt_ms > 0 {
            text.push_str(&format!("it tries again in {} at the earliest\n", span(*next_attempt_ms)));
        }
    }
    text.push_str(&new_servers(views));
    if !views.values().any(|view| view.can_act) {
        text.push_str("no server can act: start them with --autoscale-command\n");
    }
    text
}

/// A line for each running server that is not a member, saying what will happen to it.
fn new_servers(views: &Views) -> String {
    let waiting: BTreeSet<&String> = views.values().flat_map(|view| &view.waiting).collect();
    let line = |name: &String| {
        let fate = if views.values().any(|view| view.started.contains(name)) {
            "the provider has started it. It is added if it is needed, or else given back"
        } else if views.values().any(|view| view.late.contains(name)) {
            "it came after an order had failed. It is added if it is needed, or else given back"
        } else {
            "no order is known for it. Add it with `clockwise cluster plan --add waiting`, or stop it"
        };
        format!("{name} waits: {fate}\n")
    };
    waiting.into_iter().map(line).collect()
}

fn page(views: &Views, members: &[MemberView]) -> String {
    let head = ["server", "cpu", "highest", "memory", "disk", "operations/s", "highest"];
    let rows = members.iter().map(|MemberView { member, load, .. }| {
        let percent = |permille: u32| format!("{} %", permille / 10);
        let cells = load.map(|load| {
            let shares =
                [load.cpu_permille, load.cpu_peak_permille, load.memory_permille, load.disk_permille];
            let rates = [load.operations, load.operations_peak].map(|rate| rate.to_string());
            shares.map(percent).into_iter().chain(rates).collect::<Vec<_>>()
        });
        let cells = cells.unwrap_or_else(|| vec!["?".to_owned(); head.len() - 1]);
        std::iter::once(member.clone()).chain(cells).collect()
    });
    format!("{}\n{}", summary(views), out::table(&head, rows).trim_end())
}

/// The members' decisions and actions as (age, member, text), oldest first. A decision that several members made is shown
/// once.
fn events(views: &Views) -> Vec<(u64, String, String)> {
    let of = |(member, view): (&MemberNumber, &ScaleView)| {
        let member = member.to_string();
        view.events.iter().map(|event| (event.age_ms, member.clone(), event.text.clone())).collect::<Vec<_>>()
    };
    let mut all: Vec<_> = views.iter().flat_map(of).collect();
    all.sort_by_key(|(age_ms, member, _)| (std::cmp::Reverse(age_ms / 5_000), member.clone()));
    all.dedup_by(|next, before| next.2 == before.2 && next.0 / 5_000 == before.0 / 5_000);
    let from = all.len().saturating_sub(SHOWN);
    all.split_off(from)
}

#[cfg(test)]
mod tests {
    use super::{MemberNumber, ScaleView, Views, events, summary};
    use clockwise_admin::view::ScaleEvent;

    #[test]
    fn servers_that_wait_are_named_once() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let first = ScaleView { enabled: true, waiting: names(&["a:1", "b:1"]), ..ScaleView::default() };
        let second = ScaleView { waiting: names(&["b:1"]), late: names(&["b:1"]), ..first.clone() };
        let text = summary(&[(MemberNumber(1), first), (MemberNumber(2), second)].into());
        assert!(text.contains("a:1 waits: no order") && text.contains("b:1 waits: it came after"), "{text}");
        assert_eq!(text.matches("b:1").count(), 1, "{text}");
    }

    #[test]
    fn the_server_that_acts_is_heard_first() {
        let event = |age_ms, text: &str| ScaleEvent { age_ms, text: text.to_owned() };
        let quiet = ScaleView {
            enabled: true,
            can_act: true,
            max: 6,
            decision: "grow".to_owned(),
            reason: "CPU".to_owned(),
            events: vec![event(9_100, "stay"), event(100, "grow")],
            ..ScaleView::default()
        };
        let busy = ScaleView {
            task: Some("adds a:7001".to_owned()),
            events: vec![event(9_000, "stay"), event(1_000, "adds a:7001")],
            ..quiet.clone()
        };
        let views: Views = [(MemberNumber(1), quiet), (MemberNumber(2), busy)].into();
        assert!(summary(&views).contains("grow: CPU\ns2 adds a:7001\n"), "{}", summary(&views));
        let texts: Vec<String> = events(&views).into_iter().map(|(_, _, text)| text).collect();
        assert_eq!(texts, ["stay", "grow", "adds a:7001"]);
        assert!(summary(&[(MemberNumber(1), ScaleView::default())].into()).contains("off"));
    }
}
