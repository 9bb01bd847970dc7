//! Small durable records that are replaced as a whole: a node's identity, incarnation and layout, and the manifests of
//! cells. A reader gets the old record or the new one, never a mixture and never a damaged one.
//!
//! The format is described in `docs/internals/formats/meta.md`.

use crate::{
    checksum,
    disk::{Disk, read_all, remove_if_there},
    error::MetaError,
    limits::META_BYTES,
};
use bytes::Bytes;
use std::{collections::BTreeSet, io};

/// Version byte of the format.
pub const VERSION: u8 = 1;
/// Bytes before the record: version, 3 zeros, checksum, length.
const HEADER_BYTES: usize = 16;

/// Replaces the record of this name. When this returns without an error, the new record is durable. After an error the
/// old or the new one may be found. The name is a path inside the data folder; its folder must exist.
pub fn save(disk: &dyn Disk, name: &str, bytes: &[u8]) -> io::Result<()> {
    prepare(disk, name, bytes)?;
    replace_all(disk, std::iter::once(name))
}

/// The first half of [`save`]: writes the new form to a temporary file beside the old one, which readers still find.
pub(crate) fn prepare(disk: &dyn Disk, name: &str, bytes: &[u8]) -> io::Result<()> {
    if bytes.len() > META_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let temporary = temporary(name);
    remove_if_there(disk, &temporary)?;
    let file = disk.create(&temporary)?;
    file.write_at(&encode(name, bytes), 0)?;
    file.sync()
}

/// Frees the space that a failed [`prepare`] has taken for a record.
pub(crate) fn discard_prepared(disk: &dyn Disk, name: &str) {
    let _garbage_until_the_next_save = remove_if_there(disk, &temporary(name));
}

/// The second half of [`save`], for several records, with one sync for each folder. After an error either form may be found.
pub(crate) fn replace_all<'a>(
    disk: &dyn Disk,
    names: impl Iterator<Item = &'a str> + Clone,
) -> io::Result<()> {
    for name in names.clone() {
        disk.rename(&temporary(name), name)?;
    }
    let folders: BTreeSet<&str> = names.map(folder).collect();
    folders.into_iter().try_for_each(|folder| disk.sync_dir(folder))
}

fn temporary(name: &str) -> String {
    format!("{name}.tmp")
}

/// Reads the record of this name; `None` if it was never saved. The folder is synced before the record is returned,
/// because callers rely on it: a process that died while it saved may have left a name that no sync has covered.
pub fn load(disk: &dyn Disk, name: &str) -> Result<Option<Bytes>, MetaError> {
    let record = read(disk, name)?;
    if record.is_some() {
        disk.sync_dir(folder(name))?;
    }
    Ok(record)
}

/// Reads the record of this name as it is visible now, durable or not. Use it only for inspection: a power loss may still undo the result.
pub fn read(disk: &dyn Disk, name: &str) -> Result<Option<Bytes>, MetaError> {
    let file = match disk.open(name) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let bytes = match read_all(&*file, META_BYTES + HEADER_BYTES) {
        Err(error) if error.kind() == io::ErrorKind::FileTooLarge => return Err(MetaError::Damaged),
        other => other?,
    };
    decode(name, bytes).map(Some).ok_or(MetaError::Damaged)
}

fn folder(name: &str) -> &str {
    name.rfind('/').map_or("", |at| &name[..at])
}

fn encode(name: &str, record: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + record.len());
    bytes.extend_from_slice(&[VERSION, 0, 0, 0, 0, 0, 0, 0]);
    bytes.extend_from_slice(&(record.len() as u64).to_le_bytes());
    bytes.extend_from_slice(record);
    let sum = sum(name, &bytes);
    bytes[4..8].copy_from_slice(&sum.to_le_bytes());
    bytes
}

fn decode(name: &str, bytes: Vec<u8>) -> Option<Bytes> {
    let header: &[u8; HEADER_BYTES] = bytes.first_chunk()?;
    let length = u64::from_le_bytes(*header.last_chunk()?);
    let found = u32::from_le_bytes(*header[4..].first_chunk()?);
    let fits = length == (bytes.len() - HEADER_BYTES) as u64;
    if header[..4] != [VERSION, 0, 0, 0] || !fits || found != sum(name, &bytes) {
        return None;
    }
    Some(Bytes::from(bytes).slice(HEADER_BYTES..))
}

/// The checksum covers the name, the version and everything after the checksum.
fn sum(name: &str, bytes: &[u8]) -> u32 {
    let owner = u64::from(crc32c::crc32c(name.as_bytes()));
    checksum::bound(owner, u64::from(bytes[0]), &bytes[8..])
}
