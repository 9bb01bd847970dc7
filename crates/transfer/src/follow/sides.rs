//! A real source and a real cluster, as a follower sees them.

use super::{
    doubts::AbandonedWrites,
    follower::Sides,
    target::{ListedCopy, listed_keys, source_of},
};
use crate::{
    Cluster, Entry, Key, Progress, Result, Writer, err,
    reader::Stream,
    redis::{
        RedisSource, SourceBatch, SourceKey,
        changes::{SourceChanges, WatchedSource},
    },
    skipped::SkippedKey,
};
use std::{io, time::Instant};

pub(super) struct LiveSides<'a> {
    pub(super) source: &'a RedisSource,
    pub(super) watched: WatchedSource,
    pub(super) cluster: &'a Cluster,
    pub(super) writer: Writer,
    pub(super) listing: Stream<Vec<ListedCopy>>,
    pub(super) abandoned: AbandonedWrites,
    pub(super) progress: Progress,
    pub(super) skip: &'a mut dyn FnMut(SkippedKey) -> io::Result<()>,
}

impl Sides for LiveSides<'_> {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn wall_ms(&self) -> u64 {
        self.writer.cluster_time_ms()
    }

    fn changes(&mut self) -> Result<SourceChanges> {
        self.watched.changes()
    }

    fn begin_scan(&mut self) {
        self.watched.session.begin_scan();
    }

    fn begin_listing(&mut self) {
        self.listing = listed_keys(self.source, self.cluster, &self.progress);
    }

    fn ask_next_page(&mut self) -> Result<bool> {
        self.watched.session.ask_next_page()
    }

    fn ask(&mut self, keys: Vec<SourceKey>) {
        self.watched.session.ask(keys);
    }

    fn next_batch(&mut self) -> Result<Option<SourceBatch>> {
        self.watched.session.next_batch()
    }

    fn list_cluster(&mut self) -> Result<Option<Vec<ListedCopy>>> {
        self.listing.next().transpose()
    }

    fn write(&mut self, entry: Entry) -> Result<()> {
        self.writer.write(Entry { key: self.source.target_of(entry.key), ..entry })
    }

    fn delete(&mut self, key: Key) -> Result<()> {
        self.writer.delete(self.source.target_of(key))
    }

    fn flush(&mut self) -> Result<()> {
        self.writer.flush()?;
        for (address, keys) in self.writer.abandoned.iter_mut().flat_map(std::mem::take) {
            self.abandoned.add(self.cluster, address, keys);
        }
        Ok(())
    }

    fn take_doubtful(&mut self) -> Vec<SourceKey> {
        self.abandoned.take_settled().iter().filter_map(|key| source_of(self.source, key)).collect()
    }

    fn report_lost(&mut self, keys: u64) -> Result<bool> {
        // Writing evicted keys again would only evict others.
        if self.writer.has_evicted()? {
            return Ok(false);
        }
        self.progress.warn(format!("copied keys that the cluster has lost: {keys}. They are copied again; let no application use the copy yet"));
        Ok(true)
    }

    fn report(&mut self, skipped: SkippedKey) -> Result<()> {
        (self.skip)(skipped).map_err(|error| err!(Local, "{error}"))
    }
}
