//! `clockwise export`: writes the keys of a cluster as JSON lines, or to a Redis.

mod redis;
mod saved;

use super::{
    backups::{ChoiceFlags, LocationFlags},
    progress_line::ProgressLine,
    redis_login::TargetLogin,
    transfer_flags::{INCOMPLETE, TransferFlags},
};
use crate::{
    flags::KeyspaceFlags,
    out::{self, CommandResult},
};
use bytes::Bytes;
use clap::Args;
use clockwise::system::stderr;
use clockwise_admin::amounts::{size, span};
use clockwise_core::records::key::Database;
use clockwise_transfer::{
    Cluster, Entry, Progress, Reader,
    backup::SavedCluster,
    lines::{LineOutput, write_all},
    reader::ReadOptions,
};
use serde_json::{Value, json};
use std::{
    error::Error,
    ffi::OsString,
    fs::{self, File, OpenOptions},
    io::{self, IsTerminal},
    os::{
        fd::AsFd,
        unix::{ffi::OsStringExt, fs::OpenOptionsExt},
    },
    path::{Path, PathBuf},
    process::ExitCode,
    time::Instant,
};

const BACKUP_HEADING: &str = "Reading a backup";
const REDIS_HEADING: &str = "Writing to a Redis";

/// The flags of `export`.
#[derive(Args)]
#[command(after_help = "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 done, except for what is named.")]
pub struct Export {
    /// File to write, as JSON lines. It appears only when it is complete [default: standard output]
    #[arg(conflicts_with = "to")]
    file: Option<PathBuf>,
    /// Only keys that match this glob, such as 'cart:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Only this database [default: the one in the URL of --server, else all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..Database::COUNT as i64))]
    db: Option<u8>,
    /// Print the summary as JSON. Without a file or --to it goes to standard error
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    transfer: TransferFlags,
    #[command(flatten)]
    keyspace: KeyspaceFlags,
    /// Read a backup in this folder or in s3://BUCKET/PREFIX, instead of a cluster
    #[arg(long, value_name = "LOCATION", conflicts_with = "to", help_heading = BACKUP_HEADING)]
    from: Option<String>,
    #[command(flatten, next_help_heading = BACKUP_HEADING)]
    choice: ChoiceFlags,
    #[command(flatten, next_help_heading = BACKUP_HEADING)]
    location: LocationFlags,
    /// Redis or Valkey to write to, as redis[s]://HOST:PORT. A path such as /3 selects one database
    #[arg(long, value_name = "URL", help_heading = REDIS_HEADING)]
    to: Option<String>,
    /// Go on although that makes the target evict keys
    #[arg(long, requires = "to", help_heading = REDIS_HEADING)]
    allow_eviction: bool,
    #[command(flatten, next_help_heading = REDIS_HEADING)]
    target: TargetLogin,
}

/// Keys, and the bytes of their names and values.
type Exported = (u64, u64);

/// What is exported, in order.
type ExportedEntries<'a> = Box<dyn Iterator<Item = CommandResult<Entry>> + 'a>;

impl Export {
    /// Reads the cluster, and prints a summary.
    pub fn run(self) -> CommandResult {
        if let Some(url) = &self.to {
            return redis::export(&self, url);
        }
        let began = Instant::now();
        let file = self.file.as_deref().filter(|file| *file != Path::new("-"));
        if file.is_some_and(|file| file.to_string_lossy().contains("://")) {
            return Err("`export` writes a local file. Name the cluster with --server and a Redis with --to, or see `clockwise backup --to`".into());
        }
        let location = self.from.as_deref().map(|it| self.location.open(it)).transpose()?;
        let backup = location.as_ref().map(|it| SavedCluster::open(it, &self.choice.choice())).transpose()?;
        // The line would be mixed into the keys.
        let is_hidden = file.is_none() && io::stdout().is_terminal();
        let line = if is_hidden { ProgressLine::start(false) } else { self.transfer.show_progress() };
        let progress = line.progress();
        if let Some(file) = file.filter(|file| is_named_like_a_redis_file(file)) {
            progress.warn(format!(
                "{} gets JSON lines, which Redis cannot load. To fill a Redis, use `export --to redis://HOST:PORT`",
                file.display()
            ));
        }
        let entries: ExportedEntries<'_> = match &backup {
            Some(backup) => saved::entries(&self, backup, &progress)?,
            None => {
                let reader =
                    self.reader(&self.transfer.cluster(&self.keyspace.server())?, line.progress())?;
                Box::new(reader.entries().map(|read| Ok(read?.0)))
            }
        };
        let exported = match file {
            Some(file) => {
                to_file(entries, file).map_err(|error| named(error, &file.display().to_string()))?
            }
            None => match to_stream(entries, io::stdout().as_fd().try_clone_to_owned()?.into()) {
                Err(error) if is_broken_pipe(&*error) => {
                    progress.warn("the reader has closed the pipe, so not all keys were exported".to_owned());
                    return Ok(ExitCode::from(INCOMPLETE));
                }
                written => written.map_err(|error| named(error, "standard output"))?,
            },
        };
        drop(line);
        let (json, text) = summary(exported, &progress, began);
        let summary = if self.json { json.to_string() } else { text };
        if file.is_some_and(|file| !is_stream(file)) {
            out::line(summary)?;
        } else {
            stderr::write_line(&summary);
        }
        let may_lack_writes =
            progress.may_lack_writes() || backup.as_ref().is_some_and(|it| it.summary().may_lack_writes());
        Ok(if may_lack_writes { ExitCode::from(INCOMPLETE) } else { ExitCode::SUCCESS })
    }

    fn database(&self) -> Option<Database> {
        self.db.or(self.keyspace.server().database).and_then(Database::new)
    }

    fn reader(&self, cluster: &Cluster, progress: Progress) -> CommandResult<Reader> {
        warn_of_namespaces(&cluster.other_namespaces()?, &progress);
        progress.begin("exporting");
        let pattern = self.pattern.clone().map(|pattern| Bytes::from(pattern.into_vec()));
        Ok(Reader::new(cluster, ReadOptions { pattern, pace: self.transfer.pace(), progress })
            .only(self.database()))
    }
}

fn warn_of_namespaces(left_out: &[String], progress: &Progress) {
    if !left_out.is_empty() {
        progress.warn(format!(
            "these namespaces are left out: {}. Export each with --namespace",
            left_out.join(", ")
        ));
    }
}

/// The result of an export as JSON, and as a sentence.
fn summary((keys, bytes): Exported, progress: &Progress, began: Instant) -> (Value, String) {
    let elapsed_ms = began.elapsed().as_millis() as u64;
    (
        json!({ "keys": keys, "bytes": bytes, "elapsed_ms": elapsed_ms, "warnings": progress.warnings() }),
        format!("Exported {} ({}) in {}.", out::counted(keys, "key"), size(bytes), span(elapsed_ms)),
    )
}

fn is_named_like_a_redis_file(file: &Path) -> bool {
    let name = file.to_string_lossy().to_lowercase();
    [".rdb", ".aof"].iter().any(|end| name.trim_end_matches(".gz").ends_with(end))
}

fn is_broken_pipe(error: &(dyn Error + 'static)) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Adds the name of the output to an error of writing.
fn named(error: Box<dyn Error>, output: &str) -> Box<dyn Error> {
    if error.is::<io::Error>() { format!("{output}: {error}").into() } else { error }
}

fn to_stream(mut entries: ExportedEntries<'_>, output: File) -> CommandResult<Exported> {
    write_all(&mut entries, &mut LineOutput::new(output))
}

/// Whether a path is a device, a named pipe or an open descriptor. These must not be replaced, and may be standard output.
fn is_stream(path: &Path) -> bool {
    ["/dev/stdout", "/dev/fd", "/proc/self/fd"].iter().any(|descriptor| path.starts_with(descriptor))
        || fs::metadata(path).is_ok_and(|found| !found.is_file())
}

/// Writes `FILE.partial` and renames it, so that a failed export neither looks complete nor destroys an earlier one.
fn to_file(mut entries: ExportedEntries<'_>, path: &Path) -> CommandResult<Exported> {
    if is_stream(path) {
        return to_stream(entries, OpenOptions::new().append(true).open(path)?);
    }
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mut partial = path.clone().into_os_string();
    partial.push(".partial");
    if File::open(&partial).is_ok_and(|other| matches!(other.try_lock(), Err(fs::TryLockError::WouldBlock))) {
        return Err(io::Error::other("another export is writing this file").into());
    }
    // What an interrupted export has left may have other permissions.
    let _ = fs::remove_file(&partial);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&partial)?;
    // Not every file system has locks.
    let _ = file.try_lock();
    let written = write_all(&mut entries, &mut &file).and_then(|exported| {
        file.sync_all()?;
        fs::rename(&partial, &path)?;
        // The new name must outlast a power loss too. Not every folder can be opened and synced.
        let _ = File::open(path.with_file_name(".")).and_then(|folder| folder.sync_all());
        Ok(exported)
    });
    written.inspect_err(|_| drop(fs::remove_file(&partial)))
}
