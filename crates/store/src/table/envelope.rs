//! The envelope of every block and section of a table. It has the kind of compression, the lengths, and a checksum that
//! includes the table and the place in it. The decompressed length is used only if the checksum is right and the length
//! is below a limit. Each envelope has its own kind, so a table may mix them.

use super::compress::{Compressor, PLAIN, decompress};
use crate::checksum;
use bytes::Bytes;

/// Bytes before the payload: kind, 3 zeros, payload length, raw length, checksum.
pub(super) const HEADER_BYTES: usize = 16;

/// Appends `raw` in an envelope, compressed if there is a compressor. `offset` is the place of the envelope in the
/// file.
pub(super) fn seal(
    owner: u64,
    offset: u64,
    raw: &[u8],
    compressor: Option<&mut Compressor>,
    out: &mut Vec<u8>,
) {
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let kind = match compressor {
        Some(compressor) => compressor.append(raw, out),
        None => {
            out.extend_from_slice(raw);
            PLAIN
        }
    };
    let envelope = &mut out[start..];
    let payload = (envelope.len() - HEADER_BYTES) as u32;
    envelope[0] = kind;
    envelope[4..8].copy_from_slice(&payload.to_le_bytes());
    envelope[8..12].copy_from_slice(&(raw.len() as u32).to_le_bytes());
    let sum = sum(owner, offset, envelope);
    envelope[12..16].copy_from_slice(&sum.to_le_bytes());
}

/// The contents of an envelope whose checksum is right.
pub(super) struct Contents<'a> {
    pub(super) kind: u8,
    pub(super) payload: &'a [u8],
    /// The length of the payload after decompression.
    pub(super) raw_bytes: usize,
}

/// Verifies the envelope at `offset`; `None` if it is damaged or its raw bytes are more than `cap`.
#[inline]
pub(super) fn verify(owner: u64, offset: u64, envelope: &[u8], cap: usize) -> Option<Contents<'_>> {
    let (header, payload) = envelope.split_first_chunk::<HEADER_BYTES>()?;
    let field = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
    let (kind, raw_bytes) = (header[0], field(8) as usize);
    let fits = field(4) as usize == payload.len()
        && raw_bytes <= cap
        && (kind != PLAIN || raw_bytes == payload.len());
    (fits && field(12) == sum(owner, offset, envelope)).then_some(Contents { kind, payload, raw_bytes })
}

/// The raw bytes of the envelope at `offset`; `None` if it is damaged or they are more than `cap`.
pub(super) fn open(owner: u64, offset: u64, envelope: &[u8], cap: usize) -> Option<Bytes> {
    let Contents { kind, payload, raw_bytes } = verify(owner, offset, envelope, cap)?;
    match kind {
        PLAIN => Some(Bytes::copy_from_slice(payload)),
        kind => decompress(kind, payload, raw_bytes).map(Bytes::from),
    }
}

/// The checksum covers everything except itself.
fn sum(owner: u64, offset: u64, envelope: &[u8]) -> u32 {
    crc32c::crc32c_append(checksum::bound(owner, offset, &envelope[..12]), &envelope[HEADER_BYTES..])
}
