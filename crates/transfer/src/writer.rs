//! Writes entries into a cluster.

use crate::{Cluster, Entry, Error, ErrorKind, Pace, Progress, Result};

/// How a writer writes.
#[derive(Clone, Default, Debug)]
pub struct WriteOptions {
    /// The limit of the speed.
    pub pace: Pace,
    /// Gets the acknowledged keys and bytes, and all obstacles. The caller sets the share.
    pub progress: Progress,
}

/// What a writer has done.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Written {
    /// Keys that the cluster has acknowledged.
    pub keys: u64,
    /// Bytes of their names and values.
    pub bytes: u64,
    /// Keys that were left out because all their values had expired.
    pub expired: u64,
}

/// Writes entries. Each replaces what its key holds, so a transfer can be repeated.
#[derive(Debug)]
pub struct Writer(Cluster, WriteOptions);

impl Writer {
    /// A writer.
    pub fn new(cluster: &Cluster, options: WriteOptions) -> Result<Writer> {
        Ok(Writer(cluster.clone(), options))
    }

    /// Queues an entry, and blocks while the queue is full. An error may be that of an earlier entry, and ends the writer.
    pub fn write(&mut self, _entry: Entry) -> Result<()> {
        Err(Error {
            kind: ErrorKind::Incompatible,
            message: format!("not available: {:?} {:?}", self.0, self.1),
        })
    }

    /// Waits until the cluster has acknowledged all entries.
    pub fn finish(self) -> Result<Written> {
        Ok(Written::default())
    }
}
