//! `verify`: compares the stored values of all owners.

use super::progress_line::ProgressLine;
use crate::{
    flags::{ServerFlags, parse_namespace},
    out::{self, CommandResult},
};
use clap::{Args, value_parser};
use clockwise::settings::{ByteSize, parse_ms};
use clockwise_admin::verify::{
    Difference, DifferenceKind, Verification, VerifyObserver, VerifyOptions, verify,
};
use clockwise_core::{limits::SLOTS, records::slot::Slot};
use clockwise_transfer::{Cluster, Pace, Progress, reader::await_delivery};
use std::{process::ExitCode, time::Duration};

/// The exit code if copies differ, whether or not everything was compared.
const DIFFERENT: u8 = 3;

/// Flags of `verify`.
#[derive(Args)]
#[command(after_help = "Exit codes: 0 all copies are equal, 1 not everything was compared, 3 copies differ.")]
pub struct Verify {
    /// Only this namespace [default: the sharded keyspace and all namespaces]
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    namespace: Option<String>,
    /// Only these slots, separated by commas
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = parse_slot, conflicts_with = "namespace")]
    slot: Vec<Slot>,
    /// Most bytes that each server reads in a second; 0 is no limit
    #[arg(long, value_name = "SIZE", default_value = "64MiB")]
    pace: ByteSize,
    /// How long a difference must last. A shorter one counts as a write under way
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_ms)]
    settle: u64,
    /// How long to retry a server that fails, before going on without it
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_ms)]
    retry_for: u64,
    /// Stop at this many differences, up to 100000
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(1..=100_000))]
    limit: u32,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Show no progress
    #[arg(long)]
    quiet: bool,
    #[command(flatten)]
    server: ServerFlags,
}

fn parse_slot(text: &str) -> Result<Slot, String> {
    text.trim().parse().ok().and_then(Slot::new).ok_or_else(|| format!("a slot is 0 to {}", SLOTS - 1))
}

impl Verify {
    /// Compares the copies, and prints what differs.
    pub fn run(self) -> CommandResult {
        let options = VerifyOptions {
            namespace: self.namespace,
            slots: self.slot,
            bytes_per_second: self.pace.0 as u64,
            settle_ms: self.settle,
            patience: Duration::from_millis(self.retry_for),
            limit: self.limit as usize,
        };
        let (members, line) = (self.server.members()?, ProgressLine::start(!self.quiet));
        let observer = PacedProgress(line.progress(), Pace::new(Some(options.bytes_per_second)));
        observer.0.begin("verifying");
        // Owners that all lack a write are equal.
        let hints = Progress::default();
        if options.namespace.is_none()
            && let Ok(cluster) = Cluster::connect(&self.server.server, &self.server.credentials()?)
        {
            await_delivery(&cluster.with_patience(options.patience), &hints);
        }
        let mut found = verify(members, &options, &observer)?;
        if found.complete && hints.may_lack_writes() {
            (found.complete, found.equal, found.not_compared) = (false, false, hints.warnings());
        }
        drop(line);
        found.not_compared.iter().for_each(|why| out::complain(&format!("not compared: {why}")));
        out::line(if self.json { serde_json::to_string_pretty(&found)? } else { text(&found) })?;
        Ok(match found.differences.len() {
            0 if found.complete => ExitCode::SUCCESS,
            0 => ExitCode::FAILURE,
            _ => ExitCode::from(DIFFERENT),
        })
    }
}

struct PacedProgress(Progress, Pace);

impl VerifyObserver for PacedProgress {
    fn compared(&self, keys: u64, (done, whole): (u64, u64)) {
        self.0.add(keys, 0);
        self.0.set_share(done, whole);
    }

    fn read(&self, bytes: u64) {
        self.0.add(0, bytes);
        self.1.take(bytes as usize);
    }

    fn waits(&self, obstacle: Option<String>) {
        self.0.set_obstacle(obstacle);
    }
}

fn text(found: &Verification) -> String {
    let keys = out::counted(found.keys, "key");
    let caveat = if found.complete { "" } else { ", but NOT everything was compared" };
    match found.differences.len() {
        0 if !found.complete => format!("no difference in {keys}{caveat}"),
        0 if found.copies == 1 => format!("{keys} read; there is only one copy of each"),
        0 => format!("all {} copies of {keys} are equal", found.copies),
        count => {
            let table =
                out::table(&["PROBLEM", "AT", "SLOT", "DB", "KEY"], found.differences.iter().map(row));
            format!("{table}\n{} in {keys}{caveat}", out::counted(count as u64, "difference"))
        }
    }
}

fn row(difference: &Difference) -> Vec<String> {
    let kind = match difference.kind {
        DifferenceKind::Missing => "missing",
        DifferenceKind::Changed => "changed",
        DifferenceKind::Returned => "returned",
    };
    let mut key = out::quoted(&difference.name.bytes());
    key.extend(difference.namespace.iter().map(|name| format!(" in namespace {name}")));
    if difference.internal {
        key += " (internal)";
    }
    if difference.page {
        key += " (one page)";
    }
    let (slot, database) = (difference.slot.to_string(), difference.name.db.to_string());
    vec![kind.to_owned(), difference.servers.join(" "), slot, database, key]
}
