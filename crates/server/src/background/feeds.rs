//! Serves change feeds to Redis and HTTP clients, and watches their positions: these hold GC back, until a feed is too far behind.

use crate::{state::Shared, state::cluster::policy::EditAuthor, state::queues::ShardMessage};
use bytes::Bytes;
use clockwise_admin::{amounts::span, view::MetricGroup};
use clockwise_commands::{
    Failure, FeedQuery, FeedStart,
    feed::{Acknowledged, Feed, FeedBatch, FeedCluster, FeedError, FeedPosition, FeedRead, FeedRequest},
};
use clockwise_core::{
    bug::Bug,
    limits::{CLOCK_AHEAD_MS, FEED_DELAY_MS, SLOTS},
    protocol::request::{Outcome, Rejected},
    records::key::{Database, Namespace},
};
use clockwise_policy::{FeedEdit, FeedEntry, KeyAccess, PolicyEdit, User};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::oneshot, time::sleep};

/// The most changes that a client can ask for, and the longest wait.
const MOST_CHANGES: u64 = 65_536;
const MOST_BLOCK_MS: u64 = 10_000;
/// A read that may block asks the servers at most once in this time, so that it gets its changes in batches, ...
const BUSY_PAUSE_MS: u64 = 100;
/// ... and once in this while nothing changes.
const IDLE_PAUSE_MS: u64 = 200;
/// How often the positions are read.
const WATCH_EVERY: Duration = Duration::from_secs(2);
/// After a start, the consumers get this long to catch up. And a feed is not blamed for space unless it is this far behind.
const GRACE_MS: u64 = 60_000;
/// About what a tombstone takes on the disk, and a bucket of 16 s of them in memory.
const TOMBSTONE_BYTES: u64 = 128;
const BUCKET_BYTES: u64 = 32;

/// Some changes for a client.
pub(crate) struct FeedLines {
    pub(crate) position: String,
    pub(crate) lines: Vec<Bytes>,
    pub(crate) lag_ms: u64,
}

/// The feeds of this server's cluster.
#[derive(Clone)]
pub struct Feeds(pub(crate) Arc<Shared>);

impl FeedCluster for Feeds {
    async fn send(&self, requests: Vec<FeedRequest>) -> Vec<Outcome> {
        let mut by_shard = Vec::from_iter((0..self.0.shards).map(|_| Vec::new()));
        let awaited = Vec::from_iter(requests.into_iter().map(|request| {
            let (reply, outcome) = oneshot::channel();
            by_shard[usize::from(request.slot().cell() % self.0.shards)].push((request, reply));
            outcome
        }));
        for (shard, requests) in by_shard.into_iter().enumerate().filter(|(_, it)| !it.is_empty()) {
            self.0.mailboxes[shard].post(ShardMessage::Feed(requests));
        }
        let mut outcomes = Vec::with_capacity(awaited.len());
        for outcome in awaited {
            outcomes.push(outcome.await.unwrap_or(Outcome::Rejected(Rejected::NotReady)));
        }
        outcomes
    }

    fn wall_ms(&self) -> u64 {
        self.0.clock.read().now.wall_ms
    }
}

impl Feeds {
    /// A feed that runs, and whose pattern lies within the user's keys.
    fn open(&self, user: &User, namespace: Option<Namespace>, name: &str) -> Result<Feed, FeedError> {
        let policy = self.0.policy.current();
        let entry = policy.feeds.get(namespace, name).map_err(FeedError::Missing)?;
        if !user.may_use_key(entry.pattern.as_deref().unwrap_or("*").as_bytes(), KeyAccess::Read) {
            return Err(FeedError::Forbidden);
        }
        let again = "Add it again, empty the consumer's copy, and read from the start";
        entry.ended.as_ref().map_or(Ok(entry.feed()), |why| Err(FeedError::Lost(format!("{why}. {again}"))))
    }

    async fn first_position(&self, feed: &Feed, query: FeedQuery) -> Result<FeedPosition, FeedError> {
        let slots = query.slots.unwrap_or(feed.slots());
        match query.from {
            _ if query.slots.is_some() && feed.namespace.is_some() => {
                Err(FeedError::BadPosition("a namespace has one slot, so its feed cannot be divided"))
            }
            FeedStart::At(position) if query.slots.is_some_and(|it| it != position.slots()) => {
                Err(FeedError::BadPosition("the position is for other slots"))
            }
            FeedStart::At(position) => position.of(feed),
            FeedStart::Start => Ok(FeedPosition::start(feed, slots, self.wall_ms())),
            FeedStart::Acknowledged => Ok(Acknowledged::read(self, feed).await?.position_for(feed, slots)),
        }
    }

    /// The next changes. Waits for some as long as the query allows.
    pub(crate) async fn read(
        &self,
        user: &User,
        (namespace, name): (Option<Namespace>, &str),
        query: FeedQuery,
    ) -> Result<FeedLines, FeedError> {
        let (feed, count) = (&self.open(user, namespace, name)?, query.count.min(MOST_CHANGES) as usize);
        let mono_ms = || self.0.clock.read().now.mono_ms;
        let (until_ms, mut pause_ms) = (mono_ms() + query.block_ms.min(MOST_BLOCK_MS), BUSY_PAUSE_MS);
        let selectable =
            Vec::from_iter(Database::all().map(|it| user.check_database(it.to_string().as_bytes()).is_ok()));
        let may_read = &|database: Database, key: &[u8]| {
            (database.number() == 0 || selectable[usize::from(database.number())])
                && user.may_use_key(key, KeyAccess::Read)
        };
        let mut position = self.first_position(feed, query).await?;
        loop {
            let due_ms = (position.reached_ms() + FEED_DELAY_MS + pause_ms).saturating_sub(self.wall_ms());
            let wait_ms = due_ms.min(pause_ms).min(until_ms.saturating_sub(mono_ms()));
            if wait_ms > 0 && !position.is_in_pass() {
                sleep(Duration::from_millis(wait_ms)).await;
            }
            let batch =
                FeedRead { cluster: self, feed, may_read, count, bug: Bug::None }.after(position).await?;
            let lag_ms = self.wall_ms().saturating_sub(batch.position.reached_ms());
            if !batch.changes.is_empty() || mono_ms() >= until_ms || self.0.lifecycle.stopping() {
                // GC may have gone on since the feed has ended.
                self.open(user, namespace, name)?;
                return self.render(batch, lag_ms).await;
            }
            (position, pause_ms) = (batch.position, IDLE_PAUSE_MS);
        }
    }

    /// Large values would hold up the other clients of this thread.
    async fn render(
        &self,
        FeedBatch { changes, position }: FeedBatch,
        lag_ms: u64,
    ) -> Result<FeedLines, FeedError> {
        let (done, rendered) = oneshot::channel();
        let is_empty = changes.is_empty();
        let work = move || drop(done.send(changes.iter().map(|it| it.to_line().map(Bytes::from)).collect()));
        if is_empty {
            work()
        } else {
            self.0.workers.run(work)
        }
        let lines: Option<Vec<Bytes>> =
            rendered.await.or(Err(FeedError::Failed(Failure::Rejected(Rejected::NotReady))))?;
        let damaged =
            || FeedError::Failed(Failure::Refused("DAMAGED a changed collection cannot be read".into()));
        Ok(FeedLines { position: position.to_text(), lines: lines.ok_or_else(damaged)?, lag_ms })
    }

    pub(crate) async fn acknowledge(
        &self,
        user: &User,
        (namespace, name): (Option<Namespace>, &str),
        position: FeedPosition,
    ) -> Result<(), FeedError> {
        let feed = self.open(user, namespace, name)?;
        Acknowledged::add(self, &feed, &position.of(&feed)?).await?;
        self.review(&feed).await;
        Ok(())
    }

    /// Runs until no feed is left.
    pub(crate) async fn watch(self) {
        loop {
            let policy = self.0.policy.current();
            let running = BTreeMap::from_iter(
                policy.feeds.iter().filter(|it| it.ended.is_none()).map(|it| (it.id, it)),
            );
            for gone in self.0.feeds.get().into_keys().filter(|id| !running.contains_key(id)) {
                Acknowledged::delete(&self, gone).await;
                self.0.feeds.update(|all| _ = all.remove(&gone));
            }
            if running.is_empty() {
                return;
            }
            for entry in running.into_values() {
                if self.review(&entry.feed()).await
                    && let Some(why) = self.reason_to_end(entry)
                {
                    tracing::warn!(feed = entry.name, why, "a change feed ends");
                    let author =
                        EditAuthor { name: "(feeds)".to_owned(), generation: self.0.policy.generation() };
                    self.0.policy.submit(PolicyEdit::Feed(FeedEdit::End(entry.id, why)), author, drop);
                }
            }
            sleep(WATCH_EVERY).await;
        }
    }

    /// Publishes the progress of a feed. False: it cannot be read now.
    async fn review(&self, feed: &Feed) -> bool {
        let Ok(acknowledged) = Acknowledged::read(self, feed).await else { return false };
        self.0.feeds.update(|all| _ = all.insert(feed.id, acknowledged.progress()));
        true
    }

    fn reason_to_end(&self, FeedEntry { id, name, keep_ms, .. }: &FeedEntry) -> Option<String> {
        let (now, all) = (self.0.clock.read().now, self.0.feeds.get());
        let progress = all.get(id).filter(|_| self.0.clock.judgement().may_collect())?;
        let lag_ms = now.wall_ms.saturating_sub(progress.reached_ms + FEED_DELAY_MS);
        if progress.hold.wall_ms() > now.wall_ms + CLOCK_AHEAD_MS {
            return Some(format!("the clocks were set back behind the position of the feed {name}"));
        }
        if lag_ms > *keep_ms && now.mono_ms > GRACE_MS.min(*keep_ms) {
            return Some(format!(
                "the feed {name} was behind by more than its retention of {}",
                span(*keep_ms)
            ));
        }
        if lag_ms < GRACE_MS || all.values().any(|other| other.reached_ms < progress.reached_ms) {
            return None;
        }
        let (load, held) =
            (self.0.metrics.load(), self.0.metrics.snapshot().total(MetricGroup::Own, "records_uncollected"));
        let bucket_bytes = held.min(u64::from(SLOTS) * lag_ms / 16_000) * BUCKET_BYTES;
        let what = match () {
            () if held * TOMBSTONE_BYTES > load.disk_free_bytes.saturating_sub(load.disk_reserve_bytes) => {
                "disk"
            }
            () if bucket_bytes > self.0.settings.memory_bytes as u64 / 4 => "memory",
            () => return None,
        };
        Some(format!(
            "the feed {name} was behind by {}, and its deletes would have filled a server's {what}",
            span(lag_ms)
        ))
    }
}
