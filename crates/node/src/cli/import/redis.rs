//! `import --from`: copies a running Redis, and names each key that is skipped as soon as it is found.

use super::{Import, follow, skipped::SkipReport, summary, verify};
use crate::{
    cli::{
        redis_login::parse_redis_url,
        transfer_flags::{INCOMPLETE, exit_code},
    },
    out::{self, CommandResult},
};
use clockwise_transfer::{
    Cluster,
    flush_watch::FlushWatch,
    follow::{Mirror, MirrorOptions, Mirrored, has_keys},
    redis::RedisSource,
};
use std::{process::ExitCode, time::Instant};

pub(super) fn import(flags: &Import, url: &str) -> CommandResult {
    let (began, url) = (Instant::now(), parse_redis_url("--from", url)?);
    if flags
        .keyspace
        .server()
        .database
        .is_some_and(|database| Some(database) != url.database && database != 0)
    {
        return Err("keys keep their database in a copy: leave the database out of --server".into());
    }
    if flags.db.is_some() && url.database.is_none() {
        return Err(
            "--db takes the keys of one database: name it in --from, such as redis://HOST:PORT/3".into()
        );
    }
    let mut source = flags.connect_source(&url)?;
    let cluster = flags.transfer.cluster(&flags.keyspace.server())?;
    source.options.string_bytes = cluster.string_bytes();
    if flags.verify {
        return verify::run(flags, &source, &cluster);
    }
    copy(flags, &source, &cluster, began)
}

fn copy(flags: &Import, source: &RedisSource, cluster: &Cluster, began: Instant) -> CommandResult {
    let line = flags.transfer.show_progress();
    let progress = line.progress();
    source.warn_of_side_effects(&progress);
    source.warn_of_leftovers(&progress);
    // The user need not have the right to list keys.
    if !flags.only_missing && !flags.delete_extra && has_keys(source, cluster) == Ok(true) {
        progress.warn("the cluster has keys already, and those of the source replace them. Keys that the source lacks stay, unless you give --delete-extra".to_owned());
    }
    line.print_warnings();
    progress.begin("copying");
    let mut writer = flags.writer(cluster, &progress)?;
    let mut report = SkipReport { json: flags.json, count: 0 };
    let mut skip = |key| line.suspend(|| report.add(&key));
    let written = if flags.follow || flags.delete_extra {
        let options = MirrorOptions {
            follows: flags.follow,
            deletes_extra: flags.delete_extra,
            accepts_restart: flags.accept_restart,
        };
        Mirror::start(source, cluster, writer, options, &progress, &mut skip)
            .and_then(|mirror| follow::run(mirror, flags.follow, &line))
    } else {
        let mut flushes = FlushWatch::begin(cluster);
        let write = |entry| {
            flushes.note(&entry);
            writer.write(entry)
        };
        source.copy(write, &progress, skip).and_then(|may_lack_keys| {
            let written = writer.finish()?;
            let is_doubtful =
                flushes.finish(&progress, flags.only_missing, written.has_evicted)? || may_lack_keys;
            Ok(Mirrored { written, skipped: report.count, is_doubtful, ..Mirrored::default() })
        })
    };
    let harm = source.harm().inspect(|it| progress.warn(it.clone()));
    drop(line);
    let result = report.unless_failed(written)?;
    let code = print(flags, &report, result, summary(result.written, &progress, began))?;
    Ok(if harm.is_some() { ExitCode::from(INCOMPLETE) } else { code })
}

fn print(
    flags: &Import,
    report: &SkipReport,
    result: Mirrored,
    (mut json, mut text): (serde_json::Value, String),
) -> CommandResult {
    let Mirrored { written, deleted, extra, skipped, complete_at_ms, changed, is_doubtful } = result;
    if flags.follow || flags.delete_extra {
        (json["deleted"], json["extra"]) = (deleted.into(), extra.into());
        text += &format!(" Deleted {}.", out::counted(deleted, "key"));
    }
    json["skipped"] = skipped.into();
    if skipped > 0 {
        text += &format!(" Skipped {}, named above.", out::counted(skipped, "key"));
    }
    if skipped < report.count {
        text += " Keys that were copied or deleted later do not count as skipped.";
    }
    if let Some(at_ms) = complete_at_ms {
        (json["complete_at_ms"], json["changed"]) = (at_ms.into(), changed.into());
        text += &format!(" {}.", follow::moment(at_ms));
    }
    if changed > 0 {
        text += &format!(" Clients of the cluster have changed {}.", out::counted(changed, "key"));
    }
    if flags.json { report.close_json(json) } else { out::line(text) }?;
    let is_whole = skipped + changed == 0 && !is_doubtful;
    Ok(if is_whole { exit_code(&written, flags.allow_eviction) } else { ExitCode::from(INCOMPLETE) })
}
