//! Reads key by key at strict quorum, where no snapshot can be had. Each key is as it was at another moment.

use super::{
    ReadOptions, Stream,
    baseline::{Baseline, EntrySource, ReadEntry},
    dumps::Dumps,
};
use crate::{Cluster, Key, Result};
use std::{collections::VecDeque, iter::Peekable};

/// Keys whose digests are compared before the changed ones are fetched.
const COMPARED_KEYS: usize = 4_096;

pub(super) struct KeyByKey {
    cluster: Cluster,
    options: ReadOptions,
    /// With values only if the baseline is empty.
    listed: Dumps<Stream<Key>>,
    unchanged: VecDeque<ReadEntry>,
    changed: Peekable<Stream<ReadEntry>>,
}

impl KeyByKey {
    pub(super) fn new(
        cluster: Cluster,
        options: ReadOptions,
        keys: Stream<Key>,
        baseline: &dyn Baseline,
    ) -> KeyByKey {
        let listed = Dumps::new(&cluster, &options, keys, baseline.is_empty());
        let changed: Stream<ReadEntry> = Box::new(std::iter::empty());
        KeyByKey { cluster, options, listed, unchanged: VecDeque::new(), changed: changed.peekable() }
    }

    fn next_listed(&mut self) -> Result<Option<ReadEntry>> {
        let dumped =
            self.listed.next().transpose()?.inspect(|it| self.options.progress.add(1, it.bytes as u64));
        Ok(dumped.map(|it| (it.entry, it.digest)))
    }
}

impl EntrySource for KeyByKey {
    fn next_entry(&mut self, baseline: &mut dyn Baseline) -> Result<Option<ReadEntry>> {
        if baseline.is_empty() {
            return self.next_listed();
        }
        while self.unchanged.is_empty() && self.changed.peek().is_none() {
            let mut keys = Vec::new();
            while keys.len() + self.unchanged.len() < COMPARED_KEYS
                && let Some((entry, digest)) = self.next_listed()?
            {
                baseline.keep_alive();
                match baseline.has(&entry.key, digest) {
                    true => self.unchanged.push_back((entry, digest)),
                    false => keys.push(Ok(entry.key)),
                }
            }
            if keys.is_empty() {
                break;
            }
            let dumps = Dumps::new(&self.cluster, &self.options, keys.into_iter(), true);
            let changed: Stream<ReadEntry> = Box::new(dumps.map(|it| it.map(|it| (it.entry, it.digest))));
            self.changed = changed.peekable();
        }
        let is_later =
            |(entry, _): &ReadEntry| self.unchanged.front().is_some_and(|(first, _)| first.key < entry.key);
        let changed = self.changed.next_if(|next| !next.as_ref().is_ok_and(is_later)).transpose()?;
        Ok(changed.or_else(|| self.unchanged.pop_front()))
    }
}
