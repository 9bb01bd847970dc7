//! Writes and reads one object of a backup: compressed, perhaps encrypted, and checked against the manifest.

use super::{
    error::{BackupError, Result},
    key::BackupKey,
};
use crate::storage::Storage;
use clockwise_admin::{hex::hex, random::os_random};
use ring::{
    aead::{Aad, MAX_TAG_LEN, Nonce},
    digest,
};
use serde::{Deserialize, Serialize};

/// `CWBK` and the version of the format.
const MAGIC: &[u8; 5] = b"CWBK\x01";
const UNCOMPRESSED: u8 = 0;
const ZSTD: u8 = 1;
const HEADER_BYTES: usize = MAGIC.len() + 6;
const SALT_BYTES: usize = 32;
/// The largest object, as stored. It has room for the largest key that a server answers.
const OBJECT_BYTES: u64 = clockwise_wire::limits::REPLY_BYTES as u64;
/// The largest content. The rest is for header, salt and tag.
pub(super) const CONTENT_BYTES: usize = OBJECT_BYTES as usize - 1024;

/// Where backups are, and the key for them.
pub struct Location {
    /// The folder or the bucket.
    pub storage: Box<dyn Storage>,
    /// Encrypts new backups, and opens encrypted ones.
    pub key: Option<BackupKey>,
}

/// What a manifest says about an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ObjectFacts {
    pub(super) bytes: u64,
    pub(super) records: u64,
    pub(super) sha256: String,
}

/// The objects of one backup.
#[derive(Clone, Copy)]
pub(super) struct Objects<'a> {
    pub(super) storage: &'a dyn Storage,
    pub(super) id: &'a str,
    /// `None` if the backup is not encrypted.
    pub(super) key: Option<&'a BackupKey>,
}

impl Objects<'_> {
    pub(super) fn write(&self, file: &str, content: &[u8], records: u64) -> Result<ObjectFacts> {
        self.put(file, self.codec(file).seal(content, records)?)
    }

    pub(super) fn read(&self, file: &str, facts: &ObjectFacts) -> Result<Vec<u8>> {
        self.codec(file).open(self.get(file, facts)?, facts)
    }

    pub(super) fn put(&self, file: &str, (object, facts): SealedObject) -> Result<ObjectFacts> {
        self.storage.put_new(self.id, file, &object)?;
        Ok(facts)
    }

    /// The stored bytes, which are not checked yet.
    pub(super) fn get(&self, file: &str, facts: &ObjectFacts) -> Result<Vec<u8>> {
        let object = self.storage.get(self.id, file, facts.bytes.min(OBJECT_BYTES))?;
        object.ok_or_else(|| self.damaged(file, "is missing"))
    }

    pub(super) fn codec(&self, file: &str) -> ObjectCodec {
        ObjectCodec { key: self.key.cloned(), name: format!("{}/{file}", self.id), place: self.place(file) }
    }

    pub(super) fn place(&self, file: &str) -> String {
        format!("{}/{}/{file}", self.storage, self.id)
    }

    pub(super) fn damaged(&self, file: &str, why: &str) -> BackupError {
        BackupError::Damaged(format!("{} {why}", self.place(file)))
    }
}

/// An object as it is stored.
pub(super) type SealedObject = (Vec<u8>, ObjectFacts);

/// Turns the content of one object into its stored bytes, and back. It needs no storage, so it can go to another thread.
pub(super) struct ObjectCodec {
    key: Option<BackupKey>,
    /// Within the location. The object's key is derived from it.
    name: String,
    /// For messages.
    place: String,
}

impl ObjectCodec {
    pub(super) fn seal(&self, content: &[u8], records: u64) -> Result<SealedObject> {
        if content.len() > CONTENT_BYTES {
            return Err(format!("{} has {} bytes, more than a backup takes", self.name, content.len()).into());
        }
        let body_at = HEADER_BYTES + if self.key.is_some() { SALT_BYTES } else { 0 };
        let mut object = vec![0; body_at + content.len() + MAX_TAG_LEN];
        let body = &mut object[body_at..][..content.len()];
        let compressed = compress(content, body).filter(|bytes| *bytes < content.len());
        if compressed.is_none() {
            body.copy_from_slice(content);
        }
        object.truncate(body_at + compressed.unwrap_or(content.len()));
        let (head, body) = object.split_at_mut(body_at);
        let (header, salt) = head.split_at_mut(HEADER_BYTES);
        let flags = [if compressed.is_some() { ZSTD } else { UNCOMPRESSED }, u8::from(self.key.is_some())];
        header.copy_from_slice(&[&MAGIC[..], &flags, &(content.len() as u32).to_le_bytes()].concat());
        if let Some(key) = &self.key {
            os_random(salt)?;
            let key = key.for_object(salt, &self.name);
            let tag = key.seal_in_place_separate_tag(only_nonce(), Aad::from(&*header), body);
            object.extend_from_slice(tag.expect("an object is far below the limit of GCM").as_ref());
        }
        let facts = ObjectFacts { bytes: object.len() as u64, records, sha256: sha256(&object) };
        Ok((object, facts))
    }

    pub(super) fn open(&self, mut object: Vec<u8>, facts: &ObjectFacts) -> Result<Vec<u8>> {
        let damaged = |why: &str| BackupError::Damaged(format!("{} {why}", self.place));
        if sha256(&object) != facts.sha256 {
            return Err(damaged("is changed: its SHA-256 is not the one in the manifest"));
        }
        let malformed = || damaged("is no object of this backup");
        let (header, rest) = object.split_first_chunk_mut::<HEADER_BYTES>().ok_or_else(malformed)?;
        let [magic @ .., codec, cipher, a, b, c, d] = *header;
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        if magic != *MAGIC || cipher != u8::from(self.key.is_some()) || length > CONTENT_BYTES {
            return Err(malformed());
        }
        let body = match &self.key {
            None => rest,
            Some(key) => {
                let (salt, sealed) = rest.split_at_mut_checked(SALT_BYTES).ok_or_else(malformed)?;
                let key = key.for_object(salt, &self.name);
                key.open_in_place(only_nonce(), Aad::from(*header), sealed).map_err(|_| malformed())?
            }
        };
        let content = match codec {
            UNCOMPRESSED => Some(body.to_vec()),
            ZSTD => decompress(body, length)?,
            _ => return Err(BackupError::TooNew(self.place.clone())),
        };
        content.filter(|content| content.len() == length).ok_or_else(malformed)
    }
}

/// Each object has a key of its own.
fn only_nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Returns the length. `None`: the result does not fit.
#[cfg(feature = "zstd")]
fn compress(content: &[u8], out: &mut [u8]) -> Option<usize> {
    const LEVEL: i32 = 1;
    zstd_safe::compress(out, content, LEVEL).ok()
}

#[cfg(feature = "zstd")]
fn decompress(body: &[u8], length: usize) -> Result<Option<Vec<u8>>> {
    let mut out = vec![0; length];
    Ok((zstd_safe::decompress(&mut out[..], body) == Ok(length)).then_some(out))
}

#[cfg(not(feature = "zstd"))]
fn compress(_: &[u8], _: &mut [u8]) -> Option<usize> {
    None
}

#[cfg(not(feature = "zstd"))]
fn decompress(_: &[u8], _: usize) -> Result<Option<Vec<u8>>> {
    Err("the backup is compressed with Zstandard, and this program was built without the feature `zstd`"
        .to_owned()
        .into())
}
