//! `config`: shows and changes the run-time settings of a cluster.

use crate::{
    flags::ReportFlags,
    out::{self, CommandResult},
};
use clap::Subcommand;
use clockwise::settings::standard_name;
use clockwise_admin::{
    error::Error,
    members::failures,
    names::listed,
    view::{SettingSource, SettingView, is_level},
};
use clockwise_core::base::ids::MemberNumber;
use serde_json::{Value, json};
use std::{collections::BTreeMap, process::ExitCode, time::Duration};

/// Longer than a server takes to decide and spread a change.
const PATIENCE: Duration = Duration::from_secs(30);

/// The subcommands of `config`.
#[derive(Subcommand)]
pub enum ConfigCommand {
    /// Show the cluster's values, and the servers that have other ones
    #[command(alias = "get")]
    Show {
        /// Only these settings
        #[arg(value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        report: ReportFlags,
    },
    /// Set values for all servers, without a restart: all of them, or none
    ///
    /// Without a majority, read-level and write-level change temporarily at the servers that answer
    #[command(after_help = "Example: clockwise config set timeout-ms 2s read-level quorum:strict")]
    Set {
        /// Names and values as for `clockwise start`: NAME VALUE, or NAME=VALUE
        #[arg(value_name = "NAME VALUE", required = true, allow_negative_numbers = true)]
        words: Vec<String>,
        #[command(flatten)]
        report: ReportFlags,
    },
    /// Go back to the defaults
    Unset {
        /// Names of settings
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        #[command(flatten)]
        report: ReportFlags,
    },
}

impl ConfigCommand {
    /// Runs the command.
    pub fn run(self) -> CommandResult {
        match self {
            ConfigCommand::Show { names, report } => show(&report, &names)?,
            ConfigCommand::Set { words, report } => {
                let words = names_and_values(words)?;
                let names: Vec<String> = words.iter().step_by(2).cloned().collect();
                change(&report, "SET", &words, &names)?;
            }
            ConfigCommand::Unset { names, report } => change(&report, "UNSET", &names, &names)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Splits `NAME=VALUE` into two words. A value may have `=` itself.
fn names_and_values(words: Vec<String>) -> Result<Vec<String>, String> {
    let (mut words, mut split) = (words.into_iter(), Vec::new());
    while let Some(word) = words.next() {
        match word.split_once('=') {
            Some((name, value)) => split.extend([name.to_owned(), value.to_owned()]),
            None => {
                let value = words.next().ok_or_else(|| format!("{word} has no value: write NAME VALUE"))?;
                split.extend([word, value]);
            }
        }
    }
    Ok(split)
}

/// Sends the change, and shows the settings that it names. Without a majority, levels change at the members that answer.
fn change(report: &ReportFlags, verb: &str, words: &[String], names: &[String]) -> CommandResult<()> {
    let mut client = report.server.connect()?.wait_up_to(PATIENCE)?;
    let command = Vec::from_iter(["CW.CONFIG", verb].into_iter().chain(words.iter().map(String::as_str)));
    let are_levels = names.iter().all(|name| is_level(standard_name(name)));
    let refusal = match client.call_words(&command) {
        Err(error) if are_levels && error.reply().is_some_and(|it| it.starts_with("TRYAGAIN ")) => {
            Some(error)
        }
        result => result.map(|_| None)?,
    };
    let cluster = selected(client.json(&[b"CW.CONFIG", b"SHOW"])?, names);
    // The server may have few connections to spare.
    drop(client);
    match refusal {
        // Only a majority can remove a value of the cluster.
        Some(refusal) if verb == "UNSET" && cluster.iter().any(|it| it.cluster.is_some()) => {
            return Err(refusal.into());
        }
        Some(refusal) => change_temporarily(report, &command, refusal)?,
        None => end_temporary_levels(report, &cluster),
    }
    print(report, cluster)
}

/// Sends a change that the cluster has refused to each member.
fn change_temporarily(report: &ReportFlags, command: &[&str], refusal: Error) -> CommandResult<()> {
    let command = [command, &["TEMPORARY"]].concat();
    let answers = report.server.members()?.each(|client| client.call_words(&command));
    let changed =
        Vec::from_iter(answers.iter().filter(|(_, it)| it.is_ok()).map(|(member, _)| member.to_string()));
    if changed.is_empty() {
        return Err(refusal.into());
    }
    out::complain(&format!(
        "warning: without a majority, the change holds only at {}. A level that is set so lasts until its server restarts, or until \
         `config set` or `config unset` names it again. Below a majority, reads may miss the writes of other servers",
        listed(&changed)
    ));
    Ok(())
}

/// A change of the cluster's value ends the temporary ones by itself, but a command that leaves that value as it is does not.
fn end_temporary_levels(report: &ReportFlags, settings: &[SettingView]) {
    let levels = Vec::from_iter(settings.iter().map(|it| it.name.as_str()).filter(|name| is_level(name)));
    // The table that follows names the members at which this fails.
    if !levels.is_empty()
        && let Ok(members) = report.server.members()
    {
        let command = [&["CW.CONFIG", "UNSET"], &levels[..], &["TEMPORARY"]].concat();
        members.each(|client| {
            let has_any = !client.status()?.temporary_levels.is_empty();
            has_any.then(|| client.call_words(&command)).transpose()
        });
    }
}

fn show(report: &ReportFlags, names: &[String]) -> CommandResult<()> {
    let cluster: Vec<SettingView> = report.server.connect()?.json(&[b"CW.CONFIG", b"SHOW"])?;
    let known: Vec<&str> = cluster.iter().map(|setting| setting.name.as_str()).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(&standard_name(name))) {
        return Err(format!("{name} is no run-time setting. These are: {}", known.join(", ")).into());
    }
    print(report, selected(cluster, names))
}

/// The settings with these names, or all.
fn selected(mut settings: Vec<SettingView>, names: &[String]) -> Vec<SettingView> {
    settings
        .retain(|setting| names.is_empty() || names.iter().any(|name| standard_name(name) == setting.name));
    settings
}

type Views = BTreeMap<MemberNumber, Vec<SettingView>>;

/// Asks every member, and prints the cluster's values with the members that differ.
fn print(report: &ReportFlags, cluster: Vec<SettingView>) -> CommandResult<()> {
    let (mut views, mut silent) = (Views::new(), Vec::new());
    match report.server.members() {
        Ok(members) => {
            let answers = members.each(|client| client.json(&[b"CW.CONFIG", b"SHOW"]));
            silent.extend(failures(&answers).map(|(member, why)| format!("{member}: {why}")));
            views.extend(answers.into_iter().filter_map(|(member, answer)| Some((member, answer.ok()?))));
        }
        Err(why) => silent.push(why.to_string()),
    }
    let json = cluster.iter().map(|setting| (setting.name.clone(), setting_json(setting, &views)));
    let json = json!({ "settings": json.collect::<Value>(), "not_answering": silent });
    report.print(json, || page(&cluster, &views))?;
    silent.iter().for_each(|why| out::complain(&format!("the values of a server are not shown: {why}")));
    Ok(())
}

/// Each member's view of one setting.
fn of_members<'a>(name: &'a str, views: &'a Views) -> impl Iterator<Item = (MemberNumber, &'a SettingView)> {
    views.iter().filter_map(move |(member, view)| Some((*member, view.iter().find(|it| it.name == name)?)))
}

/// The value that holds at a server without its own, and its source.
fn cluster_value(setting: &SettingView) -> (&str, &'static str) {
    match (&setting.cluster, &setting.default) {
        (Some(value), _) => (value, "cluster"),
        (None, default) => (default.as_deref().unwrap_or_default(), "default"),
    }
}

fn setting_json(setting: &SettingView, views: &Views) -> Value {
    let (value, source) = cluster_value(setting);
    let servers = of_members(&setting.name, views).map(|(member, own)| {
        (member.to_string(), json!({ "value": own.value, "source": own.source, "skipped": own.skipped }))
    });
    json!({ "value": value, "source": source, "default": setting.default, "servers": servers.collect::<Value>() })
}

/// Why a member does not use the cluster's value. `None`: it does.
fn exception(cluster: &SettingView, own: &SettingView) -> Option<String> {
    let value = own.value.as_deref().unwrap_or("no value");
    Some(match (own.source, &own.skipped) {
        (SettingSource::Server, _) => format!("{value} by its own flag, variable or file"),
        (SettingSource::Temporary, _) => format!("{value} until it stops"),
        (_, Some(why)) => format!("{value}, the cluster's value is skipped ({why})"),
        _ if own.cluster != cluster.cluster => format!("{value}, from another version of the policy"),
        _ => return None,
    })
}

fn page(cluster: &[SettingView], views: &Views) -> String {
    let row = |setting: &SettingView| {
        let mut members: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (member, own) in of_members(&setting.name, views) {
            if let Some(why) = exception(setting, own) {
                members.entry(why).or_default().push(member.to_string());
            }
        }
        let others: Vec<String> =
            members.iter().map(|(why, names)| format!("{}: {why}", names.join(", "))).collect();
        let (value, source) = cluster_value(setting);
        vec![setting.name.clone(), value.to_owned(), source.to_owned(), others.join("; ")]
    };
    let headings = ["setting", "value", "from", "servers that differ"];
    out::table(&headings, cluster.iter().map(row)).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_follows_its_name_or_an_equals_sign() {
        let split = |line: &str| names_and_values(line.split(' ').map(str::to_owned).collect());
        assert_eq!(
            split("hints=1GiB log-level a::b=off").unwrap(),
            ["hints", "1GiB", "log-level", "a::b=off"]
        );
        assert!(split("hints=1GiB timeout-ms").unwrap_err().contains("timeout-ms has no value"));
    }

    #[test]
    fn the_page_names_the_servers_that_differ() {
        let some = |text: &str| Some(text.to_owned());
        let cluster = SettingView {
            name: "hints".to_owned(),
            value: some("2GiB"),
            source: SettingSource::Cluster,
            cluster: some("2GiB"),
            ..SettingView::default()
        };
        let own = SettingView { value: some("5GiB"), source: SettingSource::Server, ..cluster.clone() };
        let skips = SettingView { value: some("1GiB"), skipped: some("too much"), ..cluster.clone() };
        let views =
            (1..).map(MemberNumber).zip([&cluster, &own, &skips, &own].map(|view| vec![view.clone()]));
        assert_eq!(
            page(std::slice::from_ref(&cluster), &views.collect()).lines().last().unwrap(),
            "hints    2GiB   cluster  s3: 1GiB, the cluster's value is skipped (too much); \
             s2, s4: 5GiB by its own flag, variable or file"
        );
    }
}
