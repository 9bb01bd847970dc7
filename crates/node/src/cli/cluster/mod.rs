//! `cluster`: adds, removes and replaces servers, and changes weights and replicas, while the cluster serves.
//!
//! `plan` previews a change, and `commit` begins it. The servers carry the change out by themselves: the other commands
//! only watch, throttle or abort it.

mod flags;
mod pages;
mod recover;
mod stored;

#[cfg(test)]
mod fixtures;

use crate::{
    flags::{ReportFlags, parse_namespace},
    out::{self, CommandResult},
};
use clap::{Args, Subcommand};
use clockwise_admin::{
    amounts::size,
    change::{
        ChangeProgress, ChangeRequest, NamespaceTarget, TargetLayout, plan,
        propose::{self, PaceChange},
    },
    members::{Members, failures},
};
use flags::{ChangeFlags, NewServerFlags, parse_pace};
use pages::{Style, plan_page, progress_line, watch};
use recover::Recover;
use serde_json::{Value, json};
use std::process::ExitCode;

/// The subcommands of `cluster`.
#[derive(Subcommand)]
#[command(
    after_help = "Example: start a new server with the cluster's secret and --seeds 10.0.0.1:9001, then\n\n  \
                        clockwise cluster plan --add waiting --server 10.0.0.1:7001\n  \
                        clockwise cluster commit --wait --server 10.0.0.1:7001"
)]
pub enum ClusterCommand {
    /// Show what a change would do, and keep it for `commit`
    Plan(PlanFlags),
    /// Begin the change that `plan` has shown last
    Commit(CommitFlags),
    /// Show how far the change that is under way has come, and why it waits
    Status(StatusFlags),
    /// Stop copying data for the change; `resume` goes on
    Pause(ReportFlags),
    /// Go on copying after `pause`, with the limit from before
    Resume(ReportFlags),
    /// Limit how much each server copies in a second
    Pace(PaceFlags),
    /// Give up the change that is under way: everything stays as it was
    Abort(ReportFlags),
    /// Remove servers that are lost for good, when half of the members or more are lost
    Recover(Recover),
}

/// Flags of `cluster plan`.
#[derive(Args)]
pub struct PlanFlags {
    #[command(flatten)]
    change: ChangeFlags,
    /// Begin the change at once, without `clockwise cluster commit`
    #[arg(long)]
    commit: bool,
    /// Return when the change is complete: exit code 0 if it is, 1 if it failed
    #[arg(long, requires = "commit")]
    wait: bool,
    #[command(flatten)]
    new_servers: NewServerFlags,
    #[command(flatten)]
    report: ReportFlags,
}

/// Flags of `namespace move`, which is a layout change too.
#[derive(Args)]
pub struct NamespaceMoveFlags {
    /// The namespace
    #[arg(value_parser = parse_namespace)]
    name: String,
    /// Its new owners, such as s4,s5,s6. The first one becomes its proposer, and present owners complete a short list. With
    /// `auto`, this and later plans choose by size and load
    #[arg(long, value_name = "SERVERS", value_delimiter = ',', default_value = "auto")]
    to: Vec<String>,
    /// Only show the plan, and keep it for `clockwise cluster commit`
    #[arg(long)]
    plan: bool,
    /// Return when the move has begun
    #[arg(long, conflicts_with = "plan")]
    no_wait: bool,
    #[command(flatten)]
    report: ReportFlags,
}

/// Flags of `cluster commit`.
#[derive(Args)]
pub struct CommitFlags {
    /// Return when the change is complete: exit code 0 if it is, 1 if it failed
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    new_servers: NewServerFlags,
    #[command(flatten)]
    report: ReportFlags,
}

/// Flags of `cluster status`.
#[derive(Args)]
pub struct StatusFlags {
    /// Go on until the change has ended
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    report: ReportFlags,
}

/// Flags of `cluster pace`.
#[derive(Args)]
pub struct PaceFlags {
    /// Bytes a second for each server, such as 20MiB; 0 pauses, `none` removes the limit
    #[arg(value_name = "BYTES", value_parser = parse_pace)]
    pace: PaceChange,
    #[command(flatten)]
    report: ReportFlags,
}

impl ClusterCommand {
    /// Runs the command.
    pub fn run(self) -> CommandResult {
        match self {
            ClusterCommand::Plan(flags) => flags.run()?,
            ClusterCommand::Commit(flags) => flags.run()?,
            ClusterCommand::Status(flags) => flags.run()?,
            ClusterCommand::Pause(report) => set_pace(PaceChange::To(Some(0)), &report)?,
            ClusterCommand::Resume(report) => set_pace(PaceChange::Resume, &report)?,
            ClusterCommand::Pace(flags) => set_pace(flags.pace, &flags.report)?,
            ClusterCommand::Recover(flags) => flags.run()?,
            ClusterCommand::Abort(report) => {
                let mut members = report.server.members()?;
                propose::abort(&mut members)?;
                let epoch = members.record.epoch().0;
                report.print(json!({ "aborted": true, "epoch": epoch }), || {
                    format!("the change is given up; epoch {epoch}")
                })?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl PlanFlags {
    fn run(self) -> CommandResult<()> {
        let PlanFlags { change, commit, wait, new_servers, report } = self;
        let (mut request, mut members) = (ChangeRequest::from(change), new_servers.members(&report.server)?);
        request.resolve(&mut members)?;
        let action = if commit { PlanAction::Begin { wait } } else { PlanAction::Save };
        show_or_begin(&mut members, &request, action, &report)
    }
}

impl NamespaceMoveFlags {
    pub(super) fn run(self) -> CommandResult<()> {
        let NamespaceMoveFlags { name, to, plan, no_wait, report } = self;
        let servers =
            to.iter().map(|it| it.trim().to_owned()).filter(|it| it != "auto" || to.len() > 1).collect();
        let request =
            ChangeRequest { namespace: Some(NamespaceTarget { name, servers }), ..ChangeRequest::default() };
        let action = if plan { PlanAction::Save } else { PlanAction::Begin { wait: !no_wait } };
        show_or_begin(&mut report.server.members()?, &request, action, &report)
    }
}

/// What happens to a plan after it is shown.
enum PlanAction {
    /// It is kept for `cluster commit`.
    Save,
    /// With `wait`, the command ends when the change has ended.
    Begin { wait: bool },
}

fn show_or_begin(
    members: &mut Members,
    request: &ChangeRequest,
    action: PlanAction,
    report: &ReportFlags,
) -> CommandResult<()> {
    let plan = plan(members, request)?;
    if let PlanAction::Begin { wait } = action {
        if !report.json {
            out::line(plan_page(&plan))?;
        }
        return carry_out(members, &plan.target, wait, report, plan.json());
    }
    stored::save(&plan.target)?;
    report.print(plan.json(), || {
        format!("{}\nTo begin: clockwise cluster commit --server {}", plan_page(&plan), report.server.server)
    })
}

impl CommitFlags {
    fn run(self) -> CommandResult<()> {
        let mut members = self.new_servers.members(&self.report.server)?;
        let target = stored::load(members.record.layout().spec())?;
        carry_out(&mut members, &target, self.wait, &self.report, json!({}))?;
        stored::forget(&target.spec.cluster);
        Ok(())
    }
}

/// Begins a change, and waits for its end if `wait` is set. `answer` is printed as JSON, with the result.
fn carry_out(
    members: &mut Members,
    target: &TargetLayout,
    wait: bool,
    report: &ReportFlags,
    mut answer: Value,
) -> CommandResult<()> {
    propose::begin(members, target)?;
    if wait {
        watch(members, Some(&target.spec), if report.json { Style::Quiet } else { Style::Bar })?;
    }
    let epoch = members.record.epoch().0;
    answer["committed"] = json!(true);
    answer["complete"] = json!(wait);
    answer["epoch"] = json!(epoch);
    report.print(answer, || match wait {
        true => format!("the change is complete; epoch {epoch}"),
        false => "the change has begun: see `clockwise cluster status --watch`".to_owned(),
    })
}

impl StatusFlags {
    fn run(self) -> CommandResult<()> {
        let mut members = self.report.server.members()?;
        if self.watch {
            return watch(&mut members, None, if self.report.json { Style::Json } else { Style::Bar });
        }
        let views = members.refresh();
        let progress = ChangeProgress::of(&members.record, &views);
        let waits = |server| format!("{server} waits to be added: clockwise cluster plan --add {server}");
        self.report.print(progress.json(), || {
            let mut lines = vec![progress_line(&progress, usize::MAX)];
            lines.extend(progress.reasons().into_iter().chain(progress.new_servers.iter().map(waits)));
            lines.join("\n")
        })
    }
}

fn set_pace(change: PaceChange, report: &ReportFlags) -> CommandResult<()> {
    let answers = propose::set_pace(&mut report.server.members()?, change);
    let failed: Vec<String> = failures(&answers).map(|(member, why)| format!("{member}: {why}")).collect();
    let slowest = answers.values().flatten().copied().min_by_key(|pace| pace.unwrap_or(u64::MAX));
    let slowest = slowest.ok_or_else(|| format!("no member answers: {}", failed.join("; ")))?;
    let servers = answers.len() - failed.len();
    report.print(json!({ "pace": slowest, "servers": servers, "errors": failed }), || match slowest {
        Some(0) => format!("{servers} servers copy nothing until `clockwise cluster resume`"),
        Some(bytes) => format!("{servers} servers copy at most {} a second each", size(bytes)),
        None => format!("{servers} servers copy without a limit"),
    })?;
    out::not_told(&failed);
    Ok(())
}
