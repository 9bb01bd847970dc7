//! How a [`Draft`] reads and stores collections, and changes them between the inline form and pages.

use crate::{
    Exceeded,
    collection::{
        Collection, Entries, Item, Root, Tree, ValueType, build, is_costly_to_rewrite, needs_pages,
        page_entry, wrong_type,
    },
    draft::Draft,
    limits::{COPIED_BYTES_PER_WORK, ChangeLimits, UNPAGED_BYTES},
    slot_draft::{Fault, SlotDraft},
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    changes::pages::{PageId, generation_of},
};
use clockwise_wire::error::WireError;
use core::ops::Range;

/// The generations of one millisecond begin at the time shifted by this many bits.
const GENERATION_SHIFT: u32 = 10;

impl<'a> Draft<'a> {
    /// The collection of this type, or `WRONGTYPE`. A missing key counts as empty.
    #[inline]
    pub(crate) fn entries(&self, kind: ValueType) -> Result<Entries<'a>, WireError> {
        let Some(entry) = self.entry() else { return Ok(Entries::Inline(Collection::empty(kind))) };
        match Collection::of(entry).filter(|found| found.kind() == kind) {
            Some(collection) => {
                self.count_scanned(collection.len());
                Ok(Entries::Inline(collection))
            }
            None => self.tree(kind).map(Entries::Paged),
        }
    }

    #[inline(never)]
    fn tree(&self, kind: ValueType) -> Result<Box<Tree<'a>>, WireError> {
        let root = self.root(kind)?;
        let (slot, _) = self.place().ok_or(WireError::answer(Fault::OtherSlot.text()))?;

        Tree::open(root, slot).map(Box::new)
    }

    fn root(&self, kind: ValueType) -> Result<Root, WireError> {
        self.entry().and_then(Root::of).filter(|root| root.kind() == kind).ok_or_else(wrong_type)
    }

    /// The number of items in the collection of this type. No page is read.
    #[inline]
    pub(crate) fn len_of(&self, kind: ValueType) -> Result<usize, WireError> {
        let Some(entry) = self.entry() else { return Ok(0) };
        match Collection::of(entry).filter(|found| found.kind() == kind) {
            Some(collection) => Ok(collection.len()),
            None => self.root(kind).map(|root| root.len()),
        }
    }

    /// All items in memory. Pages beyond the limits of a slice end the change with [`Fault::TooLarge`].
    #[inline]
    pub(crate) fn whole(&self, kind: ValueType) -> Result<Collection, WireError> {
        match self.entries(kind)? {
            Entries::Inline(collection) => Ok(collection),
            // Sorting a set takes longer than reading its pages.
            Entries::Paged(tree) => tree.whole().inspect(|all| self.count_scanned(all.len() * 32)),
        }
    }

    /// Before a command sorts new items into a collection. Saves the sort of many items in a run whose result is dropped: such a run fails
    /// here, or gets `false` if it only checks the arguments.
    #[inline]
    pub(crate) fn admits<'i>(
        &self,
        kind: ValueType,
        items: impl ExactSizeIterator<Item = Item<'i>>,
    ) -> Result<bool, WireError> {
        if items.len() <= ChangeLimits::SMALL.named_items {
            return Ok(true);
        }
        if self.is_trial() {
            return Collection::pack(kind, items).map(|_| false);
        }
        let Some((slot, _)) = self.place() else {
            return Ok(true);
        };
        // The first run of a change has no other keys, and pages will be needed.
        slot.peek(&PageId::header(0).key(slot.slot())).map(|_| true)
    }

    /// Stores what a command has made of [`Draft::entries`], and keeps the expiry.
    #[inline]
    pub(crate) fn save(&mut self, entries: Entries<'a>) -> Result<(), WireError> {
        match entries {
            Entries::Inline(collection) => self.store(collection),
            Entries::Paged(tree) => self.save_tree(*tree),
        }
    }

    #[inline(never)]
    fn save_tree(&mut self, tree: Tree<'a>) -> Result<(), WireError> {
        if tree.fits_inline() {
            return self.replace_tree(tree.whole()?, tree);
        }
        let (_, key) = self.place().expect("a tree is opened in a slot");
        let root = tree.save(key)?;
        self.replace(Entry { expires_ms: self.expires_ms(), ..root });
        Ok(())
    }

    /// Writes the pages of all [kept trees](SlotDraft::trees) that have changed. This draft is that of the request's key.
    pub(crate) fn write_trees(&mut self) -> Result<(), WireError> {
        let Some((slot, anchor)) = self.place().filter(|(slot, _)| !slot.is_unused()) else { return Ok(()) };
        let unwritten = core::mem::take(&mut slot.trees().unwritten);
        for (generation, key) in unwritten {
            let head = if key == anchor { self.entry().cloned() } else { slot.get(&key)? };
            // A later command may have deleted or replaced the collection.
            let Some(root) = head.as_ref().and_then(Root::of).filter(|root| root.generation() == generation)
            else {
                continue;
            };
            let root = Entry {
                expires_ms: head.and_then(|head| head.expires_ms),
                ..Tree::open(root, slot)?.write()?
            };
            if key == anchor { self.replace(root) } else { slot.put(&key, Some(root))? }
        }
        slot.trees().decoded.clear();
        Ok(())
    }

    fn replace_tree(&mut self, collection: Collection, tree: Tree<'a>) -> Result<(), WireError> {
        self.store(collection)?;
        // While its header exists, a generation is not chosen again.
        let is_past = tree.root().generation() >> GENERATION_SHIFT < self.wall_ms();
        tree.discard(is_past)
    }

    /// Removes a range of ranks from a list or sorted set, and stores the rest.
    #[inline]
    pub(crate) fn remove_range(
        &mut self,
        entries: Entries<'a>,
        ranks: Range<usize>,
    ) -> Result<(), WireError> {
        self.remove_ranges(entries, [0..0, ranks])
    }

    /// Removes two ranges of ranks from a list or sorted set, and stores the rest. `first` is before `second`.
    pub(crate) fn remove_ranges(
        &mut self,
        entries: Entries<'a>,
        [first, second]: [Range<usize>; 2],
    ) -> Result<(), WireError> {
        let (len, removed) = (entries.len(), first.len() + second.len());
        let kept = [0..first.start, first.end..second.start, second.end..len];
        match entries {
            _ if removed == 0 => Ok(()),
            Entries::Inline(all) if second.is_empty() => self.store(all.splice(first, [])?),
            Entries::Inline(all) if first.is_empty() => self.store(all.splice(second, [])?),
            Entries::Inline(all) => {
                self.store(Collection::join(all.kind(), kept.into_iter().map(|ranks| (&all, ranks))))
            }
            // A new collection of the rest costs the same however much is removed.
            Entries::Paged(tree) if tree.is_cheaper_to_rebuild(&kept)? => {
                let [a, b, c] = kept.map(|ranks| tree.slice(ranks));
                let parts = [a?, b?, c?];
                let rest =
                    Collection::join(tree.root().kind(), parts.iter().map(|part| (part, 0..part.len())));
                self.replace_tree(rest, *tree)
            }
            Entries::Paged(mut tree) => {
                tree.remove_range(second)?;
                tree.remove_range(first)?;
                self.save_tree(*tree)
            }
        }
    }

    /// Replaces the value and keeps the expiry. An empty collection deletes the key, and a large one gets pages if the draft has a slot.
    #[inline]
    pub(crate) fn store(&mut self, collection: Collection) -> Result<(), WireError> {
        self.charge(collection.stored_bytes() / COPIED_BYTES_PER_WORK);
        if collection.is_empty() {
            self.delete();
        } else if needs_pages(&collection) || is_costly_to_rewrite(&collection) && self.exists() {
            return self.store_large(collection);
        } else {
            self.replace(collection.into_entry(self.expires_ms()));
        }
        Ok(())
    }

    /// Whether [`Draft::store`] is certain to build pages of this collection. The order of a set's members then does not matter.
    pub(crate) fn stores_in_pages(&self, collection: &Collection) -> bool {
        needs_pages(collection) && self.place().is_some()
    }

    #[inline(never)]
    fn store_large(&mut self, collection: Collection) -> Result<(), WireError> {
        let (kind, bytes) = (collection.kind(), collection.stored_bytes());
        let Some((slot, key)) = self.place() else {
            self.replace(collection.into_entry(self.expires_ms()));
            return Ok(());
        };
        let copies = if kind == ValueType::SortedSet { 2 } else { 1 };
        slot.limit_written(bytes * copies)?;
        if kind != ValueType::List && bytes > UNPAGED_BYTES {
            slot.limit(collection.len(), slot.limits().slice_items, Exceeded::Items)?;
        }
        let generation = free_generation(slot, self.wall_ms())?;
        self.charge(bytes * copies);
        let (root, pages) = build(&collection, generation);
        write_header(slot, generation, key)?;
        for (number, page) in pages {
            slot.put(&PageId { generation, number }.key(slot.slot()), Some(page_entry(page)))?;
        }
        self.replace(Entry { expires_ms: self.expires_ms(), ..root });
        Ok(())
    }

    /// Takes over the value and expiry of another key of the slot. The pages of a root then belong to this key, so the same change must
    /// delete the other key.
    pub(crate) fn adopt(&mut self, entry: Entry) -> Result<(), WireError> {
        if let Some(generation) = generation_of(&entry) {
            let (slot, key) = self.place().ok_or(WireError::answer(Fault::OtherSlot.text()))?;
            write_header(slot, generation, key)?;
            slot.trees().unwritten.entry(generation).and_modify(|holder| holder.clone_from(key));
        }
        self.put(entry);
        Ok(())
    }
}

/// A generation for a new tree.
pub(crate) fn free_generation(slot: &SlotDraft<'_>, wall_ms: u64) -> Result<u64, WireError> {
    let mut generation = (wall_ms << GENERATION_SHIFT).max(*slot.next_generation());
    while slot.get(&PageId::header(generation).key(slot.slot()))?.is_some() {
        generation += 1;
    }
    *slot.next_generation() = generation + 1;
    Ok(generation)
}

pub(crate) fn write_header(slot: &SlotDraft<'_>, generation: u64, key: &[u8]) -> Result<(), WireError> {
    let header = Entry::string(Bytes::copy_from_slice(key), None);
    slot.put(&PageId::header(generation).key(slot.slot()), Some(header))
}
