//! The memory of a memtable's entries: blocks, in which each entry has a place.
//!
//! So a put needs no allocation, and a whole memtable is freed in few pieces. A place that is given back is overwritten
//! with zeros and goes to the next entry of its size. The arena does not know what an entry holds.

use clockwise_core::base::prefetch::prefetch;

/// Places begin at multiples of this, in bytes.
const UNIT: usize = 16;
/// Sizes of the smallest and the largest block, in bytes. They are below the size for which allocators ask the system
/// for separate memory. All sizes are powers of two, so that the memory of a freed block can be used for another.
const BLOCK_BYTES: (usize, usize) = (1 << 10, 64 << 10);
const BLOCK_UNITS: usize = BLOCK_BYTES.1 / UNIT;
/// A new block has about 1/`BLOCKS` of the arena's size, so that the unused rest of the last block does not matter.
const BLOCKS: usize = 16;
const CACHE_LINE_BYTES: usize = 64;
/// Cache lines of an entry to prefetch. The hardware prefetcher loads the rest of a longer entry.
const PREFETCHED_LINES: usize = 4;

/// Where an entry is: the number of its block, and its first unit there.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Place(pub(super) u32);

impl Place {
    #[inline]
    fn block_and_offset(self) -> (usize, usize) {
        (self.0 as usize / BLOCK_UNITS, self.0 as usize % BLOCK_UNITS * UNIT)
    }
}

/// The size of the place for an entry of this length, in bytes.
#[inline]
pub(super) fn size_for(length: usize) -> usize {
    length.next_multiple_of(UNIT)
}

/// A slab allocator for the entries of one memtable.
#[derive(Default)]
pub(super) struct Arena {
    blocks: Vec<Vec<u8>>,
    /// Places that were given back, by their number of units.
    free: Vec<Vec<Place>>,
    bytes: usize,
}

impl Arena {
    /// The memory of the arena, without the unused rest of the last block, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes a place of a size that [`size_for`] has returned.
    pub(super) fn take(&mut self, size: usize) -> Place {
        if let Some(place) = self.free.get_mut(size / UNIT).and_then(Vec::pop) {
            return place;
        }
        let rest = self.blocks.last().map_or(0, |block| block.capacity().min(BLOCK_BYTES.1) - block.len());
        if size > rest {
            let wanted = 1 << (self.bytes / BLOCKS).clamp(BLOCK_BYTES.0, BLOCK_BYTES.1).ilog2();
            self.blocks.push(Vec::with_capacity(size.next_power_of_two().max(wanted)));
            self.bytes += rest;
        }
        let number = self.blocks.len() - 1;
        let offset = self.blocks[number].len();
        self.blocks[number].resize(offset + size, 0);
        self.bytes += size;
        Place(u32::try_from(number * BLOCK_UNITS + offset / UNIT).expect("memtables are closed long before"))
    }

    /// Wipes a place and adds it to the free list of its size.
    pub(super) fn give_back(&mut self, place: Place, size: usize) {
        self.at_mut(place)[..size].fill(0);
        if self.free.len() <= size / UNIT {
            self.free.resize_with(size / UNIT + 1, Vec::new);
        }
        self.free[size / UNIT].push(place);
    }

    /// The bytes from a place to the end of its block.
    #[inline]
    pub(super) fn at(&self, place: Place) -> &[u8] {
        let (block, offset) = place.block_and_offset();
        &self.blocks[block][offset..]
    }

    /// Like [`Arena::at`], but mutable.
    #[inline]
    pub(super) fn at_mut(&mut self, place: Place) -> &mut [u8] {
        let (block, offset) = place.block_and_offset();
        &mut self.blocks[block][offset..]
    }

    /// Prefetches an entry.
    #[inline]
    pub(super) fn prefetch(&self, place: Place) {
        let bytes = self.at(place);
        (0..PREFETCHED_LINES).for_each(|line| prefetch(bytes.get(line * CACHE_LINE_BYTES)));
    }

    /// Prefetches this many bytes of an entry, at least one.
    #[inline]
    pub(super) fn prefetch_to(&self, place: Place, length: usize) {
        let bytes = self.at(place);
        (0..length).step_by(CACHE_LINE_BYTES).for_each(|at| prefetch(bytes.get(at)));
        prefetch(bytes.get(length - 1));
    }

    /// The blocks, to be freed one by one.
    pub(super) fn into_blocks(self) -> Vec<Vec<u8>> {
        self.blocks
    }
}
