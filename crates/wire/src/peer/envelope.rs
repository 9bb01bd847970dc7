//! The envelope around each handshake step and each frame: length, version, kind, content, checksum.
//!
//! It has the same form in all versions of the protocol, so that servers can recognise other versions.

use crate::error::{Text, WireError};
use alloc::{format, vec::Vec};
use bytes::{Buf, Bytes, BytesMut};

/// The version of the protocol between servers. Servers link only if theirs is the same, so it rises with every change of a message.
pub const PEER_VERSION: u8 = 3;

/// A message is longer than the limit of a frame; nothing was appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooLarge;

/// Bytes of the length field.
pub(super) const LENGTH_BYTES: usize = 4;
/// Bytes of version and kind.
const HEAD_BYTES: usize = 2;
/// Bytes of the checksum.
const CHECKSUM_BYTES: usize = 4;

/// Appends the part before the content. Returns where the frame starts.
pub(super) fn open(out: &mut Vec<u8>, kind: u8) -> usize {
    open_as(PEER_VERSION, out, kind)
}

/// The same for a server of another version.
#[inline]
pub(super) fn open_as(version: u8, out: &mut Vec<u8>, kind: u8) -> usize {
    let start = out.len();
    out.extend_from_slice(&[0, 0, 0, 0, version, kind]);
    start
}

/// The version in the envelope at the front of `buf`, if it has arrived and the length is possible.
pub(super) fn version(buf: &[u8], limit_bytes: usize) -> Option<u8> {
    let (length, rest) = buf.split_first_chunk::<LENGTH_BYTES>()?;
    rest.first().copied().filter(|_| u32::from_le_bytes(*length) as usize <= limit_bytes)
}

/// Appends the checksum and sets the length. A frame over the limit is removed again.
pub(super) fn close(out: &mut Vec<u8>, start: usize, limit_bytes: usize) -> Result<(), TooLarge> {
    let length = out.len() - start - LENGTH_BYTES + CHECKSUM_BYTES;
    if length > limit_bytes {
        out.truncate(start);
        return Err(TooLarge);
    }
    out[start..start + LENGTH_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
    let checksum = crc32c::crc32c(&out[start..]);
    out.extend_from_slice(&checksum.to_le_bytes());
    Ok(())
}

/// Removes the next complete envelope from the front of `buf` and returns kind and content; `None` if more bytes are
/// needed. `screen` checks the part of the content that has arrived, so that a frame of another cluster is refused
/// before the rest of it is read.
pub(super) fn take(
    buf: &mut BytesMut,
    limit_bytes: usize,
    screen: impl FnOnce(&[u8]) -> Result<(), WireError>,
) -> Result<Option<(u8, Bytes)>, WireError> {
    let Some((length, rest)) = buf.split_first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    let length = u32::from_le_bytes(*length) as usize;
    if !(HEAD_BYTES + CHECKSUM_BYTES..=limit_bytes).contains(&length) {
        return Err(bad_length(length, limit_bytes));
    }
    if let Some(&version) = rest.first()
        && version != PEER_VERSION
    {
        return Err(bad_version(version));
    }
    let content = length - CHECKSUM_BYTES;
    screen(&rest[HEAD_BYTES.min(rest.len())..content.min(rest.len())])?;
    if rest.len() < length {
        return Ok(None);
    }
    let (kind, end) = (rest[1], LENGTH_BYTES + content);
    let checksum = crc32c::crc32c(&buf[..end]).to_le_bytes();
    if buf[end..end + CHECKSUM_BYTES] != checksum {
        return Err(WireError::close("peer frame has a bad checksum"));
    }
    let mut whole = buf.split_to(end + CHECKSUM_BYTES).freeze();
    whole.truncate(end);
    whole.advance(LENGTH_BYTES + HEAD_BYTES);
    Ok(Some((kind, whole)))
}

#[cold]
fn bad_length(length: usize, limit_bytes: usize) -> WireError {
    WireError::Close(Text::Owned(format!(
        "peer frame announces {length} bytes (6 to {limit_bytes} are allowed)"
    )))
}

#[cold]
fn bad_version(version: u8) -> WireError {
    let text = format!("peer speaks protocol version {version}, this server speaks {PEER_VERSION}");
    WireError::Close(Text::Owned(text))
}

/// The content does not have the form of its kind.
#[cold]
pub(super) fn malformed(kind: u8) -> WireError {
    WireError::Close(Text::Owned(format!("peer frame of kind {kind} is malformed")))
}
