//! A collection in pages while one command reads and changes it; see `docs/internals/pages.md`.

use super::{
    Collection, Item, Root, STREAM_HEAD_KEY, ValueType,
    edit::{self, Edit, Put, Tally},
    free_list::{FreeList, MemberSpan},
    node::{Inner, Order, Probe, page_entry},
    packed::check_items,
    pager::Pager,
    root::Detached,
    search::{SearchStep, Sought, matching_leaves},
};
use crate::{
    Exceeded,
    limits::{ChangeLimits, OPTIONAL_WHOLE_BYTES, PAGE_BYTES_PER_WORK, REBUILT_BYTES},
    slot_draft::{ChangeScope, DecodedTree, Fault, SlotDraft},
};
use alloc::{boxed::Box, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    changes::{change::Entry, pages::name_hash},
    knob,
};
use clockwise_wire::error::WireError;
use core::{any::Any, cmp::Ordering, mem::take, ops::Range};

/// The bits of a hash that a cursor lacks. The other 52 are exact in a double, which some clients use for cursors.
const CURSOR_SHIFT: u32 = 12;
/// One call of a scan ends after this many items, or after this many bytes of them.
const SCAN_ITEMS: Knob = knob!(SCAN_ITEMS, 10_000, 1..=4);
const SCAN_BYTES: Knob = knob!(SCAN_BYTES, 256 * 1024, 1..=256);
/// A change that gives up a tree deletes its pages if there are at most this many. Otherwise the sweep does.
const DELETED_PAGES: Knob = knob!(DELETED_PAGES, 64, 1..=2);
/// A removal of more bytes than this leaves its pages to the sweep.
const DETACHED_BYTES: Knob = knob!(DETACHED_BYTES, 1024 * 1024, 256..=4_096);
/// The same for a sorted set, whose whole second tree the sweep must then search. Also if it has more pages than this and loses more
/// members, because each is in another page of that tree.
const DETACHED_MEMBER_BYTES: Knob = knob!(DETACHED_MEMBER_BYTES, 2 * DETACHED_BYTES.real, 256..=4_096);
const DETACHED_MEMBERS: Knob = knob!(DETACHED_MEMBERS, 2_048, 2..=16);
/// In a very large sorted set that number rises, because the search would read more pages than this for each member.
const SEARCHED_PAGES_PER_MEMBER: usize = 32;
/// So many items fit into a change whatever their size.
const FEW_ITEMS: usize = 2;
/// A scan returns fewer items while it must look up each of them.
const CHECKED_SCAN_ITEMS: Knob = knob!(CHECKED_SCAN_ITEMS, 256, 1..=4);

/// The trees of a collection. Pages are read when they are needed, and written by [`Tree::write`].
#[derive(Debug)]
pub(crate) struct Tree<'a> {
    draft: &'a SlotDraft<'a>,
    root: Root,
    /// In the order of [`Order::all`].
    tops: Vec<Inner>,
    tally: Tally,
    /// The command has changed the trees, and has not saved them.
    is_edited: bool,
}

/// A [`Tree`] between two commands of a change.
#[derive(Clone, Debug)]
struct ParkedTree(Root, Vec<Inner>, Tally);

impl DecodedTree for ParkedTree {
    fn boxed_clone(&self) -> Box<dyn DecodedTree> {
        Box::new(self.clone())
    }
}

impl Drop for Tree<'_> {
    /// Leaves the decoded pages to the next command, unless they have been written or given up.
    fn drop(&mut self) {
        if !self.draft.keeps_trees.get() || self.tops.is_empty() {
            return;
        }
        let (mut trees, generation) = (self.draft.trees(), self.root.generation());
        if !self.is_edited {
            let parked = ParkedTree(self.root.clone(), take(&mut self.tops), take(&mut self.tally));
            trees.decoded.insert(generation, Box::new(parked));
        } else if trees.unwritten.contains_key(&generation) {
            // Only a limit fails a command after an edit. That edit cannot be separated from those of the earlier commands.
            self.draft.fail(Fault::TooLarge);
        }
    }
}

impl<'a> Tree<'a> {
    /// A command must not have one collection open twice at a time.
    pub(crate) fn open(root: Root, draft: &'a SlotDraft<'a>) -> Result<Tree<'a>, WireError> {
        let kept = draft.trees().decoded.remove(&root.generation());
        let ParkedTree(root, tops, tally) = match kept {
            Some(kept) => *(kept as Box<dyn Any>).downcast().expect("no other type is kept"),
            None => {
                draft.charge(root.encoded_tops().len())?;
                let tops = root.tops().ok_or_else(|| draft.fail(Fault::Damaged))?;
                ParkedTree(root, tops, Tally::default())
            }
        };
        Ok(Tree { draft, root, tops, tally, is_edited: false })
    }

    /// The root, with the present number and size of the items.
    pub(crate) fn root(&self) -> &Root {
        &self.root
    }

    /// Notes the length that an edit has given to a string.
    pub(crate) fn set_string_bytes(&mut self, length: usize) {
        self.root.string_bytes = length;
    }

    /// A number that changes with each edit, and is the same when a change runs again.
    pub(crate) fn state_hash(&self) -> u64 {
        name_hash(
            &[self.root.generation(), self.root.changes(), self.tally.edits].map(u64::to_le_bytes).concat(),
        )
    }

    fn pager(&self, index: usize) -> Pager<'a> {
        Pager::new(self.draft, &self.root, Order::all(self.root.kind())[index])
    }

    /// The index of the tree that finds keys.
    fn by_name(&self) -> usize {
        self.tops.len() - 1
    }

    /// Whether this is a read that the client's server can answer from a snapshot, which is atomic too and holds up nobody.
    fn has_other_way(&self) -> bool {
        self.draft.scope == ChangeScope::Read && self.root.item_bytes <= OPTIONAL_WHOLE_BYTES.get()
    }

    fn limits(&self) -> &'static ChangeLimits {
        if self.has_other_way() { &ChangeLimits::SMALL } else { self.draft.limits() }
    }

    /// Ends the change if the command may not find, pick or change so many items one by one.
    pub(crate) fn limit_named(&self, count: usize) -> Result<(), WireError> {
        self.draft.limit(count, self.limits().named_items, Exceeded::Items)
    }

    /// Ends the change if the command may not copy so many neighbouring items.
    pub(crate) fn limit_slice(&self, count: usize) -> Result<(), WireError> {
        // Pairs take twice as long to answer, and members of a set are sorted first.
        let is_slow = self.root.kind() != ValueType::List && self.has_other_way();
        self.draft.limit(count, self.limits().slice_items >> u8::from(is_slow), Exceeded::Items)
    }

    /// How many items of average size have this many bytes. At least one.
    pub(crate) fn items_in(&self, bytes: usize) -> usize {
        (bytes / self.root.item_bytes.div_ceil(self.root.len.max(1)).max(1)).max(1)
    }

    /// The item for each key.
    pub(crate) fn get_all<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<Vec<Option<Item<'_>>>, WireError> {
        let order = Order::all(self.root.kind())[self.by_name()];
        let place = |(at, key)| (Probe::of(order, &Item::member(key)), at);
        let mut places: Vec<_> = keys.take(self.limits().named_items + 1).enumerate().map(place).collect();
        self.limit_named(places.len())?;
        places.sort_unstable();
        let mut found = vec![None; places.len()];
        self.pager(self.by_name()).find(&self.tops[self.by_name()], &places, &mut found)?;
        if self.root.stale_names() > 0 {
            let are_live = self.are_live(&Vec::from_iter(found.iter().flatten().copied()))?;
            for (item, is_live) in found.iter_mut().filter(|item| item.is_some()).zip(are_live) {
                if !is_live {
                    *item = None;
                }
            }
        }
        Ok(found)
    }

    /// For items of the second tree of a sorted set: whether the first tree has them too (rule R93).
    pub(super) fn are_live(&self, items: &[Item<'_>]) -> Result<Vec<bool>, WireError> {
        let mut places: Vec<_> = items.iter().map(|item| Probe::of(Order::Score, item)).zip(0..).collect();
        places.sort_unstable();
        let mut found = vec![None; places.len()];
        self.pager(0).find(&self.tops[0], &places, &mut found)?;
        Ok(found.iter().map(Option::is_some).collect())
    }

    /// The number of items with a lower hash, in the tree that finds keys.
    pub(super) fn rank_of_hash(&self, hash: u64) -> Result<usize, WireError> {
        let (index, probe) = (self.by_name(), Probe { major: Some(hash), key: None });
        self.pager(index).seek(&self.tops[index], &probe, Ordering::Less)
    }

    /// The number of items of a sorted set or stream before a place, and with `includes_equal` also at it.
    pub(crate) fn seek(&self, probe: &Probe<'_>, includes_equal: bool) -> Result<usize, WireError> {
        let most = if includes_equal { Ordering::Equal } else { Ordering::Less };
        self.pager(0).seek(&self.tops[0], probe, most)
    }

    /// The rank of a member that a sorted set has.
    pub(crate) fn rank_of(&self, item: &Item<'_>) -> Result<usize, WireError> {
        Ok(self.seek(&Probe::of(Order::Score, item), true)?.saturating_sub(1))
    }

    /// The leaves that have items with these ranks, each with the rank of its first item.
    pub(crate) fn leaves(&self, ranks: Range<usize>) -> Result<Vec<(usize, &Collection)>, WireError> {
        self.leaves_of(0, ranks, usize::MAX)
    }

    /// See [`matching_leaves`].
    pub(super) fn matching_leaves(
        &self,
        sought: Sought<'_>,
        step: &mut SearchStep,
    ) -> Result<Vec<(usize, &Collection)>, WireError> {
        matching_leaves(&self.pager(0), (&self.root, &self.tops[0]), sought, step)
    }

    fn leaves_of(
        &self,
        index: usize,
        ranks: Range<usize>,
        most_bytes: usize,
    ) -> Result<Vec<(usize, &Collection)>, WireError> {
        let (mut leaves, mut bytes) = (Vec::new(), 0);
        if !ranks.is_empty() {
            self.pager(index).leaves(&self.tops[index], 0, &ranks, &mut |first, leaf| {
                leaves.push((first, leaf));
                bytes += leaf.item_bytes();
                self.draft.limit(bytes, most_bytes, Exceeded::ItemBytes)
            })?;
        }
        self.draft.charge(ranks.len() + bytes / PAGE_BYTES_PER_WORK)?;
        Ok(leaves)
    }

    /// Like [`Tree::leaves`], but ends with the leaf that exceeds so many bytes.
    pub(super) fn leaves_up_to(
        &self,
        index: usize,
        ranks: Range<usize>,
        most_bytes: usize,
    ) -> Result<Vec<(usize, &Collection)>, WireError> {
        let (mut leaves, mut bytes) = (Vec::new(), 0);
        let walked = self.pager(index).leaves(&self.tops[index], 0, &ranks, &mut |first, leaf| {
            leaves.push((first, leaf));
            bytes += leaf.item_bytes();
            // An error without a fault only ends the walk.
            if bytes > most_bytes { Err(WireError::answer(Fault::TooLarge.text())) } else { Ok(()) }
        });
        if self.draft.fault().is_some() { walked.map(|()| leaves) } else { Ok(leaves) }
    }

    /// Whether the items with these ranks are few, or have at most about so many bytes. They may be much larger than the average.
    fn is_within(&self, ranks: &Range<usize>, bytes: usize) -> Result<bool, WireError> {
        if ranks.len() <= FEW_ITEMS || ranks.len() > self.items_in(bytes) {
            return Ok(ranks.len() <= FEW_ITEMS);
        }
        let leaves = self.leaves_up_to(0, ranks.clone(), 2 * bytes)?;
        Ok(leaves.last().is_some_and(|(first, leaf)| first + leaf.len() >= ranks.end))
    }

    /// Like [`Tree::leaves`], within the limits of a slice.
    fn limited_leaves(&self, ranks: Range<usize>) -> Result<Vec<(usize, &Collection)>, WireError> {
        self.limit_slice(ranks.len())?;
        if ranks.len() == self.root.len && self.root.detached.is_none() {
            self.draft.limit(self.root.item_bytes, self.limits().slice_bytes, Exceeded::ItemBytes)?;
        }
        let most_bytes = self.limits().slice_bytes.max(clockwise_core::limits::VALUE_BYTES);
        self.leaves_of(0, ranks, most_bytes)
    }

    /// The items with these ranks.
    pub(crate) fn items(&self, ranks: Range<usize>) -> Result<impl Iterator<Item = Item<'_>>, WireError> {
        let leaves = self.limited_leaves(ranks.clone())?;
        let skipped = leaves.first().map_or(0, |(first, _)| ranks.start - first);
        Ok(leaves.into_iter().flat_map(|(_, leaf)| leaf).skip(skipped).take(ranks.len()))
    }

    /// A copy of the items with these ranks, in the order of the ranks.
    pub(crate) fn slice(&self, ranks: Range<usize>) -> Result<Collection, WireError> {
        let leaves = self.limited_leaves(ranks.clone())?;
        let parts =
            leaves.iter().map(|(first, leaf)| (*leaf, ranks.start.saturating_sub(*first)..ranks.end - first));
        Ok(Collection::join(self.root.kind(), parts))
    }

    /// All items, in the order of an inline collection.
    pub(crate) fn whole(&self) -> Result<Collection, WireError> {
        self.slice(0..self.root.len).map(Collection::in_member_order)
    }

    /// The item for each rank.
    pub(crate) fn pick(&self, ranks: &[usize]) -> Result<Vec<Item<'_>>, WireError> {
        self.limit_named(ranks.len())?;
        let (pager, mut items) = (self.pager(0), Vec::with_capacity(ranks.len()));
        pager.each(ranks, |rank| {
            pager.leaves(&self.tops[0], 0, &(*rank..rank + 1), &mut |first, leaf| {
                leaf.iter().nth(rank - first).map(|item| items.push(item)).ok_or_else(|| pager.damaged())
            })
        })?;
        Ok(items)
    }

    /// About `count` items from a cursor on, and the next cursor, which is 0 at the end.
    pub(crate) fn scan(&self, cursor: u64, count: usize) -> Result<(Vec<Item<'_>>, u64), WireError> {
        let (index, len) = (self.by_name(), self.tops[self.by_name()].len());
        let has_stale_names = self.root.stale_names() > 0;
        let rank_at = |cursor: u64| match cursor.checked_mul(1 << CURSOR_SHIFT) {
            None => Ok(len),
            Some(hash) => self.rank_of_hash(hash),
        };
        let items_in = |ranks: Range<usize>| {
            let leaves = self.leaves_of(index, ranks.clone(), usize::MAX)?;
            let skipped = leaves.first().map_or(0, |(first, _)| ranks.start - first);
            Ok::<_, WireError>(leaves.into_iter().flat_map(|(_, leaf)| leaf).skip(skipped).take(ranks.len()))
        };
        let start = rank_at(cursor)?;
        let most = if has_stale_names { CHECKED_SCAN_ITEMS.get() } else { SCAN_ITEMS.get() };
        let count = count.min(most).min(self.items_in(SCAN_BYTES.get()));
        let mut bytes = 0;
        let fits = |item: &Item<'_>| {
            let before = bytes;
            bytes += item.key.len() + item.value.len();
            before < SCAN_BYTES.get()
        };
        let mut items: Vec<_> = items_in(start..len.min(start + count))?.take_while(fits).collect();
        let Some(last) = items.last() else { return Ok((items, 0)) };
        // Items with the same cursor must come in the same call.
        let next = (name_hash(last.key) >> CURSOR_SHIFT) + 1;
        let end = rank_at(next)?;
        items.extend(items_in(start + items.len()..end)?);
        if has_stale_names {
            let mut are_live = self.are_live(&items)?.into_iter();
            items.retain(|_| are_live.next() == Some(true));
        }
        Ok((items, if end < len { next } else { 0 }))
    }

    fn edit(&mut self, index: usize, edit: Edit<'_>) -> Result<(), WireError> {
        self.is_edited = true;
        self.tally.edits += 1;
        edit::apply(&self.pager(index), &mut self.tops[index], edit, &mut self.tally)?;
        let growth = take(&mut self.tally.growth);
        if index == 0 {
            self.root.resize(self.tops[0].len(), growth, take(&mut self.tally.detached_items));
        }
        if let (Some(detached), [_, names]) = (&mut self.root.detached, &self.tops[..]) {
            detached.stale_names = names.len().saturating_sub(self.root.len);
        }
        if self.root.kind() == ValueType::Stream {
            self.root.stream_entries = self.seek(&Probe::member(STREAM_HEAD_KEY), false)?;
        }
        let unwritten = self.draft.trees().growth + growth;
        self.draft.trees().growth = unwritten;
        self.draft.limit_written(unwritten.max(0).unsigned_abs())
    }

    pub(super) fn put_into(&mut self, index: usize, mut puts: Vec<Put<'_>>) -> Result<(), WireError> {
        // Of several puts at one place, the last counts.
        puts.reverse();
        puts.sort_by_key(|(probe, _)| *probe);
        puts.dedup_by_key(|(probe, _)| *probe);
        if puts.is_empty() { Ok(()) } else { self.edit(index, Edit::Puts(&puts)) }
    }

    /// Adds or replaces items of a hash, set or sorted set. A sorted set takes each member only once.
    pub(crate) fn put_all(&mut self, items: &[Item<'_>]) -> Result<(), WireError> {
        self.limit_named(items.len())?;
        check_items(items)?;
        let puts = |order| items.iter().map(move |item| (Probe::of(order, item), Some(*item)));
        if self.root.kind() == ValueType::SortedSet {
            let old = self.get_all(items.iter().map(|item| item.key))?;
            let mut by_score = removals(items.iter().map(|item| item.key), &old, Order::Score);
            by_score.extend(puts(Order::Score));
            self.put_into(0, by_score)?;
        }
        self.put_into(self.by_name(), puts(Order::Name).collect())
    }

    /// Writes items of a stream by their keys. `None` removes an item.
    pub(crate) fn put_keys<'k>(
        &mut self,
        puts: impl ExactSizeIterator<Item = (&'k [u8], Option<Item<'k>>)>,
    ) -> Result<(), WireError> {
        self.limit_named(puts.len())?;
        let puts: Vec<Put<'_>> = puts.map(|(key, item)| (Probe::member(key), item)).collect();
        puts.iter().try_for_each(|(_, item)| check_items(item.as_slice()))?;
        self.put_into(0, puts)
    }

    /// Removes the items with these keys, if they exist.
    pub(crate) fn remove_all(&mut self, keys: &[&[u8]]) -> Result<(), WireError> {
        let old = self.get_all(keys.iter().copied())?;
        let orders = Order::all(self.root.kind()).iter();
        let all: Vec<_> = orders.map(|order| removals(keys.iter().copied(), &old, *order)).collect();
        all.into_iter().enumerate().try_for_each(|(index, puts)| self.put_into(index, puts))
    }

    /// Replaces the items with these ranks. Only a list takes new items in this way.
    pub(crate) fn splice(&mut self, ranks: Range<usize>, items: &[Item<'_>]) -> Result<(), WireError> {
        if ranks.is_empty() && items.is_empty() {
            return Ok(());
        }
        check_items(items)?;
        if self.root.kind() == ValueType::SortedSet {
            self.limit_named(ranks.len())?;
            let removed = self.slice(ranks.clone())?;
            self.put_into(1, removed.iter().map(|item| (Probe::of(Order::Name, &item), None)).collect())?;
        }
        self.edit(0, Edit::Splice(ranks, items))
    }

    /// Removes any number of neighbouring items from a list, sorted set or stream (rule R93).
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>) -> Result<(), WireError> {
        let has_names = self.root.kind() == ValueType::SortedSet;
        let most_members = (self.root.pages / SEARCHED_PAGES_PER_MEMBER)
            .clamp(DETACHED_MEMBERS.get(), 8 * DETACHED_MEMBERS.get());
        let is_scattered = has_names && ranks.len().min(self.root.pages) > most_members;
        let most_bytes = if has_names { DETACHED_MEMBER_BYTES.get() } else { DETACHED_BYTES.get() };
        if !is_scattered && self.is_within(&ranks, most_bytes)? {
            return self.splice(ranks, &[]);
        }
        if has_names {
            let ends = self.pick(&[ranks.start, ranks.end - 1])?;
            self.tally.stale.push(MemberSpan::new(&ends[0], &ends[1]));
        }
        let before = self.root.detached;
        self.root.detached.get_or_insert(Detached { total_bytes: self.root.item_bytes, stale_names: 0 });
        self.edit(0, Edit::Detach(ranks))?;
        // A pop has read all pages, so none is detached.
        if before.is_none() && !self.tally.needs_sweep() {
            self.root.detached = None;
        }
        Ok(())
    }

    /// Whether a removal that keeps only these ranks should copy them into a new collection.
    pub(crate) fn is_cheaper_to_rebuild(&self, kept: &[Range<usize>]) -> Result<bool, WireError> {
        let most = (self.root.len / 2)
            .min(self.items_in(REBUILT_BYTES.get()))
            .min(ChangeLimits::SMALL.slice_items / 2);
        let mut is_cheaper = kept.iter().map(Range::len).sum::<usize>() <= most;
        for ranks in kept {
            is_cheaper = is_cheaper && self.is_within(ranks, REBUILT_BYTES.get())?;
        }
        Ok(is_cheaper)
    }

    /// Removes the elements with these ascending ranks from a list.
    pub(crate) fn remove_ranks(&mut self, ranks: &[usize]) -> Result<(), WireError> {
        self.edit(0, Edit::Remove { ranks, base: 0 })
    }

    /// Whether the collection is small enough to be stored as one value again.
    pub(crate) fn fits_inline(&self) -> bool {
        self.root.fits_inline()
    }

    /// Ends a command that has changed the collection of `key`, and returns the key's new value.
    pub(crate) fn save(mut self, key: &Bytes) -> Result<Entry, WireError> {
        if !self.draft.keeps_trees.get() {
            return self.write();
        }
        self.is_edited = false;
        self.draft.trees().unwritten.entry(self.root.generation()).or_insert_with(|| key.clone());
        Ok(self.root.encode(&[]))
    }

    /// Writes the changed pages, and returns the new root.
    pub(crate) fn write(mut self) -> Result<Entry, WireError> {
        let pager = self.pager(0);
        if self.tally.needs_sweep() {
            let mut list = FreeList::read(&pager)?;
            self.tally.stale.iter().for_each(|span| list.add_span(*span));
            list.add_subtrees(&self.tally.detached, &mut self.root, &pager)?;
            list.write(&pager)?;
        }
        self.root.pages = self.root.pages.saturating_sub(self.tally.freed.len());
        let (root, pages) = self.root.clone().write(&mut take(&mut self.tops));
        for number in take(&mut self.tally.freed) {
            self.draft.put(&pager.key(number), None)?;
        }
        for (number, page) in pages {
            self.draft.put(&pager.key(number), Some(page_entry(page)))?;
        }
        Ok(root)
    }

    /// Gives up the pages, after the key has got another value.
    pub(crate) fn discard(mut self, deletes_header: bool) -> Result<(), WireError> {
        let tops = take(&mut self.tops);
        // The batch would read each page that it deletes.
        let is_long = self.root.stored_bytes() > DETACHED_BYTES.get();
        if is_long || self.root.pages > DELETED_PAGES.get() || self.root.detached.is_some() {
            return Ok(());
        }
        let mut numbers = self.tally.freed.clone();
        for (index, top) in tops.iter().enumerate() {
            self.pager(index).numbers(top, &mut numbers)?;
        }
        if deletes_header {
            numbers.push(0);
        }
        let pager = self.pager(0);
        numbers.into_iter().try_for_each(|number| self.draft.put(&pager.key(number), None))
    }
}

/// Puts that remove the `old` items, of which each has the key at the same index.
fn removals<'k>(
    keys: impl Iterator<Item = &'k [u8]>,
    old: &[Option<Item<'_>>],
    order: Order,
) -> Vec<Put<'k>> {
    let removal = |(key, old): (&'k [u8], &Option<Item<'_>>)| {
        Some((Probe { major: Some(order.major(old.as_ref()?)), key: Some(key) }, None))
    };
    keys.zip(old).filter_map(removal).collect()
}
