//! Keeps a cluster equal to a running Redis, and compares both. `docs/internals/follow.md` has the design.
//!
//! | file | owns |
//! |---|---|
//! | `follower` | which keys are read and written, and the lag |
//! | `ledger`, `streams`, `throttle` | what the follower remembers |
//! | `sides`, `target`, `doubts` | its I/O |
//! | `audit`, `read_back` | whether the cluster still has the copy |
//! | [`verify`] | the comparison |

mod audit;
mod doubts;
mod follower;
mod ledger;
mod read_back;
mod sides;
#[cfg(test)]
mod simulation;
mod streams;
mod target;
mod throttle;
pub mod verify;

pub use target::has_keys;

use crate::{
    Cluster, Error, ErrorKind, Progress, ReplyError, Result, Writer,
    entry::now_ms,
    redis::{
        FollowWay, RedisSource,
        changes::{Continuity, WatchedSource},
    },
    retry::Backoff,
    skipped::SkippedKey,
    writer::Written,
};
use audit::PeriodicAudit;
use follower::{Follower, RoundError, Sides};
use read_back::ReadBack;
use sides::LiveSides;
use std::{
    io, thread,
    time::{Duration, Instant},
};

/// Most keys whose fingerprints are remembered. They take 1.1 GiB.
const LEDGER_KEYS: usize = 25_000_000;
/// Most memory of the names of streams.
const STREAM_BYTES: usize = 256 << 20;
/// The shortest time of a round. All changes of a key within it cost one copy.
const ROUND: Duration = Duration::from_millis(100);
/// The pace does not count `INFO`. So that it stays a small part, a round lasts as long as these bytes would, up to a second.
const ROUND_BYTES: u64 = 64 * 1024;
/// How long the source is watched for further writes at the end.
const LAST_WATCH: Duration = Duration::from_millis(1_500);

/// What a [`Mirror`] does besides one copy.
#[derive(Clone, Copy, Debug)]
pub struct MirrorOptions {
    /// Copies later changes too.
    pub follows: bool,
    /// Deletes all selected keys that the source lacks, not only the ones that were copied.
    pub deletes_extra: bool,
    /// Follows a source that may have lost writes in a restart or failover.
    pub accepts_restart: bool,
}

/// What a [`Mirror`] has done.
#[derive(Clone, Copy, Default, Debug)]
pub struct Mirrored {
    /// A key counts each time that it was written.
    pub written: Written,
    /// Keys that were deleted.
    pub deleted: u64,
    /// Keys that only the cluster has.
    pub extra: u64,
    /// Keys that are still skipped at the end.
    pub skipped: u64,
    /// See [`Mirror::complete_at_ms`].
    pub complete_at_ms: Option<u64>,
    /// Keys that a client of the cluster has changed, as a follower finds at its end. Their values are newer, so they stay.
    pub changed: u64,
    /// The copy may differ from the source in other keys too. A warning says why.
    pub is_doubtful: bool,
}

/// Makes a cluster equal to a source, round by round.
pub struct Mirror<'a> {
    follower: Follower,
    sides: LiveSides<'a>,
    follows: bool,
    accepts_restart: bool,
    audit: PeriodicAudit,
    read_back: ReadBack,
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
        let MirrorOptions { follows, deletes_extra, accepts_restart } = options;
        if !deletes_extra && source.options.pattern.is_none() && source.keys() > LEDGER_KEYS as u64 {
            return Err(follower::too_many_keys());
        }
        let watched = if follows {
            WatchedSource::start(source, progress)?
        } else {
            WatchedSource::unwatched(source, progress)
        };
        if let Some(shortcoming) = watched.shortcoming()
            && follows
        {
            progress.warn(shortcoming.to_owned());
        }
        writer.abandoned = Some(Vec::new());
        let (ledger, streams) =
            (ledger::CopyLedger::new(LEDGER_KEYS), streams::KnownStreams::new(STREAM_BYTES));
        let sides = LiveSides {
            source,
            watched,
            cluster,
            writer,
            listing: Box::new(std::iter::empty()),
            abandoned: Default::default(),
            progress: progress.clone(),
            skip,
        };
        Ok(Mirror {
            follower: Follower::new(deletes_extra, ledger, streams, Instant::now()),
            read_back: ReadBack::new(&sides),
            sides,
            follows,
            accepts_restart,
            audit: PeriodicAudit::new(),
            was_refused: false,
            backoff: Backoff::new(cluster.patience(), progress),
        })
    }

    /// Sets how many fingerprints are remembered. Call it before the first step.
    #[must_use]
    pub fn with_ledger_keys(mut self, keys: usize) -> Mirror<'a> {
        self.follower.ledger = ledger::CopyLedger::new(keys);
        self
    }

    /// Whether every key has been copied once.
    pub fn has_copied(&self) -> bool {
        self.follower.current_at.is_some()
    }

    /// While a source is followed: its writes before this time have been copied, in milliseconds since 1970.
    pub fn complete_at_ms(&self) -> Option<u64> {
        if !self.follows {
            return None;
        }
        let current_at = self.follower.current_at?;
        Some(now_ms().saturating_sub(current_at.elapsed().as_millis() as u64))
    }

    /// Works for a short time.
    pub fn step(&mut self) -> Result<()> {
        self.round(false)?;
        if self.follows && self.has_copied() {
            if self.follower.ledger.has_overflowed {
                self.sides.progress.warn_once("the source has too many keys to remember, so the pause of the switch will take as long as --verify".to_owned());
            }
            self.audit.step(&mut self.follower, &mut self.sides)?;
            self.read_back.step(&mut self.follower.ledger, &self.sides)?;
        }
        Ok(())
    }

    fn round(&mut self, is_urgent: bool) -> Result<()> {
        let (began, had_extra) = (Instant::now(), self.follower.extra_keys > 0);
        match self.follower.round(&mut self.sides, is_urgent) {
            // A scan that fails at the same key each time is no progress.
            Ok(()) if self.follower.is_scanning() && self.was_refused => {
                self.sides.progress.set_obstacle(None)
            }
            Ok(()) => self.backoff.succeeded(),
            Err(RoundError::Source(error)) if self.follows => return self.reconnect(error),
            Err(RoundError::Source(error) | RoundError::Final(error)) => return Err(error),
        }
        if !had_extra && self.follower.extra_keys > 0 {
            self.warn_of_extra_keys();
        }
        if let Some(current_at) = self.follower.current_at
            && self.follows
        {
            self.sides.progress.set_following(current_at, self.follower.is_scanning());
            let paced_ms =
                (ROUND_BYTES * 1_000 / self.sides.source.options.limits.pace.bytes_per_second()).min(1_000);
            let round = if is_urgent { ROUND } else { ROUND.max(Duration::from_millis(paced_ms)) };
            thread::sleep(round.saturating_sub(began.elapsed()));
        }
        Ok(())
    }

    fn reconnect(&mut self, mut error: Error) -> Result<()> {
        // The queue may have the only copy of the last writes.
        self.sides.flush()?;
        self.was_refused = !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Conflict);
        let continuity = loop {
            if matches!(error.kind, ErrorKind::DataLoss | ErrorKind::Local)
                || error.is(ReplyError::NoPermission)
            {
                return Err(error);
            }
            self.backoff.failed(error)?;
            match self.sides.watched.reconnect() {
                Ok(continuity) => break continuity,
                Err(next) => error = next,
            }
        };
        let consequence = match continuity {
            Continuity::Same => return Ok(()),
            Continuity::Proven => "It has all writes that were copied",
            Continuity::Unknown if self.accepts_restart => "Its keys replace their copies, even newer ones",
            Continuity::Unknown => {
                self.follower.distrusts_source = true;
                "It is compared with the copy"
            }
        };
        let time = crate::utc::format(now_ms());
        self.sides
            .progress
            .warn(format!("the source seems to have restarted or failed over before {time}. {consequence}"));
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

    fn warn_of_extra_keys(&self) {
        let extra = self.follower.extra_keys;
        self.sides.progress.warn_once(format!("keys that only the cluster has: {extra}. They stay; --verify names them, and --delete-extra deletes them"));
    }

    /// Checks the whole copy, and again after lost keys were rewritten: the client that has consumed them may still be at work.
    fn audit_last(&mut self, result: &mut Mirrored) -> Result<()> {
        for _ in 0..=follower::REPAIRS {
            result.changed = audit::count_changed(&mut self.follower, &mut self.sides)?;
            if self.follower.lossy_listings == 0 {
                if self.follower.extra_keys > 0 {
                    result.is_doubtful |= self.follower.deletes_extra;
                    self.warn_of_extra_keys();
                }
                return Ok(());
            }
            self.catch_up()?;
        }
        // Each loss has had its warning.
        result.is_doubtful = true;
        Ok(())
    }

    /// Copies the last writes, and checks both sides.
    fn end_following(&mut self, result: &mut Mirrored) -> Result<()> {
        if self.sides.watched.may_miss_changes() {
            self.follower.scan_again(&self.sides);
        }
        self.catch_up()?;
        let (caught_up_at, source_writes) = (Instant::now(), self.follower.source_writes);
        while self.sides.abandoned.silent_servers().next().is_some()
            && caught_up_at.elapsed() < 2 * doubts::DRAIN
        {
            self.catch_up()?;
        }
        self.audit_last(result)?;
        if self.follower.ledger.has_overflowed {
            audit::compare_unrecorded(&mut result.changed, &self.follower, &self.sides)?;
        }
        // The last round must begin after that time.
        let mut is_last = false;
        while !is_last {
            is_last = caught_up_at.elapsed() >= LAST_WATCH;
            self.round(true)?;
        }
        // Without a feed, this takes another scan.
        if self.sides.watched.way() != FollowWay::Scans
            || self.follower.lossy_listings > 0
            || self.follower.distrusts_source
        {
            self.catch_up()?;
        }
        if self.follower.source_writes > source_writes {
            result.is_doubtful = true;
            self.sides
                .progress
                .warn("the source still gets writes, and the cluster lacks all later ones".to_owned());
        }
        Ok(())
    }

    /// Ends. A mirror that follows first copies all writes that the source has acknowledged before this call.
    pub fn finish(mut self) -> Result<Mirrored> {
        let mut result =
            Mirrored { is_doubtful: self.sides.watched.session.may_have_restarted, ..Mirrored::default() };
        if self.follows {
            self.end_following(&mut result)?;
        }
        for server in self.sides.abandoned.silent_servers() {
            // A single copy gives each key only one value.
            result.is_doubtful |= self.follows;
            self.sides.progress.warn(format!("{server} has left writes unanswered, and may still apply them. Restart it, and run --verify before you switch"));
        }
        Ok(Mirrored {
            complete_at_ms: self.complete_at_ms(),
            written: self.sides.writer.finish()?,
            deleted: self.follower.deleted_keys,
            extra: self.follower.extra_keys,
            skipped: self.follower.ledger.skipped_keys(),
            ..result
        })
    }
}
