//! Copies the keys of a running Redis or Valkey, also of all masters of a Redis Cluster. The source is only read.
//!
//! A thread reads the source while the caller's thread writes. The copy is no snapshot: each key is as it was when it was read.

pub(crate) mod changes;
pub mod check;
mod feed;
mod headroom;
mod paged;
mod plain;
mod server;
pub(crate) mod session;
mod values;

use crate::{
    Entry, Error, ErrorKind, Key, Progress, Result, Writer, cluster::PATIENCE, entry::Database,
    skipped::SkippedKey,
};
use bytes::Bytes;
use clockwise_admin::Credentials;
use server::{RedisServer, Topology};
use std::{collections::BTreeSet, io, sync::mpsc, thread, time::Duration};

/// Batches that wait for the writer, besides the one that the reading thread holds. A batch may end with a large collection.
const QUEUED_BATCHES: usize = 0;

/// Keys that were read from the source.
#[derive(Default)]
pub(crate) struct SourceBatch {
    pub(crate) entries: Vec<Entry>,
    pub(crate) skipped: Vec<SkippedKey>,
    pub(crate) absent: Vec<Key>,
}

/// A key as the source has it. Clockwise may be unable to store its name or database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct SourceKey {
    pub(crate) database: u32,
    pub(crate) name: Bytes,
}

impl SourceKey {
    pub(crate) fn of(key: &Key) -> SourceKey {
        SourceKey { database: key.database().number().into(), name: key.name().clone() }
    }

    pub(crate) fn storable(&self) -> Option<Key> {
        let database =
            Database::new(self.database).filter(|_| self.name.len() <= clockwise_core::limits::KEY_BYTES)?;
        Some(Key::new(database, self.name.clone()))
    }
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
#[derive(Clone, Debug)]
pub struct RedisSource {
    address: String,
    credentials: Credentials,
    topology: Topology,
    /// Each master with its databases and their numbers of keys.
    masters: Vec<(String, Vec<(u32, u64)>)>,
    /// For each master, what tells its process from others.
    run_ids: Vec<Option<String>>,
    pub(crate) selection: SourceSelection,
    /// The database that gets the keys of the selected one.
    pub(crate) moved_to: Option<Database>,
    string_bytes: usize,
    patience: Duration,
    side_effects: BTreeSet<&'static str>,
}

impl RedisSource {
    /// Connects to the server at `address`, and in a cluster to all masters.
    pub fn connect(
        address: &str,
        credentials: Credentials,
        selection: SourceSelection,
    ) -> Result<RedisSource> {
        let topology = RedisServer::open(address, &credentials)?.topology()?;
        let (mut masters, mut run_ids) = (Vec::new(), Vec::new());
        let mut side_effects = BTreeSet::new();
        for master in topology.masters() {
            let mut server = RedisServer::open(master, &credentials)?;
            masters.push((master.clone(), server.databases(selection.database)?));
            side_effects.extend(server.side_effects());
            run_ids.push(server.field("run_id").map(str::to_owned));
        }
        let source = RedisSource {
            address: address.to_owned(),
            credentials,
            topology,
            masters,
            run_ids,
            selection,
            moved_to: None,
            string_bytes: clockwise_core::limits::STRING_BYTES,
            patience: PATIENCE,
            side_effects,
        };
        source.check_slots().map(|()| source)
    }

    /// Sets how long a broken connection is retried.
    pub fn with_patience(self, patience: Duration) -> RedisSource {
        RedisSource { patience, ..self }
    }

    /// Sets the longest string that is copied.
    pub fn with_string_bytes(self, string_bytes: usize) -> RedisSource {
        RedisSource { string_bytes, ..self }
    }

    /// Puts the keys of the selected database into another one.
    pub fn moved_to(self, database: Option<Database>) -> RedisSource {
        RedisSource { moved_to: database, ..self }
    }

    /// The number of keys in the selected databases, as far as the source tells it.
    pub(crate) fn keys(&self) -> u64 {
        self.masters
            .iter()
            .flat_map(|(_, databases)| databases)
            .map(|(_, keys)| *keys)
            .fold(0, u64::saturating_add)
    }

    /// The key that a key of the source becomes.
    pub(crate) fn target_of(&self, key: Key) -> Key {
        self.moved_to.map(|database| Key::new(database, key.name().clone())).unwrap_or(key)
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
                if let Err(error) = session::SourceSession::new(self, progress).read_all(&mut deliver) {
                    let _ = sender.send(Err(error));
                }
            };
            thread::Builder::new().spawn_scoped(scope, read).map_err(local)?;
            for batch in batches {
                let SourceBatch { entries, skipped, .. } = batch?;
                skipped.into_iter().try_for_each(&mut skip).map_err(local)?;
                entries
                    .into_iter()
                    .try_for_each(|entry| writer.write(Entry { key: self.target_of(entry.key), ..entry }))?;
            }
            Ok(())
        })
    }

    /// Warns of the harm that reading may do to this source.
    pub fn warn_of_side_effects(&self, progress: &Progress) {
        self.side_effects.iter().for_each(|it| progress.warn_once((*it).to_owned()));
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
