//! The envelope of a change that is one piece of a larger transaction or command, and of its result: `25 · notes · contents`.

use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::base::varint::{Reader, put_u64};

/// No change and no result has this code.
const PIECE_CODE: u8 = 25;

/// The result of a piece whose notes do not hold. It comes without an envelope.
pub(crate) const OVERTAKEN: &str = "TRYAGAIN this is too large to be atomic, and a key has been written by another client or has expired \
    between two pieces; nothing was applied";

/// The state of a key after a piece.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyNote {
    /// The [hash](clockwise_core::changes::pages::name_hash) of the stored key.
    pub(crate) hash: u64,
    /// 0: the key does not exist.
    pub(crate) digest: u128,
    /// 0: the key does not expire.
    pub(crate) expires_ms: u64,
    /// In a change: the value must be the same. Otherwise only the expiry is checked.
    pub(crate) is_read: bool,
    /// In a result: the piece has written the key.
    pub(crate) is_written: bool,
}

/// The hash of a note which says that further notes did not fit into the envelope.
pub(crate) const TRUNCATED: u64 = u64::MAX;

/// An upper limit for the bytes that an envelope with so many notes adds.
pub(crate) fn envelope_bytes(notes: usize) -> usize {
    11 + 35 * notes
}

pub(crate) fn wrap(notes: &[KeyNote], contents: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(envelope_bytes(notes.len()) + contents.len());
    out.push(PIECE_CODE);
    put_u64(&mut out, notes.len() as u64);
    for note in notes {
        out.push(u8::from(note.is_read) | u8::from(note.is_written) << 1);
        out.extend_from_slice(&note.hash.to_le_bytes());
        out.extend_from_slice(&note.digest.to_le_bytes());
        put_u64(&mut out, note.expires_ms);
    }
    out.extend_from_slice(contents);
    out.into()
}

/// The notes and the contents. `None`: the bytes have no envelope, or a malformed one.
pub(crate) fn open(bytes: &Bytes) -> Option<(Vec<KeyNote>, Bytes)> {
    let mut input = Reader::new(bytes.clone());
    input.u8().ok().filter(|code| *code == PIECE_CODE)?;
    let count = input.u64().ok()?;
    let note = |_| {
        let flags = input.u8().ok()?;
        Some(KeyNote {
            hash: u64::from_le_bytes(input.array().ok()?),
            digest: u128::from_le_bytes(input.array().ok()?),
            expires_ms: input.u64().ok()?,
            is_read: flags & 1 != 0,
            is_written: flags & 2 != 0,
        })
    };
    let notes = (0..count).map(note).collect::<Option<_>>()?;
    let contents = bytes.slice(bytes.len() - input.remaining()..);
    (*contents.first()? != PIECE_CODE && super::numbered::Attempt::open(&contents).is_none())
        .then_some((notes, contents))
}

/// An encoded change or result without the envelope of a piece, a numbered write or a read, if it has one.
pub fn without_envelope(bytes: &Bytes) -> Bytes {
    if let Some((_, change)) = super::numbered::Attempt::open(bytes) {
        return change;
    }
    if let Some((_, result)) = super::preview::references(bytes) {
        return result;
    }
    if bytes.first() == Some(&clockwise_core::changes::change::READ_ONLY) {
        return bytes.slice(1..);
    }
    open(bytes).map_or_else(|| bytes.clone(), |(_, contents)| contents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_keeps_its_bytes_and_does_not_nest() {
        let note = KeyNote { hash: 2, digest: 3, expires_ms: 4, is_read: true, is_written: false };
        let bytes = wrap(&[note], &[11]);
        assert_eq!(bytes, [&[25, 1, 1, 2][..], &[0; 7], &[3], &[0; 15], &[4, 11]].concat());
        assert_eq!(open(&bytes), Some((alloc::vec![note], Bytes::from_static(&[11]))));
        assert!((0..bytes.len()).all(|length| open(&bytes.slice(..length)).is_none()));
        assert_eq!(open(&wrap(&[], &bytes)), None);
    }
}
