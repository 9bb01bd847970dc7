//! The steps in which the sweep finishes large removals (rule R93): it deletes the detached pages, then removes the stale names of a sorted
//! set, and last corrects the numbers of the root.

use super::{
    Collection, Item, Root, Tree, ValueType,
    free_list::FreeList,
    node::{Node, Order, Probe},
    pager::Pager,
};
use crate::slot_draft::SlotDraft;
use alloc::vec::Vec;
use clockwise_core::{
    Knob,
    changes::change::{Changed, Conditions, Effect, Entry, Target},
    changes::pages::{RECLAIM_FEW, SHORT_STEP_PART, name_hash},
    knob,
    limits::PAGE_SWEEP_PAGES,
};
use clockwise_wire::error::WireError;

/// A step ends with the page that reaches this many bytes of items, ...
const STEP_BYTES: Knob = knob!(STEP_BYTES, 512 * 1024, 64..=1_024);
/// ... or this many names, ...
const STEP_NAMES: Knob = knob!(STEP_NAMES, 4_096, 4..=16);
/// ... or this many names that were looked up and are not stale. Each may have been in another page.
const STEP_LOOKUPS: Knob = knob!(STEP_LOOKUPS, 128, 4..=8);
/// The search for stale names begins anywhere, so it has seen all when it reaches the end for the second time.
const LAPS: usize = 2;

/// Applies [`RECLAIM`](clockwise_core::changes::pages::RECLAIM). After a fault it has no effect.
pub(crate) fn reclaim(change: &[u8], target: Target<'_>, conditions: Conditions) -> Changed {
    let mut changed = Changed::new(Effect::None, Default::default());
    let slot = SlotDraft::new(target.key, target.others, conditions);
    if let Some(old) = target.old
        && let Some(root) = Root::of(old)
        && let Ok(new) = step(root, &slot, if change == RECLAIM_FEW { SHORT_STEP_PART } else { 1 })
    {
        changed.effect =
            new.map_or(Effect::None, |new| Effect::Set(Entry { expires_ms: old.expires_ms, ..new }));
        changed.others = slot.effects();
    }
    changed
}

/// Does one `part` of the usual work. Returns the root if it has changed.
fn step(mut root: Root, slot: &SlotDraft<'_>, part: usize) -> Result<Option<Entry>, WireError> {
    let Some(detached) = root.detached else { return Ok(None) };
    let pager = Pager::new(slot, &root, Order::all(root.kind())[0]);
    let (mut list, mut new) = (FreeList::read(&pager)?, None);
    if !list.subtrees.is_empty() {
        delete_pages(&mut list, &pager, part)?;
    } else if detached.stale_names == 0 {
        root.detached = None;
        root.item_bytes = detached.total_bytes.saturating_sub(list.deleted_bytes);
        root.pages = root.pages.saturating_sub(list.deleted_pages);
        slot.put(&FreeList::key(&pager), None)?;
        return Tree::open(root, slot)?.write().map(Some);
    } else if list.laps >= LAPS || root.kind() != ValueType::SortedSet {
        return Err(pager.damaged());
    } else {
        let mut tree = Tree::open(root, slot)?;
        let stale = next_stale_names(&mut list, &tree, part)?;
        if !stale.is_empty() {
            tree.put_into(1, stale.iter().map(|item| (Probe::of(Order::Name, &item), None)).collect())?;
            new = Some(tree.write()?);
        }
    }
    list.write(&pager).map(|()| new)
}

fn delete_pages(list: &mut FreeList, pager: &Pager<'_>, part: usize) -> Result<(), WireError> {
    let (mut pages, mut bytes, mut loaded) = (0, 0, Ok(()));
    while pages < (list.step_pages / part).max(1)
        && bytes < STEP_BYTES.get() / part
        && let Some(number) = list.subtrees.pop()
    {
        pages += 1;
        let key = pager.key(number);
        // The loop goes on, so that all pages are loaded together.
        let Ok(page) = pager.draft.get(&key).map_err(|error| loaded = Err(error)) else { continue };
        pager.draft.put(&key, None)?;
        match page.and_then(|page| Node::decode(pager.kind, pager.order, &page.bytes)) {
            Some((Node::Leaf(leaf), _)) => bytes += leaf.item_bytes(),
            Some((Node::Inner(inner), _)) => list.subtrees.extend(inner.children.iter().map(|it| it.number)),
            // What was below a lost page stays until the collection is deleted.
            None => {}
        }
    }
    list.deleted_pages += pages;
    list.deleted_bytes += bytes;
    // The size of a page is unknown until it is loaded, and may be that of the longest item.
    list.step_pages =
        (pages * STEP_BYTES.get() / bytes.max(1)).min(4 * pages * part).min(PAGE_SWEEP_PAGES.get());
    loaded
}

/// Goes through the second tree in its own order, so that each of its pages is written once.
fn next_stale_names(list: &mut FreeList, tree: &Tree<'_>, part: usize) -> Result<Collection, WireError> {
    let (start, len) = (tree.rank_of_hash(list.next_hash)?, tree.root().len + tree.root().stale_names());
    let count = tree.items_in(STEP_BYTES.get()).min(STEP_NAMES.get()).div_ceil(part);
    let (mut stale, mut lookups, mut end) = (Vec::<Item<'_>>::new(), 0, start);
    for (first, leaf) in tree.leaves_up_to(1, start..len.min(start + count), STEP_BYTES.get())? {
        let covered: Vec<_> = leaf.iter().filter(|item| list.covers(item)).collect();
        for (item, is_live) in covered.iter().zip(tree.are_live(&covered)?) {
            if is_live { lookups += 1 } else { stale.push(*item) }
        }
        end = first + leaf.len();
        list.next_hash = leaf.iter().last().map_or(u64::MAX, |last| name_hash(last.key).saturating_add(1));
        if lookups >= STEP_LOOKUPS.get() / part {
            break;
        }
    }
    if end >= len {
        (list.next_hash, list.laps) = (0, list.laps + 1);
    }
    Collection::pack(ValueType::SortedSet, stale)
}
