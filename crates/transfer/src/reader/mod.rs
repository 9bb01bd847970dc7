//! Reads the keys of a cluster: each once, in the order of [`Key`], at strict quorum.
//!
//! A key that exists throughout is read as it is at some moment after the start. Keys are not read at one instant.

mod dumps;
mod hints;
mod listing;

use crate::{Cluster, Digest, Entry, Key, Pace, Progress, Result, entry::Database};
use bytes::Bytes;
use dumps::{Dumped, Dumps};
use listing::Listing;
use std::ops::Range;

/// The [ranks](Key::rank) of all keys.
pub const ALL: Range<u16> = 0..clockwise_core::limits::SLOTS;

/// A stream of results. The first error ends the stream.
pub type Stream<T> = Box<dyn Iterator<Item = Result<T>> + Send>;

/// What a reader reads, and how.
#[derive(Clone, Default, Debug)]
pub struct ReadOptions {
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// The limit of the speed.
    pub pace: Pace,
    /// Gets the keys, bytes and share of [`Reader::entries`] and [`Reader::digests`], and all obstacles.
    pub progress: Progress,
}

/// Reads a cluster. Each stream has its own connections, so streams may be used side by side.
#[derive(Clone, Debug)]
pub struct Reader {
    cluster: Cluster,
    options: ReadOptions,
    database: Option<Database>,
}

impl Reader {
    /// A reader. Nothing is sent yet.
    pub fn new(cluster: &Cluster, options: ReadOptions) -> Reader {
        Reader { cluster: cluster.clone(), options, database: None }
    }

    /// Limits [`entries`](Reader::entries) and [`digests`](Reader::digests) to one database. `None` is all databases.
    pub fn only(self, database: Option<Database>) -> Reader {
        Reader { database, ..self }
    }

    /// The entries whose keys have these ranks, in order.
    pub fn entries(&self, ranks: Range<u16>) -> Stream<(Entry, Digest)> {
        Box::new(self.scan(ranks, true).map(|dumped| dumped.map(|dumped| (dumped.entry, dumped.digest))))
    }

    /// Like [`entries`](Reader::entries), but no values travel to this machine.
    pub fn digests(&self, ranks: Range<u16>) -> Stream<(Key, Digest)> {
        Box::new(self.scan(ranks, false).map(|dumped| dumped.map(|dumped| (dumped.entry.key, dumped.digest))))
    }

    /// The entries of these keys, in the order given. Keys that do not exist are left out.
    pub fn fetch(&self, keys: Vec<Key>) -> Stream<(Entry, Digest)> {
        let dumps = Dumps::new(&self.cluster, &self.options, keys.into_iter().map(Ok), true);
        Box::new(dumps.map(|dumped| dumped.map(|dumped| (dumped.entry, dumped.digest))))
    }

    /// Whether any selected key exists that the user may read.
    pub fn has_keys(&self) -> Result<bool> {
        Ok(Listing::new(&self.cluster, &self.options, ALL).next().transpose()?.is_some())
    }

    fn scan(
        &self,
        ranks: Range<u16>,
        with_values: bool,
    ) -> impl Iterator<Item = Result<Dumped>> + Send + use<> {
        let (cluster, progress) = (self.cluster.clone(), self.options.progress.clone());
        let listing = Listing::new(&self.cluster, &self.options, ranks.clone());
        let keys = std::iter::once(listing).flat_map(move |listing| {
            hints::await_delivery(&cluster, &progress);
            listing
        });
        let (database, progress) = (self.database, self.options.progress.clone());
        let is_other = move |key: &Key| database.is_some_and(|database| database != key.database());
        let keys = keys.filter(move |key| !key.as_ref().is_ok_and(is_other));
        Dumps::new(&self.cluster, &self.options, keys, with_values).inspect(move |dumped| {
            if let Ok(Dumped { entry, bytes, .. }) = dumped {
                progress.add(1, *bytes as u64);
                progress.set_share(u64::from(entry.key.rank() - ranks.start), ranks.len() as u64);
            }
        })
    }
}
