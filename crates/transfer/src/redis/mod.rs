//! Copies the keys of a running Redis or Valkey, also of all masters of a Redis Cluster. The source is only read.
//!
//! A thread reads the source while the caller's thread writes. The copy is no snapshot: each key is as it was when it was read.

pub(crate) mod changes;
pub mod check;
mod dump_size;
mod feed;
mod headroom;
mod history;
mod paged;
mod plain;
mod server;
pub(crate) mod session;
mod values;

pub use feed::FollowWay;
pub use server::SourceLimits;

use crate::{Entry, Key, Progress, Result, entry::Database, err, skipped::SkippedKey};
use bytes::Bytes;
use clockwise_admin::Credentials;
use headroom::{Headroom, evicted_for_reads};
use history::MasterHistory;
use server::{RedisServer, Topology};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::mpsc,
    thread,
    time::Duration,
};

/// Batches that wait for the writer, besides the one that the reading thread holds. A batch may end with a large collection.
const QUEUED_BATCHES: usize = 0;

/// Keys that were read from the source.
#[derive(Default)]
pub(crate) struct SourceBatch {
    pub(crate) entries: Vec<Entry>,
    pub(crate) skipped: Vec<SkippedKey>,
    /// The sizes of the skipped keys whose values were read, by name.
    pub(crate) skipped_bytes: BTreeMap<Bytes, usize>,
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
        if self.name.len() > clockwise_core::limits::KEY_BYTES {
            return None;
        }
        Some(Key::new(Database::new(self.database)?, self.name.clone()))
    }
}

/// Which keys are copied, and how.
#[derive(Clone, Debug)]
pub struct SourceOptions {
    /// `None`: all databases.
    pub database: Option<u32>,
    /// The database that gets the keys of the selected one.
    pub moved_to: Option<Database>,
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// The longest string that is copied.
    pub string_bytes: usize,
    /// How much load the source may get.
    pub limits: SourceLimits,
    /// Keyspace notifications count as switched on where `CONFIG GET` does not tell.
    pub assumes_notifications: bool,
    /// How long a broken connection is retried.
    pub patience: Duration,
}

/// A Redis whose masters have all accepted the login.
#[derive(Clone, Debug)]
pub struct RedisSource {
    address: String,
    credentials: Credentials,
    topology: Topology,
    /// Each master with its databases and their numbers of keys.
    masters: Vec<(String, Vec<(u32, u64)>)>,
    /// One for each master.
    histories: Vec<MasterHistory>,
    /// Each master with a limit on its memory, and its first `INFO`.
    limited: Vec<(String, String)>,
    /// Any option but the database may change after the connection.
    pub options: SourceOptions,
    side_effects: BTreeSet<&'static str>,
}

impl RedisSource {
    /// Connects to the server at `address`, and in a cluster to all masters.
    pub fn connect(address: &str, credentials: Credentials, options: SourceOptions) -> Result<RedisSource> {
        let topology = RedisServer::open(address, &credentials)?.topology()?;
        let (mut masters, mut histories, mut limited) = (Vec::new(), Vec::new(), Vec::new());
        let mut side_effects = BTreeSet::new();
        for master in topology.masters() {
            let mut server = RedisServer::open(master, &credentials)?;
            masters.push((master.clone(), server.databases(options.database)?));
            side_effects.extend(server.side_effects());
            histories.push(MasterHistory::of(&server.info));
            if let Headroom::Bytes(_) = Headroom::of(&server.info) {
                limited.push((master.clone(), server.info));
            }
        }
        let source = RedisSource {
            address: address.to_owned(),
            credentials,
            topology,
            masters,
            histories,
            limited,
            options,
            side_effects,
        };
        source.check_slots().map(|()| source)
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
        self.options.moved_to.map(|database| Key::new(database, key.name().clone())).unwrap_or(key)
    }

    /// Passes all keys that Clockwise can store to `write`, and the others to `skip`. True: the scan may have missed keys, as a warning says.
    pub fn copy(
        &self,
        mut write: impl FnMut(Entry) -> Result<()>,
        progress: &Progress,
        mut skip: impl FnMut(SkippedKey) -> io::Result<()>,
    ) -> Result<bool> {
        let local = |error: io::Error| err!(Local, "{error}");
        thread::scope(|scope| {
            let (sender, batches) = mpsc::sync_channel(QUEUED_BATCHES);
            let read = move || {
                // The receiver is gone if the writer has failed.
                let mut deliver = |batch| sender.send(Ok(batch)).is_ok();
                let mut session = session::SourceSession::new(self, progress);
                if let Err(error) = session.read_all(&mut deliver) {
                    let _ = sender.send(Err(error));
                }
                session.may_have_restarted
            };
            let reader = thread::Builder::new().spawn_scoped(scope, read).map_err(local)?;
            for batch in batches {
                let SourceBatch { entries, skipped, .. } = batch?;
                skipped.into_iter().try_for_each(&mut skip).map_err(local)?;
                entries
                    .into_iter()
                    .try_for_each(|entry| write(Entry { key: self.target_of(entry.key), ..entry }))?;
            }
            Ok(reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }

    /// Warns of the harm that reading may do to this source.
    pub fn warn_of_side_effects(&self, progress: &Progress) {
        self.side_effects.iter().for_each(|it| progress.warn_once((*it).to_owned()));
    }

    /// Says so if reads have made a master evict keys since the start.
    pub fn harm(&self) -> Option<String> {
        let (address, _) = self.limited.iter().find(|(address, before)| {
            RedisServer::open(address, &self.credentials)
                .is_ok_and(|now| evicted_for_reads(before, &now.info))
        })?;
        Some(format!("reading has made the source {address} evict keys: raise its maxmemory"))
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
