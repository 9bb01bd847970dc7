//! `cluster`: adds, removes and replaces servers, and changes weights and replicas, while the cluster serves.
//!
//! `plan` shows a change before it is made, `commit` makes it. The servers carry it out by themselves: every other
//! command here only looks on, or tells them something.

mod flags;
mod pace;
mod recover;
mod stored;
mod wait;

use super::{Done, out, server::ServerFlags};
use clap::{Args, Subcommand};
use clockwise_admin::{
    change::{
        Known, Plan, Progress, Wanted, Wishes, plan,
        propose::{begin, give_up},
        random,
    },
    members::Members,
};
use clockwise_core::ids::Epoch;
use flags::ChangeFlags;
use pace::Pace;
use recover::Recover;
use serde_json::{Value, json};
use std::{error::Error, process::ExitCode};
use wait::{Shown, wait};

/// Flags of `cluster`.
#[derive(Args)]
#[command(
    after_help = "Example: start a new server with the cluster's secret and --seeds 10.0.0.1:9001, then\n\n  \
                        clockwise cluster plan --add waiting --server 10.0.0.1:7001\n  \
                        clockwise cluster commit --wait --server 10.0.0.1:7001"
)]
pub struct Cluster {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Show what a change would do, and keep it for `commit`
    Plan(PlanFlags),
    /// Begin the change that `plan` has shown last
    Commit(Commit),
    /// Show how far the change that is under way has come, and why it waits
    Status(Status),
    /// Stop copying data for the change; `resume` goes on
    Pause(Told),
    /// Go on copying after `pause`, with the limit from before
    Resume(Told),
    /// Limit how much each server copies in a second
    Pace(PaceFlags),
    /// Give up the change that is under way: everything stays as it was
    Abort(Told),
    /// Remove servers that are lost for good, when half of the members or more are lost
    Recover(Recover),
}

/// Flags of `cluster plan`.
#[derive(Args)]
struct PlanFlags {
    #[command(flatten)]
    wishes: ChangeFlags,
    /// Begin the change at once, without `clockwise cluster commit`
    #[arg(long)]
    commit: bool,
    /// Return when the change is complete: exit code 0 if it is, 1 if it failed
    #[arg(long, requires = "commit")]
    wait: bool,
    #[command(flatten)]
    told: Told,
}

/// Flags of `cluster commit`.
#[derive(Args)]
struct Commit {
    /// Return when the change is complete: exit code 0 if it is, 1 if it failed
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    told: Told,
}

/// Flags of `cluster status`.
#[derive(Args)]
struct Status {
    /// Go on until the change has ended
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    told: Told,
}

/// Flags of `cluster pace`.
#[derive(Args)]
struct PaceFlags {
    /// Bytes a second for each server, such as 20MiB; 0 pauses, `none` removes the limit
    #[arg(value_name = "BYTES", value_parser = pace::parse)]
    pace: Pace,
    #[command(flatten)]
    told: Told,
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

impl Cluster {
    /// Runs the command.
    pub fn run(self) -> Done {
        match self.command {
            Command::Plan(flags) => flags.run()?,
            Command::Commit(flags) => flags.run()?,
            Command::Status(flags) => flags.run()?,
            Command::Pause(told) => pace::set(&Pace::To(Some(0)), &told)?,
            Command::Resume(told) => pace::set(&Pace::Resume, &told)?,
            Command::Pace(flags) => pace::set(&flags.pace, &flags.told)?,
            Command::Recover(flags) => flags.run()?,
            Command::Abort(told) => {
                let mut members = told.server.members()?;
                give_up(&mut members)?;
                told.say(json!({ "aborted": true, "epoch": members.record.epoch().0 }), || {
                    format!("the change is given up; epoch {}", members.record.epoch().0)
                })?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

type Failed = Box<dyn Error>;

impl PlanFlags {
    fn run(self) -> Result<(), Failed> {
        let PlanFlags { wishes, commit, wait, told } = self;
        let mut wishes = Wishes::from(wishes);
        let mut members = told.server.members()?;
        let waiting = members.waiting();
        if waiting.is_empty() {
            wishes.name_successors(|old| members.vacated(old));
        }
        wishes.name_waiting(&waiting)?;
        let known = Known::ask(&members, &wishes.new_servers(), told.server.password()?.as_deref())?;
        let plan: Plan = plan(&known, &wishes, &mut random)?;
        if commit {
            if !told.json {
                out::line(plan.page())?;
            }
            return carry_out(&mut members, plan.on, &plan.wanted, wait, &told, plan.json());
        }
        stored::save(plan.on, &plan.wanted)?;
        told.say(plan.json(), || {
            format!("{}\nTo begin: clockwise cluster commit --server {}", plan.page(), told.server.server)
        })
    }
}

impl Commit {
    fn run(self) -> Result<(), Failed> {
        let mut members = self.told.server.members()?;
        let present = members.record.layout().spec().clone();
        let (on, wanted) = stored::load(&present)?;
        carry_out(&mut members, on, &wanted, self.wait, &self.told, json!({}))?;
        stored::forget(&present.cluster);
        Ok(())
    }
}

/// Begins a change, and waits for its end if that is wanted. `answer` is printed as JSON, with the result.
fn carry_out(
    members: &mut Members,
    on: Epoch,
    wanted: &Wanted,
    until_end: bool,
    told: &Told,
    mut answer: Value,
) -> Result<(), Failed> {
    begin(members, on, wanted)?;
    if until_end {
        wait(members, Some(&wanted.spec), if told.json { Shown::Nothing } else { Shown::Bar })?;
    }
    answer["committed"] = json!(true);
    answer["complete"] = json!(until_end);
    answer["epoch"] = json!(members.record.epoch().0);
    told.say(answer, || match until_end {
        true => format!("the change is complete; epoch {}", members.record.epoch().0),
        false => "the change has begun: see `clockwise cluster status --watch`".to_owned(),
    })
}

impl Status {
    fn run(self) -> Result<(), Failed> {
        let mut members = self.told.server.members()?;
        if self.watch {
            return Ok(wait(&mut members, None, if self.told.json { Shown::Json } else { Shown::Bar })?);
        }
        let views = members.look();
        let progress = Progress::of(&members.record, &views);
        let waits = |server| format!("\n{server} waits to be added: clockwise cluster plan --add {server}");
        self.told.say(progress.json(), || {
            let reasons: String = progress.reasons().iter().map(|why| format!("\n{why}")).collect();
            progress.line() + &reasons + &progress.new_servers.iter().map(waits).collect::<String>()
        })
    }
}

impl Told {
    /// Prints an answer for programs or for people.
    fn say(&self, json: Value, text: impl FnOnce() -> String) -> Result<(), Failed> {
        Ok(out::line(if self.json { serde_json::to_string_pretty(&json)? } else { text() })?)
    }
}
