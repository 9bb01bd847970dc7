//! A collection in a temporary file.

use super::file::Spool;
use crate::Result;
use clockwise_commands::collection::{Collection, ValueType, page_entry};
use std::{collections::VecDeque, ops::Range, sync::Arc};

/// The size of a block with several items.
pub(super) const BLOCK_BYTES: usize = if cfg!(test) { 512 } else { 64 * 1024 };

/// Writes items to a temporary file.
#[derive(Debug, Default)]
pub(crate) struct ItemSpooler {
    spool: Spool,
    len: usize,
    item_bytes: usize,
}

impl ItemSpooler {
    pub(crate) fn push(&mut self, items: &Collection) {
        self.len += items.len();
        self.item_bytes += items.item_bytes();
        for block in items.pieces(BLOCK_BYTES, BLOCK_BYTES) {
            self.spool.push(&block.into_entry(None).bytes);
        }
    }

    /// The number of blocks.
    pub(crate) fn blocks(&self) -> usize {
        self.spool.len()
    }

    pub(crate) fn finish(self, kind: ValueType) -> SpooledCollection {
        SpooledCollection { kind, items: Arc::new(self) }
    }
}

/// A collection in a temporary file. Clones share the file, and only they are equal.
#[derive(Clone, Debug)]
pub struct SpooledCollection {
    kind: ValueType,
    items: Arc<ItemSpooler>,
}

impl PartialEq for SpooledCollection {
    fn eq(&self, other: &SpooledCollection) -> bool {
        Arc::ptr_eq(&self.items, &other.items)
    }
}

impl Eq for SpooledCollection {}

impl SpooledCollection {
    pub(crate) fn kind(&self) -> ValueType {
        self.kind
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len
    }

    pub(crate) fn item_bytes(&self) -> usize {
        self.items.item_bytes
    }

    /// The items, a few at a time.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = Result<Collection>> {
        self.blocks_in(0..self.items.blocks())
    }

    pub(super) fn blocks_in(&self, numbers: Range<usize>) -> impl Iterator<Item = Result<Collection>> {
        let decode = |bytes| Collection::of(&page_entry(bytes)).expect("a block is authenticated");
        numbers.map(move |number| self.items.spool.get(number).map(decode))
    }
}

/// The items of blocks in parts of at most `part_bytes`, or of one item. The parts do not depend on where the blocks end.
pub(crate) fn regroup(
    blocks: impl Iterator<Item = Result<Collection>>,
    part_bytes: usize,
) -> impl Iterator<Item = Result<Collection>> {
    let (mut blocks, mut parts) = (blocks.fuse(), VecDeque::<Collection>::new());
    std::iter::from_fn(move || {
        // The last part may have room for further items.
        if parts.len() < 2 {
            let mut bytes = parts.front().map_or(0, Collection::item_bytes);
            while bytes <= part_bytes
                && let Some(block) = blocks.next()
            {
                let Ok(block) = block else { return Some(block) };
                bytes += block.item_bytes();
                parts.push_back(block);
            }
            let joined = Collection::concat(&Vec::from(std::mem::take(&mut parts)))?;
            parts = joined.pieces(part_bytes, part_bytes).into();
        }
        parts.pop_front().map(Ok)
    })
}
