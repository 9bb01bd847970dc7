//! The stored form of a held batch, beside the hints of its slot.
//!
//! A small batch is one entry. A large one may exceed a record, and is cut into parts that one change of storage writes together.

use super::table::{StoredName, stored_name};
use crate::{
    base::ids::Lsn,
    base::varint::{Malformed, Reader},
    local::replica::Context,
    protocol::message::Batch,
    records::slot::Slot,
    records::storage::{Mutation, Similarity},
};
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;
use core::ops::Range;

/// First byte of a whole batch. Hints and the proposals of earlier releases begin with other ones.
const WHOLE: u8 = 3;
/// First byte of a part. The number of parts follows, as 32 bits in big-endian order.
const PART: u8 = 4;
const PART_HEAD_BYTES: usize = 5;
/// A part has this many bytes for each key that a small batch may have.
const PART_BYTES_PER_KEY: usize = 1_024;

/// The storage key of a part: a [`StoredName`], then the part's number.
type PartName = [u8; 21];

/// Where a batch is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredBatch {
    /// Made from the batch's first key, which no other batch holds. For a whole batch in a chain it also has the number.
    pub(crate) name: StoredName,
    /// 0 for a whole batch.
    parts: u32,
}

/// A batch that was just stored, or read.
pub(crate) struct Placed {
    pub(crate) stored: StoredBatch,
    pub(crate) lsn: Lsn,
    /// For each write, where its long value is in the record. May be empty.
    pub(crate) value_offsets: Vec<u32>,
}

impl StoredBatch {
    fn of(slot: Slot, batch: &Batch, parts: u32, cx: &Context<'_>) -> StoredBatch {
        let number = if batch.predecessor.is_some() && parts == 0 { batch.origin.dot.counter } else { 0 };
        let hash = cx.layout.spec().digest_key.name(&batch.writes[0].key);
        StoredBatch { name: stored_name(slot, hash ^ u128::from(number)), parts }
    }

    pub(crate) fn is_large(self) -> bool {
        self.parts > 0
    }

    /// Like the name of a proposal, it hashes to another slot than the keys of hints do.
    fn part_name(self, slot: Slot, number: u32) -> PartName {
        let mut name = PartName::default();
        name[1..17].copy_from_slice(&self.name[1..]);
        name[17..].copy_from_slice(&number.to_be_bytes());
        while Slot::of(&name) == slot && name[0] < u8::MAX {
            name[0] += 1;
        }
        name
    }

    /// Stores a batch, in place of an earlier proposal of the same origin.
    pub(crate) fn put(slot: Slot, batch: &Batch, old: Option<StoredBatch>, cx: &mut Context<'_>) -> Placed {
        let small_keys = cx.config.capacity.small_batch_keys;
        if old.map_or_else(|| batch.is_large(small_keys), StoredBatch::is_large) {
            return StoredBatch::put_parts(slot, batch, old.map_or(0, |it| it.parts), cx);
        }
        let mut whole = Vec::with_capacity(batch.bytes() + 96 * batch.key_count());
        whole.push(WHOLE);
        batch.encode_head(&mut whole);
        let mut value_offsets = Vec::new();
        for (at, write) in batch.writes.iter().enumerate() {
            let start = whole.len();
            write.encode(&mut whole);
            if let Some(part) = write.long_part(start..whole.len()) {
                value_offsets.resize(batch.writes.len(), 0);
                value_offsets[at] = part.start as u32;
                cx.store.note_similar(Similarity {
                    mutation: 0,
                    part,
                    slot,
                    key: write.key.clone(),
                    from: 0,
                });
            }
        }
        let new = old.unwrap_or_else(|| StoredBatch::of(slot, batch, 0, cx));
        let put = Mutation::Put { key: &new.name, record: &whole, live: old.is_none().into(), sums: &[] };
        Placed { stored: new, lsn: cx.store.apply(slot.hints(), &[put]), value_offsets }
    }

    fn put_parts(slot: Slot, batch: &Batch, old_parts: u32, cx: &mut Context<'_>) -> Placed {
        let part_bytes = cx.config.capacity.small_batch_keys * PART_BYTES_PER_KEY;
        let mut writer = PartWriter { part_bytes, ..PartWriter::default() };
        writer.append(|out| batch.encode_head(out));
        for write in &batch.writes {
            let encoded = writer.append(|out| write.encode(out));
            let Some(Range { start, end }) = write.long_part(encoded) else { continue };
            for mutation in start / part_bytes..end.div_ceil(part_bytes) {
                let offset = mutation * part_bytes;
                let part = PART_HEAD_BYTES + start.saturating_sub(offset)
                    ..PART_HEAD_BYTES + part_bytes.min(end - offset);
                let (key, from) = (write.key.clone(), offset.saturating_sub(start));
                cx.store.note_similar(Similarity { mutation, part, slot, key, from });
            }
        }
        let parts = writer.finish();
        let new = StoredBatch::of(slot, batch, parts.len() as u32, cx);
        let names: Vec<_> = (0..new.parts.max(old_parts)).map(|number| new.part_name(slot, number)).collect();
        let mutations = names.iter().enumerate().map(|(at, key)| match parts.get(at) {
            Some(record) => Mutation::Put { key, record, live: (at >= old_parts as usize).into(), sums: &[] },
            None => Mutation::Forget { key, live: -1, sums: &[] },
        });
        Placed {
            stored: new,
            lsn: cx.store.apply(slot.hints(), &mutations.collect::<Vec<_>>()),
            value_offsets: Vec::new(),
        }
    }

    /// A batch that a crash brings back is settled again, so the removal needs no sync. Values that no record has are erased from the log.
    pub(crate) fn remove(self, slot: Slot, is_entered: bool, cx: &mut Context<'_>) {
        let names: Vec<_> = (0..self.parts).map(|number| self.part_name(slot, number)).collect();
        let forget = |key| Mutation::Forget { key, live: -1, sums: &[] };
        let parts: Vec<_> = names.iter().map(|name| forget(&name[..])).collect();
        let whole = [forget(&self.name[..])];
        let mutations = if self.is_large() { &parts[..] } else { &whole };
        if is_entered {
            cx.store.apply_decided(slot.hints(), mutations);
        } else {
            cx.store.apply(slot.hints(), mutations);
        }
    }

    /// Reads an entry of a slot for hints, after a restart. `None`: the entry completes no batch.
    pub(crate) fn read(
        slot: Slot,
        (name, record): &(Bytes, Bytes),
        cx: &mut Context<'_>,
    ) -> Result<Option<(StoredBatch, Batch)>, Malformed> {
        let complete = match record.first() {
            Some(&super::released::FORMAT) => {
                let stored = StoredBatch { name: name[..].try_into().or(Err(Malformed))?, parts: 0 };
                return Ok(Some((stored, super::released::read(record, cx)?)));
            }
            Some(&WHOLE) => Some((0, record.slice(1..))),
            Some(&PART) => cx.replica.acceptor.parts.add(name, record)?,
            _ => None,
        };
        let Some((parts, encoded)) = complete else { return Ok(None) };
        let batch = Batch::decode(&mut Reader::new(encoded))?;
        let mut stored = StoredBatch::of(slot, &batch, parts, cx);
        // A batch that is proposed again loses its predecessor, but keeps its name.
        stored.name = name[..].try_into().unwrap_or(stored.name);
        Ok(Some((stored, batch)))
    }
}

/// Cuts a batch into parts while it is encoded. A copy of the whole batch would hold up the shard with page faults.
#[derive(Default)]
struct PartWriter {
    /// The length of a full part, without its head.
    part_bytes: usize,
    parts: Vec<Vec<u8>>,
    written: usize,
    scratch: Vec<u8>,
}

impl PartWriter {
    /// Returns where the new bytes are in the encoded batch.
    fn append(&mut self, encode: impl FnOnce(&mut Vec<u8>)) -> Range<usize> {
        self.scratch.clear();
        encode(&mut self.scratch);
        let (start, mut rest) = (self.written, &self.scratch[..]);
        while !rest.is_empty() {
            let (number, used) = (self.written / self.part_bytes, self.written % self.part_bytes);
            if used == 0 {
                self.parts.push(Vec::with_capacity(PART_HEAD_BYTES + self.part_bytes));
                self.parts[number].resize(PART_HEAD_BYTES, PART);
            }
            let (fitting, later) = rest.split_at(rest.len().min(self.part_bytes - used));
            self.parts[number].extend_from_slice(fitting);
            self.written += fitting.len();
            rest = later;
        }
        start..self.written
    }

    fn finish(mut self) -> Vec<Vec<u8>> {
        let count = (self.parts.len() as u32).to_be_bytes();
        self.parts.iter_mut().for_each(|part| part[1..PART_HEAD_BYTES].copy_from_slice(&count));
        self.parts
    }
}

/// The parts that were read so far, by the names of their batches and their numbers. Slots are read one after another.
#[derive(Debug, Default)]
pub(crate) struct ReadParts(BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Bytes>>);

impl ReadParts {
    /// Returns the number of parts and the encoded batch, if this is its last part.
    fn add(&mut self, name: &[u8], record: &Bytes) -> Result<Option<(u32, Bytes)>, Malformed> {
        let name = PartName::try_from(name).or(Err(Malformed))?;
        let count = u32::from_be_bytes(*record[1..].first_chunk().ok_or(Malformed)?);
        // The rest of a damaged batch may have the same name.
        let batch = [&name[1..17], &record[1..5]].concat();
        let parts = self.0.entry(batch.clone()).or_default();
        parts.insert(name[17..].to_vec(), record.slice(5..));
        if parts.len() < count as usize {
            return Ok(None);
        }
        let mut encoded = vec![];
        self.0.remove(&batch).into_iter().flatten().for_each(|(_, part)| encoded.extend_from_slice(&part));
        Ok(Some((count, encoded.into())))
    }

    /// The slot is read. Returns whether a batch lacks parts.
    pub(super) fn drop_incomplete(&mut self) -> bool {
        !core::mem::take(&mut self.0).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_their_bytes_wherever_a_write_ends() {
        for (encoded, last) in
            [(&b"abcdefgh"[..], &b"\x04\0\0\0\x03gh"[..]), (b"abcdefghi", b"\x04\0\0\0\x03ghi")]
        {
            for cut in 0..=encoded.len() {
                let mut writer = PartWriter { part_bytes: 3, ..PartWriter::default() };
                for range in [0..cut, cut..encoded.len()] {
                    assert_eq!(writer.append(|out| out.extend(&encoded[range.clone()])), range);
                }
                assert_eq!(writer.finish(), [b"\x04\0\0\0\x03abc", b"\x04\0\0\0\x03def", last]);
            }
        }
    }
}
