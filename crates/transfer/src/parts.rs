//! Joins the parts in which a large collection arrives, and divides it again for a file.

use crate::{
    Error, Result, Sibling, Value,
    spooled::{ItemSpooler, duplicate, regroup, sorted, sorted_without_repeats},
};
use clockwise_commands::{
    collection::{Collection, ItemOrder, ValueType},
    limits::UNDIVIDED_BYTES,
};
use std::collections::HashSet;

/// Coding a part takes several times its size, and the allocator keeps much of that.
const PART_BYTES: usize = UNDIVIDED_BYTES / 8;

/// Gathers the parts of a collection: up to [`UNDIVIDED_BYTES`] in memory, and beyond that in a temporary file.
#[derive(Default)]
pub(crate) struct PartJoiner {
    kind: Option<ValueType>,
    is_mixed: bool,
    held: Vec<Collection>,
    held_bytes: usize,
    spooler: ItemSpooler,
}

impl PartJoiner {
    pub(crate) fn is_empty(&self) -> bool {
        self.kind.is_none()
    }

    pub(crate) fn push(&mut self, part: Collection) {
        self.is_mixed |= *self.kind.get_or_insert(part.kind()) != part.kind();
        self.held_bytes += part.item_bytes();
        self.held.push(part);
        if self.held_bytes > if self.spooler.blocks() == 0 { UNDIVIDED_BYTES } else { PART_BYTES } {
            self.spill();
        }
    }

    pub(crate) fn push_all(&mut self, value: &Value) -> Result<()> {
        value.blocks().try_for_each(|block| block.map(|block| self.push(block)))
    }

    fn spill(&mut self) {
        let joined = Collection::concat(&std::mem::take(&mut self.held));
        joined.iter().for_each(|items| self.spooler.push(items));
        self.held_bytes = 0;
    }

    /// `None`: there is no part, or their types differ.
    pub(crate) fn finish(mut self) -> Option<Value> {
        if self.is_mixed {
            return None;
        }
        let kind = self.kind?;
        if self.spooler.blocks() == 0 {
            return Collection::concat(&self.held).map(Value::Collection);
        }
        self.spill();
        Some(Value::Spooled(self.spooler.finish(kind)))
    }

    /// The same for the pages of a stored collection, which have the members of a set in the order of their hashes.
    pub(crate) fn finish_pages(self) -> Result<Option<Value>> {
        let is_set = self.kind == Some(ValueType::Set);
        match self.finish() {
            Some(set @ Value::Collection(_)) if is_set => distinct(set).map(Some),
            other => Ok(other),
        }
    }

    /// Puts the parts before the items of the first collection. False: the siblings have no collection of the parts' type.
    pub(crate) fn prepend_to(mut self, siblings: &mut [Sibling]) -> Result<bool> {
        if self.is_empty() {
            return Ok(true);
        }
        let Some(value) = first_collection(siblings) else { return Ok(false) };
        self.push_all(value)?;
        Ok(self.finish().map(|joined| *value = joined).is_some())
    }
}

/// Checks that no field or member of joined parts is there twice. A collection in memory gets the order of its type.
pub(crate) fn distinct(value: Value) -> Result<Value> {
    match value {
        _ if matches!(value.kind(), ValueType::List | ValueType::Stream) => Ok(value),
        Value::Collection(all) => Collection::from_unordered(all.kind(), all.iter().collect())
            .map(Value::Collection)
            .map_err(|_| duplicate()),
        Value::Spooled(all) => sorted(&all, ItemOrder::Name).map(Value::Spooled),
        other => Ok(other),
    }
}

/// Like [`distinct`] for a hash, set or sorted set, but keeps one of the items that have the same field or member.
pub(crate) fn without_repeats(value: Value) -> Result<Value> {
    match value {
        Value::Collection(all) => {
            let mut seen = HashSet::new();
            let items = all.iter().filter(|item| seen.insert(item.key)).collect();
            Collection::from_unordered(all.kind(), items).map(Value::Collection).map_err(|_| duplicate())
        }
        Value::Spooled(all) => sorted_without_repeats(&all).map(Value::Spooled),
        other => Ok(other),
    }
}

pub(crate) fn first_collection(siblings: &mut [Sibling]) -> Option<&mut Value> {
    siblings.iter_mut().map(|sibling| &mut sibling.value).find(|value| value.is_collection())
}

/// Like [`divide`] with small parts, if the collection has more than `most_bytes`.
pub(crate) fn take_leading_parts<E: From<Error>>(
    siblings: &mut [Sibling],
    most_bytes: usize,
    visit: impl FnMut(Collection) -> Result<(), E>,
) -> Result<(), E> {
    if first_collection(siblings).is_none_or(|it| it.bytes() <= most_bytes) {
        return Ok(());
    }
    divide(siblings, most_bytes.min(PART_BYTES), visit)
}

/// Divides the first collection of the siblings. The sibling keeps the last part, and `visit` gets the parts before it.
pub(crate) fn divide<E: From<Error>>(
    siblings: &mut [Sibling],
    part_bytes: usize,
    mut visit: impl FnMut(Collection) -> Result<(), E>,
) -> Result<(), E> {
    let Some(value) = first_collection(siblings).filter(|it| it.bytes() > part_bytes) else { return Ok(()) };
    let whole = value.clone();
    let mut left = whole.items();
    for part in regroup(whole.blocks(), part_bytes) {
        let part = part?;
        left -= part.len();
        if left == 0 { *value = Value::Collection(part) } else { visit(part)? }
    }
    Ok(())
}
