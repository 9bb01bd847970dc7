//! The expiry index of a table: for each slot and [expiry](crate::Options::record_expiry), the blocks that have such records.
//!
//! Its sorted items are stored in *chunks*, and memory has only the first item of each. The index is derived from the entries, so damage to it
//! loses nothing.

use super::Place;
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Malformed, Reader, put_u64},
    knob,
    records::{slot::Slot, storage::LoadError},
};
use std::{collections::BTreeMap, io};

/// Version byte of the directory.
const VERSION: u8 = 1;
const EXPIRY_CHUNK_ITEMS: Knob = knob!(EXPIRY_CHUNK_ITEMS, 512, 1..=4);

/// A block has a record of this slot and expiry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ExpiryItem {
    pub(super) slot: Slot,
    pub(super) second: u64,
    pub(super) block: u32,
}

impl ExpiryItem {
    fn is_like(self, other: ExpiryItem) -> bool {
        (self.slot, self.second) == (other.slot, other.second)
    }

    fn encode(self, before: Option<ExpiryItem>, out: &mut Vec<u8>) {
        match before.filter(|before| before.is_like(self)) {
            Some(before) => put_u64(out, (self.block - before.block).into()),
            None => [0, self.slot.number().into(), self.second, self.block.into()]
                .into_iter()
                .for_each(|it| put_u64(out, it)),
        }
    }

    fn decode(before: Option<ExpiryItem>, reader: &mut Reader) -> Result<ExpiryItem, Malformed> {
        if let step @ 1.. = reader.u32()? {
            let before = before.ok_or(Malformed)?;
            return Ok(ExpiryItem { block: before.block.checked_add(step).ok_or(Malformed)?, ..before });
        }
        let slot = u16::try_from(reader.u64()?).ok().and_then(Slot::stored).ok_or(Malformed)?;
        Ok(ExpiryItem { slot, second: reader.u64()?, block: reader.u32()? })
    }
}

/// Collects the items while a table is written, in 4 bytes for each.
#[derive(Default)]
pub(super) struct ExpiryIndexBuilder(BTreeMap<(Slot, u64), Vec<u32>>);

impl ExpiryIndexBuilder {
    /// Blocks must come in order.
    pub(super) fn add(&mut self, ExpiryItem { slot, second, block }: ExpiryItem) {
        let blocks = self.0.entry((slot, second)).or_default();
        if blocks.last() != Some(&block) {
            blocks.push(block);
        }
    }

    /// Writes the chunks. `write` must append one, and return its offset and length.
    pub(super) fn finish(
        self,
        mut write: impl FnMut(&[u8]) -> io::Result<(u64, u64)>,
    ) -> io::Result<ExpiryIndex> {
        let lists = self.0.into_iter();
        let mut items = lists
            .flat_map(|((slot, second), blocks)| {
                blocks.into_iter().map(move |block| ExpiryItem { slot, second, block })
            })
            .peekable();
        let (mut chunks, mut raw) = (Vec::new(), Vec::new());
        while let Some(&first) = items.peek() {
            raw.clear();
            let mut before = None;
            for item in items.by_ref().take(EXPIRY_CHUNK_ITEMS.get()) {
                item.encode(before.replace(item), &mut raw);
            }
            let (offset, length) = write(&raw)?;
            chunks.push((first, Place { number: 0, offset, length: length as u32 }));
        }
        chunks.shrink_to_fit();
        Ok(ExpiryIndex { chunks })
    }
}

/// The directory of an expiry index.
pub(super) struct ExpiryIndex {
    /// The first item and the place of each chunk.
    chunks: Vec<(ExpiryItem, Place)>,
}

impl ExpiryIndex {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        for (first, place) in &self.chunks {
            first.encode(None, &mut out);
            put_u64(&mut out, place.offset);
            put_u64(&mut out, place.length.into());
        }
        out
    }

    pub(super) fn decode(section: Bytes) -> Result<ExpiryIndex, Malformed> {
        let (mut reader, mut chunks) = (Reader::new(section), Vec::new());
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        while reader.remaining() > 0 {
            let first = ExpiryItem::decode(None, &mut reader)?;
            chunks.push((first, Place { number: 0, offset: reader.u64()?, length: reader.u32()? }));
        }
        chunks.shrink_to_fit();
        Ok(ExpiryIndex { chunks })
    }

    pub(super) fn places(&self) -> impl Iterator<Item = Place> {
        self.chunks.iter().map(|(_, place)| *place)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.chunks[..])
    }

    /// The blocks of an item's slot and expiry from its block on, as far as one chunk has them, and the first such block of the next chunk.
    pub(super) fn blocks(
        &self,
        from: ExpiryItem,
        read: impl FnOnce(Place) -> Result<Bytes, LoadError>,
    ) -> Result<(Vec<u32>, Option<u32>), LoadError> {
        let next = self.chunks.partition_point(|(first, _)| *first <= from);
        let next_block =
            self.chunks.get(next).filter(|(first, _)| first.is_like(from)).map(|(first, _)| first.block);
        let Some(at) = next.checked_sub(1) else { return Ok((Vec::new(), next_block)) };
        let (mut reader, mut before, mut blocks) = (Reader::new(read(self.chunks[at].1)?), None, Vec::new());
        while reader.remaining() > 0 {
            let item = ExpiryItem::decode(before, &mut reader).map_err(|Malformed| LoadError::Damaged)?;
            blocks.extend((item.is_like(from) && item >= from).then_some(item.block));
            before = Some(item);
        }
        Ok((blocks, next_block))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let (slot, mut builder, mut chunk) =
            (Slot::new(17).unwrap(), ExpiryIndexBuilder::default(), Vec::new());
        for (second, block) in [(9, 2), (8, 2), (9, 2), (9, 7)] {
            builder.add(ExpiryItem { slot, second, block });
        }
        let index = builder.finish(|raw| {
            chunk.extend_from_slice(raw);
            Ok((100, 25))
        });
        assert_eq!(chunk, [0, 17, 8, 2, 0, 17, 9, 2, 5]);
        let directory = index.unwrap().encode();
        assert_eq!(directory, [1, 0, 17, 8, 2, 100, 25]);
        let index = ExpiryIndex::decode(directory.into()).unwrap();
        let found = index.blocks(ExpiryItem { slot, second: 9, block: 0 }, |_| Ok(chunk.into()));
        assert_eq!(found, Ok((vec![2, 7], None)));
    }
}
