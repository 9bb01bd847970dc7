//! `clockwise import`: writes keys from a file or from a Redis into a cluster.

mod check;
mod file;
mod follow;
mod redis;
pub(super) mod skipped;
mod table;
mod verify;

use super::{redis_login::SourceLogin, transfer_flags::TransferFlags};
use crate::{
    flags::KeyspaceFlags,
    out::{self, CommandResult},
};
use bytes::Bytes;
use clap::Args;
use clockwise_admin::{
    address::ServerList,
    amounts::{size, span},
};
use clockwise_core::records::key::Database;
use clockwise_transfer::{
    Cluster, Pace, Progress, Writer,
    redis::{RedisSource, SourceLimits, SourceOptions},
    writer::{WriteOptions, Written},
};
use serde_json::{Value, json};
use std::{ffi::OsString, os::unix::ffi::OsStringExt, path::PathBuf, time::Instant};

const REDIS_HEADING: &str = "Copying a Redis";

/// The flags of `import`.
#[derive(Args)]
#[command(after_help = "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 done, except for what is named.")]
#[command(mut_arg("client_key", |key| key.value_parser(table::tls_key())))]
pub struct Import {
    /// RDB file, CSV or TSV file, or JSON lines as `export` writes them, also gzipped; - is standard input [default: standard input]
    #[arg(conflicts_with = "from")]
    file: Option<PathBuf>,
    /// Only keys that match this glob, such as 'cart:*'
    #[arg(long = "match", value_name = "PATTERN")]
    pattern: Option<OsString>,
    /// Put all keys into this database. The lines must be of one database [default: the one that each line names]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u8).range(..Database::COUNT as i64))]
    db: Option<u8>,
    /// Change nothing, and say what would be left out or would not work
    #[arg(long)]
    check: bool,
    /// After the copy, keep up with the source until Ctrl-C, which first copies the last writes
    #[arg(long, requires = "from", conflicts_with_all = ["check", "file"])]
    follow: bool,
    /// Delete the keys that the source lacks: within --match, and in all databases unless --from names one
    #[arg(long, requires = "from", conflicts_with_all = ["check", "file"])]
    delete_extra: bool,
    /// Change nothing, compare the source with the cluster, and name the keys that differ
    #[arg(long, requires = "from", conflicts_with_all = ["check", "file", "follow", "delete_extra"])]
    verify: bool,
    /// Write only keys that do not exist. The others keep their values, also while clients write
    #[arg(long, conflicts_with_all = ["follow", "verify", "delete_extra"])]
    only_missing: bool,
    /// Go on although that makes the cluster or the source evict keys
    #[arg(long)]
    allow_eviction: bool,
    /// Keep following a source that may have lost writes in a restart or failover. Its keys replace newer copies
    #[arg(long, requires = "follow")]
    accept_restart: bool,
    /// Rely on keyspace notifications (EA or KA) although CONFIG GET cannot show them. A follower then ends with a scan
    #[arg(long, requires = "from")]
    assume_notifications: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    transfer: TransferFlags,
    #[command(flatten)]
    keyspace: KeyspaceFlags,
    /// Redis or Valkey to copy, as redis[s]://HOST:PORT. A path such as /3 selects one database
    #[arg(long, value_name = "URL", help_heading = REDIS_HEADING)]
    from: Option<String>,
    #[command(flatten, next_help_heading = REDIS_HEADING)]
    source: SourceLogin,
    #[command(flatten, next_help_heading = "CSV and TSV files")]
    table: table::TableFlags,
}

impl Import {
    /// The longest string for `--check`, which asks no cluster.
    fn checked_string_bytes(&self) -> usize {
        clockwise_transfer::string_bytes(self.keyspace.namespace().is_some())
    }

    /// Imports, and prints the result.
    pub fn run(self) -> CommandResult {
        match &self.from {
            Some(url) if self.check => check::check(&self, url),
            Some(url) => redis::import(&self, url),
            None => file::import(&self),
        }
    }

    fn connect_source(&self, url: &ServerList) -> CommandResult<RedisSource> {
        let options = SourceOptions {
            database: url.database.map(u32::from),
            moved_to: self.db.and_then(Database::new),
            pattern: self.pattern(),
            string_bytes: self.checked_string_bytes(),
            limits: SourceLimits { pace: self.transfer.pace(), allows_eviction: self.allow_eviction },
            assumes_notifications: self.assume_notifications,
            patience: self.transfer.patience(),
        };
        Ok(RedisSource::connect(&url.servers[0], self.source.credentials(url)?, options)?)
    }

    fn writer(&self, cluster: &Cluster, progress: &Progress) -> CommandResult<Writer> {
        // A Redis is paced where it is read.
        let pace = if self.from.is_some() { Pace::default() } else { self.transfer.pace() };
        Ok(Writer::new(cluster, WriteOptions { pace, progress: progress.clone() })
            .only_missing(self.only_missing)
            .watch_evictions(self.allow_eviction)?)
    }

    fn pattern(&self) -> Option<Bytes> {
        self.pattern.clone().map(|pattern| Bytes::from(pattern.into_vec()))
    }
}

/// The result of an import as JSON, and as a sentence.
fn summary(
    Written { keys, bytes, expired, trimmed, damaged, kept, .. }: Written,
    progress: &Progress,
    began: Instant,
) -> (Value, String) {
    let elapsed_ms = began.elapsed().as_millis() as u64;
    let mut text =
        format!("Imported {} ({}) in {}.", out::counted(keys, "key"), size(bytes), span(elapsed_ms));
    if expired > 0 {
        text += &format!(" Left out {} that had expired.", out::counted(expired, "key"));
    }
    if trimmed > 0 {
        text += &format!(" Left out siblings of {}.", out::counted(trimmed, "key"));
    }
    if damaged > 0 {
        text += &format!(" Left out {}.", out::counted(damaged, "damaged stream"));
    }
    if kept > 0 {
        text += &format!(" Kept {} that existed.", out::counted(kept, "key"));
    }
    let json = json!({
        "keys": keys,
        "bytes": bytes,
        "expired": expired,
        "trimmed": trimmed,
        "damaged": damaged,
        "kept": kept,
        "elapsed_ms": elapsed_ms,
        "warnings": progress.warnings(),
    });
    (json, text)
}
