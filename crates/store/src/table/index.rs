//! The index of a table: which block could contain a key, and where the blocks are. If memory allows, the index is a list in
//! memory. Otherwise it is split into partitions, which are stored as blocks after the data blocks; memory has only a
//! list of the partitions. Blocks follow each other without gaps from the table's header on, so the stored form needs only
//! their lengths.

use super::{
    HEADER_BYTES, KeyRef, Place,
    block::{self, BlockBuilder, Malformed, get_varint},
    block_list::BlockList,
    fences::{Fences, IndexStep},
};
use clockwise_core::{Knob, base::varint::put_u64, knob};
use std::{borrow::Cow, convert::Infallible};

/// Raw size at which a partition ends, in bytes.
pub(super) const PARTITION_BYTES: Knob = knob!(PARTITION_BYTES, 4096, 32..=256);
/// First byte of the stored form: a list of blocks.
const FLAT: u8 = 0;
/// First byte of the stored form: a list of partitions.
const PARTITIONED: u8 = 1;

/// The index of a table.
pub(super) enum Index {
    /// All blocks are listed in memory.
    Flat(BlockList),
    /// Only the partitions are listed in memory.
    Partitioned(Partitioned),
}

/// The list of all partitions: the fence before each, and where it is.
pub(super) struct Partitioned {
    fences: Fences,
    partitions: Vec<Partition>,
    /// How many blocks all partitions list together.
    blocks: u32,
    /// Where the last partition ends.
    end: u64,
}

#[derive(Clone, Copy)]
struct Partition {
    first_block: u32,
    /// Where the first block that it lists begins.
    blocks_at: u64,
    /// Where the partition itself begins.
    at: u64,
}

/// The stored form of a list of blocks.
pub(super) fn encode_flat(blocks: &BlockList) -> Vec<u8> {
    let mut out = vec![FLAT];
    put_u64(&mut out, blocks.blocks() as u64);
    let Ok(()) = blocks.each(|fence, place| {
        put_u64(&mut out, fence.len() as u64);
        out.extend_from_slice(fence);
        put_u64(&mut out, u64::from(place.length));
        Ok::<(), Infallible>(())
    });
    out
}

impl Partitioned {
    /// Splits a list of blocks into partitions. `write` gets the raw form of each and must return its length in the file.
    pub(super) fn cut<E>(
        flat: &BlockList,
        mut write: impl FnMut(&[u8]) -> Result<u64, E>,
    ) -> Result<Partitioned, E> {
        let (blocks, end) = (flat.blocks() as u32, flat.end());
        let mut list = Partitioned { fences: Fences::default(), partitions: Vec::new(), blocks, end };
        let (mut builder, mut value, mut blocks_at) = (BlockBuilder::default(), Vec::new(), 0);
        flat.each(|fence, place| {
            if builder.is_empty() {
                blocks_at = place.offset;
                list.fences.push(fence);
                list.partitions.push(Partition { first_block: place.number, blocks_at, at: list.end });
            }
            value.clear();
            put_u64(&mut value, place.offset - blocks_at);
            put_u64(&mut value, u64::from(place.length));
            builder.add(KeyRef::parse(fence).expect("a fence has the slot of a key"), 0, Some(&value));
            if builder.is_full(PARTITION_BYTES.get()) || place.number + 1 == blocks {
                list.end += write(builder.finish())?;
                builder.clear();
            }
            Ok(())
        })?;
        list.fences.seal();
        Ok(list)
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions.len()
    }

    fn place(&self, partition: u32) -> Option<Place> {
        let start = self.partitions.get(partition as usize)?.at;
        let end = self.partitions.get(partition as usize + 1).map_or(self.end, |next| next.at);
        Some(Place { number: partition | Place::PARTITION, offset: start, length: (end - start) as u32 })
    }

    /// The place of a block, from the value that its partition has for it.
    fn block(&self, partition: u32, entry: usize, value: &[u8]) -> Result<Place, Malformed> {
        let partition = self.partitions.get(partition as usize).ok_or(Malformed)?;
        let mut at = 0;
        let offset = partition.blocks_at.checked_add(get_varint(value, &mut at)?).ok_or(Malformed)?;
        let length = u32::try_from(get_varint(value, &mut at)?).map_err(|_| Malformed)?;
        let number = partition.first_block.checked_add(entry as u32).ok_or(Malformed)?;
        if at != value.len() || number & Place::PARTITION != 0 {
            return Err(Malformed);
        }
        Ok(Place { number, offset, length })
    }

    /// The block of a partition that could contain a key.
    pub(super) fn locate(&self, partition: u32, raw: &[u8], key: KeyRef<'_>) -> Result<Place, Malformed> {
        let (entry, value) = block::floor(raw, key)?.ok_or(Malformed)?;
        self.block(partition, entry, value)
    }

    /// All blocks of a partition, each with the fence before it.
    pub(super) fn blocks(
        &self,
        partition: u32,
        raw: &bytes::Bytes,
    ) -> Result<Vec<(Vec<u8>, Place)>, Malformed> {
        let mut blocks = Vec::with_capacity(block::count(raw)?);
        let mut fence = Vec::new();
        while let Some(value) = block::entry(raw, blocks.len(), &mut fence)? {
            let block::TableValue::Record(value) = value else { return Err(Malformed) };
            blocks.push((fence.clone(), self.block(partition, blocks.len(), &value)?));
        }
        Ok(blocks)
    }

    /// The place of the block with this number. `raw` is the partition that lists it.
    pub(super) fn numbered(&self, number: u32, raw: &[u8]) -> Result<Place, Malformed> {
        let partition = self.partition_of(number);
        let first = self.partitions.get(partition as usize).ok_or(Malformed)?.first_block;
        let entry = number.checked_sub(first).ok_or(Malformed)? as usize;
        match block::borrowed_entry(raw, entry, &mut Vec::new())? {
            Some(block::BlockValue::Record(value)) => self.block(partition, entry, &raw[value]),
            _ => Err(Malformed),
        }
    }

    /// The partition that lists a block.
    pub(super) fn partition_of(&self, block: u32) -> u32 {
        self.partitions.partition_point(|partition| partition.first_block <= block).saturating_sub(1) as u32
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![PARTITIONED];
        put_u64(&mut out, self.partitions.len() as u64);
        for (at, (partition, fence)) in self.partitions.iter().zip(self.fences.iter()).enumerate() {
            let next = self.partitions.get(at + 1);
            // Only lengths are stored. The last block ends where the first partition begins.
            let blocks_end = next.map_or_else(|| self.partitions[0].at, |next| next.blocks_at);
            put_u64(&mut out, fence.len() as u64);
            out.extend_from_slice(fence);
            let blocks = next.map_or(self.blocks, |next| next.first_block) - partition.first_block;
            put_u64(&mut out, u64::from(blocks));
            put_u64(&mut out, blocks_end - partition.blocks_at);
            put_u64(&mut out, next.map_or(self.end, |next| next.at) - partition.at);
        }
        out
    }
}

impl Index {
    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Index::Flat(flat) => flat.memory_bytes(),
            Index::Partitioned(list) => {
                list.fences.memory_bytes() + size_of::<Partition>() * list.partitions.capacity()
            }
        }
    }

    /// The block that could contain a key, or the partition that lists that block. There always is one, because no
    /// table is empty.
    #[inline]
    pub(super) fn find(&self, key: KeyRef<'_>) -> Option<Place> {
        match self {
            Index::Flat(flat) => flat.find(key),
            Index::Partitioned(list) => list.place(list.fences.floor(key) as u32),
        }
    }

    /// Prefetches a part of what [`Index::find`] reads.
    #[inline]
    pub(super) fn prefetch(&self, key: KeyRef<'_>, step: IndexStep) {
        match self {
            Index::Flat(flat) => flat.prefetch(key, step),
            Index::Partitioned(list) => list.fences.prefetch(key, step, &list.partitions),
        }
    }

    /// The number of the entry in memory that leads to a block or partition: its own, or that of the partition that
    /// lists it.
    pub(super) fn entry_of(&self, place: Place) -> u32 {
        match self {
            Index::Partitioned(list) if !place.is_partition() => list.partition_of(place.number),
            _ => place.number & !Place::PARTITION,
        }
    }

    /// The place of the block or partition with this number; `None` after the last one.
    pub(super) fn place(&self, number: u32) -> Option<Place> {
        match self {
            Index::Flat(flat) => flat.place(number),
            Index::Partitioned(list) => list.place(number),
        }
    }

    /// The fence before the block or partition with this number, which must exist.
    pub(super) fn fence(&self, number: u32) -> Cow<'_, [u8]> {
        match self {
            Index::Flat(flat) => flat.fence(number).into(),
            Index::Partitioned(list) => list.fences.get(number as usize).into(),
        }
    }

    /// Reads the stored form. The blocks and partitions that it lists must end at `end`.
    pub(super) fn decode(bytes: &[u8], end: u64) -> Result<Index, Malformed> {
        match bytes.first() {
            Some(&FLAT) => decode_flat(&bytes[1..], end).map(Index::Flat),
            Some(&PARTITIONED) => decode_partitioned(&bytes[1..], end).map(Index::Partitioned),
            _ => Err(Malformed),
        }
    }
}

/// Reads a length and that many bytes.
pub(super) fn get_bytes<'a>(bytes: &'a [u8], at: &mut usize) -> Result<&'a [u8], Malformed> {
    let length = get_varint(bytes, at)? as usize;
    let end = at.checked_add(length).filter(|&end| end <= bytes.len()).ok_or(Malformed)?;
    let taken = &bytes[*at..end];
    *at = end;
    Ok(taken)
}

/// Checks that the next fence is greater than the last one and contains a slot.
fn check(last: &[u8], next: &[u8]) -> Result<(), Malformed> {
    if last < next && KeyRef::parse(next).is_some() { Ok(()) } else { Err(Malformed) }
}

/// Reads the length of something that begins at `start` and must not reach beyond `end`.
fn get_length(bytes: &[u8], at: &mut usize, start: u64, end: u64) -> Result<u64, Malformed> {
    let length = get_varint(bytes, at)?;
    let fits =
        length > 0 && length <= u64::from(u32::MAX) && start.checked_add(length).is_some_and(|to| to <= end);
    if fits { Ok(length) } else { Err(Malformed) }
}

fn decode_flat(bytes: &[u8], end: u64) -> Result<BlockList, Malformed> {
    let mut at = 0;
    let mut flat = BlockList::new();
    for _ in 0..get_varint(bytes, &mut at)? {
        let fence = get_bytes(bytes, &mut at)?;
        check(flat.last_fence(), fence)?;
        let length = get_length(bytes, &mut at, flat.end(), end)?;
        flat.add(fence, length);
    }
    if at == bytes.len() && flat.end() == end && flat.blocks() > 0 { Ok(flat.seal()) } else { Err(Malformed) }
}

fn decode_partitioned(bytes: &[u8], end: u64) -> Result<Partitioned, Malformed> {
    let mut at = 0;
    let mut list = Partitioned { fences: Fences::default(), partitions: Vec::new(), blocks: 0, end };
    // Partitions follow the blocks, so their places are known only when all of them have been read.
    let (mut blocks_end, mut length) = (HEADER_BYTES, 0u64);
    for _ in 0..get_varint(bytes, &mut at)? {
        let fence = get_bytes(bytes, &mut at)?;
        check(list.fences.len().checked_sub(1).map_or(&[], |last| list.fences.get(last)), fence)?;
        list.fences.push(fence);
        list.partitions.push(Partition { first_block: list.blocks, blocks_at: blocks_end, at: length });
        let blocks = u32::try_from(get_varint(bytes, &mut at)?).map_err(|_| Malformed)?;
        let sum = list.blocks.checked_add(blocks).filter(|sum| sum & Place::PARTITION == 0);
        list.blocks = sum.ok_or(Malformed)?;
        let more = get_varint(bytes, &mut at)?;
        blocks_end = blocks_end.checked_add(more).filter(|&to| to <= end).ok_or(Malformed)?;
        length += get_length(bytes, &mut at, length, end)?;
    }
    if at != bytes.len() || list.partitions.is_empty() || blocks_end.checked_add(length) != Some(end) {
        return Err(Malformed);
    }
    for partition in &mut list.partitions {
        partition.at += blocks_end;
    }
    list.partitions.shrink_to_fit();
    list.fences.seal();
    Ok(list)
}
