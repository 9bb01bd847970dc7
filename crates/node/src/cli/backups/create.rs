//! `backup --to`: backs up the whole cluster, reports that to the servers, and prunes.

use super::{
    flags::{LocationFlags, RetentionFlags},
    pages,
};
use crate::{
    cli::transfer_flags::{INCOMPLETE, TransferFlags},
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clap::Args;
use clockwise::settings::parse_ms;
use clockwise_admin::amounts::{size, span};
use clockwise_transfer::{
    Progress,
    backup::{self, BackupOptions, Created, PruneOptions},
    reader::await_delivery,
};
use serde_json::json;
use std::process::ExitCode;

/// The flags of `backup` that go with `--to`.
#[derive(Args)]
pub struct BackupTo {
    /// Back up the whole cluster into this folder, or to s3://BUCKET/PREFIX
    #[arg(long, value_name = "LOCATION", env = "CLOCKWISE_BACKUP_TO")]
    pub(super) to: Option<String>,
    /// Store all keys, not only those that have changed. Every seventh backup does so anyway
    #[arg(long)]
    pub(super) full: bool,
    /// Keep running, and add a point every few seconds. `restore --at` can go to each
    #[arg(long, conflicts_with = "json")]
    pub(super) continuous: bool,
    /// The time between two points
    #[arg(long, value_name = "SPAN", default_value = "10s", env = "CLOCKWISE_BACKUP_EVERY", value_parser = parse_ms)]
    pub(super) every: u64,
    /// The time between the ordinary backups that the points build on
    #[arg(long, value_name = "SPAN", default_value = "4h", env = "CLOCKWISE_BACKUP_BASE_EVERY", value_parser = parse_ms)]
    pub(super) base_every: u64,
    #[command(flatten)]
    pub(super) retention: RetentionFlags,
    #[command(flatten)]
    pub(super) location: LocationFlags,
    #[command(flatten)]
    pub(super) transfer: TransferFlags,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl BackupTo {
    /// The ids of the flags that `backup DIR` refuses.
    pub const FLAGS: [&str; 11] = [
        "to",
        "full",
        "keep_last",
        "keep_hourly",
        "keep_daily",
        "keep_weekly",
        "keep_window",
        "continuous",
        "key_file",
        "pace",
        "json",
    ];

    /// Waits until stand-ins have delivered their writes, or warns and returns false. The copy reports a server that cannot be reached.
    pub fn await_hints(&self, server: &ServerFlags) -> bool {
        let progress = Progress::default();
        if let Ok(cluster) = self.transfer.cluster(server) {
            await_delivery(&cluster, &progress);
        }
        progress.warnings().iter().for_each(|why| out::complain(&format!("warning: {why}")));
        !progress.may_lack_writes()
    }

    /// Makes one backup.
    pub(super) fn run_once(self, server: &ServerFlags) -> CommandResult {
        let location = self.location.open(self.to.as_deref().unwrap_or_default())?;
        let (cluster, credentials) = (self.transfer.cluster(server)?, server.credentials()?);
        let line = self.transfer.show_progress();
        let options =
            BackupOptions { full: self.full, pace: self.transfer.pace(), progress: line.progress() };
        let created = backup::back_up(&cluster, &location, &options)
            .map_err(|why| format!("no backup was made: {why}"))?;
        // The alert on the age of the last backup must not rest on one that may lack writes.
        let may_lack_writes = created.summary.may_lack_writes();
        let not_told = if may_lack_writes { Vec::new() } else { backup::report(&cluster, credentials) };
        let pruned = self.retention.retention().map(|retention| {
            let (cluster, progress) = (Some(created.summary.cluster.clone()), options.progress);
            backup::prune(
                &*location.storage,
                &PruneOptions { retention: Some(retention), cluster, progress, ..PruneOptions::default() },
            )
        });
        drop(line);

        if let Some(damage) = &created.damage {
            out::complain(&format!("warning: this is a full backup, because {damage}"));
        }
        not_told.iter().for_each(|why| {
            out::complain(&format!("warning: a server's metrics will not show this backup: {why}"))
        });
        let good_pruning = pruned.as_ref().and_then(|pruned| pruned.as_ref().ok());
        for warning in good_pruning.iter().flat_map(|pruned| &pruned.warnings) {
            out::complain(&format!("warning: {warning}"));
        }
        if self.json {
            let mut json = pages::summary_json(&created.summary);
            json["stored_bytes"] = json!(created.stored_bytes);
            json["pruned"] = json!(good_pruning);
            out::line(format!("{json:#}"))?;
        } else {
            out::line(page(&created, &location.storage.to_string()))?;
            good_pruning.map_or(Ok(()), |pruned| out::line(pages::pruned(pruned, false)))?;
        }
        pruned.transpose().map_err(|why| format!("the backup is complete, but pruning has failed: {why}"))?;
        Ok(if may_lack_writes { INCOMPLETE.into() } else { ExitCode::SUCCESS })
    }
}

pub(super) fn page(created: &Created, location: &str) -> String {
    let Created { summary, stored_bytes, .. } = created;
    let changes = match summary.builds_on.is_empty() {
        true => String::new(),
        false => format!(", {} changed, {} deleted", summary.changed_keys, summary.deleted_keys),
    };
    let namespaces = summary
        .namespaces
        .map_or(String::new(), |count| format!("; {}", out::counted(count.get() as u64, "namespace")));
    format!(
        "Backup {} ({}) is in {location}: {} keys{changes}{namespaces}; {} stored in {}{}",
        summary.id,
        pages::kind(summary),
        summary.keys,
        size(*stored_bytes),
        span(summary.finished_ms.saturating_sub(summary.started_ms)),
        if summary.may_lack_writes() { "; writes may be missing: see the warning" } else { "" }
    )
}
