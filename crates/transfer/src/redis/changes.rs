//! What has changed in the source, from the feeds of all masters and from their counts of the commands that no feed tells.

use super::{
    RedisSource, SourceKey,
    feed::{ASSUMED_CHANNELS, ChangeFeed, FollowWay, notification_channels},
    server::{RedisServer, Topology, resharding, unfit},
    session::SourceSession,
};
use crate::{Progress, Result, bail};
use std::time::{Duration, Instant};

/// Commands that change keys without naming them in a feed: any key, any stream, or streams with groups.
/// Before Redis 7, all subcommands have one count.
const UNTOLD: [&[&str]; 3] = [
    &["flushall", "flushdb", "swapdb"],
    &["xgroup", "xgroup|create", "xsetid", "xcfgset"],
    &[
        "xreadgroup",
        "xack",
        "xackdel",
        "xdelex",
        "xnack",
        "xclaim",
        "xautoclaim",
        "xgroup|setid",
        "xgroup|destroy",
        "xgroup|createconsumer",
        "xgroup|delconsumer",
    ],
];
/// Some versions before Redis 6.2 do not tell of these either.
const UNTOLD_BEFORE_6_2: [&str; 4] = ["persist", "move", "restore", "migrate"];
/// After this time without a master, the follower asks for the topology again.
const MASTER_PATIENCE: Duration = Duration::from_millis(500);

/// The keys that may have changed without being named. Each includes the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Untold {
    StreamsWithGroups,
    Streams,
    Keys,
}

/// The changes since the last question.
pub(crate) struct SourceChanges {
    pub(crate) keys: Vec<SourceKey>,
    /// Deleted keys whose names or databases Clockwise cannot store.
    pub(crate) gone: Vec<SourceKey>,
    pub(crate) untold: Option<Untold>,
    /// These and the earlier answers cover all writes before this moment.
    pub(crate) complete_at: Instant,
}

/// What a new connection to the source has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Continuity {
    /// No master was replaced.
    Same,
    /// New masters have all writes that were read.
    Proven,
    /// The source may lack writes that were copied.
    Unknown,
}

/// A source, and what is known of its changes.
pub(crate) struct WatchedSource {
    pub(crate) session: SourceSession,
    /// One for each master. `None`: a master tells no changes.
    feeds: Option<Vec<ChangeFeed>>,
    /// For each master, its calls of the commands in [`UNTOLD`].
    calls: Vec<Option<[u64; 3]>>,
    progress: Progress,
}

impl WatchedSource {
    /// A source that is only scanned.
    pub(crate) fn unwatched(source: &RedisSource, progress: &Progress) -> WatchedSource {
        WatchedSource {
            session: SourceSession::new(source, progress),
            feeds: None,
            calls: Vec::new(),
            progress: progress.clone(),
        }
    }

    pub(crate) fn start(source: &RedisSource, progress: &Progress) -> Result<WatchedSource> {
        let (mut feeds, mut calls) = (Vec::new(), Vec::new());
        for (address, _) in &source.masters {
            let mut server = RedisServer::open(address, &source.credentials)?;
            require_master(&server)?;
            let counts = count_calls(&mut server)?;
            feeds.push(ChangeFeed::start(
                server,
                counts.is_some(),
                source.options.assumes_notifications,
                source.options.pattern.clone(),
            )?);
            calls.push(counts);
        }
        let mut unwatched = WatchedSource::unwatched(source, progress);
        unwatched.session.source.options.patience = MASTER_PATIENCE;
        unwatched.session.is_watched = true;
        // A key that changes is read again anyway.
        unwatched.session.confirms_pages = false;
        Ok(WatchedSource { feeds: feeds.into_iter().collect(), calls, ..unwatched })
    }

    /// The worst way of any master.
    pub(crate) fn way(&self) -> FollowWay {
        match &self.feeds {
            None => FollowWay::Scans,
            Some(feeds) if feeds.iter().any(|it| it.channels.is_some()) => FollowWay::Notifications,
            Some(_) => FollowWay::Tracking,
        }
    }

    /// Whether keys can change without any sign.
    pub(crate) fn may_miss_changes(&self) -> bool {
        let mut feeds = self.feeds.iter().flatten().zip(&self.calls);
        feeds.any(|(feed, calls)| calls.is_none() || feed.channels == Some(ASSUMED_CHANNELS))
    }

    /// What the operator should know about the way in which changes are found.
    pub(crate) fn shortcoming(&self) -> Option<&'static str> {
        match self.feeds {
            None => Some(
                "the source does not tell which keys change, so it is scanned again and again, and the lag is up to two scans. \
                Allow CLIENT ID, CLIENT TRACKING and SUBSCRIBE, or set notify-keyspace-events to EA. \
                If CONFIG GET cannot show that setting, add --assume-notifications",
            ),
            Some(_) if self.calls.contains(&None) => {
                Some("the source has no INFO commandstats, so a SWAPDB is found only by a scan at the end")
            }
            Some(_) => None,
        }
    }

    /// Finds the masters again, through any server that is known.
    pub(crate) fn reconnect(&mut self) -> Result<Continuity> {
        let old = &self.session.source;
        let connect =
            |address: &str| RedisSource::connect(address, old.credentials.clone(), old.options.clone());
        let mut others = old.topology.masters().iter().filter(|it| **it != old.address);
        let new =
            connect(&old.address).or_else(|error| others.find_map(|it| connect(it).ok()).ok_or(error))?;
        let replaced = |these: &RedisSource, others: &RedisSource| -> u64 {
            let masters = these.masters.iter().zip(&these.histories).filter(|(_, it)| {
                it.run_id.is_none() || others.histories.iter().all(|other| other.run_id != it.run_id)
            });
            masters.flat_map(|((_, databases), _)| databases).map(|(_, keys)| keys).sum()
        };
        let (before, after) = (replaced(old, &new), replaced(&new, old));
        if after * 2 < before && new.masters.len() >= old.masters.len() {
            bail!(
                DataLoss,
                "the source has restarted with {after} keys instead of {before}. The cluster keeps its copy, which export --to can write back"
            );
        }
        let (earlier, later) = (&old.histories, &new.histories);
        let is_kept = earlier.iter().all(|old| later.iter().any(|new| new.is_still(old)));
        // A master that leaves without a successor has handed over its slots.
        let continuity = if is_kept || later.iter().all(|new| earlier.iter().any(|old| new.is_still(old))) {
            Continuity::Same
        } else if earlier.iter().all(|old| later.iter().any(|new| new.continues(old))) {
            Continuity::Proven
        } else {
            Continuity::Unknown
        };
        let had = self.shortcoming();
        *self = WatchedSource::start(&new, &self.progress)?;
        self.shortcoming().filter(|it| Some(*it) != had).inspect(|it| self.progress.warn((*it).to_owned()));
        Ok(continuity)
    }

    /// After an error, changes are lost.
    pub(crate) fn changes(&mut self) -> Result<SourceChanges> {
        let mut changes = SourceChanges {
            keys: Vec::new(),
            gone: Vec::new(),
            untold: self.feeds.is_none().then_some(Untold::Keys),
            complete_at: Instant::now(),
        };
        for master in 0..self.calls.len() {
            let heard = self.feeds.as_ref().map(|feeds| feeds[master].take()).transpose()?;
            // After the feed, so that the databases include those of all names.
            changes.untold = changes.untold.max(self.inspect(master)?);
            let Some(heard) = heard else { continue };
            changes.complete_at = changes.complete_at.min(heard.complete_at);
            if heard.has_gap {
                changes.untold = Some(Untold::Keys);
                continue;
            }
            for (database, _) in self.session.source.masters[master].1.clone() {
                let keys = heard.names.iter().map(|name| SourceKey { database, name: name.clone() });
                let (storable, others): (Vec<_>, _) = keys.partition(|key| key.storable().is_some());
                // A read would name the others as skipped without a look at them.
                let (existing, gone) = self.session.partition_existing(others, true)?;
                changes.keys.extend(storable.into_iter().chain(existing));
                changes.gone.extend(gone);
            }
        }
        Ok(changes)
    }

    /// Checks that a master still is what it was, and updates its databases.
    fn inspect(&mut self, master: usize) -> Result<Option<Untold>> {
        let (source, channels) =
            (&self.session.source, self.feeds.as_ref().and_then(|feeds| feeds[master].channels));
        let (only, topology) = (source.options.database, (master == 0).then(|| source.topology.clone()));
        let (calls, databases, info) = self.session.at(master, |server| {
            // Before the databases, because a `SWAPDB` can fill one.
            let calls = count_calls(server)?;
            server.refresh().and_then(|()| require_master(server))?;
            if let Some(known @ Topology::Cluster(_)) = &topology
                && server.topology()? != *known
            {
                return Err(resharding(server.client.address()));
            }
            let can_ask = channels != Some(ASSUMED_CHANNELS);
            if channels.is_some()
                && (calls.is_none() || can_ask && notification_channels(server, false)? != channels)
            {
                return Err(unfit(server.client.address(), "has changed its notifications"));
            }
            Ok((calls, server.databases(only)?, server.info.clone()))
        })?;
        self.session.note_history(master, &info, false)?;
        // A database that has become empty stays, because the last deletes there may still be unread.
        let known = &mut self.session.source.masters[master].1;
        let emptied =
            known.iter().filter(|old| databases.iter().all(|new| new.0 != old.0)).map(|old| (old.0, 0));
        *known = emptied.chain(databases.iter().copied()).collect();
        let Some((before, now)) = std::mem::replace(&mut self.calls[master], calls).zip(calls) else {
            return Ok(Some(Untold::Streams));
        };
        Ok((0..UNTOLD.len())
            .find(|at| before[*at] != now[*at])
            .map(|at| [Untold::Keys, Untold::Streams, Untold::StreamsWithGroups][at]))
    }
}

/// The lag of a replica would be missing from the lag that is shown.
fn require_master(server: &RedisServer) -> Result<()> {
    match server.field("role") {
        Some("slave" | "replica") => {
            Err(unfit(server.client.address(), "is a replica: --follow needs the master"))
        }
        _ => Ok(()),
    }
}

/// `None`: the server does not count commands.
fn count_calls(server: &mut RedisServer) -> Result<Option<[u64; 3]>> {
    let text = server.optional_text(&[b"INFO", b"commandstats"])?;
    let counts = Vec::from_iter(crate::foreign::command_calls(&text));
    let sum = |names: &[&str]| {
        counts.iter().filter(|it| names.contains(&it.0)).map(|it| it.1).fold(0, u64::wrapping_add)
    };
    let mut sums = UNTOLD.map(sum);
    let version =
        server.field("redis_version").unwrap_or_default().split('.').map(|it| it.parse().unwrap_or(0_u32));
    if version.lt([6, 2]) {
        sums[0] = sums[0].wrapping_add(sum(&UNTOLD_BEFORE_6_2));
    }
    Ok((!counts.is_empty()).then_some(sums))
}
