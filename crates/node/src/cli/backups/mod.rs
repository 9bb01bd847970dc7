//! `backups`: lists, verifies and prunes the backups in a folder or a bucket. Also `backup --to` and `restore --from`.

mod continuous;
mod create;
mod flags;
pub(super) mod pages;
mod restore;

pub(super) use create::BackupTo;
pub(super) use flags::{ChoiceFlags, LocationFlags};
pub(super) use restore::RestoreFrom;

use super::progress_line::ProgressLine;
use crate::out::{self, CommandResult};
use clap::{Arg, Args, Command, Subcommand};
use clockwise_transfer::backup::{self, BackupKey, Catalog, Listing, Location, PruneOptions, Verdict};
use flags::{RetentionFlags, StorageFlags};
use serde_json::json;
use std::{path::PathBuf, process::ExitCode};

/// Makes one backup, or runs a continuous one.
pub(super) fn back_up(flags: BackupTo, server: &crate::flags::ServerFlags) -> CommandResult {
    if flags.continuous { continuous::run(&flags, server) } else { flags.run_once(server) }
}

/// The command line without the variables `CLOCKWISE_BACKUP_*`. clap counts a variable as a conflict with `backup DIR` and
/// `restore COPY`, but only a flag that was typed is one.
pub(super) fn without_variables(command: Command) -> Command {
    let without = |arg: Arg| match arg.get_env().and_then(|name| name.to_str()) {
        Some(name) if name.starts_with("CLOCKWISE_BACKUP_") => arg.env(None),
        _ => arg,
    };
    command
        .mut_subcommand("backup", |sub| sub.mut_args(without))
        .mut_subcommand("restore", |sub| sub.mut_args(without))
}

#[derive(Args)]
pub struct Place {
    /// The folder or the s3://BUCKET/PREFIX of `backup --to`
    #[arg(value_name = "LOCATION", env = "CLOCKWISE_BACKUP_TO")]
    location: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The subcommands of `backups`.
#[derive(Subcommand)]
pub enum BackupsCommand {
    /// Show the backups, oldest first
    List {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        storage: StorageFlags,
        /// The key of encrypted backups, to show the names of their namespaces
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Read every object, and check it. Exit code 1 if a backup cannot be restored
    Verify {
        #[command(flatten)]
        place: Place,
        /// Only this backup, and those that it builds on
        #[arg(long)]
        id: Option<String>,
        #[command(flatten)]
        location: LocationFlags,
        /// Show no progress
        #[arg(long)]
        quiet: bool,
    },
    /// Remove old backups, and what killed backups have left. The newest backup of each cluster always stays
    Prune {
        #[command(flatten)]
        place: Place,
        #[command(flatten)]
        retention: RetentionFlags,
        /// Only backups of the cluster whose id begins so
        #[arg(long, value_name = "ID")]
        cluster: Option<String>,
        /// Also remove old backups that have at least twice the keys of the newest, in all or in one keyspace
        #[arg(long)]
        accept_fewer_keys: bool,
        /// Accept only the loss of this namespace, by the name or id in the warning. May be repeated
        #[arg(long, value_name = "NAME")]
        accept_loss: Vec<String>,
        /// Show what would be removed, and remove nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        storage: StorageFlags,
        /// Show no progress
        #[arg(long)]
        quiet: bool,
    },
}

impl BackupsCommand {
    /// Runs the subcommand. It contacts no server of the cluster.
    pub fn run(self) -> CommandResult {
        match self {
            BackupsCommand::List { place, storage, key_file } => {
                let key = key_file.as_deref().map(BackupKey::read).transpose()?;
                let location = Location { storage: storage.open(&place.location)?, key };
                let catalog = Catalog::read(&*location.storage)?;
                let backups = pages::with_points(&catalog);
                let names = |it: &Listing| backup::namespace_names(&location, it.summary.as_ref()?);
                out::done(match place.json {
                    true => format!(
                        "{:#}",
                        json!({ "backups": Vec::from_iter(backups.iter().map(|it| pages::listing_json(it, names(&it.0)))) })
                    ),
                    false if backups.is_empty() => format!("{} has no backup", location.storage),
                    false => pages::list(&backups, names).trim_end().to_owned(),
                })
            }
            BackupsCommand::Verify { place, id, location, quiet } => {
                let (location, line) = (location.open(&place.location)?, ProgressLine::start(!quiet));
                let verdicts = backup::verify(&location, id.as_deref(), &line.progress())?;
                drop(line);
                print_verdicts(&verdicts, place.json, location.key.is_some())
            }
            BackupsCommand::Prune {
                place,
                retention,
                cluster,
                accept_fewer_keys,
                accept_loss,
                dry_run,
                storage,
                quiet,
            } => {
                let (storage, line) = (storage.open(&place.location)?, ProgressLine::start(!quiet));
                let options = PruneOptions {
                    retention: retention.retention(),
                    cluster,
                    accept_fewer_keys,
                    accept_loss,
                    dry_run,
                    progress: line.progress(),
                };
                let pruned = backup::prune(&*storage, &options)?;
                drop(line);
                for warning in &pruned.warnings {
                    out::complain(&format!("warning: {warning}"));
                }
                out::done(if place.json {
                    format!("{:#}", json!(pruned))
                } else {
                    pages::pruned(&pruned, dry_run)
                })
            }
        }
    }
}

fn print_verdicts(verdicts: &[Verdict], as_json: bool, has_key: bool) -> CommandResult {
    let bad = verdicts.iter().filter(|verdict| !verdict.problems.is_empty()).count();
    if as_json {
        out::line(format!("{:#}", json!({ "good": bad == 0, "backups": verdicts })))?;
    } else {
        for Verdict { id, encrypted, problems } in verdicts {
            if problems.is_empty() {
                let remark = if has_key && !encrypted { ", but not encrypted" } else { "" };
                out::line(format!("{id}: good{remark}"))?;
            }
            problems.iter().try_for_each(|why| out::line(format!("{id}: {why}")))?;
        }
    }
    match verdicts.iter().find_map(|verdict| verdict.problems.first()) {
        None => Ok(ExitCode::SUCCESS),
        Some(first) => Err(format!("{bad} of {} backups cannot be restored: {first}", verdicts.len()).into()),
    }
}
