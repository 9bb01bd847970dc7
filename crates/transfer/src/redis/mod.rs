//! Copies the keys of a running Redis or Valkey, also of all masters of a Redis Cluster. The source is only read.
//!
//! A thread reads the source while the caller's thread writes. The copy is no snapshot: each key is as it was when it was read.

mod scan;
mod server;

use crate::{Entry, Error, ErrorKind, Progress, Result, Writer, skipped::SkippedKey};
use bytes::Bytes;
use clockwise_admin::Credentials;
use server::{RedisServer, Topology};
use std::{io, sync::mpsc, thread};

/// Batches that wait for the writer, besides the one that the reading thread holds. A batch may end with a large collection.
const QUEUED_BATCHES: usize = 0;

/// What the reading thread has found.
#[derive(Default)]
struct SourceBatch {
    entries: Vec<Entry>,
    skipped: Vec<SkippedKey>,
}

/// Which keys are copied.
#[derive(Clone, Default, Debug)]
pub struct SourceSelection {
    /// `None`: all databases.
    pub database: Option<u32>,
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
}

/// A Redis whose masters have all accepted the login.
#[derive(Debug)]
pub struct RedisSource {
    address: String,
    credentials: Credentials,
    topology: Topology,
    /// Each master with its databases and their numbers of keys.
    masters: Vec<(String, Vec<(u32, u64)>)>,
    selection: SourceSelection,
}

impl RedisSource {
    /// Connects to the server at `address`, and in a cluster to all masters.
    pub fn connect(
        address: &str,
        credentials: Credentials,
        selection: SourceSelection,
    ) -> Result<RedisSource> {
        let topology = RedisServer::open(address, &credentials)?.topology()?;
        let mut masters = Vec::new();
        for master in topology.masters() {
            let mut databases = RedisServer::open(master, &credentials)?.databases()?;
            databases.retain(|(number, _)| selection.database.is_none_or(|selected| selected == *number));
            masters.push((master.clone(), databases));
        }
        let source = RedisSource { address: address.to_owned(), credentials, topology, masters, selection };
        source.check_slots().map(|()| source)
    }

    /// Passes all keys that Clockwise can store to `writer`, and the others to `skip`.
    pub fn copy(
        &self,
        writer: &mut Writer,
        progress: &Progress,
        mut skip: impl FnMut(SkippedKey) -> io::Result<()>,
    ) -> Result<()> {
        let local = |error: io::Error| Error { kind: ErrorKind::Local, message: error.to_string() };
        thread::scope(|scope| {
            let (sender, batches) = mpsc::sync_channel(QUEUED_BATCHES);
            let read = move || {
                // The receiver is gone if the writer has failed.
                let mut deliver = |batch| sender.send(Ok(batch)).is_ok();
                if let Err(error) = self.read(progress, &mut deliver) {
                    let _ = sender.send(Err(error));
                }
            };
            thread::Builder::new().spawn_scoped(scope, read).map_err(local)?;
            for batch in batches {
                let SourceBatch { entries, skipped } = batch?;
                skipped.into_iter().try_for_each(&mut skip).map_err(local)?;
                entries.into_iter().try_for_each(|entry| writer.write(entry))?;
            }
            Ok(())
        })
    }

    /// Reads all databases of all masters. Ends early if `deliver` returns false.
    fn read(&self, progress: &Progress, deliver: &mut impl FnMut(SourceBatch) -> bool) -> Result<()> {
        let counts = self.masters.iter().flat_map(|(_, databases)| databases).map(|(_, keys)| *keys);
        // A pattern hides how many keys the source has examined.
        let whole = self.selection.pattern.is_none().then(|| counts.fold(0, u64::saturating_add));
        let mut done = 0;
        for (master, databases) in &self.masters {
            let mut server = RedisServer::open(master, &self.credentials)?;
            for (database, _) in databases {
                let mut scan =
                    scan::DatabaseScan::new(&mut server, *database, self.selection.pattern.clone())?;
                while let Some(batch) = scan.next_batch()? {
                    done += (batch.entries.len() + batch.skipped.len()) as u64;
                    if !deliver(batch) {
                        return Ok(());
                    }
                    if let Some(whole) = whole {
                        progress.set_share(done, whole);
                    }
                }
            }
        }
        self.check_slots()
    }

    /// Fails if slots of a cluster are moving or have moved: a key that has gone to a master which was read before is missing.
    fn check_slots(&self) -> Result<()> {
        let Topology::Cluster(map) = &self.topology else { return Ok(()) };
        for master in map.servers() {
            if RedisServer::open(master, &self.credentials)?.is_migrating()? {
                return Err(server::resharding(master));
            }
        }
        let is_same = RedisServer::open(&self.address, &self.credentials)?.topology()? == self.topology;
        if is_same { Ok(()) } else { Err(server::resharding(&self.address)) }
    }
}
