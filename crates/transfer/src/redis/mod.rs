//! Copies the keys of a running Redis or Valkey, also of all masters of a Redis Cluster. The source is only read.
//!
//! A thread reads the source while the caller's thread writes. The copy is no snapshot: each key is as it was when it was read.

mod scan;
mod server;

use crate::{Entry, Error, ErrorKind, Progress, Result, Writer, entry::Quoted, lines::write_bytes};
use bytes::Bytes;
use clockwise_admin::Credentials;
use clockwise_commands::{
    limits::{ITEM_BYTES, WHOLE_BYTES},
    rdb::PayloadError,
};
use clockwise_core::limits::{KEY_BYTES, STRING_BYTES};
use server::{RedisServer, Topology};
use std::{fmt, io, sync::mpsc, thread};

/// Batches that wait for the writer, besides the one that the reading thread holds. A batch may end with a large collection.
const QUEUED_BATCHES: usize = 0;

/// Why a key of the source cannot be copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SkipReason {
    /// The value has this type, which Clockwise lacks.
    Type(String),
    /// The name has too many bytes.
    KeyTooLong,
    /// The value has this many bytes.
    ValueTooLong(u64),
    /// The collection has too many bytes for an encoding that is read in one piece.
    CollectionTooLarge {
        /// Its type.
        type_name: &'static str,
        /// The number of its fields, members or elements.
        items: u64,
    },
    /// A field, value, member or element of the collection has too many bytes.
    ItemTooLong,
    /// The hash has fields that expire.
    FieldExpiry,
    /// The answer to `DUMP` cannot be read.
    Encoding(PayloadError),
    /// Clockwise has no database with this number.
    Database,
    /// The user of the source may not read the key.
    NoPermission,
}

impl SkipReason {
    /// A word for programs.
    pub fn code(&self) -> &'static str {
        match self {
            SkipReason::Type(_) => "type",
            SkipReason::KeyTooLong => "key_too_long",
            SkipReason::ValueTooLong(_) | SkipReason::ItemTooLong | SkipReason::CollectionTooLarge { .. } => {
                "value_too_long"
            }
            SkipReason::FieldExpiry => "field_expiry",
            SkipReason::Encoding(_) => "encoding",
            SkipReason::Database => "database",
            SkipReason::NoPermission => "no_permission",
        }
    }
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SkipReason::Type(name) => {
                write!(f, "its type is {}, which Clockwise does not have", name.escape_debug())
            }
            SkipReason::KeyTooLong => write!(f, "its name has more than {KEY_BYTES} bytes"),
            SkipReason::ValueTooLong(bytes) => {
                write!(f, "its value has {bytes} bytes, and the limit is {STRING_BYTES}")
            }
            SkipReason::CollectionTooLarge { type_name, items } => {
                write!(f, "its {type_name} of length {items} exceeds the limit of {WHOLE_BYTES} bytes")
            }
            SkipReason::ItemTooLong => write!(f, "one of its items has more than {ITEM_BYTES} bytes"),
            SkipReason::FieldExpiry => {
                f.write_str("it has fields that expire, and in Clockwise only whole keys do")
            }
            SkipReason::Encoding(error) => write!(f, "its DUMP cannot be read: {error}"),
            SkipReason::Database => f.write_str("databases are numbered from 0 to 15"),
            SkipReason::NoPermission => f.write_str("the user of the source may not read it"),
        }
    }
}

/// A key that is not copied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SkippedKey {
    /// Its database in the source.
    pub database: u32,
    /// Its name.
    pub name: Bytes,
    /// Why.
    pub reason: SkipReason,
}

impl SkippedKey {
    /// Writes a JSON object, with the name as in an export.
    pub fn write_json(&self, out: &mut impl io::Write) -> io::Result<()> {
        write!(out, "{{\"db\":{},", self.database)?;
        write_bytes(out, "key", &self.name)?;
        let message = serde_json::Value::from(self.reason.to_string());
        write!(out, ",\"reason\":\"{}\",\"message\":{message}}}", self.reason.code())
    }
}

impl fmt::Display for SkippedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "key {} of database {}: {}", Quoted(&self.name), self.database, self.reason)
    }
}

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
