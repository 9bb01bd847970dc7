//! Records that the log stores as deltas against other records (rule R81).
//!
//! A base must be in the active memtable of the cell. So the log has the base too, and the first change after a flush is logged whole.

use crate::table::KeyRef;
use bytes::Bytes;
use clockwise_core::{
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::RECORD_BYTES,
    records::{delta, slot::Slot, storage::Similarity},
};

/// The deltas for the mutations of one `apply`.
#[derive(Default)]
pub(crate) struct DeltaEncoder {
    similar: Vec<Similarity>,
    /// How many bytes all deltas have kept out of the log.
    pub(crate) saved_bytes: u64,
}

impl DeltaEncoder {
    pub(crate) fn note(&mut self, similarity: Similarity) {
        self.similar.push(similarity);
    }

    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.similar.is_empty()
    }

    /// Ends an `apply`.
    pub(crate) fn clear(&mut self) {
        self.similar.clear();
    }

    /// Replaces `pieces` by those of one mutation's record, and returns whether they are worth logging. `base_of` finds records as
    /// they are before all mutations.
    #[inline(never)]
    pub(crate) fn encode<'a>(
        &mut self,
        mutation: usize,
        record: &[u8],
        base_of: impl Fn(KeyRef<'_>) -> Option<&'a [u8]>,
        pieces: &mut Vec<u8>,
    ) -> bool {
        let first = self.similar.partition_point(|it| it.mutation < mutation);
        let parts = self.similar[first..].iter().take_while(|it| it.mutation == mutation);
        let (mut difference, mut done) = (Vec::new(), 0);
        pieces.clear();
        for Similarity { part, slot, key, from, .. } in parts {
            let base = base_of(KeyRef { slot: *slot, key }).and_then(|base| base.get(*from..));
            if base.is_some_and(|base| delta::encode(base, &record[part.clone()], &mut difference)) {
                pieces.reserve(part.start - done + key.len() + difference.len() + 16);
                put_bytes(pieces, &record[done..part.start]);
                pieces.extend_from_slice(&slot.number().to_le_bytes());
                put_bytes(pieces, key);
                put_u64(pieces, *from as u64);
                pieces.append(&mut difference);
                done = part.end;
            }
        }
        let is_shorter = pieces.len() + size_of::<u32>() < done;
        if is_shorter {
            put_bytes(pieces, &record[done..]);
            self.saved_bytes += (record.len() - pieces.len()) as u64;
        }
        is_shorter
    }
}

/// The record that pieces stand for. Fails if a base is missing, or is not the one that the encoder had.
pub(crate) fn decode(
    pieces: Bytes,
    mut base_of: impl FnMut(KeyRef<'_>) -> Option<Bytes>,
) -> Result<Bytes, Malformed> {
    let mut reader = Reader::new(pieces);
    let mut record = reader.bytes()?.to_vec();
    while reader.remaining() > 0 {
        let slot = Slot::stored(u16::from_le_bytes(reader.array()?)).ok_or(Malformed)?;
        let base = base_of(KeyRef { slot, key: &reader.bytes()? }).ok_or(Malformed)?;
        let base = base.get(reader.u32()? as usize..).ok_or(Malformed)?;
        delta::decode(base, &mut reader, RECORD_BYTES, &mut record)?;
        record.extend_from_slice(&reader.bytes()?);
    }
    if record.len() <= RECORD_BYTES { Ok(record.into()) } else { Err(Malformed) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_keep_their_bytes() {
        let (base, slot) = (Vec::from_iter(0..100), Slot::new(5).unwrap());
        let (record, mut encoder, mut difference) =
            ([b"ab", &base[3..], b"c"].concat(), DeltaEncoder::default(), Vec::new());
        for mutation in [0, 1, 3] {
            encoder.note(Similarity { mutation, part: 2..99, slot, key: "k".into(), from: 3 });
        }
        assert!(delta::encode(&base[3..], &base[3..], &mut difference));
        let pieces = [&b"\x02ab\x05\x00\x01k\x03"[..], &difference, b"\x01c"].concat();
        let mut buffer = Vec::new();
        for (mutation, is_noted) in [true, true, false, true, false].into_iter().enumerate() {
            let is_shorter = encoder.encode(mutation, &record, |_| Some(&base), &mut buffer);
            assert_eq!(is_shorter.then_some(&buffer), is_noted.then_some(&pieces), "mutation {mutation}");
        }
        assert_eq!(decode(pieces.into(), |_| Some(base.clone().into())), Ok(record.into()));
    }
}
