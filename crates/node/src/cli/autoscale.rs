//! `autoscale`: shows how the cluster grows and shrinks by itself, and why; pauses and resumes it.

use super::{Done, out, server::ServerFlags};
use clap::{Args, Subcommand};
use clockwise_admin::{
    amounts::span,
    table::columns,
    view::{LoadView, ScaleView, StatusView},
};
use clockwise_core::ids::MemberNumber;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    process::ExitCode,
};

/// Events that `explain` shows.
const SHOWN: usize = 40;

/// Flags of `autoscale`.
#[derive(Args)]
pub struct Autoscale {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show the load of all servers, and what is decided
    Status(Told),
    /// Show why servers were added or removed lately, or why not
    Explain(Told),
    /// Keep the number of servers as it is
    Pause(Told),
    /// Let the cluster grow and shrink again
    Resume(Told),
}

/// Flags of every command.
#[derive(Args)]
struct Told {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerFlags,
}

type Views = BTreeMap<MemberNumber, ScaleView>;

impl Autoscale {
    /// Runs the command.
    pub fn run(self) -> Done {
        match self.command {
            Command::Status(told) => told.status()?,
            Command::Explain(told) => told.explain()?,
            Command::Pause(told) => told.tell(b"PAUSE", "paused")?,
            Command::Resume(told) => told.tell(b"RESUME", "resumed")?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Told {
    /// The views of the members that answer.
    fn views(&self) -> Result<Views, Box<dyn Error>> {
        let answers =
            self.server.members()?.each(|client| client.json::<ScaleView>(&[b"CW.SCALE", b"STATUS"]));
        let first = answers.values().find_map(|answer| answer.as_ref().err()).cloned();
        let views: Views =
            answers.into_iter().filter_map(|(member, answer)| Some((member, answer.ok()?))).collect();
        if views.is_empty() {
            return Err(first.unwrap_or_else(|| "no member answers".to_owned()).into());
        }
        Ok(views)
    }

    fn status(&self) -> Result<(), Box<dyn Error>> {
        let views = self.views()?;
        let status: StatusView = self.server.connect()?.json(&[b"CW.STATUS"])?;
        let loads: Vec<(String, Option<LoadView>)> =
            status.members.into_iter().map(|member| (member.member, member.load)).collect();
        self.say(
            || {
                let members = views.iter().map(|(member, view)| {
                    let load = loads.iter().find(|(name, _)| *name == member.to_string());
                    (member.to_string(), json!({ "scaling": view, "load": load.and_then(|(_, load)| *load) }))
                });
                Value::Object(members.collect())
            },
            || page(&views, &loads),
        )
    }

    fn explain(&self) -> Result<(), Box<dyn Error>> {
        let views = self.views()?;
        let events = events(&views);
        self.say(
            || {
                let event = |(age_ms, member, text): &(u64, String, String)| json!({ "age_ms": age_ms, "member": member, "text": text });
                json!({ "now": summary(&views), "events": events.iter().map(event).collect::<Vec<_>>() })
            },
            || {
                let row = |(age_ms, member, text): &(u64, String, String)| {
                    vec![format!("{} ago", span(*age_ms)), member.clone(), text.clone()]
                };
                format!("{}\n{}", summary(&views), columns(&events.iter().map(row).collect::<Vec<_>>()))
            },
        )
    }

    /// Tells every member. Those that do not answer keep what they were told before.
    fn tell(&self, what: &[u8], done: &str) -> Result<(), Box<dyn Error>> {
        let answers = self.server.members()?.each(|client| client.call(&[b"CW.SCALE", what]).map(drop));
        let failed: Vec<String> = answers
            .iter()
            .filter_map(|(member, answer)| Some(format!("{member}: {}", answer.as_ref().err()?)))
            .collect();
        if failed.len() == answers.len() {
            return Err(failed.into_iter().next().unwrap_or_default().into());
        }
        let told = answers.len() - failed.len();
        self.say(
            || json!({ "done": done, "told": told, "not_told": failed }),
            || format!("automatic scaling is {done} at {told} of {} servers", answers.len()),
        )?;
        failed.iter().for_each(|why| out::complain(&format!("not told: {why}")));
        Ok(())
    }

    fn say(&self, json: impl FnOnce() -> Value, text: impl FnOnce() -> String) -> Result<(), Box<dyn Error>> {
        Ok(out::line(if self.json { serde_json::to_string_pretty(&json())? } else { text() })?)
    }
}

/// What is decided now, and what is done about it.
fn summary(views: &Views) -> String {
    // All servers decide the same. One that acts or has failed knows more.
    let tells_more = |(_, view): &(&MemberNumber, &ScaleView)| {
        (view.task.is_some(), view.trouble.is_some(), view.can_act, view.enabled)
    };
    let Some((member, view)) = views.iter().rev().max_by_key(tells_more) else { return String::new() };
    if !view.enabled {
        return "automatic scaling is off: start the servers with --autoscale-max\n".to_owned();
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

/// A line for each server that runs and is no member, with what becomes of it.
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

fn page(views: &Views, loads: &[(String, Option<LoadView>)]) -> String {
    let head = ["server", "cpu", "highest", "memory", "disk", "operations/s", "highest"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    rows.extend(loads.iter().map(|(member, load)| {
        let percent = |permille: u32| format!("{} %", permille / 10);
        let cells = load.map(|load| {
            let shares =
                [load.cpu_permille, load.cpu_peak_permille, load.memory_permille, load.disk_permille];
            let rates = [load.operations, load.operations_peak].map(|it| it.to_string());
            shares.map(percent).into_iter().chain(rates).collect::<Vec<_>>()
        });
        let cells = cells.unwrap_or_else(|| vec!["?".to_owned(); head.len() - 1]);
        std::iter::once(member.clone()).chain(cells).collect()
    }));
    format!("{}\n{}", summary(views), columns(&rows).trim_end())
}

/// What the members have decided and done, the latest last: age, member and text. Decisions that several members made
/// are shown once.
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
