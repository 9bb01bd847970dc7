//! A continuous backup: a point every few seconds, and an ordinary backup every few hours. Merges and those backups run beside the points.

use super::{
    create::{BackupOptions, Created, RunningCluster, create},
    error::{BackupError, Result},
    line::PointLine,
    manifest::Summary,
    object::{Location, sha256},
    runs::{FAN_IN, tidy},
};
use crate::{Cluster, Pace, Progress, entry::now_ms, retry::Retry};
use clockwise_admin::view::FeedView;
use clockwise_commands::feed::FeedPosition;
use std::{
    convert::Infallible,
    panic,
    sync::Arc,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The backup ends when it has made no point for this long, so that its supervisor notices.
const GIVE_UP: Duration = Duration::from_mins(15);
/// How long a point waits for hints, and retries a request.
const POINT_PATIENCE: Duration = Duration::from_secs(2);
/// The pause after an ordinary backup that has failed.
const RETRY_BACKUP: Duration = Duration::from_secs(30);
/// A new backup takes over when it has caught up, or after so many points.
const CATCH_UP_POINTS: usize = 8;

/// What a continuous backup reports.
pub enum ContinuousEvent<'a> {
    /// An ordinary backup is complete.
    Backup(&'a Created, &'a Location),
    /// A point is stored.
    Point(&'a Summary),
    /// Something has failed, and will be tried again.
    Failure(String),
}

/// Takes the events of all threads.
pub type ContinuousListener = dyn Fn(ContinuousEvent<'_>) + Send + Sync;

/// How to back up continuously.
#[derive(Clone)]
pub struct ContinuousBackup {
    /// What is backed up.
    pub cluster: Cluster,
    /// Opens the location, once for each thread.
    pub open: Arc<dyn Fn() -> std::result::Result<Location, String> + Send + Sync>,
    /// The time between two points.
    pub every: Duration,
    /// The time between two ordinary backups.
    pub backup_every: Duration,
    /// Limits the reading of ordinary backups.
    pub pace: Pace,
    /// Gets the events.
    pub tell: Arc<ContinuousListener>,
}

/// The state between two points.
#[derive(Default)]
struct ContinuousState {
    line: Option<PointLine>,
    /// Makes the next backup and its first points.
    next: Option<JoinHandle<Result<PointLine>>>,
    next_failed: Option<Instant>,
    merging: Option<JoinHandle<()>>,
    /// The points since the last merge began.
    unmerged: usize,
    /// The backups whose points have ended, and are still to be merged.
    closed: Vec<String>,
}

impl ContinuousBackup {
    /// Runs until it has failed for a long time. `full`: begins with a full backup.
    pub fn run(self, full: bool) -> Result<Infallible> {
        RunningCluster::check(&self.cluster)?;
        let (location, mut state) = ((self.open)()?, ContinuousState::default());
        let feed = self.feed(&location)?.1;
        // A backup creates the folder, replaces a damaged chain, and reports any other failure.
        state.line = if full { None } else { PointLine::open(&location, self.cluster.id()).ok().flatten() };
        if state.line.is_none() {
            state.line = Some(self.begin_line(&location, full, feed)?);
        }
        let mut succeeded = Instant::now();
        loop {
            let began = Instant::now();
            match self.step(&location, &mut state) {
                Ok(true) => succeeded = began,
                Ok(false) if state.next.is_some() => {}
                Ok(false) if succeeded.elapsed() > GIVE_UP => {
                    return Err("no backup can be made".to_owned().into());
                }
                Ok(false) => {}
                Err(error) if succeeded.elapsed() > GIVE_UP => return Err(error),
                Err(error) => (self.tell)(ContinuousEvent::Failure(format!("no point was made: {error}"))),
            }
            thread::sleep(self.every.saturating_sub(began.elapsed()));
        }
    }

    /// The name and the id of the feed that keeps the deletes since the last point. Adds it if it is missing or has ended.
    fn feed(&self, location: &Location) -> Result<(String, u64)> {
        let name = format!("backup-{}", &sha256(location.storage.to_string().as_bytes())[..8]);
        let running = |client: &mut clockwise_admin::client::Client| {
            let feeds: Vec<FeedView> = client.json(&[b"CW.CHANGES", b"LIST"])?;
            let own = feeds.into_iter().find(|it| it.name == name && it.ended.is_none());
            Ok(own.and_then(|it| u64::from_str_radix(&it.id, 16).ok()))
        };
        let id = Retry::new(&self.cluster, &Progress::default()).call(|client| match running(client)? {
            Some(id) => Ok(Some(id)),
            None => client.call_words(&["CW.BACKUP", "FEED", &name]).and_then(|_| running(client)),
        })?;
        id.map(|id| (name.clone(), id)).ok_or_else(|| format!("the feed {name} was removed").into())
    }

    /// Makes an ordinary backup.
    fn begin_line(&self, location: &Location, full: bool, feed: u64) -> Result<PointLine> {
        let options = BackupOptions { full, pace: self.pace.clone(), progress: Progress::default() };
        let created =
            create(&RunningCluster::new(&self.cluster, &options), location, &options, (now_ms(), feed))?;
        (self.tell)(ContinuousEvent::Backup(&created, location));
        let lost = || BackupError::from(format!("backup {} is not of one moment", created.summary.id));
        PointLine::open(location, self.cluster.id())?.ok_or_else(lost)
    }

    /// False: a new backup is needed.
    fn add_point(&self, line: &mut PointLine, location: &Location, feed: u64) -> Result<bool> {
        // The next point is the better retry.
        let (options, cluster) =
            (BackupOptions::default(), self.cluster.clone().with_patience(POINT_PATIENCE));
        let point =
            line.add_point(&RunningCluster::new(&cluster, &options), location, feed, &options.progress)?;
        Ok(point.inspect(|it| (self.tell)(ContinuousEvent::Point(it))).is_some())
    }

    /// The first point of a backup has all that has changed during the backup, so the earlier line goes on meanwhile.
    fn next_line(&self, feed: u64) -> Result<PointLine> {
        let location = (self.open)()?;
        let mut line = self.begin_line(&location, false, feed)?;
        for _ in 0..CATCH_UP_POINTS {
            let began = Instant::now();
            if !self.add_point(&mut line, &location, feed).unwrap_or(false) || began.elapsed() < self.every {
                break;
            }
        }
        Ok(line)
    }

    /// Makes a point, and starts what is due beside it. False: there is no point until the next backup.
    fn step(&self, location: &Location, state: &mut ContinuousState) -> Result<bool> {
        match state
            .next
            .take_if(|it| it.is_finished())
            .map(|it| it.join().unwrap_or_else(|cause| panic::resume_unwind(cause)))
        {
            Some(Ok(line)) => state.closed.extend(state.line.replace(line).map(|old| old.base.id)),
            Some(Err(error)) => {
                state.next_failed = Some(Instant::now());
                (self.tell)(ContinuousEvent::Failure(format!("no backup was made: {error}")));
            }
            None => {}
        }
        let ((name, feed), line) =
            (self.feed(location)?, state.line.as_mut().expect("the start has made one"));
        let has_point = self.add_point(line, location, feed)?;
        // The next backup needs the deletes since its own moment.
        if has_point && state.next.is_none() {
            let position = FeedPosition::of_backup(feed, line.mark.cells.clone()).to_text();
            self.cluster.call(&["CW.CHANGES", "ACK", &name, &position])?;
        }
        let is_due = !has_point
            || u128::from(now_ms().abs_diff(line.base.started_ms)) >= self.backup_every.as_millis();
        if is_due && state.next.is_none() && state.next_failed.is_none_or(|it| it.elapsed() > RETRY_BACKUP) {
            let me = self.clone();
            state.next = Some(thread::spawn(move || me.next_line(feed)));
        }
        state.unmerged += usize::from(has_point);
        if (state.unmerged >= FAN_IN || !state.closed.is_empty())
            && state.merging.as_ref().is_none_or(JoinHandle::is_finished)
        {
            let (backup, is_closed) =
                state.closed.pop().map_or((line.base.id.clone(), false), |closed| (closed, true));
            state.unmerged *= usize::from(is_closed);
            let me = self.clone();
            state.merging = Some(thread::spawn(move || {
                if let Err(error) =
                    (me.open)().map_err(BackupError::from).and_then(|it| tidy(&it, &backup, is_closed))
                {
                    (me.tell)(ContinuousEvent::Failure(format!("points were not merged: {error}")));
                }
            }));
        }
        Ok(has_point)
    }
}
