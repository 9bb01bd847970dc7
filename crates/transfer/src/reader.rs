//! Reads the keys of a cluster: each once, in the order of [`Key`], at strict quorum.

use crate::{Cluster, Digest, Entry, Error, ErrorKind, Key, Pace, Progress, Result};
use bytes::Bytes;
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
}

impl Reader {
    /// A reader. Nothing is sent yet.
    pub fn new(cluster: &Cluster, options: ReadOptions) -> Reader {
        Reader { cluster: cluster.clone(), options }
    }

    /// The entries whose keys have these ranks, in order.
    pub fn entries(&self, _ranks: Range<u16>) -> Stream<(Entry, Digest)> {
        self.unavailable()
    }

    /// Like [`entries`](Reader::entries), but no values travel to this machine.
    pub fn digests(&self, _ranks: Range<u16>) -> Stream<(Key, Digest)> {
        self.unavailable()
    }

    /// The entries of these keys, in the order given. Keys that do not exist are left out.
    pub fn fetch(&self, _keys: Vec<Key>) -> Stream<(Entry, Digest)> {
        self.unavailable()
    }

    fn unavailable<T: Send + 'static>(&self) -> Stream<T> {
        let message = format!("not available: {:?} {:?}", self.cluster, self.options);
        Box::new(std::iter::once(Err(Error { kind: ErrorKind::Incompatible, message })))
    }
}
