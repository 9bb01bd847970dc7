//! The list of all blocks of a table, in memory: the fence before each block, and where the block is.
//!
//! The list takes about 10 bytes a block, so that the lists of large tables fit into memory and a lookup reads only one block.
//! Blocks are kept in groups. A search finds the group by its first fence, and then walks through the group's few bytes.
//! For each block they hold, as varints: how many bytes its fence shares with the one before it in the group, the length of the
//! rest of the fence, and the length of the block. The rest of the fence follows.

use super::{HEADER_BYTES, IndexStep, KeyRef, Place, block::get_varint, fences::Fences};
use clockwise_core::{Knob, base::prefetch::prefetch, base::varint::put_u64, knob};

/// How many blocks a group has. The bytes of a group are about two cache lines.
const GROUP_BLOCKS: Knob = knob!(GROUP_BLOCKS, 16, 2..=4);

/// The list of all blocks.
pub(super) struct BlockList {
    /// The first fence of each group.
    firsts: Fences,
    groups: Vec<Group>,
    packed: Vec<u8>,
    last_fence: Vec<u8>,
    blocks: usize,
    /// Where the last block ends.
    end: u64,
}

/// Where a group begins.
#[derive(Clone, Copy)]
struct Group {
    /// In the file.
    offset: u64,
    /// In [`BlockList::packed`].
    at: usize,
}

/// A block of the list.
struct Listed<'a> {
    /// How many bytes its fence shares with the one before it.
    shared: usize,
    rest: &'a [u8],
    place: Place,
}

impl Listed<'_> {
    /// Turns the fence before this one into this one.
    fn complete(&self, fence: &mut Vec<u8>) {
        fence.truncate(self.shared);
        fence.extend_from_slice(self.rest);
    }
}

impl BlockList {
    pub(super) fn new() -> BlockList {
        let (firsts, groups, packed, last_fence) = Default::default();
        BlockList { firsts, groups, packed, last_fence, blocks: 0, end: HEADER_BYTES }
    }

    /// Adds the next block. Its fence must be greater than the last one.
    pub(super) fn add(&mut self, fence: &[u8], length: u64) {
        if self.blocks.is_multiple_of(GROUP_BLOCKS.get()) {
            self.firsts.push(fence);
            self.groups.push(Group { offset: self.end, at: self.packed.len() });
            self.last_fence.clear();
        }
        let shared = self.last_fence.iter().zip(fence).take_while(|(left, right)| left == right).count();
        for number in [shared as u64, (fence.len() - shared) as u64, length] {
            put_u64(&mut self.packed, number);
        }
        self.packed.extend_from_slice(&fence[shared..]);
        fence.clone_into(&mut self.last_fence);
        self.blocks += 1;
        self.end += length;
    }

    /// Completes the list. Searches work only after this call.
    pub(super) fn seal(mut self) -> BlockList {
        self.firsts.seal();
        self.groups.shrink_to_fit();
        self.packed.shrink_to_fit();
        self.last_fence = Vec::new();
        self
    }

    /// The fence that was added last. Empty if there is none, or if the list is complete.
    pub(super) fn last_fence(&self) -> &[u8] {
        &self.last_fence
    }

    /// Where the last block ends.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    pub(super) fn blocks(&self) -> usize {
        self.blocks
    }

    /// The memory that the list takes once it is complete, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.firsts.sealed_bytes() + size_of::<Group>() * self.groups.len() + self.packed.len()
    }

    /// The blocks from the first one of a group to the last one of the table.
    #[inline]
    fn walk(&self, group: usize) -> impl Iterator<Item = Listed<'_>> {
        let past = Group { offset: self.end, at: self.packed.len() };
        let Group { mut offset, mut at } = self.groups.get(group).copied().unwrap_or(past);
        (group * GROUP_BLOCKS.get()..self.blocks).map(move |number| {
            let mut next = || get_varint(&self.packed, &mut at).expect("the list has written it");
            let (shared, rest_bytes, length) = (next() as usize, next() as usize, next());
            let place = Place { number: number as u32, offset, length: length as u32 };
            (at, offset) = (at + rest_bytes, offset + length);
            Listed { shared, rest: &self.packed[at - rest_bytes..at], place }
        })
    }

    /// The place of the block with this number; `None` after the last one.
    pub(super) fn place(&self, block: u32) -> Option<Place> {
        let block = block as usize;
        self.walk(block / GROUP_BLOCKS.get()).nth(block % GROUP_BLOCKS.get()).map(|listed| listed.place)
    }

    /// The fence before the block with this number, which must exist.
    pub(super) fn fence(&self, block: u32) -> Vec<u8> {
        let (block, mut fence) = (block as usize, Vec::new());
        let group = self.walk(block / GROUP_BLOCKS.get());
        group.take(block % GROUP_BLOCKS.get() + 1).for_each(|listed| listed.complete(&mut fence));
        fence
    }

    /// Calls back with the fence and the place of each block, up to the first error.
    pub(super) fn each<E>(&self, mut block: impl FnMut(&[u8], Place) -> Result<(), E>) -> Result<(), E> {
        let mut fence = Vec::new();
        self.walk(0).try_for_each(|listed| {
            listed.complete(&mut fence);
            block(&fence, listed.place)
        })
    }

    /// Prefetches a part of what [`BlockList::find`] reads.
    #[inline]
    pub(super) fn prefetch(&self, key: KeyRef<'_>, step: IndexStep) {
        self.firsts.prefetch(key, step, &self.groups);
        if let IndexStep::Blocks = step
            && let Some(group) = self.groups.get(self.firsts.floor(key))
        {
            [0, 64, 128].into_iter().for_each(|ahead| prefetch(self.packed.get(group.at + ahead)));
        }
    }

    /// The last block whose fence is not after the key; the first block if all fences are. `None` if the list is empty.
    #[inline]
    pub(super) fn find(&self, key: KeyRef<'_>) -> Option<Place> {
        let slot = key.slot.number().to_be_bytes();
        let byte = |at: usize| slot.get(at).or_else(|| key.key.get(at - slot.len()));
        // How many bytes the stored key shares with the fence of `found`.
        let (mut matched, mut found) = (0, None);
        for Listed { shared, rest, place } in self.walk(self.firsts.floor(key)).take(GROUP_BLOCKS.get()) {
            // A fence that leaves the one before it earlier than the key does is after the key. One that leaves it later is not.
            let mut is_after = shared < matched;
            if shared == matched {
                let same = (matched..).zip(rest).take_while(|&(at, own)| byte(at) == Some(own)).count();
                matched += same;
                is_after = same < rest.len() && rest.get(same) > byte(matched);
            }
            if is_after {
                return found.or(Some(place));
            }
            found = Some(place);
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// A stored key of few different bytes, so that many keys share prefixes or are prefixes.
    fn stored(rng: &mut fastrand::Rng, slots: u16) -> Vec<u8> {
        let (slot, length) = (5 + 16 * rng.u16(..slots), rng.usize(..7));
        slot.to_be_bytes().into_iter().chain((0..length).map(|_| [0, b'a', 255][rng.usize(..3)])).collect()
    }

    #[test]
    fn answers_like_a_plain_list() {
        let mut rng = fastrand::Rng::with_seed(6);
        for (count, slots) in [(1, 2), (16, 1), (17, 2), (300, 1), (300, 40), (6_000, 1_000)] {
            let fences: BTreeSet<Vec<u8>> = (0..count).map(|_| stored(&mut rng, slots)).collect();
            let (mut list, mut plain) = (BlockList::new(), Vec::new());
            for (number, fence) in (0..).zip(fences) {
                let place = Place { number, offset: list.end(), length: rng.u32(1..100_000) };
                list.add(&fence, place.length.into());
                plain.push((fence, place));
            }
            let promised = list.memory_bytes();
            let list = list.seal();
            assert_eq!((list.memory_bytes(), list.place(plain.len() as u32)), (promised, None));
            for (fence, place) in &plain {
                assert_eq!((&list.fence(place.number), list.place(place.number)), (fence, Some(*place)));
            }
            let keys = (0..2_000).map(|_| stored(&mut rng, slots + 1));
            for key in keys.chain(plain.iter().map(|(fence, _)| fence.clone())) {
                let floor = plain.partition_point(|(fence, _)| *fence <= key).saturating_sub(1);
                assert_eq!(
                    list.find(KeyRef::parse(&key).expect("has a slot")),
                    Some(plain[floor].1),
                    "{key:?}"
                );
            }
        }
    }
}
