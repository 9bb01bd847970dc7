//! Reads the keys of a cluster: each once, in the order of [`Key`], and each slot as it was at one moment after the start.
//!
//! | file | owns |
//! |---|---|
//! | `hints` | the wait for hinted hand-off |
//! | `cells`, `window`, `relay` | reading from snapshots |
//! | `moment` | one moment for all cells |
//! | `by_key`, `listing`, `dumps` | reading without them, after a warning |
//! | `changes`, `baseline` | which keys and which values an incremental backup needs |

mod baseline;
mod by_key;
mod cells;
mod changes;
mod dumps;
mod hints;
mod listing;
mod moment;
mod relay;
mod window;

pub(crate) use baseline::{Baseline, EntrySource};
pub(crate) use changes::{ReadMark, ReadMoment};
pub(crate) use dumps::parse_sibling;
pub use hints::await_delivery;
pub(crate) use listing::ListedDigest;

use crate::{
    Cluster, Digest, Entry, Key, Pace, Progress, Result,
    entry::{Database, Namespace, rank_of},
    paging::NextPage,
};
use bytes::Bytes;
use cells::WantedDatabases;
use std::ops::Range;

/// The [ranks](Key::rank) of all keys.
const ALL: Range<u16> = 0..clockwise_core::limits::SLOTS;

/// A stream of results. It ends only when it is complete, so the reader must stop at the first error.
pub type Stream<T> = Box<dyn Iterator<Item = Result<T>> + Send>;

/// What a reader reads, and how.
#[derive(Clone, Default, Debug)]
pub struct ReadOptions {
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// The limit of the speed.
    pub pace: Pace,
    /// Gets the keys, bytes and share of [`Reader::entries`], and all obstacles.
    pub progress: Progress,
}

/// Reads a cluster. Each stream has its own connections, so streams may be used side by side.
#[derive(Clone, Debug)]
pub struct Reader {
    cluster: Cluster,
    options: ReadOptions,
    wanted: WantedDatabases,
}

impl Reader {
    /// A reader of the keyspace that the connections of `cluster` are in. Nothing is sent yet.
    pub fn new(cluster: &Cluster, options: ReadOptions) -> Reader {
        let wanted = WantedDatabases { keyspaces: [cluster.namespace()].into(), number: None };
        Reader { cluster: cluster.clone(), options, wanted }
    }

    /// Limits [`entries`](Reader::entries) to one database. `None` is all databases.
    pub fn only(mut self, database: Option<Database>) -> Reader {
        self.wanted.number = database.map(Database::number);
        self
    }

    /// All entries, in order.
    pub fn entries(&self) -> Stream<(Entry, Digest)> {
        let (mut source, mut failure) = (self.source(None), None);
        Box::new(std::iter::from_fn(move || match failure.clone() {
            // The end would say that all entries were read.
            Some(error) => Some(Err(error)),
            None => source.next_entry(&mut ()).inspect_err(|error| failure = Some(error.clone())).transpose(),
        }))
    }

    /// The keys of all databases in no order, some at a time.
    pub(crate) fn key_pages(&self) -> Stream<Vec<(Key, ListedDigest)>> {
        let mut listing = listing::Listing::new(&self.cluster, &self.options, ALL).with_digests();
        let mut next = NextPage::At(0);
        Box::new(std::iter::from_fn(move || {
            let NextPage::At(cursor) = next else { return None };
            Some(listing.page(cursor).map(|page| {
                next = page.next;
                page.keys
            }))
        }))
    }

    /// The entries of the keys that exist, in the given order. Each is read at strict quorum.
    pub(crate) fn entries_of(&self, keys: Vec<Key>) -> Stream<Entry> {
        let dumps = dumps::Dumps::new(&self.cluster, &self.options, keys.into_iter().map(Ok), true);
        Box::new(dumps.map(|dumped| dumped.map(|it| it.entry)))
    }

    /// Also reads these namespaces, each amid the keys of its slot.
    pub(crate) fn with_namespaces(mut self, namespaces: impl Iterator<Item = Namespace>) -> Reader {
        self.wanted.keyspaces.extend(namespaces.map(Some));
        self
    }

    /// `earlier`: a mark for the next backup is wanted, and unless the flag is set, only the changes since this one.
    pub(crate) fn source(&self, earlier: Option<(ReadMark, bool)>) -> Box<dyn EntrySource> {
        let ranks = self.cluster.namespace().map(rank_of).map_or(ALL, |rank| rank..rank + 1);
        Box::new(cells::CellScan::new(
            self.cluster.clone(),
            self.options.clone(),
            self.wanted.clone(),
            ranks,
            earlier,
        ))
    }
}
