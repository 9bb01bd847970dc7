//! `changes`: adds, lists, reads and removes change feeds, with `CW.CHANGES`.

use super::{
    progress_line::ProgressLine,
    redis_login::{TargetLogin, parse_redis_url},
};
use crate::{
    flags::KeyspaceFlags,
    out::{self, CommandResult},
};
use bytes::Bytes;
use clap::{Args, Subcommand};
use clockwise::settings::parse_ms;
use clockwise_admin::{Credentials, amounts::span, view::FeedView};
use clockwise_transfer::{
    Cluster, Error, ErrorKind, Progress,
    changes::{ChangeSink, Consumer, StreamSink},
};
use std::{process::ExitCode, time::Duration};

const STREAM_HEADING: &str = "Writing to a stream";

/// The subcommands of `changes`.
#[derive(Subcommand)]
#[command(
    after_help = "Example:\n\n  clockwise changes add search --match 'product:*'\n  clockwise changes read search --from-start"
)]
pub enum ChangesAction {
    /// Create a feed. From then on the cluster keeps the deletes that its consumer has not acknowledged
    Add {
        /// The feed
        name: String,
        /// Only keys that match this glob, such as 'product:*'
        #[arg(long = "match", value_name = "PATTERN")]
        pattern: Option<String>,
        /// End the feed when its consumer is behind by more than this
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_ms)]
        keep: u64,
        #[command(flatten)]
        keyspace: KeyspaceFlags,
    },
    /// Show the feeds of a keyspace with their lag
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        keyspace: KeyspaceFlags,
    },
    /// Print the changes as JSON lines, or add them to a Redis stream, until stopped
    Read(Box<ReadFlags>),
    /// Store a position that `read --no-ack` has printed
    Ack {
        /// The feed
        name: String,
        /// The position
        position: String,
        #[command(flatten)]
        keyspace: KeyspaceFlags,
    },
    /// Delete a feed
    Remove {
        /// The feed
        name: String,
        #[command(flatten)]
        keyspace: KeyspaceFlags,
    },
}

#[derive(Args)]
pub struct ReadFlags {
    /// The feed
    name: String,
    /// Begin with all present keys [default: go on at the acknowledged position]
    #[arg(long)]
    from_start: bool,
    /// Begin at this position
    #[arg(long, value_name = "POSITION", conflicts_with = "from_start")]
    from: Option<String>,
    /// Only these slots, such as 0-8191, so that several consumers can share the feed
    #[arg(long, value_name = "FIRST-LAST")]
    slots: Option<String>,
    /// End when the writes up to now are delivered
    #[arg(long)]
    once: bool,
    /// Acknowledge nothing [default: each position, once its lines are written]
    #[arg(long)]
    no_ack: bool,
    /// How long to retry while no server answers
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_ms)]
    retry_for: u64,
    #[command(flatten)]
    keyspace: KeyspaceFlags,
    /// Redis, Valkey or Clockwise to write to, as redis[s]://HOST:PORT
    #[arg(long, value_name = "URL", requires = "stream", help_heading = STREAM_HEADING)]
    to: Option<String>,
    /// The stream that gets an entry for each change
    #[arg(long, value_name = "KEY", requires = "to", help_heading = STREAM_HEADING)]
    stream: Option<String>,
    /// Trim the stream to about this many entries, read or not [default: no limit]
    #[arg(long, value_name = "N", requires = "to", help_heading = STREAM_HEADING)]
    max_length: Option<u64>,
    #[command(flatten, next_help_heading = STREAM_HEADING)]
    target: TargetLogin,
}

impl ChangesAction {
    /// Runs the command.
    pub fn run(self) -> CommandResult {
        match self {
            ChangesAction::Add { name, pattern, keep, keyspace } => {
                let keep = keep.to_string();
                let mut words = vec!["ADD", &name, "KEEP", &keep];
                words.extend(pattern.iter().flat_map(|pattern| ["MATCH", pattern]));
                edit(&keyspace, &words)?;
                out::done(format!(
                    "the feed {name} is added: `clockwise changes read {name} --from-start` reads it"
                ))
            }
            ChangesAction::List { json, keyspace } => {
                let feeds: Vec<FeedView> = keyspace.server().connect()?.json(&[b"CW.CHANGES", b"LIST"])?;
                out::done(if json { serde_json::to_string_pretty(&feeds)? } else { list(&feeds) })
            }
            ChangesAction::Read(flags) => flags.run(),
            ChangesAction::Ack { name, position, keyspace } => {
                edit(&keyspace, &["ACK", &name, &position]).map(|()| ExitCode::SUCCESS)
            }
            ChangesAction::Remove { name, keyspace } => {
                edit(&keyspace, &["REMOVE", &name])?;
                out::done(format!("the feed {name} is removed"))
            }
        }
    }
}

fn edit(keyspace: &KeyspaceFlags, words: &[&str]) -> CommandResult<()> {
    let server = keyspace.server();
    let cluster =
        Cluster::connect(&server.server, &server.credentials()?)?.with_patience(Duration::from_secs(15));
    Ok(cluster.call(&[&["CW.CHANGES"], words].concat()).map(drop)?)
}

fn list(feeds: &[FeedView]) -> String {
    if feeds.is_empty() {
        return "this keyspace has no feed: `clockwise changes add NAME` makes one".to_owned();
    }
    let row = |feed: &FeedView| {
        let pattern = feed.pattern.as_ref().map_or("*".to_owned(), |it| out::quoted(it.as_bytes()));
        let lag = feed.ended.as_ref().map_or(span(feed.lag_ms), |why| format!("ENDED: {why}"));
        vec![feed.name.clone(), pattern, span(feed.keep_ms), lag]
    };
    out::table(&["feed", "keys", "keep", "lag"], feeds.iter().map(row)).trim_end().to_owned()
}

/// Prints each batch, and then its position.
struct Printer;

impl ChangeSink for Printer {
    fn take(&mut self, lines: &[Bytes], position: &str) -> Result<(), Error> {
        let mut text = lines.join(&b"\n"[..]);
        text.extend(format!("\n{{\"position\":\"{position}\"}}\n").as_bytes());
        // A closed pipe must be an error here, or lines that nobody has got would be acknowledged.
        let mut output = std::io::stdout().lock();
        let written =
            std::io::Write::write_all(&mut output, &text).and_then(|()| std::io::Write::flush(&mut output));
        written
            .map_err(|error| Error { kind: ErrorKind::Local, message: format!("standard output: {error}") })
    }
}

impl ReadFlags {
    fn run(self) -> CommandResult {
        let server = self.keyspace.server();
        let cluster = Cluster::connect(&server.server, &server.credentials()?)?;
        let (cluster, line) =
            (cluster.with_patience(Duration::from_millis(self.retry_for)), ProgressLine::start(false));
        let mut sink = self.sink(&cluster, &line.progress())?;
        let consumer = Consumer {
            name: self.name,
            from: self.from.or(self.from_start.then(|| "START".to_owned())),
            slots: self.slots,
            acknowledges: !self.no_ack,
            ends_when_caught_up: self.once,
        };
        let count = consumer.run(&cluster, &line.progress(), &mut *sink)?;
        match self.stream {
            Some(stream) => {
                out::done(format!("Added {} to the stream {stream}.", out::counted(count, "change")))
            }
            None => Ok(ExitCode::SUCCESS),
        }
    }

    fn sink(&self, cluster: &Cluster, progress: &Progress) -> CommandResult<Box<dyn ChangeSink>> {
        let Some((url, stream)) = self.to.as_ref().zip(self.stream.as_ref()) else {
            return Ok(Box::new(Printer));
        };
        let url = parse_redis_url("--to", url)?;
        let credentials =
            Credentials { database: url.database.unwrap_or(0), ..self.target.credentials(&url)? };
        Ok(Box::new(StreamSink::connect(
            (&url.servers[0], credentials),
            (stream, self.max_length),
            cluster,
            progress,
        )?))
    }
}
