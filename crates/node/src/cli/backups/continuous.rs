//! `backup --continuous`: runs until it is stopped, reports to the servers, and prunes after each ordinary backup.

use super::{BackupTo, create::page, pages};
use crate::{
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clockwise_transfer::backup::{self, ContinuousBackup, ContinuousEvent, PruneOptions};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The servers are told of a point at most once in this time, because each writes a file for it.
const REPORT_EVERY_MS: u64 = 60_000;

pub(super) fn run(flags: &BackupTo, server: &ServerFlags) -> CommandResult {
    let (cluster, credentials, retention) =
        (flags.transfer.cluster(server)?, server.credentials()?, flags.retention.retention());
    let (to, place, told, reported_ms) =
        (flags.to.clone().unwrap_or_default(), flags.location.clone(), cluster.clone(), AtomicU64::new(0));
    let warn = |text: &str| out::complain(&format!("warning: {text}"));
    let tell = move |event: ContinuousEvent<'_>| match event {
        ContinuousEvent::Failure(why) => warn(&why),
        ContinuousEvent::Point(point) => {
            point.points[0].warnings.iter().for_each(|why| warn(why));
            if point.points[0].warnings.is_empty()
                && point.started_ms >= reported_ms.load(Ordering::Relaxed) + REPORT_EVERY_MS
            {
                reported_ms.store(point.started_ms, Ordering::Relaxed);
                // A server that is down has its own alert.
                let _ = backup::report(&told, credentials.clone());
            }
        }
        ContinuousEvent::Backup(created, location) => {
            // The backup goes on without a reader of its log.
            let _ = out::line(page(created, &location.storage.to_string()));
            created
                .damage
                .iter()
                .for_each(|damage| warn(&format!("this is a full backup, because {damage}")));
            pages::warnings(&created.summary).for_each(|why| warn(&why));
            let options = PruneOptions {
                retention,
                cluster: Some(created.summary.cluster.clone()),
                ..PruneOptions::default()
            };
            match backup::prune(&*location.storage, &options) {
                Ok(pruned) => pruned.warnings.iter().for_each(|why| warn(why)),
                Err(why) => warn(&format!("pruning has failed: {why}")),
            }
        }
    };
    let continuous = ContinuousBackup {
        cluster,
        open: Arc::new(move || place.open(&to).map_err(|why| why.to_string())),
        every: Duration::from_millis(flags.every),
        backup_every: Duration::from_millis(flags.base_every),
        pace: flags.transfer.pace(),
        tell: Arc::new(tell),
    };
    let Err(why) = continuous.run(flags.full);
    Err(format!("the continuous backup has ended: {why}").into())
}
