//! `import --from`: copies a running Redis, and names each key that is skipped as soon as it is found.

use super::{Import, skipped::SkipReport, source::parse_url, summary};
use crate::{
    cli::transfer_flags::INCOMPLETE,
    out::{self, CommandResult},
};
use clockwise_transfer::redis::{RedisSource, SourceSelection};
use std::{process::ExitCode, time::Instant};

pub(super) fn import(flags: &Import, url: &str) -> CommandResult {
    let (began, url) = (Instant::now(), parse_url(url)?);
    if flags
        .keyspace
        .server()
        .database
        .is_some_and(|database| Some(database) != url.database && database != 0)
    {
        return Err("keys keep their database in a copy: leave the database out of --server".into());
    }
    let selection = SourceSelection { database: url.database.map(u32::from), pattern: flags.pattern() };
    let source = RedisSource::connect(&url.servers[0], flags.source.credentials(&url)?, selection)?;
    let cluster = flags.transfer.cluster(&flags.keyspace.server())?;
    let line = flags.transfer.show_progress();
    let progress = line.progress();
    progress.begin("copying");
    let mut writer = flags.writer(&cluster, &progress)?;
    let mut report = SkipReport { json: flags.json, count: 0 };
    let copied = source.copy(&mut writer, &progress, |key| line.suspend(|| report.add(&key)));
    let written = copied.and_then(|()| writer.finish());
    drop(line);
    if let Err(error) = &written
        && flags.json
        && report.count > 0
    {
        report.close_json(serde_json::json!({ "error": error.message }))?;
    }
    match (summary(written?, &progress, began), report.count) {
        ((json, _), _) if flags.json => report.close_json(json)?,
        ((_, text), 0) => out::line(text)?,
        ((_, text), count) => {
            out::line(format!("{text} Skipped {}, named above.", out::counted(count, "key")))?
        }
    }
    Ok(if report.count == 0 { ExitCode::SUCCESS } else { ExitCode::from(INCOMPLETE) })
}
