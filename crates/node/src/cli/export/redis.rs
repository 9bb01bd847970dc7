//! `export --to`: writes the keys to a Redis, and names each key that does not arrive whole.

use super::Export;
use crate::{
    cli::{import::skipped::SkipReport, redis_login::parse_redis_url, transfer_flags::INCOMPLETE},
    out::{self, CommandResult},
};
use clockwise_core::records::key::Database;
use clockwise_transfer::to_redis::{RedisTarget, RedisWriter, SentToRedis};
use std::{process::ExitCode, time::Instant};

pub(super) fn export(flags: &Export, url: &str) -> CommandResult {
    let (began, url) = (Instant::now(), parse_redis_url("--to", url)?);
    let target =
        RedisTarget::connect(&url.servers[0], flags.target.credentials(&url)?, flags.allow_eviction)?;
    let cluster = flags.transfer.cluster(&flags.keyspace.server())?;
    let (line, mut report) = (flags.transfer.show_progress(), SkipReport { json: flags.json, count: 0 });
    let (progress, database) = (line.progress(), url.database.and_then(Database::new));
    let mut reader = flags.reader(&cluster, line.progress())?;
    if let (None, Some(database)) = (flags.database(), database) {
        progress.warn(format!(
            "only database {database} is exported, because --to names it. --db chooses another"
        ));
        reader = reader.only(Some(database));
    }
    if target.keys_before() > 0 {
        progress.warn(format!(
            "the target had {} already, and those of the cluster replace them. Keys that only the target has stay, also those that were deleted in Clockwise",
            out::counted(target.keys_before(), "key")
        ));
    }
    line.print_warnings();
    let mut skip = |key| line.suspend(|| report.add(&key));
    let mut writer = RedisWriter::new(target, database, &cluster, line.progress(), &mut skip);
    let sent = reader.entries().try_for_each(|read| writer.write(read?.0)).and_then(|()| writer.finish());
    drop(line);
    let SentToRedis { keys, bytes, may_lack_keys } = report.unless_failed(sent)?;
    match (super::summary((keys, bytes), &progress, began), report.count) {
        ((json, _), _) if flags.json => report.close_json(json)?,
        ((_, text), 0) => out::line(text)?,
        ((_, text), count) => {
            out::line(format!("{text} Skipped all or part of {}, named above.", out::counted(count, "key")))?
        }
    }
    let is_incomplete = report.count > 0 || may_lack_keys || progress.may_lack_writes();
    Ok(if is_incomplete { ExitCode::from(INCOMPLETE) } else { ExitCode::SUCCESS })
}
