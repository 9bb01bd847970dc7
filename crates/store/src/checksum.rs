//! CRC-32C over bytes and their location. So bytes from another file, another offset or an earlier use of the file never have a
//! valid checksum.

/// The checksum of `bytes` at offset `place` in the file that `owner` identifies (a segment, a table, a meta record).
pub(crate) fn bound(owner: u64, place: u64, bytes: &[u8]) -> u32 {
    let mut prefix = [0; 16];
    prefix[..8].copy_from_slice(&owner.to_le_bytes());
    prefix[8..].copy_from_slice(&place.to_le_bytes());
    crc32c::crc32c_append(crc32c::crc32c(&prefix), bytes)
}
