//! `import --from --check`: prints what would not work after a move. It contacts no cluster.

use super::{Import, skipped::SkipReport};
use crate::{
    cli::{redis_login::parse_redis_url, transfer_flags::INCOMPLETE},
    out::{self, CommandResult},
};
use clockwise_admin::amounts::size;
use clockwise_transfer::redis::check::{NamespaceNeed, SourceCheck, SourceFinding, SourceFindings};
use std::process::ExitCode;

/// The topic of the harm that the check has done.
const HARM: &str = "source_memory";

pub(super) fn check(flags: &Import, url: &str) -> CommandResult {
    let source = flags.connect_source(&parse_redis_url("--from", url)?)?;
    let (line, mut report) = (flags.transfer.show_progress(), SkipReport { json: flags.json, count: 0 });
    let progress = line.progress();
    source.warn_of_side_effects(&progress);
    line.print_warnings();
    progress.begin("checking");
    let checked = source.check(&progress, |key| line.suspend(|| report.add(&key)));
    drop(line);
    let mut check = report.unless_failed(checked)?;
    if report.count > 0 {
        let message = format!("a copy skips {}, named above", out::counted(report.count, "key"));
        check.findings.problems.push(SourceFinding { topic: "keys", message });
    }
    check.findings.problems.extend(source.harm().map(|message| SourceFinding { topic: HARM, message }));
    match flags.json {
        true => report.close_json(serde_json::to_value(&check)?)?,
        false => out::line(page(&check))?,
    }
    Ok(if check.findings.problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(INCOMPLETE) })
}

fn page(check: &SourceCheck) -> String {
    let SourceFindings { problems, notes, unchecked, namespace, namespace_reasons } = &check.findings;
    let mut lines =
        vec![format!("A copy would import {} ({}).", out::counted(check.keys, "key"), size(check.bytes))];
    if check.keys > 0 {
        let types = Vec::from_iter(check.types.iter().map(|(name, keys)| format!("{keys} {name}")));
        let databases =
            Vec::from_iter(check.databases.iter().map(|(number, keys)| format!("{keys} in db{number}")));
        lines.push(format!("  types: {}\n  databases: {}", types.join(", "), databases.join(", ")));
        lines.push(format!("  largest key: {}", size(check.largest_bytes)));
    }
    for (title, findings) in [("Will not work", problems), ("Notes", notes), ("Not checked", unchecked)] {
        lines.extend((!findings.is_empty()).then(|| format!("\n{title}:")));
        lines.extend(findings.iter().map(|it| format!("  {}: {}", it.topic, it.message)));
    }
    let verdict = match namespace {
        NamespaceNeed::NotNeeded => "No namespace is needed",
        NamespaceNeed::Advised => "A namespace is advised if these commands must be atomic",
        NamespaceNeed::Needed => {
            "A namespace is needed, unless each of these calls uses one key or one hash tag"
        }
        NamespaceNeed::Unknown => "A namespace is the safe choice",
    };
    lines.push(format!("\n{verdict}:\n  {}", namespace_reasons.join("\n  ")));
    let effect = if problems.iter().any(|it| it.topic == HARM) { "" } else { " Nothing was changed." };
    let scope = if unchecked.is_empty() { "" } else { " in what could be checked" };
    lines.push(format!("\nFound {}{scope}.{effect}", out::counted(problems.len() as u64, "problem")));
    lines.join("\n")
}
