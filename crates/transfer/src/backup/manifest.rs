//! The manifest: the last object of a backup, which lists all the others. It is readable without the key.

use super::{
    error::{BackupError, Result},
    key::BackupKey,
    object::{Location, ObjectFacts, Objects, sha256},
};
use crate::{reader::ReadMark, storage::Storage, utc};
use clockwise_admin::{
    hex::{hex, unhex},
    random::random_bytes,
};
use ring::hmac;
use serde::{Deserialize, Serialize};
use std::num::NonZeroUsize;

pub(super) const MANIFEST: &str = "manifest";
/// The object with the users and settings.
pub(super) const POLICY: &str = "policy";
/// The object from which the next backup learns where this one has stopped.
pub(super) const MARK: &str = "mark";
const FORMAT: &str = "clockwise-backup ";
/// The last one is written.
const VERSIONS: [&str; 3] = ["1", "2", "3"];
/// Enough for two million objects.
const MANIFEST_BYTES: u64 = 256 * 1024 * 1024;
/// The most backups in a chain.
pub(super) const CHAIN: usize = 7;

/// What a backup is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// Its name in the location: the time of its start, and a random part.
    pub id: String,
    /// The id of the cluster.
    pub cluster: String,
    /// One more than that of the cluster's newest backup at the start. Unlike a time, it is right under a wrong clock.
    pub sequence: u64,
    /// Its moment, in milliseconds since 1970. It holds every write that was acknowledged before. In a run, that of the last point.
    pub started_ms: u64,
    /// When it ended.
    pub finished_ms: u64,
    /// The backups that it builds on, the full one first. Empty for a full backup.
    pub builds_on: Vec<String>,
    /// The keys that the cluster had.
    pub keys: u64,
    /// The servers have counted the keys, and may have included expired ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_estimated: bool,
    /// The keys whose values this backup stores itself.
    pub changed_keys: u64,
    /// The keys that it notes as deleted.
    pub deleted_keys: u64,
    /// The number of namespaces, if the cluster had any. Their names are in the policy, which may be encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespaces: Option<NonZeroUsize>,
    /// The keys of each namespace. Release 0.4 has not counted them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespace_keys: Vec<NamespaceKeys>,
    /// The public name of the key that encrypts it.
    pub key_id: Option<String>,
    /// Why it may lack acknowledged writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The latest flushes that the servers knew when it ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub flushes: Vec<NotedFlush>,
    /// Only in a run of a continuous backup: its points, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<Point>,
    /// The time of the point before its first one. `None`: that one follows the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
    /// The time of the first point with the same policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_ms: Option<u64>,
}

/// One moment of a continuous backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// In milliseconds since 1970.
    pub time_ms: u64,
    /// The slots of which it has all keys, and not only the changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub whole_slots: Vec<u16>,
    /// Why it may lack acknowledged writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// How many keys a backup has of one namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceKeys {
    /// The id with which the namespace was made.
    pub id: u32,
    /// `None` in an encrypted backup.
    pub name: Option<String>,
    /// The number.
    pub keys: u64,
}

/// A flush. It has no names, because a manifest is not encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NotedFlush {
    /// When, by the clock of the machine that has asked the servers.
    pub time_ms: u64,
    /// The slot of the namespace. `None`: the sharded keyspace.
    pub slot: Option<u16>,
    /// `None`: all databases.
    pub database: Option<u8>,
}

/// This warning leaves a backup complete: if its snapshot lacks keys of the namespace, so did the cluster at that moment.
pub(super) const NAMESPACE_REMOVED: &str =
    "a namespace was removed during the backup, so its keys may be missing";

impl Summary {
    /// Whether the backup may lack writes that the cluster had.
    pub fn may_lack_writes(&self) -> bool {
        self.warnings.iter().any(|it| it != NAMESPACE_REMOVED)
    }

    /// The ids of the backups that a restore needs, oldest first.
    pub(super) fn chain(&self) -> impl Iterator<Item = &String> {
        self.builds_on.iter().chain([&self.id])
    }

    /// For a run of points, the id of the backup that they follow.
    pub fn base(&self) -> Option<&String> {
        self.builds_on.last().filter(|_| !self.points.is_empty())
    }

    /// The id of the full backup of its chain.
    pub(super) fn full(&self) -> &String {
        self.builds_on.first().unwrap_or(&self.id)
    }

    /// Fails unless the backup is unencrypted or `key` is its key. Returns the key that it needs.
    pub(super) fn key<'a>(&self, key: Option<&'a BackupKey>) -> Result<Option<&'a BackupKey>> {
        let id = &self.id;
        match (&self.key_id, key) {
            (None, _) => Ok(None),
            (Some(wanted), Some(key)) => key.with_id(wanted).map(Some).ok_or_else(|| {
                BackupError::Key(format!(
                    "wrong key: backup {id} is encrypted with another key than that of --key-file"
                ))
            }),
            (Some(_), None) => {
                Err(BackupError::Key(format!("missing key: backup {id} is encrypted, and needs --key-file")))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    #[serde(flatten)]
    pub(super) summary: Summary,
    pub(super) policy: ObjectFacts,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) mark: Option<ObjectFacts>,
    pub(super) data: Vec<ObjectFacts>,
    pub(super) index: Vec<ObjectFacts>,
}

/// A manifest as it was read. Its checksum is right; its MAC is not checked yet.
pub(super) struct StoredManifest {
    pub(super) manifest: Manifest,
    pub(super) bytes: u64,
    checksum: String,
    mac: Vec<u8>,
}

impl Manifest {
    pub(super) fn encode(&self, key: Option<&BackupKey>) -> Vec<u8> {
        let json = serde_json::to_string(self).expect("a manifest has no map");
        let text = format!("{FORMAT}{}\n{json}\n", VERSIONS[VERSIONS.len() - 1]);
        let checksum = sha256(text.as_bytes());
        let mac = key
            .map(|key| format!(" {}", hex(hmac::sign(&key.for_manifests(), checksum.as_bytes()).as_ref())));
        format!("{text}{checksum}{}\n", mac.unwrap_or_default()).into_bytes()
    }

    /// Reads the manifest of a backup, and authenticates it if the backup is encrypted.
    pub(super) fn open(location: &Location, id: &str) -> Result<Manifest> {
        let StoredManifest { manifest, checksum, mac, .. } = StoredManifest::read(&*location.storage, id)?;
        if let Some(key) = manifest.summary.key(location.key.as_ref())? {
            hmac::verify(&key.for_manifests(), checksum.as_bytes(), &mac).map_err(|_| {
                manifest.objects(location).damaged(MANIFEST, "was changed by someone without the key")
            })?;
        }
        Ok(manifest)
    }

    /// The manifests that a restore of a backup needs, oldest first.
    pub(super) fn open_chain(location: &Location, id: &str) -> Result<Vec<Manifest>> {
        let last = Manifest::open(location, id)?;
        let Summary { builds_on, cluster, key_id, .. } = &last.summary;
        let mut chain = Vec::new();
        for (at, id) in builds_on.iter().enumerate() {
            let manifest = Manifest::open(location, id)?;
            let earlier = &manifest.summary;
            if (&earlier.builds_on[..], &earlier.cluster, &earlier.key_id)
                != (&builds_on[..at], cluster, key_id)
            {
                return Err(manifest.objects(location).damaged(MANIFEST, "is of another chain"));
            }
            chain.push(manifest);
        }
        chain.push(last);
        Ok(chain)
    }

    pub(super) fn objects<'a>(&'a self, location: &'a Location) -> Objects<'a> {
        let key = location
            .key
            .as_ref()
            .zip(self.summary.key_id.as_ref())
            .map(|(key, id)| key.with_id(id).unwrap_or(key));
        Objects { storage: &*location.storage, id: &self.summary.id, key }
    }

    pub(super) fn read_mark(&self, location: &Location) -> Result<Option<ReadMark>> {
        let objects = self.objects(location);
        let read = |facts| {
            ReadMark::decode(objects.read(MARK, facts)?).map_err(|_| objects.damaged(MARK, "is no mark"))
        };
        self.mark.as_ref().map(read).transpose()
    }

    /// The number and the size of the objects that it lists.
    pub(super) fn totals(&self) -> (u64, u64) {
        let all = self.data.iter().chain(&self.index).chain([&self.policy]).chain(&self.mark);
        all.fold((0, 0), |(count, bytes), object| (count + 1, object.bytes.saturating_add(bytes)))
    }
}

impl StoredManifest {
    pub(super) fn read(storage: &dyn Storage, id: &str) -> Result<StoredManifest> {
        let objects = Objects { storage, id, key: None };
        let bytes = storage
            .get(id, MANIFEST, MANIFEST_BYTES)?
            .ok_or_else(|| objects.damaged(MANIFEST, "is missing"))?;
        let changed = || objects.damaged(MANIFEST, "is changed: it does not match its checksum");
        let whole = str::from_utf8(&bytes).ok().and_then(|whole| whole.strip_suffix('\n'));
        let (text, last) =
            whole.and_then(|whole| Some(whole.split_at(whole.rfind('\n')? + 1))).ok_or_else(changed)?;
        let (checksum, mac) = last.split_once(' ').unwrap_or((last, ""));
        if sha256(text.as_bytes()) != checksum {
            return Err(changed());
        }
        let lines = text.strip_prefix(FORMAT).and_then(|rest| rest.split_once('\n'));
        let (version, json) = lines.ok_or_else(changed)?;
        if !VERSIONS.contains(&version) {
            return Err(BackupError::TooNew(objects.place(MANIFEST)));
        }
        let is_valid = |Manifest { summary, .. }: &Manifest| {
            summary.id == id
                && summary.builds_on.len() < CHAIN + usize::from(!summary.points.is_empty())
                && summary.points.iter().all(|it| Some(it.time_ms) > summary.after_ms)
                && summary.builds_on.iter().all(|earlier| is_id(earlier) && earlier != id)
                && summary.key_id.is_some() != mac.is_empty()
        };
        let manifest = serde_json::from_str(json).ok().filter(is_valid);
        Ok(StoredManifest {
            manifest: manifest.ok_or_else(|| objects.damaged(MANIFEST, "is no manifest of this backup"))?,
            bytes: bytes.len() as u64,
            checksum: checksum.to_owned(),
            mac: unhex(mac).ok_or_else(changed)?,
        })
    }
}

/// The part of an id that is the time. Ids are ordered like their times.
pub(super) fn id_time(time_ms: u64) -> String {
    format!("{}.{:03}Z", utc::format_compact(time_ms).trim_end_matches('Z'), time_ms % 1_000)
}

pub(super) fn new_id(time_ms: u64) -> Result<String> {
    Ok(format!("{}-{}", id_time(time_ms), hex(&random_bytes::<4>()?)))
}

pub(super) fn is_id(text: &str) -> bool {
    const FORM: &[u8] = b"00000000T000000.000Z-ffffffff";
    let fits = |(byte, form): (u8, &u8)| match form {
        b'0' => byte.is_ascii_digit(),
        b'f' => byte.is_ascii_hexdigit(),
        _ => byte == *form,
    };
    text.len() == FORM.len() && text.bytes().zip(FORM).all(fits)
}
