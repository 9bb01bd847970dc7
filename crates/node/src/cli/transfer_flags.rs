//! The flags of all commands that move keys out of or into a cluster.

use super::progress_line::ProgressLine;
use crate::{flags::ServerFlags, out::CommandResult};
use clap::Args;
use clockwise::settings::{ByteSize, parse_ms};
use clockwise_transfer::{Cluster, Pace, writer::Written};
use std::{process::ExitCode, time::Duration};

/// The exit code if all is written except for the keys that were named.
pub const INCOMPLETE: u8 = 3;

/// The exit code of a command whose writer has finished.
pub fn exit_code(written: &Written, allows_eviction: bool) -> ExitCode {
    let has_evicted_unasked = written.has_evicted && !allows_eviction;
    if written.trimmed + written.damaged == 0 && !has_evicted_unasked && !written.may_hide_writes {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(INCOMPLETE)
    }
}

/// Speed, retries and progress.
#[derive(Args)]
pub struct TransferFlags {
    /// Most bytes of keys and values a second, such as 20MiB [default: no limit]
    #[arg(long, value_name = "SIZE")]
    pace: Option<ByteSize>,
    /// How long to retry while a server fails and no key gets through
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_ms)]
    retry_for: u64,
    /// Show no progress
    #[arg(long)]
    quiet: bool,
}

impl TransferFlags {
    /// Connects to the cluster.
    pub fn cluster(&self, server: &ServerFlags) -> CommandResult<Cluster> {
        let cluster = Cluster::connect(&server.server, &server.credentials()?)?;
        Ok(cluster.with_patience(self.patience()))
    }

    /// How long failures are retried.
    pub fn patience(&self) -> Duration {
        Duration::from_millis(self.retry_for)
    }

    /// The limit of the speed.
    pub fn pace(&self) -> Pace {
        Pace::new(self.pace.map(|ByteSize(bytes)| bytes as u64))
    }

    /// Shows progress on standard error until the result is dropped.
    pub fn show_progress(&self) -> ProgressLine {
        ProgressLine::start(!self.quiet)
    }
}
