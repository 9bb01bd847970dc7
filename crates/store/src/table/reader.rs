//! Opens a table that the manifest lists. Reads header, footer, properties, index and filter, but no data blocks.
//! Damage makes the table unusable, or only its filter, but never the whole folder.

use super::{
    Broken, FOOTER_BYTES, HEADER_BYTES, Properties, Table, TableBody, TableInfo, VERSION, bloom::Bloom,
    compress, envelope, expiry_index::ExpiryIndex, hash_index::HashIndex, index::Index,
    key_blocks::KeyBlocks, owner, path,
};
use crate::{
    checksum,
    disk::{Disk, DiskFile, read_exact_at},
    error::OpenError,
    limits::INDEX_BYTES,
};
use bytes::Bytes;
use clockwise_core::base::varint::{Malformed, Reader};
use rustix::io::Errno;
use std::io;

/// Where the sections are: offset and length of each, in bytes.
pub(super) struct Footer {
    pub(super) index: (u64, u64),
    pub(super) filter: (u64, u64),
    pub(super) properties: (u64, u64),
    /// The length of the hash index's directory, which ends where the properties begin; 0 if there is none.
    pub(super) directory_bytes: u32,
}

/// The last bytes of a table, before its version.
const MAGIC: [u8; 7] = *b"CWTABLE";

/// The first bytes of a table: version, magic, checksum, [`owner`]. This part is the same in every version.
pub(super) fn header(owner: u64, version: u8) -> [u8; HEADER_BYTES as usize] {
    let mut header = [0; HEADER_BYTES as usize];
    header[..4].copy_from_slice(&[version, b'C', b'W', b'T']);
    header[8..].copy_from_slice(&owner.to_le_bytes());
    let sum = checksum::bound(owner, 0, &header[..4]);
    header[4..8].copy_from_slice(&sum.to_le_bytes());
    header
}

impl Footer {
    /// Appends the footer. `offset` is its place in the file.
    pub(super) fn encode(&self, owner: u64, offset: u64, out: &mut Vec<u8>) {
        let start = out.len();
        for (at, length) in [self.index, self.filter, self.properties] {
            out.extend_from_slice(&at.to_le_bytes());
            out.extend_from_slice(&length.to_le_bytes());
        }
        out.extend_from_slice(&self.directory_bytes.to_le_bytes());
        let sum = checksum::bound(owner, offset, &out[start..]);
        out.extend_from_slice(&sum.to_le_bytes());
        out.extend_from_slice(&MAGIC);
        out.push(VERSION);
        assert_eq!(out.len() - start, FOOTER_BYTES);
    }

    fn decode(owner: u64, offset: u64, bytes: &[u8; FOOTER_BYTES]) -> Option<Footer> {
        let sum = u32::from_le_bytes(*bytes[52..].first_chunk()?);
        if bytes[56..63] != MAGIC
            || bytes[63] != VERSION
            || sum != checksum::bound(owner, offset, &bytes[..52])
        {
            return None;
        }
        let field = |at: usize| bytes[at..].first_chunk().map(|field| u64::from_le_bytes(*field));
        let place = |at: usize| Some((field(at)?, field(at + 8)?));
        Some(Footer {
            index: place(0)?,
            filter: place(16)?,
            properties: place(32)?,
            directory_bytes: u32::from_le_bytes(*bytes[48..].first_chunk()?),
        })
    }
}

/// Opens the table that `listed` describes. If the table is missing or damaged, or if the disk cannot read a necessary
/// part of it, the result is a broken table: one bad place on a disk must not keep a folder closed. Other errors of the
/// disk (no permission, too many open files) say nothing about the table, so they are returned. An unsupported format
/// version and a compression that this build leaves out are errors too.
pub fn open(disk: &dyn Disk, cell: u16, listed: TableInfo) -> Result<Table, OpenError> {
    let (path, owner) = (path(cell, listed.number), owner(cell, listed.number));
    let body = match read_body(disk, &path, owner, &listed) {
        Ok(body) => body.ok_or(Broken::Damaged),
        Err(OpenError::Io(error)) => Err(match error.kind() {
            io::ErrorKind::NotFound => Broken::Missing,
            io::ErrorKind::UnexpectedEof => Broken::Damaged,
            _ if is_media_error(&error) => Broken::Unreadable,
            _ => return Err(error.into()),
        }),
        Err(error) => return Err(error),
    };
    Ok(Table { owner, path, info: listed, body, markers: Default::default() })
}

/// Whether an error means that data on the disk cannot be read. File systems return these errors if a sector is bad or
/// their own checksum is wrong.
pub(crate) fn is_media_error(error: &io::Error) -> bool {
    const OF_THE_MEDIUM: &[Errno] = &[
        Errno::IO,
        Errno::ILSEQ,
        Errno::BADMSG,
        #[cfg(target_os = "linux")]
        Errno::NODATA,
        #[cfg(target_os = "linux")]
        Errno::REMOTEIO,
        #[cfg(target_os = "linux")]
        Errno::UCLEAN,
    ];
    Errno::from_io_error(error).is_some_and(|errno| OF_THE_MEDIUM.contains(&errno))
}

/// Reads the parts that stay in memory; `None` if the table cannot be used.
fn read_body(
    disk: &dyn Disk,
    path: &str,
    owner: u64,
    listed: &TableInfo,
) -> Result<Option<TableBody>, OpenError> {
    let file = disk.open(path)?;
    let length = file.len()?;
    if length != listed.file_bytes || length < HEADER_BYTES + FOOTER_BYTES as u64 {
        return Ok(None);
    }
    let mut found = [0; HEADER_BYTES as usize];
    let mut footer = [0; FOOTER_BYTES];
    let footer_at = length - FOOTER_BYTES as u64;
    read_exact_at(&*file, &mut found, 0)?;
    let version = found[0];
    if found != header(owner, version) {
        return Ok(None);
    }
    if version != VERSION {
        return Err(OpenError::Unsupported { path: path.to_owned(), version });
    }
    read_exact_at(&*file, &mut footer, footer_at)?;
    let Some(footer) = Footer::decode(owner, footer_at, &footer) else { return Ok(None) };
    let section = |place| read_section(&*file, owner, place, footer_at);
    let Some(properties) = section(footer.properties)? else { return Ok(None) };
    let Ok((info, properties)) = Properties::decode(properties) else { return Ok(None) };
    if info != *listed {
        return Ok(None);
    }
    if !compress::can_read(properties.kinds) {
        return Err(OpenError::Options("a table needs zstd, which this build leaves out"));
    }
    let Some(index) = section(footer.index)? else { return Ok(None) };
    let Ok(index) = Index::decode(&index, footer.index.0) else { return Ok(None) };
    let filter = section(footer.filter)?.and_then(Bloom::parse);
    let hash_index = match u64::from(footer.directory_bytes) {
        0 => None,
        bytes => section((footer.properties.0.saturating_sub(bytes), bytes))?
            .and_then(|raw| HashIndex::decode(raw).ok()),
    };
    let properties_end = footer.properties.0 + footer.properties.1;
    let directories = match footer_at - properties_end {
        0 => Ok(Default::default()),
        bytes => section((properties_end, bytes))?.ok_or(Malformed).and_then(decode_directories),
    };
    let needs_indexes = directories.is_err().into();
    let (expiry_index, key_blocks) = directories.unwrap_or_default();
    Ok(Some(TableBody {
        read_ahead: Default::default(),
        file,
        index,
        filter,
        hash_index,
        expiry_index,
        key_blocks,
        needs_indexes,
        properties,
    }))
}

/// The first byte of the section behind the properties, if the directory of the key blocks precedes that of the expiry index.
const WITH_KEY_BLOCKS: u8 = 2;

pub(super) fn encode_directories(expiry_index: &ExpiryIndex, key_blocks: &KeyBlocks) -> Vec<u8> {
    let mut out = Vec::new();
    if !key_blocks.is_empty() {
        out.push(WITH_KEY_BLOCKS);
        key_blocks.encode(&mut out);
    }
    out.extend(expiry_index.encode());
    out
}

fn decode_directories(section: Bytes) -> Result<(Option<ExpiryIndex>, KeyBlocks), Malformed> {
    if section.first() != Some(&WITH_KEY_BLOCKS) {
        return Ok((Some(ExpiryIndex::decode(section)?), KeyBlocks::default()));
    }
    let mut reader = Reader::new(section.slice(1..));
    let key_blocks = KeyBlocks::decode(&mut reader)?;
    Ok((Some(ExpiryIndex::decode(reader.take(reader.remaining())?)?), key_blocks))
}

/// A section's raw bytes; `None` if it is damaged.
fn read_section(
    file: &dyn DiskFile,
    owner: u64,
    (offset, length): (u64, u64),
    end: u64,
) -> io::Result<Option<Bytes>> {
    if length > INDEX_BYTES as u64 || offset.checked_add(length).is_none_or(|section| section > end) {
        return Ok(None);
    }
    let mut bytes = vec![0; length as usize];
    read_exact_at(file, &mut bytes, offset)?;
    Ok(envelope::open(owner, offset, &bytes, INDEX_BYTES))
}
