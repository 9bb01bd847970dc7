//! Records that the log stores as deltas against other records (rule R81).
//!
//! A base must be in the active memtable of the cell. So the log has the base too, and the first change after a flush is logged whole.

use crate::table::KeyRef;
use bytes::Bytes;
use clockwise_core::{
    delta,
    limits::RECORD_BYTES,
    slot::Slot,
    storage::{Mutation, Similarity},
    varint::{Malformed, Reader, put_bytes, put_u64},
};

/// The deltas for the mutations of one `apply`.
#[derive(Default)]
pub(crate) struct DeltaEncoder {
    similar: Vec<Similarity>,
    /// How many bytes all deltas have kept out of the log.
    pub(crate) saved_bytes: u64,
}

/// The position of each mutation that is logged as pieces, with these pieces.
pub(crate) type EncodedPuts = Vec<(usize, Vec<u8>)>;

impl DeltaEncoder {
    pub(crate) fn note(&mut self, similarity: Similarity) {
        self.similar.push(similarity);
    }

    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.similar.is_empty()
    }

    /// Uses up what was noted. `base_of` finds records as they are before the mutations.
    #[inline(never)]
    pub(crate) fn encode<'a>(
        &mut self,
        mutations: &[Mutation<'_>],
        base_of: impl Fn(KeyRef<'_>) -> Option<&'a [u8]>,
    ) -> EncodedPuts {
        let mut encoded = EncodedPuts::new();
        for parts in self.similar.chunk_by(|a, b| a.mutation == b.mutation) {
            let Mutation::Put { record, .. } = mutations[parts[0].mutation] else { continue };
            let (mut pieces, mut difference, mut done) = (Vec::new(), Vec::new(), 0);
            for Similarity { part, slot, key, from, .. } in parts {
                let base = base_of(KeyRef { slot: *slot, key }).and_then(|base| base.get(*from..));
                if base.is_some_and(|base| delta::encode(base, &record[part.clone()], &mut difference)) {
                    pieces.reserve(part.start - done + key.len() + difference.len() + 16);
                    put_bytes(&mut pieces, &record[done..part.start]);
                    pieces.extend_from_slice(&slot.number().to_le_bytes());
                    put_bytes(&mut pieces, key);
                    put_u64(&mut pieces, *from as u64);
                    pieces.append(&mut difference);
                    done = part.end;
                }
            }
            if pieces.len() + size_of::<u32>() < done {
                put_bytes(&mut pieces, &record[done..]);
                self.saved_bytes += (record.len() - pieces.len()) as u64;
                encoded.push((parts[0].mutation, pieces));
            }
        }
        self.similar.clear();
        encoded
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
        encoder.note(Similarity { mutation: 0, part: 2..99, slot, key: "k".into(), from: 3 });
        let encoded = encoder
            .encode(&[Mutation::Put { key: b"n", record: &record, live: 0, sums: &[] }], |_| Some(&base));
        assert!(delta::encode(&base[3..], &base[3..], &mut difference));
        let pieces = [&b"\x02ab\x05\x00\x01k\x03"[..], &difference, b"\x01c"].concat();
        assert_eq!(encoded, [(0, pieces.clone())]);
        assert_eq!(decode(pieces.into(), |_| Some(base.clone().into())), Ok(record.into()));
    }
}
