//! An external merge sort of the items of a collection.

use super::collection::{BLOCK_BYTES, ItemSpooler, SpooledCollection};
use crate::{Error, Result, err};
use bytes::Bytes;
use clockwise_commands::collection::{Collection, Item, ItemOrder, ValueType};
use std::{cmp::Reverse, collections::BinaryHeap, ops::Range};

/// The memory of the items that are sorted at a time.
const RUN_BYTES: usize = 128 * BLOCK_BYTES;
/// Most runs of one merge. Each has a block in memory, which may be one item of 8 MiB.
const MERGED_RUNS: usize = if cfg!(test) { 3 } else { 16 };

/// The number of an item in the order, its field or member, and its value or score.
type SortedItem = (i128, Bytes, Bytes);

/// Gets a field or member that is there twice, with both values, the lower first. Unless it fails, the second item is left out.
type OnRepeat = fn(&[u8], [&[u8]; 2]) -> Result<()>;

/// The error about a collection that has a field or member twice.
pub(crate) fn duplicate() -> Error {
    err!(Invalid, "a field or member is there twice")
}

/// The same items in an order. Fails if two of them have the same place in it.
pub(crate) fn sorted(collection: &SpooledCollection, order: ItemOrder) -> Result<SpooledCollection> {
    sort(collection, order, |_, _| Err(duplicate()))
}

/// One item for each field or member, in the order of their names.
pub(crate) fn sorted_without_repeats(collection: &SpooledCollection) -> Result<SpooledCollection> {
    sorted_with_repeats(collection, |_, _| Ok(()))
}

/// The same, and `on_repeat` may refuse a repeat.
pub(crate) fn sorted_with_repeats(
    collection: &SpooledCollection,
    on_repeat: OnRepeat,
) -> Result<SpooledCollection> {
    sort(collection, ItemOrder::Name, on_repeat)
}

fn sort(collection: &SpooledCollection, order: ItemOrder, on_repeat: OnRepeat) -> Result<SpooledCollection> {
    if is_sorted(collection, order)? {
        return Ok(collection.clone());
    }
    let (mut out, mut blocks) =
        (RunWriter::new(collection.kind(), on_repeat), collection.blocks().peekable());
    while blocks.peek().is_some() {
        let (mut run, mut bytes) = (Vec::new(), 0);
        while bytes < RUN_BYTES
            && let Some(block) = blocks.next().transpose()?
        {
            bytes += block.item_bytes() + block.len() * size_of::<SortedItem>();
            run.extend(items_of(&block, order));
        }
        run.sort_unstable();
        run.into_iter().try_for_each(|item| out.push(item))?;
        out.end_run()?;
    }
    loop {
        let (all, runs) = (out.spooler.finish(out.kind), out.runs);
        if runs.len() == 1 {
            return Ok(all);
        }
        out = RunWriter::new(all.kind(), on_repeat);
        runs.chunks(MERGED_RUNS).try_for_each(|runs| merge(runs, &all, order, &mut out))?;
    }
}

fn is_sorted(collection: &SpooledCollection, order: ItemOrder) -> Result<bool> {
    let mut last: Option<(i128, Vec<u8>)> = None;
    for block in collection.blocks() {
        let block = block?;
        let places = block.iter().map(|item| (order.number(&item), item.key));
        if !last.iter().map(|(number, key)| (*number, &key[..])).chain(places).is_sorted_by(|a, b| a < b) {
            return Ok(false);
        }
        last = block.iter().last().map(|item| (order.number(&item), item.key.to_vec()));
    }
    Ok(true)
}

fn items_of(block: &Collection, order: ItemOrder) -> std::vec::IntoIter<SortedItem> {
    let bytes = block.clone().into_entry(None).bytes;
    let item = |item: Item<'_>| (order.number(&item), bytes.slice_ref(item.key), bytes.slice_ref(item.value));
    Vec::from_iter(block.iter().map(item)).into_iter()
}

fn merge(
    runs: &[Range<usize>],
    all: &SpooledCollection,
    order: ItemOrder,
    out: &mut RunWriter,
) -> Result<()> {
    let mut inputs: Vec<_> =
        runs.iter().map(|run| (all.blocks_in(run.clone()), Vec::new().into_iter())).collect();
    let mut next = |at: usize| -> Result<_> {
        let (blocks, items) = &mut inputs[at];
        if items.len() == 0
            && let Some(block) = blocks.next()
        {
            *items = items_of(&block?, order);
        }
        Ok(items.next().map(|item| Reverse((item, at))))
    };
    let mut heads =
        (0..runs.len()).filter_map(|at| next(at).transpose()).collect::<Result<BinaryHeap<_>>>()?;
    while let Some(Reverse((item, at))) = heads.pop() {
        out.push(item)?;
        heads.extend(next(at)?);
    }
    out.end_run()
}

/// Writes sorted runs into one file.
struct RunWriter {
    kind: ValueType,
    on_repeat: OnRepeat,
    spooler: ItemSpooler,
    /// The blocks of each complete run.
    runs: Vec<Range<usize>>,
    block: Vec<SortedItem>,
    block_bytes: usize,
}

impl RunWriter {
    fn new(kind: ValueType, on_repeat: OnRepeat) -> RunWriter {
        RunWriter {
            kind,
            on_repeat,
            spooler: ItemSpooler::default(),
            runs: Vec::new(),
            block: Vec::new(),
            block_bytes: 0,
        }
    }

    fn push(&mut self, item: SortedItem) -> Result<()> {
        if let Some(last) = self.block.last().filter(|last| last.1 == item.1) {
            return (self.on_repeat)(&item.1, [&last.2, &item.2]);
        }
        if self.block_bytes >= BLOCK_BYTES / 2 {
            self.write_block()?;
        }
        self.block_bytes += item.1.len() + item.2.len();
        self.block.push(item);
        Ok(())
    }

    fn write_block(&mut self) -> Result<()> {
        let packed =
            Collection::pack(self.kind, self.block.iter().map(|(_, key, value)| Item { key, value }));
        self.spooler.push(&packed.map_err(|why| err!(Invalid, "{}", why.text()))?);
        self.block.clear();
        self.block_bytes = 0;
        Ok(())
    }

    fn end_run(&mut self) -> Result<()> {
        self.write_block()?;
        self.runs.push(self.runs.last().map_or(0, |run| run.end)..self.spooler.blocks());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{super::collection::regroup, *};

    fn set(numbers: impl Iterator<Item = i64>) -> (Collection, SpooledCollection) {
        let (texts, mut spooler) = (Vec::from_iter(numbers.map(|it| it.to_string())), ItemSpooler::default());
        let all =
            Collection::pack(ValueType::Set, texts.iter().map(|it| Item::member(it.as_bytes()))).unwrap();
        spooler.push(&all);
        (all, spooler.finish(ValueType::Set))
    }

    #[test]
    fn several_merges_sort_all_items_and_find_a_duplicate() {
        let (all, spooled) = set(-5_000..5_000);
        assert_eq!(sorted(&spooled, ItemOrder::Member).unwrap(), spooled, "sorted items are not copied");
        let by_name = sorted(&spooled, ItemOrder::Name).unwrap();
        assert!(
            is_sorted(&by_name, ItemOrder::Name).unwrap() && !is_sorted(&by_name, ItemOrder::Member).unwrap()
        );
        let back = sorted(&by_name, ItemOrder::Member).unwrap();
        for bytes in [1, 100, 3_000, 1 << 20] {
            assert!(
                regroup(back.blocks(), bytes).map(Result::unwrap).eq(all.pieces(bytes, bytes)),
                "{bytes}"
            );
        }
        let twice = sorted(&set((0..10_000).chain([7])).1, ItemOrder::Name);
        assert_eq!(twice.unwrap_err().message, duplicate().message);
        assert_eq!(sorted_without_repeats(&set((0..10_000).chain(7..900)).1).unwrap().len(), 10_000);
    }
}
