//! Keeps a cluster equal to a running Redis, and compares both. `docs/internals/follow.md` has the design.
//!
//! | file | owns |
//! |---|---|
//! | `follower` | which keys are read and written, and the lag |
//! | `ledger`, `streams`, `throttle` | what the follower remembers |
//! | `sides`, `target`, `doubts` | its I/O |
//! | [`verify`] | the comparison |

mod doubts;
mod follower;
mod ledger;
mod sides;
#[cfg(test)]
mod simulation;
mod streams;
mod target;
mod throttle;
pub mod verify;

pub use target::has_keys;

use crate::{
    Cluster, ErrorKind, Progress, Result, Writer,
    redis::{RedisSource, changes::WatchedSource},
    retry::Backoff,
    skipped::SkippedKey,
    writer::Written,
};
use follower::{Follower, RoundError};
use sides::LiveSides;
use std::{
    io, thread,
    time::{Duration, Instant},
};

/// Most keys whose fingerprints are remembered. They take 544 MiB.
const LEDGER_KEYS: usize = 25_000_000;
/// Most memory of the names of streams.
const STREAM_BYTES: usize = 256 << 20;
/// The shortest time of a round. All changes of a key within it cost one copy.
const ROUND: Duration = Duration::from_millis(100);

/// What a [`Mirror`] does besides one copy.
#[derive(Clone, Copy, Debug)]
pub struct MirrorOptions {
    /// Copies later changes too.
    pub follows: bool,
    /// Deletes all selected keys that the source lacks, not only the ones that were copied.
    pub deletes_extra: bool,
}

/// What a [`Mirror`] has done.
#[derive(Clone, Copy, Debug)]
pub struct Mirrored {
    /// A key counts each time that it was written.
    pub written: Written,
    /// Keys that were deleted.
    pub deleted: u64,
    /// Keys that only the cluster has.
    pub extra: u64,
}

/// Makes a cluster equal to a source, round by round.
pub struct Mirror<'a> {
    follower: Follower,
    sides: LiveSides<'a>,
    follows: bool,
    backoff: Backoff,
    /// The last failure of the source was neither a broken connection nor a change of its masters.
    was_refused: bool,
}

impl<'a> Mirror<'a> {
    /// Subscribes to the source's changes. `skip` gets each key that cannot be copied.
    pub fn start(
        source: &'a RedisSource,
        cluster: &'a Cluster,
        mut writer: Writer,
        options: MirrorOptions,
        progress: &Progress,
        skip: &'a mut dyn FnMut(SkippedKey) -> io::Result<()>,
    ) -> Result<Mirror<'a>> {
        let MirrorOptions { follows, deletes_extra } = options;
        if !deletes_extra && source.selection.pattern.is_none() && source.keys() > LEDGER_KEYS as u64 {
            return Err(follower::too_many_keys());
        }
        let watched = if follows {
            WatchedSource::start(source, progress)?
        } else {
            WatchedSource::unwatched(source, progress)
        };
        if let Some(shortcoming) = watched.shortcoming().filter(|_| follows) {
            progress.warn(shortcoming.to_owned());
        }
        writer.abandoned = Some(Vec::new());
        let (ledger, streams) =
            (ledger::CopyLedger::new(LEDGER_KEYS), streams::KnownStreams::new(STREAM_BYTES));
        Ok(Mirror {
            follower: Follower::new(deletes_extra, ledger, streams, Instant::now()),
            sides: LiveSides {
                source,
                watched,
                cluster,
                writer,
                listing: Box::new(std::iter::empty()),
                abandoned: Default::default(),
                progress: progress.clone(),
                skip,
            },
            follows,
            was_refused: false,
            backoff: Backoff::new(cluster.patience(), progress),
        })
    }

    /// Whether every key has been copied once.
    pub fn has_copied(&self) -> bool {
        self.follower.current_at.is_some()
    }

    /// Works for a short time.
    pub fn step(&mut self) -> Result<()> {
        self.round(false)
    }

    fn round(&mut self, is_urgent: bool) -> Result<()> {
        let (began, had_extra) = (Instant::now(), self.follower.extra_keys > 0);
        match self.follower.round(&mut self.sides, is_urgent) {
            // A scan that fails at the same key each time is no progress.
            Ok(()) if self.follower.is_scanning() && self.was_refused => {
                self.sides.progress.set_obstacle(None)
            }
            Ok(()) => self.backoff.succeeded(),
            Err(RoundError::Source(mut error)) if self.follows => {
                self.was_refused = !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Conflict);
                loop {
                    if matches!(error.kind, ErrorKind::DataLoss | ErrorKind::Local)
                        || error.reply().is_some_and(|it| it.starts_with("NOPERM"))
                    {
                        return Err(error);
                    }
                    self.backoff.failed(error)?;
                    let Err(next) = self.sides.watched.reconnect() else { return Ok(()) };
                    error = next;
                }
            }
            Err(RoundError::Source(error) | RoundError::Final(error)) => return Err(error),
        }
        if let (false, extra @ 1..) = (had_extra, self.follower.extra_keys) {
            self.sides.progress.warn(format!("keys that only the cluster has: {extra}. They stay; --verify names them, and --delete-extra deletes them"));
        }
        if let Some(current_at) = self.follower.current_at.filter(|_| self.follows) {
            self.sides.progress.set_following(current_at, self.follower.is_scanning());
            thread::sleep(ROUND.saturating_sub(began.elapsed()));
        }
        Ok(())
    }

    /// Copies all writes that the source has acknowledged so far.
    fn catch_up(&mut self) -> Result<()> {
        let now = Some(Instant::now());
        while self.follower.current_at < now {
            self.round(true)?;
        }
        Ok(())
    }

    /// Ends. A mirror that follows first copies all writes that the source has acknowledged before this call.
    pub fn finish(mut self) -> Result<Mirrored> {
        if self.follows {
            let deadline = Instant::now() + 2 * doubts::DRAIN;
            self.catch_up()?;
            while self.sides.abandoned.silent_servers().next().is_some() && Instant::now() < deadline {
                self.catch_up()?;
            }
            if self.sides.watched.has_feeds() {
                let written_keys = self.follower.written_keys;
                self.catch_up()?;
                if self.follower.written_keys > written_keys {
                    self.sides.progress.warn(
                        "the source still gets writes, and the cluster lacks all later ones".to_owned(),
                    );
                }
            }
        }
        for server in self.sides.abandoned.silent_servers() {
            self.sides.progress.warn(format!("{server} has left writes unanswered, and may still apply them. Restart it, and run --verify before you switch"));
        }
        Ok(Mirrored {
            written: self.sides.writer.finish()?,
            deleted: self.follower.deleted_keys,
            extra: self.follower.extra_keys,
        })
    }
}
