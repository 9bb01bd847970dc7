//! `import --from`: copies a running Redis, and names each key that is skipped as soon as it is found.

use super::{Import, follow, skipped::SkipReport, source::parse_url, summary, verify};
use crate::{
    cli::transfer_flags::{INCOMPLETE, exit_code},
    out::{self, CommandResult},
};
use clockwise_core::key::Database;
use clockwise_transfer::{
    Cluster,
    follow::{Mirror, MirrorOptions, Mirrored, has_keys},
    redis::{RedisSource, SourceSelection},
};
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
    if flags.db.is_some() && url.database.is_none() {
        return Err(
            "--db takes the keys of one database: name it in --from, such as redis://HOST:PORT/3".into()
        );
    }
    let selection = SourceSelection { database: url.database.map(u32::from), pattern: flags.pattern() };
    let source = RedisSource::connect(&url.servers[0], flags.source.credentials(&url)?, selection)?;
    let source = source.with_patience(flags.transfer.patience()).moved_to(flags.db.and_then(Database::new));
    let cluster = flags.transfer.cluster(&flags.keyspace.server())?;
    let source = source.with_string_bytes(cluster.string_bytes());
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
    line.print_warnings();
    progress.begin("copying");
    let mut writer = flags.writer(cluster, &progress)?;
    let mut report = SkipReport { json: flags.json, count: 0 };
    let mut skip = |key| line.suspend(|| report.add(&key));
    let written = if flags.follow || flags.delete_extra {
        let options = MirrorOptions { follows: flags.follow, deletes_extra: flags.delete_extra };
        Mirror::start(source, cluster, writer, options, &progress, &mut skip)
            .and_then(|mirror| follow::run(mirror, flags.follow, &line))
    } else {
        // The user need not have the right to list keys.
        if !flags.only_missing && has_keys(source, cluster) == Ok(true) {
            progress.warn("the cluster has keys already. Keys that the source lacks stay, unless you give --delete-extra".to_owned());
            line.print_warnings();
        }
        source.copy(&mut writer, &progress, skip).and_then(|()| writer.finish()).map(|written| Mirrored {
            written,
            deleted: 0,
            extra: 0,
        })
    };
    drop(line);
    let Mirrored { written, deleted, extra } = report.unless_failed(written)?;
    let (mut json, mut text) = summary(written, &progress, began);
    if flags.follow || flags.delete_extra {
        (json["deleted"], json["extra"]) = (deleted.into(), extra.into());
        text += &format!(" Deleted {}.", out::counted(deleted, "key"));
    }
    match ((json, text), report.count) {
        ((json, _), _) if flags.json => report.close_json(json)?,
        ((_, text), 0) => out::line(text)?,
        ((_, text), count) => {
            out::line(format!("{text} Skipped {}, named above.", out::counted(count, "key")))?
        }
    }
    Ok(if report.count == 0 { exit_code(&written) } else { ExitCode::from(INCOMPLETE) })
}
